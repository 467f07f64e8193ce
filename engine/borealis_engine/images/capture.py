"""Makes images of a data directory: it copies what changed since the last image into blobs.

Invariant: while `Capture.capture` runs, the server is stopped or quiesced. If a file changes all the same, the
capture fails.

Invariant: an image is encrypted as a whole or not at all. A capture with keys never names a plain blob.
"""

import asyncio
import os
from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from operator import itemgetter
from pathlib import Path
from typing import Final

from borealis_engine.encryption.ring import KeyRing
from borealis_engine.host.errors import CaptureFailed
from borealis_engine.images.blob_cipher import BlobEncryptor
from borealis_engine.images.blob_usage import BlobUsage, find_used, find_whole
from borealis_engine.images.blob_writer import BlobWriter
from borealis_engine.images.changes import ChangedPages, find_changes, find_different, settle
from borealis_engine.images.extraction import select_files
from borealis_engine.images.file_listing import FileTimes, ImageFiles, find_files
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.image_reader import Read, Stretch, read_tree, visit_pages
from borealis_engine.images.lazy.lazy_files import COMPLETE, LazyFiles
from borealis_engine.images.manifest_writer import ManifestWriter
from borealis_engine.images.spool import SendBlob, Spool
from borealis_engine.images.tree_writer import TreeWriter
from borealis_engine.images.write_notes import WriteNotes, WrittenPages
from borealis_engine.proto.manifest import ImagePoint, Manifest
from borealis_engine.proto.pages import EXTENT, EXTENT_PAGES, PAGE
from borealis_engine.proto.tree import FileTree, LargeFile

# An image may rewrite so many bytes of half-empty blobs, plus as many as the last image has written
EMPTY_AT_LEAST: Final = 64 << 20
COMPARED_AT_ONCE: Final = 2  # layers; each occupies a thread of the event loop while it waits for spilled pages


@dataclass(frozen=True, slots=True, kw_only=True)
class Captured:
    """A new image."""

    manifest: bytes
    blobs: Mapping[str, Path]  # the files to upload: those of `sizes` that were not streamed
    sizes: Mapping[str, int]  # of the blobs that no published image has


class Capture:
    """Makes the images of one data directory, each from the one before."""

    def __init__(
        self,
        data: Path,
        spool: Path,
        rules: FileRules,
        *,
        base: FileTree | None = None,
        notes: WriteNotes | None = None,
        lazy: LazyFiles = COMPLETE,
        keys: KeyRing | None = None,
        extracted: Mapping[str, FileTimes] | None = None,
    ) -> None:
        """Create it before the server starts in `data`, or pass the settled times of that moment as `extracted`.

        `base` is the tree of the image that `data` was extracted from. Without it, the first image has every page
        and borrows no blob; missing pages are read for it. `spool` is a directory for blobs, and is emptied. The
        server is started with `notes.environment`. Without `notes`, changed files are copied whole.

        With `keys` the images are encrypted, and a plain `base` counts as none. Without them, an encrypted `base` is
        refused with CaptureFailed.
        """
        if base and base.decryptor and keys is None:
            raise CaptureFailed("a copy of an encrypted volume must be encrypted: set spec.storageEncrypted")
        base = base if keys is None or (base and base.decryptor) else None
        self._keys = keys
        self._data, self._spool, self._notes, self._lazy = data, Spool(spool), notes, lazy
        self._rules = rules
        source, inodes = lazy.find_source() or (None, {})
        self._foreign = None if base else source  # an image whose blobs may not be named
        self._inodes = inodes if source is base else {}  # of the last image's files, by path
        self._tree = base or FileTree()  # of the last image
        self.manifests = ManifestWriter(self._tree.image, self._spool, keys)
        if extracted is None:
            extracted = find_files(data, rules, lazy).files if base else {}
        same = {path: times for path, times in extracted.items() if path in self._tree.files}
        self._times = settle(same)  # of the files as the last image has them
        self._usage = BlobUsage(self._tree.blobs)
        self._named = set(self._tree.blobs)  # by the last manifest
        self._count_used(self._tree.files)
        self._dropped = frozenset[str]()  # see `keep_only`
        self._frozen: ImageFiles | None = None  # see `freeze`
        self._written = 0  # bytes of the new blobs of the last image

    @property
    def streamed(self) -> frozenset[str]:
        """Return the blobs of the last image that only the storage nodes have, and that no published image names."""
        return self._spool.streamed

    def capture(
        self,
        point: ImagePoint,
        *,
        largest_blob: int,
        tidy: bool = True,
        send: SendBlob | None = None,
        image_format: int = 1,
    ) -> Captured:
        """Make the next image. This blocks for as long as it copies, so call it in a thread.

        `point.size` is replaced by the size of the files. `largest_blob` comes from `core.placement`. If a capture or
        a publication fails, replay may go on: the next image has all that changed since, and `Captured.blobs` names
        again what was not published. Raise CaptureFailed if the directory changes meanwhile. With `tidy`, what is left
        in half-empty blobs is written anew. `send` is that of `BlobWriter`.
        """
        largest_blob = self._spool.limit_blob(largest_blob)
        written = self._notes.read() if self._notes and self._notes.used else None
        seen = self._list_files()
        times = settle(seen.files)  # before the copy: so a later write shows in the times
        emptied = self._dropped.intersection(self._usage.sizes)
        if tidy:
            emptied |= self._usage.choose_emptied(budget=EMPTY_AT_LEAST + self._written, largest=largest_blob)
        writer = BlobWriter(self._spool, largest_blob, None if self._keys is None else BlobEncryptor(self._keys), send)
        try:
            changes = find_changes(self._times, seen.files, written)
            for path in changes:
                if (inode := seen.files[path].inode) == self._inodes.get(path):
                    changes[path] = self._without_unchanged(inode, changes[path])
            moving = {user for user in self._usage.users(emptied) if isinstance(user, str)} & seen.files.keys()
            trees = TreeWriter(self._data, self._rules, self._tree, seen, writer, self._lazy)
            tree = trees.write(changes, emptied, moving)
            _require_same(seen, self._list_files())
            self._require_same_marks(written, seen)
        except BaseException:
            writer.abandon()
            raise
        self._adopt(tree, {*changes, *moving}, writer.blobs)
        self._times = times
        self._inodes = {path: each.inode for path, each in seen.files.items()}
        if self._notes:
            self._notes.clear()
        removed = self._named.union(writer.blobs) - self._usage.sizes.keys()
        self._named = set(self._usage.sizes)
        self._spool.remove(removed)
        manifest = self.manifests.write(
            replace(point, size=sum(times.size for times in seen.files.values())),
            tree.buckets,
            added=writer.blobs,
            key=writer.encryptor.name if writer.encryptor else None,
            removed=removed,
            image_format=image_format,
        )
        return Captured(manifest=manifest, blobs=dict(self._spool.files), sizes=dict(self._spool.sizes))

    def freeze(self) -> None:
        """List the files once for all further images, after the server has been shut down. This blocks.

        From now on a file may change only if `copy_whole` is called for it afterwards.
        """
        self._frozen = find_files(self._data, self._rules, self._lazy)

    def follow_links(self, data: Path) -> None:
        """Make further images of another directory, in which unchanged files are hard links at the same paths.

        Any other file there is new, whatever its path. The old directory has to stay, since it has the map of the
        missing pages. No server may run in either.
        """
        self._data = data

    def keep_only(self, blobs: frozenset[str]) -> None:
        """Have images name no other blobs of the base than these. No page may be missing in the directory."""
        self._dropped = frozenset(self._usage.sizes) - blobs

    def published(self, captured: Captured) -> None:
        """Delete the blobs of an image that was published. Later images name them without having their files."""
        self._spool.remove(captured.sizes)

    def renew(self) -> "Capture":
        """Return a successor whose first image copies every page that is here or spilled.

        Do not use this one again. The other pages keep the blobs of the image from which they come.
        """
        source, _ = self._lazy.find_source() or (None, {})
        return Capture(
            self._data,
            self._spool.folder,
            self._rules,
            base=None if source is self._foreign else source,
            notes=self._notes,
            lazy=self._lazy,
            keys=self._keys,
            extracted={},
        )

    def copy_whole(self, *paths: str) -> None:
        """Have the next image copy all pages of these files that are here or spilled, changed or not."""
        for path in paths:
            self._times.pop(path, None)
            if self._frozen is not None and path in self._frozen.files:
                self._frozen.files[path] = FileTimes.of(os.stat(self._data / path))

    def _list_files(self) -> ImageFiles:
        frozen = self._frozen
        return replace(frozen, files=dict(frozen.files)) if frozen else find_files(self._data, self._rules, self._lazy)

    def _without_unchanged(self, inode: int, changed: ChangedPages) -> ChangedPages:
        """Leave out the pages that only an image has. The last image, which had this file, has them as well."""
        return lambda extent: changed(extent) & ~self._lazy.find_unchanged(inode, extent)

    def _require_same_marks(self, before: WrittenPages | None, seen: ImageFiles) -> None:
        """Raise CaptureFailed if the server has written further pages, which the times of tracked files do not show."""
        inodes = (times.inode for times in seen.files.values())
        if self._notes and before and before.differs(self._notes.read(), inodes):
            raise CaptureFailed("a file changed while an image was made")

    def _adopt(self, tree: FileTree, written: Iterable[str], sizes: Mapping[str, int]) -> None:
        """Take over the tree of a new image, in which `written` are the files that changed."""
        self._written = sum(sizes.values())
        self._usage.sizes |= sizes
        for gone in self._tree.files.keys() - tree.files.keys():
            self._usage.put(gone, ())
        self._tree = tree
        self._count_used(written)

    def _count_used(self, paths: Iterable[str]) -> None:
        """Count again how much of each blob these files and the buckets use."""
        tree, usage = self._tree, self._usage
        for path in paths:
            file = tree.files[path]
            lists = [file.extents] if isinstance(file, LargeFile) else []
            usage.put(path, (*find_used(tree.extents(path), file.size), *find_whole(lists)))
        usage.put(None, find_whole(tree.buckets))
        usage.forget_unused()


def _require_same(before: ImageFiles, after: ImageFiles) -> None:
    """Raise CaptureFailed if a file changed between two listings."""
    if paths := find_different(before.files, after.files) | before.directories ^ after.directories:
        raise CaptureFailed(f"{min(paths)} changed while an image was made")


async def compare(
    manifest: Manifest,
    data: Path,
    rules: FileRules,
    read: Read,
    wanted: Callable[[str], bool] = lambda path: True,
    lazy: LazyFiles = COMPLETE,
    keys: KeyRing | None = None,
) -> tuple[str, ...]:
    """Return the differences between an image and a directory in which nothing writes, one line for each file.

    The content of those files is compared whose path is `wanted`, apart from pages that only an image has. Raise
    ManifestMalformed if the image is malformed.
    """
    tree = await read_tree(manifest, read, keys)
    seen = await asyncio.to_thread(find_files, data, rules)
    differences = await asyncio.to_thread(_compare_listings, tree, seen)

    def compare_pages(path: str, stretches: Iterable[Stretch]) -> None:
        if (offset := _find_difference(list(stretches), data / path, lazy)) is not None:
            differences.setdefault(path, f"pages from {offset // PAGE} on differ")

    def find_unchanged(path: str, extent: int) -> int:
        return lazy.find_unchanged(seen.files[path].inode, extent)

    compared = await asyncio.to_thread(
        select_files, tree, lambda file: wanted(file.path) and file.path not in differences
    )
    await visit_pages(
        replace(tree, files=compared), read, compare_pages, lambda pages: None, find_unchanged, COMPARED_AT_ONCE
    )
    return tuple(f"{path}: {differences[path]}" for path in sorted(differences))


def _find_difference(stretches: Sequence[Stretch], path: Path, lazy: LazyFiles) -> int | None:
    """Return the offset of the first stretch that a file has otherwise, or None. All are of one extent."""
    extent = stretches[0][0] // EXTENT
    pages = sum(((1 << len(content) // PAGE) - 1) << offset // PAGE % EXTENT_PAGES for offset, content in stretches)
    runs = lazy.read(path, extent, pages)
    for offset, content in stretches:
        start, run = runs[bisect_right(runs, offset, key=itemgetter(0)) - 1]
        here = run[offset - start : offset - start + len(content)]
        if content[: len(here)] != here:
            return offset
    return None


def _compare_listings(tree: FileTree, seen: ImageFiles) -> dict[str, str]:
    """Return by path how the names and sizes in an image differ from those in a directory."""
    alone = (tree.directories ^ seen.directories) | (tree.files.keys() ^ seen.files.keys())
    differences = dict.fromkeys(alone, "only the image or only the directory has it")
    for path in tree.files.keys() & seen.files.keys():
        there, here = tree.files[path].size, seen.files[path].size
        if there != here:
            differences[path] = f"{there} bytes in the image, {here} in the directory"
    return differences
