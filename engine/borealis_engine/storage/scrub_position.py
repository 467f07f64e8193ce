"""How far a storage node's scrub has come. The position survives a restart, since a round may take days."""

import logging
import time
from collections.abc import Iterable, Iterator
from typing import Final

from borealis_engine.storage.damage import StoredBlob, Subject
from borealis_engine.store.disk import Disk
from borealis_engine.store.errors import DiskCorrupt, DiskFull, Exhausted, disk_errors
from borealis_engine.store.notes import read_note, write_note

log = logging.getLogger(__name__)
FILE: Final = "scrub-position"
SAVE_S: Final = 60.0  # seconds of scrubbing that a restart repeats


class ScrubPosition:
    """The position on one disk, for the scrubber's thread."""

    def __init__(self, disk: Disk) -> None:
        self.progress = 0.0  # the share of this round's files that are verified
        self._disk = disk
        self._saved = ""  # the position in the file
        self._position: str | None = None  # of the last verified file; empty between rounds, None before the first
        self._saved_at = time.monotonic()

    def walk(self, subjects: Iterable[Subject]) -> Iterator[Subject]:
        """Yield the files that this round has not verified. Each counts as verified once the next is asked for."""
        if self._position is None:
            self._position = self._saved = self._read()
        self._saved_at = time.monotonic()
        ordered = sorted(subjects, key=_locate)
        for done, subject in enumerate(ordered):
            self.progress = done / len(ordered)
            if _locate(subject) > self._position:
                yield subject
                self._position = _locate(subject)
        self._position = ""
        self.progress = 1.0

    def save(self) -> None:
        """Store the position if that is due, or if a round has ended. Raise DiskFailed if the disk fails."""
        position = self._position or ""
        if position == self._saved or (position and time.monotonic() - self._saved_at < SAVE_S):
            return
        self._saved_at = time.monotonic()
        try:
            with disk_errors("saving the position of the scrub"):
                write_note(self._disk, FILE, position)
        except (DiskFull, Exhausted) as error:
            log.warning("the scrub continues without saving its position: %s", error)
        else:
            self._saved = position

    def _read(self) -> str:
        try:
            return read_note(self._disk, FILE)
        except (DiskCorrupt, Exhausted):  # also if there is no such file. The round then verifies all
            return ""


def _locate(subject: Subject) -> str:
    """Return a text that sorts journal files before image 0, and that before the blobs."""
    if isinstance(subject, StoredBlob):
        return f"3 {subject.name}"
    return f"2 {subject}" if isinstance(subject, str) else f"1 {subject:020}"
