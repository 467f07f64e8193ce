"""Files in a cache behave like plain ones, whatever several processes and the cache do with them at the same time."""

import asyncio
import errno
import os
import random
import shutil
import sys
from collections import Counter
from pathlib import Path

import pytest
from borealis_engine.instance.cache import spilled_pages
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.testing import TOY
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.errors import BlobUnavailable, SpillRefused
from borealis_engine.volume.encryption.ring import KeyRing

from tests.suites import FULL

from .caches import build_with_sanitizers, lay_out, needs_library, publish

pytestmark = [needs_library, pytest.mark.long]
OPERATIONS = int(os.environ.get("FILE_OPERATIONS", "1000"))  # of each process in each phase
PHASES = 3
SEEDS = range(12) if FULL else [4]


async def work(cached, seed):
    """Have two processes act on the directory and on its copy, and compare each result."""
    script = [sys.executable, str(Path(__file__).with_name("file_operations.py"))]
    folders = [str(cached.path / "tables/5"), str(cached.complete / "tables/5")]
    workers = [
        await asyncio.create_subprocess_exec(
            *script, *folders, str(2 * seed + lane), str(OPERATIONS), env=cached.environment
        )
        for lane in range(2)
    ]
    assert [await worker.wait() for worker in workers] == [0, 0]


async def disturb(cached, chance, events):
    """Evict, spill and compact without a pause. Some uploads fail, and some reads and uploads are slow."""
    put = cached.store.put
    read = cached.store.read

    async def put_late(blob, **options):
        await asyncio.sleep(chance.choice([0, 0, 0.005]))
        if chance.random() < 0.2:
            events["failed uploads"] += 1
            raise chance.choice([SpillRefused, BlobUnavailable])("not now")
        return await put(blob, **options)

    async def read_late(piece):
        await asyncio.sleep(chance.choice([0] * 20 + [0.005]))
        return await read(piece)

    cached.store.put = put_late
    cached.cache.spilled._reader._read = read_late
    while True:
        cached.faults.note_full(is_full=chance.random() < 0.5)
        try:
            await cached.evict(chance.choice([1, 100, 10_000]))
            if cached.cache.spilled.has_garbage:
                async with cached.faults.files.lock:
                    await cached.cache.spilled.compact()
                events["compactions"] += 1
        except SpillRefused, BlobUnavailable:
            continue
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise


def watch_reads(sources):
    """Return a set that has an object for each read of pages that is under way."""
    reads = set()
    read = sources.read

    async def read_watched(wanted, **options):
        reads.add(this := object())
        try:
            return await read(wanted, **options)
        finally:
            reads.remove(this)

    sources.read = read_watched
    return reads


async def run_model(folder, seed, variables=None):
    """Work in phases. After each, the directory becomes an image, onto which it is re-based during the next one."""
    keys = KeyRing.generate() if seed % 2 else None
    cached = await lay_out(folder, seed=seed, keys=keys, defers=seed % 3 == 1)
    notes = WriteNotes(folder / "notes")
    cached.variables = {**notes.environment, **(variables or {})}
    lazy = cached.directory.lazy_files()
    capture = Capture(cached.path, folder / "spool", TOY, base=cached.directory.tree, notes=notes, lazy=lazy, keys=keys)
    events = Counter()
    reads = watch_reads(cached.faults.sources)

    async def rebase(cut, image):
        await cached.cache.rebase(cut, image)
        needed = {image.name, *image.manifest.blobs}
        earlier = set(reads)  # which the volume would allow some seconds to end
        await eventually(lambda: not earlier & reads, seconds=60)
        cached.images.blobs = {name: blob for name, blob in cached.images.blobs.items() if name in needed}

    async with cached.serve(), asyncio.timeout(600), asyncio.TaskGroup() as tasks:
        disturbing = tasks.create_task(disturb(cached, random.Random(seed), events))
        rebasing = asyncio.sleep(0)
        for phase in range(PHASES):
            await asyncio.gather(work(cached, PHASES * seed + phase), rebasing)
            cut = await cached.cache.begin_cut(exact=True)
            image = await publish(capture, cached.images)
            assert await compare(image.manifest, cached.complete, TOY, image.read, keys=keys) == ()
            assert await compare(image.manifest, cached.path, TOY, image.read, lazy=lazy, keys=keys) == ()
            rebasing = rebase(cut, image)
        await cached.assert_complete()
        assert cached.store.blobs
        await rebasing
        await cached.assert_complete()
        disturbing.cancel()
    usage = cached.cache.usage
    assert min(usage.evicted_pages, usage.spilled_pages) > 1000
    assert min(events["failed uploads"], events["compactions"]) > 0, events
    assert not cached.is_halted.is_set()
    assert (usage.spilled, cached.store.blobs) == (0, {})
    shutil.rmtree(folder)


@pytest.fixture(autouse=True)
def compact_early(monkeypatch):
    monkeypatch.setattr(spilled_pages, "LEAST_GARBAGE", -200)


@pytest.mark.core
@pytest.mark.parametrize("seed", SEEDS)
async def test_random_operations_find_what_they_find_in_plain_files(tmp_path, seed):
    await run_model(tmp_path, seed)


@pytest.mark.slow
async def test_the_compilers_sanitizers_find_no_error_in_the_library(tmp_path):
    """Neither an access outside of its memory nor undefined behaviour may happen on the way."""
    await run_model(tmp_path, 1, build_with_sanitizers(tmp_path))


@pytest.mark.parametrize("seed", SEEDS[:3])
async def test_random_operations_go_on_while_all_pages_come_and_the_image_is_left(tmp_path, seed):
    cached = await lay_out(tmp_path, seed=seed)

    async def fill():
        await asyncio.sleep(seed % 3 * 0.2)
        while not await cached.faults.leave_image():
            await cached.faults.fill()

    async with cached.serve(), asyncio.timeout(300):
        await asyncio.gather(work(cached, seed), fill())
    assert (cached.faults.left, cached.cache.usage.spilled_pages) == (0, 0)
    for path in (cached.complete / "tables/5").iterdir():
        assert (cached.path / "tables/5" / path.name).read_bytes() == path.read_bytes(), path.name
    shutil.rmtree(tmp_path)
