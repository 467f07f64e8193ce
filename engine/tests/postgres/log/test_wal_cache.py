"""A standby keeps pg_wal within its share of a small disk, whatever the writer's checkpoints and its own replay do."""

import asyncio
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres import serverlog
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.log.wal_cache import FULL, LEAST, choose_share
from borealis_engine.engines.postgres.sql.session import session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache import cache_keeper
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.sql_engine.setup import MIB, Purpose, ServerConfiguration
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.testing.waiting import eventually

from ...small_disk import mount_small_disk
from ..images.test_images import Attach, Maker, ignore, replayed, run, until

real = [
    pytest.mark.postgres,
    pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here"),
    pytest.mark.long,
]
DISK = 160 * MIB
FILL = f"select count(pg_logical_emit_message(true, 'p', repeat('x', {MIB}))) from generate_series(1, {DISK // MIB})"
COUNT = "select count(*) from t"


@pytest.mark.parametrize(
    ("disk", "used", "share"),
    [
        (DiskSpace(size=512 * MIB, free=400 * MIB), 0, 64 * MIB),
        (DiskSpace(size=256 * MIB, free=200 * MIB), 0, LEAST),
        (DiskSpace(size=80_000 * MIB, free=16_600 * MIB, kept=16_000 * MIB), 200 * MIB, 400 * MIB),
        (DiskSpace(size=64_000 * MIB, free=70_000 * MIB, kept=16_000 * MIB), 200 * MIB, 8000 * MIB),
        (DiskSpace(size=8000 * MIB, free=23_000 * MIB, kept=16_000 * MIB), 200 * MIB, 1000 * MIB),
    ],
)
def test_the_share_follows_the_disk_and_its_free_space(disk: DiskSpace, used: int, share: int) -> None:
    assert choose_share(disk, used) == share


def measure_wal(replica: Replica) -> int:
    return len(list((replica.data / "pg_wal").glob("?" * 24))) * replica.image.alignment


def preallocate_last_segment(replica: Replica) -> None:
    """Create the last segment that fits while the receiver fills its own file, as the checkpointer may.

    On a busy machine the receiver may be faster.
    """
    wal = replica.data / "pg_wal"
    size = replica.image.alignment
    spare = replica.data / "spare"
    spare.write_bytes(bytes(size))
    spare.chmod(0o666)
    until = time.monotonic() + 60
    while not replica.records.is_held and time.monotonic() < until:
        names = os.listdir(wal)
        segments = [name for name in names if len(name) == 24]
        if len(segments) == LEAST // size - 1 and any(name.startswith("xlogtemp") for name in names):
            with suppress(FileExistsError):
                os.link(spare, wal / f"{int(max(segments), 16) + 1:024X}")


class TestOnSmallDisk:
    """Instance 2 has the small disk."""

    pytestmark = real

    @pytest.fixture(autouse=True)
    def disk(self, folder: Path) -> Iterator[Path]:
        with mount_small_disk(folder / "data-2", DISK) as path:
            yield path

    @pytest.fixture
    async def writer(self, attach: Attach, volume: MemoryVolume) -> Replica:
        """It makes checkpoints only on demand."""
        writer = attach(1, configuration=ServerConfiguration(purpose=Purpose.IMAGES))
        await writer.start(ignore)
        await make_writer(writer.server, volume, Epoch(2))
        await run(writer, "create table t (i int)")
        return writer

    async def test_paused_replay_holds_the_receiver_and_a_prepared_transaction_outlasts_its_segment(
        self, attach: Attach, volume: MemoryVolume, writer: Replica
    ) -> None:
        reader = attach(2)
        await reader.start(ignore)
        await run(writer, "begin; insert into t values (1); prepare transaction 'p'")
        prepared = volume.end
        await replayed(reader, prepared)
        await run(reader, "select pg_wal_replay_pause()")
        # The replay of both statements waits for each process, and so for the receiver that is held
        await run(writer, "create database copied strategy file_copy", "drop database copied")
        await run(writer, FILL, "insert into t values (2)")
        await eventually(lambda: reader.records.is_held)
        assert measure_wal(reader) <= LEAST
        assert 0 < reader.records.needed_from < prepared

        await run(reader, "select pg_wal_replay_resume()")
        await replayed(reader, volume.end)
        assert measure_wal(reader) <= LEAST
        await eventually(lambda: not reader.records.is_held)
        await writer.stop()
        await make_writer(reader.server, volume, Epoch(3))
        await run(reader, "commit prepared 'p'", "checkpoint")
        assert await run(reader, COUNT) == [(2,)]
        await eventually(lambda: not reader.records.needed_from)

    async def test_the_receiver_is_not_held_while_it_installs_a_segment(
        self, attach: Attach, volume: MemoryVolume, writer: Replica
    ) -> None:
        """The replay of a dropped table needs the lock under which segments are installed."""
        reader = attach(2)
        await reader.start(ignore)
        await replayed(reader, volume.end)
        await run(reader, "select pg_wal_replay_pause()")
        await asyncio.gather(asyncio.to_thread(preallocate_last_segment, reader), run(writer, "drop table t", FILL))
        await run(reader, "select pg_wal_replay_resume()")
        await replayed(reader, volume.end)
        assert await run(reader, "select to_regclass('t')") == [(None,)]

    async def test_a_standby_is_promoted_right_after_a_record_that_is_larger_than_its_disk(
        self, attach: Attach, volume: MemoryVolume, writer: Replica
    ) -> None:
        """A promotion reads the last record again."""
        reader = attach(2)
        await reader.start(ignore)
        await run(writer, "insert into t values (1)")
        [(end,)] = await run(writer, f"select pg_logical_emit_message(false, 'p', repeat('x', {DISK})) - '0/0'")
        await run(writer, "insert into t values (2)")
        await writer.stop()
        await replayed(reader, volume.end)
        assert measure_wal(reader) <= LEAST
        await reader.stop()

        del volume.log[int(end) - volume.start :]
        volume.set_durable(volume.end)
        successor = attach(2)
        await successor.start(ignore)
        await make_writer(successor.server, volume, Epoch(3))
        assert await run(successor, COUNT) == [(1,)]

    async def test_a_standby_starts_from_a_checkpoint_that_spans_more_wal_than_its_disk_holds(
        self, folder: Path, attach: Attach, volume: MemoryVolume, writer: Replica
    ) -> None:
        await run(writer, "insert into t select generate_series(1, 100000)")
        spread = asyncio.create_task(run(writer, "select pg_backup_start('a spread checkpoint')"))
        async with session(writer.server.sql_address) as connection:
            await until(connection, "select bool_or(wait_event = 'CheckpointWriteDelay') from pg_stat_activity")
        await run(writer, FILL, "insert into t values (0)")
        await writer.server.file.change(lambda current: replace(current, purpose=Purpose.CLIENTS))  # it hurries
        await spread
        await run(writer, "insert into t values (0)")
        standby = attach(3, configuration=ServerConfiguration(purpose=Purpose.IMAGES))
        await standby.start(ignore)
        image = await Maker(standby, Capture(standby.data, folder / "spool", FILES)).make_image(volume.end)
        assert image.manifest.point.end - image.manifest.point.redo > DISK

        reader = attach(2, later=image)
        await reader.start(ignore)
        await replayed(reader, volume.end)
        assert await run(reader, COUNT) == [(100002,)]
        assert measure_wal(reader) <= LEAST + 3 * image.alignment

    async def test_a_standby_whose_disk_is_full_gives_up(
        self, attach: Attach, writer: Replica, disk: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr(serverlog, "FULL_S", 1.0)
        monkeypatch.setattr(cache_keeper, "REFUSED_S", 1.0)  # until then, the receiver waits for a spill
        reader = attach(2)
        await reader.start(ignore)
        with (disk / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk).free - 2 * MIB)
        await run(writer, FILL)
        await eventually(lambda: reader.records.gone == FULL)

    async def test_a_standby_ends_if_the_volume_has_dropped_a_segment_that_it_needs(
        self, attach: Attach, volume: MemoryVolume, writer: Replica
    ) -> None:
        reader = attach(2)
        await reader.start(ignore)
        await run(writer, "begin; insert into t values (1); prepare transaction 'p'", FILL)
        await replayed(reader, volume.end)
        volume.floor = Lsn(volume.end - 8 * MIB)
        await run(writer, "checkpoint", FILL)
        await eventually(lambda: not reader.server.process.alive)
        assert "has removed WAL" in reader.records.gone
