"""Lays out the files of an image in an empty directory."""

import asyncio
import os
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path

from borealis_engine.postgres.disk_room import DiskRoom
from borealis_engine.postgres.errors import AttachFailed, DiskTooSmall
from borealis_engine.postgres.image_reader import Read, Stretch, read_tree, visit_pages
from borealis_engine.proto.manifest import Manifest, ManifestMalformed
from borealis_engine.proto.pages import PAGE
from borealis_engine.proto.tree import FileEntry, FileTree


async def restore(
    manifest: Manifest, data: Path, read: Read, progress: Callable[[int, int], None],
    wanted: Callable[[FileEntry], bool] = lambda file: True, *, reserve: bool = True,
) -> FileTree:  # fmt: skip
    """Write the files and directories of an image into `data`, an empty directory. Every piece is verified.

    Files that are not `wanted` get their length, and no content. With `reserve`, room for it is reserved. The caller
    writes what an image does not have: configuration, standby.signal, and history files in pg_wal. `progress` gets the
    bytes done and the bytes of all wanted files. `read` raises its own errors. Raise AttachFailed if the image is
    malformed, and if the disk is too small, before anything is written.
    """
    done = size = 0

    def count(pages: int) -> None:
        nonlocal done
        done = min(done + pages * PAGE, size)
        progress(done, size)

    try:
        tree = await read_tree(manifest, read)
        now = replace(tree, files={path: file for path, file in tree.files.items() if wanted(file)})
        size = sum(file.size for file in now.files.values())
        _require_room(manifest.point.size if reserve else size, data)
        await _create(tree, data, lambda file: reserve and not wanted(file))
        await visit_pages(now, read, _Writer(data, tree).write, count)
    except ManifestMalformed as error:
        raise AttachFailed(f"the image is malformed: {error}") from error
    return tree


def _require_room(size: int, data: Path) -> None:
    free = DiskRoom.of(data).free
    if free < size:
        raise DiskTooSmall(
            f"the database has {size >> 20} MiB, and {data} has room for {free >> 20} MiB: "
            "enlarge the disk of the instances (spec.instance.scratch)"
        )


async def _create(tree: FileTree, data: Path, reserved: Callable[[FileEntry], bool]) -> None:
    """Create all directories, and all files with the right length, some with the room for their content."""
    for directory in sorted(tree.directories):
        (data / directory).mkdir(mode=0o700)
    for path, file in tree.files.items():
        descriptor = os.open(data / path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
        if reserved(file):
            os.posix_fallocate(descriptor, 0, file.size)
        else:
            os.truncate(descriptor, file.size)
        os.close(descriptor)
        await asyncio.sleep(0)  # there may be a million, and a leader in this process has a lease to keep


class _Writer:
    """Writes pages into the files of a directory."""

    def __init__(self, data: Path, tree: FileTree) -> None:
        self._data, self._tree = data, tree

    def write(self, path: str, stretches: Iterable[Stretch]) -> None:
        size = self._tree.files[path].size
        with (self._data / path).open("r+b", buffering=0) as file:
            for offset, content in stretches:
                part = content[: size - offset]  # the last page may be cut short
                if os.pwrite(file.fileno(), part, offset) != len(part):
                    raise AttachFailed(f"{self._data / path} cannot be written as a whole")
