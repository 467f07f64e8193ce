"""A Snapshot with an image of its own is restored and backtracked to, after the volume has dropped its log."""

from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from borealis_engine.contract.names import IMAGE_POINT
from borealis_engine.contract.status import SNAPSHOT_IMAGING, BacktrackStage, Role
from borealis_engine.contract.volume import LentImage, Lsn, Pin, parse_lsn
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import Agent, ask, read_lsn
from borealis_engine.testing.clones import CloneNodes, cloning, revise

from .sources import HASTY, NEW, SPEC, writing
from .tables import create_large, read_numbers, sum_large

pytestmark = [pytest.mark.postgres, pytest.mark.usefixtures("hurried"), pytest.mark.long]
SEGMENT = 16 << 20


async def test_an_encrypted_snapshot_outlives_its_log_and_so_does_an_instances_image(folder: Path) -> None:
    nodes = StorageNodes(folder).encrypt()
    maker = Agent(nodes, folder, 1, program="materializer")
    reader = Agent(nodes, folder, 2)
    async with writing(nodes) as writer, AsyncExitStack() as stack:
        agents = (writer, maker, reader)
        for agent in agents:
            stack.push_async_callback(agent.kill)
        await maker.start(HASTY)
        await create_large(writer, SPEC, 20_000)
        large = await sum_large(writer, SPEC)
        await maker.make_image(writer, SPEC)
        await revise(nodes, *agents, copy_on_write=True)  # so the reader needs its first image for as long as it runs
        await reader.start()
        await reader.ready(Role.READER)
        await ask(writer, SPEC, "create table t (i int primary key)", "insert into t values (1)")
        pin = Pin(name="one_uid", lsn=parse_lsn(await read_lsn(writer, SPEC)))
        await revise(nodes, *agents, pins=(pin,), snapshot_due=Pin(name="wrong_uid", lsn=Lsn(1 << 50)))
        await ask(writer, SPEC, "insert into t values (2)")
        await maker.until(lambda status: "Snapshot wrong retains" in status.faults.get(SNAPSHOT_IMAGING, ""))
        while (await maker.status()).image_lsn < pin.lsn + 3 * SEGMENT:
            await ask(writer, SPEC, *[writer.dialect.write_filler] * 6)
            await maker.make_image(writer, SPEC)

        await revise(nodes, *agents, snapshot_due=pin)
        answer = await maker.until(lambda status: bool(status.snapshot_images))
        assert not answer.faults
        image = answer.snapshot_images[pin.name]
        await revise(nodes, *agents, snapshot_due=None, pins=(), loans=(LentImage(clone="uid", image=image),))
        await maker.kill()
        for number in range(6):
            await nodes.shows(number, lambda status: status.log_start > pin.lsn and not status.loans_missing)
        held = await nodes.status(0)
        assert held.images[0].redo_lsn < held.log_start, "the reader keeps its image, but not the log since"
        assert await sum_large(reader, SPEC) == large

        point = IMAGE_POINT + image
        assert (await writer.backtrack("back", point)).stage is BacktrackStage.DONE
        await ask(writer, SPEC, "insert into t values (3)")
        end = await writer.status()
        await reader.until(lambda s: s.ready and s.epoch == end.epoch and s.replay_lsn >= end.durable_lsn)
        assert (await read_numbers(reader, SPEC), await sum_large(reader, SPEC)) == ([1, 3], large)
        await reader.kill()

        async with cloning(CloneNodes(folder / "clone", nodes, point).encrypt(source=nodes)) as (first, *_):
            await first.start()
            await first.lead(NEW)
            assert (await read_numbers(first, NEW), await sum_large(first, NEW)) == ([1], large)
