"""Images stay right through random failures, evictions, re-bases and changes of the format.

Files are deferred and quiet, blob names lie in shards, and the volume drops each blob that no needed image names.
"""

import asyncio
import random
from unittest.mock import patch

import pytest
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.directory_baseline import DirectoryBaseline
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.testing import TOY, MemoryImages
from borealis_engine.service.host.errors import CaptureFailed
from borealis_engine.volume.client.blob_names import read_names
from borealis_engine.volume.encryption.ring import KeyRing

from tests.suites import FULL

from .caches import POINT, lay_out, needs_library, publish

pytestmark = [needs_library, pytest.mark.long]
LIMITS = {
    "images.manifest_writer.MOST_INLINE": 3,
    "directory.directory_baseline.MANY_FILES": 0,
    "images.tree.node_store.CACHE_BYTES": 3000,
    "images.tree.blob_usage.MANY_SMALL": 2,
}


def draw_change(chance):
    path = repr(f"tables/5/{chance.randrange(10)}")
    changes = (
        f"write({path}, {chance.randrange(30)}, {chance.randrange(256)}, 2)",
        f"os.ftruncate(opened({path}), {chance.choice([0, 1, 9, 1024, 1030])} * PAGE)",
        f"os.path.exists({path}) and os.unlink({path})",
        f"os.path.exists({path})",
    )
    return chance.choice(changes)


async def select_blobs(images, image):
    names = (*await read_names(image.manifest, images.read), *(shard.name for shard in image.manifest.shards))
    return {name: images.blobs[name] for name in names}


@pytest.mark.parametrize("seed", range(20 if FULL else 2))
async def test_each_published_image_equals_the_directory_with_only_its_own_blobs(tmp_path, monkeypatch, seed):
    for name, value in LIMITS.items():
        monkeypatch.setattr(f"borealis_engine.instance.{name}", value)
    chance = random.Random(seed)
    keys = KeyRing.generate()
    cached = await lay_out(tmp_path, defers=True, keys=keys)
    notes = WriteNotes(tmp_path / "notes", 1024)
    cached.variables = dict(notes.environment)
    files = cached.directory
    capture = Capture(
        files.path, tmp_path / "spool", TOY, base=files.tree, notes=notes, lazy=files.lazy_files(), keys=keys
    )
    async with cached.serve():
        for step in range(40):
            await cached.run("\n".join(draw_change(chance) for _ in range(chance.randrange(4))), on_both=True)
            match chance.randrange(8):
                case 0:
                    capture = await asyncio.to_thread(capture.renew)
                case 1:
                    await cached.evict()
                case 2:
                    failure = patch.object(DirectoryBaseline, "require_same", side_effect=CaptureFailed("disturbed"))
                    with failure, pytest.raises(CaptureFailed, match="disturbed"):
                        await publish(capture, cached.images)
                    continue
                case 3 | 4:
                    await asyncio.to_thread(capture.capture, POINT, largest_blob=600)  # and it is not published
                    continue
            image = await publish(capture, cached.images, image_format=1 if 25 <= step < 30 else 2)
            if chance.random() < 0.3:
                await cached.cache.rebase(await cached.cache.begin_cut(exact=True), image)
            alone = MemoryImages(keys)
            alone.blobs = await select_blobs(cached.images, image)
            cached.images.blobs = alone.blobs | await select_blobs(cached.images, cached.cache.image)
            assert await compare(image.manifest, cached.complete, TOY, alone.read, keys=keys) == ()
        await cached.assert_complete()
