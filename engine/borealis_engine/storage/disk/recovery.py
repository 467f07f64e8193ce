"""Opens a storage node's journal after a shutdown or a crash.

A completed journal file is not scanned if it has a summary, which is the saved result of a scan. In other files, each
complete batch (the records of one write) is replayed. A partly written last batch is truncated. All data is synced
before it is reported, because the writes of a killed process may be only in the page cache.

Damage that a torn write cannot explain raises DiskCorrupt, and is never truncated. `admit`, `replay` and `is_torn` do
not change the disk, so the module `inspection` uses them too.
"""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field

from borealis_engine.storage.disk import summaries
from borealis_engine.storage.disk.disk import Disk
from borealis_engine.storage.disk.errors import DiskCorrupt, disk_errors
from borealis_engine.storage.disk.frames import FileHeader, Frame, batches, find_later, scan
from borealis_engine.storage.disk.index import LogIndex
from borealis_engine.storage.disk.journal import NONCE, Journal, Sizes, summary_of
from borealis_engine.storage.disk.journal_file import (
    FOLDER,
    JournalFile,
    begin_file,
    create_file,
    list_files,
    open_file,
)
from borealis_engine.storage.disk.records import parse_record, parse_state, render_state
from borealis_engine.storage.disk.summaries import FileSummary, Summaries
from borealis_engine.volume.core.errors import SafetyViolated
from borealis_engine.volume.core.journal import EMPTY, DurableState, apply

DEFAULT_SIZES = Sizes()


@dataclass(slots=True)
class Found:
    """The results of a journal scan so far: the node's state, the LSN index, and the files.

    `batch` is the sequence number of the last write that was replayed.
    """

    state: DurableState = EMPTY
    batch: int = 0
    batch_at: int = 0  # offset of the last batch in the last file
    index: LogIndex = field(default_factory=LogIndex)
    files: dict[int, JournalFile] = field(default_factory=dict)
    scanned: list[FileSummary] = field(default_factory=list)  # summaries of the finished files that were scanned


def open_journal(disk: Disk, *, member: str, sizes: Sizes = DEFAULT_SIZES) -> Journal:
    """Open the journal of a formatted disk. Raise DiskCorrupt or DiskFailed if it cannot be trusted."""
    with disk_errors("opening the journal"):
        disk.make_folder(summaries.FOLDER)
        names = list_files(disk)
        known = Summaries(disk)
        try:
            found = _read(disk, names, member, known)
        except DiskCorrupt:
            found = _read(disk, names, member, None)  # a scan of everything decides
        for stray in set(disk.list(FOLDER)) - set(names):
            disk.remove(f"{FOLDER}/{stray}")
        disk.sync_directory(FOLDER)  # the last process may have died between renaming a file and syncing its name
        known.remove_below(min(found.files))
    return Journal(
        disk,
        member=member,
        sizes=sizes,
        files=found.files,
        state=found.state,
        index=found.index,
        batch=found.batch,
        summaries=Summaries(disk, found.scanned),
    )


def _read(disk: Disk, names: Sequence[str], member: str, known: Summaries | None) -> Found:
    """Recover the node's state and LSN index from the journal files `names`, truncating a torn write at the end.

    If `known` has the saved result of scanning a finished file, only the header of that file is read.
    """
    found = Found()
    for name in names:
        file = open_file(disk, name)
        last = name == names[-1]
        admit(found, file, member)
        if known is not None and not last and _adopt(found, file, known.read(file.header.number)):
            continue
        replay(found, file)
        if is_torn(found, file, last=last) or not last:
            file.cut()
        else:
            file.sync()
        if last:
            # Only the last batch may be unsynced: each earlier one was synced before the next was written
            file.affirm(found.batch_at)
        else:
            found.scanned.append(summary_of(file, found.batch, found.state, found.index))
    if not found.files:
        raise DiskCorrupt("the journal has no file")
    if fault := missing_log(found):
        raise DiskCorrupt(fault)
    return found


def _adopt(found: Found, file: JournalFile, summary: FileSummary | None) -> bool:
    """Apply a journal file's saved scan result (`summary`) to `found`, instead of scanning the file.

    Return False if the summary is missing, or does not match the file.
    """
    if summary is None or (summary.header, summary.end) != (file.header, file.filled):
        return False
    found.index.adopt(file.header.number, summary.log, summary.state.floor)
    found.state = summary.state
    found.batch = summary.batch
    file.end = summary.end
    return True


def create_journal(disk: Disk, *, member: str) -> None:
    """Create the first file of an empty journal."""
    header = FileHeader(member=member, number=1, first_batch=1, nonce=secrets.token_bytes(NONCE))
    create_file(disk, begin_file(disk, header), header, render_state(header.nonce, 1, EMPTY)).close()


def admit(found: Found, file: JournalFile, member: str) -> None:
    """Add the next journal file to the scan results `found`, without replaying its records.

    The first file may have any number, because retention deletes old files.

    Raise DiskCorrupt if its header does not continue the journal, or has another member ID than `member`.
    """
    header = file.header
    following = (max(found.files) + 1, found.batch + 1) if found.files else (header.number, header.first_batch)
    if header.member != member or (header.number, header.first_batch) != following:
        raise DiskCorrupt(f"journal file {header.number} is not the one that belongs here")
    found.files[header.number] = file
    found.batch = header.first_batch - 1


def missing_log(found: Found) -> str:
    """Return an error message if the journal files lack part of the log that their state refers to, else ""."""
    state = found.state
    first = min(found.files)
    if found.index.holds(state.start, state.flush):
        return ""
    return f"journal file {first} is not the one that belongs here: log from before it is missing"


def replay(found: Found, file: JournalFile) -> None:
    """Apply a journal file's complete batches of records to `found`, starting at `file.end` and advancing it.

    A file's first batch is a copy of the state that resulted from all earlier files. Raise DiskCorrupt at damaged data,
    in which case the batches before the damage remain applied.
    """
    header = file.header
    for group in batches(scan(file.read, header.nonce, file.end, file.filled), found.batch + 1):
        state = found.state
        for frame in group:
            state = _after(found, state, header, frame)
        found.state = state
        found.batch = group[-1].batch
        file.end = group[-1].end
        found.batch_at = group[0].offset
    if found.batch < header.first_batch:
        raise DiskCorrupt(f"journal file {header.number} has no valid beginning")


def _after(found: Found, state: DurableState, header: FileHeader, frame: Frame) -> DurableState:
    """Replay one journal frame during recovery: update the LSN index, and return the node's resulting state."""
    if frame.batch == header.first_batch:
        repeated = parse_state(frame)
        if header.number > 1 and len(found.files) > 1 and not repeated.agrees(state):
            raise DiskCorrupt(f"journal file {header.number} does not continue the one before")
        return repeated
    record = parse_record(frame)
    found.index.note(record, state, header.number, frame.offset)
    try:
        return apply(state, record)
    except SafetyViolated as error:
        raise DiskCorrupt(f"journal file {header.number} at {frame.offset}: {error}") from error


def is_torn(found: Found, file: JournalFile, *, last: bool) -> bool:
    """Return whether a journal file ends with a partly written batch of records, rather than only with zeros.

    A crash can tear only the last write of the `last` file. Any other invalid bytes mean that synced data is damaged,
    and raise DiskCorrupt.
    """
    later = find_later(file.read, file.header.nonce, file.end, file.filled, found.batch + 1)
    if later is not None:
        raise DiskCorrupt(f"damage at {file.end} of journal file {file.header.number}, before batch {later.batch}")
    if _zeros(file):
        return False
    if last:
        return True
    raise DiskCorrupt(f"damage at {file.end} of journal file {file.header.number}, which has a successor")


def _zeros(file: JournalFile) -> bool:
    step = 1 << 20
    return not any(file.read(step, at).strip(b"\0") for at in range(file.end, file.filled, step))
