"""Extracts the files of an image into an empty directory."""

import asyncio
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final, TypeAlias

from borealis_engine.host.disk_space import DiskSpace
from borealis_engine.host.errors import AttachFailed, DiskTooSmall
from borealis_engine.images.blob_cipher import ImageUndecryptable
from borealis_engine.images.image_reader import Read, Stretch, visit_pages
from borealis_engine.proto.manifest import ManifestMalformed
from borealis_engine.proto.pages import EXTENT, PAGE
from borealis_engine.proto.tree import FileEntry, FileTree

FILES_A_TURN: Final = 32  # that are created in one turn of the event loop
OnProgress: TypeAlias = Callable[[int, int], None]  # gets the bytes that are written, and the bytes to write in all


async def write_files(
    tree: FileTree, data: Path, read: Read, progress: OnProgress, wanted: Callable[[FileEntry], bool]
) -> None:
    """Write the files and directories of an image into `data`, an empty directory. Every piece is verified.

    Files that are not `wanted` get their length, and no content. `read` raises its own errors. Raise AttachFailed if
    the image is malformed. Raise DiskTooSmall before anything is written.
    """
    now = replace(tree, files=await asyncio.to_thread(select_files, tree, wanted))
    size = sum(file.size for file in now.files.values())
    done = 0

    def count(pages: int) -> None:
        nonlocal done
        done = min(done + pages * PAGE, size)
        progress(done, size)

    _require_space(size, data)
    await _create(tree, data)
    with as_failed_attach():
        await visit_pages(now, read, _Writer(data, tree).write, count)


@contextmanager
def as_failed_attach() -> Iterator[None]:
    """Raise AttachFailed if the block finds an image malformed, or cannot decrypt it."""
    try:
        yield
    except ImageUndecryptable as error:
        raise AttachFailed(str(error)) from error
    except ManifestMalformed as error:
        raise AttachFailed(f"the image is malformed: {error}") from error


def select_files(tree: FileTree, wanted: Callable[[FileEntry], bool]) -> dict[str, FileEntry]:
    """Return the wanted files by path. There may be a million, so the event loop calls this in a thread."""
    return {path: file for path, file in tree.files.items() if wanted(file)}


def _require_space(size: int, data: Path) -> None:
    free = DiskSpace.of(data).free
    if free < size:
        raise DiskTooSmall(
            f"the files that the server needs at its start have {size >> 20} MiB, and {data} has space for "
            f"{free >> 20} MiB: enlarge the disk of the instances (spec.instance.scratch)"
        )


async def _create(tree: FileTree, data: Path) -> None:
    """Create all directories, and all files with the right length."""
    for directory in sorted(tree.directories):
        (data / directory).mkdir(mode=0o700)
    for number, (path, file) in enumerate(tree.files.items()):
        descriptor = os.open(f"{data}/{path}", os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
        try:
            if file.size:
                os.truncate(descriptor, file.size)
        finally:
            os.close(descriptor)
        if not number % FILES_A_TURN or file.size >= EXTENT:
            await asyncio.sleep(0)  # there may be a million, and a leader in this process has a lease to keep


class _Writer:
    """Writes pages into the files of a directory."""

    def __init__(self, data: Path, tree: FileTree) -> None:
        self._data, self._tree = data, tree

    def write(self, path: str, stretches: Iterable[Stretch]) -> None:
        size = self._tree.files[path].size
        descriptor = os.open(f"{self._data}/{path}", os.O_WRONLY)
        try:
            for offset, content in stretches:
                part = content[: size - offset]  # the last page may be cut short
                if os.pwrite(descriptor, part, offset) != len(part):
                    raise AttachFailed(f"{self._data / path} cannot be written as a whole")
        finally:
            os.close(descriptor)
