"""No operation removes the only copy of an acknowledged commit, unless a user gives that commit up."""

import pytest
from borealis_engine.contract.operations import Operation
from borealis_operator.plan.lifecycle.departure import CATCH_UP_S, SILENCE_S
from borealis_operator.render.objects import rfc3339

from ..cluster.test_final_backup import CLAIM, SKIP, metadata
from ..pods.placed import deleted
from ..regions.linked import BACKUP, ask, judged, spec_of
from ..stage import KEY, change, told
from .fleet import Fleet, Region, make_fleet

pytestmark = pytest.mark.slow


async def carry_out(fleet: Fleet, kind: str, region: Region) -> None:
    fleet.request(kind, region)
    await fleet.settle()


async def delete_ahead(*, backup: bool = False, stopped: bool = False) -> Fleet:
    """Delete a primary with a commit that its stopped secondary lacks."""
    fleet = await make_fleet(backup=backup)
    await carry_out(fleet, "stop", fleet.us)
    fleet.commit()
    await carry_out(fleet, "stop" if stopped else "start", fleet.eu)
    await carry_out(fleet, "delete", fleet.eu)
    assert (fleet.eu.waits["delete"], len(fleet.eu.stage.named(CLAIM))) == ("SecondaryBehind", 6)
    return fleet


@pytest.mark.parametrize("state", ["plain", "backup", "stopped", "outdated"])
@pytest.mark.sampled
async def test_a_deleted_primary_waits_for_its_secondary(state: str) -> None:
    fleet = await delete_ahead(backup=state == "backup", stopped=state == "stopped")
    assert (fleet.eu.stage.world.writers(), fleet.eu.stage.status["global"]["role"]) == ([], "primary")
    assert f"{SKIP}=true" in told(fleet.eu.stage)["ReplicationIncomplete"]["message"]
    if state == "outdated":
        fleet.request("rebuild", fleet.us)
    await carry_out(fleet, "start", fleet.us)
    assert (fleet.eu.gone, len(fleet.us.log), fleet.us.stage.world.writers()) == (True, 1, [])


async def test_a_secondary_counts_only_once_the_end_of_the_log_is_fixed() -> None:
    fleet = await make_fleet()
    fleet.eu.stage.world.gateway.elects = False
    await carry_out(fleet, "delete", fleet.eu)
    assert fleet.eu.waits == {"delete": "SecondaryBehind"}


@pytest.mark.parametrize("way", ["annotation", "no-peer", "no-global", "switchover"])
@pytest.mark.long
async def test_a_user_can_end_the_wait(way: str) -> None:
    fleet = await delete_ahead(backup=True)
    stage = fleet.eu.stage
    if way == "annotation":
        metadata(stage)["annotations"] = {SKIP: "true"}
    elif way == "no-peer":
        ask(stage, peers=[])
    elif way == "no-global":
        del spec_of(stage)["global"]
    else:
        fleet.us.stage.world.gateway.relays = False
        await carry_out(fleet, "start", fleet.us)
        fleet.request("region-switchover", fleet.eu)
    await fleet.finish()
    assert (fleet.eu.gone, fleet.us.is_primary) == (True, way == "switchover")
    assert ("FinalReplicationSkipped" in stage.events()) == (way == "annotation")


@pytest.mark.parametrize("order", ["secondary-first", "primary-first", "together"])
@pytest.mark.sampled
async def test_all_regions_can_be_deleted_in_any_order(order: str) -> None:
    fleet = await make_fleet()
    first = fleet.us if order == "secondary-first" else fleet.eu
    fleet.request("delete", first)
    if order != "together":
        await fleet.settle()
        await carry_out(fleet, "region-failover", fleet.other(first))
    fleet.commit()
    await carry_out(fleet, "delete", fleet.other(first))
    assert (fleet.eu.gone, fleet.us.gone) == (True, True)


async def make_lagging_backup() -> Fleet:
    """Return regions of which only the secondary has a backup, and lacks a commit."""
    fleet = await make_fleet(backup=True)
    del spec_of(fleet.eu.stage)["backup"]
    await fleet.settle()
    fleet.us.stage.world.gateway.relays = False
    fleet.commit()
    return fleet


@pytest.mark.parametrize("order", ["secondary-first", "primary-first", "together", "stopped"])
@pytest.mark.long
async def test_the_only_backup_gets_every_commit_when_both_regions_are_deleted(order: str) -> None:
    fleet = await make_lagging_backup()
    if order == "stopped":
        await carry_out(fleet, "stop", fleet.us)
    first = fleet.us if order == "secondary-first" else fleet.eu
    fleet.request("delete", first)
    await fleet.run(0 if order == "together" else 8)
    fleet.commit()
    await carry_out(fleet, "delete", fleet.other(first))
    assert (fleet.eu.waits, judged(fleet.us.stage, "ReplicationIncomplete")[1]) == (
        {"delete": "SecondaryBehind"},
        "CatchingUp",
    )
    await fleet.finish()
    assert (fleet.eu.gone, fleet.us.gone, fleet.us.backed_up) == (True, True, len(fleet.eu.log))


@pytest.mark.long
async def test_a_deleted_secondary_catches_up_and_then_releases_its_primary() -> None:
    fleet = await make_lagging_backup()
    fleet.request("delete", fleet.us)
    await fleet.run(30)
    await fleet.finish()
    assert (fleet.us.gone, fleet.us.backed_up, "FinalReplicationSkipped" in fleet.us.stage.events()) == (True, 1, False)
    await carry_out(fleet, "delete", fleet.eu)
    assert fleet.eu.gone


@pytest.mark.parametrize("cause", ["lag", "cut", "rebuild"])
@pytest.mark.long
async def test_a_secondary_that_cannot_catch_up_leaves_the_commits_on_the_primary(cause: str) -> None:
    fleet = await make_lagging_backup()
    fleet.cut = cause == "cut"
    if cause == "rebuild":
        fleet.us.stage.world.gateway.seeds = False
        await carry_out(fleet, "rebuild", fleet.us)
    await carry_out(fleet, "delete", fleet.us)
    if cause == "lag":
        assert judged(fleet.us.stage, "ReplicationIncomplete")[1] == "CatchingUp"
        fleet.us.stage.now += CATCH_UP_S
        await fleet.settle()
    assert (fleet.us.gone, "FinalReplicationSkipped" in fleet.us.stage.events()) == (True, cause != "rebuild")
    await carry_out(fleet, "delete", fleet.eu)
    assert fleet.eu.waits == {"delete": "SecondaryBehind"}
    ask(fleet.eu.stage, peers=[])
    await fleet.finish()
    assert fleet.eu.gone


@pytest.mark.parametrize("both", [False, True], ids=["alone", "with-the-primary"])
@pytest.mark.parametrize("fault", ["gateway-silent", "gateway-restarted", "operator-restarted"])
@pytest.mark.long
async def test_a_restart_does_not_end_the_wait_of_a_deleted_secondary(fault: str, both: bool) -> None:
    fleet = await make_lagging_backup()
    stage = fleet.us.stage
    for region in fleet.regions[not both :]:
        fleet.request("delete", region)
    await fleet.run(10)
    stage.now += 2 * (CATCH_UP_S if both else SILENCE_S)
    pod = stage.pod(stage.status["global"]["gateway"])
    if fault == "gateway-restarted":  # it has not reached the primary yet
        pod["status"]["containerStatuses"] = [{"state": {"running": {"startedAt": rfc3339(stage.now)}}}]
        fleet.cut = True
        await fleet.run(5)
    else:
        status = stage.world.statuses.pop(pod["metadata"]["uid"])
        if fault == "operator-restarted":
            stage.restart_operator()
        await fleet.us.reconcile()
        stage.world.statuses[pod["metadata"]["uid"]] = status
    assert judged(stage, "ReplicationIncomplete")[1] == "CatchingUp"
    await fleet.finish()
    assert (fleet.us.gone, fleet.eu.gone, fleet.us.backed_up) == (True, both, len(fleet.eu.log))


@pytest.mark.long
async def test_a_deleted_secondary_that_needs_a_rebuild_does_not_wait_for_its_deleted_primary() -> None:
    fleet = await make_lagging_backup()
    for region in fleet.regions:
        fleet.request("delete", region)
    await fleet.run(10)
    await carry_out(fleet, "rebuild", fleet.us)
    assert (fleet.us.gone, fleet.eu.waits) == (True, {"delete": "SecondaryBehind"})


@pytest.mark.long
async def test_the_remedies_of_a_deletion_whose_other_region_is_lost_keep_what_can_be_kept() -> None:
    fleet = await make_lagging_backup()
    fleet.cut = True
    for region in fleet.regions:
        fleet.request("delete", region)
    await fleet.run(10)
    change(fleet.eu.stage, backup=BACKUP)
    for region in fleet.regions:
        ask(region.stage, peers=[])
    await fleet.run(40)
    assert (fleet.eu.gone, fleet.us.gone, fleet.eu.backed_up) == (True, True, 1)


KEEP_THE_WRITER = ("create", "adoption", "upgrade-check", "storage-rollout", "rebuild", "resync")


@pytest.mark.parametrize("fault", ["diverged", "stopped"])
@pytest.mark.parametrize("kind", [kind.value for kind in Operation if kind is not Operation.BACKTRACK])
@pytest.mark.sampled
async def test_the_writer_stays_while_it_has_the_only_copy(kind: str, fault: str) -> None:
    """A Backtrack is left out, since it is how a user gives up those commits."""
    fleet = await make_fleet(2 if kind == "region-switchover" else 1, backup=kind == "delete")
    region = fleet.eu
    stage = region.stage
    writers = stage.world.writers()
    region.resyncs_end = False
    region.diverge_readers(("app.orders",)) if fault == "diverged" else region.stop_replay()
    await carry_out(fleet, kind, region)
    assert (stage.world.writers(), [name for name in deleted(stage) if "instance" in name]) == (writers, [])
    assert region.waits == ({} if kind in KEEP_THE_WRITER else {kind: "OnlyCopy"})
    assert (region.operation["kind"], region.operation["step"]) == ("resync", "preparing")
    budget = next(name for name in stage.named("PodDisruptionBudget") if "instance" in name)
    assert stage.kube.objects["PodDisruptionBudget", KEY.namespace, budget]["spec"]["minAvailable"] == 2
    await fleet.finish()


async def test_a_cut_over_is_taken_back_if_replay_stops_before_the_writer_departs() -> None:
    fleet = await make_fleet(1)
    stage = fleet.eu.stage
    writers = stage.world.writers()
    fleet.request("major-upgrade", fleet.eu)
    for _ in range(20):
        if stage.status.get("upgrade", {}).get("step") != "switching":
            await fleet.run()
    fleet.eu.resyncs_end = False
    fleet.eu.stop_replay()
    await fleet.settle()
    assert (stage.world.writers(), fleet.eu.waits) == (writers, {"major-upgrade": "OnlyCopy"})
    assert (stage.status["upgrade"]["step"], stage.status["upgrade"]["attempts"]) == ("waiting", 0)
    await fleet.finish()
    assert stage.status["engineVersion"] == "18"


async def test_a_secondary_whose_readers_have_diverged_does_not_take_over() -> None:
    fleet = await make_fleet()
    fleet.us.diverge_readers(("app.orders",))
    await carry_out(fleet, "region-switchover", fleet.eu)
    assert (fleet.eu.is_primary, judged(fleet.eu.stage, "GlobalReplication")[1]) == (True, "PeerBehind")


@pytest.mark.long
async def test_a_stop_as_the_seeding_ends_leaves_no_database_without_its_backup() -> None:
    fleet = await make_fleet(backup=True)
    fleet.commit()
    fleet.us.stage.world.gateway.seeds = False
    await carry_out(fleet, "rebuild", fleet.us)
    fleet.request("stop", fleet.us)
    await fleet.finish()
    assert (fleet.us.stage.status["status"], fleet.us.place.seeded) == ("stopped", False)
    fleet.request("start", fleet.us)
    await fleet.finish()
