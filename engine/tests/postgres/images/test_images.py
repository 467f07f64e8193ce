"""Images of a real standby: after every kind of change the next image is equal to the directory, and so is a copy.

The writer works, and the maker replays. For an image it pauses replay after a restartpoint, as the materializer does.
"""

import asyncio
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.log.restartpoint import quiesced
from borealis_engine.engines.postgres.sql.session import Session, rows, session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache.fetching import missing_pages, wrapped_calls
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.testing import MemoryImages
from borealis_engine.instance.preload import LIBRARY
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.proto.manifest import ImagePoint, Piece, parse_manifest

pytestmark = [pytest.mark.postgres, pytest.mark.long]
type Attach = Callable[..., Replica]
MIB = 1 << 20

# Autovacuum would otherwise change the table in a later step. Counts that are reported after a VACUUM trigger it too.
VACUUM = "select pg_stat_force_next_flush(); vacuum (analyze) {}"
LIVES = {  # what the writer does between two images
    "a new database": ["create table t(i int, j int, s text) with (fillfactor = 90)", "create table small(i int)"],
    "COPY and an index": [
        "insert into t select i, 0, repeat('x', 80) from generate_series(1, 300000) i",
        "create index on t(i)",
        "insert into small values (1)",
        VACUUM.format("t"),
    ],
    "scattered updates": [
        "create table hit as select distinct (random() * 300000)::int i from generate_series(1, 2000)",
        "update t set j = j + 1 from hit where t.i = hit.i",
        VACUUM.format("hit"),
    ],
    "nothing": [],
    "nothing again": [],  # autovacuum may visit the catalogs during one of the two
    "VACUUM": ["vacuum (freeze, analyze) t"],
    "a table becomes shorter and longer": [
        "delete from t where i > 100000",
        "vacuum t",
        "insert into t select i, 1, repeat('y', 80) from generate_series(100001, 250000) i",
    ],
    "a table becomes shorter": ["delete from t where i > 90000", "vacuum t"],
    "VACUUM FULL and REINDEX": ["vacuum full t", "reindex table small"],
    "TRUNCATE and DROP": ["truncate small", "insert into small values (2)", "drop table hit"],
    "databases": [
        "create database logged strategy wal_log",
        "create database copied strategy file_copy",
    ],
    "DROP DATABASE": ["drop database copied"],
    "unlogged and temporary tables": [
        "create unlogged table u(i int primary key)",
        "insert into u select generate_series(1, 10000)",
        "create temporary table p as select * from t",
    ],
    "transactions of all kinds": [
        "begin; insert into small values (3); prepare transaction 'p'",
        "begin; select * from small for share; savepoint s; update small set i = 9; rollback",
        "select txid_current() from generate_series(1, 10)",
        "create sequence q",
        "select nextval('q')",
    ],
}


class Maker:
    """An instance of which images are made."""

    def __init__(self, replica: Replica, capture: Capture) -> None:
        self.replica = replica
        self.capture = capture
        self.images = MemoryImages()
        self.written = 0  # bytes of the newest image's blobs

    async def make_image(self, upto: Lsn) -> LaterImage:
        """Make an image once the log up to an LSN is replayed, and require that it is equal to the directory."""
        await replayed(self.replica, upto)
        async with quiesced(self.replica.server.sql_address) as still:
            assert still is not None
            point = self.point(still.redo, still.end)
            captured = await asyncio.to_thread(self.capture.capture, point, largest_blob=8 * MIB)
            self.written = sum(path.stat().st_size for path in captured.blobs.values())
            name = await self.images.publish(captured.manifest, captured.blobs)
            self.capture.published(captured)
            manifest = parse_manifest(captured.manifest)
            assert await compare(manifest, self.replica.data, FILES, self.images.read) == ()
        return LaterImage(name, manifest, self.images.read)

    def point(self, redo: Lsn, end: Lsn) -> ImagePoint:
        image = self.replica.image
        records = self.replica.records
        return ImagePoint(
            system_identifier=image.system_identifier, major=image.major, alignment=image.alignment,
            epoch=records.history[-1].epoch, redo=redo, end=end, size=0, made_at=0.0, replay_rate=1.0,
        )  # fmt: skip


async def run(replica: Replica, *statements: str) -> list[tuple[object, ...]]:
    async with session(replace(replica.server.sql_address, plain=True)) as connection:
        for statement in statements:
            for part in statement.split("; "):
                cursor = await connection.execute(part)
        return await cursor.fetchall() if cursor.description else []


async def replayed(replica: Replica, upto: Lsn) -> None:
    """Wait until a standby has replayed the log up to an LSN."""
    async with session(replica.server.sql_address) as connection:
        await until(connection, f"select pg_last_wal_replay_lsn() >= '{format_lsn(upto)}'")


async def until(connection: Session, question: str) -> None:
    async def holds() -> bool:
        return (await rows(connection, question))[0] == (True,)

    await eventually(holds, question, seconds=120)


async def fingerprint(replica: Replica) -> tuple[object, ...]:
    """Return what the tables contain, once their pages and indexes have passed PostgreSQL's own checks."""
    await run(
        replica,
        "select bt_index_check(indexrelid, true) from pg_index join pg_class c on c.oid = indexrelid "
        "where relam = 403 and relpersistence = 'p'",
    )
    faults = "from pg_class c, verify_heapam(c.oid) where relkind in ('r', 't') and relpersistence = 'p'"
    assert await run(replica, f"select relname, msg {faults}") == []
    return (await run(replica, "select count(*), sum(i), sum(j), max(s), (select sum(i) from small) from t"))[0]


@pytest.mark.parametrize("noted", [True, False], ids=["with the library", "by the times of files"])
async def test_each_image_is_equal_to_the_directory_and_starts_as_a_standby(
    folder: Path, attach: Attach, volume: MemoryVolume, noted: bool
) -> None:
    if noted and not LIBRARY.exists():
        pytest.skip("the library that notes writes is not built here")
    notes = WriteNotes(folder / "notes")
    writer = attach(1)
    standby = attach(2)
    await writer.start(ignore)
    await make_writer(writer.server, volume, Epoch(2))
    await run(writer, "create extension amcheck")
    await standby.start(ignore, environment=notes.environment if noted else None)
    maker = Maker(standby, Capture(standby.data, folder / "spool", FILES, notes=notes))
    written = {}
    for name, statements in LIVES.items():
        await run(writer, *statements, "checkpoint")
        image = await maker.make_image(volume.end)
        written[name] = maker.written
    assert notes.used is noted
    assert min(written["nothing"], written["nothing again"]) < 16 << 10
    if noted:
        assert written["scattered updates"] < written["COPY and an index"] / 2

    await run(writer, "update t set j = j + 1 where i % 100 = 0")
    copy = attach(3, later=image)
    await copy.lay_out()
    assert await compare(image.manifest, copy.data, FILES, maker.images.read) == ()
    await copy.start(ignore)
    await replayed(copy, volume.end)
    contents = await fingerprint(writer)
    assert await fingerprint(copy) == contents

    lazy = attach(5, later=LaterImage(image.name, image.manifest, maker.images.read, lazily=True))
    await lazy.start(ignore)
    await replayed(lazy, volume.end)
    assert lazy.faults is not None
    assert lazy.faults.left > 0
    assert await fingerprint(lazy) == contents

    await writer.stop()  # and the one that lacks pages, and began without any log, becomes the writer of a new timeline
    await make_writer(lazy.server, volume, Epoch(4))
    await run(lazy, "update t set j = j + 1 where i % 100 = 1", "checkpoint")
    await lazy.faults.fill()
    assert lazy.faults.left == 0
    image = await maker.make_image(volume.end)
    assert image.manifest.point.redo > volume.history[-1].start
    second = attach(4, later=image)
    await second.start(ignore)
    await replayed(second, volume.end)
    assert await fingerprint(second) == await fingerprint(lazy) != contents


async def begin_imaging(folder: Path, attach: Attach, volume: MemoryVolume) -> tuple[Replica, Maker]:
    """Return a writer with some rows, and the maker of a standby that follows it."""
    writer = attach(1)
    standby = attach(2)
    await writer.start(ignore)
    await make_writer(writer.server, volume, Epoch(2))
    await run(writer, "create extension amcheck", *LIVES["a new database"], *LIVES["COPY and an index"], "checkpoint")
    await standby.start(ignore)
    return writer, Maker(standby, Capture(standby.data, folder / "spool", FILES))


async def test_an_instance_whose_postgresql_cannot_load_the_library_starts_with_all_pages(
    folder: Path, attach: Attach, volume: MemoryVolume, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The linker ignores such a library, and PostgreSQL would read zeros."""
    writer, maker = await begin_imaging(folder, attach, volume)
    image = await maker.make_image(volume.end)
    monkeypatch.setattr(missing_pages, "name_library", lambda library: str(folder / "of another user.so"))
    lazy = attach(3, later=LaterImage(image.name, image.manifest, maker.images.read, lazily=True))
    await lazy.start(ignore)
    assert lazy.faults is not None
    assert lazy.faults.left == 0
    await replayed(lazy, volume.end)
    assert await fingerprint(lazy) == await fingerprint(writer)


async def test_a_postgresql_that_imports_a_call_which_is_not_wrapped_does_not_start(
    attach: Attach, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(wrapped_calls, "ON_FILES", re.compile("pread|getpid"))
    wrapped_calls.require_wrapped.cache_clear()
    standby = attach(1)
    with pytest.raises(AttachFailed, match="imports getpid, which"):
        await standby.start(ignore, environment={"LD_PRELOAD": str(LIBRARY)})


async def test_pages_that_no_storage_node_gives_are_an_error_until_one_does(
    folder: Path, attach: Attach, volume: MemoryVolume
) -> None:
    """The sessions and the instance go on."""
    writer, maker = await begin_imaging(folder, attach, volume)
    away = False

    async def read(piece: Piece) -> bytes:
        if away:
            raise BlobUnavailable("all storage nodes are away")
        return await maker.images.read(piece)

    image = await maker.make_image(volume.end)
    lazy = attach(3, later=LaterImage(image.name, image.manifest, read, lazily=True))
    await lazy.start(ignore)
    await replayed(lazy, volume.end)
    assert lazy.faults is not None
    async with session(replace(lazy.server.sql_address, plain=True)) as connection:
        [(size,)] = await rows(connection, "select pg_relation_size('t') / 8192")
        assert lazy.faults.left >= int(str(size)) * 0.9
        away = True
        with pytest.raises(psycopg.errors.IoError, match="could not read block"):
            await rows(connection, "select sum(i) from t")
        with pytest.raises(BlobUnavailable):
            await lazy.faults.fill()
        assert lazy.faults.error.endswith("all storage nodes are away")
        away = False
        await eventually(lambda: not lazy.faults.error, seconds=30, every=0.05)
        assert await rows(connection, "select count(*) from t where i = 77777") == [(1,)]
        assert lazy.faults.left >= int(str(size)) * 0.8  # an index and a page need a few of them
    assert await fingerprint(lazy) == await fingerprint(writer)


def ignore(text: str) -> None:
    """Take PostgreSQL's log."""
