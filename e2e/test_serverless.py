"""Serverless and development clusters: pods that are resized in place, a pause, and a Kubernetes of one node."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest

from e2e import images, kind, provisioner
from e2e.database import Database
from e2e.images import Images
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.release import Release
from e2e.report import Scenario
from e2e.test_scaling import busy
from e2e.user import User
from e2e.workload import ClientPod, Ledger

NAME = "preview"
FIRST_QUERY = """
import sys, time, psycopg
began = time.monotonic()
with psycopg.connect(sys.argv[1], autocommit=True, sslmode="require") as connection:
    connection.execute("insert into visits values (inet_client_addr())")
print(round(time.monotonic() - began, 2))
"""


@pytest.fixture
def preview(cluster: Kind, operator: Release, database: Database, user: User) -> Iterator[Database]:
    """Yield a serverless development cluster that pauses as early as it may."""
    pauses = ("--set", "serverless.secondsUntilAutoPause=10")
    user.run("create", NAME, "--dev", "--max-capacity", "1", "--storage", "2Gi", *pauses)
    made = Database(api=database.api, namespace=database.namespace, name=NAME)
    yield made
    cluster.kubectl("delete", "dbcluster", NAME, "--timeout=120s", timeout=130)


def granted(pod: dict[str, Any]) -> dict[str, str]:
    """Return the requests that the kubelet has put into force."""
    return pod["status"]["containerStatuses"][0]["resources"]["requests"]


def test_pause_and_resume(preview: Database, client: ClientPod, scenario: Scenario) -> None:
    """A paused cluster gives its requests back, and the first connection resumes it, also without storage pods."""
    url = preview.url()
    client.ask(url, "create table visits (address inet)", "select 1")
    preview.wait_for_condition("Paused", "True", "Paused", timeout=90)
    scenario.figures["first_query_s"] = float(client.python(FIRST_QUERY, url))
    preview.patch_spec({"serverless": {"secondsUntilDeepPause": 10}})
    preview.wait_for_condition("Paused", "True", "DeepPause", timeout=120)
    idle = [{"cpu": "20m", "memory": "128Mi"}]
    wait_until("only the agent has requests", lambda: list(map(granted, preview.pods())) == idle, timeout=60)
    scenario.figures["first_query_without_storage_s"] = float(client.python(FIRST_QUERY, url, timeout=120))
    own = client.shell("hostname -i").strip()
    assert client.ask(url, f"select count(*) from visits where address = '{own}'").strip() == "2"
    assert preview.writer()["status"]["containerStatuses"][0]["restartCount"] == 0


def test_resize_under_load(preview: Database, client: ClientPod, scenario: Scenario) -> None:
    """The writer's requests rise under load, and no connection breaks."""
    with Ledger(client=client, url=preview.url(), name="resize", rate=5) as ledger:
        ledger.wait_for_commits(10, timeout=60)
        began = time.monotonic()
        with busy(client, preview.url(), threads=2):
            wait_until("higher requests", lambda: granted(preview.writer())["memory"] == "2Gi", timeout=60)
            scenario.figures["resize_s"] = round(time.monotonic() - began, 1)
        ledger.wait_for_commits(10, timeout=60)
    ledger.audit_undisturbed(scenario)
    wait_until("the status has the granted capacity", lambda: preview.status()["capacity"] == 1, timeout=60)
    assert preview.condition("CapacityFollowsLoad")["status"] == "True"


def test_one_node(published: Images, scenario: Scenario) -> None:
    """A development cluster serves on a Kubernetes of one node."""
    with kind.second(workers=0) as single, provisioner.watched(single):
        for image in (published.operator, published.engine):
            images.bring(single, image)
        Release(kind=single).install(published, "operator.replicas=1")
        spec = {"readers": 0, "storage": {"profile": "development", "size": "2Gi"}}
        manifest = {
            "apiVersion": "borealis.dev/v1alpha1",
            "kind": "DBCluster",
            "metadata": {"name": NAME},
            "spec": spec,
        }
        single.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))
        single.kubectl("wait", "--for=condition=Ready", f"dbcluster/{NAME}", "--timeout=240s", timeout=250)
        assert (len(single.nodes()), len(single.kubectl("get", "pvc", "-o", "name").split())) == (1, 1)
