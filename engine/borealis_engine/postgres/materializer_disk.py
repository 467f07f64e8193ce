"""Decides what a materializer does about its disk (decision 052). Pure.

Invariant: it gives up a directory only after it has published an image of it. So each life gets further than the last.
"""

from dataclasses import dataclass
from enum import Enum
from typing import Final

from borealis_engine.postgres.disk_room import DiskRoom

OLD_S: Final = 3600.0  # seconds for which a sparse directory makes the volume keep the image that it began with


class Remedy(Enum):
    """What is to be done. The value is the reason."""

    NONE = "there is room"
    EARLY_IMAGE = "the disk is filling up"
    FREE_DISK = "it begins anew from its newest image, to free its disk"
    RELEASE_IMAGE = "it begins anew from its newest image, so that the volume can drop an old one"
    LARGER_DISK = "the disk does not hold the changes for one image"


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskUse:
    """The data directory of one life, and its disk."""

    disk: DiskRoom
    free_at_start: int  # bytes, when the directory was laid out
    age_s: float
    sparse: bool  # it lacks pages, and nothing fetches them in the background
    publishing: bool  # an image is on its way, whose blobs take room until then
    saved: bool  # its last image was published
    overflowed: bool  # the last capture found no room


def decide_remedy(use: DiskUse) -> Remedy:
    """Return what keeps the disk from running full, and the volume from keeping an old image.

    Half of the room is left for the blobs of the next image. A complete copy costs more to give up, so it stays while a
    fifth of the disk is free.
    """
    if use.publishing:
        return Remedy.NONE
    full = use.overflowed or is_full(use.disk)
    short = use.disk.free < use.free_at_start // 2 and (use.sparse or use.disk.free < use.disk.size // 5)
    if not use.saved:
        return Remedy.LARGER_DISK if full else Remedy.EARLY_IMAGE if short else Remedy.NONE
    if short or use.overflowed:
        return Remedy.FREE_DISK
    return Remedy.RELEASE_IMAGE if use.sparse and use.age_s > OLD_S else Remedy.NONE


def is_full(disk: DiskRoom) -> bool:
    """Return whether so little is free that PostgreSQL ends soon, or has ended for that reason."""
    return disk.free < disk.size // 20
