"""Follows what a server with clients changes in its data directory, in case its own files must become a page image.

Until then it costs one listing of the files and the marks of the preloaded library.
"""

import asyncio
import json
import logging
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final, Self

from borealis_engine.client.creation import open_image
from borealis_engine.client.errors import BlobUnavailable
from borealis_engine.encryption.ring import KeyRing
from borealis_engine.images.capture import Capture
from borealis_engine.images.changes import settle
from borealis_engine.images.data_directory import DataDirectory
from borealis_engine.images.file_listing import FileTimes, find_files
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.image_reader import Read, read_tree
from borealis_engine.images.lazy.lazy_files import LazyFiles
from borealis_engine.images.lazy.missing_pages import MissingPages
from borealis_engine.images.lazy.page_faults import PageFaults
from borealis_engine.images.starting_image import InitialImage, LaterImage
from borealis_engine.images.write_notes import WriteNotes
from borealis_engine.proto.manifest import parse_manifest, render_manifest

log = logging.getLogger(__name__)
SLOTS: Final = 1 << 16  # changed files, or extents of 8 MiB. With more, each changed file is copied whole
_STATE, _IMAGE, _MARKS = "state.json", "image", "marks"  # the files of `save`


class ChangedFiles:
    """The changes of one directory since it was extracted."""

    def __init__(self, directory: DataDirectory, scratch: Path, times: Mapping[str, FileTimes] | None = None) -> None:
        """Create it before the server starts with `notes.environment`. This blocks. The caller deletes `scratch`."""
        self.directory, self.scratch, self.notes = directory, scratch, WriteNotes(scratch / "notes", SLOTS)
        if times is None:
            times = settle(find_files(directory.path, directory.rules).files) if directory.tree else {}
        self._times = times

    def begin_capture(self, lazy: LazyFiles, keys: KeyRing | None) -> Capture:
        """Return what makes images that share the unchanged pages with the directory's own image. This blocks."""
        files = self.directory
        return Capture(
            files.path,
            self.scratch / "spool",
            files.rules,
            base=files.tree,
            notes=self.notes,
            lazy=lazy,
            keys=keys,
            extracted=self._times,
        )

    def save(self) -> None:
        """Write what `reopen` needs, after the server has ended and before a capture clears the marks. This blocks."""
        files, image = self.directory, self.directory.image
        is_initial = isinstance(image, InitialImage)
        lazy = files.faults.map.inodes if files.faults else {}
        content = image.image.blob if isinstance(image, InitialImage) else render_manifest(image.manifest)
        (self.scratch / _IMAGE).write_bytes(content)
        (self.scratch / _MARKS).write_bytes(self.notes.dump())
        state = {"image": image.name, "is_initial": is_initial, "times": self._times, "lazy": lazy}
        (self.scratch / _STATE).write_text(json.dumps(state))

    @classmethod
    async def reopen(cls, data: Path, scratch: Path, rules: FileRules, read: Read, keys: KeyRing | None) -> Self:
        """Return the changes that another process has saved. `read` gives the pieces of the directory's image.

        Raise BlobUnavailable if pages are missing and that image cannot be read.
        """
        state = json.loads(await asyncio.to_thread((scratch / _STATE).read_bytes))
        content = await asyncio.to_thread((scratch / _IMAGE).read_bytes)
        if state["is_initial"]:
            initial = InitialImage(open_image(content, state["image"]), keys)
            directory = DataDirectory(path=data, image=initial, rules=rules)
        else:
            image = LaterImage(state["image"], parse_manifest(content), read, keys=keys)
            directory = await _reopen_later(DataDirectory(path=data, image=image, rules=rules), image, state["lazy"])
        changes = cls(directory, scratch, {path: FileTimes(*times) for path, times in state["times"].items()})
        changes.notes.load(await asyncio.to_thread((scratch / _MARKS).read_bytes))
        return changes


async def _reopen_later(bare: DataDirectory, image: LaterImage, lazy: Mapping[str, int]) -> DataDirectory:
    """Return the directory with its image's tree, and with the source of its missing pages."""
    missing = MissingPages(bare.path, lazy) if lazy else None
    try:
        tree = await read_tree(image.manifest, image.read, image.keys)
    except BlobUnavailable as error:
        if missing is not None and missing.left:
            raise
        log.warning("all pages are copied, because the image of this directory cannot be read: %s", error)
        return bare
    if missing is None:
        return replace(bare, tree=tree)
    missing.drop_claims()
    files = {path: tree.files[path] for path in lazy}
    return replace(bare, tree=tree, faults=PageFaults(missing, replace(tree, files=files), image.read))
