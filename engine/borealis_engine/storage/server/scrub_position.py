"""Tracks the progress of a storage node's scrub. The position survives a restart, since a round may take days.

Invariant: a position is saved together with the files that are still damaged, so a restart finds those again.
"""

import logging
import time
from collections.abc import Collection, Iterable, Iterator
from typing import Final

from borealis_engine.contract.progress import Work
from borealis_engine.service.progress import Meter
from borealis_engine.storage.disk.disk import Disk
from borealis_engine.storage.disk.errors import DiskCorrupt, DiskFull, Exhausted, disk_errors
from borealis_engine.storage.disk.notes import read_note, write_note
from borealis_engine.storage.server.damage import StoredBlob, Subject

log = logging.getLogger(__name__)
FILE: Final = "scrub-position"
SAVE_S: Final = 60.0  # seconds of scrubbing that a restart repeats
MOST_DAMAGED: Final = 100  # with more damaged files, no position is saved


class ScrubPosition:
    """The scrub's position on one disk. Only the scrubber's thread advances it."""

    def __init__(self, disk: Disk) -> None:
        self.progress = 0.0  # the share of this round's files that are verified
        self.meter: Meter | None = None  # None between rounds
        self._disk = disk
        self._saved = ""  # the text of the file: the position, and the damaged files
        self._suspects: set[str] = set()  # were damaged before the restart, and have not been verified since
        self._position: str | None = None  # of the last verified file; empty between rounds, None before the first
        self._saved_at = time.monotonic()

    def walk(self, subjects: Iterable[Subject]) -> Iterator[Subject]:
        """Yield the files that the current scrub round has yet to verify, and those found damaged before a restart.

        The scrub position moves past a file when the caller requests the next file.
        """
        if self._position is None:
            self._saved = self._read()
            self._position, *suspects = self._saved.split(",")
            self._suspects = set(suspects)
        self._saved_at = time.monotonic()
        self.meter = Meter(Work.SCRUB)
        ordered = sorted(subjects, key=_locate)
        self._suspects.intersection_update(map(_locate, ordered))
        for done, subject in enumerate(ordered):
            self.progress = done / len(ordered)
            place = _locate(subject)
            if place > self._position:
                self.meter.note_progress("verifying the disk", done, len(ordered))
                yield subject
                self._position = place
            elif place in self._suspects:
                yield subject
            self._suspects.discard(place)
        self._position = ""
        self.progress = 1.0
        self.meter = None

    def save(self, damaged: Collection[Subject] = ()) -> None:
        """Save the scrub position if SAVE_S seconds have passed, or the whole disk has been scrubbed.

        The `damaged` files are saved with it, to be checked again after a restart. Raise DiskFailed if the disk fails.
        """
        if self._position and (time.monotonic() - self._saved_at < SAVE_S or len(damaged) > MOST_DAMAGED):
            return
        suspects = sorted(self._suspects.union(map(_locate, damaged)))
        text = ",".join([self._position, *suspects]) if self._position else ""
        if text == self._saved:
            return
        self._saved_at = time.monotonic()
        try:
            with disk_errors("saving the position of the scrub"):
                write_note(self._disk, FILE, text)
        except (DiskFull, Exhausted) as error:
            log.warning("could not save the position of the disk scrub, continuing: %s", error)
        else:
            self._saved = text

    def _read(self) -> str:
        try:
            return read_note(self._disk, FILE)
        except DiskCorrupt, Exhausted:  # also if there is no such file. The round then verifies all
            return ""


def _locate(subject: Subject) -> str:
    """Return a sort key that orders journal files first, then the initial page image, then the blobs."""
    if isinstance(subject, StoredBlob):
        return f"3 {subject.name}"
    return f"2 {subject}" if isinstance(subject, str) else f"1 {subject:020}"
