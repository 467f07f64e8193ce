"""Stores blobs on a node's disk, and records the page images that consist of them.

A blob is an immutable file, named by its SHA-256 and its length. It gets its name only once it is whole, verified and
durable. So a name is proof of the bytes, and opening a disk lists names and reads no blob. An image is *known* here
from `publish` on, by a small marker file beside its manifest, which is a blob itself.

Invariants:
- Once `publish` has returned, the image's registration and its completeness flag survive any crash.
- The manifest of a known image is never dropped. If it cannot be read, the image is listed in `unreadable`, and the
  blobs that it needs are unknown until the manifest is stored again. The same holds for its shards, which are then in
  `references.unread`.
"""

import hashlib
import itertools
import json
import logging
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Final, Self

from borealis_engine.contract.formats import Extensible, add_unknown
from borealis_engine.storage.disk.blob_references import BlobReferences
from borealis_engine.storage.disk.disk import Buffer, Disk
from borealis_engine.storage.disk.errors import BlobUnknown, DiskCorrupt, StoreError, check_fields, disk_errors, reading
from borealis_engine.storage.disk.notes import read_note, write_note
from borealis_engine.volume.proto.manifest import ImagePoint, Manifest, ManifestMalformed, parse_manifest
from borealis_engine.volume.proto.shards import Shard

log = logging.getLogger(__name__)
FOLDER: Final = "blobs"  # blobs lie in folders below it; a file directly in it belongs to an unfinished upload
PUBLISHED: Final = "published"  # one note for each known image
UNFINISHED: Final = ".new"
NAMED: Final = ".named"  # suffix of an empty marker file that exists while a blob is being renamed
NAME_LENGTH: Final = 64  # hex digits of a SHA-256
STEP: Final = 1 << 20  # bytes that are read or written at a time
_DIGITS: Final = "0123456789abcdef"


@dataclass(frozen=True, slots=True, kw_only=True)
class KnownImage(Extensible):
    """The summary of a page image that is registered on this storage node.

    The names of the image's blobs are kept separately, in `Blobs.references`.
    """

    point: ImagePoint
    size: int  # bytes of its blobs
    borrows: str  # the image of the volume's origin with which it shares blobs; empty if there is none
    complete: bool  # all its blobs have been stored on their assigned nodes
    stored_at: float  # seconds since 1970

    @classmethod
    def of(cls, manifest: Manifest, *, complete: bool, stored_at: float, unknown: str = "") -> Self:
        """Return the summary of a manifest that a storage node keeps in memory.

        `unknown` is the JSON text of any fields that a later release has added, which are preserved.
        """
        return cls(
            point=manifest.point,
            size=manifest.stored_size,
            borrows=manifest.loan.image,
            complete=complete,
            stored_at=stored_at,
            unknown=unknown,
        )


class Blobs:
    """The blobs and images of one disk. All methods are thread-safe."""

    def __init__(self, disk: Disk, *, clock: Callable[[], float] = time.time) -> None:
        """List the blobs and read the manifests of known images. Unfinished uploads are removed."""
        self._disk = disk
        self._clock = clock  # returns seconds since 1970
        self._numbers = itertools.count()
        # Guards every change of a name, on the disk and below. Readers of the dictionaries need no lock.
        self._lock = threading.Lock()
        self._sizes: dict[str, int] = {}
        self._used = 0  # sum of `_sizes`
        self._folders = set[str]()  # those whose names are known to be durable
        self._images: dict[str, KnownImage] = {}
        self.references = BlobReferences()  # has an image before `images` does, and loses it afterwards
        self.changes = 0  # rises after each change of the blobs or the images
        # Known images whose manifest cannot be read: name -> reason. An entry ends when the manifest is stored again.
        self.unreadable: dict[str, str] = {}
        with disk_errors("opening the blobs"):
            self._open()

    def _open(self) -> None:
        disk = self._disk
        for folder in (FOLDER, PUBLISHED):
            disk.make_folder(folder)
        for name in disk.list(FOLDER):
            # The last process may have died between naming this blob and syncing its name
            with suppress(FileNotFoundError):
                disk.sync_directory(folder_of(name))
            disk.remove(f"{FOLDER}/{name}")
        self._sizes = stored_blobs(disk)
        self._used = sum(self._sizes.values())
        disk.sync_directory(PUBLISHED)
        for name in disk.list(PUBLISHED):
            if name.endswith(UNFINISHED):
                disk.remove(f"{PUBLISHED}/{name}")
            else:
                self._learn(name)

    # --- blobs -----------------------------------------------------------------------------------------------------

    def begin(self, blob: str, size: int) -> BlobUpload:
        """Begin to store a blob of `size` bytes. Raise BlobUnknown if `blob` is not a digest.

        A blob that is here may be stored again, to replace a damaged one.
        """
        if len(blob) != NAME_LENGTH or not set(blob) <= set(_DIGITS):
            raise BlobUnknown(f"{blob[:80]!r} is not the name of a blob")
        with disk_errors(f"blob {blob}"):
            return BlobUpload(self, self._disk, f"{FOLDER}/{blob}.{next(self._numbers)}{UNFINISHED}", blob, size)

    def has(self, blob: str) -> bool:
        """Return whether a blob is here, whole and durable."""
        return blob in self._sizes

    def names(self) -> set[str]:
        """Return the names of all blobs, manifests too."""
        return set(self._sizes)

    def size(self, blob: str) -> int:
        """Return the length of a blob in bytes. Raise BlobUnknown if it is not here."""
        try:
            return self._sizes[blob]
        except KeyError:
            raise BlobUnknown(f"blob {blob[:NAME_LENGTH]} is not here") from None

    def stored_at(self, blob: str) -> float:
        """Return when a blob was stored, in seconds since 1970. Raise BlobUnknown if it is not here."""
        with self._reading(blob):
            return self._disk.written_at(self._file(blob))

    @property
    def bytes_used(self) -> int:
        """Return the length of all blobs in bytes."""
        return self._used

    def read(self, blob: str, offset: int = 0, size: int = -1) -> bytes:
        """Return `size` bytes from `offset` on, or all that follow with a negative size.

        The bytes are not verified; the requester knows their checksum. Raise BlobUnknown if the blob is not
        here or has no such range, and DiskCorrupt if it cannot be read.
        """
        return self.read_ranges(blob, [(offset, self.size(blob) - offset if size < 0 else size)])

    def read_ranges(self, blob: str, ranges: Sequence[tuple[int, int]]) -> bytes:
        """Read several (offset, size) ranges as `read` does, and return them concatenated."""
        length = self.size(blob)
        for offset, size in ranges:
            if offset < 0 or size < 0 or offset + size > length:
                raise BlobUnknown(f"blob {blob} has {length} bytes, not {size} from {offset} on")
        with self._reading(blob):
            file = self._disk.open(self._file(blob))
            try:
                for offset, size in ranges[1:]:  # a disk serves concurrent reads several times as fast
                    file.prefetch(size, offset)
                data = b"".join([file.read(size, offset) for offset, size in ranges])
            finally:
                file.close()
        if len(data) < sum(size for _, size in ranges):
            raise DiskCorrupt(f"blob {blob} is cut short")
        return data

    def check(self, blob: str) -> Iterator[int]:
        """Verify a blob without using the page cache. Yield the number of bytes checked by each step.

        Raise DiskCorrupt at the end if it is damaged, and BlobUnknown if it is not here (any more).
        """
        digest = hashlib.sha256()
        offset = 0
        with self._reading(blob):
            file = self._disk.open(self._file(blob))
            try:
                while data := file.read_through(STEP, offset):
                    digest.update(data)
                    offset += len(data)
                    yield len(data)
            finally:
                file.close()
        if digest.hexdigest() != blob:
            raise DiskCorrupt(f"blob {blob} is damaged")

    def is_damaged(self, blob: str) -> bool:
        """Return whether a blob is missing, unreadable, or does not match the SHA-256 that is its name."""
        try:
            for _ in self.check(blob):
                pass
        except BlobUnknown, DiskCorrupt:
            return True
        return False

    def drop(self, blob: str) -> None:
        """Remove a blob. Nothing happens if it is not here.

        Raise ValueError for the manifest or a shard of a known image.
        """
        with self._changing(blob), disk_errors(f"blob {blob}"):
            if blob in self._images or blob in self.unreadable or self.references.is_shard(blob):
                raise ValueError(f"blob {blob} is the manifest of an image that is still known")
            if blob in self._sizes:
                name = self._file(blob)
                size = self._sizes.pop(blob)
                self._used -= size
                with suppress(FileNotFoundError):
                    self._disk.remove(name)

    def adopt(self, blob: str, temporary: str, size: int) -> None:
        """Move a synced temporary file to the blob's final path, durably. `BlobUpload.finish` calls this."""
        folder = folder_of(blob)
        mark = f"{temporary}{NAMED}"
        with self._changing(blob):
            if folder not in self._folders:
                self._disk.make_folder(folder)
                self._folders.add(folder)
            self._disk.create(mark).close()  # says at the next start that `folder` has to be synced
            self._disk.rename(temporary, file_of(blob, size))
            self._disk.sync_directory(folder)
            self._disk.remove(mark)
            self._used += size - self._sizes.get(blob, 0)
            self._sizes[blob] = size
            if blob in self.unreadable:
                self._learn(blob)
            self._read_shard(blob)

    # --- images ----------------------------------------------------------------------------------------------------

    @property
    def images(self) -> dict[str, KnownImage]:
        """Return the known images by the names of their manifests."""
        return dict(self._images)

    def publish(self, manifest: str, *, complete: bool) -> KnownImage:
        """Durably register a page image on this node, and record whether its upload is complete.

        `manifest` names a blob that is already stored. An image that was marked complete never reverts to incomplete.
        Raise BlobUnknown if the blob is missing or is not a manifest, and DiskCorrupt if it is damaged.
        """
        with self._changing(manifest):
            known = self._images.get(manifest)
            parsed = None
            if known is None:
                parsed = self._manifest(manifest)
                known = KnownImage.of(parsed, complete=complete, stored_at=self._clock())
            elif known.complete or not complete:
                return known
            image = replace(known, complete=complete)
            with disk_errors(f"image {manifest}"):
                note = add_unknown({"complete": image.complete, "storedAt": image.stored_at}, image.unknown)
                write_note(self._disk, f"{PUBLISHED}/{manifest}", json.dumps(note))
            if parsed is None:
                self.references.complete_image(manifest)
            else:
                self._add_references(manifest, parsed, complete=complete)
            self._images[manifest] = image
            self.unreadable.pop(manifest, None)
            return image

    def forget(self, manifest: str) -> None:
        """Durably unregister a page image, if it is registered. Its manifest and other blobs are not deleted."""
        with self._changing(manifest), disk_errors(f"image {manifest}"):
            if manifest in self._images or manifest in self.unreadable:
                with suppress(FileNotFoundError):
                    self._disk.remove(f"{PUBLISHED}/{manifest}")
                self._disk.sync_directory(PUBLISHED)
                self._images.pop(manifest, None)
                self.unreadable.pop(manifest, None)
                self.references.remove_image(manifest)

    def _learn(self, image: str) -> None:
        """Load a registered page image from disk: its manifest, and the file that records whether it is complete.

        If that file is damaged, the image is treated as incomplete.
        """
        complete = False
        stored_at = 0.0
        unknown = ""
        with suppress(DiskCorrupt, KeyError, TypeError, ValueError):
            raw = json.loads(read_note(self._disk, f"{PUBLISHED}/{image}"))
            unknown = check_fields(f"the note of image {image}", raw, ("complete", "storedAt"))
            is_marked_complete = bool(raw["complete"])
            stored_at = float(raw["storedAt"])
            complete = is_marked_complete  # only if both fields are valid
        try:
            manifest = self._manifest(image)
        except (BlobUnknown, DiskCorrupt) as error:
            self.unreadable[image] = str(error)
        else:
            self._add_references(image, manifest, complete=complete)
            self._images[image] = KnownImage.of(manifest, complete=complete, stored_at=stored_at, unknown=unknown)
            self.unreadable.pop(image, None)

    def _add_references(self, image: str, manifest: Manifest, *, complete: bool) -> None:
        self.references.add_image(image, manifest, complete=complete)
        for use in manifest.shards:
            self._read_shard(use.name)

    def _read_shard(self, blob: str) -> None:
        """Load `blob` if it is a list of blob names (a shard) that a manifest refers to and that is not loaded yet.

        If loading fails, the shard stays marked as unread, which makes the node fetch it again from another node.
        """
        if (use := self.references.unread.get(blob)) is not None and self.has(blob):
            try:
                self.references.add_shard(blob, Shard(use, self.read(blob)))
            except (StoreError, ManifestMalformed) as error:
                log.warning(
                    "could not read a page image's blob list, cleanup is suspended until it is repaired: %s", error
                )

    def _manifest(self, blob: str) -> Manifest:
        return parse_blob(blob, self.read(blob))

    def _file(self, blob: str) -> str:
        return file_of(blob, self.size(blob))

    @contextmanager
    def _changing(self, blob: str) -> Iterator[None]:
        with self._lock:
            try:
                yield
            finally:
                self.references.note_change(blob)
                self.changes += 1

    @contextmanager
    def _reading(self, blob: str) -> Iterator[None]:
        """Translate I/O errors in the block to StoreError, or to BlobUnknown if the blob was deleted meanwhile."""
        with reading(f"blob {blob}"):
            try:
                yield
            except FileNotFoundError:
                self.size(blob)
                raise


class BlobUpload:
    """A blob that is being received. It has a temporary name until `finish`. One thread uses it at a time."""

    def __init__(self, blobs: Blobs, disk: Disk, name: str, blob: str, size: int) -> None:
        self._blobs = blobs
        self._disk = disk
        self._name = name
        self._file = disk.create(name)
        self._digest = hashlib.sha256()
        self._offset = 0  # bytes added
        self._held: list[Buffer] = []  # bytes added and not written yet: less than STEP before the latest piece
        self._written = 0  # bytes written
        # True until `finish` has renamed the file or `abandon` has removed it.
        self._temporary = True
        self.blob = blob
        self.size = size

    @property
    def whole(self) -> bool:
        """Return whether all bytes have been added."""
        return self._offset == self.size

    def add(self, offset: int, data: bytes) -> None:
        """Write the next bytes of the upload to its temporary file.

        Raise BlobUnknown if `offset` does not continue the blob or the piece exceeds its size.
        """
        if offset != self._offset or offset + len(data) > self.size:
            raise BlobUnknown(f"piece at {offset} of blob {self.blob} where {self._offset} belongs")
        self._digest.update(data)
        self._held.append(data)
        self._offset += len(data)
        if self._offset - self._written >= STEP:
            self._write()

    def finish(self) -> None:
        """Verify the uploaded blob's digest, sync its temporary file, and rename that to the blob's final name.

        Raise BlobUnknown if it is incomplete or has another digest.
        """
        if not self.whole or self._digest.hexdigest() != self.blob:
            raise BlobUnknown(f"what came is not blob {self.blob}")
        self._write()
        with disk_errors(f"blob {self.blob}"):
            self._file.sync()
            self._file.close()
            self._blobs.adopt(self.blob, self._name, self.size)
            self._temporary = False

    def abandon(self) -> None:
        """Remove the temporary file. After `finish` this does nothing."""
        self._file.close()
        if self._temporary:
            self._temporary = False
            with disk_errors(f"blob {self.blob}"), suppress(FileNotFoundError):
                self._disk.remove(self._name)

    def _write(self) -> None:
        held, self._held = self._held, []
        with disk_errors(f"blob {self.blob}"):
            self._file.write_bulk(held, self._written)
        self._written = self._offset


def parse_blob(blob: str, data: bytes) -> Manifest:
    """Parse the bytes of a blob as a manifest.

    Raise DiskCorrupt if they are damaged, and BlobUnknown if the blob is no manifest.
    """
    if hashlib.sha256(data).hexdigest() != blob:
        raise DiskCorrupt(f"blob {blob} is damaged")
    try:
        return parse_manifest(data)
    except ManifestMalformed as error:
        raise BlobUnknown(f"blob {blob} is not a manifest: {error}") from error


def folder_of(name: str) -> str:
    """Return the folder of a blob, relative to the disk's root. `name` begins with the blob's name."""
    return f"{FOLDER}/{name[:2]}"


def file_of(blob: str, size: int) -> str:
    """Return the file of a blob, relative to the disk's root."""
    return f"{folder_of(blob)}/{blob}.{size}"


def stored_blobs(disk: Disk) -> dict[str, int]:
    """Return the name and size in bytes of each blob on a disk. Files with other names are left out."""
    listed = (disk.list(folder_of(high + low)) for high in _DIGITS for low in _DIGITS)
    named = (name.partition(".") for names in listed for name in names)
    return {blob: int(size) for blob, _, size in named if size.isdecimal() and len(blob) == NAME_LENGTH}
