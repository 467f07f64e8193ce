"""An instance whose disk is smaller than the database."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch
from borealis_engine.images.capture import Capture
from borealis_engine.images.lazy.missing_pages import is_available
from borealis_engine.images.starting_image import LaterImage
from borealis_engine.images.testing import MemorySpill
from borealis_engine.postgres.image_files import FILES
from borealis_engine.postgres.testing import MemoryVolume
from borealis_engine.postgres.testing.writer import make_writer
from borealis_engine.sql_engine.setup import MIB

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
    writer, standby = attach(1), attach(2)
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
