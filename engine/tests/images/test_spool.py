"""A capture on a small disk streams its blobs, and one on a large disk waits for no upload."""

import asyncio
import random
from concurrent.futures import Future
from pathlib import Path

import pytest
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.images import spool
from borealis_engine.instance.images.testing import TOY, MemoryImages
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import CaptureFailed
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.proto.manifest import parse_manifest

from .test_capture import MIB, POINT

FILES = 24  # of 128 KiB, and each is a blob
BLOB = 200 << 10
FREE = 4 * MIB


class Maker:
    """A data directory, on a disk that has `free` bytes beside it."""

    def __init__(self, folder):
        self.data = folder / "data"
        self.spool = folder / "spool"
        self.images = MemoryImages()
        self.free = FREE
        self.most = 0
        (self.data / "tables").mkdir(parents=True)
        for number in range(FILES):
            (self.data / f"tables/{number}").write_bytes(random.Random(number).randbytes(128 << 10))
        self.capture = Capture(self.data, self.spool, TOY)

    def measure(self, _):
        used = sum(path.stat().st_size for path in self.spool.iterdir())
        self.most = max(self.most, used)
        return DiskSpace(size=1 << 40, free=self.free - used)

    def make(self, send=None):
        return self.capture.capture(POINT, largest_blob=BLOB, send=send or self.images.stream.send)

    async def require_whole(self, captured):
        await self.images.publish(captured.manifest, captured.blobs)
        self.capture.published(captured)
        assert await compare(parse_manifest(captured.manifest), self.data, TOY, self.images.read) == ()
        assert (list(self.spool.iterdir()), self.capture.streamed) == ([], frozenset())


@pytest.fixture
def maker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Maker:
    made = Maker(tmp_path)
    monkeypatch.setattr(DiskSpace, "of", made.measure)
    return made


async def test_the_spool_takes_at_most_its_share_of_the_free_space(maker):
    captured = maker.make()
    assert 0 < maker.most <= FREE // spool.DISK_SHARE
    assert maker.capture.streamed == maker.images.stream.kept == captured.sizes.keys() - captured.blobs.keys()
    assert captured.sizes == parse_manifest(captured.manifest).blobs
    await maker.require_whole(captured)


async def test_a_disk_without_free_space_holds_one_blob(maker):
    maker.free = 0
    captured = maker.make()
    assert maker.most <= BLOB
    await maker.require_whole(captured)


async def test_nothing_is_streamed_from_a_large_disk(maker):
    maker.free = 64 * MIB
    captured = maker.make()
    assert maker.images.blobs == {}
    await maker.require_whole(captured)


async def test_an_image_names_the_streamed_blobs_of_one_that_was_not_published(maker):
    first = maker.make()
    (maker.data / "tables/0").write_bytes(b"changed")
    second = maker.make()
    assert len(second.sizes.keys() - first.sizes.keys()) == 1
    assert maker.capture.streamed < maker.images.stream.kept, "the blob of the changed file is garbage"
    await maker.require_whole(second)


@pytest.mark.parametrize("error", [BlobUnavailable, CaptureFailed], ids=["failed", "stopped"])
async def test_the_next_image_has_all_that_a_failed_upload_has_lost(maker, error):
    def send(blob, path, *, is_encrypted):
        if len(maker.images.blobs) < 3:
            return maker.images.stream.send(blob, path, is_encrypted=is_encrypted)
        failed = Future()
        if error is CaptureFailed:
            failed.cancel()
        else:
            failed.set_exception(error())
        return failed

    with pytest.raises(error):
        await asyncio.to_thread(maker.make, send)
    assert (list(maker.spool.iterdir()), maker.capture.streamed) == ([], frozenset())
    maker.images.blobs.clear()
    await maker.require_whole(maker.make())


@pytest.mark.parametrize(("free", "expected"), [(0, 4), (96, 8), (1 << 20, 256)])
def test_blobs_are_smaller_on_a_small_disk(maker, free, expected):
    maker.free = free * MIB
    assert spool.Spool(maker.spool).limit_blob(256 * MIB) == expected * MIB
