"""Makes images of a data directory: it copies what changed since the last image into blobs.

Invariant: while `Capture.capture` runs, the server is stopped or quiesced. If a file changes nevertheless, the
capture fails.

Invariant: an image is encrypted as a whole or not at all. A capture with keys never references an unencrypted blob.
"""

import logging
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.instance.cache.fetching.lazy_files import COMPLETE, LazyFiles
from borealis_engine.instance.directory.directory_baseline import DirectoryBaseline, DirectoryChanges
from borealis_engine.instance.directory.file_listing import FileTimes, find_files
from borealis_engine.instance.directory.tree_writer import FileEdit, TreeWriter
from borealis_engine.instance.directory.write_notes import WriteNotes
from borealis_engine.instance.images.blob_cipher import BlobEncryptor
from borealis_engine.instance.images.blob_writer import BlobWriter
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.manifest_writer import ManifestWriter
from borealis_engine.instance.images.spool import SendBlob, Spool
from borealis_engine.instance.images.tree.blob_usage import choose_emptied
from borealis_engine.instance.images.tree.file_tree import EditedTree, FileTree
from borealis_engine.instance.images.tree.formats import edit_tree, make_empty_tree
from borealis_engine.instance.images.tree.node_store import NodeStore
from borealis_engine.service.host.errors import CaptureFailed
from borealis_engine.volume.client.errors import BlobAbsent
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import ImagePoint
from borealis_engine.volume.proto.tree import count_extents

log = logging.getLogger(__name__)
# An image may rewrite so many bytes of half-empty blobs, plus as many as the last image has written
EMPTY_AT_LEAST: Final = 64 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class Captured:
    """A newly captured page image: its manifest, and the blobs that have to be uploaded."""

    manifest: bytes
    blobs: Mapping[str, Path]  # the files to upload: those of `sizes` that were not streamed
    sizes: Mapping[str, int]  # of the blobs that no published image has


class Capture:
    """Makes incremental page images of one data directory, each based on the previous one."""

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
        """Record the state of the data directory `data`, so that later changes can be captured as page images.

        Call this before the server starts in `data`, or pass the file times of that moment as `extracted`.

        `base` is the file tree of the image from which `data` was extracted. Without it, the first image copies all
        pages, and pages that are not on the disk are fetched for it. `spool` is a staging directory for blobs, and is
        emptied. `notes` tracks which pages the server writes, if the server is started with `notes.environment`.
        Without it, changed files are copied whole.

        With `keys`, the images are encrypted, and an unencrypted `base` is ignored. Without `keys`, an encrypted `base`
        raises CaptureFailed.
        """
        if base and base.is_encrypted and keys is None:
            raise CaptureFailed("a copy of an encrypted volume must be encrypted: set spec.storageEncrypted")
        self._keys = keys
        self._spool = Spool(spool)
        self._notes = notes
        self._lazy = lazy
        self._rules = rules
        self._written = 0  # bytes of the new blobs of the last image
        self._start_from(data, base if keys is None or (base and base.is_encrypted) else None, extracted)

    def _start_from(self, data: Path, base: FileTree | None, extracted: Mapping[str, FileTimes] | None) -> None:
        """Make the next page image an increment on the file tree `base`. This does not read the tree yet.

        `extracted` has the files' timestamps from when `base` was extracted into `data`. If it is None, the current
        timestamps are used.
        """
        lazy = self._lazy
        lazy.take_created()  # `extracted` and `inodes` say what is known of those
        source, inodes = lazy.find_source() or (None, {})
        if extracted is None:
            extracted = find_files(data, self._rules, lazy).files if base else {}
        self._has_base = base is not None
        self._foreign = None if base else source  # an image whose blobs may not be named
        self._tree = replace(base, nodes=base.nodes.fork()) if base else make_empty_tree(1, NodeStore())  # the last one
        self.manifests = ManifestWriter(self._tree.image, self._spool, self._keys)
        self._baseline = DirectoryBaseline(
            data, self._rules, self._notes, lazy, times=extracted, inodes=inodes if source is base else {}
        )
        self._has_begun = False
        self._distrusted = set[str]()  # see `copy_whole`
        self._kept: frozenset[str] | None = None  # see `keep_only`; None again after the next image

    @property
    def streamed(self) -> frozenset[str]:
        """Return the last image's blobs that were uploaded during its capture, and are not published yet."""
        return self._spool.streamed

    def capture(
        self,
        point: ImagePoint,
        *,
        largest_blob: int,
        tidy: bool = True,
        tidy_limit: int | None = None,
        send: SendBlob | None = None,
        image_format: int = 2,
    ) -> Captured:
        """Capture the next page image, at the log position `point`. This blocks while it copies, so use a thread.

        `point.size` is replaced by the size of the files. `largest_blob` is the maximum blob size in bytes. With
        `tidy`, half-empty blobs are compacted, up to about `tidy_limit` bytes if that is given. `send` uploads blobs
        early when the local staging directory runs out of space.

        Raise CaptureFailed if the directory changes during the capture. If a capture or a publication fails, replay may
        continue: the next image has all changes made since, and `Captured.blobs` again lists the unpublished blobs.
        """
        largest_blob = self._spool.limit_blob(largest_blob)
        budget = (tidy_limit or EMPTY_AT_LEAST + self._written) if tidy else 0
        make = partial(self._make_image, point, largest_blob, budget=budget, send=send, image_format=image_format)
        try:
            return make()
        except BlobAbsent as error:
            if not self._has_base or self._lazy.find_source():
                raise
            log.warning("the volume no longer has the previous page image, uploading all pages: %s", error)
        self._spool.remove(list(self._spool.sizes))
        self._start_from(self._baseline.data, None, {})
        return make()

    def freeze(self) -> None:
        """List the data directory once, and reuse that listing for all later page images. This blocks.

        The server must have been shut down. A caller that later modifies a file must report it with `copy_whole`.
        """
        self._begin()
        self._baseline.freeze()

    def follow_links(self, data: Path) -> None:
        """Switch to capturing the directory `data`, whose unchanged files are hard links into the current directory.

        This is the layout after a major upgrade. A file counts as unchanged only if it is a hard link at the same path.
        The old directory must be kept, because it holds the map of pages that are not fetched yet. No server may run in
        either directory.
        """
        self._baseline.data = data

    def keep_only(self, blobs: frozenset[str]) -> None:
        """Let the next page image reuse only these `blobs` of the previous image.

        Pages stored in its other blobs are copied again from the data directory, so all pages must be on the disk.
        """
        self._kept = blobs

    def published(self, captured: Captured) -> None:
        """Delete the local blob files of a published image. Later images can still reference those blobs."""
        self._spool.remove(captured.sizes)
        if not self._spool.sizes:
            self._tree.nodes.note_published()

    def renew(self) -> Capture:
        """Return a replacement `Capture` whose first image copies every local or spilled page.

        Do not use this object again. Pages that were never fetched keep referencing the blobs of their source image.
        """
        source, _ = self._lazy.find_source() or (None, {})
        return Capture(
            self._baseline.data,
            self._spool.folder,
            self._rules,
            base=None if source is self._foreign else source,
            notes=self._notes,
            lazy=self._lazy,
            keys=self._keys,
            extracted={},
        )

    def copy_whole(self, *paths: str) -> None:
        """Make the next image copy all local or spilled pages of these files, whether they have changed or not."""
        self._distrusted.update(paths)

    def _begin(self) -> None:
        if not self._has_begun:
            if not self._has_base:
                self._lazy.create_files(None)
            self._baseline.begin(self._tree)
            self._has_begun = True

    def _make_image(
        self, point: ImagePoint, largest_blob: int, *, budget: int, send: SendBlob | None, image_format: int
    ) -> Captured:
        self._begin()
        self._baseline.distrust(self._distrusted)
        encryptor = None if self._keys is None else BlobEncryptor(self._keys)
        blobs = BlobWriter(self._spool, largest_blob, encryptor, send)
        try:
            edited, changes = self._write_tree(blobs, budget=budget, image_format=image_format)
            self._baseline.require_same(changes)
        except BaseException:
            blobs.abandon()
            raise
        self._adopt(edited, blobs)
        self._baseline.advance(changes)
        manifest = self.manifests.write(
            replace(point, size=edited.tree.size),
            edited.top,
            added=blobs.blobs,
            key=encryptor.name if encryptor else None,
            removed=edited.unused,
            image_format=image_format,
        )
        return Captured(manifest=manifest, blobs=dict(self._spool.files), sizes=dict(self._spool.sizes))

    def _write_tree(self, blobs: BlobWriter, *, budget: int, image_format: int) -> tuple[EditedTree, DirectoryChanges]:
        """Write the changed pages and the new page image's file tree into blobs.

        Normally only the changed parts of the tree are written. It is rewritten in full if the image format changes, or
        if `keep_only` has excluded some of the previous image's blobs.
        """
        last = self._tree
        list_sizes = self.manifests.list_sizes
        emptied = frozenset[str]() if self._kept is None else frozenset(list_sizes()) - self._kept
        moving: Mapping[str, Collection[int]]
        if emptied or image_format != last.format:
            editor = edit_tree(make_empty_tree(image_format, last.nodes), blobs, self._rules, list_sizes)
            changes = self._baseline.find_changes(last, ())
            sizes = last.nodes.wait_for(last.list_sizes())
            moving = {path: range(count_extents(size)) for path, size in sizes.items()}
        else:
            editor = edit_tree(last, blobs, self._rules, list_sizes)
            if budget:
                emptied = choose_emptied(editor.list_sparse(), budget=budget, largest=blobs.largest)
            moving = editor.vacate(emptied)
            changes = self._baseline.find_changes(last, moving)
            sizes = last.nodes.wait_for(last.find_sizes(moving))
        sizes |= {path: changes.seen.files[path].size for path in changes.changed}
        edits = {
            path: FileEdit(size=size, changed=changes.changed.get(path, {}), moving=moving.get(path, ()))
            for path, size in sizes.items()
            if path not in changes.deleted
        }
        editor.remove_files(changes.deleted)
        TreeWriter(self._baseline.data, self._rules, last, blobs, self._lazy).write(editor, edits, emptied)
        return editor.finish(changes.seen.directories), changes

    def _adopt(self, edited: EditedTree, blobs: BlobWriter) -> None:
        """Make the new image's file tree the base of the next capture."""
        self._tree = edited.tree
        self._written = sum(blobs.blobs.values())
        self._distrusted.clear()
        self._kept = None
        self._spool.remove(edited.unused)
        nodes = edited.tree.nodes
        nodes.exchange(edited.written, edited.replaced)
        if blobs.encryptor is not None:
            nodes.codec.keys.update(dict.fromkeys(blobs.blobs, blobs.encryptor.name))
        for blob in edited.unused:
            nodes.codec.keys.pop(blob, None)
