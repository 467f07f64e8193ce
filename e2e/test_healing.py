"""Lost disks: under load a storage node loses its claim, then a Kubernetes node is gone for good.

Six of six storage nodes return, and no commit fails meanwhile, because four others are always there. Status and events
name what was lost.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from e2e.conftest import READERS
from e2e.database import ZONE, Database
from e2e.healing import HEALED_S, audit_without_failover, await_replaced
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.release import Release
from e2e.report import Scenario
from e2e.volume import ensure_image, has_whole_pages
from e2e.workload import UNLIMITED, ClientPod, Ledger

pytestmark = pytest.mark.usefixtures("fast_replacement")


def test_claim_of_storage_node_deleted(
    scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database
) -> None:
    """A storage pod deleted with its claim under load: a new one has all log and pages again, and no commit fails."""
    old = quickstart.wait_until_whole(READERS, timeout=180)
    ensure_image(client, quickstart)
    victim = quickstart.storage_away_from_writer()["metadata"]["name"]
    with Ledger(client=client, url=quickstart.url(), name="claim") as ledger:
        cluster.kubectl("delete", "pvc", victim, "--wait=false")
        cluster.kubectl("delete", "pod", victim, "--wait=false")
        start = time.monotonic()
        await_replaced(scenario, quickstart, old, victim)
        wait_until("all pages are there", lambda: has_whole_pages(quickstart), timeout=HEALED_S)
        scenario.figures["seconds_to_all_pages"] = round(time.monotonic() - start, 1)
        ledger.wait_for_commits(200, timeout=60)
    audit_without_failover(scenario, quickstart, ledger, old)
    wait_until("the old claim is gone", lambda: not _there(cluster, "pvc", victim), timeout=60)
    _await_events(cluster, "ReplacementStarted", "ReplacementCompleted")


def test_kubernetes_node_gone(
    scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database, release: Release
) -> None:
    """A Kubernetes node killed and deleted under load: its storage node comes up elsewhere, and no commit fails."""
    old = quickstart.wait_until_whole(READERS, timeout=180)
    victim = quickstart.storage_away_from_writer()
    name = victim["metadata"]["name"]
    node = victim["spec"]["nodeName"]
    zone = quickstart.zones()[node]
    scenario.figures["operator_moved_away_before"] = release.move_away_from(node)
    with Ledger(client=client, url=quickstart.url(), name="node") as ledger, _gone(cluster, node):
        await_replaced(scenario, quickstart, old, name)
        ledger.wait_for_commits(200, timeout=60)
        places = {p["metadata"]["name"]: p["spec"].get("nodeName") for p in quickstart.pods(component="storage")}
        assert node not in places.values(), places
        assert set(quickstart.storage_per_zone().values()) == {2}, places
        assert quickstart.storage_per_zone()[zone] == 2, places
    audit_without_failover(scenario, quickstart, ledger, old)


def test_everything_stopped(scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database) -> None:
    """Every pod of the cluster killed at once under load: it serves again from its disks."""
    quickstart.wait_until_whole(READERS, timeout=180)
    ensure_image(client, quickstart)
    with Ledger(client=client, url=quickstart.url(), name="stopped", rate=UNLIMITED) as ledger:
        pods = [pod["metadata"]["name"] for pod in quickstart.pods()]
        start = time.monotonic()
        cluster.kubectl("delete", "pods", "--force", "--grace-period=0", *pods)
        ledger.wait_for_commits(50, timeout=180)
        scenario.figures["seconds_to_commits"] = round(time.monotonic() - start, 1)
    ledger.audit(scenario)
    quickstart.wait_until_whole(READERS, timeout=240)
    # The new materializer publishes an image, which reaches some nodes later than others
    wait_until("all pages are there", lambda: has_whole_pages(quickstart), timeout=HEALED_S)


@contextmanager
def _gone(cluster: Kind, node: str) -> Iterator[None]:
    """Kill a Kubernetes node and delete it; afterwards start it, so that it registers with its labels again."""
    cluster.stop(node)
    try:
        cluster.kubectl("delete", "node", node, "--wait=false")
        yield
    finally:
        cluster.start(node)
        wait_until(f"{node} is there again", lambda: _there(cluster, "node", node), timeout=120)
        cluster.kubectl("wait", "--for=condition=Ready", f"node/{node}", "--timeout=120s", timeout=130)
        assert ZONE in cluster.kubectl("get", "node", node, "-o", "jsonpath={.metadata.labels}")


def _there(cluster: Kind, kind: str, name: str) -> bool:
    return bool(cluster.kubectl("get", kind, name, "--ignore-not-found", "-o", "name").strip())


def _await_events(cluster: Kind, *reasons: str) -> None:
    def posted() -> bool:
        seen = cluster.kubectl("get", "events", "-o", "jsonpath={.items[*].reason}").split()
        return set(reasons) <= set(seen)

    wait_until(f"events {', '.join(reasons)}", posted, timeout=30)
