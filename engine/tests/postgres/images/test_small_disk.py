"""An instance whose disk is smaller than the database."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.sql.session import SqlAddress, session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.cache.space_limits import SpaceLimits
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.testing import MemorySpill
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import ServerDied

from .test_images import Attach, Maker, ignore, replayed, run

pytestmark = [
    pytest.mark.postgres,
    pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here"),
    pytest.mark.long,
]
DISK = 112  # MiB
ROWS = 60_000  # of 300 bytes in each of the tables
TABLES = ("a", "b", "c")
SUMS = "select count(*), sum(i), sum(j) from {}"
CHECKS = "select bt_index_check(indexrelid, true) from pg_index join pg_class c on c.oid = indexrelid where relam = 403"


@pytest.fixture
def small_disk(folder: Path) -> Iterator[Path]:
    """Mount a small file system where instance 3 keeps its data."""
    path = folder / "data-3"
    path.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", f"size={DISK}m", "none", str(path)]
    if os.geteuid() != 0 or subprocess.run(command, capture_output=True, check=False).returncode:
        pytest.skip("only root may mount a small disk")
    yield path
    subprocess.run(["umount", "--lazy", str(path)], check=True)


async def test_an_instance_reads_and_changes_more_than_its_disk_holds(
    folder: Path, attach: Attach, volume: MemoryVolume, small_disk: Path
) -> None:
    """A complete standby replays its log, and must have the same rows."""
    writer = attach(1)
    standby = attach(2)
    await writer.start(ignore)
    await make_writer(writer.server, volume, Epoch(2))
    await run(writer, "create extension amcheck")
    for name in TABLES:
        await run(
            writer,
            f"create table {name} as select i, 0 j, repeat('x', 260) s from generate_series(1, {ROWS}) i",
            f"create index on {name}(i)",
        )
    await run(writer, "vacuum", "checkpoint")
    await standby.start(ignore)
    maker = Maker(standby, Capture(standby.data, folder / "spool", FILES))
    image = await maker.make_image(volume.end)

    small = attach(
        3,
        later=LaterImage(image.name, image.manifest, maker.images.read, lazily=True),
        parameters={"max_wal_size": "16MB"},
        open_spill=MemorySpill,
    )
    await small.start(ignore)
    assert small.faults is not None
    assert small.faults.evicts
    await replayed(small, volume.end)
    await writer.stop()
    await make_writer(small.server, volume, Epoch(3))

    for number in range(3):
        for name in TABLES:
            await run(small, f"update {name} set j = j + 1 where i % 50 = {number}")
            assert await run(small, SUMS.format(name)) == [(ROWS, ROWS * (ROWS + 1) // 2, ROWS // 50 * (number + 1))]
    assert small.cache.usage.evicted_pages * 8192 > DISK * MIB
    await run(small, CHECKS)
    await replayed(standby, volume.end)
    for name in TABLES:
        assert await run(small, SUMS.format(name)) == await run(standby, SUMS.format(name))

    for _ in range(8):
        await run(small, "insert into a select * from b", "checkpoint")
    assert await run(small, "select count(*) from (select s from a order by s, i, j offset 0) sorted") == [(9 * ROWS,)]
    assert small.cache.usage.spilled_pages * 8192 > DISK * MIB
    await run(small, CHECKS)
    await replayed(standby, volume.end)
    assert await run(small, SUMS.format("a")) == await run(standby, SUMS.format("a"))


async def test_the_status_of_transactions_and_the_queue_of_notifications_exceed_the_disk(
    folder: Path, attach: Attach, volume: MemoryVolume, small_disk: Path
) -> None:
    writer = attach(1)
    await writer.start(ignore)
    await make_writer(writer.server, volume, Epoch(2))
    await run(writer, "create table t as select 1 i", "begin; insert into t values (2); rollback", "checkpoint")
    standby = attach(2)
    await standby.start(ignore)
    for segment in range(1, 5 * DISK):  # as large as after 587 million transactions
        (standby.data / f"pg_xact/{segment:04X}").write_bytes(b"\x55" * (MIB // 4))
    maker = Maker(standby, Capture(standby.data, folder / "spool", FILES))
    image = await maker.make_image(volume.end)

    later = LaterImage(image.name, image.manifest, maker.images.read, lazily=True)
    small = attach(3, later=later, open_spill=MemorySpill)
    await small.start(ignore)
    await replayed(small, volume.end)
    await writer.stop()
    await make_writer(small.server, volume, Epoch(3))
    assert await run(small, "select i from t") == [(1,)]

    count = DISK * MIB // 7000
    async with session(small.server.sql_address) as listener:
        await listener.execute("listen jobs")
        async with listener.transaction():  # during which the queue keeps all notifications
            await run(small, f"select pg_notify('jobs', lpad(i::text, 7000)) from generate_series(1, {count}) i")
        received = [int(each.payload) async for each in listener.notifies(stop_after=count, timeout=60)]
    assert received == [*range(1, count + 1)]


async def test_a_slow_connection_counts_as_the_death_of_the_server_only_while_the_cache_has_space(
    attach: Attach, small_disk: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reader = attach(3, open_spill=MemorySpill)
    await reader.start(ignore)
    await reader.cache.freeze()
    monkeypatch.setattr("borealis_engine.engines.postgres.sql.session.CONNECT_S", 2)
    monkeypatch.setattr(SqlAddress, "options", "-c post_auth_delay=3")
    with pytest.raises(ServerDied, match="timeout"):
        await run(reader, "select 1")
    disk = DiskSpace.of(small_disk)
    (small_disk / "ballast").write_bytes(bytes(disk.free - SpaceLimits.of(disk).reserve))
    assert await run(reader, "select 1") == [(1,)]
