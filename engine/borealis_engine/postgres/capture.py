"""Makes images of a data directory: it copies what changed since the last image into blobs.

Invariant: while `Capture.capture` runs, PostgreSQL is stopped, or its replay is paused after a restartpoint. If a file
changes all the same, the capture fails.
"""

import asyncio
import os
import shutil
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import accumulate
from pathlib import Path
from typing import Final

from borealis_engine.postgres.blob_usage import BlobUsage, find_used, find_whole
from borealis_engine.postgres.blob_writer import BlobWriter
from borealis_engine.postgres.changes import ChangedPages, find_changes, settle
from borealis_engine.postgres.disk_room import DiskRoom
from borealis_engine.postgres.errors import CaptureFailed
from borealis_engine.postgres.image_files import ImageFiles, find_files
from borealis_engine.postgres.image_reader import Read, Stretch, find_placements, read_tree, visit_pages
from borealis_engine.postgres.lazy_files import COMPLETE, LazyFiles
from borealis_engine.postgres.tree_writer import TreeWriter
from borealis_engine.postgres.write_notes import WriteNotes, WrittenPages
from borealis_engine.proto.manifest import ImagePoint, Manifest, render_manifest
from borealis_engine.proto.pages import PAGE
from borealis_engine.proto.tree import FileTree, LargeFile, count_extents

# Bytes of half-empty blobs that an image writes anew, beside as many as the last one has written
EMPTY_AT_LEAST: Final = 64 << 20
TIDY_SHARE: Final = 1 / 4  # of the free disk, for missing pages that move out of such blobs


@dataclass(frozen=True, slots=True, kw_only=True)
class Captured:
    """A new image. `blobs` has the files of those of its blobs that no published image has: they are to be uploaded."""

    manifest: bytes
    blobs: Mapping[str, Path]


class Capture:
    """Knows a data directory and the last image of it."""

    def __init__(
        self, data: Path, spool: Path, *, base: FileTree | None = None, notes: WriteNotes | None = None,
        lazy: LazyFiles = COMPLETE,
    ) -> None:  # fmt: skip
        """Create it before PostgreSQL starts in `data`, because it looks up the times of all files.

        `base` is what `restore` has returned for `data`. Without it, the first image has every page. `spool` is a
        directory for blobs, and is emptied. `notes` is what PostgreSQL is started with (`WriteNotes.environment`).
        Without it, changed files are copied whole.
        """
        self._data, self._spool, self._notes, self._lazy = data, spool, notes, lazy
        self._tree = base or FileTree()  # that of the last image
        self._loan = self._tree.loan
        found = self._look().files if base else {}
        same = {path: times for path, times in found.items() if path in self._tree.files}
        self._times = settle(same)  # of the files as the last image has them
        self._usage = BlobUsage(self._tree.blobs)
        self._count_used(self._tree.files)
        self._unpublished: dict[str, Path] = {}  # blobs of the last image that `published` has not confirmed
        self._written = 0  # bytes that the last image has written
        shutil.rmtree(spool, ignore_errors=True)
        spool.mkdir(mode=0o700, parents=True)

    def capture(self, point: ImagePoint, *, largest_blob: int, tidy: bool = True) -> Captured:
        """Make the next image. This blocks for as long as it copies, so call it in a thread.

        `point.size` does not matter: the image has its own. `largest_blob` is that of `core.placement`. If a capture or
        a publication fails, replay may go on: the next image has all that changed since, and `Captured.blobs` names
        again what was not published. Raise CaptureFailed if the directory changes meanwhile. With `tidy`, what is left
        in half-empty blobs is written anew.
        """
        written = self._notes.read() if self._notes and self._notes.used else None
        if written is None or written.full:
            self.copy_whole(*self._lazy.paths)
        if self._lazy.paths and self._lazy.is_complete():
            self._trust_times(written)
        seen = self._look()
        times = settle(seen.files)  # before the copy: so a later write shows in the times
        emptied = self._choose_emptied(largest_blob) if tidy else frozenset()
        writer = BlobWriter(self._spool, largest_blob)
        try:
            changes = find_changes(self._times, seen.files, written)
            for path in self._lazy.paths & changes.keys() & self._tree.files.keys():
                changes[path] = self._without_missing(path, changes[path])
            moving = {user for user in self._usage.users(emptied) if isinstance(user, str)} & seen.files.keys()
            tree = TreeWriter(self._data, self._tree, seen, writer, self._fetch).write(changes, emptied, moving)
            _require_same(seen, self._look())
            self._require_same_marks(written, seen)
        except BaseException:
            writer.abandon()
            raise
        self._adopt(tree, {*changes, *moving}, writer.blobs)
        self._times = times
        if self._notes:
            self._notes.clear()
        size, blobs = sum(times.size for times in seen.files.values()), self._usage.sizes
        manifest = Manifest(
            point=replace(point, size=size), tree=tree.buckets, blobs=blobs, loan=self._loan.within(blobs)
        )
        return Captured(manifest=render_manifest(manifest), blobs=dict(self._unpublished))

    def published(self, captured: Captured) -> None:
        """Delete the blobs of an image that was published. Later images name them without having their files."""
        for blob, path in captured.blobs.items():
            path.unlink(missing_ok=True)
            self._unpublished.pop(blob, None)

    def copy_whole(self, *paths: str) -> None:
        """Have the next image copy all pages of these files that are here, whatever their times and marks say."""
        for path in paths:
            self._times.pop(path, None)

    def _choose_emptied(self, largest_blob: int) -> frozenset[str]:
        """Return the blobs to tidy, as far as the disk has room for their missing pages.

        Those are fetched into their files, where they may take a hundred times as much room as in a blob.
        """
        wanted = self._usage.choose_emptied(budget=EMPTY_AT_LEAST + self._written, largest=largest_blob)
        files = {path: self._tree.files[path] for path in self._lazy.paths & self._usage.users(wanted)}
        needs = dict.fromkeys(wanted, 0)
        for each in find_placements(replace(self._tree, files=files)):
            if (blob := each.layer.piece.blob) in needs:
                needs[blob] += (each.live & self._lazy.missing(each.path, each.extent)).bit_count() * PAGE
        blobs, room = sorted(needs, key=needs.__getitem__), DiskRoom.of(self._data).free * TIDY_SHARE
        totals = accumulate(needs[blob] for blob in blobs)
        return frozenset(blob for blob, total in zip(blobs, totals, strict=True) if total <= room)

    def _look(self) -> ImageFiles:
        seen = find_files(self._data)
        for path in self._lazy.paths & seen.files.keys():
            seen.files[path] = seen.files[path]._replace(changed_ns=0)
        return seen

    def _trust_times(self, written: WrittenPages | None) -> None:
        """Let the times of lazy files count from now on: no fetch changes them any more.

        A written file keeps times that differ. This capture may fail, and the next one find the table of marks full.
        """
        files = find_files(self._data).files
        for path in self._lazy.paths & self._times.keys() & files.keys():
            if written and not written.knows(files[path].inode):
                self._times[path] = self._times[path]._replace(changed_ns=files[path].changed_ns)
        self._lazy = COMPLETE

    def _without_missing(self, path: str, changed: ChangedPages) -> ChangedPages:
        """Return the changed pages that are here. The last image has the missing ones as they are."""
        return lambda extent: changed(extent) & ~self._lazy.missing(path, extent)

    def _require_same_marks(self, before: WrittenPages | None, seen: ImageFiles) -> None:
        """Raise CaptureFailed if PostgreSQL has written further pages, which the times of lazy files do not show."""
        inodes = (times.inode for times in seen.files.values())
        if self._notes and before and before.differs(self._notes.read(), inodes):
            raise CaptureFailed("a file changed while an image was made")

    def _fetch(self, path: str, extent: int, pages: int) -> None:
        if path in self._lazy.paths:
            self._lazy.fetch(path, extent, pages)

    def _adopt(self, tree: FileTree, written: Iterable[str], blobs: Mapping[str, Path]) -> None:
        """Take over the tree of a new image, in which `written` are the files that changed."""
        sizes = {blob: path.stat().st_size for blob, path in blobs.items()}
        self._written = sum(sizes.values())
        self._usage.sizes |= sizes
        for gone in self._tree.files.keys() - tree.files.keys():
            self._usage.put(gone, ())
        self._tree = tree
        self._count_used(written)
        for blob, path in {**self._unpublished, **blobs}.items():
            if blob in self._usage.sizes:
                self._unpublished[blob] = path
            else:
                path.unlink()
                self._unpublished.pop(blob, None)

    def _count_used(self, paths: Iterable[str]) -> None:
        """Count anew what some files and the buckets use."""
        tree, usage = self._tree, self._usage
        for path in paths:
            file = tree.files[path]
            lists = [file.extents] if isinstance(file, LargeFile) else []
            usage.put(path, (*find_used(tree.extents(path), file.size), *find_whole(lists)))
        usage.put(None, find_whole(tree.buckets))
        usage.forget_unused()


def _require_same(before: ImageFiles, after: ImageFiles) -> None:
    """Raise CaptureFailed if a file changed between two looks."""
    if before != after:
        paths = {
            path for path, _ in before.files.items() ^ after.files.items()
        } | before.directories ^ after.directories
        raise CaptureFailed(f"{min(paths)} changed while an image was made")


async def compare(
    manifest: Manifest, data: Path, read: Read, wanted: Callable[[str], bool] = lambda path: True,
    lazy: LazyFiles = COMPLETE,
) -> tuple[str, ...]:  # fmt: skip
    """Return the differences between an image and a directory in which nothing writes, one line for each file.

    The content of those files is compared whose path is `wanted`, apart from missing pages. Raise ManifestMalformed
    if the image is malformed.
    """
    tree, seen = await read_tree(manifest, read), find_files(data)
    alone = (tree.directories ^ seen.directories) | (tree.files.keys() ^ seen.files.keys())
    differences = {path: "only the image or only the directory has it" for path in alone}
    for path in tree.files.keys() & seen.files.keys():
        there, here = tree.files[path].size, seen.files[path].size
        if there != here:
            differences[path] = f"{there} bytes in the image, {here} in the directory"

    def look(path: str, stretches: Iterable[Stretch]) -> None:
        if path not in differences:
            with (data / path).open("rb", buffering=0) as file:
                for offset, content in stretches:
                    here = os.pread(file.fileno(), len(content), offset)
                    if content[: len(here)] != here:
                        differences[path] = f"pages from {offset // PAGE} on differ"

    looked_at = {path: file for path, file in tree.files.items() if wanted(path)}
    extents = ((path, n) for path in lazy.paths & looked_at.keys() for n in range(count_extents(looked_at[path].size)))
    holes = await asyncio.to_thread(lambda: {extent: lazy.find_holes(*extent) for extent in extents})
    await visit_pages(replace(tree, files=looked_at), read, look, lambda pages: None, lambda *at: holes.get(at, 0))
    return tuple(f"{path}: {differences[path]}" for path in sorted(differences))
