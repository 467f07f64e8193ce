"""With synchronous_commit = local, a commit releases its locks at once, and is acknowledged when it is durable."""

import asyncio
import os
import signal
import time
from contextlib import aclosing
from dataclasses import dataclass

import psycopg
import pytest
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres.preload import LIBRARY
from borealis_engine.engines.postgres.sql.active_sessions import observe_sessions
from borealis_engine.engines.postgres.sql.session import Session, rows, session
from borealis_engine.engines.postgres.testing import MemorySink
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.service.host.shared_lease import SharedLease
from borealis_engine.testing.waiting import eventually

pytestmark = [
    pytest.mark.postgres,
    pytest.mark.long,
    pytest.mark.skipif(not LIBRARY.exists(), reason="the library is not built here"),
]
UPDATE = "update t set n = n + 1"
WAITING = "from pg_stat_activity where wait_event = 'SyncRep'"
SILENCE_S = 0.4  # longer than a wait in the mailbox


@dataclass
class LocalCommitter:
    """A writer whose volume confirms only on request, and the session of a role that has `local`."""

    replica: Replica
    lease: SharedLease
    sink: MemorySink
    agent: Session
    user: Session

    def __post_init__(self):
        self.writer = self.sink.writer
        self.sink.writer = None

    async def hold(self, work):
        """Start `work`, and require that it waits for the volume."""
        task = asyncio.ensure_future(work)
        await eventually(lambda: rows(self.agent, f"select 1 {WAITING}"), "the session waits")
        await self.require_silence(task)
        return task

    async def require_silence(self, task):
        assert not (await asyncio.wait({task}, timeout=SILENCE_S))[0]

    async def release(self, task):
        def confirm():
            self.writer.note_durable(self.sink.volume.end)
            return task.done()

        await eventually(confirm, "the commit is acknowledged")
        return task.result()

    async def read_sum(self):
        return (await rows(self.agent, "select sum(n) from public.t"))[0][0]


@pytest.fixture
async def held(attach, volume):
    replica = attach(1)
    lease = SharedLease(replica.setup.run)
    await replica.start([].append, environment=lease.environment)
    sink = await make_writer(replica.server, volume, Epoch(2))
    address = {"host": replica.setup.place.addresses[0], "dbname": "postgres", "user": "u", "password": "p"}
    async with session(replica.server.sql_address) as agent:
        await agent.execute("create role u login password 'p'; alter role u set synchronous_commit = local")
        await agent.execute("create table public.t as select 0 n; grant all on public.t to u")
        async with await psycopg.AsyncConnection.connect(**address, autocommit=True) as user:
            yield LocalCommitter(replica, lease, sink, agent, user)
            await replica.server.stop()


@pytest.mark.core
async def test_each_way_to_commit_is_visible_at_once_and_acknowledged_when_durable(held):
    user = held.user
    notices = []
    user.add_notice_handler(lambda notice: notices.append(notice.message_primary))

    async def copy():
        async with user.cursor().copy("copy t from stdin") as stream:
            await stream.write_row((1,))

    async def pipeline():
        async with user.pipeline():  # the row arrives by Flush, before any Sync
            for statement in ("begin", UPDATE, "commit"):
                await user.execute(statement)
            notices.append(await (await user.execute("select 1")).fetchone())

    async def fail_afterwards():
        with pytest.raises(psycopg.errors.DivisionByZero):
            await user.execute(f"begin; {UPDATE}; commit; select 1 / 0")

    ways = [
        UPDATE,
        f"begin; savepoint s; {UPDATE}; commit and chain; rollback",
        f"do $$ begin {UPDATE}; commit; raise notice 'committed'; end $$",
        f"begin; {UPDATE}; commit; set synchronous_commit = off",
        f"begin; set local synchronous_commit = local; {UPDATE}; commit; reset synchronous_commit",
        pipeline,
        fail_afterwards,
        copy,
    ]
    for number, way in enumerate(ways, 1):
        heard = list(notices)
        commit = await held.hold(way() if callable(way) else user.execute(way))
        assert (await held.read_sum(), notices) == (number, heard), way
        assert await rows(held.agent, "select 1 from pg_locks where relation = 'public.t'::regclass") == [], way
        await held.release(commit)
    assert notices == ["committed", (1,)]


async def test_both_phases_of_a_prepared_transaction_wait(held):
    for end in ("commit", "rollback"):
        for statement in (f"begin; {UPDATE}; prepare transaction 'x'", f"{end} prepared 'x'"):
            await held.release(await held.hold(held.user.execute(statement)))
    assert await held.read_sum() == 1


async def test_a_waiting_acknowledgment_counts_as_load(held):
    commit = await held.hold(held.user.execute(UPDATE))
    async with aclosing(observe_sessions(held.replica.server.sql_address)) as samples:
        assert [each.wait for each in await anext(samples)] == ["IPC:SyncRep"]
    await held.release(commit)


@pytest.mark.parametrize("function", ["pg_cancel_backend", "pg_terminate_backend"])
async def test_an_interrupted_session_keeps_waiting(held, function):
    commit = await held.hold(held.user.execute(UPDATE))
    assert await rows(held.agent, f"select {function}(pid) {WAITING}") == [(True,)]
    await held.require_silence(commit)
    assert (await held.release(commit)).rowcount == 1


@pytest.mark.parametrize(("timeout", "end"), [("session", "commit"), ("in_transaction_session", "commit and chain")])
async def test_an_idle_timeout_begins_with_the_acknowledgment(held, timeout, end):
    async def has_ended():
        return not await rows(held.agent, "select 1 from pg_stat_activity where usename = 'u'")

    commit = await held.hold(held.user.execute(f"begin; set idle_{timeout}_timeout = '1s'; {UPDATE}; {end}"))
    assert not (await asyncio.wait({commit}, timeout=1))[0]
    released = time.monotonic()
    await held.release(commit)
    await eventually(has_ended, "the timeout ends the session")
    assert time.monotonic() - released >= 1
    await held.user.close()


@pytest.mark.parametrize("fault", ["lease", signal.SIGQUIT, signal.SIGKILL])
async def test_a_writer_that_ends_acknowledges_nothing(held, fault):
    commit = await held.hold(held.user.execute(UPDATE))
    if fault == "lease":
        held.lease.extend(time.monotonic())
    else:
        os.kill(held.replica.server._postmaster._child.pid, fault)
    await eventually(commit.done, "the session ends")
    assert isinstance(commit.exception(), psycopg.OperationalError)


async def test_an_immediate_shutdown_does_not_flush_a_buffered_acknowledgment(held):
    connection = held.user.pgconn
    connection.send_query(f"begin; {UPDATE}; commit; select pg_sleep(600)".encode())
    await eventually(lambda: rows(held.agent, "select 1 from pg_stat_activity where wait_event = 'PgSleep'"))
    os.kill(connection.backend_pid, signal.SIGQUIT)
    first = await asyncio.to_thread(connection.get_result)
    assert first.status == psycopg.pq.ExecStatus.FATAL_ERROR
    await held.user.close()


async def test_what_needs_no_durability_does_not_wait(held):
    async with asyncio.timeout(60):
        await held.user.execute("table t")
        await held.user.execute(f"begin; {UPDATE}; rollback")
        await held.user.execute(f"begin; set local synchronous_commit = off; {UPDATE}; commit")
        await held.user.execute("discard all")
        assert await rows(held.user, "show borealis.durable_local_commits") == [("on",)]
