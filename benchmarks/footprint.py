"""Memory and descriptors that missing pages cost, with very many relations and with a very large one.

The image is made up, all its extents have the same content, and the files are sparse. A new process does the agent's
part. Another one has the library preloaded, and reads a page of a thousand files.
"""

import asyncio
import os
import shutil
import sys
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from typing import Final

from borealis_engine.images.lazy.missing_pages import MAP, MissingPages
from borealis_engine.images.lazy.page_faults import PageFaults
from borealis_engine.proto.manifest import Piece
from borealis_engine.proto.pages import EXTENT, Layer, pack_pages
from borealis_engine.proto.tree import FileEntry, FileTree, LargeFile, SmallFile, count_pages, render_extents

from benchmarks.processes import run
from benchmarks.usage import memory_of

MIB: Final = 1 << 20
CASES: Final = {"relations": (100_000, MIB), "terabyte": (1024, 1024 * MIB)}  # number and size of the files
READ: Final = 1000  # files
BACKEND: Final = """
import os, sys
def use():
    _, resident, shared, *_ = map(int, open("/proc/self/statm").read().split())
    return (resident - shared) * os.sysconf("SC_PAGE_SIZE"), len(os.listdir("/proc/self/fd"))
before = use()
for path in sys.argv[1:]:
    with open(path, "rb", buffering=0) as file:
        assert file.read(1) == b"x"
print(*(now - then for now, then in zip(use(), before)))
"""


def measure(folder: Path) -> dict[str, float]:
    """Return the figures of all cases. `folder` is created and deleted."""
    found: dict[str, float] = {}
    for case, (count, size) in CASES.items():
        folder.mkdir()
        with ProcessPoolExecutor(1, get_context("spawn")) as pool:
            figures = pool.submit(_be_agent, folder, count, size).result()
        found |= {f"footprint.{case}.{key}": round(figure, 1) for key, figure in figures.items()}
        shutil.rmtree(folder)
    return found


def _be_agent(folder: Path, count: int, size: int) -> dict[str, float]:
    return asyncio.run(_serve(folder, count, size))


async def _serve(folder: Path, count: int, size: int) -> dict[str, float]:
    content, _ = pack_pages(b"x" * min(size, EXTENT))

    async def read(piece: Piece) -> bytes:
        return content[piece.offset % EXTENT :][: piece.size]

    memory, descriptors = memory_of(os.getpid(), "VmRSS"), len(os.listdir("/proc/self/fd"))
    tree = _make_up(folder, count, size)
    missing = MissingPages.create(folder, tree.files, sockets=folder)
    async with PageFaults(missing, tree, read).serve():
        command = [sys.executable, "-c", BACKEND, *list(tree.files)[:: count // READ]]
        said = await asyncio.to_thread(run, command, cwd=folder, env=missing.environment)
        grown, opened = map(int, said.split())
        return {
            "map_mib": (folder / MAP).stat().st_size / MIB,
            "agent_mib": (memory_of(os.getpid(), "VmHWM") - memory) / MIB,
            "agent_descriptors": len(os.listdir("/proc/self/fd")) - descriptors,
            "library_mib": grown / MIB,
            "library_descriptors": opened,
        }


def _make_up(folder: Path, count: int, size: int) -> FileTree:
    """Create sparse files, and return a tree in which each of their extents has one layer of its own."""
    files, lists, pages = dict[str, FileEntry](), {}, count_pages(size)
    for number in range(count):
        path, blob = str(number), f"{number:064x}"
        with (folder / path).open("wb") as file:
            file.truncate(size)
        pieces = [Piece(blob=blob, offset=offset, size=EXTENT, crc=number) for offset in range(0, size, EXTENT)]
        extents = [(Layer(piece=piece, table_crc=number, pages=(1 << pages) - 1),) for piece in pieces]
        if size <= EXTENT:
            files[path] = SmallFile(path=path, size=size, extent=extents[0])
        else:
            files[path], lists[path] = LargeFile(path=path, size=size, extents=pieces[0]), render_extents(extents, blob)
    return FileTree(files=files, lists=lists)
