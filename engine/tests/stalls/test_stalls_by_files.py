"""An image of very many tables does not stall the event loop. A leader reads one when it attaches or backtracks."""

import asyncio
import os

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.changed_files import ChangedFiles
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.testing import TOY, MemoryImages
from borealis_engine.testing.stalls import without_stall
from borealis_engine.volume.proto.manifest import ImagePoint, parse_manifest
from borealis_engine.volume.proto.pages import PAGE

from tests.suites import FULL

pytestmark = pytest.mark.long
FILES = 100_000 if FULL else 30_000
POINT = ImagePoint(
    system_identifier=1, major="15", alignment=PAGE, epoch=Epoch(1), redo=Lsn(1), end=Lsn(1), size=0, made_at=0,
    replay_rate=1,
)  # fmt: skip


def create_tables(data):
    (data / "tables").mkdir(parents=True)
    for number in range(FILES):
        path = data / "tables" / str(number)
        path.touch()
        os.truncate(path, PAGE)


async def test_an_image_of_many_tables_is_made_compared_and_extracted(folder):
    source = folder / "source"
    images = MemoryImages()
    create_tables(source)
    capture = Capture(source, folder / "spool", TOY)
    captured = await without_stall(asyncio.to_thread(capture.capture, POINT, largest_blob=1 << 26))
    name = await images.publish(captured.manifest, captured.blobs)
    manifest = parse_manifest(captured.manifest)
    assert await without_stall(compare(manifest, source, TOY, images.read)) == ()

    async def attach(*, lazily):
        data = folder / f"data-{lazily}"
        data.mkdir()
        image = LaterImage(name, manifest, images.read, lazily=lazily)
        directory = await DataDirectory.extract(image, data, TOY, sockets=folder, working_space=0)
        if lazily:
            await directory.create_all_files()
            await ChangedFiles.follow(directory, folder)
            await directory.cache.rebase(await directory.cache.begin_cut(), image)
            if FULL:  # it rests half of the time
                await directory.faults.fill()
        return directory.tree.file_count

    assert await without_stall(attach(lazily=False)) == FILES
    assert await without_stall(attach(lazily=True)) == FILES
