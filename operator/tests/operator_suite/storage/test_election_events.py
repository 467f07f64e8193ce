"""Members catch up for a moment in every election. Only a volume that stays incomplete is announced as degraded."""

from borealis_engine.contract.status import StorageState

from ..stage import KEY, Stage, report_storage, told


async def look(stage: Stage, state: StorageState, *, after: float = 0.0) -> tuple[str, list[str]]:
    report_storage(stage, state=state)
    stage.now += after
    await stage.reconciler.once(KEY)
    return told(stage)["StorageHealthy"]["status"], [each for each in stage.events() if each.startswith("Storage")]


async def test_an_election_posts_no_storage_event(running: Stage) -> None:
    running.world.die(running.writer_pod()["metadata"]["uid"])
    assert await look(running, StorageState.CATCHING_UP) == ("Unknown", [])
    running.world.run()
    assert await look(running, StorageState.CATCHING_UP, after=1) == ("Unknown", [])
    assert await look(running, StorageState.CURRENT) == ("True", [])


async def test_members_that_stay_behind_are_announced(running: Stage) -> None:
    await look(running, StorageState.CATCHING_UP)
    running.restart_operator()
    assert await look(running, StorageState.CATCHING_UP, after=10) == ("False", ["StorageDegraded"])
    assert await look(running, StorageState.CURRENT) == ("True", ["StorageDegraded", "StorageWhole"])


async def test_a_lost_member_is_announced_at_once_and_until_it_is_current(running: Stage) -> None:
    running.world.unplug(running.pod("orders-storage-1")["metadata"]["uid"], silent_for=2)
    assert await look(running, StorageState.CATCHING_UP) == ("False", ["StorageDegraded"])
    running.world.unplugged.clear()
    assert await look(running, StorageState.CATCHING_UP) == ("False", ["StorageDegraded"])
