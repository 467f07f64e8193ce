"""Years in fast motion on faked pods. Each day has Snapshots, page images, a resume and new certificates."""

import gc
import json
import sys

import pytest
from borealis_engine.contract.serverless import PauseState
from borealis_engine.testing.levels import Levels
from borealis_operator.api.tls import pem

from tests.suites import count_rounds

from ..access.certified import DAY, leaf
from ..cluster.test_final_backup import backup
from ..cluster.test_pins import declare, said
from ..cluster.test_snapshots import commit
from ..cluster.test_stored_snapshots import BACKUP, store
from ..maintenance.test_serverless import finish_resume, pause, report
from ..stage import KEY, Stage, report_storage, volume_of
from ..storage.test_window import image

pytestmark = pytest.mark.long

DAYS = count_rounds(short=16, full=2000)
SPEC = {
    "readers": 0,
    "backtrackWindow": 24,
    "backup": {**BACKUP, "snapshotSchedule": "@daily", "snapshotRetention": 2},
    "serverless": {"maxCapacity": 4, "secondsUntilAutoPause": 60},
    "tls": {"certificateLifetime": "36h"},
}
SLACK = {"objects": 0, "bytes": 500, "events": 0, "memory blocks": 1000}


async def pass_day(stage: Stage, day: int) -> None:
    lsn = (day + 16) << 24
    commit(stage, lsn)
    declare(stage, f"day-{day}")
    for _ in ("the schedule waits for the backup", "the Snapshots are stored"):
        await store(stage)
    older = [image(pin.lsn, stage.now - DAY) for pin in volume_of(stage).pins if pin.name == "spec.backtrackWindow"]
    report_storage(stage, log_start=1, images=(*older, image(lsn + 1, stage.now)))
    await stage.settle()
    assert said(stage, f"day-{day}")["image"]
    stage.kube.remove("Snapshot", KEY.namespace, f"day-{day}")
    backup(stage, end_lsn=lsn)
    await pause(stage)
    assert stage.status["status"] == "paused"
    certificate = leaf(stage, "storage")
    stage.now += DAY
    report(stage, state=PauseState.RESUMING, idle_since=0.0)
    await stage.settle()
    await finish_resume(stage)
    assert (stage.status["status"], leaf(stage, "storage") != certificate) == ("available", True)


def expire_events(stage: Stage) -> int:
    """Delete the Events, as Kubernetes does after an hour, and return their number."""
    events = stage.named("Event")
    for name in events:
        del stage.kube.objects["Event", KEY.namespace, name]
    return len(events)


def count_memory(stage: Stage) -> int:
    """Return the blocks that Python has allocated, without what the doubles remember of the past."""
    world = stage.world
    stage.kube.writes.clear()
    world.asked.clear()
    for by_pod in (world.configs, world.mounts, world.mounted_with, world._started):
        for uid in by_pod.keys() - world.statuses.keys():
            del by_pod[uid]
    for function in vars(pem).values():
        if hasattr(function, "cache_clear"):  # these are bounded, but have space for a thousand clusters
            function.cache_clear()
    gc.collect()
    return sys.getallocatedblocks()


async def test_objects_and_memory_level_off(stage: Stage, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("ERROR")  # pytest keeps each record
    stage.declare(SPEC)
    await stage.settle()
    levels = Levels(SLACK)
    for day in range(DAYS):
        await pass_day(stage, day)
        events = expire_events(stage)
        if day % max(1, DAYS // 16) == 0:
            objects = list(stage.kube.objects.values())
            levels.record("Kubernetes", {"objects": len(objects), "bytes": len(json.dumps(objects)), "events": events})
            levels.record("operator", {"memory blocks": count_memory(stage)})
    print(f"{DAYS} days\n{levels.render()}")  # noqa: T201
    assert len(stage.named("Snapshot")) >= 2
    assert levels.find_growing() == []
