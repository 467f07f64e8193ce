"""The list of hot pages: what a real writer has in its buffers, who makes it when, and how it is read."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest
from borealis_engine.contract.volume import Epoch
from borealis_engine.postgres import hot_pages
from borealis_engine.postgres.attached import Attached
from borealis_engine.postgres.hot_pages import keep_hot_pages, list_hot_pages, parse_hot_pages
from borealis_engine.postgres.sql import SqlAddress, rows, session
from borealis_engine.postgres.testing import MemoryVolume
from borealis_engine.postgres.testing.writer import make_writer

ADDRESS = SqlAddress(sockets="/nowhere", port=1, major=15)


@pytest.mark.postgres
async def test_a_writer_lists_its_buffers_and_leaves_no_function_behind(
    attach: Callable[..., Attached], volume: MemoryVolume
) -> None:
    writer = attach(1)
    await writer.start(lambda text: None)
    await make_writer(writer, volume, Epoch(2))
    async with session(writer.site.sql_address) as connection:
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


def test_a_list_names_groups_of_eight_pages_and_what_is_malformed_is_left_out() -> None:
    groups = "01".rjust(128, "0")
    last = "1".ljust(128, "0")
    text = f"base/5/16384 0 {groups};base/5/7_fsm.3 127 {last};../5/7 0 {groups};base/5/8 x {groups};base/5/9 1 011"
    assert list(parse_hot_pages(text)) == [("base/5/16384", 0, 0xFF), ("base/5/7_fsm.3", 127, 0xFF << 1016)]
    assert list(parse_hot_pages("")) == []
    assert list(parse_hot_pages(f"base/5/7 {1 << 64} {groups};base/5/7 {'9' * 5000} {groups}")) == []


@pytest.mark.parametrize("known", ["", "pages of the last writer"])
async def test_a_new_writer_does_not_soon_replace_what_the_last_one_knew(
    monkeypatch: pytest.MonkeyPatch, known: str
) -> None:
    told = list[str]()

    async def recall(volume: object) -> str:
        return known

    async def remember(volume: object, pages: str) -> None:
        told.append(pages)

    async def list_pages(connection: object) -> str:
        return "few pages"

    @asynccontextmanager
    async def connect(address: SqlAddress) -> AsyncIterator[None]:
        yield

    for name, value in {
        "recall_hot_pages": recall, "remember_hot_pages": remember, "list_hot_pages": list_pages, "session": connect,
        "FIRST_S": 0.01,
    }.items():  # fmt: skip
        monkeypatch.setattr(hot_pages, name, value)
    keeping = asyncio.create_task(keep_hot_pages(ADDRESS, volume=None))  # type: ignore[arg-type]
    await asyncio.sleep(0.2)
    assert not keeping.done()
    keeping.cancel()
    assert bool(told) is not bool(known)
