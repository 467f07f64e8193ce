"""Many pauses, with clients that arrive at random moments of each, and kills in between.

The test gives the operator's order itself, so that a round need not wait for `secondsUntilAutoPause`.
"""

import http.client
import itertools
import random
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from borealis_engine.contract.names import CONTROL_PORT, ROLE_OPERATOR
from borealis_engine.contract.serverless import PAUSE, PauseOrder, PauseState
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.engines.postgres.testing import place
from borealis_engine.instance.images.pace import EPOCHS
from borealis_local.local_cluster import LocalCluster
from borealis_local.statuses import StatusReader
from borealis_manage.errors import CommandError

from tests.suites import FULL

pytestmark = [pytest.mark.cluster, pytest.mark.long]

ROUNDS = 500 if FULL else EPOCHS + 6  # epochs
KILL_EVERY = 50 if FULL else 10


@pytest.fixture
def shop(binaries) -> Iterator[LocalCluster]:
    with place() as scratch:
        running = LocalCluster(state=scratch / "state", scratch=scratch, name="shop")
        try:
            running.borealis("local", "up", "--empty")
            running.borealis("create", "shop", "--dev", "--max-capacity=1", "--set=serverless.secondsUntilAutoPause=10")
            running.ask("create table visits (id int primary key)")
            yield running
        finally:
            running.borealis("local", "down", "--purge")


class Writer:
    """The only instance, as the operator sees it."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster = cluster
        self.statuses = StatusReader.of(cluster.client(), cluster.name, ROLE_OPERATOR)

    def await_status(self, wanted) -> InstanceStatus:
        found = []

        def has_come() -> bool:
            found[:] = filter(wanted, self.statuses.instances())
            return bool(found)

        self.cluster.until(has_come, "the instance does not get there", every=0.1)
        return found[0]

    def pause(self) -> InstanceStatus:
        """Order a pause, and return the status from before."""
        idle = self.await_status(lambda it: it.role is Role.WRITER and it.serverless.idle_since and it.database)
        pod = self.cluster.client().request("GET", f"/api/v1/namespaces/default/pods/{idle.name}")
        line = http.client.HTTPSConnection(pod["status"]["podIP"], CONTROL_PORT, context=self.statuses.context)
        try:
            line.request(
                "PUT", PAUSE, PauseOrder(state=PauseState.PAUSED, idle_since=idle.serverless.idle_since).to_json()
            )
            assert line.getresponse().status == http.HTTPStatus.ACCEPTED
        finally:
            line.close()
        return idle


def test_no_client_gets_an_error_without_a_kill_and_no_commit_is_lost(shop: LocalCluster):
    writer = Writer(shop)
    uri = shop.uri()
    dice = random.Random(ROUNDS)
    acknowledged = set()
    images = set()
    resumes = []

    def visit(number: int, delay: float = 0.0) -> float:
        time.sleep(delay)
        began = time.monotonic()
        with psycopg.connect(uri, autocommit=True, sslmode="require") as session:
            session.execute("insert into visits values (%s)", (number,))
        acknowledged.add(number)
        return time.monotonic() - began

    def is_back() -> bool:
        try:
            return shop.ask("select pg_is_in_recovery()") == [False]
        except psycopg.Error, CommandError:
            return False

    for number in itertools.count(0, 10):
        shop.until(lambda: shop.status()["status"] == "available", "it is not available")
        before = writer.pause()
        images.add(before.image_lsn)
        if before.epoch > ROUNDS:
            break
        if number % (10 * KILL_EVERY) == 90:
            with ThreadPoolExecutor() as clients:
                late = clients.submit(visit, number, dice.uniform(0, 2))
                time.sleep(dice.uniform(0, 2))
                shop.client().request("POST", "/local/kill", dice.choice(_list_victims(shop)))
            assert late.exception() is None or isinstance(late.exception(), psycopg.OperationalError)
            shop.until(is_back, "it does not come back")
        elif number % 40 == 0:
            writer.await_status(lambda it: it.serverless.writer and it.role is Role.READER and it.ready)
            resumes.append(visit(number))
        else:
            if number % 40 != 10:  # otherwise a client may come early enough to cancel the pause
                writer.await_status(lambda it: it.serverless.writer)
            with ThreadPoolExecutor() as clients:
                delays = [dice.uniform(0, 1) ** 2 for _ in range(3)]
                list(clients.map(visit, range(number, number + 3), delays))
    assert acknowledged <= set(shop.ask("select id from visits"))
    assert len(images - {0}) >= (shop.status()["epoch"] // (2 * EPOCHS) or 1), (
        "page images are made, so that a standby need not replay every epoch"
    )
    share = max(len(resumes) // 5, 1)
    medians = [round(statistics.median(each), 2) for each in (resumes[:share], resumes[-share:])]
    print(f"epoch {shop.status()['epoch']}, {len(acknowledged)} commits, first and last resumes: {medians} s")  # noqa: T201


def _list_victims(cluster: LocalCluster) -> list[dict]:
    """Return requests that kill the database server, or cut the power of a pod's node for a moment."""
    pods = cluster.client().items("/api/v1/namespaces/default/pods")
    server = {"postgres": {"namespace": "default", "name": cluster.status()["writer"]}}
    return [server, *({"node": pod["spec"]["nodeName"], "seconds": 1.0} for pod in pods if pod["spec"].get("nodeName"))]
