"""How much a storage node's disk can still take: its file system, or its claim where that ends before."""

import time
from typing import Final

from borealis_engine.core.member.node import Node
from borealis_engine.core.room import LAST, choose_reserve
from borealis_engine.storage.inputs import Inputs
from borealis_engine.store.member import Store

FOR_LOG: Final = "the room that is left on this disk is for log"
LOG_STAYS_OFF: Final = 1.5  # reserves that log leaves free; the half is for pages, without which no log is dropped
PAGES_STAY_OFF: Final = 2  # reserves that pages leave free for log, unless old log fills the disk
FILL_BYTES: Final = 2 << 20  # that filling ahead takes in one step, and as many again
IDLE_S: Final = 1.0  # seconds between two measurements while the node writes no log


class Space:
    """The space of one member. `tight`: its reserve begins, and nothing is filled ahead."""

    def __init__(self, store: Store | None, node: Node, host: Inputs) -> None:
        self._store, self._node, self._host = store, node, host
        self.claim = 0  # bytes that the member may take, where its disk does not end before; 0: the disk alone counts
        self.tight = False
        self._measured = (float("-inf"), 0)  # when `measure` did so last, and under which claim

    @property
    def free(self) -> int:
        """Return the bytes that the member may still take; 0 without a disk that can be used."""
        store = self._store
        if store is None:
            return 0
        free = store.disk.free()
        return min(free, max(0, self.claim - store.bytes_used)) if self.claim else free

    def measure(self, *, idle: bool = False) -> None:
        """Measure how much room there is, and tell the node. An `idle` node does so only every IDLE_S."""
        store, now, (at, claim) = self._store, time.monotonic(), self._measured
        if store is None or self._node.unfit or (idle and claim == self.claim and now - at < IDLE_S):
            return
        self._measured = now, self.claim
        free = self.free
        reserve = int(LOG_STAYS_OFF * choose_reserve(store.bytes_used + free))
        self.tight = free < reserve + FILL_BYTES
        self._host.input(lambda now: self._node.measured(free + store.journal.ahead, reserve))

    def takes_pages(self, size: int, *, urgent: bool = False) -> bool:
        """Return whether `size` more bytes of pages leave the log its room.

        Log in finished files counts as such room. An image frees it, and a disk full of log takes nothing else.
        `urgent` are the few bytes by which a node learns what it may drop: they may use the reserve.
        """
        store = self._store
        if store is None:
            return False
        free = self.free
        if urgent:
            return free - size >= LAST
        reserve = choose_reserve(store.bytes_used + free)
        *finished, _ = store.journal.files.values()
        return free - size >= PAGES_STAY_OFF * reserve - min(sum(file.filled for file in finished), reserve)
