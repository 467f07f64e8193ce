"""A data directory with a cache beside a plain copy of it, and processes that stand for its server."""

import asyncio
import os
import random
import shutil
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.cache.page_cache import PageCache
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.testing import TOY, MemoryImages, MemorySpill, extract_files
from borealis_engine.instance.preload import LIBRARY
from borealis_engine.volume.proto.manifest import ImagePoint, parse_manifest
from borealis_engine.volume.proto.pages import PAGE

needs_library = pytest.mark.skipif(not is_available(), reason="the preloaded library is not built here")
POINT = ImagePoint(
    system_identifier=1, major="15", alignment=1 << 24, epoch=Epoch(1), redo=Lsn(1), end=Lsn(1), size=0, made_at=0,
    replay_rate=1,
)  # fmt: skip
FIRST = "tables/5/0"  # has 1200 pages, and the other six have 130 to 400
PRELUDE = """
import errno, os, sys, time
PAGE = 8192
def opened(name, flags=0): return os.open(name, os.O_RDWR | os.O_CREAT | flags, 0o600)
def write(name, page, byte, count=1): os.pwrite(opened(name), bytes([byte]) * PAGE * count, page * PAGE)
def read(name, page): return os.pread(opened(name), PAGE, page * PAGE)
def pause(): print(flush=True); sys.stdin.readline()
"""


def make_page(chance):
    return chance.randbytes(16) + chance.randbytes(16) * (PAGE // 16 - 1)


async def publish(capture, images, **options):
    captured = await asyncio.to_thread(capture.capture, POINT, largest_blob=1 << 22, **options)
    name = await images.publish(captured.manifest, captured.blobs)
    capture.published(captured)
    return LaterImage(name, parse_manifest(captured.manifest), images.read, lazily=True, keys=images.keys)


async def make_image(data, spool, chance, images):
    """Return the third image of a directory, between whose images pages changed."""
    (data / "tables/5").mkdir(parents=True)
    for number in range(7):
        size = 1200 if number == 0 else chance.randrange(130, 400)
        (data / f"tables/5/{number}").write_bytes(b"".join(make_page(chance) for _ in range(size)))
    capture = Capture(data, spool, TOY, keys=images.keys)
    for _ in range(3):
        image = await publish(capture, images)
        for path in (data / "tables/5").iterdir():
            with path.open("r+b") as file:
                for _ in range(20):
                    file.seek(chance.randrange(path.stat().st_size // PAGE) * PAGE)
                    file.write(make_page(chance))
    return image


@dataclass
class Cached:
    directory: DataDirectory
    complete: Path
    images: MemoryImages
    store: MemorySpill
    variables: dict[str, str] = field(default_factory=dict)  # in addition to those of the cache
    is_halted: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def cache(self) -> PageCache:
        return self.directory.cache

    @property
    def faults(self):
        return self.cache.faults

    @property
    def path(self):
        return self.directory.path

    @property
    def environment(self):
        return {**os.environ, **self.cache.environment, **self.variables}

    def file(self, path=FIRST):
        return self.faults.files.by_inode[(self.path / path).stat().st_ino]

    def missing(self, path=FIRST, extent=0):
        return self.faults.files.missing(self.file(path), extent)

    def serve(self, **options):
        async def halt():
            self.is_halted.set()

        return self.cache.serve(halt=halt, **options)

    async def start(self, script, *, folder=None):
        """Start a process with the library. It has the functions of PRELUDE."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        command = (sys.executable, "-Sc", PRELUDE + script)
        return await asyncio.create_subprocess_exec(*command, cwd=folder or self.path, env=self.environment, **pipes)

    async def run(self, script, *, on_both=False):
        """Run a script in the directory, and with `on_both` in its copy too. Return its output."""
        for folder in [self.complete] * on_both + [self.path]:
            process = await self.start(script, folder=folder)
            output, _ = await process.communicate()
            assert process.returncode == 0
        return output.decode().strip()

    async def evict(self, count=1 << 30):
        """Do one round of eviction, as on a full disk."""
        async with self.faults.files.lock:
            self.faults.map.head.evicts = True
            await self.cache._tracking.survey(tracks=True)
            await self.cache._eviction.free(await self.cache._eviction.choose(count, may_spill=True))

    async def assert_complete(self):
        """Read all files as a server does, and compare them with their copies."""
        script = f"""
for folder, _, names in os.walk({str(self.complete)!r}):
    for path in (os.path.join(folder, name) for name in names):
        here = os.path.relpath(path, {str(self.complete)!r})
        assert open(here, "rb").read() == open(path, "rb").read(), here
"""
        await self.run(script)


async def lay_out(folder, *, seed=1, keys=None, on=None, working_space=0, defers=False):
    """Return a directory in which all pages are missing. It lies in `on`, if that is given."""
    images = MemoryImages(keys)
    image = await make_image(folder / "made", folder / "spool", random.Random(seed), images)
    lazy = (on or folder) / "lazy"
    complete = folder / "complete"
    lazy.mkdir()
    complete.mkdir()
    await extract_files(image.manifest, complete, image.read, lambda done, size: None, keys=keys)
    store = MemorySpill()
    with pytest.MonkeyPatch.context() as patch:
        if defers:
            patch.setattr("borealis_engine.instance.directory.data_directory.MANY_FILES", 0)
        directory = await DataDirectory.extract(
            image, lazy, TOY, sockets=folder, working_space=working_space, store=store
        )
    return Cached(directory, complete, images, store)


def build_with_sanitizers(folder: Path) -> dict[str, str]:
    """Return the variables that preload a library which ends the process at its first error."""
    if shutil.which("gcc") is None:
        pytest.skip("gcc is not here")
    found = subprocess.run(["gcc", "-print-file-name=libasan.so"], capture_output=True, text=True, check=True)
    if not os.path.isabs(runtime := found.stdout.strip()):
        pytest.skip("gcc has no sanitizers here")
    compiler = folder / "cc"
    library = folder / "sanitized.so"
    compiler.write_text('#!/bin/sh\nexec gcc -fsanitize=address,undefined -fno-sanitize-recover=all "$@" -Wno-error\n')
    compiler.chmod(0o755)
    subprocess.run([LIBRARY.with_name("build"), library], env={**os.environ, "CC": str(compiler)}, check=True)
    # The runtime has to come first. Python leaves memory behind when it ends, which is no error
    return {"LD_PRELOAD": f"{runtime} {library}", "ASAN_OPTIONS": "detect_leaks=0"}
