"""A fetch fails for lack of room only if eviction has not made enough."""

import asyncio
import errno
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from borealis_engine.images.lazy import page_eviction
from borealis_engine.images.lazy.page_eviction import FOR_PAGES, PATIENCE_S, PageEviction


async def test_a_fetch_takes_the_room_that_a_slow_eviction_has_made(monkeypatch: pytest.MonkeyPatch) -> None:
    now = room = freed = 0.0

    async def evict(path: str, extent: int) -> int:
        nonlocal now, room
        now, room = now + 2 * PATIENCE_S, room + freed
        return 1

    eviction = PageEviction(Mock(extents=[("file", 0)], evict=evict), Mock(), Mock(), Mock())
    monkeypatch.setattr(page_eviction, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(eviction, "_find_free", lambda: room)
    with pytest.raises(OSError, match="disk is full"):
        await eviction.await_space()
    freed = FOR_PAGES
    await eviction.await_space()


async def test_pages_that_came_after_a_fruitless_search_are_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    """A scan fills the disk between two checks. The server stops only once written pages fill it."""
    room, fetched, searches = 0.75, 0, asyncio.Queue()

    async def evict(path: str, extent: int) -> int:
        nonlocal room, fetched
        evicted, fetched, room = fetched, 0, 0.75 if fetched else room
        searches.put_nowait(evicted)
        return evicted

    halt = AsyncMock()
    eviction = PageEviction(Mock(extents=[("file", 0)], evict=evict), Mock(), Mock(), halt)
    monkeypatch.setattr(eviction, "_find_free", lambda: room)
    monkeypatch.setattr(eviction, "_find_spare", lambda: room)
    async with asyncio.timeout(5):
        running = asyncio.create_task(eviction.run())
        assert [await searches.get() for _ in range(3)] == [0, 0, 0]
        room, fetched = 0.25, 100
        while await searches.get() != 100:
            pass
        halt.assert_not_awaited()
        room = 0.25
        await running
    halt.assert_awaited_once()


@pytest.mark.parametrize(("busy_s", "gain", "fails"), [(0, 0.01, False), (5, 1, False), (600, 1, True)])
async def test_a_fetch_waits_for_an_eviction_that_is_slow_or_held_up_for_some_time(monkeypatch, busy_s, gain, fails):
    now = room = 0.0

    async def evict(path, extent):
        nonlocal now, room
        now += PATIENCE_S / 2
        if now < busy_s:
            raise OSError(errno.EBUSY, "a call takes long")
        room += gain
        return 1

    eviction = PageEviction(Mock(extents=[("file", 0)], evict=evict), Mock(), Mock(), Mock())
    monkeypatch.setattr(page_eviction, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(eviction, "_find_free", lambda: room)
    with pytest.raises(OSError, match="disk is full") if fails else nullcontext():
        await eviction.await_space()
    assert (room >= FOR_PAGES) != fails
