"""Makes images of a data directory: it copies what changed since the last image into blobs.

Invariant: while `Capture.capture` runs, the server is stopped or quiesced. If a file changes all the same, the
capture fails.

Invariant: an image is encrypted as a whole or not at all. A capture with keys never names a plain blob.
"""

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import Final

from borealis_engine.encryption.ring import KeyRing
from borealis_engine.host.disk_space import DiskSpace
from borealis_engine.host.errors import CaptureFailed
from borealis_engine.images.blob_cipher import BlobEncryptor, seal_manifest
from borealis_engine.images.blob_usage import BlobUsage, find_used, find_whole
from borealis_engine.images.blob_writer import BlobWriter
from borealis_engine.images.changes import ALL, ChangedPages, find_changes, settle
from borealis_engine.images.extraction import select_files
from borealis_engine.images.file_listing import FileTimes, ImageFiles, find_files
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.image_reader import Read, Stretch, find_placements, read_tree, visit_pages
from borealis_engine.images.lazy.lazy_files import COMPLETE, LazyFiles
from borealis_engine.images.spool import SendBlob, Spool
from borealis_engine.images.tree_writer import TreeWriter
from borealis_engine.images.write_notes import WriteNotes, WrittenPages
from borealis_engine.proto.manifest import ImagePoint, Manifest, render_manifest
from borealis_engine.proto.pages import PAGE
from borealis_engine.proto.tree import FileTree, LargeFile, count_extents

# An image may rewrite so many bytes of half-empty blobs, plus as many as the last image has written
EMPTY_AT_LEAST: Final = 64 << 20
TIDY_SHARE: Final = 1 / 4  # share of the free disk for missing pages that move out of such blobs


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
        and borrows no blob; missing pages are fetched for it. `spool` is a directory for blobs, and is emptied. The
        server is started with `notes.environment`. Without `notes`, changed files are copied whole.

        With `keys` the images are encrypted, and a plain `base` counts as none. Without them, an encrypted `base` is
        refused with CaptureFailed.
        """
        if base and base.decryptor and keys is None:
            raise CaptureFailed("a copy of an encrypted volume must be encrypted: set spec.storageEncrypted")
        base = base if keys is None or (base and base.decryptor) else None
        self._keys = keys
        self._key_names = dict(base.decryptor.names) if base and base.decryptor else {}  # by blob, of the last image
        self._data, self._spool, self._notes, self._lazy = data, Spool(spool), notes, lazy
        self._rules, self._base = rules, base
        self._tree = base or FileTree()  # of the last image
        self._loan = self._tree.loan
        found = (find_files(data, rules).files if extracted is None else extracted) if base else {}
        same = self._without_fetches({path: times for path, times in found.items() if path in self._tree.files})
        self._times = settle(same)  # of the files as the last image has them
        self._usage = BlobUsage(self._tree.blobs)
        self._count_used(self._tree.files)
        self._dropped = frozenset[str]()  # see `keep_only`
        self._frozen: ImageFiles | None = None  # see `freeze`
        self._written = 0  # bytes of the new blobs of the last image

    @property
    def streamed(self) -> frozenset[str]:
        """Return the blobs of the last image that only the storage nodes have, and that no published image names."""
        return self._spool.streamed

    def capture(
        self, point: ImagePoint, *, largest_blob: int, tidy: bool = True, send: SendBlob | None = None
    ) -> Captured:
        """Make the next image. This blocks for as long as it copies, so call it in a thread.

        `point.size` is replaced by the size of the files. `largest_blob` comes from `core.placement`. If a capture or
        a publication fails, replay may go on: the next image has all that changed since, and `Captured.blobs` names
        again what was not published. Raise CaptureFailed if the directory changes meanwhile. With `tidy`, what is left
        in half-empty blobs is written anew. `send` is that of `BlobWriter`.
        """
        largest_blob = self._spool.limit_blob(largest_blob)
        if self._frozen is None:
            self._lazy.fetch_moved()
        written = self._notes.read() if self._notes and self._notes.used else None
        if written is None or written.full:
            self.copy_whole(*self._lazy.paths)
        if self._lazy.paths and self._lazy.is_complete():
            self._trust_times(written)
        seen = self._list_files()
        times = settle(seen.files)  # before the copy: so a later write shows in the times
        emptied = self._dropped.intersection(self._usage.sizes)
        emptied |= self._choose_emptied(largest_blob) if tidy else frozenset()
        writer = BlobWriter(self._spool, largest_blob, None if self._keys is None else BlobEncryptor(self._keys), send)
        try:
            changes = find_changes(self._times, seen.files, written)
            for path in self._lazy.paths & changes.keys() & self._tree.files.keys():
                changes[path] = self._without_missing(path, changes[path])
            moving = {user for user in self._usage.users(emptied) if isinstance(user, str)} & seen.files.keys()
            trees = TreeWriter(self._data, self._rules, self._tree, seen, writer, self._fetch)
            tree = trees.write(changes, emptied, moving)
            _require_same(seen, self._list_files())
            self._require_same_marks(written, seen)
        except BaseException:
            writer.abandon()
            raise
        self._adopt(tree, {*changes, *moving}, writer.blobs)
        self._times = times
        if self._notes:
            self._notes.clear()
        manifest = self._make_manifest(replace(point, size=sum(times.size for times in seen.files.values())), writer)
        return Captured(
            manifest=render_manifest(manifest), blobs=dict(self._spool.files), sizes=dict(self._spool.sizes)
        )

    def freeze(self) -> None:
        """List the files once for all further images, after the server has been shut down. This blocks.

        From now on a file may change only if `copy_whole` is called for it afterwards.
        """
        self._lazy.fetch_moved()
        self._frozen = find_files(self._data, self._rules)

    def follow_links(self, data: Path) -> None:
        """Make further images of another directory, in which unchanged files are hard links at the same paths.

        Any other file there is new, whatever its path. The old directory has to stay, since missing pages are fetched
        into it. No server may run in either. This blocks.
        """
        lazy, linked = self._lazy, set[str]()
        for path in lazy.paths:
            old, new = _find_status(self._data / path), _find_status(data / path)
            if old and new and old.st_ino == new.st_ino:
                linked.add(path)
            elif old and old.st_nlink > 1:  # it is linked at another path, where its holes would count as zeros
                for extent in range(count_extents(old.st_size)):
                    lazy.fetch(path, extent, ALL)
        self._data, self._lazy = data, replace(lazy, paths=frozenset(linked), fetch_moved=COMPLETE.fetch_moved)

    def keep_only(self, blobs: frozenset[str]) -> None:
        """Have images name no other blobs of the base than these. No page may be missing in the directory."""
        self._dropped = frozenset(self._usage.sizes) - blobs

    def published(self, captured: Captured) -> None:
        """Delete the blobs of an image that was published. Later images name them without having their files."""
        self._spool.remove(captured.sizes)

    def renew(self) -> "Capture":
        """Return a successor whose first image copies every page that is on the disk. Do not use this one again."""
        successor = partial(Capture, self._data, self._spool.folder, self._rules, notes=self._notes, keys=self._keys)
        if self._lazy.is_complete():
            return successor()
        if self._base is None:
            return successor(lazy=self._lazy)
        # Only the image that the directory came from has the missing pages
        renewed = successor(base=self._base, lazy=self._lazy)
        renewed.copy_whole(*self._base.files)
        return renewed

    def copy_whole(self, *paths: str) -> None:
        """Have the next image copy all pages of these files that are on the disk, changed or not."""
        for path in paths:
            self._times.pop(path, None)
            if self._frozen is not None and path in self._frozen.files:
                self._frozen.files[path] = FileTimes.of(os.stat(self._data / path))

    def _make_manifest(self, point: ImagePoint, writer: BlobWriter) -> Manifest:
        """Return the manifest of the tree that was just adopted. `writer` has written its new blobs."""
        blobs = self._usage.sizes
        manifest = Manifest(point=point, tree=self._tree.buckets, blobs=blobs, loan=self._loan.within(blobs))
        if self._keys is None or writer.encryptor is None:
            return manifest
        names = self._key_names | dict.fromkeys(writer.blobs, writer.encryptor.name)
        self._key_names = {blob: names[blob] for blob in blobs}
        return seal_manifest(manifest, self._key_names, self._keys)

    def _choose_emptied(self, largest_blob: int) -> frozenset[str]:
        """Return the blobs to tidy, as far as the disk has space for their missing pages.

        These pages are fetched into their files, where they may take a hundred times as much space as in a blob.
        """
        wanted = self._usage.choose_emptied(budget=EMPTY_AT_LEAST + self._written, largest=largest_blob)
        files = {path: self._tree.files[path] for path in self._lazy.paths & self._usage.users(wanted)}
        needs = dict.fromkeys(wanted, 0)
        for each in find_placements(replace(self._tree, files=files)):
            if (blob := each.layer.piece.blob) in needs:
                needs[blob] += (each.live & self._lazy.missing(each.path, each.extent)).bit_count() * PAGE
        blobs, space = sorted(needs, key=needs.__getitem__), DiskSpace.of(self._data).spare * TIDY_SHARE
        totals = accumulate(needs[blob] for blob in blobs)
        return frozenset(blob for blob, total in zip(blobs, totals, strict=True) if total <= space)

    def _find_files(self) -> ImageFiles:
        """Return a listing that the caller may change."""
        frozen = self._frozen
        return replace(frozen, files=dict(frozen.files)) if frozen else find_files(self._data, self._rules)

    def _list_files(self) -> ImageFiles:
        seen = self._find_files()
        self._without_fetches(seen.files)
        return seen

    def _without_fetches(self, files: dict[str, FileTimes]) -> dict[str, FileTimes]:
        """Erase the times of lazy files, which each fetch changes."""
        for path in self._lazy.paths & files.keys():
            files[path] = FileTimes(*files[path][:2], changed_ns=0)
        return files

    def _trust_times(self, written: WrittenPages | None) -> None:
        """Detect changes of lazy files by their times from now on, because no fetch changes those any more.

        A file with write marks keeps its old time, and so still looks changed. Otherwise its changes would be lost if
        this capture fails and the next one finds the table of marks full.
        """
        files = self._find_files().files
        for path in self._lazy.paths & self._times.keys() & files.keys():
            if written and not written.knows(files[path].inode):
                self._times[path] = self._times[path]._replace(changed_ns=files[path].changed_ns)
        self._lazy = COMPLETE

    def _without_missing(self, path: str, changed: ChangedPages) -> ChangedPages:
        """Return the changed pages that are on the disk. A missing page is the same as in the last image."""
        return lambda extent: changed(extent) & ~self._lazy.missing(path, extent)

    def _require_same_marks(self, before: WrittenPages | None, seen: ImageFiles) -> None:
        """Raise CaptureFailed if the server has written further pages, which the times of lazy files do not show."""
        inodes = (times.inode for times in seen.files.values())
        if self._notes and before and before.differs(self._notes.read(), inodes):
            raise CaptureFailed("a file changed while an image was made")

    def _fetch(self, path: str, extent: int, pages: int) -> None:
        if path in self._lazy.paths:
            self._lazy.fetch(path, extent, pages)

    def _adopt(self, tree: FileTree, written: Iterable[str], sizes: Mapping[str, int]) -> None:
        """Take over the tree of a new image, in which `written` are the files that changed."""
        self._written = sum(sizes.values())
        self._usage.sizes |= sizes
        for gone in self._tree.files.keys() - tree.files.keys():
            self._usage.put(gone, ())
        self._tree = tree
        self._count_used(written)
        self._spool.remove(self._spool.sizes.keys() - self._usage.sizes.keys())

    def _count_used(self, paths: Iterable[str]) -> None:
        """Count again how much of each blob these files and the buckets use."""
        tree, usage = self._tree, self._usage
        for path in paths:
            file = tree.files[path]
            lists = [file.extents] if isinstance(file, LargeFile) else []
            usage.put(path, (*find_used(tree.extents(path), file.size), *find_whole(lists)))
        usage.put(None, find_whole(tree.buckets))
        usage.forget_unused()


def _find_status(path: Path) -> os.stat_result | None:
    try:
        return os.stat(path)
    except FileNotFoundError:
        return None


def _require_same(before: ImageFiles, after: ImageFiles) -> None:
    """Raise CaptureFailed if a file changed between two listings."""
    if before != after:
        paths = {
            path for path, _ in before.files.items() ^ after.files.items()
        } | before.directories ^ after.directories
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

    The content of those files is compared whose path is `wanted`, apart from missing pages. Raise ManifestMalformed
    if the image is malformed.
    """
    tree = await read_tree(manifest, read, keys)
    differences = await asyncio.to_thread(_compare_listings, tree, data, rules)

    def compare_pages(path: str, stretches: Iterable[Stretch]) -> None:
        if path not in differences:
            with (data / path).open("rb", buffering=0) as file:
                for offset, content in stretches:
                    here = os.pread(file.fileno(), len(content), offset)
                    if content[: len(here)] != here:
                        differences[path] = f"pages from {offset // PAGE} on differ"

    compared = await asyncio.to_thread(select_files, tree, lambda file: wanted(file.path))
    extents = ((path, n) for path in lazy.paths & compared.keys() for n in range(count_extents(compared[path].size)))
    holes = await asyncio.to_thread(lambda: {extent: lazy.find_holes(*extent) for extent in extents})
    await visit_pages(
        replace(tree, files=compared), read, compare_pages, lambda pages: None, lambda *at: holes.get(at, 0)
    )
    return tuple(f"{path}: {differences[path]}" for path in sorted(differences))


def _compare_listings(tree: FileTree, data: Path, rules: FileRules) -> dict[str, str]:
    """Return by path how the names and sizes in an image differ from those in a directory."""
    seen = find_files(data, rules)
    alone = (tree.directories ^ seen.directories) | (tree.files.keys() ^ seen.files.keys())
    differences = dict.fromkeys(alone, "only the image or only the directory has it")
    for path in tree.files.keys() & seen.files.keys():
        there, here = tree.files[path].size, seen.files[path].size
        if there != here:
            differences[path] = f"{there} bytes in the image, {here} in the directory"
    return differences
