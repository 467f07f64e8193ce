"""The CPU time of a page image of scattered pages, in a synthetic directory of 1 TiB beside one of 10 GiB.

A script stands for the server, and the blobs stay in memory. Each turn adds a layer to the extents that it changes.
"""

import asyncio
import os
import sys
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.spool import Spool
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.testing import TOY, MemoryImages
from borealis_engine.volume.proto.manifest import ImagePoint, parse_manifest, render_manifest

from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Results, Turn
from benchmarks.run import Run
from tests.terabytes import add_copies

POINT: Final = ImagePoint(
    system_identifier=1, major="1", alignment=1, epoch=Epoch(1), redo=Lsn(1), end=Lsn(1), size=0, made_at=0,
    replay_rate=1,
)  # fmt: skip
LARGEST_BLOB: Final = 32 << 20
WRITE: Final = """
import os, random, sys
for _ in range(10_000):
    file = os.open(f"tables/{random.randrange(int(sys.argv[1]))}", os.O_RDWR)
    rows = (os.urandom(16).hex().encode().ljust(64) for _ in range(128))
    os.pwrite(file, b"".join(rows), 8192 * random.randrange(131_072))
    os.close(file)
"""


class ScatteredChanges:
    """A directory with files of 1 GiB, in which all pages are missing at first."""

    def __init__(self, folder: Path, files: int) -> None:
        self._folder = folder
        self._files = files
        self._images = MemoryImages()
        self._notes = WriteNotes(folder / "notes")
        self._data = folder / "data"
        self._data.mkdir()
        (folder / "model/tables").mkdir(parents=True)
        with (folder / "model/tables/0").open("wb") as model:
            model.truncate(1 << 30)
        self._capture = Capture(folder / "model", folder / "spool", TOY)
        self._environment = {**os.environ, **self._notes.environment}

    async def open(self, stack: AsyncExitStack) -> None:
        """Make the first image, and extract it."""
        images = self._images
        folder = self._folder
        captured = await asyncio.to_thread(self._capture.capture, POINT, largest_blob=LARGEST_BLOB)
        await images.publish(captured.manifest, captured.blobs)
        tree = await read_tree(parse_manifest(captured.manifest), images.read)
        spool = Spool(folder / "spool")
        models = {f"tables/{number}": "tables/0" for number in range(1, self._files)}
        manifest = await asyncio.to_thread(add_copies, tree, TOY, spool, models)
        name = await images.publish(render_manifest(manifest), spool.files)
        image = LaterImage(name, manifest, images.read, lazily=True)
        files = await DataDirectory.extract(image, self._data, TOY, sockets=folder, working_space=0)
        assert files.cache is not None
        await stack.enter_async_context(files.cache.faults.serve())
        self._environment |= files.cache.environment
        self._capture = Capture(
            self._data, spool.folder, TOY, base=files.tree, notes=self._notes, lazy=files.lazy_files()
        )

    async def take_turn(self) -> Turn:
        """Write pages, and return the CPU time of their image and its size in MB."""
        command = (sys.executable, "-Sc", WRITE, str(self._files))
        if await (await asyncio.create_subprocess_exec(*command, cwd=self._data, env=self._environment)).wait():
            raise BenchmarkFailed("the pages could not be written")
        began = time.process_time()
        captured = await asyncio.to_thread(self._capture.capture, POINT, largest_blob=LARGEST_BLOB)
        seconds = time.process_time() - began
        await self._images.publish(captured.manifest, captured.blobs)
        self._capture.published(captured)
        return {"": seconds, "bytes": sum(captured.sizes.values()) / 1e6}


def measure(run: Run) -> Results:
    """Return the figures of the large directory as `ours`, and those of the small one as `peer`."""
    with run.folder("large") as first, run.folder("small") as second, asyncio.Runner() as runner:
        large = ScatteredChanges(first, 1024)
        small = ScatteredChanges(second, 10)
        stack = AsyncExitStack()
        try:
            runner.run(large.open(stack))
            runner.run(small.open(stack))
            return run.compare("scale.image", large, small, lambda side: runner.run(side.take_turn()))
        finally:
            runner.run(stack.aclose())
