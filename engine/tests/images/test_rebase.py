"""After a re-base, pages come from the newer image only where that is as good as the server's own."""

import asyncio

import pytest
from borealis_engine.instance.cache.page_cache import MOST_RECALLED
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.images.testing import TOY
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.proto.pages import PAGE

from .caches import FIRST, lay_out, needs_library, publish

pytestmark = needs_library
REPLAYED = 99  # the bytes of each page in the newer image


@pytest.fixture
async def cached(tmp_path):
    cached = await lay_out(tmp_path)
    async with cached.serve(), asyncio.timeout(120):
        yield cached


async def replay(cached, sizes):
    """Return an image whose files have so many pages, all of which differ from the directory's."""
    folder = cached.path.with_name(f"replayed-{len(cached.images.images)}")
    (folder / "tables/5").mkdir(parents=True)
    for path, pages in sizes.items():
        (folder / path).write_bytes(bytes([REPLAYED]) * PAGE * pages)
    return await publish(Capture(folder, folder.with_name("spool"), TOY), cached.images)


async def rebase(cached, cut, image):
    """Re-base, evict all pages, and let the volume drop all other images."""
    await cached.cache.rebase(cut, image)
    await cached.evict()
    cached.images.blobs = {name: cached.images.blobs[name] for name in image.manifest.blobs}
    assert cached.cache.image is image


async def read_bytes(cached, path, pages):
    return list(map(int, (await cached.run(f"print(*(read({path!r}, page)[0] for page in {pages}))")).split()))


async def test_only_pages_that_were_not_written_since_the_cut_are_replaced(cached):
    await cached.run(f"write({FIRST!r}, 0, 7, 2)")
    await cached.evict()
    await cached.run(f"write({FIRST!r}, 2, 7, 2)")
    cut = await cached.cache.begin_cut()
    await cached.run(f"write({FIRST!r}, 1, 8, 2)")
    await cached.evict()
    await cached.run(f"write({FIRST!r}, 4, 8)")
    await rebase(cached, cut, await replay(cached, {FIRST: 1200}))
    assert await read_bytes(cached, FIRST, range(6)) == [REPLAYED, 8, 8, REPLAYED, 8, REPLAYED]


async def test_all_spilled_pages_are_freed_that_the_image_has(cached):
    await cached.run(f"write({FIRST!r}, 0, 7, 1200); write('tables/5/new', 0, 7, 9)")
    await cached.evict()
    sizes = {f"tables/5/{path.name}": path.stat().st_size // PAGE for path in (cached.path / "tables/5").iterdir()}
    await rebase(cached, await cached.cache.begin_cut(), await replay(cached, sizes))
    assert (cached.cache.usage.spilled, cached.store.blobs) == (0, {})


@pytest.mark.parametrize(("pages", "stay"), [(MOST_RECALLED, False), (MOST_RECALLED + 1, True)])
async def test_a_few_spilled_pages_are_recalled_and_survive_the_next_eviction(cached, pages, stay):
    await cached.run(f"write({FIRST!r}, 0, 7, {pages})", on_both=True)
    await cached.evict()
    await cached.cache.recall_spilled()
    assert bool(cached.store.blobs) == stay
    await cached.evict()
    await cached.assert_complete()


async def test_a_page_that_is_evicted_during_its_recall_stays_spilled(cached, monkeypatch):
    fetch = cached.cache.faults.fetch_pages

    async def fetch_and_evict(*wanted):
        await fetch(*wanted)
        await cached.evict()

    await cached.run(f"write({FIRST!r}, 0, 7, 2)", on_both=True)
    await cached.evict()
    with monkeypatch.context() as patch:
        patch.setattr(cached.cache.faults, "fetch_pages", fetch_and_evict)
        await cached.cache.recall_spilled()
    assert cached.store.blobs
    await cached.assert_complete()


async def test_what_the_image_cannot_give_outlasts_the_older_one(cached):
    """That is a map, a file that the image lacks, pages behind its end, and a changed file of one page."""
    await cached.run("os.rename('tables/5/1', 'tables/5/1.map'); write('tables/5/sequence', 0, 7)", on_both=True)
    cut = await cached.cache.begin_cut()
    await rebase(cached, cut, await replay(cached, {"tables/5/1.map": 500, FIRST: 2, "tables/5/sequence": 1}))
    with (cached.complete / FIRST).open("r+b") as file:
        file.write(bytes([REPLAYED]) * 2 * PAGE)
    await cached.assert_complete()


@pytest.mark.parametrize(
    "change",
    [f"os.truncate({FIRST!r}, 0)", f"os.unlink({FIRST!r})", f"os.rename({FIRST!r}, 'tables/5/moved')"],
    ids=["truncated", "deleted", "renamed"],
)
async def test_a_file_that_was_replaced_since_the_cut_gets_no_page_of_the_image(cached, change):
    cut = await cached.cache.begin_cut()
    await cached.run(f"{change}; os.ftruncate(opened({FIRST!r}), 9 * PAGE)", on_both=True)
    await rebase(cached, cut, await replay(cached, {FIRST: 1200}))
    await cached.assert_complete()


async def test_the_length_of_a_file_stays_its_own(cached):
    await rebase(cached, await cached.cache.begin_cut(), await replay(cached, {FIRST: 1300}))
    await cached.run(f"os.truncate({FIRST!r}, 1300 * PAGE)")
    await cached.evict()
    assert await read_bytes(cached, FIRST, [1199, 1200, 1299]) == [REPLAYED, 0, 0]


async def test_after_a_failure_the_older_image_is_still_in_use(cached):
    old = cached.cache.image
    image = await replay(cached, {FIRST: 1200})
    away = {name: cached.images.blobs.pop(name) for name in old.manifest.blobs}
    with pytest.raises(BlobUnavailable):
        await cached.cache.rebase(await cached.cache.begin_cut(), image)
    cached.images.blobs |= away
    assert cached.cache.image is old
    await cached.evict()
    await cached.assert_complete()
