"""Repairs a disk that is too damaged to be opened, with log from the other members.

The node stays out of service and reports what is missing. Invariant: the disk's content is not trusted here. Once all
holes are filled, recovery must find it intact, and only a new process, which opens it as after any restart, serves.
Meanwhile other members may read the intact part of its log, because they may be damaged too, at other positions.
"""

import logging
from collections import defaultdict
from collections.abc import Callable
from typing import Protocol

from borealis_engine.storage.disk.disk import Disk
from borealis_engine.storage.disk.errors import DiskCorrupt, Exhausted, StoreError, disk_errors
from borealis_engine.storage.disk.holes import RepairPiece
from borealis_engine.storage.disk.repair import open_damaged, repair_file
from borealis_engine.storage.disk.summaries import Summaries
from borealis_engine.storage.disk.survey import Survey, survey_disk
from borealis_engine.storage.server.background import PACE, Background, Pace
from borealis_engine.storage.server.bulk_reads import BulkReads
from borealis_engine.storage.server.inputs import NodeLock
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.repair_sources import Peers, fetch_log
from borealis_engine.volume.core.journal import EMPTY
from borealis_engine.volume.core.member.watermark import Watermark

log = logging.getLogger(__name__)


class RepairHost(NodeLock, Peers, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used to repair a disk too damaged to be opened."""

    metrics: StorageMetrics
    bulk_reads: BulkReads

    def fail(self, error: Exception) -> None:
        """Take the node out of service permanently."""


class OfflineRepair:
    """Repairs a disk that is too damaged to be opened, while its storage node stays out of service.

    The callback `reopen` verifies the repair by opening the disk, and raises StoreError if that still fails.
    """

    def __init__(self, shell: RepairHost, disk: Disk, *, reopen: Callable[[], None], pace: Pace = PACE) -> None:
        self._shell = shell
        self._disk = disk
        self._reopen = reopen
        self._why = shell.node.unfit
        self._thread = Background("repair", pace, busy=lambda: False, failed=shell.fail)
        self.damaged: dict[str, str] = {"journal": self._why}
        self.repaired = 0
        self.scrubbed_at = 0.0
        self.scrub_progress = 0.0
        self.message = ""  # the node's status has a message already
        self.healed = False

    def start(self) -> None:
        """Start the background thread. This requires a running event loop."""
        self._thread.start(self._work)

    def stop(self) -> None:
        """Stop the background thread and wait for it. Do not call this on the event loop."""
        self._thread.stop()

    # --- in the thread ---------------------------------------------------------------------------------------------

    def _work(self) -> None:
        while not self.healed:
            try:
                while missing := self._attempt():
                    self._say(f"{missing} damaged places that no other member has repaired yet")
                    self._thread.rest(self._thread.pace.retry_s)
                with disk_errors("opening the repaired disk"):
                    self._reopen()
            except Exhausted as error:
                self._say(f"the repair will be retried: {error}")
                self._thread.rest(self._thread.pace.retry_s)
            except (StoreError, OSError) as error:
                self._say(f"it cannot be repaired: {error}")
                return
            else:
                self.damaged.clear()
                self.healed = True

    def _attempt(self) -> int:
        """Try once to repair the journal with log from other storage nodes. Return how many damaged ranges remain."""
        with disk_errors("looking at the damage"):
            found = survey_disk(self._disk, self._shell.node.member)
        if not found.damaged:
            raise DiskCorrupt("no damaged place is found that log from another member would repair")
        self._salvage(found)
        pieces, missing = self._gather(found)
        for number, belong in pieces.items():
            repair_file(self._disk, Summaries(self._disk), number, belong)
        for _ in range(found.damaged - missing):
            self.repaired += 1
            self._shell.metrics.repaired()
        log.info("repaired %d damaged ranges of the journal, %d remain", found.damaged - missing, missing)
        if (salvaged := self._shell.bulk_reads.salvaged) is not None:
            for hole in found.holes:
                salvaged.recut(hole)
        return missing

    def _salvage(self, found: Survey) -> None:
        """Let other storage nodes read the intact part of this damaged journal.

        This happens before the node requests log for its own repair, because a peer that is also damaged may be waiting
        for this node's log.
        """
        shell = self._shell
        state = found.state
        if shell.bulk_reads.salvaged is not None or state is None:
            return
        try:
            with disk_errors("opening what is whole of the journal"):
                shell.bulk_reads.salvaged = open_damaged(self._disk, found, member=shell.node.member)
        except DiskCorrupt as error:
            log.info("cannot serve log to other storage nodes until a journal file header is repaired: %s", error)
            return
        with shell.lock:
            shell.node.serving.salvage(state)

    def _gather(self, found: Survey) -> tuple[dict[int, list[RepairPiece]], int]:
        pieces = defaultdict[int, list[RepairPiece]](list)
        missing = 0
        for known in found.known:
            pieces[known.file].append(known.piece)
        state = found.state or EMPTY
        durable = Watermark(state).here(state)
        for hole in found.holes:
            live = found.index.live(hole.file, hole.offset, hole.lsn, hole.upto)
            got = self._thread.ask(fetch_log(self._shell, hole, live, state, durable=durable))
            if got is None:
                missing += 1
            else:
                pieces[hole.file] += got
        return pieces, missing

    def _say(self, what: str) -> None:
        log.warning("the disk is still damaged: %s", what)
        with self._shell.lock:
            self._shell.node.unfit = f"{self._why}; {what}"
