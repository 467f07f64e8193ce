"""Summary files, which let a starting node skip the scan of finished journal files.

A summary says what a scan of its file would find. It is written once the file is synced and can never change again.
Startup scans only the last file and files without a summary. Damage in the other files is found by the scrubber and by
each read, which verify every byte. A repair may change frame boundaries, so it removes the summary first.

The summary of the most recently deleted journal file is kept, because it records the node's state at the start of the
oldest remaining file.
"""

import json
import threading
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.disk import Disk, Unopened
from borealis_engine.storage.disk.errors import NO_SPACE_ERRNOS, DiskCorrupt, check_fields
from borealis_engine.storage.disk.frames import HEADER_FIELDS, FileHeader
from borealis_engine.storage.disk.index import FileLog, RunPlaces
from borealis_engine.storage.disk.notes import read_note, write_note
from borealis_engine.storage.disk.records import dump_state, load_state
from borealis_engine.volume.core.journal import DurableState

FOLDER: Final = "summaries"


@dataclass(frozen=True, slots=True, kw_only=True)
class FileSummary:
    """The result of scanning a finished journal file, which is stored so that startup can skip the scan.

    It has the file's last batch number and end offset, the node's state there, and the file's LSN index entries.
    """

    header: FileHeader
    end: int
    batch: int
    state: DurableState
    log: FileLog


class Summaries:
    """Reads and writes the summary files that let startup skip scanning finished journal files. It is thread-safe."""

    def __init__(self, disk: Disk, unwritten: Iterable[FileSummary] = ()) -> None:
        """Manage the journal file summaries on `disk`. The summaries in `unwritten` are queued for writing."""
        self._disk = disk
        # Guards `_unwritten`, and keeps a summary from being written while it is removed
        self._lock = threading.Lock()
        self._unwritten = deque(unwritten)

    @property
    def pending(self) -> bool:
        """Return whether the summary of any finished journal file is still waiting to be written to disk."""
        return bool(self._unwritten)

    def add(self, summary: FileSummary) -> None:
        """Queue a summary for writing. Its journal file must already be synced."""
        self._unwritten.append(summary)

    def write(self) -> bool:
        """Write the oldest queued summary of a finished journal file to disk.

        Return False, and leave it queued, if disk space or file descriptors have run out. Raise OSError if the disk
        fails.
        """
        with self._lock:
            if self._unwritten:
                summary = self._unwritten[0]
                try:
                    write_note(self._disk, name_of(summary.header.number), _dump(summary))
                except Unopened:
                    return False
                except OSError as error:
                    if error.errno in NO_SPACE_ERRNOS:
                        return False
                    raise
                self._unwritten.popleft()
        return True

    def read(self, number: int) -> FileSummary | None:
        """Return the summary of journal file `number`, or None if there is none or it is damaged."""
        try:
            return _load(read_note(self._disk, name_of(number)))
        except DiskCorrupt, KeyError, TypeError, ValueError:
            return None

    def remove(self, number: int) -> None:
        """Remove the summary of a file that is to be repaired, durably. Raise OSError if that fails."""
        with self._lock:
            self._unwritten = deque(summary for summary in self._unwritten if summary.header.number != number)
            with suppress(FileNotFoundError):
                self._disk.remove(name_of(number))
            self._disk.sync_directory(FOLDER)

    def remove_below(self, number: int) -> None:
        """Delete the summaries of journal files numbered below `number - 1`, and temporary files left by a crash.

        The summary of file `number - 1` is kept, because it records the node's state at the start of file `number`.
        """
        with self._lock:
            for name in self._disk.list(FOLDER):
                if not name.isdecimal() or int(name) < number - 1:
                    self._disk.remove(f"{FOLDER}/{name}")


def name_of(number: int) -> str:
    """Return the file of the summary of journal file `number`, relative to the disk's root."""
    return f"{FOLDER}/{number:016d}"


def _dump(summary: FileSummary) -> str:
    header = summary.header
    raw = {
        "member": header.member,
        "number": header.number,
        "firstBatch": header.first_batch,
        "nonce": header.nonce.hex(),
        "end": summary.end,
        "batch": summary.batch,
        "state": dump_state(summary.state),
        "cut": summary.log.cut,
        "runs": summary.log.runs,
    }
    return json.dumps(raw, separators=(",", ":"))


def _load(text: str) -> FileSummary:
    raw = json.loads(text)
    check_fields("a summary", raw, (*HEADER_FIELDS, "end", "batch", "state", "cut", "runs"))
    header = FileHeader(
        member=raw["member"], number=raw["number"], first_batch=raw["firstBatch"], nonce=bytes.fromhex(raw["nonce"])
    )
    runs = tuple(RunPlaces(Lsn(start), Lsn(end), lsns, offsets) for start, end, lsns, offsets in raw["runs"])
    cut = None if raw["cut"] is None else Lsn(raw["cut"])
    state = load_state(raw["state"])
    return FileSummary(header=header, end=raw["end"], batch=raw["batch"], state=state, log=FileLog(cut=cut, runs=runs))
