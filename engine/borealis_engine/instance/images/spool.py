"""The blobs of an image between their completion and the image's publication.

They wait on the local disk while that has space, so that a capture does not wait for the network. Otherwise they are
streamed: uploaded during the capture, oldest first, and deleted here.

Invariant: a blob's file is deleted only after the storage nodes have stored it, or once no image needs it.

See docs/design/images.md#streaming.
"""

import shutil
from collections.abc import Callable, Iterable
from concurrent.futures import CancelledError, Future
from pathlib import Path
from typing import Final, Protocol

from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import CaptureFailed
from borealis_engine.volume.core.placement import LEAST_BLOB

DISK_SHARE: Final = 4  # the spool takes this fraction of the free space, or one blob if that is more
LEAST_BLOBS: Final = 3  # the spool holds at least this many, so that one is written while another is uploaded


class SendBlob(Protocol):
    """A function that uploads a blob during a capture, such as `BlobStream.send`."""

    def __call__(self, blob: str, path: Path, *, is_encrypted: bool) -> Future[None]:
        """Start to upload the file at `path` to the storage nodes as the blob named `blob`."""


def discard_blob(blob: str, path: Path, *, is_encrypted: bool) -> Future[None]:
    """Pretend to upload a blob. This is for dry runs, whose page image is never published."""
    done = Future[None]()
    done.set_result(None)
    return done


class Spool:
    """The local staging area for the blobs of unpublished page images. One thread uses it at a time."""

    def __init__(self, folder: Path) -> None:
        """Create `folder`, or empty it."""
        self.folder = folder
        self.sizes: dict[str, int] = {}  # of all blobs, by name
        self.files: dict[str, Path] = {}  # of those that were not streamed, oldest first
        self._held = 0  # bytes of `files`
        self._upload: tuple[str, Future[None]] | None = None  # the blob that is being streamed
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(mode=0o700, parents=True)

    @property
    def streamed(self) -> frozenset[str]:
        """Return the blobs that were already uploaded, and deleted locally."""
        return frozenset(self.sizes.keys() - self.files.keys())

    def limit_blob(self, largest: int) -> int:
        """Return a blob size limit, at most `largest` bytes, that lets several blobs fit into the staging directory."""
        return min(largest, max(LEAST_BLOB, self._find_allowance() // LEAST_BLOBS))

    def add(self, blob: str, path: Path) -> None:
        """Move the finished blob file at `path` into the staging directory, where it waits to be uploaded."""
        self.files[blob] = path = path.rename(self.folder / blob)
        self.sizes[blob] = path.stat().st_size
        self._held += self.sizes[blob]

    def make_space(self, size: int, send: Callable[[str, Path], Future[None]]) -> None:
        """Make space for a blob of `size` bytes in the staging directory, by uploading and deleting older blobs.

        One more upload may continue in the background. Raise CaptureFailed if the uploads were stopped, and any error
        of an upload.
        """
        self.await_upload()
        allowance = self._find_allowance()
        while self.files and self._held + 2 * size > allowance:
            blob, path = next(iter(self.files.items()))
            self._upload = blob, send(blob, path)
            if self._held + size <= allowance:
                return
            self.await_upload()

    def await_upload(self) -> None:
        """Wait for the upload that is under way, and delete its file. Errors are those of `make_space`."""
        if self._upload is None:
            return
        blob, stored = self._upload
        self._upload = None
        try:
            stored.result()
        except CancelledError as error:
            raise CaptureFailed("the upload of the page image was stopped") from error
        self._delete_file(blob)

    def cancel_upload(self) -> None:
        """Cancel the upload that is under way. Its file stays."""
        if self._upload is not None:
            self._upload[1].cancel()
        self._upload = None

    def remove(self, blobs: Iterable[str]) -> None:
        """Forget blobs that are published or not needed, and delete their files."""
        for blob in self.sizes.keys() & blobs:
            self._delete_file(blob)
            del self.sizes[blob]

    def _delete_file(self, blob: str) -> None:
        if (path := self.files.pop(blob, None)) is not None:
            self._held -= self.sizes[blob]
            path.unlink(missing_ok=True)

    def _find_allowance(self) -> int:
        return (DiskSpace.of(self.folder).spare + self._held) // DISK_SHARE
