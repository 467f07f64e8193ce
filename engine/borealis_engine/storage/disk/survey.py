"""Scans damaged journal files to find what is still readable, and what must be rewritten to repair them.

Crash recovery stops at the first damage. This scan instead records each damaged range as a `Hole` to be repaired, and
continues as if the lost frames were intact. It does not change the disk, and recovery reads the files again after their
repair. An incomplete last batch, as a crash leaves it, is ignored.

Invariant: a damaged range that may have held anything but log (an election promise, an epoch history or a durable LSN)
raises DiskCorrupt, and is never recorded as repairable.
"""

import errno
import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.disk import Disk, File
from borealis_engine.storage.disk.errors import DiskCorrupt
from borealis_engine.storage.disk.frames import (
    FILE_HEADER,
    FRAME,
    FileHeader,
    Frame,
    ReadAt,
    parse_header,
    render_header,
    scan,
)
from borealis_engine.storage.disk.holes import Border, Gap, Hole, RepairPiece, border_at, readings, walk
from borealis_engine.storage.disk.index import LogIndex
from borealis_engine.storage.disk.journal import NONCE
from borealis_engine.storage.disk.journal_file import FOLDER, SUFFIX, file_name, list_files
from borealis_engine.storage.disk.records import STATE, parse_record, parse_state, render_state
from borealis_engine.storage.disk.summaries import Summaries
from borealis_engine.volume.core.errors import SafetyViolated
from borealis_engine.volume.core.journal import EMPTY, DurableState, Record, apply

BLOCK: Final = 512  # bytes; the unreadable part of a disk is narrowed down to such blocks


class Unsettled(DiskCorrupt):
    """A journal file is damaged at its very end, so no later frame shows what the damaged range held.

    A later scan may be able to determine that, once more records have been appended.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class KnownRepair:
    """A repair of journal file `file` whose bytes can be reconstructed locally, without log from another node."""

    file: int
    piece: RepairPiece


@dataclass(frozen=True, slots=True, kw_only=True)
class SurveyedFile:
    """A journal file to scan for damage: its header, a function that reads it, and the offset at which to stop."""

    header: FileHeader
    read: ReadAt
    end: int


@dataclass(slots=True, kw_only=True)
class Survey:
    """The result of scanning a storage node's journal for damage.

    `state` is the node's state after the last complete batch (synced write), or None until one has been found.
    """

    state: DurableState | None = None
    batch: int | None = None  # batch number of the next frame; None before the first file
    index: LogIndex = field(default_factory=LogIndex)
    known: list[KnownRepair] = field(default_factory=list)
    holes: list[Hole] = field(default_factory=list)

    @property
    def damaged(self) -> int:
        """Return the number of damaged ranges."""
        return len(self.known) + len(self.holes)


def survey_disk(disk: Disk, member: str) -> Survey:
    """Scan the journal of an unopened disk for damaged ranges. Raise DiskCorrupt if it cannot be repaired."""
    found = Survey()
    files = list[File]()
    try:
        sources = list[SurveyedFile]()
        for name in list_files(disk):
            files.append(disk.open(f"{FOLDER}/{name}"))
            sources.append(_source(found, files[-1], name, member))
        survey_files(found, sources, Summaries(disk), last=None)
    finally:
        for file in files:
            file.close()
    return found


def survey_files(found: Survey, sources: Sequence[SurveyedFile], summaries: Summaries, *, last: Border | None) -> None:
    """Scan consecutive journal files for damage, and add the results to `found`.

    `last` is the number of the batch (synced write) and the LSN at the end of the last file, or None if that end may be
    torn.
    """
    if not sources:
        raise DiskCorrupt("the journal has no file")
    found.state = _state_before(sources[0].header, summaries)
    number = sources[0].header.number
    borders = [*map(beginning, sources[1:]), last]
    for source, there in zip(sources, borders, strict=True):
        header = source.header
        if header.number != number or found.batch not in (None, header.first_batch):
            raise DiskCorrupt(f"journal file {header.number} is not the one that belongs here")
        _Walk(found, source, there).all()
        number += 1


def _state_before(header: FileHeader, summaries: Summaries) -> DurableState | None:
    """Return the node's state at the start of a journal file, without reading that file; None if it is unknown."""
    if header.number == 1:
        return EMPTY
    summary = summaries.read(header.number - 1)
    return summary.state if summary is not None and summary.batch + 1 == header.first_batch else None


def beginning(source: SurveyedFile) -> Border:
    """Return the batch number and LSN at the start of a journal file.

    The LSN is None if the first record is damaged.
    """
    frame = next(scan(source.read, source.header.nonce, FILE_HEADER, source.end), None)
    whole = frame is not None and frame.kind == STATE
    return Border(source.header.first_batch, frame.lsn if whole and frame is not None else None)


def forgiving(file: File) -> ReadAt:
    """Return a read function for `file` that substitutes random bytes for unreadable blocks instead of failing.

    Random bytes never parse as a journal frame, so a scan treats those blocks like any other damaged range.
    """

    def read(size: int, offset: int) -> bytes:
        try:
            return file.read(size, offset)
        except OSError as error:
            if error.errno != errno.EIO:
                raise
        pieces = list[bytes]()
        at = offset
        end = min(offset + size, file.size())
        while at < end:
            step = min(BLOCK - at % BLOCK, end - at)
            try:
                pieces.append(file.read(step, at))
            except OSError:
                pieces.append(secrets.token_bytes(step))
            at += step
        return b"".join(pieces)

    return read


def _source(found: Survey, file: File, name: str, member: str) -> SurveyedFile:
    """Read and check a journal file's header, in preparation for scanning the file for damage.

    A damaged header is reconstructed from the file's name, `member` and the first frames, and its repair is added to
    `found`.
    """
    read = forgiving(file)
    end = file.size()
    try:
        header = parse_header(read(FILE_HEADER, 0))
    except DiskCorrupt:
        if not name.removesuffix(SUFFIX).isdigit():
            raise
        number = int(name.removesuffix(SUFFIX))
        header = _lost_header(read, end, member=member, number=number)
        found.known.append(KnownRepair(file=number, piece=RepairPiece(offset=0, data=render_header(header))))
    if header.member != member or file_name(header.number) != f"{FOLDER}/{name}":
        raise DiskCorrupt(f"journal file {name} is another's")
    return SurveyedFile(header=header, read=read, end=end)


def _lost_header(read: ReadAt, end: int, *, member: str, number: int) -> FileHeader:
    """Reconstruct a journal file's damaged header from its first two frames. Raise DiskCorrupt if they are damaged.

    The header holds the nonce, a random marker that begins every frame of the file. The nonce is copied from the second
    frame, because the damage may extend into the first frame's nonce, which no checksum covers. With a wrong nonce, all
    later frames would be mistaken for a torn write.
    """
    first = next(scan(read, read(NONCE, FILE_HEADER), FILE_HEADER, end), None)
    if first is not None and first.kind == STATE:
        nonce = read(NONCE, first.end)
        second = next(scan(read, nonce, first.end, end), None)
        if second is not None and second.batch == first.batch + 1:
            return FileHeader(member=member, number=number, first_batch=first.batch, nonce=nonce)
    raise DiskCorrupt(f"the header of journal file {number} is lost, and no two frames behind it tell what it was")


class _Walk:
    """Scans one journal file for damage.

    `_seen` is the node's state after all frames read so far. The state in the scan's result lags behind it, because it
    includes only complete batches of frames.
    """

    def __init__(self, found: Survey, source: SurveyedFile, there: Border | None) -> None:
        self._found = found
        self._source = source
        self._there = there
        self._seen = found.state or EMPTY
        self._batch = source.header.first_batch
        # Frames and holes of the unfinished batch: (record, state before it, offset). `_accept_batches` clears it.
        self._open = list[tuple[Record, DurableState, int] | Hole]()

    def all(self) -> None:
        """Scan the journal file from its first frame to its end, and record the damaged ranges."""
        source = self._source
        for item in walk(source.read, source.header.nonce, FILE_HEADER, source.end, self._batch):
            match item:
                case Frame():
                    self._frame(item)
                case Gap():
                    if not self._gap(item):
                        break
        self._found.batch = self._batch

    def _frame(self, frame: Frame) -> None:
        header = self._source.header
        if frame.batch != self._batch:
            raise DiskCorrupt(f"batch {frame.batch} at {frame.offset} of journal file {header.number} is not the next")
        if frame.batch == header.first_batch:
            repeated = parse_state(frame)
            if self._found.state is not None and not repeated.agrees(self._found.state):
                raise DiskCorrupt(f"journal file {header.number} does not continue the one before")
            self._seen = self._found.state = repeated
        else:
            record = parse_record(frame)
            self._open.append((record, self._seen, frame.offset))
            try:
                self._seen = apply(self._seen, record)
            except SafetyViolated as error:
                raise DiskCorrupt(f"journal file {header.number} at {frame.offset}: {error}") from error
        if frame.last:
            self._batch += 1
            self._accept_batches()

    def _accept_batches(self) -> None:
        """Add the buffered journal records and damaged ranges to the scan's result.

        They are buffered until the scan has passed the end of their batch (one synced write), because a batch that a
        crash left incomplete must be ignored.
        """
        number = self._source.header.number
        found = self._found
        for item in self._open:
            if isinstance(item, Hole):
                found.holes.append(item)
                at = item.offset
                for lost in item.readings[0]:
                    found.index.add(lost.lsn, lost.length, number, at)
                    at += FRAME.size + lost.length
            else:
                record, before, offset = item
                found.index.note(record, before, number, offset)
        self._open.clear()
        found.state = self._seen

    def _gap(self, gap: Gap) -> bool:
        """Infer which log an unparsable byte range of the journal file held, and record the range for repair.

        Return False if the range is only the file's unused end: a torn last write, or preallocated zeros.
        """
        source = self._source
        number = self._source.header.number
        offset = self._repeat(gap) if self._batch == source.header.first_batch else gap.offset
        if offset == gap.end:
            return True
        behind = gap.end < source.end
        there = self._there
        nonce = source.header.nonce
        if behind:
            there = border_at(source.read, nonce, gap.end, source.end, there)
        here = Border(self._batch, self._seen.flush)
        if there is None or (not behind and there == here):
            return False  # a torn batch, or only zeros written ahead
        found = readings(source.read(gap.end - offset, offset), nonce, here, there)
        if not found:
            kind = DiskCorrupt if behind else Unsettled
            raise kind(
                f"damage at {offset} of journal file {number}: no proof that no promise or history is lost with it"
            )
        upto = Lsn(found[0][-1].lsn + found[0][-1].length)
        self._open.append(
            Hole(file=number, nonce=nonce, offset=offset, end=gap.end, lsn=self._seen.flush, upto=upto, readings=found)
        )
        self._seen = self._seen.extended(upto - self._seen.flush)
        if there.batch > self._batch:
            self._accept_batches()
        self._batch = there.batch
        return True

    def _repeat(self, gap: Gap) -> int:
        """Plan the repair of the damaged state record that begins a journal file, and return the offset after it.

        The record is reconstructed from the node's state at the end of the previous file.
        """
        header = self._source.header
        state = self._found.state
        if state is None:
            raise DiskCorrupt(f"the beginning of journal file {header.number} is lost, and what came before unknown")
        data = b"".join(render_state(header.nonce, header.first_batch, state))
        if gap.offset + len(data) > gap.end:
            raise DiskCorrupt(f"the beginning of journal file {header.number} is not the state before it")
        self._found.known.append(KnownRepair(file=header.number, piece=RepairPiece(offset=gap.offset, data=data)))
        self._batch += 1
        return gap.offset + len(data)
