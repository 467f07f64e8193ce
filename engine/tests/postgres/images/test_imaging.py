"""A materializer's images with a real PostgreSQL, over a volume in memory."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.volume import Epoch, Generation, Lsn, Member, MemberId, VolumeConfig, parse_lsn
from borealis_engine.engines.postgres.formats.wal import find_end
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.log import checkpoint_keeper
from borealis_engine.engines.postgres.log.checkpoint_keeper import CheckpointKeeper
from borealis_engine.engines.postgres.log.logwriter import connect_log_writer
from borealis_engine.engines.postgres.log.restartpoint import quiesced
from borealis_engine.engines.postgres.page_checksums import sum_page
from borealis_engine.engines.postgres.sql.session import read_recovery, session
from borealis_engine.engines.postgres.testing import MemorySink, MemoryVolume
from borealis_engine.instance.agent.imaging import image_pace, imaging
from borealis_engine.instance.agent.imaging.image_comparison import EVERYTHING, ComparisonPolicy, ImageComparison
from borealis_engine.instance.agent.imaging.imaging import Imaging
from borealis_engine.instance.agent.monitoring.counters import ImageCounters
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images import pace
from borealis_engine.instance.images.replay_rate import MIB, ReplayRate
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.still_point import StillPoint
from borealis_engine.instance.images.testing import MemoryImages
from borealis_engine.instance.sql_engine.setup import Purpose, ServerConfiguration
from borealis_engine.service.host.errors import DirectoryDamaged, DirectorySpent, ServerDied
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.errors import BlobsLost
from borealis_engine.volume.proto.manifest import parse_manifest
from borealis_engine.volume.proto.pages import PAGE

pytestmark = pytest.mark.long

DEADLINE_S = 60.0
type Attach = Callable[..., Replica]
SIX = tuple(Member(id=MemberId(f"m{n}"), name=f"n{n}", zone="abc"[n % 3]) for n in range(6))
CONFIG = VolumeConfig(
    cluster_uid="u", generation=Generation(1), revision=1, sealed=True, members=SIX, replay_target=0.001
)
ANYWHERE = StillPoint(redo=Lsn(1 << 24), end=Lsn(1 << 24), committed_at=0.0)


class Maker:
    """A standby that makes images when the test says so."""

    def __init__(self, replica: Replica, images: MemoryImages, folder: Path) -> None:
        self.replica = replica
        self.counters = ImageCounters()
        self.images = images
        self.notes = WriteNotes(folder / "notes")
        self.spool = folder / "spool"
        self.config = CONFIG
        self.imaging: Imaging

    async def start(self) -> None:
        files = await self.replica.lay_out()
        capture = Capture(files.path, self.spool, FILES, base=files.tree, notes=self.notes)
        self.rate = ReplayRate()
        self.imaging = Imaging(
            files, capture, self.images, self.rate, lambda: self.config, self.counters, policy=EVERYTHING,
            history=lambda: self.replica.records.history,
        )  # fmt: skip
        await self.replica.start(print, environment=self.notes.environment)

    async def look(self) -> None:
        """Cut an image if one is due, however short ago the last attempt was."""
        self.imaging._again_at = 0.0
        async with session(self.replica.server.sql_address) as connection:
            replayed = (await read_recovery(connection)).replay
        await self.imaging.make_if_due(partial(quiesced, self.replica.server.sql_address), replayed)

    async def make(self) -> LaterImage:
        """Wait until there is a new image, and return it."""
        before = len(self.images.images)
        async with asyncio.timeout(DEADLINE_S):
            while len(self.images.images) == before or self.imaging._publishing is not None:
                await self.look()
                await asyncio.sleep(0.01)
        name = self.images.images[-1].manifest
        return LaterImage(name, parse_manifest(self.images.blobs[name]), self.images.read)


@pytest.fixture
async def writer(attach: Attach, volume: MemoryVolume) -> Replica:
    """Return the writer of epoch 2, whose log becomes durable at once."""
    replica = attach(1)
    await replica.start(print)
    start = volume.end
    sink = MemorySink(volume)
    volume.begin(Epoch(2), start)
    await replica.server.promotion.replay_to(start)
    await replica.server.promotion.end_recovery(Epoch(2), start)
    sink.writer = await connect_log_writer(replica.server.sql_address, sink, start=start, timeline=Epoch(2))
    return replica


async def run(replica: Replica, *statements: str) -> list[tuple[object, ...]]:
    async with session(replace(replica.server.sql_address, plain=True)) as connection:
        found: list[tuple[object, ...]] = []
        for statement in statements:
            cursor = await connection.execute(statement.encode())
            found = await cursor.fetchall() if cursor.description else []
        return found


REDO = "select redo_lsn::text from pg_control_checkpoint()"
WORK = (
    "insert into t select i, repeat('x', 500) from generate_series(1, 20000) i",
    "update t set i = i + 1 where i % 7 = 0",
    "checkpoint",
)
SUM = "select count(*), sum(i) from t"


@pytest.fixture
async def maker(attach: Attach, folder: Path, writer: Replica) -> AsyncIterator[Maker]:
    """Return a materializer beside a writer with a table."""
    standby = attach(2, configuration=ServerConfiguration(purpose=Purpose.IMAGES))
    maker = Maker(standby, MemoryImages(), folder)
    await maker.start()
    await run(writer, "create table t(i int, s text)", *WORK)
    yield maker
    await standby.stop()
    await maker.imaging.aclose()


@pytest.mark.postgres
async def test_a_new_instance_starts_from_the_newest_image_and_the_log_before_it_may_go(
    attach: Attach, volume: MemoryVolume, writer: Replica, maker: Maker
) -> None:
    first = await maker.make()
    await run(writer, *WORK)
    second = await maker.make()
    assert first.manifest.point.redo < second.manifest.point.redo <= second.manifest.point.end <= volume.durable
    assert (maker.counters.made, maker.counters.compared, maker.counters.differences) == (2, 2, 0)
    assert maker.notes.used or not maker.notes.environment
    assert await run(maker.replica, "show bgwriter_lru_maxpages") == [("0",)]  # nothing writes during a capture

    volume.floor = second.log_start
    for name in first.manifest.blobs.keys() - second.manifest.blobs.keys():
        del maker.images.blobs[name]
    await run(writer, "insert into t values (-5, '')")
    expected = await run(writer, SUM)
    reader = attach(3, later=second)
    await reader.start(print)
    await eventually(lambda: answers(reader, expected), seconds=DEADLINE_S)
    reader.require_following()


@pytest.mark.postgres
async def test_no_image_is_offered_while_the_server_or_a_publication_stands_still(
    maker: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = Mock(return_value=time.monotonic())
    monkeypatch.setattr(imaging, "time", SimpleNamespace(monotonic=clock, time=time.time))
    monkeypatch.setattr(maker.imaging.pace, "measure_saving", lambda _: 600.0)

    async def is_publishing() -> bool:
        await maker.look()
        return maker.imaging.is_publishing

    maker.images.takes.clear()
    await eventually(is_publishing, seconds=DEADLINE_S)
    await maker.look()
    assert maker.imaging.feedback.saves_s
    clock.return_value += imaging.STALLED_S + 1
    await maker.look()
    assert not maker.imaging.feedback.saves_s

    maker.images.takes.set()
    await maker.make()
    await maker.look()
    assert maker.imaging.feedback.saves_s
    clock.return_value += imaging.STALLED_S + 1  # without a look, as while the server hangs
    assert not maker.imaging.feedback.saves_s


@pytest.mark.postgres
async def test_only_an_image_on_demand_does_not_wait_for_silent_members(
    writer: Replica, maker: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    [answering] = await maker.images.list_images()
    maker.config = replace(CONFIG, members=(replace(SIX[0], id=answering), *SIX[1:]))
    away = set[MemberId]()
    monkeypatch.setattr(maker.images.stream, "mark_away", away.update)
    first = await maker.make()
    assert not away
    await run(writer, *WORK)
    maker.imaging.pace.wanted = Lsn(first.end + 1)
    await maker.make()
    assert away == {member.id for member in SIX[1:]}


@pytest.mark.postgres
async def test_without_a_checkpoint_there_is_no_image_and_replay_goes_on(writer: Replica, maker: Maker) -> None:
    await maker.make()
    await run(writer, *WORK[:2])
    expected = await run(writer, SUM)
    for _ in range(5):
        await maker.look()
    await eventually(lambda: answers(maker.replica, expected), seconds=DEADLINE_S)
    assert len(maker.images.images) == 1
    await run(writer, "checkpoint")
    await maker.make()


@pytest.mark.postgres
async def test_an_image_is_not_older_than_its_commits_although_its_maker_s_clock_is_behind(
    maker: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Who restores a time from before a commit must not get an image that has it."""
    began = time.time() - DEADLINE_S
    monkeypatch.setattr(imaging, "time", SimpleNamespace(time=lambda: 1.0, monotonic=time.monotonic))
    assert (await maker.make()).manifest.point.made_at > began


@pytest.mark.postgres
async def test_once_the_log_rests_a_checkpoint_and_an_image_are_made_of_what_is_there(
    writer: Replica, maker: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An instance that starts after a load has little to replay."""
    await maker.make()
    maker.config = replace(CONFIG, replay_target=1000.0)  # so no image is due while log comes
    await run(writer, WORK[0], WORK[1])
    [(end,)] = await run(writer, "select pg_current_wal_lsn()::text")
    maker.rate.worthwhile_log = MIB
    monkeypatch.setattr(checkpoint_keeper, "POSTGRESQL", replace(POSTGRESQL, worthwhile_log=MIB))
    monkeypatch.setattr(pace, "REST_S", 0.5)
    keeper = CheckpointKeeper(
        writer.server.sql_address, Mock(current=writer.server.configuration, change=AsyncMock()),
        durable=lambda: parse_lsn(str(end)), newest=lambda: maker.images.images[-1], config=lambda: maker.config,
    )  # fmt: skip
    checkpoint = f"select redo_lsn >= '{end}' from pg_control_checkpoint()"
    await keeper.look(100.0)
    assert await run(writer, checkpoint) == [(False,)]
    await keeper.look(101.0)
    assert await run(writer, checkpoint) == [(True,)]
    assert (await maker.make()).manifest.point.redo >= parse_lsn(str(end))


@pytest.mark.postgres
async def test_fetches_make_an_image_due_only_after_a_respite_since_the_last_pause(maker, monkeypatch):
    monkeypatch.setattr(image_pace, "RESPITE", 10**6)
    await maker.make()
    maker.config, replayed = replace(CONFIG, replay_target=5.0), maker.imaging.redo + MIB
    monkeypatch.setattr(maker.rate, "without_pages", lambda *_, **__: MIB / 10)
    maker.imaging.pace.observe(time.monotonic(), replayed)
    assert not maker.imaging._is_due(replayed)
    maker.imaging.pace._respite_until = 0
    assert maker.imaging._is_due(replayed)


@pytest.mark.postgres
async def test_little_log_gets_a_checkpoint_once_per_replay_target_and_a_trickle_gets_none(writer):
    end = [Lsn(100 * MIB)]
    config = replace(CONFIG, replay_target=5.0)
    keeper = CheckpointKeeper(
        writer.server.sql_address, Mock(current=writer.server.configuration, change=AsyncMock()),
        durable=lambda: end[0], newest=lambda: None, config=lambda: config,
    )  # fmt: skip

    async def makes_checkpoint(now, written):
        [(before,)] = await run(writer, "create table if not exists c(i int)", "insert into c values (1)", REDO)
        end[0] += written
        await keeper.look(now)
        return await run(writer, REDO) != [(before,)]

    looks = [(0, 0), (2, MIB), (5, 0), (10, 1000), (15, 1000), (20, MIB), (25, 200 * MIB)]
    assert [now for now, written in looks if await makes_checkpoint(now, written)] == [5, 20]


@pytest.mark.postgres
async def test_a_change_that_an_image_misses_is_an_alarm_and_the_next_image_has_all_pages(
    attach: Attach, writer: Replica, maker: Maker, caplog: pytest.LogCaptureFixture
) -> None:
    first = await maker.make()
    [(path,)] = await run(writer, "insert into t select i, repeat('x', 500) from generate_series(1, 20000) i",
                          "checkpoint", "select pg_relation_filepath('t')")  # fmt: skip
    spoil(maker.replica.data / str(path), valid=True)  # past the library that notes PostgreSQL's writes
    second = await maker.make()
    assert maker.counters.differences > 0
    assert "differs from its directory" in caplog.text
    assert not first.manifest.blobs.keys() & second.manifest.blobs.keys()


@pytest.mark.postgres
async def test_pages_that_all_storage_nodes_have_lost_come_back_from_the_maker(writer: Replica, maker: Maker) -> None:
    """No instance can attach any more, and the maker's directory is the last one that is written into images."""
    first = await maker.make()
    maker.images.lost |= first.manifest.blobs.keys()
    await run(writer, *WORK)
    async with asyncio.timeout(DEADLINE_S):
        while not maker.counters.failed:
            await maker.look()
            await asyncio.sleep(0.01)
    await run(writer, *WORK)
    second = await maker.make()
    assert not maker.images.lost & second.manifest.blobs.keys()
    assert maker.counters.failed == 1


@pytest.mark.postgres
async def test_a_maker_that_cannot_bring_blobs_back_goes_on_from_the_image_of_another(
    writer: Replica, maker: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is sparse, and was frozen while the other one worked. Without such an image it keeps the pages that it has."""

    async def fail_once() -> None:
        before = maker.counters.failed
        await run(writer, WORK[0], "checkpoint")
        async with asyncio.timeout(DEADLINE_S):
            while maker.counters.failed == before:
                await maker.look()

    await maker.make()
    monkeypatch.setattr(maker.images, "publish", AsyncMock(side_effect=BlobsLost("blobs are lost")))
    await fail_once()
    await fail_once()
    maker.images.images = [replace(maker.images.images[-1], manifest="of another maker")]
    with pytest.raises(DirectorySpent):
        await fail_once()


@pytest.mark.postgres
async def test_an_attempt_that_fails_is_said_and_replay_goes_on(
    writer: Replica, maker: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise OSError("no space left on device")

    with monkeypatch.context() as failing:
        failing.setattr(maker.imaging._capture, "capture", fail)
        async with asyncio.timeout(DEADLINE_S):
            while not maker.imaging.problem:
                await maker.look()
    assert maker.imaging.problem == "no image could be made: no space left on device"
    await run(writer, *WORK)
    expected = await run(writer, SUM)
    await eventually(lambda: answers(maker.replica, expected), seconds=DEADLINE_S)
    await maker.make()
    assert (maker.imaging.problem, maker.counters.made, maker.counters.failed) == ("", 1, 1)


@pytest.mark.postgres
async def test_a_page_that_has_rotted_here_gets_into_no_image(writer: Replica, maker: Maker) -> None:
    await maker.make()
    [(path,)] = await run(writer, "update t set i = i + 1", "checkpoint", "select pg_relation_filepath('t')")
    await eventually(
        lambda: answers(maker.replica, [(20000, 0)], "select count(*), 0 from t where xmax = 0"), seconds=DEADLINE_S
    )
    async with quiesced(maker.replica.server.sql_address) as still:
        assert still
        spoil(maker.replica.data / str(path), valid=False)
        with pytest.raises(DirectoryDamaged, match=f"{path} has a damaged page at 0"):
            await maker.imaging._capture_once(maker.imaging._describe(ANYWHERE))


def spoil(file: Path, *, valid: bool) -> None:
    """Change a byte of a file's first page. With `valid`, the page gets the checksum that belongs to it."""
    with file.open("r+b") as opened:
        page = bytearray(opened.read(PAGE))
        page[4000] ^= 0xFF
        if valid:
            page[8:10] = sum_page(bytes(page), 0).to_bytes(2, "little")
        opened.seek(0)
        opened.write(page)


@pytest.mark.postgres
async def test_comparisons_of_parts_find_a_difference_in_any_file(writer: Replica, maker: Maker) -> None:
    comparison = ImageComparison(maker.replica.directory, maker.images, ComparisonPolicy(every=0.0, size=2 * MIB))
    async with quiesced(maker.replica.server.sql_address):
        point = maker.imaging._describe(ANYWHERE)
        captured = await maker.imaging._capture_once(point)
        [(path,)] = await run(maker.replica, "select pg_relation_filepath('pg_proc')")
        with (maker.replica.data / str(path)).open("r+b") as file:
            os.pwrite(file.fileno(), b"?", 8192 + 5000)
        found = [await comparison.find_differences(captured) for _ in range(20)]
    assert 1 < found.count(()) < len(found)
    assert {line.partition(":")[0] for lines in found for line in lines} == {path}


@pytest.mark.postgres
async def test_while_an_image_is_on_its_way_replay_goes_on_and_no_other_is_cut(writer: Replica, maker: Maker) -> None:
    maker.images.takes.clear()
    cut = asyncio.create_task(maker.make())
    await eventually(lambda: maker.imaging._publishing is not None, seconds=DEADLINE_S, every=0.01)
    await run(writer, *WORK)
    expected = await run(writer, SUM)
    await eventually(lambda: answers(maker.replica, expected), seconds=DEADLINE_S)
    maker.images.takes.set()
    await cut


@pytest.mark.postgres
async def test_a_standby_that_admits_no_session_is_promoted_all_the_same(
    attach: Attach, volume: MemoryVolume, writer: Replica, maker: Maker
) -> None:
    """Its image began in a transaction with many subtransactions, whose writer is dead: it would wait for ever."""
    expected = await run(writer, SUM)
    with suppress(ServerDied):
        async with session(replace(writer.server.sql_address, plain=True)) as client:
            await client.execute("begin")
            for number in range(70):
                await client.execute(f"savepoint s{number}".encode())
                await client.execute("insert into t values (1, '')")
            await run(writer, "checkpoint")
            image = await maker.make()
            await writer.server.stop()
    found = find_end(image.log_start, bytes(volume.log[image.log_start - volume.start :]), image.alignment)
    assert found
    volume.begin(Epoch(5), found.end)
    successor = attach(3, later=image)
    closed = asyncio.Event()

    async def promote_it(reason: str) -> None:
        assert "64 subtransactions" in reason
        closed.set()
        await successor.server.promotion.begin_without_session(Epoch(5), found.end)

    await successor.start(print, while_closed=promote_it)
    assert closed.is_set()
    await successor.server.promotion.end_recovery(Epoch(5), found.end)
    assert await run(successor, SUM) == expected


async def answers(replica: Replica, expected: list[tuple[object, ...]], query: str = SUM) -> bool:
    with suppress(Exception):
        return await run(replica, query) == expected
    return False
