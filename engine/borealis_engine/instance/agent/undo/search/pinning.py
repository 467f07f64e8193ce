"""Pins the oldest page image of a volume for a search of its log.

Storage nodes remove an obsolete image one after another, so a listed image may be gone when its pin arrives. A node
records a pin before it answers. The pin therefore counts only if the answers to that request still show the image.
"""

from collections.abc import Awaitable, Callable, Mapping
from itertools import dropwhile

from borealis_engine.contract.volume import MemberId, VolumeConfig
from borealis_engine.volume.core.attachable import by_age, find_attachable
from borealis_engine.volume.core.messages import HeldImage, ImageList
from borealis_engine.volume.core.quorum import blocks, sixes

type ImageLists = Mapping[MemberId, ImageList]


async def pin_oldest(
    list_images: Callable[[str], Awaitable[ImageLists]], config: VolumeConfig
) -> tuple[list[HeldImage], ImageLists]:
    """Return the usable page images, oldest first, and the answers that confirm the pin of the first one.

    `list_images` pins the image that it is given, and returns the members' lists. The caller must renew the pin.
    """
    pinned = ""
    while True:
        lists = await list_images(pinned)
        held = _list_remaining(lists, config)
        if not held or held[0].manifest == pinned:
            return held, lists
        pinned = held[0].manifest


def _list_remaining(lists: ImageLists, config: VolumeConfig) -> list[HeldImage]:
    """Return the usable page images from the oldest one that a quorum of the members may still keep."""

    def is_removed(image: HeldImage) -> bool:
        return blocks(sixes(config), [member for member, each in lists.items() if not _keeps(each, image.manifest)])

    return list(dropwhile(is_removed, sorted(find_attachable(lists.values()), key=by_age)))


def _keeps(listed: ImageList, manifest: str) -> bool:
    """Return whether a member has a page image, or is going to fetch it because the retention plan names it."""
    return manifest in listed.retained or any(image.manifest == manifest for image in listed.images)
