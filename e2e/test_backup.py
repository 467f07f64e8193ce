"""A database is lost with all its disks, and comes back from an S3 server."""

import json
import time
from collections.abc import Iterator
from datetime import datetime
from typing import Any

import pytest

from e2e.database import Database
from e2e.images import Images
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.report import Scenario
from e2e.workload import ClientPod, Ledger

NAME = "shop"
KEYS = {"AWS_ACCESS_KEY_ID": "backup", "AWS_SECRET_ACCESS_KEY": "only for this run"}
URL = "s3://backups/e2e"
KEPT = "snapshots.borealis.dev/kept"
SNAPSHOT = {
    "apiVersion": "borealis.dev/v1alpha1",
    "kind": "Snapshot",
    "metadata": {"name": "kept"},
    "spec": {"clusterName": NAME},
}
SERVE = 'cd /tmp && mkdir -p s3 && exec weed mini -dir=/tmp/s3 -ip="$POD_IP" -ip.bind=0.0.0.0 -bucket=backups'


def _server(image: str) -> dict[str, Any]:
    """Return a pod with an S3 server."""
    env: list[dict[str, Any]] = [{"name": key, "value": value} for key, value in KEYS.items()]
    env.append({"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}})
    container = {"name": "s3", "image": image, "command": ["sh", "-c", SERVE], "env": env}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 0, "automountServiceAccountToken": False}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "s3"}, "spec": spec}


@pytest.fixture
def store(cluster: Kind, published: Images) -> Iterator[dict[str, Any]]:
    """Run an S3 server, make the Secret for it, and yield `spec.backup`."""
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(_server(published.client)))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/s3", "--timeout=120s", timeout=130)
    address = cluster.kubectl("get", "pod", "s3", "-o", "jsonpath={.status.podIP}")
    keys = {**KEYS, "AWS_ENDPOINT_URL": f"http://{address}:8333"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "store"}, "stringData": keys}
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(secret))
    yield {"url": URL, "secret": {"name": "store"}}
    cluster.kubectl("delete", KEPT, "--ignore-not-found")
    cluster.kubectl("delete", "pod/s3", "secret/store", "--timeout=60s", timeout=70)


def _apply(cluster: Kind, **spec: object) -> None:
    spec |= {"readers": 0, "databaseName": "app", "storage": {"size": "2Gi"}}
    kind = {"apiVersion": "borealis.dev/v1alpha1", "kind": "DBCluster", "metadata": {"name": NAME}, "spec": spec}
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(kind))


def _delete(cluster: Kind, database: Database) -> None:
    cluster.kubectl("delete", "dbcluster", NAME, "--timeout=120s", timeout=130)
    claims = f"--selector=borealis.dev/cluster={NAME}"
    wait_until("no disk is left", lambda: not cluster.kubectl("get", "pvc", claims, "-o", "name"), timeout=60)
    wait_until("no pod is left", lambda: not database.pods(), timeout=60)


def _wait_for(cluster: Kind, what: str, condition: str) -> None:
    cluster.kubectl("wait", f"--for=condition={condition}", what, "--timeout=180s", timeout=190)


def _restorable_until(database: Database) -> float:
    text = database.status().get("latestRestorableTime", "1970-01-01T00:00:00Z")
    return datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def test_restore_from_nothing(
    scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database, store: dict[str, Any]
) -> None:
    """A database is deleted with its disks. Bucket and keys alone bring back every commit; so does a Snapshot."""
    database = Database(api=quickstart.api, namespace=quickstart.namespace, name=NAME)
    _apply(cluster, backup={**store, "verifySchedule": "0 0 1 1 *"})  # the first time is at once
    database.wait_until_whole(0, timeout=300)
    with Ledger(client=client, url=database.url(), name="backup") as ledger:
        ledger.wait_for_commits(2000, timeout=120)
    ended = time.time()
    wait_until("the backup has all", lambda: _restorable_until(database) >= ended, timeout=180)
    assert database.condition("BackupReady")["status"] == "True"
    _wait_for(cluster, f"dbcluster/{NAME}", "BackupVerified")
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(SNAPSHOT))
    _wait_for(cluster, KEPT, "Stored")
    _delete(cluster, database)
    sources: dict[str, object] = {
        "seconds_to_restore_snapshot": {"snapshot": "kept"},
        "seconds_to_restore": {"backup": {**store, "cluster": NAME}},
    }
    for figure, source in sources.items():
        start = time.monotonic()
        _apply(cluster, source=source)
        database.wait_until_whole(0, timeout=300)
        seconds = time.monotonic() - start
        ledger.url = database.url()
        scenario.acked = 0  # both audits count the same commits
        ledger.audit(scenario)
        scenario.seconds = scenario.figures[figure] = round(seconds, 1)
        _delete(cluster, database)
