"""A promotion proves that the preloaded library reads the right places of PostgreSQL's memory, or it fails."""

import asyncio
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import AsyncMock

import psycopg
import pytest
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres import writer_rules
from borealis_engine.engines.postgres.binaries import Binaries, find_binaries
from borealis_engine.engines.postgres.initdb import make_image
from borealis_engine.engines.postgres.preload import LIBRARY
from borealis_engine.engines.postgres.sql.session import rows, session
from borealis_engine.engines.postgres.testing import MemorySink, MemoryVolume, place
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.engines.postgres.testing.wrong_layout import build_wrong_library
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.service.host.account import choose_account
from borealis_engine.service.host.errors import WritingUnsafe
from borealis_engine.service.host.shared_lease import SharedLease
from borealis_engine.testing.programs import find_programs
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.proto.image import Image

pytestmark = [pytest.mark.postgres, pytest.mark.skipif(not LIBRARY.exists(), reason="the library is not built here")]
Attach = Callable[..., Replica]
INSTALLED = pytest.mark.parametrize("binaries", ["installed"], indirect=True)
DEADLINE_S = 60.0
WRONG = {
    "CONFIRMED_AT=4": "the volume's confirmation",  # two pointers: the library would hold back no commit
    "CONFIRMED_AT=5": "the volume's confirmation",  # one word off
    "CONFIRMED_AT=9": "the volume's confirmation",
    "WAITING=2": "a waiting commit",
    "LOCAL_FLUSH=2": "a local commit",
    "SOCKET_AT=1": "a client's socket",
}


@pytest.fixture(scope="module", params=["installed", pytest.param("postgresql-18", marks=pytest.mark.long)])
def binaries(request: pytest.FixtureRequest) -> Binaries:
    return find_binaries(os.environ if request.param == "installed" else {"PG_BIN": str(find_programs(request.param))})


@pytest.fixture(scope="module")
def image(binaries: Binaries) -> Iterator[Image]:
    with place() as folder:
        yield make_image(binaries, folder / "scratch", choose_account())


async def start(attach: Attach, log: list[str], number: int = 1) -> Replica:
    replica = attach(number)
    lease = SharedLease(replica.setup.run)
    await replica.start(log.append, environment=lease.environment)
    assert lease.heeded
    return replica


async def cancel_a_users_commit(replica: Replica, sink: MemorySink, *, by_tcp: bool = True) -> None:
    """Cancel a commit that the volume does not confirm, and require that nobody sees it. Then stop PostgreSQL."""
    place = replica.setup.place
    async with session(replica.server.sql_address) as agent:
        await agent.execute(
            "create role u login password 'p'; create table public.t(i int); grant all on public.t to u"
        )
        sink.writer = None
        address = {"host": place.addresses[0] if by_tcp else place.sockets, "dbname": "postgres", "user": "u"}
        async with await psycopg.AsyncConnection.connect(**address, password="p", autocommit=True) as user:
            commit = asyncio.create_task(user.execute("insert into t values (1)"))
            cancel = "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'"
            async with asyncio.timeout(DEADLINE_S):
                while not await rows(agent, cancel):
                    await asyncio.wait({commit}, timeout=0.01)
            await asyncio.wait({commit}, timeout=0.5)
            assert not commit.done()
            assert await rows(agent, "table public.t") == []
            await replica.server.stop()
            with pytest.raises(psycopg.OperationalError):
                await commit


async def test_the_proof_passes_quietly_and_a_cancelled_commit_then_waits(attach: Attach, volume: MemoryVolume) -> None:
    log: list[str] = []
    replica = await start(attach, log)
    sink = await make_writer(replica.server, volume, Epoch(2))
    await cancel_a_users_commit(replica, sink)
    assert "canceling wait" not in "".join(log)


@INSTALLED
async def test_the_proof_passes_although_the_database_logs_no_warnings(attach: Attach, volume: MemoryVolume) -> None:
    first = await start(attach, [])
    await make_writer(first.server, volume, Epoch(2))
    async with session(first.server.sql_address) as agent:
        await agent.execute("alter database postgres set log_min_messages = error")
    await first.stop()
    second = await start(attach, [], 2)
    await make_writer(second.server, volume, Epoch(3))
    assert second.server.promotion.rules._table.proven


@INSTALLED
@pytest.mark.long
@pytest.mark.parametrize("assumption", WRONG)
async def test_a_wrong_offset_fails_the_promotion_with_cause_and_remedy(
    attach: Attach, volume: MemoryVolume, folder: Path, monkeypatch: pytest.MonkeyPatch, assumption: str
) -> None:
    monkeypatch.setattr(writer_rules, "LIBRARY", build_wrong_library(folder, assumption))
    replica = await start(attach, [])
    with pytest.raises(WritingUnsafe, match=f"cannot find {WRONG[assumption]} in .* use the PostgreSQL of"):
        await make_writer(replica.server, volume, Epoch(2))


@INSTALLED
@pytest.mark.long
async def test_before_the_proof_a_cancelled_commit_waits_whatever_the_layout(
    attach: Attach, volume: MemoryVolume, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer_rules, "LIBRARY", build_wrong_library(folder, "WAITING=2"))
    replica = await start(attach, [])
    for step in ("prove_waiting", "prove_confirmation"):  # the promotion stops short of the proof
        monkeypatch.setattr(writer_rules.WriterRules, step, AsyncMock())
    await cancel_a_users_commit(replica, await make_writer(replica.server, volume, Epoch(2)))


@INSTALLED
async def test_before_the_proof_a_cancelled_commit_waits_also_without_a_remote_client(
    attach: Attach, volume: MemoryVolume, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A session on the unix socket stands in for a background worker, such as that of a subscription."""
    replica = await start(attach, [])
    monkeypatch.setattr(writer_rules.WriterRules, "prove_confirmation", AsyncMock())
    await cancel_a_users_commit(replica, await make_writer(replica.server, volume, Epoch(2)), by_tcp=False)


@INSTALLED
@pytest.mark.long
async def test_an_index_build_logs_compressed_pages(attach: Attach, volume: MemoryVolume) -> None:
    replica = await start(attach, [])
    await make_writer(replica.server, volume, Epoch(2))
    async with session(replica.server.sql_address) as agent:
        await agent.execute("create table public.t as select repeat('x', 80) || generate_series(1, 20000) words")
        before = volume.end
        await agent.execute("create index i on public.t (words)")
        [(size,)] = await rows(agent, "select pg_relation_size('public.i')")
    assert 0 < volume.end - before < size / 2


@INSTALLED
async def test_the_postmaster_ends_without_a_crash(attach: Attach) -> None:
    """It logs its last line after it has unmapped the shared memory."""
    replica = await start(attach, [])
    postmaster = replica.server._postmaster._child
    await replica.server.stop(DEADLINE_S)
    assert postmaster.wait() == 0


@pytest.mark.slow
async def test_a_load_that_waits_for_the_volume_blocks_no_query_and_can_be_cancelled(
    attach: Attach, volume: MemoryVolume
) -> None:
    """A query writes WAL too: with data checksums, it logs each page on which it first sets a hint bit."""
    replica = await start(attach, [])
    sink = await make_writer(replica.server, volume, Epoch(2))
    async with session(replica.server.sql_address) as loader, session(replica.server.sql_address) as other:
        await loader.execute("create table public.wide (words text)")
        await loader.execute("create table public.unread as select generate_series(1, 50000)")
        await loader.execute("checkpoint")
        ends = []
        end = "select pg_current_wal_insert_lsn() - flush_lsn from pg_stat_get_wal_senders()"

        async def is_held() -> bool:
            ends.extend(await rows(other, end))
            return 1 << 19 < ends[-1][0] < 4 << 20 and ends[-3:] == [ends[-1]] * 3

        assert not await is_held()
        sink.writer = None
        fill = "insert into public.wide select repeat('x', 1000) from generate_series(1, 150000)"
        load = asyncio.create_task(loader.execute(fill))
        await eventually(is_held, every=0.1)
        query = asyncio.create_task(rows(other, "select count(*) from public.unread"))
        try:
            await eventually(query.done, "the query has ended", seconds=10)
            assert (query.result(), load.done()) == ([(50000,)], False)
            await loader.cancel_safe()
            await eventually(load.done, "the load is cancelled")
            assert isinstance(load.exception(), psycopg.errors.QueryCanceled)
        finally:
            await replica.server.stop()
            await asyncio.gather(load, query, return_exceptions=True)
