"""Verifies a storage node's files in small steps, and repairs them in place.

Damaged bytes are simply overwritten. If a crash interrupts that, they are merely still damaged, and the next attempt
repairs them. So even the journal file that is being appended to can be repaired without a copy
(docs/design/storage-nodes.md#journal-repair).

Invariant: intact frames are never changed, and written bytes are read back from the device before they count as
repaired.
"""

import errno
import hashlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from operator import attrgetter
from typing import Final

from borealis_engine.storage.disk import images
from borealis_engine.storage.disk.disk import Disk, File
from borealis_engine.storage.disk.errors import DiskCorrupt, DiskFailed, disk_errors
from borealis_engine.storage.disk.frames import FILE_HEADER, parse_header, render_header, scan
from borealis_engine.storage.disk.holes import STEP, Border, RepairPiece
from borealis_engine.storage.disk.images import read_head
from borealis_engine.storage.disk.journal import Journal, Sizes
from borealis_engine.storage.disk.journal_file import JournalFile, file_name, list_files, open_file
from borealis_engine.storage.disk.records import STATE
from borealis_engine.storage.disk.summaries import Summaries
from borealis_engine.storage.disk.survey import KnownRepair, Survey, SurveyedFile, beginning, forgiving, survey_files
from borealis_engine.volume.core.journal import EMPTY

TELL_EVERY: Final = 32 << 10  # bytes of small frames that are checked between two pauses of the scrubber


def check_file(file: JournalFile) -> Iterator[int]:
    """Verify a journal file up to its present end.

    Yield the number of bytes checked by each step. Raise DiskCorrupt at damage.
    """
    header = file.header
    end = file.end
    number = file.header.number
    reported = 0
    at = FILE_HEADER
    batch = header.first_batch
    try:
        if parse_header(file.bare.read_through(FILE_HEADER, 0)) != header:
            raise DiskCorrupt(f"journal file {number} has another's header")
        for frame in scan(file.bare.read_through, header.nonce, FILE_HEADER, end, window=STEP):
            if frame.batch != batch:
                break
            at = frame.end
            batch = batch + frame.last
            if at - reported >= TELL_EVERY:
                yield at - reported
                reported = at
    except OSError as error:
        raise DiskCorrupt(f"journal file {number} cannot be read at {at}: {error.strerror}") from error
    if at != end:
        raise DiskCorrupt(f"damage at {at} of journal file {number}")
    yield at - reported


def check_image(disk: Disk, image: str) -> Iterator[int]:
    """Verify an image blob.

    Yield the number of bytes checked by each step. Raise DiskCorrupt if it is damaged and FileNotFoundError if it is
    not there.
    """
    file = disk.open(f"{images.FOLDER}/{image}")
    try:
        read_head(file, image)
        digest = hashlib.sha256()
        offset = 0
        while data := file.read_through(STEP, offset):
            digest.update(data)
            offset += len(data)
            yield len(data)
    except OSError as error:
        raise DiskCorrupt(f"image {image} cannot be read: {error.strerror}") from error
    finally:
        file.close()
    if digest.hexdigest() != image:
        raise DiskCorrupt(f"image {image} is damaged")


def survey_journal(journal: Journal, number: int) -> Survey:
    """Find the damaged ranges in one file of an open journal. The result is empty if the file was removed meanwhile.

    The scan needs the copy of the node's state with which the file begins. If that is damaged, the scan starts at the
    nearest earlier file whose copy is readable. Raise DiskCorrupt if the file cannot be repaired.
    """
    tail = journal.tail()
    files = journal.files
    if number not in files:
        return Survey()
    first = number
    while first > min(files) and not _begins(files[first]):
        first -= 1
    found = Survey()
    sources = list[SurveyedFile]()
    for at in range(first, number + 1):
        file = files[at]
        header = files[at].header
        source = SurveyedFile(header=header, read=forgiving(file.bare), end=tail.end if at == tail.file else file.end)
        sources.append(source)
        try:
            sound = parse_header(source.read(FILE_HEADER, 0)) == header
        except DiskCorrupt:
            sound = False
        if not sound:
            found.known.append(KnownRepair(file=at, piece=RepairPiece(offset=0, data=render_header(header))))
    last = tail.border if number == tail.file else _border(files[number + 1])
    survey_files(found, sources, journal.summaries, last=last)
    return found


def _border(file: JournalFile) -> Border:
    source = SurveyedFile(header=file.header, read=forgiving(file.bare), end=file.end)
    return beginning(source)


def _begins(file: JournalFile) -> bool:
    frame = next(scan(forgiving(file.bare), file.header.nonce, FILE_HEADER, file.end, window=STEP), None)
    return frame is not None and frame.kind == STATE


def open_damaged(disk: Disk, found: Survey, *, member: str) -> Journal:
    """Open a damaged journal for reading only. `found` is the result of scanning the disk for damage.

    Reads verify every byte that they return, and raise DiskCorrupt where the log is damaged. Raise DiskCorrupt
    immediately if the header of a file is damaged.
    """
    files = dict[int, JournalFile]()
    for name in list_files(disk):
        file = open_file(disk, name)
        file.end = file.filled  # the index bounds each read, and a read accepts whole frames only
        files[file.header.number] = file
    state = found.state or EMPTY
    batch = found.batch or 0
    journal = Journal(
        disk,
        member=member,
        sizes=Sizes(),
        files=files,
        state=state,
        index=found.index,
        batch=batch,
        summaries=Summaries(disk),
    )
    journal.fail(OSError(errno.EROFS, "it is damaged, and only read"))
    return journal


def repair_file(disk: Disk, summaries: Summaries, number: int, pieces: Sequence[RepairPiece]) -> None:
    """Overwrite the damaged ranges of journal file `number` with `pieces`, unless the file has been deleted.

    The file's summary is deleted first, because it records frame offsets that the repair may change. Raise Exhausted if
    the file cannot be opened for now, and DiskFailed if the written bytes do not read back correctly.
    """
    if not pieces:
        return
    with disk_errors("repairing a damaged place"):
        summaries.remove(number)
        try:
            file = disk.open(file_name(number))  # a description of its own, see `put`
        except FileNotFoundError:
            return
    with closing(file):
        put(file, pieces)


def put(file: File, pieces: Sequence[RepairPiece]) -> None:
    """Write and sync repaired bytes, and raise DiskFailed unless they read back correctly from the device.

    `file` must have been opened separately for the repair. Linux reports a write error once per open file description,
    and the appending thread has to see the error too. Adjacent pieces are written together, because a disk cannot
    partly overwrite a block that it cannot read.
    """
    with disk_errors("repairing a damaged place"):
        if any(piece.recut for piece in pieces):
            _write(file, [replace(each, data=bytes(len(each.data))) if each.recut else each for each in pieces])
        _write(file, pieces)


def _write(file: File, pieces: Iterable[RepairPiece]) -> None:
    joined = list[tuple[int, bytearray]]()
    for piece in sorted(pieces, key=attrgetter("offset")):
        if joined and joined[-1][0] + len(joined[-1][1]) == piece.offset:
            joined[-1][1].extend(piece.data)
        else:
            joined.append((piece.offset, bytearray(piece.data)))
    for offset, data in joined:
        file.write_through((data,), offset)
        if file.read_through(len(data), offset) != data:
            raise DiskFailed("repairing a damaged place: the disk does not keep what is written there")
