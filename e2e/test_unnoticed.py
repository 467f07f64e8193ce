"""Changes of the writer that clients hardly notice: switchovers, the proxy, and failovers without the operator.

Each scenario notes its limit for the report. It requires only a generous one, because the machine may be busy.
"""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack
from dataclasses import replace

import pytest

from e2e import images, scripts
from e2e.applications import applications
from e2e.conftest import READERS, repeated
from e2e.database import Database
from e2e.images import Images
from e2e.kind import Kind
from e2e.process import wait_until
from e2e.release import NAMESPACE, Release
from e2e.report import Scenario
from e2e.user import User
from e2e.workload import IMPATIENT_S, ClientPod, Ledger, side_by_side

GENEROUS_S = 30


@repeated
def test_switchover(scenario: Scenario, user: User, client: ClientPod, quickstart: Database, repeat: str) -> None:
    """A switchover by `borealis failover`, through the writer endpoint."""
    scenario.limit = 1
    old = quickstart.wait_until_whole(READERS, timeout=180)
    chosen = quickstart.pods(role="reader")[0]["metadata"]
    with Ledger(client=client, url=quickstart.url(), name=f"switchover-{repeat}") as ledger:
        user.run("failover", quickstart.name, "--to", chosen["labels"]["borealis.dev/instance"])
        ledger.wait_for_commits(50, timeout=GENEROUS_S)
    ledger.audit(scenario, longest_gap=GENEROUS_S)
    new = quickstart.wait_until_whole(READERS, timeout=120)
    assert (new["writer"], new["epoch"]) == (chosen["name"], old["epoch"] + 1)
    assert new["lastFailover"]["reason"] == "requested"
    scenario.figures["steps"] = new["lastFailover"]["seconds"]


@pytest.fixture(scope="module")
def proxied(quickstart: Database, client: ClientPod) -> Iterator[Database]:
    """Yield the quickstart with a proxy, and with the ledger's table."""
    quickstart.patch_spec({"proxy": {"enabled": True}})
    quickstart.wait_for_condition("ProxyReady", "True", timeout=120)
    assert len({quickstart.zone_of(pod) for pod in quickstart.pods(component="proxy")}) == 2
    with Ledger(client=client, url=quickstart.credentials()["proxy-uri"], name="proxy"):
        pass
    yield quickstart
    quickstart.patch_spec({"proxy": None})
    wait_until("the proxy is gone", lambda: not quickstart.pods(component="proxy"), timeout=60)


def test_switchovers_beside_crashes(scenario: Scenario, cluster: Kind, client: ClientPod, proxied: Database) -> None:
    """Switchovers and killed servers in turns, by the multi-host URI and by the proxy."""
    secret = proxied.credentials()
    for event in ("switchover", "crash") * 4:
        old = proxied.wait_until_whole(READERS, timeout=180)
        node = proxied.writer()["spec"]["nodeName"]
        ledgers = [Ledger(client=client, url=secret[way], name=way, rate=40) for way in ("multi-host-uri", "proxy-uri")]
        with side_by_side(ledgers):
            if event == "switchover":
                proxied.patch_spec({"failover": {"epoch": old["epoch"], "to": None}})
            else:
                cluster.exec_directly(node, old["writer"], "python3", "-c", scripts.KILL_POSTMASTER)
            wait_until("a later epoch", lambda old=old: proxied.status()["epoch"] > old["epoch"], timeout=GENEROUS_S)
            proxied.wait_until_whole(READERS, timeout=180)
            for ledger in ledgers:
                ledger.wait_for_commits(20, timeout=GENEROUS_S)
        for ledger in ledgers:
            ledger.audit(scenario, longest_gap=GENEROUS_S)
            scenario.figures.setdefault(f"seconds_of_{event}_by_{ledger.name}", []).append(
                ledger.verdict["longest_gap"]
            )


def test_parameter(scenario: Scenario, client: ClientPod, proxied: Database) -> None:
    """A restart for a parameter, through the proxy."""
    another = {"parameters": {"track_activity_query_size": 2048 + proxied.status()["epoch"]}}
    _change_unnoticed(scenario, client, proxied, lambda: proxied.patch_spec(another))


def test_class(scenario: Scenario, client: ClientPod, proxied: Database) -> None:
    """A new instance class, through the proxy."""
    _change_unnoticed(
        scenario, client, proxied, lambda: proxied.patch_spec({"instance": {"dbInstanceClass": "db.small"}})
    )


def test_image(
    scenario: Scenario, cluster: Kind, client: ClientPod, proxied: Database, release: Release, published: Images
) -> None:
    """A new engine image, through the proxy."""
    newer = images.renamed(cluster, published)
    release.install(replace(published, engine=newer.engine))
    _change_unnoticed(scenario, client, proxied, lambda: proxied.patch_spec({"autoMinorVersionUpgrade": True}))
    pods = proxied.pods(component="storage") + proxied.pods(component="instance")
    assert {pod["spec"]["containers"][0]["image"] for pod in pods} == {newer.engine}
    proxied.patch_spec({"autoMinorVersionUpgrade": None})
    release.install(published)


@pytest.mark.core
def test_drain(
    scenario: Scenario, cluster: Kind, user: User, client: ClientPod, proxied: Database, release: Release
) -> None:
    """A drain of the writer's node, through the proxy."""
    proxied.wait_until_whole(READERS, timeout=180)
    taken = {pod["spec"]["nodeName"] for pod in proxied.pods(component="proxy")}
    if proxied.writer()["spec"]["nodeName"] in taken:  # an evicted proxy ends its own connections
        free = next(pod for pod in proxied.pods(role="reader") if pod["spec"]["nodeName"] not in taken)
        user.run("failover", proxied.name, "--to", free["metadata"]["labels"]["borealis.dev/instance"])
    node = proxied.writer()["spec"]["nodeName"]
    release.move_away_from(node)

    def drain() -> None:
        try:
            cluster.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", timeout=180)
        finally:
            cluster.kubectl("uncordon", node)

    _change_unnoticed(scenario, client, proxied, drain)


def test_no_operator(scenario: Scenario, cluster: Kind, client: ClientPod, proxied: Database, release: Release) -> None:
    """The writer killed while no operator runs, by the multi-host URI and by the proxy."""
    _kill_unattended(scenario, cluster, client, proxied, release.stopped())


def test_no_api(scenario: Scenario, cluster: Kind, client: ClientPod, proxied: Database, release: Release) -> None:
    """The writer killed while the API server is paused, by the multi-host URI and by the proxy."""
    _kill_unattended(scenario, cluster, client, proxied, cluster.api_paused())
    release.wait_until_ready(120)


@pytest.mark.core
def test_zone_cut_off(
    scenario: Scenario, cluster: Kind, client: ClientPod, quickstart: Database, release: Release
) -> None:
    """The writer's whole zone frozen."""
    scenario.limit = 5
    quickstart.wait_until_whole(READERS, timeout=180)
    zone = quickstart.zone_of(quickstart.writer())
    nodes = [node for node, where in quickstart.zones().items() if where == zone]
    release.move_away_from(*nodes)
    with (
        Ledger(client=client, url=quickstart.url(), name="zone-cut", deadline=IMPATIENT_S) as ledger,
        ExitStack() as cut,
    ):
        for node in nodes:
            cut.callback(cluster.resume, node)
        cluster.pause(*nodes)
        ledger.wait_for_commits(100, timeout=2 * GENEROUS_S)
    ledger.audit(scenario, longest_gap=GENEROUS_S)
    assert quickstart.zone_of(quickstart.writer()) != zone
    quickstart.wait_until_whole(READERS, timeout=240)


@repeated
def test_zone_with_leader_and_proxy_lost(
    scenario: Scenario, cluster: Kind, client: ClientPod, proxied: Database, release: Release, repeat: str
) -> None:
    """The writer's zone frozen with the leading operator and a proxy pod, by the writer endpoint and by the proxy."""
    scenario.limit = 7
    nodes, lost = _gather_in_one_zone(proxied, release)
    leader = release.leader()
    [standby] = [pod for pod, node in release.pods().items() if node not in nodes]
    urls = {"endpoint": proxied.url(), "proxy": proxied.credentials()["proxy-uri"]}
    ledgers = [
        Ledger(client=client, url=url, name=f"zone-{way}-{repeat}", rate=40, deadline=IMPATIENT_S)
        for way, url in urls.items()
    ]
    with side_by_side(ledgers), ExitStack() as cut:
        for node in nodes:
            cut.callback(cluster.resume, node)
        cluster.pause(*nodes)
        for ledger in ledgers:
            ledger.wait_for_commits(100, timeout=2 * GENEROUS_S)
        wait_until("another leader", lambda: release.leader() != leader, timeout=GENEROUS_S)
        wait_until("the proxy pod is unlisted", lambda: lost not in _list_proxies(cluster, proxied), timeout=GENEROUS_S)
        conditions = {each["type"]: each["status"] for each in proxied.pod(lost)["status"]["conditions"]}
        assert conditions["Ready"] == "True", "Kubernetes has noticed the node first"
        log = cluster.kubectl("logs", "-n", NAMESPACE, standby)
        assert "this standby keeps the endpoints current" in log.partition("is now active")[0]
    for ledger in ledgers:
        ledger.audit(scenario, longest_gap=GENEROUS_S)
    scenario.figures["seconds_by_endpoint_and_proxy"] = [ledger.verdict["longest_gap"] for ledger in ledgers]
    scenario.figures["last_failover"] = proxied.wait_until_whole(READERS, timeout=240)["lastFailover"]
    wait_until("two proxy pods are listed", lambda: len(_list_proxies(cluster, proxied)) == 2, timeout=120)
    release.wait_until_ready(120)


def _gather_in_one_zone(database: Database, release: Release) -> tuple[list[str], str]:
    """Move the writer and the leading operator to the zone of a proxy pod. Return its nodes and that pod."""
    epoch = database.wait_until_whole(READERS, timeout=180)["epoch"]
    proxies = {database.zone_of(pod): pod["metadata"]["name"] for pod in database.pods(component="proxy")}
    if database.zone_of(database.writer()) not in proxies:
        near = next(pod for pod in database.pods(role="reader") if database.zone_of(pod) in proxies)
        database.patch_spec({"failover": {"epoch": epoch, "to": near["metadata"]["labels"]["borealis.dev/instance"]}})
        wait_until("a later epoch", lambda: database.status()["epoch"] > epoch, timeout=60)
        database.wait_until_whole(READERS, timeout=120)
    writer = database.writer()
    zone = database.zone_of(writer)
    nodes = [node for node, where in database.zones().items() if where == zone]
    release.make_leader_run_on(writer["spec"]["nodeName"], apart_from=nodes)
    database.wait_until_whole(READERS, timeout=60)
    return nodes, proxies[zone]


def _list_proxies(cluster: Kind, database: Database) -> set[str]:
    """Return the pods to which the proxy's Service sends new clients."""
    selector = f"kubernetes.io/service-name={database.name}-proxy"
    slices = json.loads(cluster.kubectl("get", "endpointslices", "-l", selector, "-o", "json"))["items"]
    return {
        end["targetRef"]["name"] for each in slices for end in each["endpoints"] or () if end["conditions"]["ready"]
    }


def _change_unnoticed(scenario: Scenario, client: ClientPod, database: Database, change: Callable[[], None]) -> None:
    """Make a change that replaces the writer's pod, and require that no driver behind the proxy meets an error."""
    scenario.limit = 1.5
    old = database.wait_until_whole(READERS, timeout=180)
    with applications(client, database.credentials()["proxy-uri"], f"epoch-{old['epoch']}") as running:
        start = time.monotonic()
        change()
        wait_until("the writer's pod is gone", lambda: not database.pod(old["writer"]), timeout=400, every=1)
        wait_until("the status has another writer", lambda: database.status()["epoch"] > old["epoch"], timeout=120)
        new = database.wait_until_whole(READERS, timeout=120)
        scenario.figures["seconds_to_change"] = round(time.monotonic() - start, 1)
        for each in running:
            each.wait_for_commits(10, timeout=GENEROUS_S)
    for each in running:
        each.audit_undisturbed(scenario)
    assert new["epoch"] == old["epoch"] + 1, "one switchover is enough"
    scenario.figures["steps"] = new["lastFailover"]["seconds"]


def _kill_unattended(
    scenario: Scenario, cluster: Kind, client: ClientPod, database: Database, absence: AbstractContextManager[None]
) -> None:
    """Kill the writer during an absence of the operator, which afterwards adopts the writer that it finds."""
    scenario.limit = 6
    old = database.wait_until_whole(READERS, timeout=180)
    node = database.writer()["spec"]["nodeName"]
    secret = database.credentials()
    ledgers = [Ledger(client=client, url=secret[way], name=way, rate=40) for way in ("multi-host-uri", "proxy-uri")]
    with side_by_side(ledgers), absence:
        cluster.exec_directly(node, old["writer"], "python3", "-c", scripts.KILL_POSTMASTER)
        for ledger in ledgers:
            replace(ledger, client=replace(client, direct=True)).wait_for_commits(50, timeout=GENEROUS_S)
    wait_until("the operator knows the writer", lambda: database.status()["epoch"] > old["epoch"], timeout=120)
    new = database.wait_until_whole(READERS, timeout=180)
    for ledger in ledgers:
        ledger.audit(scenario, longest_gap=GENEROUS_S)
    scenario.figures["seconds_by_uri_and_proxy"] = [ledger.verdict["longest_gap"] for ledger in ledgers]
    scenario.figures["last_failover"] = new["lastFailover"]
    assert new["lastFailover"]["chosenBy"] == "readers"
    assert new["epoch"] == old["epoch"] + 1, "the operator has begun another failover"
    assert client.ask(database.url(), "select pg_is_in_recovery()") == "False"
