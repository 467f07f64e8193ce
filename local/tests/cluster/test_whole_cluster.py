"""A whole local cluster that is killed in every role, stopped, started, taken back and restored: no row is lost."""

import signal
import time
from datetime import UTC, datetime

import psycopg
import pytest
from borealis_engine.contract.names import DEFAULT_LEASE_S
from borealis_engine.service.host.signals import signal_all
from borealis_local.control.bootstrap import zone_of
from borealis_local.local_cluster import LocalCluster
from borealis_local.sessions import ask
from borealis_local.soak.processes import find_processes
from borealis_local.state import State
from borealis_local.statuses import CORE, StatusReader
from psycopg.conninfo import conninfo_to_dict

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


def find_server(uri: str, *, skip: int = 0) -> str:
    """Return the name of the host at which libpq ends, if it does not try the first ones; empty if there is none."""
    options = conninfo_to_dict(uri)
    options |= {key: options[key].split(",", skip)[-1] for key in ("host", "hostaddr", "port")}
    try:
        with psycopg.connect(**options) as connection:
            return connection.info.host
    except psycopg.OperationalError:
        return ""


def start_backup(local: LocalCluster, folder: str) -> StatusReader:
    store = local.scratch / folder
    store.mkdir()
    local.patch({"backup": {"url": f"file://{store}"}})
    statuses = StatusReader.of(local.client(), "quickstart")
    begun = time.time()
    local.until(lambda: statuses.is_backed_up(begun), "the backup does not begin")
    return statuses


@pytest.mark.smoke
def test_the_writers_postgres_is_killed(healthy: LocalCluster) -> None:
    before = healthy.status()
    by_all_hosts = healthy.borealis("uri", "--multi-host", "--verify")
    healthy.patch({"customEndpoints": [{"name": "all"}], "maxReaderLag": "1m"})
    with healthy.ledger(rate=0) as ledger:
        killed = time.time()
        healthy.kill_server(before["writer"])
        ledger.await_commit(since=killed)
        result = ledger.audit()
    after = healthy.status()
    assert result["acked"] > 0
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)
    assert after["writer"] != before["writer"]
    assert after["epoch"] > before["epoch"]
    last = after["lastFailover"]
    assert (last["reason"], last["oldWriter"], last["newWriter"]) == ("writer-lost", before["writer"], after["writer"])
    writer = f"{after['writer'].rpartition('-')[0]}.default.svc"
    healthy.until(lambda: find_server(by_all_hosts, skip=1) == writer, "the instances' names lead to no writer")
    by_custom = healthy.borealis("uri", "--endpoint", "all", "--verify")
    healthy.until(lambda: find_server(by_custom), "the custom endpoint takes no verified connection")
    assert [ask(by_custom, "select pg_is_in_recovery()")[0][0] for _ in range(3)] == [True] * 3


@pytest.mark.core
def test_the_writer_is_killed_while_the_operator_stands_still(healthy: LocalCluster) -> None:
    before = healthy.status()
    pods = healthy.names("pods")
    supervisor = int(State(root=healthy.state).lock.read_text())
    processes = find_processes(supervisor)
    operator = processes[""]  # it has no pod
    with healthy.ledger(uri=healthy.borealis("uri", "--multi-host")) as ledger:
        signal_all(signal.SIGSTOP, operator)
        try:
            signal_all(signal.SIGKILL, processes[before["writer"]])
            killed = time.time()
            ledger.await_commit(since=killed)
            assert healthy.status()["epoch"] == before["epoch"], "an operator was at work"
        finally:
            signal_all(signal.SIGKILL, operator)  # local mode starts another one
        healthy.until(lambda: healthy.status()["epoch"] > before["epoch"] and healthy.healthy(), "nobody adopts it")
        result = ledger.audit()  # through the writer endpoint
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)
    after = healthy.status()
    last = after["lastFailover"]
    assert (last["chosenBy"], last["oldWriter"], last["newWriter"]) == ("readers", before["writer"], after["writer"])
    assert healthy.ask("select pg_is_in_recovery()") == [False]
    assert healthy.names("pods") == pods


def test_the_writer_hands_over(healthy: LocalCluster) -> None:
    old = healthy.status()["writer"]
    new = next(pod for pod in healthy.names("pods") if "-instance-" in pod and pod != old)
    with healthy.ledger() as ledger:
        assert f"{new} is the writer" in healthy.borealis("failover", "quickstart", "--to", new)
        ledger.await_commit(since=time.time())
        result = ledger.audit()
    last = healthy.status()["lastFailover"]
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)
    assert (last["reason"], last["oldWriter"], last["newWriter"]) == ("requested", old, new)
    assert last["seconds"]["election"] < DEFAULT_LEASE_S, "the old writer has not resigned"


def test_a_readers_postgres_is_killed(healthy: LocalCluster) -> None:
    writer = healthy.status()["writer"]
    reader = next(pod for pod in healthy.names("pods") if "-instance-" in pod and pod != writer)
    with healthy.ledger() as ledger:
        healthy.kill_server(reader)
        healthy.until(lambda: not healthy.healthy(), "nobody noticed that a reader died")
        healthy.until(healthy.healthy, "the reader did not come back")
        ledger.await_commit(since=time.time())
        result = ledger.audit()
    assert result["lost"] == result["unknown_present"] == result["unknown_absent"] == 0
    assert healthy.status()["writer"] == writer


def test_a_zone_loses_power(healthy: LocalCluster) -> None:
    with healthy.ledger() as ledger:
        off = time.time()
        healthy.borealis("local", "kill", "zone", "b", "--seconds", "5")
        ledger.await_commit(since=off + 1)
        healthy.until(healthy.healthy, "the zone did not come back")
        result = ledger.audit()
    assert result["acked"] > 0
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)


def test_local_commits_survive_the_zone_of_their_writer(healthy: LocalCluster) -> None:
    before = healthy.status()
    node = healthy.client().request("GET", f"{CORE}/pods/{before['writer']}")["spec"]["nodeName"]
    with healthy.ledger(rate=0, uri=f"{healthy.uri()}?options=-csynchronous_commit%3Dlocal") as ledger:
        healthy.borealis("local", "kill", "zone", zone_of(node), "--seconds", "5")
        healthy.until(lambda: healthy.status()["epoch"] > before["epoch"] and healthy.healthy(), "there is no failover")
        ledger.await_commit(since=time.time())
        result = ledger.audit()
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)


def test_everything_is_stopped_and_started(healthy: LocalCluster) -> None:
    with healthy.ledger() as ledger:
        healthy.borealis("local", "down")
        up = time.time()
        healthy.borealis("local", "up")
        ledger.await_commit(since=up)
        result = ledger.audit()
    assert result["acked"] > 0
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)


def test_with_no_reader_left_a_new_instance_becomes_the_writer(healthy: LocalCluster) -> None:
    healthy.patch({"readers": 0})
    healthy.until(lambda: healthy.healthy(readers=0), "scale-in did not end")
    writer = healthy.status()["writer"]
    with healthy.ledger() as ledger:
        healthy.borealis("local", "delete", "pod", writer)
        healthy.until(lambda: healthy.status().get("writer") not in ("", None, writer), "nobody took over")
        ledger.await_commit(since=time.time())
        result = ledger.audit()
    assert (result["lost"], result["doubled"], result["risen"]) == (0, 0, 0)
    healthy.patch({"readers": 2})
    healthy.until(healthy.healthy, "scale-out did not end")


@pytest.mark.smoke
def test_a_backtrack_and_a_restore_reach_the_time_before_a_mistake(healthy: LocalCluster) -> None:
    healthy.patch({"backtrackWindow": 1})
    statuses = start_backup(healthy, "store")
    healthy.ask("create table orders as select generate_series(1, 1000) id")
    healthy.ask("insert into orders values (0)")
    before = datetime.now(UTC).isoformat()
    healthy.ask("delete from orders")
    mistake = time.time()
    healthy.until(lambda: statuses.is_backed_up(mistake), "the backup does not reach the mistake")

    healthy.borealis("backtrack", "quickstart", "--to", before)
    assert healthy.ask("select count(*) from orders") == [1001]
    healthy.borealis("backup", "restore", "quickstart", "restored", "--to", before)
    assert healthy.ask("select count(*) from orders", "restored") == [1001]
    healthy.borealis("local", "delete", "dbcluster", "restored")


@pytest.mark.smoke
def test_deletion_leaves_nothing(healthy: LocalCluster) -> None:
    healthy.borealis("local", "delete", "dbcluster", "quickstart")
    for kind in ("pods", "pvc", "services", "endpointslices", "secrets", "configmaps", "dbinstances"):
        healthy.until(
            lambda kind=kind: not any("quickstart" in name for name in healthy.names(kind)),
            f"{kind} are left",
        )
