"""Copies a page image into a directory, and continues after an interruption.

A file that is complete and durable gets a modification time of its own, its *stamp*. Any write replaces the stamp, and
a renamed file has that of another path. So a later attempt keeps exactly the files that recovery has not changed.

Invariant: a file with its stamp has the content of the page image. A crash of the machine could keep a write and lose
its modification time, so no file is kept if the machine has restarted since a server last ran in the directory.
"""

import asyncio
import os
import shutil
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from borealis_engine.contract.formats import JsonValue
from borealis_engine.instance.images.archive import unpack
from borealis_engine.instance.images.extraction import PageWriter, as_failed_attach, create_files
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.image_reader import read_tree, visit_pages
from borealis_engine.instance.images.initial_image import decrypt_image
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.instance.images.tree.file_tree import ExtentKey, in_batches, list_keys
from borealis_engine.offsite.export.durability import replace_file, sync_file_system
from borealis_engine.service.host.directories import read_boot_id
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import DiskTooSmall
from borealis_engine.service.paths import exists
from borealis_engine.volume.proto.pages import EXTENT, PAGE
from borealis_engine.volume.proto.tree import count_extents

BATCH: Final = 128  # extents between two checkpoints of the download: at most 1 GiB
WORKING_SPACE: Final = 256 << 20  # for the log and the temporary files of the recovery
STAMPS: Final = 1 << 30  # seconds since 1970; all lie before 2005


@dataclass(frozen=True, slots=True, kw_only=True)
class DownloadState(JsonValue):
    """What the stamps do not say."""

    image: str = ""  # the name of the page image
    partial: str = ""  # the path of a file whose first `extents` extents are durable
    extents: int = 0
    boot: str = ""  # the machine's boot ID when a server was last started in the directory; empty if none was


class Download:
    """The `KeptDirectory` of an export."""

    def __init__(self, path: Path, state_file: Path, tell: Callable[[str], None]) -> None:
        self.path = path
        self._state_file = state_file
        self._tell = tell
        self._state = DownloadState.from_json(state_file.read_bytes()) if exists(state_file) else DownloadState()

    @property
    def image(self) -> str:
        """The name of the page image that an earlier attempt has begun to copy; empty if there was none."""
        return self._state.image

    async def fill(self, image: StartingImage, rules: FileRules) -> None:
        """Make the directory equal to `image`. Raise DiskTooSmall before copying if the rest does not fit."""
        is_trusted = self._state.image == image.name and self._state.boot in ("", read_boot_id())
        if not is_trusted or isinstance(image, InitialImage):
            await asyncio.to_thread(self._start_over, image.name)
        if isinstance(image, InitialImage):
            self._require_space(0)
            plain = await asyncio.to_thread(decrypt_image, image.image, image.keys)
            await asyncio.to_thread(unpack, plain, self.path)
            await asyncio.to_thread(rules.write_initial_log, plain, self.path)
        else:
            with as_failed_attach():
                await self._copy(image)
        await asyncio.to_thread(self._save, DownloadState(image=image.name, boot=read_boot_id()))
        self._tell("starting the recovery")

    def _start_over(self, image: str) -> None:
        if exists(self.path):
            shutil.rmtree(self.path)
        self.path.mkdir(mode=0o700)
        sync_file_system(self.path)
        self._save(DownloadState(image=image))

    async def _copy(self, image: LaterImage) -> None:
        tree = await read_tree(image.manifest, image.read, image.keys)
        sizes = await tree.read_sizes()
        begun = self._state
        kept = await asyncio.to_thread(self._delete_changed, sizes, {*tree.directories})
        new = {path: size for path, size in sizes.items() if path not in kept}
        skipped = {begun.partial: begun.extents} if begun.partial in kept else {}
        lacking = new | {path: sizes[path] for path in skipped}
        total = sum(sizes.values())
        left = sum(lacking.values()) - EXTENT * sum(skipped.values())
        self._require_space(left)
        await create_files(tree.directories, new, self.path)

        def count(pages: int) -> None:
            nonlocal left
            left = max(0, left - pages * PAGE)
            self._tell(f"copying the page image: {100 * (total - left) // max(total, 1)} % of {total >> 20} MiB")

        count(0)
        write = PageWriter(self.path, sizes).write
        extents = (key for key in list_keys(lacking) if key[1] >= skipped.get(key[0], 0))
        recording = None
        try:
            for batch in in_batches(extents, BATCH):
                await visit_pages(tree, image.read, write, count, extents=batch)
                if recording:
                    await asyncio.shield(recording)
                recording = asyncio.create_task(asyncio.to_thread(self._record, batch, sizes))
        finally:
            if recording:
                await recording

    def _delete_changed(self, sizes: Mapping[str, int], directories: set[str]) -> set[str]:
        """Delete all but the stamped files and the partial one, and return the paths of these."""
        kept = set[str]()
        for path, entry in _walk(self.path):
            if entry.is_dir(follow_symlinks=False):
                if path not in directories:
                    os.rmdir(entry)
                continue
            info = entry.stat(follow_symlinks=False)
            is_intact = info.st_mtime == self._stamp(path) or path == self._state.partial
            if is_intact and info.st_size == sizes.get(path):
                kept.add(path)
            else:
                os.unlink(entry)
        if self._state.partial and self._state.partial not in kept:
            self._save(replace(self._state, partial="", extents=0))
        return kept

    def _require_space(self, size: int) -> None:
        free = DiskSpace.of(self.path).free
        if free < size + WORKING_SPACE:
            raise DiskTooSmall(
                f"the export needs {(size + WORKING_SPACE) >> 20} MiB, and its disk has {free >> 20} MiB left:"
                " free space, or choose another directory"
            )

    def _record(self, batch: Sequence[ExtentKey], sizes: Mapping[str, int]) -> None:
        """Make a batch durable, and stamp the files that it has completed."""
        sync_file_system(self.path)
        partial = ""
        extents = 0
        for path, number in dict(batch).items():
            if number + 1 == count_extents(sizes[path]):
                os.utime(self.path / path, (self._stamp(path), self._stamp(path)))
            else:
                partial = path
                extents = number + 1
        self._save(replace(self._state, partial=partial, extents=extents))

    def _stamp(self, path: str) -> int:
        return zlib.crc32(os.fsencode(f"{self._state.image}/{path}")) % STAMPS

    def _save(self, state: DownloadState) -> None:
        replace_file(self._state_file, state.to_json().encode())
        self._state = state


def _walk(folder: Path, prefix: str = "") -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Yield all entries with their relative paths, each directory after its content."""
    for entry in list(os.scandir(folder)):
        if entry.is_dir(follow_symlinks=False):
            yield from _walk(Path(entry), f"{prefix}{entry.name}/")
        yield prefix + entry.name, entry
