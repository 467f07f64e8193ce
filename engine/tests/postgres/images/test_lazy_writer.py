"""A writer whose pages are not there yet, under everything that users do with files at once."""

import asyncio
import random
import time
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.sql.session import session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.directory import data_directory
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.volume.proto.manifest import Piece

from .test_images import LIVES, Attach, Maker, fingerprint, ignore, replayed, run

pytestmark = [pytest.mark.postgres, pytest.mark.long]
ROWS = 60_000
SECONDS = 5.0
CHANGES = (
    "vacuum shorter", "vacuum full copy", "truncate refilled", "insert into refilled select * from t where i < 9000",
    "checkpoint", "create database copied strategy file_copy", "drop table copy",
    "create table if not exists copy as select * from t where i % 3 = 0",  # it may be terminated after its commit
    "drop database copied", "vacuum full t", "checkpoint",
)  # fmt: skip
# From PostgreSQL 18 on, where it is built with copy_file_range
CLONE = """
    select set_config(name, 'clone', false) from pg_settings where name = 'file_copy_method' and 'clone' = any(enumvals)
"""
TERMINATE = """
    select pg_terminate_backend(pid) from pg_stat_activity
    where backend_type = 'client backend' and query like '%from t%' and pid <> pg_backend_pid()
"""


async def keep_trying(writer: Replica, statement: str) -> None:
    """Run a statement until it is not interrupted."""
    while True:
        try:
            await run(writer, statement)
            return
        except InstanceError:
            await asyncio.sleep(0.01)


async def use(writer: Replica, seed: int) -> None:
    """Read and write with statements that are cancelled after milliseconds, in sessions that others terminate."""
    chance = random.Random(seed)
    until = time.monotonic() + SECONDS
    while time.monotonic() < until:
        try:
            async with session(replace(writer.server.sql_address, plain=True)) as connection:
                for _ in range(20):
                    row = chance.randrange(ROWS)
                    await connection.execute(f"set statement_timeout = {chance.choice([0, 0, 3, 10])}")
                    await connection.execute(
                        chance.choice(
                            [
                                f"update t set j = j + 1 where i = {row}",
                                f"select sum(j) from t where i between {row} and {row + 3000}",
                                "select count(*) from t",
                            ]
                        )
                    )
                if chance.random() < 0.3:
                    await connection.execute(TERMINATE)
        except InstanceError:
            continue


@pytest.mark.parametrize("many", [data_directory.MANY_FILES, 0], ids=["large files", "all files"])
async def test_nothing_is_lost_or_comes_back_while_pages_come(
    folder: Path, attach: Attach, volume: MemoryVolume, monkeypatch, many
) -> None:
    """A complete standby replays the log of the writer without pages, and both must have the same rows."""
    monkeypatch.setattr(data_directory, "MANY_FILES", many)
    writer = attach(1)
    standby = attach(2)
    await writer.start(ignore)
    await make_writer(writer.server, volume, Epoch(2))
    await run(writer, "create extension amcheck", *LIVES["a new database"])
    await run(
        writer, f"insert into t select i, 0, repeat('x', 80) from generate_series(1, {ROWS}) i", "create index on t(i)"
    )
    for name in ("copy", "refilled", "shorter"):
        await run(writer, f"create table {name} as select * from t")
    await run(writer, "checkpoint")
    await standby.start(ignore)
    maker = Maker(standby, Capture(standby.data, folder / "spool", FILES))
    image = await maker.make_image(volume.end)
    await run(writer, "update t set j = j + 1 where i % 50 = 0", "delete from shorter where i > 20000")

    async def read(piece: Piece) -> bytes:
        await asyncio.sleep(random.random() * 0.01)
        return await maker.images.read(piece)

    lazy = attach(3, later=LaterImage(image.name, image.manifest, read, lazily=True))
    await lazy.start(ignore)
    await replayed(lazy, volume.end)
    await writer.stop()
    await make_writer(lazy.server, volume, Epoch(3))
    assert lazy.faults is not None
    assert lazy.faults.left > 0

    async def change() -> None:
        for statement in CHANGES:
            await keep_trying(lazy, f"{CLONE}; {statement}")

    await asyncio.gather(change(), *(use(lazy, seed) for seed in range(4)), lazy.faults.fill())
    await run(lazy, "checkpoint")
    await replayed(standby, volume.end)
    assert await fingerprint(lazy) == await fingerprint(standby)
    for table in ("copy", "refilled", "shorter"):
        counts = [await run(each, f"select count(*), sum(i), sum(j) from {table}") for each in (lazy, standby)]
        assert counts[0] == counts[1]
