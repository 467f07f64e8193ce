"""The list of hot pages: what a real writer has in its buffers."""

import asyncio
from collections.abc import Callable
from unittest.mock import AsyncMock

import pytest
from borealis_engine.contract.volume import Epoch
from borealis_engine.engines.postgres.sql import hot_pages
from borealis_engine.engines.postgres.sql.hot_pages import BufferWatch, keep_hot_pages, list_hot_pages
from borealis_engine.engines.postgres.sql.session import SqlAddress, rows, session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.testing.writer import make_writer
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.cache.fetching.hot_pages import parse_hot_pages


@pytest.mark.postgres
async def test_a_writer_lists_its_buffers_and_leaves_no_function_behind(
    attach: Callable[..., Replica], volume: MemoryVolume
) -> None:
    writer = attach(1)
    await writer.start(lambda text: None)
    await make_writer(writer.server, volume, Epoch(2))
    async with session(writer.server.sql_address) as connection:
        await connection.execute(
            "create table public.hot as select i, repeat('x', 900) from generate_series(1, 9600) i"
        )
        await connection.execute("vacuum public.hot")
        await connection.execute("select count(*) from public.hot")
        query = "select pg_relation_filepath('public.hot'), pg_relation_size('public.hot') / 8192"
        [(path, size)] = await rows(connection, query)
        found = {(file, extent): pages for file, extent, pages in parse_hot_pages(await list_hot_pages(connection))}
        assert await rows(connection, "select from pg_proc where proname = 'buffers'") == []
    last = int(str(size)) - 1
    assert found[str(path), last // 1024] >> last % 1024 & 1
    assert (f"{path}_vm", 0) in found


@pytest.mark.postgres
async def test_buffers_are_listed_again_only_when_they_have_other_pages(
    attach: Callable[..., Replica], volume: MemoryVolume
) -> None:
    writer = attach(1)
    await writer.start(lambda text: None)
    await make_writer(writer.server, volume, Epoch(2))
    watch = BufferWatch(writer.server.sql_address)
    assert await watch.list_if_changed()
    assert None in [await watch.list_if_changed() for _ in range(10)]
    async with session(writer.server.sql_address) as connection, asyncio.timeout(60):
        await connection.execute("create table public.hot as select 1")
        [(path,)] = await rows(connection, "select pg_relation_filepath('public.hot')")
        while f"{path} " not in (await watch.list_if_changed() or ""):  # noqa: ASYNC110 - the count follows late
            await asyncio.sleep(0.05)


async def test_a_server_that_does_not_answer_only_postpones_the_list(monkeypatch: pytest.MonkeyPatch) -> None:
    renew = AsyncMock()
    monkeypatch.setattr(hot_pages, "renew_hot_pages", renew)
    await keep_hot_pages(SqlAddress(sockets="/nowhere", port=1, major=15), volume=None)
    list_pages, _ = renew.await_args.args
    assert await list_pages() is None
