"""Replay's pages replace those of a running server. Each test is one way in which the two differ.

After each round, all pages leave the buffers and the disk, so the server reads those of the image wherever it may.
"""

import asyncio
import os
import subprocess
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.rebase_guard import is_image_requested
from borealis_engine.engines.postgres.sql.session import Session, rows, session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.disk import damage, rebasing
from borealis_engine.instance.agent.disk.rebasing import Rebasing
from borealis_engine.instance.agent.monitoring.counters import Counters
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache import page_cache
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.cache.fetching.page_faults import AWAITED_S
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.images.image_choice import ImageChoice
from borealis_engine.instance.sql_engine.setup import Purpose, ServerConfiguration
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.proto.pages import PAGE
from borealis_engine.volume.transport.tasks import stop_tasks

from .test_images import Attach, Maker, ignore, replayed, run, until

pytestmark = [
    pytest.mark.postgres,
    pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here"),
    pytest.mark.long,
]
PARAMETERS = {"shared_buffers": "1MB", "wal_level": "logical"}
SETUP = (
    "create extension amcheck",
    "create extension pg_visibility",
    "create extension pg_prewarm",
    "create table ballast with (fillfactor = 10) as select repeat('x', 500) from generate_series(1, 1000)",
    "create table t (i int primary key, j int)",
    "insert into t select i, 0 from generate_series(1, 5000) i",
)
# It claims to be immutable, for indexes. The call with the number `test.wait_at` waits for advisory lock 1
GATE = """
    create function gate(i int) returns int immutable language plpgsql as $$ begin
        if set_config('test.calls', (coalesce(current_setting('test.calls', true), '0')::int + 1)::text, false)
            = current_setting('test.wait_at', true) then perform pg_advisory_xact_lock_shared(1);
        end if;
        return i;
    end $$
"""
AT_GATE = "select count(*) = 1 from pg_locks where locktype = 'advisory' and not granted"
PAUSED = "select pg_get_wal_replay_pause_state() = 'paused'"
SUMS = "select count(*), sum(i), sum(j) from t"
NOT_VISIBLE = """
    select relname from pg_class c, lateral (select pg_check_visible(c.oid) union select pg_check_frozen(c.oid)) wrong
    where relkind in ('r', 't') and relpersistence = 'p'
"""


class Based:
    """A server that re-bases, round after round."""

    def __init__(self, replica: Replica, maker: Maker) -> None:
        self.replica = replica
        self.cache = replica.cache
        self.cache.faults.map.head.evicts = True  # as on a small disk
        self.looks = 0
        self.choice = ImageChoice(maker.images, None, lazily=True)
        self._rebasing = Rebasing(replica, self.cache, self, self.choice)
        self.round: asyncio.Task[None] | None = None

    async def observe_activity(self):
        activity = await self.replica.server.rebase_guard.observe_activity()
        self.looks += 1
        return activity

    async def begin(self) -> None:
        """Write all buffers, and begin a round."""
        await run(self.replica, "checkpoint")
        await self._empty_buffers()
        looks = self.looks
        self.round = asyncio.create_task(self._rebasing.make_round())
        await eventually(lambda: self.looks > looks)

    async def is_held(self) -> bool:
        """Return whether the round waits although there is a new image. Replace all pages that have a copy."""
        looks = self.looks
        await eventually(lambda: self.round.done() or self.looks > looks + 5)
        if self.round.done():
            self.round.result()
        await self._empty_buffers()
        for path in (self.replica.data / "base" / "5").glob("1[6-9][0-9][0-9][0-9]"):
            await self.cache.discard(str(path.relative_to(self.replica.data)), 0, path.stat().st_size // PAGE)
        return not self.round.done()

    async def _empty_buffers(self) -> None:
        await run(self.replica, "select pg_prewarm('ballast') from generate_series(1, 3)")

    async def aclose(self) -> None:
        await stop_tasks(*filter(None, [self.round]))
        self.choice.release()


class Scene:
    """A writer that re-bases, and the maker of images."""

    def __init__(self, volume: MemoryVolume, writer: Replica, maker: Maker, stack: AsyncExitStack) -> None:
        self.volume = volume
        self.writer = writer
        self.maker = maker
        self.stack = stack
        self.based = self.follow(writer)

    def follow(self, replica: Replica) -> Based:
        based = Based(replica, self.maker)
        self.stack.push_async_callback(based.aclose)
        return based

    async def connect(self) -> Session:
        return await self.stack.enter_async_context(session(self.writer.server.sql_address))

    async def make_image(self) -> None:
        await self.writer.server.rebase_guard.request_image()
        await self.maker.make_image(self.volume.end)

    async def offer_image(self) -> None:
        """Begin a round, and make an image. Tests check `was_held` last, so that wrong rows show first."""
        await self.based.begin()
        await self.make_image()
        self.was_held = await self.based.is_held()

    async def finish(self, based: Based | None = None) -> None:
        """Make images until the round ends, and replace the pages."""
        based = based or self.based

        async def has_ended() -> bool:
            await self.make_image()
            return bool((await asyncio.wait({based.round}, timeout=1))[0])

        await eventually(has_ended)
        await based.is_held()

    async def rebase(self) -> None:
        """Make a whole round, after which the server reads pages from the image."""
        await self.based.begin()
        await self.finish()


async def promote(replica: Replica, volume: MemoryVolume, epoch: Epoch) -> None:
    await make_writer(replica.server, volume, epoch)
    replica.records.learn_durable(volume.history, volume.durable)  # as from the election


async def check(binaries: Binaries, replica: Replica) -> None:
    address = replica.server.sql_address
    command = [binaries.path("pg_amcheck"), "--heapallindexed", "-h", address.sockets, "-U", SUPERUSER, "postgres"]
    done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, ""), done.stderr
    if await run(replica, "select pg_is_in_recovery()") == [(False,)]:
        assert await run(replica, NOT_VISIBLE) == []


@pytest.fixture
async def scene(
    folder: Path, attach: Attach, volume: MemoryVolume, binaries: Binaries, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Scene]:
    monkeypatch.setattr(rebasing, "LOOK_S", 0.02)
    monkeypatch.setattr(rebasing, "RESPITE", 0)
    monkeypatch.setattr(page_cache, "AWAITED_S", 0)
    writer = attach(1, parameters=PARAMETERS)
    standby = attach(2, configuration=ServerConfiguration(purpose=Purpose.IMAGES))
    await asyncio.gather(writer.start(ignore), standby.start(ignore))
    await promote(writer, volume, Epoch(2))
    await run(writer, *SETUP)
    async with session(writer.server.sql_address) as connection:
        await connection.execute(GATE.replace("gate", "public.gate"))
    async with AsyncExitStack() as stack:
        scene = Scene(volume, writer, Maker(standby, Capture(standby.data, folder / "spool", FILES)), stack)
        yield scene
        assert scene.writer.cache.usage.evicted_pages
        await check(binaries, scene.writer)


async def stop_at_gate(scene: Scene, statement: str, call: int) -> tuple[Session, asyncio.Task]:
    """Run a statement up to a call of `gate`. It goes on when the returned session unlocks."""
    keeper = await scene.connect()
    worker = await scene.connect()
    await keeper.execute("select pg_advisory_lock(1)")
    await worker.execute(f"set search_path = public; set test.wait_at = {call}")
    task = asyncio.create_task(worker.execute(statement))
    await until(keeper, AT_GATE)
    return keeper, task


async def test_a_cursor_does_not_see_the_later_rows_of_its_transaction(scene: Scene) -> None:
    """Replay gives each row the first command ID."""
    client = await scene.connect()
    await client.execute("begin; insert into public.t values (0, 0); declare c cursor for select i from public.t")
    await client.execute("insert into public.t select i, 0 from generate_series(5001, 9000) i")
    await scene.offer_image()
    assert await rows(client, "select count(*) from public.t") == [(9001,)]
    assert len(await rows(client, "fetch all from c")) == 5001
    assert await rows(client, "select count(*) from public.t where cmin::text <> '0'") == [(4000,)]
    await client.execute("commit")
    assert scene.was_held
    await scene.finish()
    assert await run(scene.writer, "select count(*) from t") == [(9001,)]
    later_commands = "select count(*) from t where cmin::text <> '0'"
    await scene.rebase()
    assert await run(scene.writer, later_commands) == [(0,)], "the pages are those of replay"


async def test_an_upsert_keeps_its_speculative_token(scene: Scene) -> None:
    await run(
        scene.writer,
        "create table u (i int, j int)",
        "insert into u select i, 0 from generate_series(1, 1000) i",
        "create unique index on u (gate(i))",
    )
    upsert = "insert into u values (0, 1) on conflict (gate(i)) do update set j = u.j + 1"
    keeper, task = await stop_at_gate(scene, upsert, call=2)
    await run(scene.writer, upsert)
    await scene.offer_image()
    await keeper.execute("select pg_advisory_unlock(1)")
    await task
    assert scene.was_held
    await scene.finish()
    assert await run(scene.writer, "select j from u where i = 0") == [(2,)]


async def test_a_round_waits_for_vacuum_which_has_no_transaction_id(scene: Scene) -> None:
    """Its cycle ID in the pages that split meanwhile is not logged."""
    await run(scene.writer, "alter table t set (autovacuum_enabled = off)", "delete from t where i % 2 = 0")
    worker = await scene.connect()
    await worker.execute("set vacuum_cost_delay = 100; set vacuum_cost_limit = 1")
    vacuum = asyncio.create_task(worker.execute("vacuum public.t"))
    await until(
        await scene.connect(), "select count(*) = 1 from pg_stat_progress_vacuum where relid = 'public.t'::regclass"
    )
    await run(scene.writer, "insert into t select -i, 0 from generate_series(1, 2000) i")
    await scene.offer_image()
    await run(scene.writer, f"select pg_cancel_backend({worker.info.backend_pid})")
    with pytest.raises(psycopg.errors.QueryCanceled):
        await vacuum
    assert scene.was_held
    await run(scene.writer, "vacuum (freeze) t")
    await scene.finish()
    await scene.rebase()
    assert await run(scene.writer, "set enable_seqscan = off", "select count(i) from t") == [(4500,)]


INDEXES = {  # the indexed expression, and a condition that the index answers
    "gin": ("(array[gate(i)])", "array[gate(i)] @> array[4321]"),
    "gist": ("(int4range(gate(i), 9999))", "int4range(gate(i), 9999) = int4range(4321, 9999)"),
    "spgist": ("(gate(i)::text)", "gate(i)::text = '4321'"),
    "hash": ("(gate(i))", "gate(i) = 4321"),
    "brin": ("(gate(i))", "gate(i) = 4321"),
}


async def test_index_builds_log_their_pages_only_at_the_end(scene: Scene) -> None:
    for method, (expression, condition) in INDEXES.items():
        keeper, task = await stop_at_gate(scene, f"create index built on t using {method} ({expression})", call=4900)
        await scene.offer_image()
        await keeper.execute("select pg_advisory_unlock(1)")
        await task
        assert scene.was_held
        await scene.finish()
        await scene.rebase()
        query = f"select i from t where {condition}"
        assert "built" in str(await run(scene.writer, "set enable_seqscan = off", f"explain {query}"))
        assert await run(scene.writer, "set enable_seqscan = off", query) == [(4321,)]
        await run(scene.writer, "drop index built")


async def test_sequences_skip_no_value(scene: Scene) -> None:
    """The WAL is 32 values ahead."""
    await run(scene.writer, "create sequence s")
    for value in (1, 2, 3):
        assert await run(scene.writer, "select nextval('s')") == [(value,)]
        await scene.rebase()


async def test_unlogged_and_temporary_relations_keep_their_rows(scene: Scene) -> None:
    client = await scene.connect()
    await scene.rebase()
    await run(scene.writer, "alter table t set unlogged", "update t set j = 1")
    await client.execute("set temp_buffers = '800kB'; create temporary table p as select generate_series(1, 90000) i")
    for _ in range(2):
        await scene.rebase()
        assert await run(scene.writer, SUMS) == [(5000, 12502500, 5000)]
        assert await rows(client, "select count(*) from p") == [(90000,)]
    await run(scene.writer, "alter table t set logged")
    await scene.rebase()
    assert await run(scene.writer, SUMS) == [(5000, 12502500, 5000)]


async def test_truncated_pages_do_not_come_back(scene: Scene) -> None:
    """The table shrinks and grows again after the image, and before the round takes it."""
    await scene.rebase()
    await run(scene.writer, "update t set j = 1")
    await scene.based.begin()
    scene.maker.images.takes.clear()
    making = asyncio.create_task(scene.make_image())
    await until(await scene.stack.enter_async_context(session(scene.maker.replica.server.sql_address)), PAUSED)
    size = "select pg_relation_size('t')"
    before = await run(scene.writer, size)
    await run(scene.writer, "delete from t where i > 1000", "vacuum t", "update t set j = 2", "vacuum t")
    assert await run(scene.writer, size) < before
    await run(scene.writer, "insert into t select i, 3 from generate_series(1001, 9000) i")
    scene.maker.images.takes.set()
    await making
    await scene.finish()
    assert await run(scene.writer, SUMS) == [(9000, 40504500, 26000)]
    await run(scene.writer, "truncate t", "insert into t select i, 4 from generate_series(1, 1000) i")
    await scene.rebase()
    assert await run(scene.writer, SUMS) == [(1000, 500500, 4000)]


async def test_a_prepared_transaction_holds_no_round(scene: Scene) -> None:
    await run(scene.writer, "begin; update t set j = 1; update t set j = j + 1; prepare transaction 'p'")
    await scene.rebase()
    assert await run(scene.writer, SUMS) == [(5000, 12502500, 0)]
    await run(scene.writer, "commit prepared 'p'")
    assert await run(scene.writer, SUMS) == [(5000, 12502500, 10000)]


async def test_an_image_that_begins_before_the_cut_is_not_used(scene: Scene) -> None:
    await scene.make_image()
    await run(scene.writer, "update t set j = 1")
    await scene.based.begin()
    assert not (await asyncio.wait({scene.based.round}, timeout=20 * rebasing.LOOK_S))[0]
    await scene.finish()
    assert await run(scene.writer, SUMS) == [(5000, 12502500, 5000)]


async def test_a_reader_waits_for_the_end_of_the_image_and_is_promoted_during_a_round(
    scene: Scene, attach: Attach, volume: MemoryVolume, binaries: Binaries
) -> None:
    replica = attach(3, parameters=PARAMETERS)
    await replica.start(ignore)
    reader = scene.follow(replica)
    await replayed(replica, volume.end)
    await run(replica, "select pg_wal_replay_pause()")
    await reader.begin()
    await run(scene.writer, "delete from t where i > 2500", "vacuum t", "update t set j = 1")
    await scene.make_image()
    was_held = await reader.is_held()
    assert await run(replica, SUMS) == [(5000, 12502500, 0)]
    assert was_held
    await run(replica, "select pg_wal_replay_resume()")
    await scene.finish(reader)
    await replayed(replica, volume.end)
    assert await run(replica, SUMS) == [(2500, 3126250, 2500)]
    await check(binaries, replica)

    await run(scene.writer, "update t set j = 2")
    await replayed(replica, volume.end)
    await reader.begin()
    await scene.writer.stop()
    await promote(replica, volume, Epoch(3))
    scene.writer = replica
    client = await scene.connect()
    await client.execute("begin; insert into public.t values (0, 0); declare c cursor for select i from public.t")
    await client.execute("insert into public.t select i, 0 from generate_series(5001, 9000) i")
    await scene.finish(reader)
    assert len(await rows(client, "fetch all from c")) == 2501
    await client.execute("rollback")
    assert await run(replica, SUMS) == [(2500, 3126250, 5000)]


async def test_an_image_of_another_history_is_not_used(scene: Scene) -> None:
    """The writer has been fenced, and does not know it yet."""
    await scene.based.begin()
    images = scene.maker.images.images
    point = scene.maker.point
    scene.maker.point = lambda redo, end: replace(point(redo, end), epoch=Epoch(3))
    await scene.make_image()
    assert images[-1].epoch == 3
    assert not (await asyncio.wait({scene.based.round}, timeout=20 * rebasing.LOOK_S))[0]
    scene.maker.point = point
    await scene.finish()


async def test_the_materializer_sees_a_request_until_it_has_made_the_image(scene: Scene, volume: MemoryVolume) -> None:
    standby = await scene.stack.enter_async_context(session(scene.maker.replica.server.sql_address))
    await scene.based.begin()
    await scene.maker.replica.server.rebase_guard.request_image()
    assert not await is_image_requested(standby)
    await scene.writer.server.rebase_guard.request_image()
    await replayed(scene.maker.replica, Lsn(volume.end))
    assert await is_image_requested(standby)
    await scene.maker.make_image(volume.end)
    assert not await is_image_requested(standby)
    await scene.finish()


async def test_a_damaged_page_with_a_copy_is_replaced_without_a_restart(
    scene: Scene, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(damage, "LOOK_S", 0.02)
    writer = scene.writer
    await run(writer, "vacuum (freeze) t")
    await scene.rebase()
    monkeypatch.setattr(page_cache, "AWAITED_S", AWAITED_S)  # a page that was just fetched stays for so long
    [(path,)] = await run(writer, "select pg_relation_filepath('t')")
    await run(writer, "select pg_prewarm('t', 'read')")
    with (writer.data / path).open("r+b", buffering=0) as file:
        assert any(os.pread(file.fileno(), PAGE, 3 * PAGE))
        os.pwrite(file.fileno(), b"?", 4 * PAGE - 20)
    with pytest.raises(psycopg.errors.DataCorrupted):
        await run(writer, SUMS)

    counters = Counters()
    repair = damage.DamageRepair(folder, counters, lambda: None)
    scene.stack.push_async_callback(stop_tasks, asyncio.create_task(repair.watch(writer)))

    async def is_repaired() -> bool:
        with suppress(psycopg.errors.DataCorrupted):
            return await run(writer, SUMS) == [(5000, 12502500, 0)]
        return False

    await eventually(is_repaired, every=0.5)
    assert (counters.damaged_pages, repair.fault, writer.records.gone) == (1, "", "")


async def test_a_walsender_whose_consumer_stalls_holds_no_round(scene: Scene, binaries: Binaries) -> None:
    """It stays in the transaction in which it sends the changes."""
    await run(scene.writer, "select pg_create_logical_replication_slot('s', 'test_decoding')")
    await run(scene.writer, "insert into t select i, 0 from generate_series(5001, 50000) i")
    place = ("-h", scene.writer.server.sql_address.sockets, "-U", SUPERUSER, "-d", "postgres")
    command = (binaries.path("pg_recvlogical"), *place, "--slot=s", "--start", "--file=-")
    with subprocess.Popen(command, stdout=subprocess.PIPE) as consumer:  # noqa: ASYNC220 (nothing reads its output)
        try:
            stalled = """
                select count(*) = 1 from pg_stat_activity join pg_locks using (pid)
                where wait_event = 'WalSenderWriteData' and locktype = 'virtualxid'
            """
            await until(await scene.connect(), stalled)
            await scene.rebase()
        finally:
            consumer.kill()
