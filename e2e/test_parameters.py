"""PostgreSQL's parameters under load: a reload disturbs no client; restarts begin with the readers. Extensions."""

import json
import time
from typing import Any

import pytest

from e2e import scripts
from e2e.conftest import READERS, repeated
from e2e.database import Database
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.report import Scenario
from e2e.workload import ClientPod, Ledger

CALM_S = 5.0  # longest wait of a commit during a reload
SWITCHOVER_S = 30.0
RESTARTED = "track_activity_query_size"  # PostgreSQL's default is 1kB


def test_by_reload(scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database) -> None:
    """A parameter changed by reload under load: on all instances, and no pod is replaced."""
    quickstart.wait_until_whole(READERS, timeout=180)
    before = quickstart.pod_uids()
    with Ledger(client=client, url=quickstart.url(), name="reload") as ledger:
        start = time.monotonic()
        _set(cluster, quickstart, work_mem="9MB", log_min_duration_statement=2000)
        wait_until("all have it", lambda: _everywhere(client, quickstart, "work_mem") == {"9MB"}, timeout=60)
        scenario.figures["seconds_to_reload"] = round(time.monotonic() - start, 1)
        quickstart.wait_for_condition("ParametersApplied", "True", timeout=60)
        ledger.wait_for_commits(50, timeout=30)
    ledger.audit(scenario, longest_gap=CALM_S)
    assert ledger.summary["refused"] == ledger.summary["unknown"] == 0, ledger.summary
    assert quickstart.pod_uids() == before


@repeated
def test_by_restart(scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database, repeat: str) -> None:
    """A parameter that needs a restart under load: readers first, one at a time, then a switchover; nothing is lost."""
    old = quickstart.wait_until_whole(READERS, timeout=180)
    size = 3 + int(repeat)
    before = quickstart.pod_uids()
    storage = quickstart.pod_uids(component="storage")
    seen: list[set[str]] = []
    readers: list[int] = []
    with (
        client.converse(scripts.CONNECT, quickstart.reader_url()) as connecting,
        Ledger(client=client, url=quickstart.url(), name=f"restart-{repeat}") as ledger,
    ):
        start = time.monotonic()
        _set(cluster, quickstart, work_mem="9MB", **{RESTARTED: size * 1024})

        def rolled() -> bool:
            seen.append(set(quickstart.pod_uids()))
            readers.append(quickstart.status()["readers"])
            return not set(before) & seen[-1] and quickstart.status_if_whole(READERS) is not None

        wait_until("every instance pod is another one", rolled, timeout=240)
        scenario.figures["seconds_to_roll"] = round(time.monotonic() - start, 1)
        quickstart.wait_for_condition("ParametersApplied", "True", timeout=60)
        assert _everywhere(client, quickstart, RESTARTED) == {f"{size}kB"}
        ledger.wait_for_commits(50, timeout=30)
        connections = json.loads(connecting.communicate("enough\n", timeout=30)[0])
    ledger.audit(scenario, longest_gap=SWITCHOVER_S)
    scenario.figures |= {"reader_connections": connections["opened"], "reader_errors": connections["errors"]}
    gone = _order_of_going(list(before), seen)
    scenario.figures["writer_went_last"] = gone[-1] == old["writer"]
    assert gone[-1] == old["writer"], f"{old['writer']} was the writer, but they went in this order: {gone}"
    scenario.figures["fewest_readers"] = min(readers)
    assert min(readers) >= READERS - 1, "more than one reader was away at a time"
    assert not connections["errors"], f"new connections to the readers failed: {connections['errors']}"
    assert quickstart.status()["epoch"] == old["epoch"] + 1, "one switchover is enough"
    assert quickstart.pod_uids(component="storage") == storage


def test_misspelt(scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database) -> None:
    """A misspelt name and an impossible value are reported by name, the others apply, and nothing restarts."""
    quickstart.wait_until_whole(READERS, timeout=180)
    before = quickstart.pod_uids()
    kept = quickstart.raw()["spec"].get("parameters", {})
    kept.pop("work_mem", None)
    _set(cluster, quickstart, work_mem="7MB", wrok_mem="7MB", random_page_cost="cheap", **kept)
    condition = quickstart.wait_for_condition("ParametersApplied", "False", "ParameterRefused", timeout=60)
    scenario.figures["condition"] = f"{condition['reason']}: {condition['message']}"
    for name in ("wrok_mem", "random_page_cost"):
        assert name in condition["message"], condition
    wait_until("the good one applies", lambda: _everywhere(client, quickstart, "work_mem") == {"7MB"}, timeout=60)
    _set(cluster, quickstart, **kept)
    quickstart.wait_for_condition("ParametersApplied", "True", timeout=60)
    wait_until("the default is back", lambda: _everywhere(client, quickstart, "work_mem") == {"4MB"}, timeout=60)
    assert quickstart.pod_uids() == before
    quickstart.wait_until_whole(READERS, timeout=60)


@pytest.mark.core
def test_pgvector(scenario: Scenario, client: ClientPod, quickstart: Database) -> None:
    """The engine image has pgvector: the master user makes an index of vectors, and finds the nearest one."""
    quickstart.patch_spec({"extensions": [{"name": "vector"}]})
    found = "select count(*) from pg_extension where extname = 'vector'"
    wait_until("the extension", lambda: client.ask(quickstart.url(), found) == "1", timeout=60)
    table = "create table places as select n, array[n, n]::vector(2) as place from generate_series(1, 100) n"
    index = "create index on places using hnsw (place vector_l2_ops)"
    assert client.ask(quickstart.url(), table, index, "select n from places order by place <-> '[7.1,7]'") == "7"
    quickstart.patch_spec({"extensions": None})


def _set(cluster: Kind, database: Database, **parameters: Any) -> None:
    patch = json.dumps([{"op": "add", "path": "/spec/parameters", "value": parameters}])
    cluster.kubectl("patch", "dbcluster", database.name, "--type=json", "--patch", patch)


def _everywhere(client: ClientPod, database: Database, name: str) -> set[str]:
    addresses = [pod["status"]["podIP"] for pod in database.pods(component="instance")]
    return set(json.loads(client.python(scripts.SHOW, name, *map(database.url, addresses))))


def _order_of_going(names: list[str], seen: list[set[str]]) -> list[str]:
    """Return the pods in the order in which they were first missing."""
    return sorted(names, key=lambda name: next((n for n, pods in enumerate(seen) if name not in pods), len(seen)))
