"""Measures a storage node's free space: that of its file system, limited by the size of its PVC."""

import time
from typing import Final

from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.server.inputs import Inputs
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.space_limit import LAST, choose_reserve

FOR_LOG: Final = "the space that is left on this disk is for log"
LOG_STAYS_OFF: Final = 1.5  # reserves that log leaves free; the half is for pages, without which no log is dropped
PAGES_STAY_OFF: Final = 2  # reserves that pages leave free for log, unless old log fills the disk
# Bytes of the headroom reported to the leader which pages cannot take away. They are for the last commits, and for the
# checkpoint that the next image needs. Below the writer's HEADROOM, so the database stays read-only meanwhile.
KEPT_FOR_LOG: Final = 12 << 20
FILL_BYTES: Final = 2 << 20  # that filling ahead takes in one step, and as many again
IDLE_S: Final = 0.9  # seconds between two measurements while the node writes no log
IDLE_AMPLE_S: Final = 4.9  # the same with AMPLE free bytes
AMPLE: Final = 4 << 30  # free bytes from which a node that writes log measures only every AMPLE_S
AMPLE_S: Final = 0.5
NOTABLE: Final = 256  # an idle node with ample space ignores a change of less than 1/256


class Space:
    """Tracks the free disk space of one storage node.

    `tight` is True when little more than the emergency reserve is free. The journal then stops preallocating space.
    """

    def __init__(self, store: Store | None, node: Node, host: Inputs) -> None:
        self._store = store
        self._node = node
        self._host = host
        self.claim = 0  # the PVC's size in bytes; 0 if only the file system limits the member
        self.tight = False
        self._measured_at = float("-inf")
        self._trigger: tuple[object, ...] = ()  # claim and leader of the last measurement
        self._told = 0  # the free bytes that the node knows

    @property
    def free(self) -> int:
        """Return the bytes that the member may still use; 0 without a disk that can be used."""
        store = self._store
        if store is None:
            return 0
        free = store.disk.free()
        return min(free, max(0, self.claim - store.bytes_used)) if self.claim else free

    def measure(self, *, idle: bool = False) -> None:
        """Measure the free disk space, and report it to the node's state machine.

        Measurements are rate-limited, except after the PVC's size or the volume's leader has changed. While the node is
        `idle`, they are less frequent, and small changes are not reported if space is ample.
        """
        store = self._store
        node = self._node
        now = time.monotonic()
        trigger = (self.claim, node.space_limit.owner, node.durable.promised)
        is_usual = trigger == self._trigger
        same_claim = trigger[:1] == self._trigger[:1]
        idle_s, busy_s = (IDLE_AMPLE_S, AMPLE_S) if self._told >= AMPLE else (IDLE_S, 0.0)
        pause = idle_s if idle else busy_s
        if store is None or node.unfit or (is_usual and now - self._measured_at < pause):
            return
        free = self.free
        self._measured_at = now
        self._trigger = trigger
        if idle and is_usual and free >= AMPLE and abs(free - self._told) < free // NOTABLE:
            return
        least = choose_reserve(store.bytes_used + free)  # what pages leave free
        reserve = int(LOG_STAYS_OFF * least)
        self._told = free
        self.tight = free < reserve + FILL_BYTES

        def tell(now: float) -> None:
            usable = free + store.journal.ahead
            kept = min(node.space_limit.left, KEPT_FOR_LOG, usable - least + KEPT_FOR_LOG) if same_claim else 0
            node.measured(usable, min(reserve, usable - kept) if kept > 0 else reserve)

        self._host.input(tell)

    def takes_log(self, size: int) -> bool:
        """Return whether `size` more bytes fit without using the space set aside for emergencies and page images."""
        free = self.free
        return self._store is not None and free - size >= LOG_STAYS_OFF * choose_reserve(self._store.bytes_used + free)

    def takes_pages(self, size: int, *, urgent: bool = False, is_read_only: bool = False) -> bool:
        """Return whether storing `size` more bytes of a page image would leave enough free space for the log.

        Finished journal files count as free space here, because a new page image allows them to be deleted. Otherwise a
        disk that is full of log could never accept the image that would free it.

        `urgent` is for the small metadata that tells a node what it may delete, which may use the disk's emergency
        reserve. While the database `is_read_only`, only that reserve is kept free, because the log needs no more and
        only a new image can free space.
        """
        store = self._store
        if store is None:
            return False
        free = self.free
        if urgent:
            return free - size >= LAST
        reserve = choose_reserve(store.bytes_used + free)
        if is_read_only:
            return free - size >= reserve
        *finished, _ = store.journal.files.values()
        return free - size >= PAGES_STAY_OFF * reserve - min(sum(file.filled for file in finished), reserve)
