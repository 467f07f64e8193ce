"""Tracks the changes in a reader's or writer's data directory, in case its own files must become a page image.

That happens only when replicas are resynchronized. Until then, the only costs are one listing of the files at startup,
and the preloaded library's marking of written pages.
"""

import asyncio
import json
import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Final, Self

from borealis_engine.instance.cache.fetching.lazy_files import LazyFiles
from borealis_engine.instance.cache.page_cache import PageCache
from borealis_engine.instance.cache.spill_store import OpenSpill
from borealis_engine.instance.directory.capture import Capture
from borealis_engine.instance.directory.changes import settle
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.instance.directory.file_listing import FileTimes, find_files, take_created
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.image_reader import read_tree
from borealis_engine.instance.images.piece_reader import Read
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.volume.client.creation import open_image
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import parse_manifest, render_manifest

log = logging.getLogger(__name__)
SLOTS: Final = 1 << 16  # changed files, or extents of 8 MiB. With more, each changed file is copied whole
# The files of `save`
_STATE: Final = "state.json"
_IMAGE: Final = "image"
_SOURCE: Final = "source"
_MARKS: Final = "marks"


class ChangedFiles:
    """Tracks which files and pages of a data directory have changed since it was extracted from a page image."""

    def __init__(self, directory: DataDirectory, scratch: Path, times: Mapping[str, FileTimes]) -> None:
        self.directory = directory
        self.scratch = scratch
        self.notes = WriteNotes(scratch / "notes", SLOTS)
        self._times = dict(times)  # of the files as the directory's image has them

    @classmethod
    async def follow(cls, directory: DataDirectory, scratch: Path) -> Self:
        """Start tracking changes to a data directory, keeping the state in `scratch`, which the caller later deletes.

        Call this before the server starts, and start the server with the result's `notes.environment`.
        """
        times: Mapping[str, FileTimes] = {}
        if directory.tree is not None:
            found = await asyncio.to_thread(find_files, directory.path, directory.rules, directory.lazy_files())
            times = await asyncio.to_thread(settle, found.files)
        return await asyncio.to_thread(cls, directory, scratch, times)

    def begin_capture(self, lazy: LazyFiles, keys: KeyRing | None) -> Capture:
        """Return a `Capture` that makes incremental page images of this data directory. This blocks.

        The increments are based on the image from which the directory was extracted. If the disk cache has since
        switched to a newer image, they are based on that one. All pages on the local disk are then copied, because only
        the other pages are known to match the newer image.
        """
        files = self.directory
        self._times |= take_created(lazy)
        base, _ = lazy.find_source() or (files.tree, {})
        return Capture(
            files.path,
            self.scratch / "spool",
            files.rules,
            base=base,
            notes=self.notes,
            lazy=lazy,
            keys=keys,
            extracted=self._times if base is files.tree else {},
        )

    def save(self) -> None:
        """Save the record of changed files to disk, so that a restarted agent can `reopen` it. This blocks.

        Call it after the disk cache has stopped evicting and spilling pages, and before a page image is made.
        """
        image = self.directory.image
        cache = self.directory.cache
        content = image.image.blob if isinstance(image, InitialImage) else render_manifest(image.manifest)
        (self.scratch / _IMAGE).write_bytes(content)
        (self.scratch / _MARKS).write_bytes(self.notes.dump())
        if cache is not None and cache.image is not None:
            (self.scratch / _SOURCE).write_bytes(render_manifest(cache.image.manifest))
        if cache is not None:
            self._times |= take_created(cache.faults.deferred)
        state = {
            "image": image.name,
            "is_initial": isinstance(image, InitialImage),
            "times": self._times,
            "source": cache.image.name if cache and cache.image else None,
            "cache": cache.dump() if cache else None,
        }
        (self.scratch / _STATE).write_text(json.dumps(state))

    @classmethod
    async def reopen(
        cls, data: Path, scratch: Path, rules: FileRules, read: Read, keys: KeyRing | None, open_spill: OpenSpill
    ) -> Self:
        """Restore the change tracking of a data directory from the state that an earlier agent process has saved.

        `read` fetches byte ranges of page images. The caller must close the directory's disk cache. Raise
        BlobUnavailable if the directory lacks pages, and the image that holds them cannot be read.
        """

        async def load(name: str, file: str) -> LaterImage:
            content = await asyncio.to_thread((scratch / file).read_bytes)
            return LaterImage(name, parse_manifest(content), read, keys=keys)

        state = json.loads(await asyncio.to_thread((scratch / _STATE).read_bytes))
        image: StartingImage
        if state["is_initial"]:
            content = await asyncio.to_thread((scratch / _IMAGE).read_bytes)
            image = InitialImage(open_image(content, state["image"]), keys)
        else:
            image = await load(state["image"], _IMAGE)
        source = None
        if state["source"] is not None:
            needed = await load(state["source"], _SOURCE)
            source = (needed, await read_tree(needed.manifest, read, keys))
        tree = await _find_own_tree(image, source)
        cache = PageCache.load(state["cache"], data, rules, open_spill, source) if state["cache"] else None
        directory = DataDirectory(path=data, image=image, rules=rules, tree=tree, cache=cache)
        changes = cls(directory, scratch, {path: FileTimes(*times) for path, times in state["times"].items()})
        changes.notes.load(await asyncio.to_thread((scratch / _MARKS).read_bytes))
        return changes


async def _find_own_tree(image: StartingImage, source: tuple[LaterImage, FileTree] | None) -> FileTree | None:
    """Return the file tree of `image`, the page image from which a data directory was extracted.

    Return None if a new image cannot build on it: it is the volume's initial image, it cannot be read, or the disk
    cache has switched to another image (`source`).
    """
    if source is not None:
        return source[1] if source[0].name == image.name else None
    if isinstance(image, InitialImage):
        return None
    try:
        return await read_tree(image.manifest, image.read, image.keys)
    except BlobUnavailable as error:
        log.warning("could not read this instance's base page image, uploading all pages: %s", error)
        return None
