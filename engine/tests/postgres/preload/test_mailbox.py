"""Commits pass through shared memory: they need no walsender, and none returns before D covers it."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres import writer_rules
from borealis_engine.engines.postgres.log.logwriter import LogWriter
from borealis_engine.engines.postgres.preload import LIBRARY
from borealis_engine.engines.postgres.sql.session import SqlAddress, rows, session
from borealis_engine.engines.postgres.testing import MemorySink, MemoryVolume, place
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.engines.postgres.testing.wrong_layout import build_wrong_library
from borealis_engine.service.host.shared_lease import SharedLease
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume import fastpath

pytestmark = [
    pytest.mark.postgres,
    pytest.mark.long,
    pytest.mark.skipif(not LIBRARY.exists() or not fastpath.library(), reason="the libraries are not built here"),
]
WAITING = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'"
COUNT = "select count(*) from public.t"


@dataclass
class Promoted:
    """A writer with an empty table."""

    address: SqlAddress
    sink: MemorySink
    writer: LogWriter

    @contextmanager
    def without_walsender(self) -> Iterator[None]:
        os.kill(self.writer.backend, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.writer.backend, signal.SIGCONT)

    async def commit(self, *sizes: int, level: str = "on") -> None:
        async with session(self.address) as client:
            await client.execute(f"set synchronous_commit = {level}")
            for size in sizes:
                await client.execute(
                    f"insert into public.t select pg_logical_emit_message(true, '', repeat('x', {size}))"
                )

    async def shows(self, query: str, value: object) -> None:
        async with session(self.address) as client:

            async def is_shown() -> bool:
                return await rows(client, query) == [(value,)]

            await eventually(is_shown, query)


@pytest.fixture(scope="module")
def patient_library() -> Iterator[Path]:
    """A library whose commits stay in the mailbox however slow the test is, so a lost wake-up hangs."""
    with place(on_disk=True) as folder:
        yield build_wrong_library(folder, "PATIENCE_NS=600000000000")


@pytest.fixture
async def promoted(attach, volume: MemoryVolume, patient_library: Path, monkeypatch) -> AsyncIterator[Promoted]:
    monkeypatch.setattr(writer_rules, "LIBRARY", patient_library)
    replica = attach(1)
    await replica.start([].append, environment=SharedLease(replica.setup.run).environment)
    sink = await make_writer(replica.server, volume, Epoch(2))
    promoted = Promoted(replica.server.sql_address, sink, sink.writer)
    async with session(promoted.address) as client:
        await client.execute("create table public.t (lsn pg_lsn) with (autovacuum_enabled = false)")
    await eventually(lambda: promoted.writer._repeated[1] >= 10, "the walsender rests, and holds no lock")
    yield promoted
    await replica.server.stop()


async def test_commits_need_no_walsender_and_bring_the_same_wal(promoted: Promoted, monkeypatch) -> None:
    volume = promoted.sink.volume
    receiver = promoted.writer._receiver
    start = receiver.position
    streamed = bytearray()
    receive = receiver.receive_data

    def record(data: bytes) -> bytes:
        streamed.extend(wal := receive(data))
        return wal

    monkeypatch.setattr(receiver, "receive_data", record)
    await promoted.commit(1)  # the first row extends the table, which waits for the walsender after much WAL
    with promoted.without_walsender():
        commits = asyncio.gather(*(promoted.commit(*[1, 300, 9000, 300_000] * 5) for _ in range(4)))
        await eventually(commits.done, "the commits return")
        commits.result()
        assert volume.end - start > 4 << 20, "more than a segment"
        assert promoted.writer._reported <= receiver.position < volume.end
    await promoted.shows(f"select flush_lsn - '0/0' >= {volume.end} from pg_stat_get_wal_senders()", True)
    assert len(streamed) > 4 << 20
    assert volume.log[start - volume.start :].startswith(streamed)
    await promoted.shows("select pg_current_wal_flush_lsn() = flush_lsn from pg_stat_get_wal_senders()", True)
    assert volume.end == receiver.position


@pytest.mark.parametrize("level", ["on", "local"])
async def test_a_commit_returns_only_when_d_covers_its_last_byte(promoted: Promoted, monkeypatch, level) -> None:
    monkeypatch.setattr(promoted.writer._group_commit, "hold", lambda now: 0.0)
    volume = promoted.sink.volume
    commits = []
    promoted.sink.writer = None
    with promoted.without_walsender():
        for number, size in enumerate((1, 1, 9000, 200_000), 1):
            least = volume.end + size
            commit = asyncio.create_task(promoted.commit(size, level=level))
            await promoted.shows(WAITING, number)
            await eventually(lambda least=least: volume.end > least)
            commits.append((commit, volume.end))
        for number, (commit, end) in enumerate(commits):
            promoted.writer.note_durable(Lsn(end - 1))
            assert not (await asyncio.wait({commit}, timeout=0.2))[0]
            await promoted.shows(COUNT, number if level == "on" else len(commits))
            promoted.writer.note_durable(end)
            await eventually(commit.done, "the commit returns")
            commit.result()
    promoted.sink.writer = promoted.writer
    await promoted.commit(1)
    await promoted.shows(COUNT, len(commits) + 1)


async def test_the_walsender_ends_a_wait_that_was_cancelled(promoted: Promoted) -> None:
    promoted.sink.writer = None
    commit = asyncio.create_task(promoted.commit(1))
    await promoted.shows(WAITING, 1)
    await promoted.shows(WAITING.replace("count(*)", "pg_cancel_backend(pid)"), True)
    assert not (await asyncio.wait({commit}, timeout=0.5))[0]
    promoted.sink.writer = promoted.writer
    promoted.writer.note_durable(promoted.sink.volume.end)
    await eventually(commit.done, "the commit returns")
    commit.result()


async def test_the_walsender_stands_in_for_a_mailbox_that_cannot_be_opened(attach, volume, caplog) -> None:
    replica = attach(1)
    await replica.start([].append, environment=SharedLease(replica.setup.run).environment)
    (replica.setup.run / "mailbox-doorbell").unlink()
    await make_writer(replica.server, volume, Epoch(2))
    before = volume.durable
    async with session(replica.server.sql_address) as client:
        await client.execute("create table public.t ()")
    assert volume.durable > before
    assert "could not open the shared-memory commit path" in caplog.text
