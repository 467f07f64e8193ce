"""A lower retention takes effect an hour after the operator has announced it, or when a user asks for that."""

import pytest
from borealis_operator.api.fields import timestamp
from borealis_operator.kube.testing import Crash, merge
from borealis_operator.plan.retention.settings import BY_FIELD

from ..cluster.test_stored_snapshots import store
from ..maintenance.test_serverless import SPEC as SERVERLESS
from ..maintenance.test_serverless import pause
from ..reconcile.test_adoption import orphan, recreate
from ..schemas import admit
from ..stage import KEY, Stage
from .stocked import (
    APPLY_NOW,
    CLUSTER,
    HOUR,
    RECORD,
    edit,
    list_losses,
    notice,
    set_spec,
    spec_of,
    stock,
    take_inventory,
    wait,
)

pytestmark = pytest.mark.long

REDUCTIONS = {  # by field: the edit, and what it discards
    "spec.backtrackWindow": ({"backtrackWindow": 1}, "window"),
    "spec.binlogRetention": ({"binlogRetention": None}, "binlog"),
    "spec.backupRetentionPeriod": ({"backupRetentionPeriod": None}, "backup"),
    "spec.backup.snapshotRetention": ({"backup": {"snapshotRetention": 2}}, "Snapshot"),
    "spec.audit.retentionDays": ({"audit": {"retentionDays": None}}, "audit"),
    "spec.serverLogExport.retentionDays": ({"serverLogExport": {"retentionDays": 1}}, "server"),
}
each_field = pytest.mark.parametrize("field", REDUCTIONS)


def apply_now(stage: Stage) -> None:
    stage.kube.objects[CLUSTER]["metadata"]["annotations"][APPLY_NOW] = "true"


def test_each_setting_is_tested():
    elsewhere = {"spec.ttl", "spec.backup.snapshotSchedule", "spec.global.peers"}
    assert BY_FIELD.keys() == REDUCTIONS.keys() | elsewhere


@each_field
async def test_a_reduction_takes_effect_after_an_hour(field: str) -> None:
    stage = await stock("mysql")
    patch, loss = REDUCTIONS[field]
    before = take_inventory(stage)
    edited = stage.now
    await edit(stage, **patch)
    [entry] = stage.status["pendingMaintenance"]
    assert (entry["action"], timestamp(entry["applyTime"])) == ("reduce-retention", edited + HOUR)
    assert notice(stage).startswith(f"{field}: ")
    assert f"takes effect at {entry['applyTime']}" in notice(stage)
    assert admit({"apiVersion": "borealis.dev/v1alpha1", **stage.kube.objects[CLUSTER]}) == []

    stage.restart_operator()
    await wait(stage, HOUR - 100)
    assert list_losses(stage, before) == set()
    await wait(stage, 100)
    assert list_losses(stage, before) == {loss}
    assert (notice(stage), stage.status["pendingMaintenance"]) == ("", [])
    assert [stage.events().count(reason) for reason in ("DeletionScheduled", "RetentionApplied")] == [1, 1]


@each_field
async def test_a_user_can_apply_it_at_once_and_only_once(field: str) -> None:
    stage = await stock("mysql")
    patch, loss = REDUCTIONS[field]
    before = take_inventory(stage)
    original = spec_of(stage)
    await edit(stage, **patch)
    apply_now(stage)
    await stage.settle()
    assert (list_losses(stage, before), notice(stage)) == ({loss}, "")
    set_spec(stage, original)
    await stage.settle()
    await edit(stage, **patch)
    assert field in notice(stage)


@each_field
@pytest.mark.parametrize("record", ["of the last release", "damaged", "of another type", "deleted"])
async def test_without_a_record_the_live_objects_show_what_is_in_force(field: str, record: str) -> None:
    stage = await stock("mysql")
    before = take_inventory(stage)
    data = stage.kube.objects[RECORD]["data"]
    match record:
        case "of the last release":
            del data["retention"]
        case "damaged":
            data["retention"] = "[1"
        case "of another type":
            data["retention"] = data["retention"].replace(":24", ':"a day"')
        case "deleted":
            stage.kube.remove(*RECORD)
    await edit(stage, **REDUCTIONS[field][0])
    await wait(stage, HOUR - 100)
    assert list_losses(stage, before) == set()
    assert field in notice(stage)


async def test_an_upgrade_of_the_operator_gives_no_notice_and_restarts_nothing() -> None:
    stage = await stock("mysql")
    pods = stage.named("Pod")
    recorded = stage.kube.objects[RECORD]["data"].pop("retention")
    await stage.settle()
    assert stage.kube.objects[RECORD]["data"]["retention"] == recorded
    assert (stage.named("Pod"), notice(stage)) == (pods, "")


@each_field
async def test_an_adopting_manifest_with_a_lower_value_gets_the_notice(field: str) -> None:
    stage = await stock("mysql")
    patch, loss = REDUCTIONS[field]
    old = orphan(stage)
    recreate(stage, {**old, "spec": merge(old["spec"], patch)})
    before = take_inventory(stage)
    await stage.settle()
    await wait(stage, HOUR - 100)
    assert list_losses(stage, before) == set()
    await wait(stage, 100)
    assert list_losses(stage, before) == {loss}


@pytest.mark.parametrize("section", ["backup", "audit", "serverLogExport"])
async def test_a_section_that_returns_with_its_defaults_gets_the_notice(section: str) -> None:
    stage = await stock()
    before = take_inventory(stage)
    defaults = {key: value for key, value in spec_of(stage)[section].items() if "etention" not in key}
    await edit(stage, **{section: None})
    await wait(stage, 2 * HOUR)
    await edit(stage, **{section: defaults})
    assert list_losses(stage, before) == set()
    assert f"spec.{section}." in notice(stage)


async def test_each_reduction_has_its_own_hour() -> None:
    stage = await stock()
    before = take_inventory(stage)
    await edit(stage, backtrackWindow=1)
    await wait(stage, HOUR / 2)
    await edit(stage, backupRetentionPeriod=20)
    await wait(stage, HOUR / 2)
    assert list_losses(stage, before) == {"window"}
    await edit(stage, backupRetentionPeriod=2)
    await wait(stage, HOUR - 100)
    assert list_losses(stage, before) == {"window"}, "another value begins another notice period"


async def test_a_denser_schedule_does_not_replace_the_snapshots_within_minutes() -> None:
    stage = await stock()
    before = take_inventory(stage)

    async def pass_minutes() -> None:
        for _ in range(3):
            stage.now += 60
            await store(stage)
            await store(stage)

    await edit(stage, backup={"snapshotSchedule": "30 4 * * *"})
    assert notice(stage) == "", "another time of day keeps as much"
    await edit(stage, backup={"snapshotSchedule": "* * * * *"})
    await pass_minutes()
    assert list_losses(stage, before) == set()
    stage.now += HOUR
    await pass_minutes()
    assert list_losses(stage, before) == {"Snapshot"}


async def test_a_stopped_cluster_announces_it_and_takes_the_request() -> None:
    stage = await stock()
    await edit(stage, stopped=True, backup=None)
    await edit(stage, backtrackWindow=0)
    assert (stage.status["status"], "spec.backtrackWindow" in notice(stage)) == ("stopped", True)
    apply_now(stage)
    await stage.settle()
    assert notice(stage) == ""


async def test_it_takes_effect_once_in_a_paused_cluster(stage: Stage) -> None:
    stage.declare({**SERVERLESS, "backtrackWindow": 24})
    await stage.settle()
    await edit(stage, backtrackWindow=0)
    await pause(stage)
    assert (stage.status["status"], "spec.backtrackWindow" in notice(stage)) == ("paused", True)
    await wait(stage, HOUR)
    assert (stage.status["status"], notice(stage)) == ("paused", "")


async def test_an_older_crd_that_drops_the_list_causes_no_writes_and_no_loss() -> None:
    stage = await stock()
    before = take_inventory(stage)
    await edit(stage, backtrackWindow=0)
    written = len(stage.kube.writes)
    for _ in range(5):
        stage.kube.objects[CLUSTER]["status"].pop("pendingMaintenance", None)
        stage.now += 1
        await stage.reconciler.once(KEY)
    assert (stage.kube.writes[written:], list_losses(stage, before)) == ([], set())
    await wait(stage, HOUR)
    assert list_losses(stage, before) == {"window"}


@pytest.mark.parametrize("writes", range(3))
async def test_a_crash_of_the_operator_never_shortens_the_notice(writes: int) -> None:
    stage = await stock()
    before = take_inventory(stage)
    set_spec(stage, {**spec_of(stage), "backtrackWindow": 0, "backupRetentionPeriod": 35})
    stage.kube.crash_after = writes
    with pytest.raises(Crash):
        await stage.settle()
    stage.kube.crash_after = None
    stage.restart_operator()
    await wait(stage, 2 * HOUR)
    assert (list_losses(stage, before), "spec.backtrackWindow" in notice(stage)) == (set(), True)
    await wait(stage, HOUR)
    assert list_losses(stage, before) == {"window"}
