"""Drains: Kubernetes evicts the pods of a cluster one at a time, however many nodes are drained at once."""

import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from e2e.conftest import READERS
from e2e.database import Database
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.release import Release
from e2e.report import Scenario
from e2e.workload import ClientPod, Ledger

FAILOVER_S = 15  # also if the leading operator is evicted together with the writer
REFUSED = "would violate the pod's disruption budget"


def test_all_workers_drained(
    scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database, release: Release, tmp_path: Path
) -> None:
    """All six workers drained at once under load: the drains wait, and commits stop for a failover at most."""
    quickstart.wait_until_whole(READERS, timeout=180)
    quickstart.wait_for_condition("DisruptionBudgetsReady", "True", "EvictionsAllowed", timeout=60)
    homes = {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in quickstart.pods(component="storage")}
    assert len(set(homes.values())) == len(homes), f"a drain need not wait where no storage pod is: {homes}"
    before = {*quickstart.pod_uids("storage").values(), *quickstart.pod_uids("instance").values()}
    logs = {node: tmp_path / f"{node}.log" for node in cluster.nodes() if node != cluster.control_plane}

    with (
        Ledger(client=client, url=quickstart.url(), name="drain") as ledger,
        _draining(cluster, logs) as drains,
    ):

        def wait_in_turn() -> bool:
            _check_budgets(quickstart)
            return sum(log.read_text().count(REFUSED) >= 2 for log in logs.values()) >= len(logs) - 1

        def take_turns() -> bool:
            """Uncordon each node once its storage pod has left: kind's disks are local, so the pod waits for it."""
            _check_budgets(quickstart)
            for pod in quickstart.pods(component="storage"):
                if not pod["spec"].get("nodeName"):
                    cluster.kubectl("uncordon", homes[pod["metadata"]["name"]])
            return all(drain.poll() is not None for drain in drains)

        wait_until("five drains are refused repeatedly", wait_in_turn, timeout=60, every=0.5)
        quickstart.wait_for_condition("DisruptionBudgetsReady", "True", "EvictionsWait", timeout=30)
        ledger.wait_for_commits(200, timeout=30)
        assert len(before & set(quickstart.pod_uids("storage").values())) == len(homes) - 1
        wait_until("all drains have ended", take_turns, timeout=240, every=0.5)
        assert not any(drain.returncode for drain in drains), {node: log.read_text() for node, log in logs.items()}
        ledger.wait_for_commits(50, timeout=30)

    ledger.audit(scenario, longest_gap=FAILOVER_S)
    release.wait_until_ready(90)
    quickstart.wait_until_whole(READERS, timeout=120)
    assert not before & {*quickstart.pod_uids("storage").values(), *quickstart.pod_uids("instance").values()}
    scenario.figures["last_failover"] = quickstart.status()["lastFailover"]
    scenario.figures["evictions_refused"] = sum(log.read_text().count(REFUSED) for log in logs.values())


@contextmanager
def _draining(cluster: Kind, logs: Mapping[str, Path]) -> Iterator[Sequence[subprocess.Popen[bytes]]]:
    """Run `kubectl drain` for each node at once, each with its log. In the end, stop them and uncordon the nodes."""
    with ExitStack() as stack:
        stack.callback(cluster.kubectl, "uncordon", *logs)
        cluster.kubectl("cordon", *logs)  # else a pod could move to a node whose drain has not begun
        drains = []
        for node, log in logs.items():
            command = cluster.kubectl_command("drain", node, "--ignore-daemonsets", "--delete-emptydir-data")
            output = stack.enter_context(log.open("wb"))
            drains.append(stack.enter_context(subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT)))
            stack.callback(drains[-1].kill)
        yield drains


def _check_budgets(database: Database) -> None:
    """Require that one storage pod and one instance at most are missing."""
    running = [pod["metadata"] for pod in database.pods() if _runs(pod)]
    components = [pod["labels"]["borealis.dev/component"] for pod in running]
    assert components.count("storage") >= 5, [pod["name"] for pod in running]
    assert components.count("instance") >= READERS, [pod["name"] for pod in running]


def _runs(pod: Mapping[str, Any]) -> bool:
    return bool(pod["status"].get("phase") == "Running")
