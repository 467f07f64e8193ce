"""Each maker of page images works on a disk that is much smaller than the database and than the changes."""

import asyncio
import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.status import BacktrackStage, ResyncRequest, Role
from borealis_engine.contract.volume import Lsn, Pin
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask, read_lsn
from borealis_engine.testing.clones import RestoredNodes, revise
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.core.spill import choose_yield_mark
from borealis_engine.volume.proto.pages import PAGE

from ..conftest import HURRIED
from ..sources import HASTY, NEW, SPEC, Backup, running
from ..unreplayable import resync
from .test_agent_sparse_images import COMPARE, DIFFERS, NOISE, WIDE, small_disk, write

pytestmark = [
    pytest.mark.postgres,
    pytest.mark.engine("postgresql"),
    pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here"),
    pytest.mark.usefixtures("hurried"),
    pytest.mark.long,
]
DISK = 192  # MiB
CACHE = 48  # MiB of it for pages: WAL takes 48, and eviction keeps 96 free
PAGES = 3 * (DISK << 20) // PAGE
NOISES = [f"noise{number}" for number in range(5)]  # more than the spool holds
LOAD = (WIDE.format("wide", PAGES), *map(NOISE.format, NOISES))
CONTENT = " union all ".join(
    f"select '{table}', count(*), sum(hashtext(ctid::text || t::text)) from {table} t" for table in ("wide", *NOISES)
)
NO_SPACE = "No space left"
# A materializer lowers its CPU priority, so concurrent tests would slow it three times as much as other processes
NORMAL_PRIORITY = {ENV_CONSTANTS: json.dumps(HURRIED | {"main.materializer.NICE": 0})}


@pytest.fixture
async def pods(folder: Path) -> AsyncIterator[list[Agent]]:
    """Return two instances and a materializer of an encrypted volume. None is started. No log makes images due."""
    nodes = StorageNodes(folder, lease_s=10.0).encrypt()
    nodes.config = replace(nodes.config, replay_target=1000.0)
    made = [Agent(nodes, folder, 0), Agent(nodes, folder, 1), Agent(nodes, folder, 2, program="materializer")]
    async with nodes:
        try:
            yield made
        finally:
            await asyncio.gather(*(agent.kill() for agent in made))


async def lead(writer):
    await writer.start()
    await writer.lead(SPEC)


async def read_content(agent, spec=SPEC):
    return sorted(await ask(agent, spec, CONTENT))


async def read_on_new_reader(reader):
    await reader.kill()
    await reader.start()
    await reader.ready(Role.READER)
    return await read_content(reader)


async def await_rebase(maker, writer):
    """Wait until the materializer has replayed all commits, and has freed its private blobs by an image."""
    end = (await writer.status()).durable_lsn
    return await maker.until(lambda s: s.replay_lsn >= end and s.image_lsn and s.cache and not s.cache.spilled)


async def test_the_materializer_spills_and_rebases_without_a_restart(pods):
    """A ballast file halves the cache, so half the table has the same ratio to it."""
    writer, reader, maker = pods
    pages = PAGES // 2
    await lead(writer)
    with small_disk(maker, DISK):
        (maker.directory / f"data-{maker.number}" / "ballast").write_bytes(bytes(CACHE // 2 << 20))
        await maker.start(COMPARE | NORMAL_PRIORITY)
        await maker.ready(Role.MATERIALIZER)
        await write(writer, WIDE.format("wide", pages), *map(NOISE.format, NOISES), spec=SPEC)
        first = await await_rebase(maker, writer)
        assert first.cache.spilled_pages > pages // 2
        [old] = [image.name for image in (await writer.nodes.status(0)).images if image.redo_lsn == first.image_lsn][
            -1:
        ]
        await write(writer, "update wide set i = -i", "vacuum wide", spec=SPEC)  # each page again, now above an image
        second = await await_rebase(maker, writer)
        assert second.cache.spilled_pages > first.cache.spilled_pages + pages // 2
        await writer.nodes.shows(0, lambda status: old not in {image.name for image in status.images})
        assert (second.disk_needed, maker.log().count("attached in")) == (0, 1)
        assert "images_compared_total 0" not in (await maker.probe("/metrics"))[1]
        assert DIFFERS not in maker.log()
        assert NO_SPACE not in maker.log()
        await maker.kill()
    assert await read_on_new_reader(reader) == await read_content(writer)
    assert (await reader.status()).attached_lsn > first.image_lsn


async def test_a_backtrack_replays_more_than_the_writers_disk_holds(pods):
    writer, reader, _ = pods
    await revise(writer.nodes, pins=(Pin(name="window", lsn=Lsn(0)),))
    with small_disk(writer, DISK):
        await lead(writer)
        await ask(writer, SPEC, *LOAD)
        expected = await read_content(writer)
        point = await read_lsn(writer, SPEC)
        await ask(writer, SPEC, "drop table noise0", "delete from wide where i < 100")
        answer = await writer.backtrack("back", point)
        assert answer.stage is BacktrackStage.DONE, answer.message
        assert NO_SPACE not in writer.log()
        assert await read_on_new_reader(reader) == expected
        await writer.kill()


@pytest.mark.parametrize("killed_at", ["", "its files are kept", "elected for backtrack"])
async def test_a_writer_with_spilled_pages_resynchronizes_its_replicas(pods, killed_at):
    writer, reader, _ = pods
    with small_disk(writer, DISK):
        await lead(writer)
        await ask(writer, SPEC, *LOAD)
        expected = await read_content(writer)
        status = await writer.until(lambda status: status.cache and status.cache.spilled)
        if killed_at:
            assert await writer.post(names.RESYNC, ResyncRequest(lsn=status.durable_lsn).to_json()) == 202
            await eventually(lambda: killed_at in writer.log(), writer.log, seconds=DEADLINE_S, every=0.01)
            await writer.kill()
            await writer.start()
            await writer.until(lambda _: True)
            await writer.take_over()
            assert "resuming the resynchronization" in writer.log()
        else:
            await resync(writer, status.durable_lsn)
        interruptions = set(re.findall(r"is interrupted: ([^:\"]*)", writer.log()))
        assert interruptions <= ({"not elected"} if killed_at else set()), "it waits only for the old lease"
        assert await read_on_new_reader(reader) == expected
        assert 'from image 0"' not in reader.log(), "it starts from the writer's image"
        await writer.kill()


async def test_a_backup_is_verified_and_restored_on_small_disks(folder):
    """An encrypted volume cannot borrow plain blobs, so its first image has every page."""
    nodes = StorageNodes(folder, lease_s=10.0)
    backup = Backup(nodes, folder)
    async with running(nodes) as writer:
        with small_disk(backup.maker, DISK):
            try:
                await writer.lead(SPEC)
                await write(writer, *LOAD, "create index on wide (i)", spec=SPEC)
                await backup.maker.start(HASTY)
                await await_rebase(backup.maker, writer)
                await backup.start()  # a new backup begins with the newest image
                await backup.reaches_now()
                await ask(writer, SPEC, "update wide set s = '' where i % 3 = 0")
                expected = await read_content(writer)
                await backup.reaches_now()
                await backup.start(verify_schedule="0 0 29 2 *")
                verified = await backup.shows(lambda status: status.verified_at > 0)
                assert verified.fault == ""
            finally:
                await backup.maker.kill()
    restored = RestoredNodes(folder / "restored", backup.place, "latest").encrypt()
    restored.config = replace(restored.config, copy_on_write=False)
    agent = Agent(restored, restored.directory, 0)
    async with restored:
        with small_disk(agent, DISK):
            try:
                await agent.start()
                await agent.lead(NEW)
                assert await read_content(agent, NEW) == expected
                assert NO_SPACE not in agent.log()
            finally:
                await agent.kill()


async def test_an_instance_starts_and_takes_over_on_a_volume_that_is_too_full_for_the_spill_of_statements(pods):
    writer, reader, _ = pods
    content = "select count(*), sum(hashtext(t::text)) from wide t"
    await lead(writer)
    rows = await ask(writer, SPEC, WIDE.format("wide", PAGES // 2), content)
    end = (await writer.status()).durable_lsn
    for number in range(6):  # without an election, a reader has only the commits that the nodes know to be durable
        await writer.nodes.reaches(number, flush=end, durable=end)
    await writer.kill()
    for number in range(6):
        await writer.nodes.hold(number, (await writer.nodes.status(number)).bytes_used + choose_yield_mark(0, 0))
    with small_disk(reader, DISK):
        await reader.start()
        await reader.ready(Role.READER)
        await reader.until(lambda status: status.cache and status.cache.spilled)
        assert await ask(reader, SPEC, content) == rows
        await reader.take_over()
        await reader.ready(Role.WRITER)
        assert await ask(reader, SPEC, "create table few as table wide limit 9", "select count(*) from few") == [(9,)]
        assert "spilled pages are lost" not in reader.log()
