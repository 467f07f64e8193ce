"""The map of the cache lists only the extents that have pages on the disk. The others still count as missing."""

import asyncio
import errno
import os

import pytest
from borealis_engine.instance.cache.fetching import page_faults
from borealis_engine.instance.cache.fetching.missing_pages import ALL, FOLDER, MissingPages
from borealis_engine.instance.cache.fetching.tracked_files import TrackedFiles
from borealis_engine.instance.images.testing import TOY
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.proto.pages import EXTENT, EXTENT_PAGES, PAGE

from tests.suites import FULL

from .caches import lay_out, needs_library

pytestmark = needs_library
TIB = 1 << 40
LARGE = "tables/5/large"
# Each process has its own pairs of pages. One pair crosses the border between two extents
RACE = f"""
import random
chance, file, known = random.Random(LANE), opened({LARGE!r}), {{}}
for turn in range(1, {20_000 if FULL else 500}):
    page = chance.choice([1500, 2047, 2600, 3500]) + 2 * LANE
    if chance.random() < 0.5:
        known[page] = turn.to_bytes(8) * (PAGE // 4)
        os.pwrite(file, known[page], page * PAGE)
    else:
        assert os.pread(file, 2 * PAGE, page * PAGE) == known.get(page, bytes([7]) * 2 * PAGE), (turn, page)
    time.sleep(chance.random() / 200)
"""


@pytest.fixture
async def cached(tmp_path, monkeypatch):
    """Return a directory with a file of four extents, of which three are omitted."""
    monkeypatch.setattr(page_faults, "AWAITED_S", 0.001)
    cached = await lay_out(tmp_path)
    listed = cached.faults.map.head.extents
    async with cached.serve(), asyncio.timeout(600):
        await cached.run(f"write({LARGE!r}, 0, 7, {4 * EXTENT_PAGES})", on_both=True)
        await cached.evict()
        assert cached.faults.map.head.extents == listed + 1
        yield cached


def test_a_terabyte_that_is_missing_takes_no_space_in_the_map(tmp_path):
    (tmp_path / "table").touch()
    os.truncate(tmp_path / "table", TIB + PAGE)
    files = TrackedFiles(MissingPages.create(tmp_path, TOY, sockets=tmp_path))
    size = (tmp_path / FOLDER / "map").stat().st_size
    file = files.track("table", is_absent=True)
    assert (tmp_path / FOLDER / "map").stat().st_size == size
    assert files.map.left == TIB // PAGE + 1
    last = TIB // EXTENT
    assert [files.missing(file, number) for number in (0, 1, last - 1, last, last + 1)] == [ALL, ALL, ALL, 1, 0]
    files.forget([file])
    assert (files.map.left, files.map.head.extents) == (0, 0)


async def test_scans_use_the_same_places_again(cached):
    head = cached.faults.map.head
    before = (head.extents, head.places)

    async def is_as_before():
        await cached.evict()
        return (head.extents, head.places) == before

    for _ in range(2):
        await cached.assert_complete()
        await eventually(is_as_before)


@pytest.mark.parametrize(
    ("change", "fetches"),
    [
        (f"write({LARGE!r}, 1020, 9, 1030)", False),
        (f"os.truncate({LARGE!r}, 1500 * PAGE); os.truncate({LARGE!r}, 4000 * PAGE)", False),
        (f"os.pwrite(opened({LARGE!r}), b'part', 2048 * PAGE - 2)", True),
    ],
    ids=["whole pages", "truncation", "parts of pages"],
)
@pytest.mark.sampled
async def test_a_change_in_omitted_extents_keeps_their_other_pages(cached, change, fetches):
    blobs = cached.store.blobs
    cached.store.blobs = blobs if fetches else {}
    await cached.run(change, on_both=True)
    cached.store.blobs = blobs
    await cached.assert_complete()


@pytest.mark.long
@pytest.mark.core
async def test_no_write_is_lost_while_its_extent_is_being_omitted(cached):
    head = cached.faults.map.head
    racing = asyncio.gather(*(cached.run(f"LANE = {lane}{RACE}") for lane in range(2)))
    omissions = 0
    while not racing.done():
        listed = head.extents
        try:
            await cached.evict()
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
        omissions += head.extents < listed
    await racing
    assert omissions
