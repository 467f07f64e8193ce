"""Switches the materializer's disk cache to the page images that it has just made.

Changed pages can then be evicted, because they can be fetched again from the new image.

Invariant: the cache starts to track page writes while the server is still paused for making the image. So every page
that has not been written since is identical in the image.

See docs/design/images.md#the-materializer.
"""

import logging
import time
from collections.abc import Callable
from typing import Final

from borealis_engine.instance.cache.page_cache import PageCache
from borealis_engine.instance.cache.rebase import WriteCut
from borealis_engine.instance.images.image_choice import ImageChoice, ImageReader
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.proto.manifest import Manifest, ManifestMalformed

log = logging.getLogger(__name__)
TIME_SHARE: Final = 0.1  # maximum fraction of the time spent re-basing under load, while nothing is spilled


class OwnRebase:
    """Makes each newly published page image the backing image of the materializer's disk cache, when worthwhile."""

    def __init__(
        self, cache: PageCache, images: ImageReader, choice: ImageChoice, *, copies_on_write: Callable[[], bool]
    ) -> None:
        """Prepare to switch the materializer's disk `cache` to newly published page images.

        `choice` keeps the image in use from being garbage-collected. `copies_on_write` returns whether the volume is a
        clone or restore that keeps reading its origin's blobs instead of copying them.
        """
        self._cache = cache
        self._images = images
        self._choice = choice
        self._copies_on_write = copies_on_write
        self._spilled_pages = 0  # the cache's count at the last capture
        self._rests_until = 0.0  # see TIME_SHARE

    def wants_image(self, *, log_rests: bool) -> bool:
        """Return whether to make a page image in order to free the pages that were spilled to storage nodes.

        The usual trigger, the amount of new log, is not enough, because a little log can change many pages. `log_rests`
        means that the log has stopped growing.
        """
        usage = self._cache.usage
        if not usage.spilled or usage.spilled_pages == self._spilled_pages:
            return False  # such as those of files that no image has
        return log_rests or usage.spilled > usage.size

    async def begin_cut(self, *, may_be_last: bool) -> WriteCut | None:
        """Start tracking the pages that change after a page image was made, so that the disk cache can switch to it.

        Return None if the cache has no need to switch, or can wait for the next image. It cannot if `may_be_last` says
        that writes have stopped: the older image would stay on the volume, with the tables that were dropped since.
        """
        cache = self._cache
        self._spilled_pages = cache.usage.spilled_pages
        if not cache.wants_rebase and not (cache.image is not None and self._copies_on_write()):
            return None
        if not (may_be_last or cache.usage.spilled) and time.monotonic() < self._rests_until:
            return None
        return await cache.begin_cut(exact=True)

    async def rebase(self, cut: WriteCut, name: str, manifest: Manifest) -> None:
        """Switch the disk cache to the published page image that was captured when `cut` began tracking writes.

        A failure is only logged, and the switch is tried again with the next image.
        """
        began = time.monotonic()
        images = self._images
        image = LaterImage(name, manifest, images.read, lazily=True, keys=images.keys, locate=images.locate)
        try:
            async with self._choice.moving_to(image):
                await self._cache.rebase(cut, image)
        except (BlobUnavailable, ManifestMalformed, OSError) as error:
            log.warning("could not switch the disk cache to page image %s, will try the next: %s", name[:12], error)
            return
        seconds = time.monotonic() - began
        self._rests_until = began + seconds / TIME_SHARE
        log.debug("switched the disk cache to page image %s in %.2f s", name[:12], seconds)
        try:
            await self._cache.recall_spilled()
        except (BlobUnavailable, ManifestMalformed, OSError) as error:
            log.warning("could not fetch the remaining spilled pages, will retry after the next page image: %s", error)
