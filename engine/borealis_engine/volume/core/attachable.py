"""Selects the usable page images of a volume: those that instances may attach to and storage nodes synchronize."""

from collections.abc import Collection, Iterable

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.journal import NOBODY, NOWHERE
from borealis_engine.volume.core.messages import HeldImage, ImageList


def find_attachable(lists: Iterable[ImageList], lent: Collection[str] = ()) -> list[HeldImage]:
    """Return the distinct page images that any node lists as complete and whose log is still retained.

    An image that was completed late may need log that has already been dropped, and is then omitted. So is an image
    with epoch 0, which belongs to a Snapshot and has no position in the volume's log. Neither rule applies to `lent`,
    the images that are pinned for clones, because clones read only their pages.
    """
    lists = list(lists)
    floor = max((each.floor for each in lists), default=NOWHERE)
    found = {image.manifest: image for each in lists for image in each.images if image.complete}
    return [
        image for image in found.values() if image.manifest in lent or (image.redo >= floor and image.epoch != NOBODY)
    ]


def by_age(image: HeldImage) -> tuple[Lsn, str]:
    """Return the sort key that orders page images by redo LSN, oldest first."""
    return image.redo, image.manifest
