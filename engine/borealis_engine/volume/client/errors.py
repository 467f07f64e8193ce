"""The errors of the volume's client, classified by cause.

VolumeError
├── FeedBroken         the log cannot be read from any storage node now
│   └── LogGone        the volume no longer retains the requested log
├── ImageNotMade       the first image of a new volume could not be made
│   ├── OtherMajor     because its recovery target needs the binaries of another major version
│   └── RestoreFailed  because its source cannot be read, and a retry is unlikely to help
├── BlobUnavailable    no storage node can serve a blob now
│   └── BlobAbsent     because all of them report that they do not have it
│       └── SpillUnreachable   or because those that have its spilled pages have long been unreachable
├── SpillRefused       the storage nodes refuse spilled pages: they are short of space, or of an older release
├── VolumeFull         the storage nodes have no space for an image, which has not become complete on any of them
├── ImageVoid          an image cannot be published any more: its creator has to restart from the newest one
│   └── BlobsLost      because the storage nodes have lost older or streamed blobs: only the creator has those pages now
└── LeadershipEnded    fenced, lease lost or resigned: this instance is the writer no longer
"""

from enum import StrEnum


class Cause(StrEnum):
    """Why a leadership, or an attempt at one, ended."""

    FENCED = "fenced"
    LEASE_LOST = "lease-lost"
    RESIGNED = "resigned"
    STOPPED = "stopped"  # the process was asked to stop
    SERVER_DIED = "server-died"  # the database server exited, or closed the log writer's stream
    UNACKNOWLEDGED = "unacknowledged-commit"  # a commit became visible without a quorum
    NO_SPACE = "no-room"  # the storage nodes have no space for the log that the database wrote
    BACKTRACK = "backtrack"  # the database goes back to an earlier point
    PAUSED = "paused"  # a serverless cluster has had no session for long
    DAMAGED_PAGE = "damaged-page"  # the writer discards a data directory with a damaged page
    OTHER = "other"


class VolumeError(Exception):
    """Any error of the volume's client."""


class FeedBroken(VolumeError):
    """The log cannot be read from any storage node now."""


class LogGone(FeedBroken):
    """The volume no longer retains the requested log, because a page image has replaced it."""


class ImageNotMade(VolumeError):
    """The first image of a new volume could not be made."""


class OtherMajor(ImageNotMade):
    """The data to restore or clone has a different major version than this instance's database server.

    `major` is the version that can read it.
    """

    def __init__(self, message: str, major: str) -> None:
        super().__init__(message)
        self.major = major


class RestoreFailed(ImageNotMade):
    """The source of a new volume cannot be read, and a retry is unlikely to help."""


class BlobUnavailable(VolumeError):
    """No storage node can serve the blob at present."""


class BlobAbsent(BlobUnavailable):
    """All storage nodes report that they do not have the blob."""


class SpillUnreachable(BlobAbsent):
    """The storage nodes that have a blob of spilled pages have long been unreachable. They may still return."""


class SpillRefused(VolumeError):
    """The storage nodes refuse spilled pages: they are short of space, or run an older release."""


class VolumeFull(VolumeError):
    """The storage nodes have no space for a page image. The caller may retry, or publish a later image instead."""


class ImageVoid(VolumeError):
    """A page image can no longer be published: it is older than all retained images, or one of its blobs is lost."""


class BlobsLost(ImageVoid):
    """A page image cannot be published, because the storage nodes have lost a blob that was uploaded earlier.

    The volume's newest published image may depend on the same blob.
    """

    def __init__(self, message: str, blob: str = "") -> None:
        super().__init__(message)
        self.blob = blob


class LeadershipEnded(VolumeError):
    """This instance is no longer the writer: it was fenced, lost its lease or resigned."""

    def __init__(self, message: str, cause: Cause = Cause.OTHER) -> None:
        super().__init__(message)
        self.cause = cause
