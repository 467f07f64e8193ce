"""The exceptions of a storage node's disk layer, classified by cause.

    StoreError
    ├── DiskFailed      a write or a sync failed: the store refuses everything until it is opened again
    │   └── DiskFull    because the disk is full: the store may be opened again once space is free
    ├── Exhausted       no descriptor or memory to open a file: nothing was written, the call may be repeated
    ├── DiskCorrupt     durable bytes were changed or cannot be read
    │   └── LogDamaged  in journal file `file`
    ├── DiskLost        the disk is empty although this member was formatted before
    ├── DiskForeign     the disk belongs to another member or cluster, or has a format of a later release
    ├── DiskUnreadable  the folder is not a storage node's disk, or may not be read
    ├── LogUnknown      this node does not hold the requested log (any more)
    ├── ImageUnknown    this node does not hold the requested image
    └── BlobUnknown     this node does not hold the requested blob

`disk_errors` maps OSError to these, in this module alone.
"""

import errno
from collections.abc import Container, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from borealis_engine.contract.formats import FormatTooNew, keep_unknown
from borealis_engine.contract.reasons import DISK_FULL
from borealis_engine.storage.disk.disk import Unopened

NO_SPACE_ERRNOS = (errno.ENOSPC, errno.EDQUOT)
# The medium lost these bytes, but the disk still works
_LOST = {errno.ENOENT, errno.EIO, errno.EUCLEAN, errno.EBADMSG, errno.ENODATA}


class StoreError(Exception):
    """The base class of all errors of a storage node's disk layer."""


class DiskFailed(StoreError):
    """A write or a sync failed. The disk's contents are now uncertain, so all further operations are refused."""


class DiskFull(DiskFailed):
    """A write failed because the disk is full."""


class Exhausted(StoreError):
    """A file could not be opened for lack of descriptors or memory. Nothing was written."""


class DiskCorrupt(StoreError):
    """Durable bytes were changed or cannot be read."""


class LogDamaged(DiskCorrupt):
    """Durable log in journal file number `file` is damaged or cannot be read."""

    def __init__(self, lsn: int, file: int) -> None:
        super().__init__(f"log at {lsn} in journal file {file} is damaged")
        self.file = file


class DiskLost(StoreError):
    """The disk is empty although this member was formatted before."""


class DiskForeign(StoreError):
    """The disk belongs to another member or cluster, or has another format."""


class DiskUnreadable(StoreError):
    """The folder is not a storage node's disk, or may not be read. The message names the path and the remedy."""


class LogUnknown(StoreError):
    """This node does not hold the requested log."""


class ImageUnknown(StoreError):
    """This node does not hold the requested page image, or the bytes received do not match the image's digest."""


class BlobUnknown(StoreError):
    """This node does not hold the requested blob, or the uploaded bytes do not match it."""


@contextmanager
def disk_errors(what: str) -> Iterator[None]:
    """Raise each OSError of the block as DiskFailed, DiskFull or Exhausted.

    `what` names the operation in the message.
    """
    try:
        yield
    except OSError as error:
        raise disk_failed(what, error) from error


@contextmanager
def reading(what: str) -> Iterator[None]:
    """Map errors as `disk_errors` does, but raise DiskCorrupt where the medium has lost the bytes (such as EIO)."""
    with disk_errors(what):
        try:
            yield
        except OSError as error:
            if error.errno not in _LOST:
                raise
            raise DiskCorrupt(f"{what} cannot be read: {error.strerror}") from error


def disk_failed(what: str, error: OSError) -> DiskFailed | Exhausted:
    """Return the store's error for an OSError: Exhausted, DiskFull or DiskFailed."""
    if isinstance(error, Unopened) or error.errno in (errno.EMFILE, errno.ENFILE):
        return Exhausted(f"{what}: {error.strerror}")
    if error.errno in NO_SPACE_ERRNOS:
        return DiskFull(f"{what}: {DISK_FULL}")
    return DiskFailed(f"{what}: {error.strerror or error}")


def check_fields(what: str, raw: Mapping[str, Any], known: Container[str]) -> str:
    """Return, as JSON text, the fields of a stored object that this release does not know.

    Raise DiskForeign if the later release that wrote the object marked one of those fields as required. The error is
    not DiskCorrupt, because such a disk is intact and must not be changed by a repair.
    """
    try:
        return keep_unknown(raw, known)
    except FormatTooNew as error:
        raise DiskForeign(f"{what}: {error}") from error
