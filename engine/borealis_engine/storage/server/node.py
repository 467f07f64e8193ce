"""The top level of a storage node: opens the disk, serves the log port, and reports the node's status."""

import asyncio
import logging
import math
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from borealis_engine.contract.encryption import may_replace
from borealis_engine.contract.formats import FormatTooNew
from borealis_engine.contract.names import LOG_PORT, PROTOCOL
from borealis_engine.contract.progress import Progress
from borealis_engine.contract.reasons import StatusReason
from borealis_engine.contract.status import NO_SPACE, Claim, StorageState, StorageStatus
from borealis_engine.contract.versions import LOG_VERSIONS
from borealis_engine.contract.volume import MemberId, VolumeConfig, parse
from borealis_engine.storage.disk.disk import RealDisk
from borealis_engine.storage.disk.errors import DiskCorrupt, DiskFailed, DiskForeign, DiskFull, DiskLost, Exhausted
from borealis_engine.storage.disk.member import VOLUME, Store, open_store
from borealis_engine.storage.disk.protections import read_protections
from borealis_engine.storage.disk.rebuild import rebuild_if_due
from borealis_engine.storage.disk.spill import remove_private_blobs
from borealis_engine.storage.server.background import PACE, Pace
from borealis_engine.storage.server.clock import StallFreeClock, choose_idle_beat
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.offline_repair import OfflineRepair
from borealis_engine.storage.server.pages.keeper import PAGE_PACE, PageKeeper, PagePace
from borealis_engine.storage.server.pages.survey import PageView
from borealis_engine.storage.server.repair_progress import RepairProgress
from borealis_engine.storage.server.scrubber import Scrubber
from borealis_engine.storage.server.shell import Shell
from borealis_engine.volume.core.journal import EMPTY
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.space_limit import LEAST_STEP
from borealis_engine.volume.transport.control_server import Changes
from borealis_engine.volume.transport.tasks import describe_faults
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)

RENEWAL_S = 10.0  # minimum uptime before the process exits so that a new one reopens the disk
MIN_FREE_BYTES = 32 << 20  # bytes that have to be free before a disk that was full is opened again


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageSettings:
    """The startup settings of a storage node."""

    name: str
    member: MemberId
    config: VolumeConfig
    data: Path
    allow_format: bool
    lease_s: float
    host: str
    port: int = LOG_PORT
    min_free_bytes: int = MIN_FREE_BYTES
    pace: Pace = PACE
    page_pace: PagePace = PAGE_PACE


class StorageNode:
    """A storage node and its disk. If the disk cannot be opened, the node only reports the reason."""

    def __init__(self, settings: StorageSettings, tls: Tls) -> None:
        """Open the disk.

        Raise DiskForeign if it belongs to another member. With a lost or broken disk, the node stays out of service and
        only reports its status.
        """
        self._settings = settings
        self._lost = False
        self._watched: object = None  # what `_watch` saw last
        self._repair_progress = RepairProgress()
        self._began = time.monotonic()
        self._failure: Exception | None = None  # why the disk could not be opened
        self._disk = RealDisk(settings.data)
        self.renewal = asyncio.Event()  # set when the process should exit, so that the next one reopens the disk
        self.metrics = StorageMetrics()
        self._forgetful: Store | None = None  # a disk that lacks only its configuration, which the operator resends
        store, unfit = self._open()
        config = settings.config
        if store is not None:
            try:
                config = recall(store, config)
            except DiskCorrupt as error:
                unfit = f"{error}: out of service until the operator sends the configuration"
                store, self._forgetful = None, store
        held = store or self._forgetful
        clock = StallFreeClock()
        node = Node(
            member=settings.member,
            config=config,
            durable=held.journal.state if held else EMPTY,
            images=store.images.extents if store else {},
            lease=settings.lease_s,
            now=clock.now(),
            unfit=unfit,
            disk_id=held.disk_id if held else None,
        )
        self.clock = clock
        self.node = node
        idle_s = choose_idle_beat(settings.lease_s)
        self.shell = Shell(node=node, store=store, tls=tls, clock=clock, metrics=self.metrics, idle_s=idle_s)
        self.repair = self._choose_repair()
        self.keeper = self._make_keeper()
        self.metrics.watch(self.status, lambda: self.clock.stalled)

    def _open(self) -> tuple[Store | None, str]:
        settings = self._settings
        try:
            settings.data.mkdir(parents=True, exist_ok=True)
            if rebuild_if_due(self._disk, settings.config, settings.member):
                log.warning("deleted the transaction log and page images to rebuild the volume from another region")
            store = self._open_store(allow_format=settings.allow_format)
        except DiskLost as error:
            self._lost = True
            return None, str(error)
        except (DiskCorrupt, DiskFailed, Exhausted, OSError) as error:
            self._failure = error
            if isinstance(error, DiskFull):
                self._free_unopened_disk()
            return None, f"{type(error).__name__}: {error}"
        if store.repaired:
            log.warning("restored the disk's identity file from its configuration and journal: %s", store.repaired)
        state = store.journal.state
        log.info(
            "opened the disk: highest promised epoch is %d, transaction log ends at LSN %d",
            state.promised,
            state.flush,
            extra={"epoch": state.epoch},
        )
        return store, ""

    def _free_unopened_disk(self) -> None:
        protected = {each.lease for each in read_protections(self._disk)}
        if count := remove_private_blobs(self._disk, protected=protected):
            log.warning("deleted %d blobs of spilled pages: the disk is too full to be opened", count)

    def _open_store(self, *, allow_format: bool) -> Store:
        settings = self._settings
        uid = settings.config.cluster_uid
        return open_store(self._disk, member=settings.member, cluster_uid=uid, allow_format=allow_format)

    def _choose_repair(self) -> Scrubber | OfflineRepair | None:
        """Return the scrubber for a disk that could be opened, or the offline repair for a damaged one.

        Return None if the disk's data is lost altogether, or if the disk may merely be full.
        """
        if self.shell.store is not None:
            return Scrubber(self.shell, self.shell.store, pace=self._settings.pace)
        if self._failure is None or isinstance(self._failure, (DiskFull, Exhausted)):
            return None
        return OfflineRepair(self.shell, self._disk, reopen=self._try_to_open, pace=self._settings.pace)

    def _make_keeper(self) -> PageKeeper | None:
        """Return the background task that fetches and deletes page blobs, or None without a usable disk."""
        store = self.shell.store
        pages = self.shell.pages
        if store is None or pages is None:
            return None
        keeper = PageKeeper(self.shell, pages, store.journal, pace=self._settings.page_pace)
        keeper.on_view = self.shell.pulse.stir
        keeper.may_sleep = lambda: self.shell.pulse.is_resting
        return keeper

    def _try_to_open(self) -> None:
        self._open_store(allow_format=False).journal.close()

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt the operator's configuration durably. Return the current configuration."""
        if self._forgetful is None:
            return self.shell.configure(config)
        given = self._settings.config
        same = (config.cluster_uid, config.rebuilds) == (given.cluster_uid, given.rebuilds)
        if not same or config.version < given.version:
            return given
        self._forgetful.remember_volume(config.to_json())
        log.info("stored the volume configuration from the operator, restarting to apply it")
        self.renewal.set()
        return config

    @property
    def fit(self) -> bool:
        """Return whether the node is in service."""
        return not self.node.unfit

    @property
    def state(self) -> StorageState:
        """Return the node's present state."""
        if self.node.retired:
            return StorageState.RETIRED
        if not self.fit:
            return StorageState.DISK_LOST if self._lost or self.node.reformatted else StorageState.FAILED
        if not self.node.keeps_log:
            whole = self._pages is not None and not self._pages.missing
            return StorageState.CURRENT if whole else StorageState.CATCHING_UP
        if not self.node.durable.history:
            return StorageState.EMPTY
        return StorageState.CATCHING_UP if self.node.catching_up else StorageState.CURRENT

    @property
    def _pages(self) -> PageView | None:
        """Return this node's missing and surplus blobs, or None until the node has learned of all page images."""
        return self.keeper.view if self.keeper else None

    def _page_news(self) -> tuple[object, ...]:
        """Return the state of the page images and blobs whose changes must trigger an immediate status update."""
        view = self._pages
        store = self.shell.store
        images = store.blobs.images if store else {}
        counts = (view.version, len(view.missing), len(view.leaving)) if view else None
        return counts, {name: image.complete for name, image in images.items()}

    def _shortage(self) -> str:
        """Return a message if the node refuses log for lack of space, else an empty string."""
        held = self.node.durable
        return NO_SPACE if held.history and self.node.space_limit.upto - held.flush < LEAST_STEP else ""

    def hold_to(self, claim: Claim) -> None:
        """Limit the node's use of the disk to the size of its PVC."""
        self.shell.space.claim = claim.size
        self.shell.pulse.stir()

    def status(self) -> StorageStatus:
        """Return the status that `/status` shows."""
        with self.shell.lock:  # taking the lock brings in the appends of the fast path
            node = self.node
            store = self.shell.store
            durable = self.node.durable
            repair = self.repair
        pages = self._pages
        spill = self.shell.spill
        return StorageStatus(
            name=self._settings.name,
            member=self._settings.member,
            state=self.state,
            promised=durable.promised,
            epoch=durable.epoch,
            flush_lsn=durable.flush,
            durable_lsn=node.readable,
            log_start=durable.start,
            has_image=node.acceptor.has_image,
            disk_id=node.disk_id or "",
            generation=0 if self._forgetful else node.config.generation,
            revision=0 if self._forgetful else node.config.revision,
            key_ring=node.config.key_ring,
            bytes_used=store.bytes_used if store else 0,
            bytes_free=self.shell.space.free,
            claim=self.shell.space.claim,
            scrubbed_at=repair.scrubbed_at if repair else 0.0,
            scrub_progress=repair.scrub_progress if repair else 0.0,
            progress=self._describe_progress(),
            clock=math.ceil(time.time() / 60) * 60,
            damaged=len(repair.damaged) if repair else 0,
            repaired=repair.repaired if repair else 0,
            images=self.shell.pages.inventory.describe_images() if self.shell.pages else (),
            page_bytes=store.blobs.bytes_used if store else 0,
            spilled_bytes=store.spill.bytes_used if store else 0,
            protected_bytes=spill.protected_bytes if spill else 0,
            orphaned_bytes=spill.orphaned_bytes if spill else 0,
            spill_headroom=spill.headroom if spill else 0,
            pages_missing=len(pages.missing) if pages else 0,
            loans_missing=pages.loans_missing if pages else (),
            pages_leaving=len(pages.leaving) if pages else 0,
            bytes_borrowed=pages.borrowed if pages else 0,
            certificates=(self.shell.endpoint.tls.digest,),
            faults=describe_faults(),
            protocol=PROTOCOL,
            log_versions=LOG_VERSIONS,
            pages_revision=pages.version[1] if pages and pages.holds_for(node.config) else 0,
            reason=StatusReason.DISK_FULL if isinstance(self.shell.failure or self._failure, DiskFull) else "",
            message=node.unfit or "; ".join(filter(None, self._list_problems())),
        )

    def _describe_progress(self) -> tuple[Progress, ...]:
        pages = self._pages
        repair = self._repair_progress.observe(
            missing=len(pages.missing) if pages else 0,
            is_behind=self.state is StorageState.CATCHING_UP,
            flush=self.node.durable.flush,
        )
        scrub = self.repair.describe_round() if isinstance(self.repair, Scrubber) else None
        return tuple(filter(None, (repair, scrub)))

    def _list_problems(self) -> tuple[str, ...]:
        """Return one message for each kind of problem that a running node can have; empty where it does not apply."""
        store = self.shell.store
        repair = self.repair
        strained = store.journal.strained if store else ""
        pages = self.keeper.message if self.keeper else ""
        return self.node.acceptor.objection, repair.message if repair else "", strained, self._shortage(), pages

    @asynccontextmanager
    async def running(self, changes: Changes) -> AsyncIterator[None]:
        """Listen on the log port until the block ends; `changes` is notified when the status changes."""
        self.shell.start()
        self.shell.port.listen(self._settings.host, self._settings.port)
        background = [each for each in (self.repair, self.keeper) if each is not None]
        for each in background:
            each.start()
        self.shell.pulse.on_beat = partial(self._watch, changes)
        try:
            yield
        finally:
            for each in background:
                await asyncio.get_running_loop().run_in_executor(None, each.stop)
            await self.shell.aclose()

    def _worth_another_start(self) -> bool:
        """Return whether restarting the process could bring this failed storage node back into service.

        That is so if a full disk has free space again, if damage has been repaired, or, after a delay, if the failure
        was unrelated to the disk. Any other failed write or sync is permanent, and an administrator has to examine the
        disk.
        """
        failure = self.shell.failure or self._failure
        if isinstance(failure, DiskFull):
            return self._disk.free() >= self._settings.min_free_bytes
        if failure is not None and not isinstance(failure, (DiskFailed, DiskCorrupt, OSError)):
            return time.monotonic() - self._began >= RENEWAL_S
        return self.repair is not None and self.repair.healed

    def _watch(self, changes: Changes) -> None:
        """Notify `changes` if the status has changed. LSNs are ignored, because the status heartbeat carries them."""
        if self.keeper is not None and not self.shell.pulse.is_resting:
            self.keeper.wake()
        node = self.node
        durable = self.node.durable
        damaged = len(self.repair.damaged) if self.repair else 0
        told = (self._shortage(), self.shell.space.claim, *self._page_news())
        now = (self.state, durable.promised, durable.epoch, node.acceptor.has_image, node.config.version, damaged, told)
        if node.unfit and not self.renewal.is_set() and self._worth_another_start():
            log.warning("restarting to return to service after this failure: %s", node.unfit)
            self.renewal.set()
        if now != self._watched:
            self._watched = now
            changes.changed()

    def progress(self) -> object:
        """Return the frequently changing values, such as LSNs, that the next status heartbeat sends if they changed."""
        store = self.shell.store
        spill = self.shell.spill
        spilled = (store.spill.bytes_used, spill.headroom > 0) if store and spill else None
        protected = (spill.protected_bytes, spill.orphaned_bytes) if spill else None
        return self.node.durable, self.node.readable, self._list_problems(), spilled, protected


def recall(store: Store, given: VolumeConfig) -> VolumeConfig:
    """Return the volume configuration stored on the disk, or `given`, the pod's initial one, if that is newer.

    Raise DiskCorrupt if the stored configuration is damaged, or is missing from a disk that has been used. Falling back
    to `given` would be unsafe, because this member may already have acted under a newer configuration.
    """
    text = store.recall_volume()
    if not text:
        if not store.journal.state.agrees(EMPTY):
            raise DiskCorrupt(f"{VOLUME} is missing")
        store.remember_volume(given.to_json())
        return given
    try:
        kept = parse(text)
    except FormatTooNew as error:
        raise DiskForeign(f"{VOLUME}: {error}") from error
    except ValueError as error:
        raise DiskCorrupt(f"{VOLUME} is unreadable: {error}") from error
    newer = kept.version > given.version or not may_replace(given.key_ring, kept.key_ring)
    return kept if kept.cluster_uid == given.cluster_uid and newer else given
