"""The long history that release 0.3.0 has written is cut after an upgrade, and one that 0.4.0 has cut opens whole."""

import pytest
from borealis_engine.contract.status import Role
from borealis_engine.contract.versions import Level
from borealis_engine.testing.ageing import create_aged, make_nodes, read_history, started
from borealis_engine.testing.agents import Agent, ask
from borealis_engine.testing.clones import RestoredNodes, revise
from borealis_engine.volume.core.history_cut import SPARED

from tests.releases import V0_3, V0_4
from tests.test_releases import SPEC, backing_up, folder, insert, make_store, old, read_rows

__all__ = ["folder", "old"]
pytestmark = [pytest.mark.postgres, pytest.mark.long]
EPOCHS = 50_000


async def promote(agent):
    await agent.ready(Role.READER)
    await agent.take_over()
    await agent.ready(Role.WRITER)


async def read_restored(nodes, backup):
    restored = RestoredNodes(nodes.directory / "restored", backup, "latest").encrypt(source=nodes)
    async with restored, started(Agent(restored, restored.directory, 0)) as agent:
        await agent.lead(SPEC)
        return await read_rows(agent)


@pytest.mark.parametrize("release", [V0_3])
async def test_50_000_epochs_of_0_3_0_are_cut_out_of_volume_and_backup(folder, old):
    def measure_stored_history():
        return max(folder.glob("store/*/*/history/*")).stat().st_size

    nodes = make_nodes(folder, count=1, level=Level.FIRST, lease_s=15)
    backup = make_store(folder / "store")
    writer = Agent(nodes, folder, 0)
    maker = Agent(nodes, folder, 1, program="materializer")
    old.update([nodes.known(0).name, writer.name, maker.name])
    async with nodes:
        await create_aged(nodes, SPEC, epochs=EPOCHS, listed=EPOCHS)
        async with started(writer):
            await promote(writer)
            async with backing_up(maker, backup):
                await ask(writer, SPEC, "create table t as select 1 i")
        assert (await nodes.status(0)).protocol == Level.MAJOR_UPGRADE
        assert measure_stored_history() > 100 * EPOCHS

        old.clear()
        await nodes.stop(0)
        await nodes.start(0, format_disk=False)
        async with started(writer):
            await promote(writer)
            await insert(writer, 2)
        assert len(await read_history(nodes)) > EPOCHS, "nothing is cut before the operator has seen all pods"

        await revise(nodes, level=Level.SAFEGUARDS)
        async with started(writer):
            await promote(writer)
            async with backing_up(maker, backup):
                await insert(writer, 3)
        assert len(await read_history(nodes)) == 1 + SPARED.epochs
        assert measure_stored_history() < 10_000
    assert await read_restored(nodes, backup) == [1, 2, 3]


@pytest.mark.parametrize("release", [V0_4])
async def test_a_history_that_0_4_0_has_cut_opens_in_volume_and_backup(folder, old):
    nodes = make_nodes(folder, count=1, level=Level.SAFEGUARDS)
    backup = make_store(folder / "store")
    writer = Agent(nodes, folder, 0)
    maker = Agent(nodes, folder, 1, program="materializer")
    old.update([nodes.known(0).name, writer.name, maker.name])
    async with nodes:
        await create_aged(nodes, SPEC, epochs=100, listed=100)
        assert not any(entry.gap_from for entry in await read_history(nodes))
        async with started(writer):
            await promote(writer)
            async with backing_up(maker, backup):
                await ask(writer, SPEC, "create table t as select 1 i")
            assert (await writer.status()).protocol == (await nodes.status(0)).protocol == Level.SAFEGUARDS
        cut = await read_history(nodes)
        assert cut[0].gap_from
        assert b"gap_from" in max(folder.glob("store/*/*/history/*")).read_bytes()

        old.clear()
        await nodes.stop(0)
        await nodes.start(0, format_disk=False)
        assert await read_history(nodes) == cut
        assert await read_restored(nodes, backup) == [1]
        async with started(writer):
            await promote(writer)
            await insert(writer, 2)
            assert await read_rows(writer) == [1, 2]
