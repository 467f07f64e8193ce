"""An image of a directory with missing and spilled pages has no hole, and copies only what was written."""

import asyncio
import os
import struct

import pytest
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.changed_files import ChangedFiles
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.testing import TOY, MemorySpill
from borealis_engine.service.host.errors import CaptureFailed

from .caches import FIRST, POINT, lay_out, needs_library, publish

pytestmark = needs_library
WRITE = f"write({FIRST!r}, 1, 7)"


@pytest.fixture
async def cached(tmp_path):
    return await lay_out(tmp_path)


def begin(cached, *, marks=True):
    """Return a capture, and the pages that it reads."""
    notes = WriteNotes(cached.path.with_name("notes"))
    cached.variables = dict(notes.environment) if marks else {}
    lazy = cached.directory.lazy_files()
    read = lazy.read
    counts = []
    lazy.read = lambda path, extent, pages: counts.append(pages.bit_count()) or read(path, extent, pages)
    return Capture(
        cached.path, cached.path.with_name("spool"), TOY, base=cached.directory.tree, notes=notes, lazy=lazy
    ), counts


async def assert_captured(cached, capture):
    image = await publish(capture, cached.images)
    assert await compare(image.manifest, cached.complete, TOY, image.read) == ()
    return image


def overflow_marks(cached):
    with cached.path.with_name("notes").open("r+b") as table:
        os.pwrite(table.fileno(), struct.pack("=Q", 1), 24)  # `full` of preload/write_notes.c


@pytest.mark.parametrize(("marks", "spills", "copied"), [(True, False, 1), (True, True, 1), (False, True, 9)])
async def test_what_was_written_is_copied_wherever_it_is_and_nothing_comes_to_the_disk(cached, marks, spills, copied):
    capture, counts = begin(cached, marks=marks)
    await cached.run(WRITE, on_both=True)
    if spills:
        await cached.evict()
        assert cached.missing() >> 1 & 1
    await cached.faults.fetch_pages(cached.file("tables/5/1"), 0, 1)
    left = cached.faults.left
    await assert_captured(cached, capture)
    assert (sum(counts), cached.faults.left) == (copied, left)


async def test_a_file_that_is_renamed_over_another_one_is_copied_whole(cached):
    capture, _ = begin(cached)
    await cached.run(f"os.rename('tables/5/1', 'away'); os.rename({FIRST!r}, 'tables/5/1')", on_both=True)
    await assert_captured(cached, capture)
    await cached.run("os.rename('away', 'tables/5/1')", on_both=True)
    await assert_captured(cached, capture)


async def test_a_comparison_reads_spilled_pages(cached):
    await cached.run(WRITE)
    await cached.evict()
    image = cached.directory.image
    found = await compare(image.manifest, cached.path, TOY, image.read, lazy=cached.directory.lazy_files())
    assert found == (f"{FIRST}: pages from 1 on differ",)


async def test_a_write_into_a_tracked_file_fails_the_capture(cached):
    capture, _ = begin(cached)
    await cached.run(WRITE)
    loop = asyncio.get_running_loop()
    read = capture._lazy.read

    def write_and_read(*arguments):
        asyncio.run_coroutine_threadsafe(cached.run(f"write({FIRST!r}, 2, 7)"), loop).result()
        return read(*arguments)

    capture._lazy.read = write_and_read
    with pytest.raises(CaptureFailed, match="changed while"):
        await publish(capture, cached.images)


async def test_an_eviction_is_no_change_of_a_file_that_was_whole(cached):
    await cached.faults.fill()
    await cached.faults.leave_image()
    capture, counts = begin(cached)
    await cached.run(WRITE, on_both=True)
    await cached.evict()
    await assert_captured(cached, capture)
    assert sum(counts) == 1


async def test_the_times_of_files_count_once_all_pages_are_there(cached):
    capture, counts = begin(cached)
    await cached.run("read('tables/5/empty', 0)", on_both=True)
    await cached.faults.fill()
    await cached.faults.leave_image()
    await assert_captured(cached, capture)
    assert not counts
    for folder in (cached.path, cached.complete):
        (folder / FIRST).write_bytes(b"x" * (folder / FIRST).stat().st_size)
    await assert_captured(cached, capture)


async def test_a_write_outlasts_the_last_fetch_a_failed_capture_and_a_full_table_of_marks(cached, tmp_path):
    capture, _ = begin(cached)
    await cached.run(WRITE, on_both=True)
    await cached.faults.fill()
    await cached.faults.leave_image()
    (tmp_path / "spool").rename(tmp_path / "away")
    with pytest.raises(FileNotFoundError):
        capture.capture(POINT, largest_blob=1 << 22)
    (tmp_path / "away").rename(tmp_path / "spool")
    overflow_marks(cached)
    await assert_captured(cached, capture)


@pytest.mark.parametrize("rebases", [False, True], ids=["first image", "re-based"])
async def test_the_next_process_captures_the_spilled_pages_of_a_killed_one(cached, tmp_path, rebases):
    (tmp_path / "changes").mkdir()
    changes = await ChangedFiles.follow(cached.directory, tmp_path / "changes")
    cached.variables = dict(changes.notes.environment)
    await cached.run(f"write({FIRST!r}, 5, 6); write('tables/5/new', 0, 6, 3)", on_both=True)
    if rebases:
        cut = await cached.cache.begin_cut()
        image = await publish(Capture(cached.complete, tmp_path / "other", TOY), cached.images)
        await cached.cache.rebase(cut, image)
        cached.images.blobs = {name: cached.images.blobs[name] for name in image.manifest.blobs}
    await cached.run(WRITE, on_both=True)
    await cached.evict()
    changes.save()

    reopened = await ChangedFiles.reopen(cached.path, changes.scratch, TOY, cached.images.read, None, MemorySpill)
    image = await assert_captured(cached, reopened.begin_capture(reopened.directory.lazy_files(), None))
    assert len(image.manifest.blobs.keys() - cached.cache.image.manifest.blobs.keys()) == 1
    with pytest.raises(AssertionError, match="would evict dirty pages"):
        await reopened.directory.cache.serve(halt=None).__aenter__()
