"""Periodically verifies every byte on a running storage node's disk, and repairs damage from the other members.

A damaged file stays in use: its intact bytes are served, and its damaged bytes are not. The node goes out of service if
the damaged content cannot be determined (it may include an election vote or an epoch history), or if it is log above
the durable LSN that no member can supply: in an election, the node would claim log that it cannot deliver. Invariant:
repairs use only bytes that are proven or known to be identical (`disk.holes`, `repair_sources`), and a process whose
disk failed a write repairs nothing more.
"""

import logging
import time
from contextlib import nullcontext
from typing import Final, Protocol

from borealis_engine.contract.progress import Progress
from borealis_engine.storage.disk.disk import Unopened
from borealis_engine.storage.disk.errors import BlobUnknown, DiskCorrupt, DiskFailed, DiskFull, Exhausted, LogDamaged
from borealis_engine.storage.disk.holes import RepairPiece
from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.disk.repair import check_file, check_image, repair_file, survey_journal
from borealis_engine.storage.disk.survey import Unsettled
from borealis_engine.storage.server.background import PACE, Background, Pace
from borealis_engine.storage.server.damage import DamageReport, StoredBlob, Subject
from borealis_engine.storage.server.inputs import NodeLock
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.node_lender import NodeLender
from borealis_engine.storage.server.pages.answers import Pages
from borealis_engine.storage.server.peer_fetch import PeerFetch
from borealis_engine.storage.server.repair_sources import Peers, fetch_log
from borealis_engine.storage.server.scrub_position import ScrubPosition

log = logging.getLogger(__name__)
ROUND_S: Final = 6 * 86400.0  # seconds that set the rate of a large disk. The rest of a week is for waits for commits


class ScrubHost(NodeLock, Peers, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used to scrub its disk and repair damage."""

    metrics: StorageMetrics
    peer_fetch: PeerFetch
    pages: Pages | None
    lender: NodeLender | None
    failure: Exception | None  # what took the node out of service
    on_damage: DamageReport  # the scrubber takes it over

    @property
    def syncing(self) -> bool:
        """Whether an append is being written to disk."""

    def fail(self, error: Exception) -> None:
        """Take the node out of service permanently."""


class Scrubber:
    """Verifies and repairs one node's disk. `damaged` maps each damaged file to a description of the damage."""

    def __init__(self, shell: ScrubHost, store: Store, *, pace: Pace = PACE) -> None:
        self._shell = shell
        self._store = store
        self._thread = Background("scrub", pace, busy=lambda: shell.syncing, failed=shell.fail)
        self._position = ScrubPosition(store.disk)
        self._hopeless: set[Subject] = set()
        self._due = 0.0  # when to try again
        self.damaged: dict[Subject, str] = {}
        self.repaired = 0
        self.scrubbed_at = 0.0
        shell.on_damage = self.suspect

    @property
    def message(self) -> str:
        """Return what is damaged, or an empty string."""
        return "; ".join(list(self.damaged.values()))

    @property
    def scrub_progress(self) -> float:
        """Return the fraction of the disk's files, from 0 to 1, that the current scrub round has verified."""
        return self._position.progress

    def describe_round(self) -> Progress | None:
        """Return the progress of the running scrub of the disk, or None if no scrub is running."""
        meter = self._position.meter
        return meter.describe() if meter else None

    @property
    def healed(self) -> bool:
        """Return whether the damage that took the node out of service is repaired, so that the node can restart."""
        return isinstance(self._shell.failure, DiskCorrupt) and not self.damaged

    def start(self) -> None:
        """Start the background thread. This requires a running event loop."""
        self._thread.start(self._work)

    def stop(self) -> None:
        """Stop the background thread and wait for it. Do not call this on the event loop."""
        self._thread.stop()

    def suspect(self, subject: Subject, error: Exception) -> None:
        """Mark a file as damaged, and wake the thread that repairs it.

        Any thread may call this, unless it holds the lock of the storage node's state machine.
        """
        if subject not in self.damaged:
            log.error("found damaged data on the disk: %s", error)
            self.damaged[subject] = str(error)
        if isinstance(subject, str):
            with self._shell.lock:
                self._shell.node.transfers.image_lost(subject)
        self._due = 0.0
        self._thread.wake()

    # --- in the thread ---------------------------------------------------------------------------------------------

    def _work(self) -> None:
        self._miss_image()
        while True:
            least_rate = self._store.bytes_used / ROUND_S
            for subject in self._position.walk(self._subjects()):
                self._save_position()
                self._check(subject, least_rate)
                self._repair()
            self._save_position()
            self.scrubbed_at = time.time()
            log.info(
                "scrubbed the disk: %d files are damaged, %d repairs since startup", len(self.damaged), self.repaired
            )
            until = time.monotonic() + self._thread.pace.rest_s
            while (left := until - time.monotonic()) > 0:
                self._thread.rest(min(left, self._thread.pace.retry_s) if self.damaged else left)
                self._repair()

    def _save_position(self) -> None:
        if self._shell.failure is None:
            self._position.save(list(self.damaged))

    def _miss_image(self) -> None:
        """Fetch the initial page image now if it was unreadable at startup: no instance can start without it."""
        history = self._shell.node.durable.history
        images = self._store.images
        if history and history[0].image not in images.extents:
            image = history[0].image
            why = images.unreadable.get(image, f"image {image} is not here, though the journal names it")
            self._shell.metrics.corrupt.inc()
            self.suspect(image, DiskCorrupt(why))
            self._repair()

    def _subjects(self) -> list[Subject]:
        """Return the files to verify: journal files, blobs, and the initial page image even if it is missing."""
        history = self._shell.node.durable.history
        images = self._store.images.extents
        wanted = {history[0].image} if history else set()
        blobs = map(StoredBlob, self._store.blobs.names())
        return [*self._store.journal.files, *wanted.union(images), *blobs]

    def _check(self, subject: Subject, least_rate: float) -> None:
        store = self._store
        try:
            if isinstance(subject, StoredBlob):
                steps = store.blobs.check(subject.name)
            elif isinstance(subject, str):
                steps = check_image(store.disk, subject)
            elif (file := store.journal.files.get(subject)) is not None:
                steps = check_file(file)
            else:
                return
            for size in steps:
                self._shell.metrics.scrubbed(size)
                self._thread.pause(size, least_rate=least_rate)
        except Unopened as error:
            log.warning("could not open a file for scrubbing, skipped it: %s", error)
        except BlobUnknown:
            pass  # dropped meanwhile
        except (DiskCorrupt, FileNotFoundError) as error:
            self._shell.metrics.corrupt.inc()
            self.suspect(subject, error)

    def _repair(self) -> None:
        """Try to repair the damaged files, unless the next attempt is not due yet."""
        if time.monotonic() < self._due:
            return
        for subject in [each for each in self.damaged if each not in self._hopeless]:
            if self._shell.failure is not None and not isinstance(self._shell.failure, DiskCorrupt):
                return
            self._attempt(subject)
            self._thread.begin_step()  # a repair mostly waits for other members, and a long pause would delay the next
        if self.damaged:
            self._due = time.monotonic() + self._thread.pace.retry_s

    def _attempt(self, subject: Subject) -> None:
        try:
            missing = self._restore(subject)
        except (Unsettled, Exhausted, Unopened) as error:
            missing = str(error)
        except (DiskCorrupt, DiskFailed, OSError) as error:
            self._hopeless.add(subject)
            missing = str(error)
            self._shell.fail(error)
        if missing:
            self.damaged[subject] = missing
        else:
            self.damaged.pop(subject, None)

    def _restore(self, subject: Subject) -> str:
        """Repair a damaged journal file, blob or initial page image. Return why it is still damaged; empty if not."""
        if isinstance(subject, StoredBlob):
            return self._blob(subject.name)
        return self._image(subject) if isinstance(subject, str) else self._file(subject)

    def _blob(self, blob: str) -> str:
        """Fetch a damaged blob again.

        Return the remaining problem, or an empty string. A full disk does not take the node out of service.
        """
        pages = self._shell.pages
        if pages is None or not self._store.blobs.has(blob):
            return ""  # dropped meanwhile
        try:
            if not self._thread.ask(pages.fetch.obtain(blob)):
                return f"blob {blob[:12]} is damaged, and no other storage node gives it"
        except DiskFull as error:
            return f"blob {blob[:12]} is damaged, and cannot be replaced: {error}"
        self._note_repair("blob %s", blob[:12])
        return ""

    def _image(self, image: str) -> str:
        """Fetch the initial page image again. Return the remaining problem, or an empty string."""
        if not self._thread.ask(self._shell.peer_fetch.fetch_again(image)):
            return f"image {image[:12]} is missing or damaged, and no other member gives it"
        self._note_repair("image %s", image[:12])
        return ""

    def _file(self, number: int) -> str:
        """Repair a journal file; return the remaining problem, or an empty string."""
        shell = self._shell
        journal = self._store.journal
        file = journal.files.get(number)
        if file is None:
            return ""
        found = survey_journal(journal, number)
        missing = ""
        repaired = [known for known in found.known if known.file == number]
        pieces: list[RepairPiece] = [known.piece for known in repaired]
        filled = []
        for hole in [hole for hole in found.holes if hole.file == number]:
            live = journal.live(hole)
            durable = shell.node.readable
            got = self._thread.ask(fetch_log(shell, hole, live, shell.node.durable, durable=durable))
            if got is None:
                missing = f"log [{hole.lsn}, {live}) in journal file {number} is damaged, and no other member gives it"
                if live > durable:
                    shell.fail(LogDamaged(hole.lsn, number))
                    with shell.lock:
                        shell.node.serving.salvage(shell.node.durable)
            else:
                pieces += got
                filled.append(hole)
        with self._shell.lender.withheld() if self._shell.lender else nullcontext():
            repair_file(self._store.disk, journal.summaries, number, pieces)
        for hole in filled:
            journal.recut(hole)
        for _ in (*repaired, *filled):
            self._note_repair("journal file %d", number)
        return missing

    def _note_repair(self, what: str, *which: object) -> None:
        self.repaired += 1
        self._shell.metrics.repaired()
        log.info("repaired damage in " + what, *which)
