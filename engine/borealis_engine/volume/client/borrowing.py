"""The clone's side of sharing a page image: waits until the source has pinned it, and copies its blobs later.

The operator removes the pin (the loan) once the clone's own storage nodes report that they have all blobs.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.progress import Work
from borealis_engine.contract.volume import LentImage
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.progress import count_progress, track_work
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.errors import BlobAbsent, ImageNotMade, VolumeError
from borealis_engine.volume.client.images import ImageClient, gather_lists
from borealis_engine.volume.client.members import BlobStore, Members
from borealis_engine.volume.client.page_requests import has_blob, put_blob
from borealis_engine.volume.client.publication import read_file
from borealis_engine.volume.core.messages import ListImages, Reason
from borealis_engine.volume.core.placement import places
from borealis_engine.volume.core.quorum import elects, sixes
from borealis_engine.volume.proto.manifest import ManifestMalformed, ShardUse, parse_manifest
from borealis_engine.volume.proto.shards import list_live
from borealis_engine.volume.transport.errors import NetError, RequestRefused

log = logging.getLogger(__name__)
TOO_SMALL: Final = "the storage nodes have no space for the source's pages: enlarge their claims, and it resumes"
NOT_LENT: Final = "the source does not keep its pages for this cluster: see the source's conditions"
LOAN_S: Final = 120.0  # seconds for the operator to have the origin keep an image
STREAMS: Final = 4  # blobs that are copied concurrently, at most
SPOOLED: Final = 48 << 20  # bytes that several such blobs may take of the writer's disk
LOOK_S: Final = 0.02
RENEW_S: Final = 3600.0  # seconds between two renewals of a loan in a backup
AGAIN_S: Final = 5.0  # seconds between two rounds over the borrowed blobs
RETRY_S: Final = 60.0  # seconds until a step that has failed is repeated; a round may take hours
LOAN: Final = "loan"  # the step that renews the loan; a step that copies a blob has the blob's name
LISTING: Final = "listing"  # the step that finds the borrowed blobs


async def await_loan(members: Members, image: str, connections: Connections) -> None:
    """Wait until a quorum of the source volume has `image` and has pinned it for this clone.

    Raise ImageNotMade after a timeout of LOAN_S seconds. `connections` is a pool of connections to the source volume.
    Reusing them matters, because a busy source may not complete both a TLS handshake and an answer within one poll's
    timeout of a second.
    """
    until = time.monotonic() + LOAN_S
    loan = LentImage(clone=members.config.cluster_uid, image=image)
    if not members.origins:
        raise ImageNotMade(NOT_LENT)
    backoff = Backoff(LOOK_S)
    while not await _is_lent(members, connections, loan):
        if time.monotonic() > until:
            raise ImageNotMade(NOT_LENT)
        await backoff.wait()


async def _is_lent(members: Members, connections: Connections, loan: LentImage) -> bool:
    if not members.origins or loan not in members.config.origins[0].config.loans:
        return False
    config = members.config.origins[0].config
    image = loan.image
    lists = await gather_lists(connections, config.everyone, ListImages(reading=image))
    knowing = {member: each.images for member, each in lists.items() if each.revision >= config.revision}
    keepers = [member for member, images in knowing.items() if any(each.manifest == image for each in images)]
    return elects(sixes(config), keepers)


class Borrower:
    """Copies the blobs that a clone or a restored cluster still reads from its source. It runs in the writer."""

    def __init__(self, members: Members, images: ImageClient, spool: Path, on_change: Callable[[], None]) -> None:
        """Prepare to copy the source's blobs to this volume, staging them in the directory `spool`.

        `on_change` is called whenever the error message in the attribute `problem` changes.
        """
        self.problem = ""  # why the origin's pages cannot be copied or kept; empty if they can
        self._members = members
        self._images = images
        self._spool = spool
        self._on_change = on_change
        self._failures = dict[str, str]()  # by step, the oldest first, until the step succeeds or is not needed
        self._renewal = 0.0  # when the next renewal of the loan is due; monotonic clock

    async def run(self) -> None:
        """Copy borrowed blobs whenever the volume depends on its source, until cancelled.

        The task continues after the copy is finished, because the source can reappear in the configuration if an old
        ConfigMap is restored or the cluster's status is lost. Storage nodes do not repair blobs that count as borrowed,
        so the copy must then run again to make the volume independent.
        """
        while True:
            if self._members.config.borrows:
                await self._work_until_independent()
            await asyncio.sleep(AGAIN_S)

    async def _work_until_independent(self) -> None:
        """Copy the borrowed blobs to this volume's nodes. If the source is a backup, keep it pinned until then."""
        members = self._members
        backup = members.backup if members.config.origin_backup else None
        try:
            with closing(Connections(members)) as connections:
                while members.config.borrows:
                    await self._work(connections, backup)
                    await asyncio.sleep(AGAIN_S)
            if backup is not None:
                await self._release(backup)
        finally:
            self._keep_failures(())

    async def _release(self, backup: BlobStore) -> None:
        """Unpin the page image in the backup that this cluster was restored from, now that its blobs are copied.

        Retry on errors, but stop if the volume depends on the backup again. If this writer exits before it succeeds,
        the pin expires by itself.
        """
        self._keep_failures(())
        while not self._members.config.borrows:
            try:
                await backup.release()
            except (VolumeError, OSError) as error:
                log.warning("could not unpin the page image in the source cluster's backup, will retry: %s", error)
                await asyncio.sleep(RETRY_S)
            else:
                return

    async def _work(self, connections: Connections, backup: BlobStore | None) -> None:
        """Copy each blob that is still read from the source to this volume.

        A damaged blob does not delay the others.
        """
        blobs = {}
        await self._renew(backup)
        with self._noting(LISTING):
            blobs = {} if self._members.config.copy_on_write else await _find_borrowed(self._images)
        self._keep_failures({LOAN, LISTING, *blobs})
        if blobs:
            with track_work(Work.RESTORE):
                await self._copy_all(connections, backup, blobs)

    async def _copy_all(self, connections: Connections, backup: BlobStore | None, blobs: Mapping[str, int]) -> None:
        add = count_progress("copying the source's pages", sum(blobs.values()))
        waiting = self._with_retries(blobs)

        async def copy_in_turn() -> None:
            for blob in waiting:
                await self._renew(backup)
                with self._noting(blob):
                    began = time.monotonic()
                    await _copy(connections, self._images, blob, blobs[blob], self._spool)
                    add(blobs[blob])
                    await asyncio.sleep(time.monotonic() - began)  # leave half of the time to client queries
                if blob in self._failures:
                    await asyncio.sleep(AGAIN_S)  # the download of the next blob may be wasted too

        async with asyncio.TaskGroup() as streams:
            for _ in range(max(1, min(STREAMS, SPOOLED // max(blobs.values())))):
                streams.create_task(copy_in_turn())

    def _with_retries(self, blobs: Collection[str]) -> Iterator[str]:
        """Yield the name of each blob to copy from the source, interleaved with retries of the copies that failed.

        A round of retries starts every RETRY_S seconds. It ends early once STREAMS (the number of parallel copies) of
        the retried blobs have not succeeded.
        """
        due = time.monotonic() + RETRY_S
        for blob in blobs:
            yield blob
            if time.monotonic() >= due:
                retried = set[str]()
                for failed in [step for step in self._failures if step in blobs]:
                    yield failed
                    retried = self._failures.keys() & {*retried, failed}
                    if len(retried) >= STREAMS:
                        break
                due = time.monotonic() + RETRY_S

    async def _renew(self, backup: BlobStore | None) -> None:
        if backup is not None and time.monotonic() >= self._renewal:
            self._renewal = time.monotonic() + RETRY_S  # so the other streams do not renew it too
            with self._noting(LOAN):
                await backup.renew()
            self._renewal = time.monotonic() + (RETRY_S if LOAN in self._failures else RENEW_S)

    @contextmanager
    def _noting(self, step: str) -> Iterator[None]:
        try:
            yield
        except (VolumeError, ManifestMalformed, OSError) as error:
            log.warning("could not copy or pin the pages of the source cluster, will retry: %s", error)
            self._failures[step] = f"spec.source: {error}"
        else:
            self._failures.pop(step, None)
        self._report()

    def _keep_failures(self, steps: Collection[str]) -> None:
        self._failures = {step: failure for step, failure in self._failures.items() if step in steps}
        self._report()

    def _report(self) -> None:
        problem = next(iter(self._failures.values()), "")
        if problem != self.problem:
            self.problem = problem
            self._on_change()


async def _find_borrowed(images: ImageClient) -> dict[str, int]:
    """Return the name and size of each blob that this volume's page images share with the volume's source."""
    lists = await images.list_images()
    found = dict[str, int]()
    shards = dict[str, ShardUse]()  # a blob is dead only if it is dead in all images
    for name in {image.manifest for each in lists.values() for image in each.images if image.complete}:
        with suppress(BlobAbsent):  # the image was dropped since the listing
            manifest = await asyncio.to_thread(parse_manifest, await images.read_blob(name))
            found |= {blob: manifest.blobs[blob] for blob in manifest.loan.blobs}
            for use in manifest.shards:
                if use.is_borrowed:
                    shards[use.name] = replace(use, dead=use.dead & shards.get(use.name, use).dead)
    for use in shards.values():
        with suppress(BlobAbsent):
            entries = await asyncio.to_thread(list_live, use, await images.read_blob(use.name))
            found |= {blob: entry.size for blob, entry in entries.items()}
    return found


async def _copy(connections: Connections, images: ImageClient, blob: str, size: int, spool: Path) -> None:
    """Copy a blob from the volume's origin to the reachable storage nodes that should have it but do not.

    The blob is staged in the directory `spool`. Raise VolumeError if a node is full.
    """
    full = False
    with ExitStack() as stack:
        file = None
        for member in places(blob, connections.config):
            if connections.failed_lately(member):
                continue
            try:
                async with connections.conversation(member) as conversation:
                    if await has_blob(conversation, blob):
                        continue
                file = file or stack.enter_context(await images.download(blob, spool))  # it may take minutes
                async with connections.conversation(member) as conversation:
                    await put_blob(conversation, blob, size, partial(read_file, file))
            except NetError as error:
                log.warning("could not copy pages of the source cluster to %s, will retry: %s", member.name, error)
                if isinstance(error, RequestRefused) and error.refused.reason is Reason.FULL:
                    full = True
                else:
                    connections.note_failure(member)
    if full:
        raise VolumeError(TOO_SMALL)
