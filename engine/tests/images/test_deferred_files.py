"""A server sees the same files whether or not they are created yet, and so does the next image."""

import asyncio
import os
from unittest.mock import Mock

import pytest
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.changed_files import ChangedFiles
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.testing import TOY, MemorySpill
from borealis_engine.instance.images.tree import node_store
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.proto import pages

from .caches import FIRST, lay_out, needs_library, publish
from .test_lazy_capture import assert_captured

pytestmark = [needs_library, pytest.mark.long, pytest.mark.core]
CHANGES = f"""
write({FIRST!r}, 1, 7); write('tables/5/new', 0, 7)
os.unlink('tables/5/1'); os.truncate('tables/5/2', PAGE); os.rename('tables/5/3', 'tables/5/4')
"""
CHANGED = ["0", "2", "4", "new"]
PATH_CALLS = {  # with their arguments
    **dict.fromkeys(["stat", "lstat", "stat64", "lstat64"], "path, buffer"),
    **dict.fromkeys(["__xstat", "__lxstat", "__xstat64", "__lxstat64"], "1, path, buffer"),
    **dict.fromkeys(["access", "open", "open64", "truncate", "truncate64", "unlink"], "path, ctypes.c_long(0)"),
    **dict.fromkeys(["link", "rename"], "path, path + b'.other'"),
}


@pytest.fixture
async def cached(tmp_path):
    cached = await lay_out(tmp_path, defers=True)
    async with cached.serve(), asyncio.timeout(120):
        yield cached


def list_present(cached):
    return sorted(os.listdir(cached.path / "tables/5"))


def begin_capture(cached, *, shares_blobs=True):
    notes = WriteNotes(cached.path.with_name("notes"))
    cached.variables = dict(notes.environment)
    files = cached.directory
    base = files.tree if shares_blobs else None
    return Capture(files.path, files.path.with_name("spool"), TOY, base=base, notes=notes, lazy=files.lazy_files())


async def assert_same_files(cached):
    await cached.assert_complete()
    listed = await cached.run("print(*os.listdir('tables/5'))")
    assert sorted(listed.split()) == sorted(os.listdir(cached.complete / "tables/5"))


def drop_other_images(cached, image):
    cached.images.blobs = {name: cached.images.blobs[name] for name in image.manifest.blobs}


async def test_each_call_creates_the_file_that_it_names_and_no_other(cached):
    assert list_present(cached) == []
    assert cached.faults.left == cached.directory.tree.size // 8192
    await cached.run(f"""
import ctypes
assert os.stat({FIRST!r}).st_size == 1200 * PAGE
assert os.lstat(os.getcwd() + '/tables/5/../5/1').st_size
assert os.access('./tables/5/2', os.R_OK)
assert not os.path.exists('tables/5/7') and not os.path.exists('tables/6/1')
os.chdir('tables/5')
try: opened('3', os.O_EXCL)
except FileExistsError: assert ctypes.CDLL(None).link(b'4', b'../link.tmp') == 0  # os.link calls linkat
""")
    assert list_present(cached) == ["0", "1", "2", "3", "4"]
    assert await cached.run("print(len(os.listdir('tables/5')))") == "7"
    await assert_same_files(cached)


@pytest.mark.parametrize("part", range(3))
async def test_no_call_with_a_path_misses_its_file(cached, part):
    script = "import ctypes; buffer = ctypes.create_string_buffer(512)"
    for number, (name, arguments) in enumerate(list(PATH_CALLS.items())[part::3]):
        script += f"\npath = b'tables/5/{number}'; print(ctypes.CDLL(None)[{name!r}]({arguments}) >= 0)"
    assert set((await cached.run(script)).split()) == {"True"}


async def test_a_deleted_file_does_not_return(cached):
    await cached.run(CHANGES, on_both=True)
    await cached.faults.fill()
    await assert_same_files(cached)
    await eventually(lambda: not cached.faults.left)
    assert await cached.faults.leave_image()


async def test_a_file_whose_entry_is_unreadable_is_an_error_and_not_absent(cached):
    blobs = cached.images.blobs
    cached.images.blobs = {}
    script = f"try: os.stat({FIRST!r})\nexcept OSError as error: print(errno.errorcode[error.errno])"
    assert await cached.run(script) == "EIO"
    assert FIRST in cached.faults.error
    cached.images.blobs = blobs
    await eventually(lambda: not cached.faults.error)
    assert await cached.run(script) == ""


@pytest.mark.parametrize("image_format", [1, 2])
async def test_an_image_has_the_changes_and_the_files_that_were_never_created(cached, image_format):
    capture = begin_capture(cached)
    await cached.run(CHANGES, on_both=True)
    await publish(capture, cached.images, tidy=False, image_format=image_format)
    assert list_present(cached) == CHANGED
    await cached.run("os.unlink('tables/5/5')", on_both=True)
    await assert_captured(cached, capture)
    await assert_captured(cached, capture.renew())


async def test_an_image_of_format_1_packs_small_chunks_again(tmp_path, monkeypatch):
    monkeypatch.setattr(pages, "CHUNK_BYTES", 0)
    cached = await lay_out(tmp_path, defers=True)
    assert (await cached.directory.tree.read_extents(FIRST))[0][0].chunk_pages == 2
    async with cached.serve(), asyncio.timeout(120):
        capture = begin_capture(cached)
        await cached.run(CHANGES, on_both=True)
        assert (await publish(capture, cached.images, tidy=False, image_format=1)).manifest.format == 1
        await assert_captured(cached, capture)


async def test_an_image_that_shares_no_blob_has_all_files(cached):
    image = await assert_captured(cached, begin_capture(cached, shares_blobs=False))
    assert image.manifest.blobs.keys().isdisjoint(cached.cache.image.manifest.blobs)


async def test_files_may_be_created_during_a_capture(cached):
    capture = begin_capture(cached)
    await cached.run(CHANGES, on_both=True)
    read = capture._lazy.read
    capture._lazy.read = lambda *arguments: capture._lazy.create_files(None) or read(*arguments)
    await publish(capture, cached.images, tidy=False)
    await cached.run("os.unlink('tables/5/5'); write('tables/5/6', 0, 7)", on_both=True)
    await assert_captured(cached, capture)


@pytest.mark.parametrize("image_format", [1, 2])
async def test_after_a_rebase_files_come_from_the_newer_image(cached, tmp_path, image_format):
    await cached.run(CHANGES, on_both=True)
    cut = await cached.cache.begin_cut()
    image = await publish(Capture(cached.complete, tmp_path / "other", TOY), cached.images, image_format=image_format)
    await cached.run("os.unlink('tables/5/new'); write('tables/5/5', 0, 7)", on_both=True)
    await cached.cache.rebase(cut, image)
    assert cached.faults.deferred.deleted == {"tables/5/new", "tables/5/4"}
    assert cached.missing("tables/5/5")
    drop_other_images(cached, image)
    await assert_same_files(cached)


async def test_a_file_that_is_created_during_a_rebase_keeps_its_pages(cached, tmp_path):
    await cached.run(f"read({FIRST!r}, 0)")
    cut = await cached.cache.begin_cut()
    image = await publish(Capture(cached.complete, tmp_path / "other", TOY), cached.images)
    cached.cache._rules = type("NoneRebases", (), {"may_rebase": lambda self, path: False})()
    fetch_pages = cached.faults.fetch_pages

    async def create_and_fetch(file, *arguments):
        if not cached.faults.deferred.lock.locked():
            await cached.faults.deferred.create([f"tables/5/{int(file.path[-1]) + 1}"])
        await fetch_pages(file, *arguments)

    cached.faults.fetch_pages = create_and_fetch
    await cached.cache.rebase(cut, image)
    assert list_present(cached) == ["0", "1", "2"]
    drop_other_images(cached, image)
    await assert_same_files(cached)


async def test_the_next_process_captures_the_directory_of_a_killed_one(cached, tmp_path):
    (tmp_path / "changes").mkdir()
    changes = await ChangedFiles.follow(cached.directory, tmp_path / "changes")
    cached.variables = dict(changes.notes.environment)
    await cached.run(CHANGES, on_both=True)
    await cached.cache.freeze()
    changes.save()
    await cached.directory.create_all_files()
    reopened = await ChangedFiles.reopen(cached.path, changes.scratch, TOY, cached.images.read, None, MemorySpill)
    await assert_captured(cached, reopened.begin_capture(reopened.directory.lazy_files(), None))


async def test_a_whole_directory_makes_an_image_after_its_tree_is_lost(cached, monkeypatch):
    monkeypatch.setattr(node_store, "CACHE_BYTES", 0)
    capture = begin_capture(cached)
    await cached.faults.fill()
    assert await cached.faults.leave_image()
    cached.images.blobs = {}
    await assert_captured(cached, capture)


async def test_a_dropped_folder_takes_the_files_along_that_only_a_newer_image_had(cached, tmp_path):
    await cached.run("os.listdir('tables/5')")
    cut = await cached.cache.begin_cut()
    (cached.complete / "tables/5/0.map").write_bytes(bytes(8192))
    await cached.cache.rebase(cut, await publish(Capture(cached.complete, tmp_path / "other", TOY), cached.images))
    drop = "[os.unlink('tables/5/' + name) for name in os.listdir('tables/5')]; os.rmdir('tables/5')"
    await cached.run(drop, on_both=True)
    await assert_captured(cached, begin_capture(cached).renew())


async def test_a_restore_that_fetches_all_pages_includes_deferred_files(cached):
    await cached.faults.fetch_all()
    assert cached.faults.left == 0


async def test_the_hot_pages_of_many_files_come_with_one_fetch(cached):
    cached.faults.sources.read = reads = Mock(wraps=cached.faults.sources.read)
    await cached.faults.fetch_hot((f"tables/5/{number}", 0, 255) for number in (1, 2, 3, 99))
    assert (list_present(cached), reads.call_count) == (["1", "2", "3"], 1)
    assert not cached.missing("tables/5/3") & 255


async def test_a_folder_is_listed_while_the_background_creates_the_last_file(cached):
    deferred = cached.faults.deferred
    deferred.create = lambda paths: deferred.create_all()
    assert await cached.run("print(len(os.listdir('tables/5')))") == "7"
