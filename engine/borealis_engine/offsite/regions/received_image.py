"""Converts another region's page image into blobs as it arrives, so that its files are never stored on disk."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.instance.directory.capture import Captured
from borealis_engine.instance.images.blob_cipher import BlobEncryptor
from borealis_engine.instance.images.blob_writer import BlobWriter
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.manifest_writer import ManifestWriter
from borealis_engine.instance.images.spool import SendBlob, Spool
from borealis_engine.instance.images.tree.file_tree import EditedTree
from borealis_engine.instance.images.tree.formats import edit_tree, make_empty_tree
from borealis_engine.instance.images.tree.node_store import NodeStore
from borealis_engine.offsite.regions.errors import LinkBroken
from borealis_engine.offsite.regions.image_stream import ImageListing
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.volume.client.errors import ImageNotMade
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import ImagePoint
from borealis_engine.volume.proto.pages import EXTENT, PAGE, keep_plain, pack_layer
from borealis_engine.volume.proto.tree import Extent, count_extents

HARMLESS: Final = (LinkBroken, ImageNotMade)  # after these errors, the same extent may be added again
LEAST_FREE: Final = 2 * EXTENT  # bytes; a write that fails would cost the whole copy
DISK_FULL: Final = "the disk of the gateway's pod is full: enlarge spec.instance.scratch"


class ReceivedImage:
    """A page image that is being received from another region.

    Its methods block the calling thread. After an error, the image cannot be completed, unless the error's type is
    listed in `HARMLESS`.
    """

    def __init__(
        self,
        listing: ImageListing,
        rules: FileRules,
        spool: Path,
        keys: KeyRing | None,
        *,
        largest_blob: int,
        send: SendBlob,
        image_format: int = 2,
    ) -> None:
        """Prepare to convert the files in `listing` into blobs as they arrive from another region.

        Blobs are written to the directory `spool`, and uploaded with `send`. With `keys`, the image is encrypted.
        `largest_blob` limits a blob's size in bytes, and `image_format` is the version of the storage format.
        """
        self._places = listing.list_extents()
        self.next_place = next(self._places, None)  # None once all have arrived
        self.count = 0  # of the extents that have arrived
        self.size = 0  # their bytes
        selected = listing.select(rules)
        self._sizes = {path: size for path, size in listing.files.items() if path in selected}
        self._format = image_format
        self._spool = Spool(spool)
        self._manifests = ManifestWriter(None, self._spool, keys)
        encryptor = None if keys is None else BlobEncryptor(keys)
        self._blobs = BlobWriter(self._spool, self._spool.limit_blob(largest_blob), encryptor, send)
        self._directories = selected.intersection(listing.directories)
        self._editor = edit_tree(make_empty_tree(image_format, NodeStore()), self._blobs, rules)
        self._extents: dict[int, Extent] = {}  # of the file that is arriving
        self._tree: EditedTree | None = None  # None until `finish`
        for path, size in self._sizes.items():
            if not size:
                self._editor.put_file(path, 0, {})

    @property
    def is_complete(self) -> bool:
        """Return whether the content of all files of the page image has arrived from the other region."""
        return self.next_place is None

    def add_extent(self, content: bytes) -> None:
        """Add the next extent of a file, as received from the primary region.

        Raise LinkBroken if its size differs from what the primary has announced, and ImageNotMade if the disk is full.
        """
        assert self.next_place is not None
        path, number, size = self.next_place
        if len(content) != size:
            raise LinkBroken(f"the primary sends {len(content)} bytes for {size} of {path}")
        if DiskSpace.of(self._spool.folder).free < LEAST_FREE:
            raise ImageNotMade(DISK_FULL)
        if path in self._sizes:
            self._write_extent(path, number, content)
        self.next_place = next(self._places, None)
        self.count += 1
        self.size += size

    def finish(self, point: ImagePoint) -> Captured:
        """Write the manifest and return the complete page image. It is safe to call this again."""
        assert self.is_complete
        self._tree = self._tree or self._editor.finish(self._directories)
        manifest = self._manifests.write(
            replace(point, size=sum(self._sizes.values())),
            self._tree.top,
            added=self._blobs.blobs,
            key=self._blobs.encryptor.name if self._blobs.encryptor else None,
            removed=(),
            image_format=self._format,
        )
        return Captured(manifest=manifest, blobs=dict(self._spool.files), sizes=dict(self._spool.sizes))

    def close(self) -> None:
        """Delete the locally spooled blobs."""
        self._blobs.abandon()
        self._spool.remove(self._spool.sizes)

    def _write_extent(self, path: str, number: int, content: bytes) -> None:
        encryptor = self._blobs.encryptor
        pages = content + bytes(-len(content) % PAGE)
        seal = partial(encryptor.seal_chunk, path, number) if encryptor else keep_plain
        layer = pack_layer(pages, seal, self._format)
        self._extents[number] = (layer.placed(self._blobs.write(layer.data), (1 << len(pages) // PAGE) - 1),)
        if len(self._extents) == count_extents(self._sizes[path]):
            self._editor.put_file(path, self._sizes[path], self._extents)
            self._extents = {}
