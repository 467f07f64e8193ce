"""Stores the volume's initial page image as a blob that is named by its SHA-256 digest.

A blob gets its final name only once it is complete, verified and durable. Which image belongs to the volume is recorded
in the journal, not here. A blob that cannot be read can therefore be marked as `unreadable`, and fetched again from
another member.
"""

import hashlib
import itertools
from collections.abc import Iterator

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.disk import Buffer, Disk, File
from borealis_engine.storage.disk.errors import DiskCorrupt, ImageUnknown, disk_errors, reading
from borealis_engine.volume.core.effects import ImageExtent
from borealis_engine.volume.proto.image import HEAD, MAX_DESCRIPTION, ImageHead, ImageMalformed, parse_head

FOLDER = "images"
TEMPORARY = ".new"
PIECE = 1 << 20
DIGEST_LENGTH = 64


class Images:
    """The copies of the initial page image on one disk."""

    def __init__(self, disk: Disk) -> None:
        """Remove unfinished uploads, and read the headers of the stored images."""
        self._disk = disk
        self._numbers = itertools.count()
        self._heads: dict[str, ImageHead] = {}
        self._sizes: dict[str, int] = {}
        # Blobs that are present but cannot be used: digest -> reason. `adopt` removes an entry when the blob was
        # fetched again.
        self.unreadable: dict[str, str] = {}
        with disk_errors("opening the images"):
            disk.make_folder(FOLDER)
            for name in disk.list(FOLDER):
                if name.endswith(TEMPORARY):
                    disk.remove(f"{FOLDER}/{name}")
                else:
                    self._learn(name)

    def _learn(self, image: str) -> None:
        """Read the header of an image blob, or record it as unreadable."""
        try:
            self._heads[image] = self._read_head(image)
        except DiskCorrupt as error:
            self.unreadable[image] = str(error)

    @property
    def extents(self) -> dict[str, ImageExtent]:
        """Return the LSN range of the log that is embedded in each readable initial page image, by digest."""
        return {name: extent_of(head) for name, head in self._heads.items()}

    def size(self, image: str) -> int:
        """Return the length of a blob in bytes. Raise ImageUnknown if it is not here."""
        if image not in self._sizes:
            raise ImageUnknown(f"image {image} is not here")
        return self._sizes[image]

    @property
    def bytes_used(self) -> int:
        """Return the length of all blobs in bytes."""
        return sum(self._sizes.values())

    def pieces(self, image: str) -> Iterator[tuple[int, bytes]]:
        """Read the initial page image with the digest `image`, and yield its content as (offset, bytes) blocks.

        Raise ImageUnknown if it is not on this disk. If the digest does not match, raise DiskCorrupt before the last
        block.
        """
        with reading(f"image {image}"):
            file = self._open(image)
            try:
                yield from checked_pieces(file, image)
            finally:
                file.close()

    def log(self, image: str, start: Lsn, upto: Lsn) -> bytes:
        """Return the LSN range [start, upto) of the transaction log that is embedded in an initial page image.

        Raise ImageUnknown if the image does not contain that range.
        """
        with reading(f"image {image}"):
            for _ in self.pieces(image):
                pass  # the digest covers the whole blob, so all of it is read before any part is trusted
            file = self._open(image)
            try:
                head = self._heads[image]
                extent = extent_of(head)
                if not extent.start <= start <= upto <= extent.end:
                    raise ImageUnknown(f"log [{start}, {upto}) did not come with image {image}")
                return file.read(upto - start, head.log_offset + start - extent.start)
            finally:
                file.close()

    def begin(self, image: str, size: int) -> Upload:
        """Begin to store an initial page image of `size` bytes, whose SHA-256 digest is `image`.

        Raise ImageUnknown if `image` is not a well-formed digest.
        """
        if len(image) != DIGEST_LENGTH or not set(image) <= set("0123456789abcdef"):
            raise ImageUnknown(f"{image[:80]!r} is not the name of an image")
        with disk_errors(f"image {image}"):
            name = f"{FOLDER}/{image}.{next(self._numbers)}{TEMPORARY}"
            return Upload(self, self._disk, name, image, size)

    def _open(self, image: str) -> File:
        if image not in self._heads:
            raise ImageUnknown(f"image {image} is not here")
        return self._disk.open(f"{FOLDER}/{image}")

    def _read_head(self, image: str) -> ImageHead:
        with reading(f"image {image}"):
            file = self._disk.open(f"{FOLDER}/{image}")
            try:
                head = read_head(file, image)
                self._sizes[image] = file.size()
                return head
            finally:
                file.close()

    def adopt(self, image: str) -> ImageExtent:
        """Register a newly stored initial page image, and return the LSN range of the log embedded in it."""
        self._heads[image] = self._read_head(image)
        self.unreadable.pop(image, None)
        return extent_of(self._heads[image])


class Upload:
    """A blob that is being received. It has a temporary name until `finish`."""

    def __init__(self, images: Images, disk: Disk, name: str, image: str, size: int) -> None:
        self._images = images
        self._disk = disk
        self._name = name
        self._file = disk.create(name)
        self._digest = hashlib.sha256()
        self._offset = 0
        self.image = image
        self.size = size

    @property
    def whole(self) -> bool:
        """Return whether all bytes have been added."""
        return self._offset == self.size

    def add(self, offset: int, data: Buffer) -> None:
        """Append `data` to the initial page image that is being received.

        Raise ImageUnknown if `offset` is not the end of the data so far, or if the announced size would be exceeded.
        """
        if offset != self._offset or offset + len(data) > self.size:
            raise ImageUnknown(f"piece at {offset} of image {self.image} where {self._offset} belongs")
        with disk_errors(f"image {self.image}"):
            self._file.write((data,), offset)
        self._digest.update(data)
        self._offset += len(data)

    def finish(self) -> ImageExtent:
        """Verify the uploaded image's digest, sync its temporary file, and rename that to the image's final name.

        Raise ImageUnknown if it is incomplete, has another digest or is not an image.
        """
        if not self.whole or self._digest.hexdigest() != self.image:
            raise ImageUnknown(f"what came is not image {self.image}")
        with disk_errors(f"image {self.image}"):
            try:
                parse_head(self._file.read(HEAD.size + MAX_DESCRIPTION, 0))
            except ImageMalformed as error:
                raise ImageUnknown(f"image {self.image}: {error}") from error
            self._file.sync()
            self._file.close()
            self._disk.rename(self._name, f"{FOLDER}/{self.image}")
            self._disk.sync_directory(FOLDER)
            return self._images.adopt(self.image)

    def abandon(self) -> None:
        """Remove the temporary file. After `finish` this does nothing."""
        self._file.close()
        with disk_errors(f"image {self.image}"):
            if self._name.removeprefix(f"{FOLDER}/") in self._disk.list(FOLDER):
                self._disk.remove(self._name)


def read_head(file: File, image: str) -> ImageHead:
    """Read the header of the initial page image in `file`. Raise DiskCorrupt, citing `image`, if it is malformed."""
    try:
        return parse_head(file.read(HEAD.size + MAX_DESCRIPTION, 0))
    except ImageMalformed as error:
        raise DiskCorrupt(f"image {image}: {error}") from error


def checked_pieces(file: File, image: str) -> Iterator[tuple[int, bytes]]:
    """Yield the content of an initial page image's file as (offset, bytes) blocks.

    Raise DiskCorrupt before the last block if the file's SHA-256 digest differs from `image`.
    """
    digest = hashlib.sha256()
    offset = 0
    while data := file.read(PIECE, offset):
        digest.update(data)
        if offset + len(data) >= file.size() and digest.hexdigest() != image:
            raise DiskCorrupt(f"image {image} is damaged")
        yield offset, data
        offset += len(data)


def extent_of(head: ImageHead) -> ImageExtent:
    """Return the range of log that an image contains."""
    return ImageExtent(start=head.description.log_start, end=head.description.log_end)
