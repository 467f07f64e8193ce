"""Ways past log that no replica can replay: from the writer's own files, and by a backtrack without a writer."""

import asyncio
import json
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime

import pytest
from borealis_engine.contract import names
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.status import BacktrackStage, ResyncRequest, Role
from borealis_engine.service.host.directories import list_kept
from borealis_engine.storage.disk.blobs import FOLDER
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.agents import DEADLINE_S, Agent, ask, read_clock
from borealis_engine.testing.forked import ENV_CONSTANTS
from borealis_engine.testing.waiting import eventually

from .conftest import HURRIED
from .sources import SHARDED, SPEC, Backup, find_refusal, restore_rows, writing
from .tables import NOISE, read_numbers, require_equal, sum_large
from .unreplayable import backtrack_alone, break_replay, resync

pytestmark = [pytest.mark.postgres, pytest.mark.usefixtures("hurried"), pytest.mark.long]
REST_S = 3.0
RESTS = dict.fromkeys(("instance.agent.travel.resync.REST_S", "instance.agent.travel.resync.LONGEST_REST_S"), REST_S)
COLD = {
    "instance.cache.fetching.hot_pages.FIRST_S": 3600.0
}  # all of this database would be hot, and no instance stay sparse
WATCHFUL = {"instance.cache.cache_keeper.REST_S": 0.002}
RESTING = {ENV_CONSTANTS: json.dumps(HURRIED | RESTS | COLD | SHARDED)}


@dataclass
class Pods:
    writer: Agent
    reader: Agent
    backup: Backup

    async def strand(self):
        """Commit what cannot be replayed, and return where the materializer has stopped."""
        await break_replay(self.writer)
        return (await self.backup.maker.until(lambda status: status.stranded)).replay_lsn

    async def follow(self):
        end = (await self.writer.status()).durable_lsn
        for each in (self.reader, self.backup.maker):
            await each.until(lambda status: status.ready and status.replay_lsn >= end and not status.replay_error)

    def measure_blobs(self):
        return sum(path.stat().st_size for path in self.list_blobs())

    def list_blobs(self):
        return [path for path in self.writer.directory.glob(f"*/{FOLDER}/*/*") if path.stat().st_size > 100_000]


@pytest.fixture
async def pods(folder, engine, monkeypatch, request):
    """An encrypted volume whose writer began as a reader, from a page image with the table `large`.

    With the parameter "sparse", instances fetch only the pages that they read. With "watchful", the reader measures
    its disk constantly, so it fails if a directory is moved while its cache is still in use.
    """
    variant = getattr(request, "param", "")
    constants = HURRIED | COLD | SHARDED | (WATCHFUL if variant == "watchful" else {})
    monkeypatch.setenv(names.ENV_HASTY_IMAGES, "true")  # storage nodes drop unused blobs within seconds
    monkeypatch.setenv(ENV_CONSTANTS, json.dumps(constants))
    nodes = StorageNodes(folder, cluster="shop", lease_s=6.0).encrypt()
    nodes.config = replace(nodes.config, copy_on_write=variant == "sparse")
    async with writing(nodes) as first:
        backup = Backup(first.nodes, folder)
        second = Agent(first.nodes, folder, 2)
        try:
            await backup.start(hasty=True)
            await ask(first, SPEC, "create table t(i int primary key)", "insert into t values (1)")
            await ask(first, SPEC, "create table large(i int primary key, s text)")
            await ask(first, SPEC, f"insert into large select i, {NOISE} from {first.dialect.series(1, 60_000)}")
            if engine == POSTGRESQL.name:
                await ask(first, SPEC, "vacuum freeze large")  # or the first scan changes every page
            await backup.maker.make_image(first, SPEC)
            await second.start(RESTING)
            await second.ready(Role.READER)
            assert await first.post(names.RESIGN) == 202
            await second.take_over()
            await first.ready(Role.READER)
            yield Pods(second, first, backup)
            await require_equal((first, second), SPEC)
            assert '"trace"' not in first.log() + second.log() + backup.maker.log()
        finally:
            await asyncio.gather(backup.maker.kill(), second.kill())


async def test_replicas_and_backup_go_on_from_the_changed_pages_of_the_writer(pods, folder):
    writer = pods.writer
    reader = pods.reader
    backup = pods.backup
    before = await read_clock(writer, SPEC)
    large = await sum_large(writer, SPEC)
    await backup.reaches_now()
    stopped_at = await pods.strand()
    await ask(writer, SPEC, "insert into t values (2)")
    within = datetime.now(UTC).isoformat()
    stored = pods.measure_blobs()
    with suppress(writer.dialect.error):  # the driver may try to commit at the end of the block
        async with await writer.connect(SPEC) as unfinished:
            await unfinished.execute("begin")
            await unfinished.execute("insert into t values (-1)")
            await resync(writer, stopped_at)
    assert pods.measure_blobs() - stored < stored / 4, "pages were copied that had not changed"
    await ask(writer, SPEC, "insert into t values (3)")
    await pods.follow()
    assert (await read_numbers(reader, SPEC), await sum_large(reader, SPEC)) == ([1, 2, 3], large)
    epoch = (await writer.status()).epoch
    assert (
        await writer.post(names.RESYNC, ResyncRequest(lsn=stopped_at).to_json()) == 202
    )  # of the branch that was left
    await backup.reaches_now()
    assert ((status := await writer.status()).epoch, status.resync) == (epoch, None)
    await backup.maker.kill()
    assert await restore_rows(backup.place, folder / "1", key_of=writer.nodes) == [1, 2, 3]
    assert await restore_rows(backup.place, folder / "2", before, key_of=writer.nodes) == [1]
    assert "does not reach the point" in await find_refusal(backup.place, folder / "3", within, key_of=writer.nodes)


async def test_the_base_image_may_be_gone_and_a_repeated_cause_leaves_clients_time(pods):
    writer = pods.writer
    maker = pods.backup.maker
    await writer.until(lambda status: not status.missing_pages)
    blobs = pods.list_blobs()
    await ask(writer, SPEC, "update large set s = reverse(s) where i > 10000")
    await maker.make_image(writer, SPEC)
    await ask(writer, SPEC, "insert into t values (2)")
    await maker.make_image(writer, SPEC)  # compacts the blobs that the previous image left mostly unused
    await eventually(
        lambda: not all(path.exists() for path in blobs), "blobs of the old image are dropped", seconds=120
    )
    large = await sum_large(writer, SPEC)
    await resync(writer, await pods.strand())
    assert "resynchronization is interrupted" not in writer.log()
    served_at = time.monotonic()
    stopped_at = (await pods.follow(), await pods.strand())[1]
    await resync(writer, stopped_at)
    assert time.monotonic() - served_at > REST_S
    await pods.follow()
    assert await sum_large(pods.reader, SPEC) == large


async def test_the_writer_keeps_its_files_while_the_storage_nodes_are_away(pods):
    writer = pods.writer
    stopped_at = await pods.strand()
    await ask(writer, SPEC, "insert into t values (2)")
    assert await writer.post(names.RESYNC, ResyncRequest(lsn=stopped_at).to_json()) == 202
    await eventually(lambda: not writer.server_pids(), writer.log, every=0.002)
    await asyncio.gather(writer.nodes.kill(*range(6)), pods.reader.kill())
    await writer.until(lambda status: "repeated after an error" in status.resync.message)
    await asyncio.gather(writer.nodes.start(*range(6)), pods.reader.start())
    await writer.ready(Role.WRITER)
    await pods.follow()
    assert await read_numbers(pods.reader, SPEC) == [1, 2]


STEPS = ("its files are kept", "elected for backtrack", "published the image of backtrack", "wrote backtrack")


@pytest.mark.parametrize("pods", ["whole", "sparse"], indirect=True)
async def test_all_processes_may_be_killed_at_each_step_after_the_shutdown(pods, request):
    writer = pods.writer
    nodes = pods.writer.nodes
    large = await sum_large(pods.reader, SPEC)
    is_sparse = request.node.callspec.params["pods"] == "sparse"
    for number, step in enumerate(STEPS, start=2):
        await writer.until(lambda status: bool(status.missing_pages) == is_sparse)
        stopped_at = await pods.strand()
        seen = len(writer.log())
        await ask(writer, SPEC, f"insert into t values ({number})", f"update large set s = '' where i = {number}")
        assert await writer.post(names.RESYNC, ResyncRequest(lsn=stopped_at).to_json()) == 202
        await eventually(lambda: step in writer.log()[seen:], writer.log, seconds=DEADLINE_S, every=0.001)  # noqa: B023
        await asyncio.gather(writer.kill(), nodes.kill(*range(6)), pods.reader.kill(), pods.backup.maker.kill())
        await nodes.start(*range(6), format_disk=False)
        await asyncio.gather(writer.start(RESTING), pods.reader.start(), pods.backup.start())
        await writer.until(lambda _: True)
        await writer.take_over()
        await pods.follow()
        assert await read_numbers(pods.reader, SPEC) == [*range(1, number + 1)]
        assert await ask(pods.reader, SPEC, "select count(*) from large where s = ''") == [(number - 1,)]
    assert (await sum_large(pods.reader, SPEC))[0][0] == large[0][0]
    assert "resuming the resynchronization" in writer.log()
    assert "uploading all pages" not in writer.log()
    await eventually(lambda: len(list(writer.directory.glob("data-2/*/"))) == 2, "only one replica has folders")
    assert list_kept(writer.directory / "data-2") == []


async def test_the_writer_gives_its_files_up_once_another_one_has_served(pods):
    writer = pods.writer
    reader = pods.reader
    assert await writer.post(names.RESYNC, ResyncRequest(lsn=(await writer.status()).durable_lsn).to_json()) == 202
    await eventually(lambda: STEPS[0] in writer.log(), writer.log, seconds=DEADLINE_S, every=0.001)
    await writer.kill()
    await reader.take_over()
    await ask(reader, SPEC, "insert into t values (2)")
    await writer.start()
    assert (await writer.ready(Role.READER)).resync is None
    assert await read_numbers(writer, SPEC) == [1, 2]


@pytest.mark.parametrize("pods", ["watchful"], indirect=True)
async def test_a_backtrack_needs_no_writer(pods):
    reader = pods.reader
    before = await read_clock(pods.writer, SPEC)
    await pods.strand()
    await pods.writer.kill()
    failed = await backtrack_alone(reader, "too-late", "latest")
    assert (failed.stage, "name another point" in failed.message) == (BacktrackStage.FAILED, True)
    assert (await backtrack_alone(reader, "back", before)).stage is BacktrackStage.DONE
    pods.writer, pods.reader = reader, pods.writer
    await asyncio.gather(pods.reader.start(), reader.ready(Role.WRITER))
    await ask(reader, SPEC, "insert into t values (2)")
    await pods.follow()
    assert await read_numbers(pods.reader, SPEC) == [1, 2]
