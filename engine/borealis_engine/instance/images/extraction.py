"""Extracts the files of an image into an empty directory."""

import asyncio
import os
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from borealis_engine.instance.images.blob_cipher import ImageUndecryptable
from borealis_engine.instance.images.image_reader import Stretch, visit_pages
from borealis_engine.instance.images.piece_reader import Read
from borealis_engine.instance.images.tree.file_tree import FileTree, list_keys
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import AttachFailed, DiskTooSmall
from borealis_engine.volume.proto.manifest import ManifestMalformed
from borealis_engine.volume.proto.pages import EXTENT, PAGE

FILES_A_TURN: Final = 32  # files created before yielding to the event loop
type OnProgress = Callable[[int, int], None]  # gets the bytes that are written, and the bytes to write in all


async def write_files(
    tree: FileTree, sizes: Mapping[str, int], data: Path, read: Read, progress: OnProgress, later: Container[str] = ()
) -> None:
    """Write the directories of an image, and the files with these `sizes`, into the empty directory `data`.

    Files named in `later` are created with the right length but no content, which is fetched on demand. Errors of
    `read` propagate. Raise AttachFailed if the image is malformed. If the files do not fit, raise DiskTooSmall before
    writing anything.
    """
    now = await asyncio.to_thread(lambda: {path: size for path, size in sizes.items() if path not in later})
    size = sum(now.values())
    done = 0

    def count(pages: int) -> None:
        nonlocal done
        done = min(done + pages * PAGE, size)
        progress(done, size)

    _require_space(size, data)
    await create_files(tree.directories, sizes, data)
    with as_failed_attach():
        await visit_pages(tree, read, PageWriter(data, now).write, count, extents=list_keys(now))


@contextmanager
def as_failed_attach() -> Iterator[None]:
    """Convert errors about a malformed or undecryptable page image inside the context to AttachFailed."""
    try:
        yield
    except ImageUndecryptable as error:
        raise AttachFailed(str(error)) from error
    except ManifestMalformed as error:
        raise AttachFailed(f"the image is malformed: {error}") from error


def _require_space(size: int, data: Path) -> None:
    free = DiskSpace.of(data).free
    if free < size:
        raise DiskTooSmall(
            f"the files that the server needs at its start have {size >> 20} MiB, and {data} has space for "
            f"{free >> 20} MiB: enlarge the disk of the instances (spec.instance.scratch)"
        )


async def create_files(directories: Iterable[str], sizes: Mapping[str, int], data: Path) -> None:
    """Create the directories that are missing, and new files with the right length."""
    for directory in sorted(directories):
        (data / directory).mkdir(mode=0o700, exist_ok=True)
    for number, (path, size) in enumerate(sizes.items()):
        descriptor = os.open(f"{data}/{path}", os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
        try:
            if size:
                os.truncate(descriptor, size)
        finally:
            os.close(descriptor)
        if not number % FILES_A_TURN or size >= EXTENT:
            await asyncio.sleep(0)  # there may be a million, and a leader in this process has a lease to keep


class PageWriter:
    """Writes pages into the files of a directory."""

    def __init__(self, data: Path, sizes: Mapping[str, int]) -> None:
        self._data = data
        self._sizes = sizes

    def write(self, path: str, stretches: Iterable[Stretch]) -> None:
        """Write pages into the file `path`, which must exist."""
        size = self._sizes[path]
        descriptor = os.open(f"{self._data}/{path}", os.O_WRONLY)
        try:
            for offset, content in stretches:
                part = content[: size - offset]  # the last page may be cut short
                if os.pwrite(descriptor, part, offset) != len(part):
                    raise AttachFailed(f"{self._data / path} cannot be written as a whole")
        finally:
            os.close(descriptor)
