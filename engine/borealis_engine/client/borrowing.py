"""A clone's part in the loan of an image: it waits until the origin keeps the image, and copies the blobs later.

Neither decides anything. The operator ends the loan once the clone's own storage nodes say that they lack no blob.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.client.connections import Connections
from borealis_engine.client.errors import ImageNotMade, VolumeError
from borealis_engine.client.images import ImageClient, gather_lists
from borealis_engine.client.members import BlobStore, Members
from borealis_engine.client.page_requests import has_blob, put_blob
from borealis_engine.client.publication import read_file
from borealis_engine.contract.volume import LentImage
from borealis_engine.core.messages import ListImages
from borealis_engine.core.placement import places
from borealis_engine.core.quorum import elects, sixes
from borealis_engine.proto.manifest import ManifestMalformed, parse_manifest
from borealis_engine.transport.errors import NetError

log = logging.getLogger(__name__)
LOAN_S: Final = 120.0  # seconds for the operator to have the origin keep an image
LOOK_S: Final = 0.05
RENEW_S: Final = 3600.0  # seconds between two renewals of a loan in a backup
AGAIN_S: Final = 5.0  # seconds between two rounds over the borrowed blobs


async def await_loan(members: Members, image: str) -> None:
    """Wait until four members of the origin have an image, and know that it is lent. ImageNotMade after LOAN_S."""
    until, loan = time.monotonic() + LOAN_S, LentImage(clone=members.config.cluster_uid, image=image)
    while not await _is_lent(members, loan):
        if time.monotonic() > until:
            raise ImageNotMade("the source does not keep its pages for this cluster: see the source's conditions")
        await asyncio.sleep(LOOK_S)


async def _is_lent(members: Members, loan: LentImage) -> bool:
    if not members.origins or loan not in members.config.origins[0].config.loans:
        return False
    origin, config, image = members.origins[0], members.config.origins[0].config, loan.image
    with closing(Connections(origin)) as connections:
        lists = await gather_lists(connections, config.everyone, ListImages(reading=image))
    knowing = {member: each.images for member, each in lists.items() if each.revision >= config.revision}
    keepers = [member for member, images in knowing.items() if any(each.manifest == image for each in images)]
    return elects(sixes(config), keepers)


class Borrower:
    """What the writer does for as long as its volume has an origin."""

    def __init__(self, members: Members, images: ImageClient, spool: Path, on_change: Callable[[], None]) -> None:
        """Blobs pass the folder `spool`. `on_change` is called when `trouble` changes."""
        self.trouble = ""  # why the origin's pages cannot be copied or kept; empty if they can
        self._members, self._images, self._spool, self._on_change = members, images, spool, on_change
        self._failure = ""  # the first one of this round
        self._renewal = 0.0  # when the next one is due; monotonic clock

    async def run(self) -> None:
        """Bring borrowed blobs to their places. Renew a loan in a backup meanwhile, and end it afterwards."""
        members = self._members
        backup = members.backup if members.config.origin_backup else None
        try:
            with closing(Connections(members)) as connections:
                while members.config.borrows:
                    await self._work(connections, backup)
                    await asyncio.sleep(AGAIN_S)
            if backup is not None:
                with self._noting():  # after a failure the loan lapses
                    await backup.release()
        finally:
            self._report("")

    async def _work(self, connections: Connections, backup: BlobStore | None) -> None:
        """Do one round. A blob that is damaged holds up no other."""
        self._failure, blobs = "", {}
        await self._renew(backup)
        with self._noting():
            blobs = {} if self._members.config.copy_on_write else await _find_borrowed(self._images)
        for blob, size in blobs.items():
            await self._renew(backup)
            with self._noting():
                began = time.monotonic()
                await _copy(connections, self._images, blob, size, self._spool)
                await asyncio.sleep(time.monotonic() - began)  # clients come first
        self._report(self._failure)

    async def _renew(self, backup: BlobStore | None) -> None:
        if backup is not None and time.monotonic() >= self._renewal:
            with self._noting():
                await backup.renew()
                self._renewal = time.monotonic() + RENEW_S

    @contextmanager
    def _noting(self) -> Iterator[None]:
        try:
            yield
        except (VolumeError, ManifestMalformed, OSError) as error:
            log.warning("the source's pages cannot be copied or kept now: %s", error)
            self._failure = self._failure or f"spec.source: {error}"
            self._report(self._failure)

    def _report(self, trouble: str) -> None:
        if trouble != self.trouble:
            self.trouble = trouble
            self._on_change()


async def _find_borrowed(images: ImageClient) -> dict[str, int]:
    """Return the size of each blob that any image has borrowed."""
    lists, found = await images.list_images(), dict[str, int]()
    for name in {image.manifest for each in lists.values() for image in each.images if image.complete}:
        manifest = await asyncio.to_thread(parse_manifest, await images.read_blob(name))
        found |= {blob: manifest.blobs[blob] for blob in manifest.loan.blobs}
    return found


async def _copy(connections: Connections, images: ImageClient, blob: str, size: int, spool: Path) -> None:
    """Bring a blob to those of its places that lack it. One that is away or full gets it in a later round."""
    with ExitStack() as stack:
        file = None
        for member in places(blob, connections.config):
            if connections.failed_lately(member):
                continue
            try:
                async with connections.conversation(member) as conversation:
                    if not await has_blob(conversation, blob):
                        file = file or stack.enter_context(await images.download(blob, spool))
                        await put_blob(conversation, blob, size, partial(read_file, file))
            except NetError as error:
                connections.note_failure(member)
                log.warning("%s does not take the source's pages now: %s", member.name, error)
