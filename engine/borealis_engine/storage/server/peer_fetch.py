"""Fetches the initial page image and missing log from a storage node's peers, on the event loop.

Invariant: an image is reported to the node's state machine only when it is complete, verified and durable. Log is
fetched from several peers concurrently (`core.sourcing`), but passed to the state machine in LSN order. Fetching pauses
while disk writes lag behind. Log that one peer does not send is requested from another.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from functools import partial
from typing import Protocol, assert_never

from borealis_engine.contract.volume import Member, MemberId, VolumeConfig
from borealis_engine.service.backoff import Backoff
from borealis_engine.storage.disk.errors import DiskCorrupt, Exhausted, ImageUnknown, StoreError
from borealis_engine.storage.disk.images import Upload
from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.server.damage import DamageReport
from borealis_engine.storage.server.inputs import Inputs
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.volume.client.requests import get_image, read_on
from borealis_engine.volume.core.config_gossip import ConfigGossip, config_of
from borealis_engine.volume.core.effects import CancelPull, LoadImage, Pull, PullImage
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.messages import ImageData, LogData
from borealis_engine.volume.core.sourcing import Ask, Sourcing, donors
from borealis_engine.volume.transport.channel import Endpoint
from borealis_engine.volume.transport.dial import converse
from borealis_engine.volume.transport.errors import Disconnected, NetError, RequestRefused
from borealis_engine.volume.transport.tasks import Tasks, watch_job

log = logging.getLogger(__name__)
REPORT_S = 0.001  # seconds until the first failure of a transfer is reported

BACKLOG = 16 << 20  # bytes waiting for the disk before pulling pauses


class Transfer:
    """The state of fetching one range of missing transaction log from other storage nodes."""

    def __init__(self, pull: Pull, sourcing: Sourcing) -> None:
        self.pull = pull
        self.sourcing = sourcing
        self.moved = asyncio.Event()  # there may be something to ask for
        self.queues: dict[MemberId, asyncio.Queue[Ask | None]] = {}  # what each donor is asked for; None: no more


class FetchHost(Inputs, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used to catch up from other storage nodes."""

    node: Node
    store: Store | None
    endpoint: Endpoint  # this node on connections to its peers
    metrics: StorageMetrics
    tasks: Tasks
    disk_thread: ThreadPoolExecutor
    on_damage: DamageReport

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Durably adopt `config` if it is newer, and return the current configuration."""

    def wait_for_disk(self, backlog: int) -> None:
        """Block until at most `backlog` bytes of log are queued for writing, or the node is out of service."""


class PeerFetch:
    """Runs the transfers of log and of the initial page image with which a node catches up."""

    def __init__(self, shell: FetchHost) -> None:
        self._shell = shell
        self._pulls: dict[int, asyncio.Task[None]] = {}
        self._fetching: set[str] = set()
        self._gossip = ConfigGossip()
        # A failure is reported later and later while no donor serves, because the node then asks all of them again
        self._backoff = Backoff(REPORT_S, factor=2)

    def start_transfer(self, effect: PullImage | LoadImage | Pull | CancelPull) -> None:
        """Start or cancel a transfer. An image that is already being fetched is not requested again."""
        match effect:
            case PullImage(image=image, donor=donor):
                if image not in self._fetching:
                    self._fetching.add(image)
                    self._shell.tasks.spawn(self._fetch(image, donor))
            case LoadImage(token=token):
                self._pulls[token] = self._shell.tasks.spawn(self._load(effect))
            case Pull(token=token):
                self._pulls[token] = self._shell.tasks.spawn(self._pull(effect))
            case CancelPull(token=token):
                if token in self._pulls:
                    self._pulls.pop(token).cancel()
            case _:
                assert_never(effect)

    async def fetch_again(self, image: str) -> bool:
        """Replace the local copy of the initial page image. Return False if no other member sends it."""
        node = self._shell.node
        return await self.obtain(image, [member.id for member in node.config.members if member.id != node.member])

    async def obtain(self, image: str, members: Iterable[MemberId]) -> bool:
        """Fetch the initial page image from the first of `members` that has it, replacing any local copy.

        Return False if no member has the image. Raise StoreError if it cannot be stored.
        """
        for donor in members:
            try:
                async with aclosing(get_image(self._shell.endpoint, self._member(donor), image)) as pieces:
                    await self._write(image, pieces)
                return True
            except (NetError, ImageUnknown, Exhausted) as error:
                self._learn_config(error, donor)
                log.warning("could not fetch the initial page image %s: %s", image[:12], error, extra={"peer": donor})
        return False

    async def _write(self, image: str, pieces: AsyncIterator[ImageData]) -> None:
        """Store the initial page image, and report it to the protocol core."""
        store = self._store()
        upload = None
        try:
            async for piece in pieces:
                if upload is None:
                    upload = await self._in_thread(store.images.begin, image, piece.size)
                await self._in_thread(upload.add, piece.offset, piece.data)
                if upload.whole:
                    break
            if upload is None:
                raise ImageUnknown(f"nothing of image {image} came")
            await self._finish(upload)
        finally:
            if upload is not None:
                # Queued after what that thread may still be writing
                watch_job(self._shell.disk_thread.submit(upload.abandon), "the removal of an unfinished image")

    async def _finish(self, upload: Upload) -> None:
        extent = await self._in_thread(upload.finish)
        log.info("stored the initial page image %s (%d bytes)", upload.image[:12], upload.size)
        self._shell.input(lambda now: self._shell.node.transfers.image_arrived(upload.image, extent, now))

    def _store(self) -> Store:
        if self._shell.store is None:
            raise ImageUnknown("no disk")
        return self._shell.store

    async def _in_thread[**P, R](self, work: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        call = partial(work, *args, **kwargs)
        return await asyncio.get_running_loop().run_in_executor(self._shell.disk_thread, call)

    # --- pulls ---------------------------------------------------------------------------------------------------

    async def _fetch(self, image: str, first: MemberId) -> None:
        """Ask one member after the other until one sends the image."""
        shell = self._shell
        try:
            if not await self.obtain(image, donors(shell.node.config, shell.node.member, first)):
                await self._backoff.wait()
                shell.input(lambda now: shell.node.transfers.image_failed(image, now))
        except StoreError as error:
            shell.fail(error)
        finally:
            self._fetching.discard(image)

    async def _load(self, effect: LoadImage) -> None:
        """Read the log embedded in the initial page image, and pass it to the node's state machine in one piece."""
        store = self._store()
        shell = self._shell
        try:
            data = await self._in_thread(store.images.log, effect.image, effect.start, effect.upto)
            shell.input(lambda now: shell.node.transfers.pulled(effect.token, effect.start, data, now))
        except (ImageUnknown, DiskCorrupt, Exhausted) as error:
            log.warning("could not read the transaction log in the initial page image, will retry: %s", error)
            if isinstance(error, DiskCorrupt):
                shell.metrics.corrupt.inc()
                shell.on_damage(effect.image, error)
            shell.input(lambda now: shell.node.transfers.pull_failed(effect.token, now))
        except StoreError as error:
            shell.fail(error)
        self._pulls.pop(effect.token, None)

    async def _pull(self, effect: Pull) -> None:
        """Fetch a log range from several members concurrently. It fails once no remaining member has the log."""
        shell = self._shell
        node = self._shell.node
        asked = donors(node.config, node.member, effect.donor)
        transfer = Transfer(effect, Sourcing(start=effect.start, upto=effect.upto, donors=asked))
        log.info(
            "catching up: fetching transaction log up to LSN %d",
            effect.upto,
            extra={"peer": effect.donor, "lsn": effect.start},
        )
        async with asyncio.TaskGroup() as queues:
            while not transfer.sourcing.done and not transfer.sourcing.hopeless:
                transfer.moved.clear()
                for ask in transfer.sourcing.asks():
                    if ask.donor not in transfer.queues:
                        transfer.queues[ask.donor] = asyncio.Queue()
                        queues.create_task(self._read_from(transfer, ask.donor))
                    transfer.queues[ask.donor].put_nowait(ask)
                await transfer.moved.wait()
            for queue in transfer.queues.values():
                queue.put_nowait(None)
        if transfer.sourcing.at > effect.start:
            self._backoff.reset()
        elif not transfer.sourcing.done:
            await self._backoff.wait()
        self._pulls.pop(effect.token, None)
        if not transfer.sourcing.done:
            shell.input(lambda now: node.transfers.pull_failed(effect.token, now))

    async def _read_from(self, transfer: Transfer, donor: MemberId) -> None:
        """Fetch the log ranges queued for storage node `donor` over one connection, until done or that node fails."""
        queue = transfer.queues[donor]
        failed = True
        try:
            member = self._member(donor)
            async with converse(self._shell.endpoint, member) as conversation:
                while (ask := await queue.get()) is not None:
                    source = read_on(conversation, member, start=ask.start, upto=ask.upto, epoch=transfer.pull.epoch)
                    async with aclosing(source) as pieces:
                        async for piece in pieces:
                            await self._arrived(transfer, donor, piece)
                    transfer.sourcing.ended(donor)
                    transfer.moved.set()
            failed = False
        except NetError as error:
            self._learn_config(error, donor)
            log.warning(
                "could not fetch transaction log from another storage node: %s",
                error,
                extra={"peer": donor, "lsn": transfer.sourcing.at},
            )
        finally:
            if failed:
                transfer.sourcing.ended(donor, failed=True)
                transfer.moved.set()

    async def _arrived(self, transfer: Transfer, donor: MemberId, piece: LogData) -> None:
        """Handle a piece of log that was fetched from another storage node during catch-up.

        Pieces may arrive out of order, and are passed to the node's state machine in LSN order. Then wait if too much
        log is queued for writing to disk.
        """
        shell = self._shell
        at = transfer.sourcing.at
        ready = transfer.sourcing.arrived(donor, piece.lsn, piece.data)
        shell.metrics.pulled(len(piece.data))
        if ready:
            shell.input(partial(shell.node.transfers.pulled, transfer.pull.token, at, ready))
            transfer.moved.set()
            if shell.node.backlog > BACKLOG:
                await asyncio.get_running_loop().run_in_executor(None, shell.wait_for_disk, BACKLOG)

    def _member(self, id: MemberId) -> Member:
        for member in self._shell.node.config.everyone:
            if member.id == id:
                return member
        raise Disconnected(f"member {id} is not in the configuration")

    def _learn_config(self, error: Exception, donor: MemberId) -> None:
        """Adopt the newer configuration in a peer's refusal, if there is one and it passes validation."""
        offered = config_of(error.refused) if isinstance(error, RequestRefused) else None
        if offered is not None and self._gossip.accepts(offered, self._shell.node.config, donor):
            self._shell.configure(offered)
