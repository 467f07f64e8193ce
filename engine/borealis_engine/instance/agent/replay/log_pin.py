"""Makes the volume retain the log that a lagging replica has no space for on its own disk.

The volume retains the log that follows each page image that it keeps. So the replica pins the newest image that
precedes the log it still needs. It also pins the following image, which takes over as replay advances.

Invariant: the log that a replica pins is limited to a share of the smallest storage node's PVC. A replica that lags
further loses that log, and restarts from a newer page image.

See docs/design/cache.md#wal.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.instance.images.image_choice import ImageReader
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.attachable import by_age, find_attachable
from borealis_engine.volume.core.history import leads_to_end
from borealis_engine.volume.core.messages import HeldImage

LOOK_S: Final = 1.0
CLAIM_SHARE: Final = 1 / 4


def choose_pins(images: Sequence[HeldImage], needed: Lsn, *, durable: Lsn, most: float) -> tuple[str, ...]:
    """Return the page images to pin so that the volume retains the log from the LSN `needed` on.

    If no image's replay starts that early, the oldest images are chosen. An image is left out if pinning it would
    retain more than `most` bytes of log below the durable LSN, `durable`.
    """
    ordered = sorted(images, key=by_age)
    first = max((index for index, image in enumerate(ordered) if image.redo <= needed), default=0)
    return tuple(image.manifest for image in ordered[first : first + 2] if durable - image.redo <= most)


class LogPin:
    """Pins log on the volume for one replica. It sends no request while all the log it needs is on its own disk."""

    def __init__(self, images: ImageReader, records: RecordStream, config: Callable[[], VolumeConfig]) -> None:
        self._images = images
        self._records = records
        self._config = config

    async def run(self) -> None:
        """Keep pinning the page images that make the volume retain this replica's unreplayed log, until cancelled."""
        while True:
            await (sleep_on_grid(LOOK_S) if self._records.needed_from else sleep_or_rest(LOOK_S))  # pins expire
            if self._records.is_held:  # the feed reads nothing meanwhile
                await self._records.refresh()
            if self._records.needed_from:
                await self._renew()

    async def _renew(self) -> None:
        records = self._records
        known = find_attachable((await self._images.list_images()).values())
        usable = [image for image in known if leads_to_end(records.history, image.epoch, image.end)]
        smallest = min(member.weight for member in self._config().members) << 30  # weights are GiB
        names = choose_pins(usable, records.needed_from, durable=records.durable, most=CLAIM_SHARE * smallest)
        await asyncio.gather(*(self._images.list_images(using=name) for name in names))
