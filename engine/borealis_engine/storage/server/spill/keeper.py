"""Deletes instances' spilled pages when their lease expires, or when the log or a page image needs the space.

An instance keeps its spilled pages on a storage node by renewing a lease. Invariant: only time during which this
process runs counts towards the expiry. So after the node was down or frozen, instances still have time to renew.
`core.spill` defines the thresholds of free space, and `core.spill_leases` which leases may be deleted.
"""

import logging
import secrets
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final, Protocol

from borealis_engine.contract.volume import Epoch
from borealis_engine.storage.disk.errors import DiskFull
from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.disk.protections import read_protections, write_protections
from borealis_engine.storage.disk.spill import PrivateBlob, PrivateUpload
from borealis_engine.storage.server.clock import StallFreeClock
from borealis_engine.storage.server.fault_isolation import isolate_task
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.space import Space
from borealis_engine.storage.server.spill.log_rate import LogRate
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.messages import ProtectSpill
from borealis_engine.volume.core.spill import (
    ABANDONED_S,
    LEASE_S,
    ORPHANED_S,
    Loss,
    choose_refusal_mark,
    choose_replay_allowance,
    choose_yield_mark,
)
from borealis_engine.volume.core.spill_leases import SpillLeases

log = logging.getLogger(__name__)

NO_SPACE: Final = "the space that is left on this disk is for the log and for page images"


class SpillHost(Protocol):
    """The part of the node's I/O layer (`Shell`) that is needed to manage instances' spilled pages."""

    node: Node
    clock: StallFreeClock
    metrics: StorageMetrics
    space: Space

    def fail(self, error: Exception) -> None:
        """Take the node out of service permanently."""


class SpillKeeper:
    """Manages the disk space of the pages that instances have spilled to this storage node.

    An instance's pages are deleted if it stops renewing its lease on them. Call `beat` on the event loop, and the other
    methods in threads.
    """

    def __init__(self, shell: SpillHost, store: Store) -> None:
        self.stamp = secrets.randbits(63)  # see `messages.SpillRenewed`
        self._shell = shell
        self._store = store
        self._blobs = store.spill
        self._rate = LogRate()
        self.leases = SpillLeases(self._blobs.list_leases(), read_protections(store.disk), now=shell.clock.now())
        self._stored = self.leases.protections  # those on the disk
        self._lock = threading.RLock()  # one thread at a time decides about space and protections
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="spill")
        self._job: Future[None] | None = None

    @property
    def headroom(self) -> int:
        """The free space in bytes below which spilled pages are refused; 0 while no instance spills to this node."""
        if not self.leases.is_used:
            return 0
        return choose_refusal_mark(self._store.bytes_used + self._shell.space.free, self._rate.fastest)

    @property
    def protected_bytes(self) -> int:
        """The size of the spilled pages of writers, which the log and page images cannot displace."""
        return sum(size for lease, size in self._blobs.measure_leases().items() if lease in self.leases.protections)

    @property
    def orphaned_bytes(self) -> int:
        """The part of `protected_bytes` whose writer has stopped renewing its lease."""
        sizes = self._blobs.measure_leases()
        return sum(sizes.get(lease, 0) for lease in self._list_orphaned())

    def beat(self) -> None:
        """Start deleting spilled pages in the background if their instance no longer renews them, or space is short."""
        node = self._shell.node
        self._rate.observe(self._shell.clock.now(), node.durable.flush, is_current=not node.catching_up)
        if not self.leases.is_used or (self._job is not None and not self._job.done()):
            return
        if self._list_silent(LEASE_S) or self._must_yield(0):
            self._job = self._thread.submit(isolate_task, self._clean_up, self._shell.fail)

    def stop(self) -> None:
        """Shut down the thread that deletes spilled pages, waiting for any deletion in progress."""
        self._thread.shutdown()

    def renew(self, lease: str) -> None:
        """Restart the expiry timer of `lease`, under which one instance keeps its spilled pages on this node."""
        self.leases.renew(lease, self._shell.clock.now())

    def protect(self, protection: ProtectSpill) -> None:
        """Durably protect a writer's lease. After DiskFull, the protection holds until this process exits."""
        with self._lock:
            self.leases.protect(protection)
            protections = self.leases.protections
            if protections.items() - self._stored.items():
                write_protections(self._store.disk, protections.values())
                self._stored = protections

    def note_logged(self, epoch: Epoch) -> None:
        """End the protection of the writers before `epoch`, which has durable log."""
        with self._lock:
            self.leases.note_logged(epoch)

    def release_orphans(self) -> None:
        """Delete the pages of the writers that no longer renew them. The operator knows that their files are gone."""
        with self._lock:
            for lease in self._list_orphaned():
                self._expire(lease)

    def end_lease(self, lease: str) -> int:
        """Delete all pages that an instance has spilled under `lease`, and return the number of bytes freed."""
        with self._lock:
            self.leases.end(lease)
        return sum(self._blobs.drop(lease, blob.name) for blob in self._blobs.list_blobs(lease))

    def admit(self, blob: PrivateBlob, *, spare: bool, for_replay: bool) -> PrivateUpload:
        """Start the upload of a blob of spilled pages. Raise DiskFull if there is no space for it.

        `spare` means that the blob is a redundant copy, which another node already has. Otherwise it is the only copy,
        and redundant copies of other blobs are evicted if it needs their space. An only copy that was spilled for log
        replay (`for_replay`) may also use the space that is kept free for new log.
        """

        def is_short() -> bool:
            return self._is_below(choose_refusal_mark, blob.size)

        self.renew(blob.lease)
        with self._lock:
            self._drop_abandoned(is_short)
            if not spare:
                self._drop_spare(is_short)
            is_urgent = for_replay and not spare and self._can_keep_for_replay(blob.size)
            if is_short() and not is_urgent:
                raise DiskFull(NO_SPACE)
            if not spare:
                self.leases.note_purpose(blob.lease, for_replay=for_replay)
            return self._blobs.begin(blob)

    def yield_space(self, size: int) -> None:
        """Evict spilled pages until there is enough space for `size` bytes of other data, or none can be evicted."""

        def is_short() -> bool:
            return self._must_yield(size)

        if not is_short():
            return
        with self._lock:
            self._drop_abandoned(is_short)
            self._drop_spare(is_short)
            while is_short():
                lease = self.leases.choose_revoked(self._blobs.measure_leases(), allowance=self._allowance)
                if lease is None:
                    return
                freed = self._note_loss(Loss.REVOKED, self.end_lease(lease))
                log.warning("deleted the %d bytes of spilled pages of lease %s: %s", freed, lease, NO_SPACE)

    def drop_damaged(self, blob: PrivateBlob) -> bool:
        """Delete a blob that cannot be read. Return False if it is not here any more."""
        return self._note_loss(Loss.DAMAGED, self._blobs.drop(blob.lease, blob.name)) > 0

    def _clean_up(self) -> None:
        self.yield_space(0)
        with self._lock:
            for lease in self._list_silent(LEASE_S):
                self._expire(lease)

    def _drop_abandoned(self, is_short: Callable[[], bool]) -> None:
        for lease in self._list_silent(ABANDONED_S):
            if is_short():
                self._expire(lease)

    def _drop_spare(self, is_short: Callable[[], bool]) -> None:
        while is_short() and (blob := self._blobs.find_spare()) is not None:
            self._note_loss(Loss.SPARE, self._blobs.drop(blob.lease, blob.name))

    def _expire(self, lease: str) -> None:
        if freed := self._note_loss(Loss.EXPIRED, self.end_lease(lease)):
            log.info(
                "deleted %d bytes of spilled pages, because their instance did not renew spill lease %s", freed, lease
            )

    def _note_loss(self, reason: Loss, size: int) -> int:
        """Record that `size` bytes of spilled pages were deleted without their instance's consent. Return `size`.

        This changes `stamp`, a value that instances receive when they renew, and which makes them check for lost blobs.
        """
        if size:
            self.stamp = secrets.randbits(63)
            self._shell.metrics.spill_dropped(reason, size)
        return size

    def _list_silent(self, seconds: float) -> list[str]:
        return self.leases.list_expired(self._shell.clock.now() - seconds)

    def _list_orphaned(self) -> list[str]:
        return self.leases.list_orphaned(self._shell.clock.now() - ORPHANED_S)

    @property
    def _allowance(self) -> int:
        return choose_replay_allowance(self._store.bytes_used + self._shell.space.free)

    def _can_keep_for_replay(self, size: int) -> bool:
        """Return whether `size` bytes for replay fit, without making the node revoke a lease right afterwards.

        A refusal tells the instance what it lacks. A revocation would only restart it, again and again.
        """
        is_allowed = self._blobs.bytes_used - self.protected_bytes + size <= self._allowance
        return self._shell.space.takes_log(size) and (is_allowed or not self._is_below(choose_yield_mark, size))

    def _must_yield(self, size: int) -> bool:
        return self._blobs.bytes_used > 0 and self._is_below(choose_yield_mark, size)

    def _is_below(self, choose_mark: Callable[[int, float], int], size: int) -> bool:
        """Return whether storing `size` more bytes would take the disk's free space below a threshold.

        `choose_mark` computes the threshold from the disk's capacity and the recent growth rate of the log.
        """
        free = self._shell.space.free
        return free - size < choose_mark(self._store.bytes_used + free, self._rate.fastest)
