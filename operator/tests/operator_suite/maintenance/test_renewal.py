"""Instances that cannot free their spilled pages are restarted: rarely, announced, and only when it helps."""

from dataclasses import replace

import pytest
from borealis_engine.contract.status import CacheStatus, ImageStatus, InstanceStatus, Role
from borealis_operator.plan.instances.renewal import NOTICE_S, YOUNGEST_S, measure_cost
from borealis_operator.plan.storage.pages import KeptPages
from borealis_operator.render.objects import rfc3339

from ..cluster.test_mysql import find_readers
from ..pods.placed import deleted
from ..pods.test_storage_rollout import passes
from ..schemas import admit
from ..stage import KEY, Stage, change, report_storage, start_cluster, told
from ..storage.growing import fill
from .upgraded import OPENS, OPENS_AT, WINDOW, ask_to_apply, is_asked, pending

GIB = 1 << 30
LIMIT = 16 * GIB
RENEWED = "InstancesRenewed"


@pytest.fixture
async def mysql(stage: Stage) -> Stage:
    await start_cluster(stage, {"engine": "mysql", "readers": 2})
    return stage


def instances(stage: Stage) -> list[str]:
    return [*find_readers(stage), stage.status["writer"]]


def spill(stage: Stage, pods: list[str], permanent: int | None, *, spilled: int = 0) -> None:
    cache = CacheStatus(spilled=spilled or permanent, permanent=permanent, spill_limit=LIMIT)
    for uid in (stage.pod(pod)["metadata"]["uid"] for pod in pods):
        stage.world.statuses[uid] = replace(stage.world.statuses[uid], cache=cache)


def image(redo: int, size: int) -> ImageStatus:
    return ImageStatus(name=str(redo), redo_lsn=redo, end_lsn=redo, made_at=0, size=size, complete=True)


def events(stage: Stage) -> list[str]:
    return [each for each in stage.events() if each.startswith("Renewal")]


async def test_a_renewal_is_announced_a_day_ahead_and_ends_with_a_switchover(mysql: Stage) -> None:
    pods = instances(mysql)
    announced = mysql.now
    spill(mysql, pods, 2 * GIB)
    await mysql.settle()
    assert (deleted(mysql), pending(mysql)) == ([], [("renewal", "scheduled", 3)])
    assert mysql.status["pendingMaintenance"][0]["applyTime"] == rfc3339(announced + NOTICE_S)
    assert (told(mysql)[RENEWED]["reason"], mysql.status.get("operation")) == ("Scheduled", None)
    live = mysql.kube.objects["DBCluster", KEY.namespace, KEY.name]
    assert admit({"apiVersion": "borealis.dev/v1alpha1", **live}) == []
    mysql.restart_operator()
    mysql.now = announced + NOTICE_S
    await passes(mysql, 2)
    assert mysql.status["operation"]["kind"] == "renewal"
    await mysql.settle()
    assert (deleted(mysql), pending(mysql), RENEWED in told(mysql)) == (pods, [], False)
    assert mysql.status["lastFailover"]["reason"] == "rollout"
    assert events(mysql) == ["RenewalScheduled", "RenewalStarted", "RenewalCompleted"]


async def test_it_waits_for_the_window_after_the_notice(mysql: Stage) -> None:
    change(mysql, preferredMaintenanceWindow=WINDOW)
    spill(mysql, instances(mysql), 2 * GIB)
    await mysql.settle()
    assert mysql.status["pendingMaintenance"][0]["applyTime"] == OPENS_AT
    mysql.now = OPENS - 60
    await mysql.settle()
    assert deleted(mysql) == []
    mysql.now = OPENS
    await mysql.settle()
    assert len(deleted(mysql)) == 3


async def test_a_request_renews_at_once_and_lasts_until_the_end(mysql: Stage) -> None:
    spill(mysql, instances(mysql), 2 * GIB)
    await mysql.settle()
    ask_to_apply(mysql)
    await mysql.settle()
    assert (len(deleted(mysql)), is_asked(mysql)) == (3, False)


@pytest.mark.parametrize(
    ("permanent", "database"),
    [(None, 0), (0, 0), (GIB - 1, 0), (4 * GIB, 9 * GIB)],
    ids=["it re-bases", "temporary files", "few bytes", "a small part of the database"],
)
async def test_nothing_is_renewed_without_a_gain(mysql: Stage, permanent: int | None, database: int) -> None:
    report_storage(mysql, images=(image(1, database),))
    spill(mysql, instances(mysql), permanent, spilled=LIMIT)
    ask_to_apply(mysql)
    await mysql.settle()
    assert (deleted(mysql), events(mysql), RENEWED in told(mysql)) == ([], [], False)


async def test_a_reader_near_its_limit_does_not_wait_and_the_writer_does_until_it_is_there(mysql: Stage) -> None:
    change(mysql, preferredMaintenanceWindow=WINDOW)
    *readers, writer = instances(mysql)
    spill(mysql, [readers[0], writer], LIMIT - 1)
    await mysql.settle()
    assert (deleted(mysql), pending(mysql)) == (readers[:1], [("renewal", "scheduled", 1)])
    spill(mysql, [writer], LIMIT)
    await mysql.settle()
    assert deleted(mysql) == [readers[0], writer]


@pytest.mark.long
async def test_a_renewed_pod_that_spills_again_is_left_for_the_next_round(mysql: Stage) -> None:
    pods = instances(mysql)
    spill(mysql, pods, 2 * GIB)
    await mysql.settle()
    mysql.now += NOTICE_S
    for _ in range(40):
        await passes(mysql, 1)
        for name in (each for each in mysql.named("Pod") if "-instance-" in each and each not in pods):
            metadata = mysql.pod(name)["metadata"]
            if metadata["uid"] in mysql.world.statuses and not mysql.world.statuses[metadata["uid"]].cache:
                metadata["creationTimestamp"] = rfc3339(mysql.now)
                spill(mysql, [name], LIMIT)
    assert (deleted(mysql), pending(mysql)) == (pods, [("renewal", "scheduled", 3)])
    mysql.now += YOUNGEST_S
    await mysql.settle()
    assert len(deleted(mysql)) == 6


async def test_it_waits_for_a_recent_image(mysql: Stage) -> None:
    report_storage(mysql, images=(image(1, GIB),), log_start=1, durable_lsn=GIB)
    spill(mysql, instances(mysql), 2 * GIB)
    ask_to_apply(mysql)
    await mysql.settle()
    assert deleted(mysql) == []
    assert told(mysql)[RENEWED]["message"].startswith("waits for a more recent page image")
    assert [each["kind"] for each in mysql.status["operation"]["waiting"]] == ["renewal"]
    report_storage(mysql, images=(image(GIB, GIB),))
    await mysql.settle()
    assert len(deleted(mysql)) == 3


async def test_it_keeps_the_only_true_copy(mysql: Stage) -> None:
    spill(mysql, instances(mysql), 2 * GIB)
    uid = mysql.pod(find_readers(mysql)[0])["metadata"]["uid"]
    mysql.world.statuses[uid] = replace(mysql.world.statuses[uid], compared_at=mysql.now, differing=("app.items",))
    ask_to_apply(mysql)
    await mysql.settle()
    assert deleted(mysql) == []
    assert {each["kind"]: each["reason"] for each in mysql.status["operation"]["waiting"]}["renewal"] == "OnlyCopy"


@pytest.mark.parametrize(
    ("evicted", "copy", "log", "cost"),
    [(1, 15, 50, 6), (1, 40, 50, 11), (1, 40, 2, 3), (1, 10, 50, 1), (0, 40, 50, 1)],
    ids=["the surplus", "all of the image", "little log", "shared blobs", "it has all pages"],
)
def test_an_old_image_costs_what_has_changed_since(evicted: int, copy: int, log: int, cost: int) -> None:
    pages = KeptPages(durable=0, log_start=0, images=(image(7, 10), image(7 + log, 10)), copy=copy)
    cache = CacheStatus(permanent=1, evicted_pages=evicted)
    assert measure_cost(InstanceStatus(name="i", role=Role.READER, attached_lsn=7, cache=cache), pages) == cost


async def test_a_writer_whose_pages_fill_the_volume_is_renewed_once_its_statements_fail(mysql: Stage) -> None:
    change(mysql, storage={"maxNodesPerZone": 2})
    writer = mysql.status["writer"]
    spill(mysql, [writer], GIB // 2)
    for used, renewed in [(9.0, []), (9.6, [writer])]:
        fill(mysql, used, spilled_bytes=GIB // 2, protected_bytes=GIB // 2)
        await mysql.settle()
        assert deleted(mysql) == renewed
