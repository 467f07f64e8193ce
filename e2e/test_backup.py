"""A database is lost with its disks, its namespace and its operator, and comes back from an S3 server."""

import json
import time
from collections.abc import Iterator
from datetime import datetime
from typing import Any

import pytest

from e2e.database import API, Database
from e2e.images import Images
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.release import Release
from e2e.report import Scenario
from e2e.workload import ClientPod, Ledger

NAME = NAMESPACE = "shop"
KEYS = {"AWS_ACCESS_KEY_ID": "backup", "AWS_SECRET_ACCESS_KEY": "only for this run"}
STORE = {"url": "s3://backups/e2e", "secret": {"name": "store"}}
SERVE = 'cd /tmp && mkdir -p s3 && exec weed mini -dir=/tmp/s3 -ip="$POD_IP" -ip.bind=0.0.0.0 -bucket=backups'


def _server(image: str) -> dict[str, Any]:
    """Return a pod with an S3 server."""
    env: list[dict[str, Any]] = [{"name": key, "value": value} for key, value in KEYS.items()]
    env.append({"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}})
    container = {"name": "s3", "image": image, "command": ["sh", "-c", SERVE], "env": env}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 0, "automountServiceAccountToken": False}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "s3"}, "spec": spec}


@pytest.fixture
def keys(cluster: Kind, published: Images) -> Iterator[dict[str, str]]:
    """Run an S3 server outside the database's namespace, and yield the contents of a Secret for it."""
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(_server(published.client)))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/s3", "--timeout=120s", timeout=130)
    address = cluster.kubectl("get", "pod", "s3", "-o", "jsonpath={.status.podIP}")
    yield {**KEYS, "AWS_ENDPOINT_URL": f"http://{address}:8333"}
    _delete_namespace(cluster)
    cluster.kubectl("delete", "pod/s3", "--timeout=60s", timeout=70)


def _create_namespace(cluster: Kind, keys: dict[str, str]) -> None:
    cluster.kubectl("create", "namespace", NAMESPACE)
    _apply(cluster, "Secret", "store", apiVersion="v1", stringData=keys)


def _delete_namespace(cluster: Kind) -> None:
    cluster.kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found", "--timeout=180s", timeout=190)


def _apply(cluster: Kind, kind: str, name: str, **fields: object) -> None:
    body = {"apiVersion": API, "kind": kind, "metadata": {"name": name, "namespace": NAMESPACE}, **fields}
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(body))


def _create(cluster: Kind, database: Database, **spec: object) -> float:
    """Create the DBCluster, and return the seconds until it is whole."""
    start = time.monotonic()
    _apply(cluster, "DBCluster", NAME, spec={"readers": 0, "databaseName": "app", "storage": {"size": "2Gi"}, **spec})
    database.wait_until_whole(0, timeout=300)
    return round(time.monotonic() - start, 1)


def _delete(cluster: Kind, database: Database) -> None:
    cluster.kubectl("delete", "dbcluster", NAME, "-n", NAMESPACE, "--timeout=120s", timeout=130)
    wait_until("no disk is left", lambda: not cluster.kubectl("get", "pvc", "-n", NAMESPACE, "-o", "name"), timeout=60)
    wait_until("no pod is left", lambda: not database.pods(), timeout=60)


def _wait_for(cluster: Kind, what: str, condition: str) -> None:
    cluster.kubectl("wait", f"--for=condition={condition}", what, "-n", NAMESPACE, "--timeout=180s", timeout=190)


def _restorable_until(database: Database) -> float:
    text = database.status().get("latestRestorableTime", "1970-01-01T00:00:00Z")
    return datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def test_restore_from_nothing(
    scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database, release: Release, published: Images,
    keys: dict[str, str],
) -> None:  # fmt: skip
    """A Snapshot outlives its cluster. Without namespace and operator, bucket and keys bring back every commit."""
    database = Database(api=quickstart.api, namespace=NAMESPACE, name=NAME)
    _create_namespace(cluster, keys)
    _create(cluster, database, backup={**STORE, "verifySchedule": "0 0 1 1 *"})  # the first time is at once
    with Ledger(client=client, url=database.url(), name="backup") as ledger:
        ledger.wait_for_commits(2000, timeout=120)
    ended = time.time()
    wait_until("the backup has all", lambda: _restorable_until(database) >= ended, timeout=180)
    assert database.condition("BackupReady")["status"] == "True"
    _wait_for(cluster, f"dbcluster/{NAME}", "BackupVerified")
    _apply(cluster, "Snapshot", "kept", spec={"clusterName": NAME})
    _wait_for(cluster, "snapshots.borealis.dev/kept", "Stored")

    def restore(source: object) -> float:
        seconds = _create(cluster, database, source=source)
        ledger.url = database.url()
        scenario.acked = 0  # both audits count the same commits
        ledger.audit(scenario)
        wait_until("it needs no store", lambda: database.status()["source"]["state"] == "independent", timeout=120)
        return seconds

    _delete(cluster, database)
    scenario.figures["seconds_to_restore_snapshot"] = restore({"snapshot": "kept"})
    _delete_namespace(cluster)
    release.uninstall()
    release.install(published)
    _create_namespace(cluster, keys)
    scenario.seconds = scenario.figures["seconds_to_restore"] = restore({"backup": {**STORE, "cluster": NAME}})
