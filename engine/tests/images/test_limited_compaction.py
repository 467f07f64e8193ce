"""A full volume frees the blobs that a dropped table shares with other tables, a few in each image."""

import os

from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.images.testing import MemoryImages
from borealis_engine.volume.proto.pages import PAGE

from .caches import TOY, publish


async def test_each_image_compacts_up_to_its_limit(tmp_path):
    tables = tmp_path / "data/tables"
    tables.mkdir(parents=True)
    images = MemoryImages()
    capture = Capture(tables.parent, tmp_path / "spool", TOY)
    for number in range(6):
        (tables / f"dropped.{number}").write_bytes(os.urandom(100 * PAGE))
        (tables / f"kept.{number}").write_bytes(os.urandom(4 * PAGE))
        await publish(capture, images)
    for path in tables.glob("dropped.*"):
        path.unlink()
    sizes = [(await publish(capture, images, tidy_limit=10 * PAGE)).manifest.stored_size for _ in range(4)]
    assert [size // (100 * PAGE) for size in sizes] == [6, 4, 2, 0]
