"""The maintenance window holds planned restarts back, and nothing else."""

from datetime import datetime

import pytest
from borealis_operator.api.pods.maintenance import parse_maintenance_window
from borealis_operator.render.objects import rfc3339

from ..pods.placed import deleted, start
from ..pods.test_storage_rollout import ALL, LARGER, passes
from ..schemas import admit
from ..stage import KEY, Stage, add, change, pods_of, told
from .upgraded import NEW, OPENS, OPENS_AT, WINDOW, ask_to_apply, images, is_asked, pending, upgrade_chart

RESTARTING = {"autovacuum_max_workers": "5"}


@pytest.fixture
async def windowed(stage: Stage) -> Stage:
    """A cluster whose window is closed."""
    stage.world.restart_only.update(RESTARTING)
    await start(stage, autoMinorVersionUpgrade=True, preferredMaintenanceWindow=WINDOW)
    return stage


@pytest.mark.parametrize(
    ("window", "now", "opens"),
    [
        (WINDOW, "2027-01-17T02:59:59Z", OPENS_AT),
        (WINDOW, OPENS_AT, None),
        (WINDOW, "2027-01-17T03:59:59Z", None),
        (WINDOW, "2027-01-17T04:00:00Z", "2027-01-24T03:00:00Z"),
        ("Sun:23:45-Mon:00:15", "2027-01-18T00:14:00Z", None),
        ("Sun:23:45-Mon:00:15", "2027-01-18T00:15:00Z", "2027-01-24T23:45:00Z"),
        ("fri:22:00-mon:06:00", "2027-01-14T12:00:00Z", "2027-01-15T22:00:00Z"),
    ],
)
def test_when_a_window_opens(window: str, now: str, opens: str | None) -> None:
    parsed = parse_maintenance_window({"preferredMaintenanceWindow": window})
    opening = parsed.find_opening(datetime.fromisoformat(now).timestamp())
    assert (opening and rfc3339(opening)) == opens


async def test_restarts_are_listed_and_wait_until_it_opens(windowed: Stage) -> None:
    upgrade_chart(windowed)
    change(windowed, storage=LARGER, parameters=RESTARTING)
    await windowed.settle()
    assert (deleted(windowed), "RolloutStarted" in windowed.events()) == ([], False)
    assert pending(windowed) == [("upgrade", "scheduled", 9), ("restart", "scheduled", 6), ("restart", "scheduled", 2)]
    assert {each["applyTime"] for each in windowed.status["pendingMaintenance"]} == {OPENS_AT}
    for kind in ("InstancesUpToDate", "StorageUpToDate", "ParametersApplied"):
        assert f"{OPENS_AT}, or for `borealis maintenance apply orders -n shop`" in told(windowed)[kind]["message"]
    live = windowed.kube.objects["DBCluster", KEY.namespace, KEY.name]
    assert admit({"apiVersion": "borealis.dev/v1alpha1", **live}) == []
    windowed.now = OPENS
    await windowed.settle()
    assert (len(deleted(windowed)), images(windowed), pending(windowed)) == (9, {NEW}, [])


async def test_what_is_left_when_it_closes_waits_a_week(windowed: Stage) -> None:
    upgrade_chart(windowed)
    windowed.now = OPENS + 3599.0
    await passes(windowed, 1)
    windowed.now += 1.0
    await windowed.settle()
    assert (deleted(windowed), windowed.status["storage"]) == (ALL[:1], "6/6")
    assert windowed.status["pendingMaintenance"][0]["applyTime"] == "2027-01-24T03:00:00Z"


async def test_a_request_covers_a_parameter_of_the_same_moment_and_no_later_change(windowed: Stage) -> None:
    change(windowed, parameters=RESTARTING)
    ask_to_apply(windowed)
    await windowed.settle()
    assert (len(deleted(windowed)), is_asked(windowed)) == (2, False)
    change(windowed, storage=LARGER)
    await windowed.settle()
    assert (len(deleted(windowed)), pending(windowed)) == (2, [("restart", "scheduled", 6)])


async def test_a_failover_does_not_wait_and_heeds_the_tier_of_a_reader_that_does(windowed: Stage) -> None:
    add(windowed, "heir", promotionTier=0)
    await windowed.settle()
    change(windowed, parameters=RESTARTING, readers=2)
    await windowed.settle()
    windowed.kube.remove("Pod", KEY.namespace, windowed.status["writer"])
    await windowed.settle()
    assert (windowed.status["writer"], windowed.status["readers"]) == (
        pods_of(windowed, "heir")[0]["metadata"]["name"],
        3,
    )


async def test_repairs_do_not_wait(windowed: Stage) -> None:
    windowed.world.unplug(windowed.pod(ALL[3])["metadata"]["uid"], silent_for=2.0)
    change(windowed, storage=LARGER)
    await windowed.settle()
    assert deleted(windowed) == [ALL[3]]
    windowed.kube.remove("PersistentVolumeClaim", KEY.namespace, ALL[1])
    await windowed.settle()
    assert ("ReplacementCompleted" in windowed.events(), windowed.status["storage"]) == (True, "6/6")
