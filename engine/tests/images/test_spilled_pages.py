"""A page that was spilled comes back as the server last wrote it, and its copy goes once it is outdated."""

import asyncio
import os
from unittest.mock import AsyncMock

import pytest
from borealis_engine.instance.cache import spilled_pages
from borealis_engine.instance.cache.eviction import Eviction
from borealis_engine.instance.cache.fetching.page_admission import PageAdmission
from borealis_engine.instance.images.testing import ToyFiles
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.proto.pages import EXTENT_PAGES, PAGE

from .caches import FIRST, lay_out, needs_library

pytestmark = needs_library
NEW = "tables/5/new"
FAILS = """
try: read({!r}, {})
except OSError as error: print(errno.errorcode[error.errno])
"""


@pytest.fixture
async def cached(tmp_path):
    cached = await lay_out(tmp_path)
    async with cached.serve(), asyncio.timeout(120):
        yield cached


async def resume(process):
    process.stdin.write(b"\n")
    await process.stdout.readline()


async def test_changed_pages_of_old_and_new_files_leave_the_disk_and_come_back(cached):
    await cached.run(f"write({FIRST!r}, 1020, 7, 8); write({NEW!r}, 0, 8, 300)", on_both=True)
    await cached.evict()
    assert [(cached.path / path).stat().st_blocks for path in (FIRST, NEW)] == [0, 0]
    await cached.assert_complete()


async def test_a_file_that_is_deleted_while_open_keeps_its_pages_until_it_is_closed(cached):
    process = await cached.start(f"""
file = opened({NEW!r}); os.pwrite(file, b"x" * PAGE * 4, 0); pause()
os.unlink({NEW!r}); write({NEW!r}, 3, 7); pause()
assert os.pread(file, 4 * PAGE, 0) == b"x" * PAGE * 4 and read({NEW!r}, 0) == bytes(PAGE)
os.close(file); os.unlink({NEW!r}); print(flush=True)
""")
    await process.stdout.readline()
    await cached.evict()
    await resume(process)
    await cached.evict()
    await resume(process)
    assert await process.wait() == 0
    await eventually(lambda: len(list((cached.path / ".cache").iterdir())) == 1 + 7, seconds=60)
    assert not cached.store.blobs  # they are released before the links


@pytest.mark.parametrize(
    "replacement",
    [
        f"os.close(opened({NEW!r}, os.O_TRUNC))",
        f"os.truncate({NEW!r}, 0)",
        f"os.close(opened('tables/other')); os.rename('tables/other', {NEW!r})",
        f"os.unlink({NEW!r}, dir_fd=os.open('.', os.O_RDONLY))",
    ],
    ids=["O_TRUNC", "truncate", "rename", "a call that is not wrapped"],
)
async def test_the_pages_of_a_file_that_was_replaced_never_come_back(cached, replacement):
    await cached.run(f"write({NEW!r}, 0, 8, 4)", on_both=True)
    await cached.evict()
    await cached.run(f"{replacement}; os.ftruncate(opened({NEW!r}), 4 * PAGE)", on_both=True)
    await cached.assert_complete()
    async with cached.faults.files.lock:
        await cached.cache._tracking.survey(tracks=False)
        await cached.cache._eviction.collect()
    assert not cached.store.blobs


async def test_a_failed_upload_leaves_the_pages_on_the_disk(cached):
    await cached.run(f"write({FIRST!r}, 0, 7); read({FIRST!r}, 500)", on_both=True)
    cached.store.failure = BlobUnavailable("away")
    for _ in range(2):
        with pytest.raises(BlobUnavailable):
            await cached.evict()
    assert not cached.missing() & 1
    cached.store.failure = None
    await cached.evict()
    assert cached.missing() & 1
    await cached.assert_complete()


async def test_a_page_that_is_written_during_its_upload_stays(cached):
    await cached.run(f"write({NEW!r}, 0, 7, 2)", on_both=True)
    put = cached.store.put

    async def write_and_put(blob, **_):
        await cached.run(f"write({NEW!r}, 0, 8)", on_both=True)
        cached.faults.map.take_used(cached.file(NEW).inode, 0)
        return await put(blob)

    cached.store.put = write_and_put
    await cached.evict()
    assert cached.missing(NEW) == 0b10
    await cached.assert_complete()


async def test_a_slow_fetch_brings_no_page_that_was_written_and_spilled_meanwhile(cached):
    reader = cached.faults.sources.image.reader
    stored = reader._read
    arrives = asyncio.Event()

    async def read_late(piece):
        await arrives.wait()
        return await stored(piece)

    reader._read = read_late
    fetching = asyncio.create_task(cached.faults.fetch_pages(cached.file(), 0, 1))
    await cached.run(f"write({FIRST!r}, 0, 7)", on_both=True)
    await cached.evict()
    arrives.set()
    await fetching
    await cached.assert_complete()


async def test_a_fetch_leaves_out_the_neighbours_that_are_spilled(cached):
    await cached.run(f"for page in range(1, 400, 2): write({FIRST!r}, page, 7)", on_both=True)
    await cached.evict()
    await cached.faults.fetch_pages(cached.file(), 0, 1)
    assert cached.missing() & 0b111 == 0b010
    await cached.assert_complete()


async def test_blobs_are_encrypted_and_a_changed_one_gives_an_error(cached):
    secret = os.urandom(PAGE)
    await cached.run(f"os.write(opened({NEW!r}), {secret!r})")
    await cached.evict()
    [(name, blob)] = cached.store.blobs.items()
    assert not any(secret[at : at + 16] in blob for at in range(0, PAGE, 64))
    cached.store.blobs[name] = blob[:-1] + bytes([blob[-1] ^ 1])
    assert await cached.run(FAILS.format(NEW, 0)) == "EIO"


async def test_a_lost_blob_gives_an_error_and_stops_the_server(cached):
    await cached.run(f"write({FIRST!r}, 0, 7)")
    await cached.evict()
    cached.store.blobs.clear()
    assert await cached.run(FAILS.format(FIRST, 0)) == "EIO"
    await cached.is_halted.wait()
    assert cached.cache.has_lost_pages.is_set()


async def test_a_read_that_would_crash_the_only_copy_waits_for_the_storage_nodes(cached, monkeypatch):
    await cached.run(f"write({FIRST!r}, 0, 7)")
    await cached.evict()
    may_discard = AsyncMock(return_value=False)
    cached.faults.guard.watch(lambda: True, may_discard)
    monkeypatch.setattr(cached.faults.sources, "read", AsyncMock(side_effect=BlobUnavailable("away")))
    reading = asyncio.create_task(cached.run(f"print(read({FIRST!r}, 0)[0])"))
    await eventually(lambda: may_discard.await_count or reading.done(), seconds=60)
    monkeypatch.undo()
    assert (await reading, may_discard.called) == ("7", True)


async def test_outdated_copies_are_compacted(cached, monkeypatch):
    """Each round leaves one page of its blob live."""
    monkeypatch.setattr(spilled_pages, "LEAST_GARBAGE", 32)
    for first in range(8):
        await cached.run(f"os.pwrite(opened({NEW!r}), os.urandom((32 - {first}) * PAGE), {first} * PAGE)")
        await cached.evict()
    await eventually(lambda: cached.cache.usage.spilled < 3 * 32 * PAGE, seconds=60)
    assert cached.cache.usage.spilled == sum(map(len, cached.store.blobs.values()))


async def test_a_damaged_page_is_fetched_again_only_if_it_has_a_copy(cached):
    await cached.run(f"read({FIRST!r}, 0); write({FIRST!r}, 1, 7)", on_both=True)
    with (cached.path / FIRST).open("r+b") as file:
        file.write(b"damage")
    assert not await cached.cache.discard("tables/5/none", 0, 1)
    assert not await cached.cache.discard(FIRST, 1, 1)
    assert await cached.cache.discard(FIRST, 0, 1)
    await cached.assert_complete()


async def test_the_hand_passes_only_extents_that_have_pages_on_the_disk(cached, monkeypatch):
    size = 1 << 40
    with (cached.path / NEW).open("wb") as file:
        file.truncate(size)
    cached.faults.files.track(NEW, is_absent=True)
    await cached.run(f"write({NEW!r}, {size // PAGE - 1}, 7)")
    visited = set()
    find = Eviction._find_resident
    monkeypatch.setattr(Eviction, "_find_resident", lambda self, extent: visited.add(extent) or find(self, extent))
    await cached.evict()
    assert {number for file, number in visited if file is cached.file(NEW)} == {size // PAGE // EXTENT_PAGES - 1}
    assert cached.cache.usage.evicted_pages == 1


async def test_pages_that_the_agent_reads_from_the_disk_stay_there(cached):
    cached.cache.restrict_eviction(lambda path: range(PAGE + 1, 1030 * PAGE + 5) if path == NEW else None)
    await cached.run(f"write({NEW!r}, 0, 8, 1040)", on_both=True)
    await cached.evict()
    on_disk = (cached.path / NEW).read_bytes()
    assert [page for page in range(1040) if on_disk[page * PAGE]] == [0, 1, *range(1030, 1040)]
    await cached.assert_complete()


async def test_temporary_files_do_not_count_as_permanent(cached, monkeypatch):
    await cached.run(f"write({NEW!r}, 0, 8, 100); write('sort.tmp', 0, 9, 300)")
    await cached.evict()
    assert cached.cache.usage.permanent is None
    monkeypatch.setattr(ToyFiles, "rebases", False)
    assert cached.cache.usage.permanent == cached.cache.usage.spilled // 4 > 0


async def test_a_scan_of_spilled_pages_is_recognized_although_its_first_read_passes_the_disk(cached, monkeypatch):
    monkeypatch.setattr(PageAdmission, "admits", lambda self: False)
    await cached.run(f"write({NEW!r}, 0, 8, 512)")
    await cached.evict()
    await cached.run(f"for page in range(512): assert read({NEW!r}, page)[0] == 8")
    assert cached.cache.usage.misses < 16
