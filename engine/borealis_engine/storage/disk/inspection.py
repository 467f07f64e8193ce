"""Inspects a storage node's disk read-only, and reports what it holds and what is damaged.

The inspection uses the same functions as crash recovery (`admit`, `replay`, `is_torn`), so it reports as damage exactly
what would keep a node from starting. Unlike recovery, it continues past the damage.

The node may be running and appending meanwhile. Each file is therefore read only up to the length that it had when it
was opened, and a batch of writes that seems broken is read again before it counts as damaged.
"""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass, field

from borealis_engine.contract.formats import FormatTooNew
from borealis_engine.contract.volume import Lsn, VolumeConfig, format_lsn
from borealis_engine.storage.disk import images, journal_file, summaries
from borealis_engine.storage.disk.disk import Disk, File
from borealis_engine.storage.disk.errors import DiskCorrupt, DiskForeign, DiskUnreadable
from borealis_engine.storage.disk.findings import Finding, damage, normal
from borealis_engine.storage.disk.frames import Frame, batches, find_later, scan
from borealis_engine.storage.disk.journal_file import JournalFile, file_name, open_file
from borealis_engine.storage.disk.member import (
    FORMAT,
    IDENTITY,
    UNCHECKED,
    VOLUME,
    MemberIdentity,
    read_identity,
    read_volume,
)
from borealis_engine.storage.disk.page_inspection import UPLOAD, PagesReport, SpillReport, inspect_pages, inspect_spill
from borealis_engine.storage.disk.records import LOGGED
from borealis_engine.storage.disk.recovery import Found, admit, is_torn, replay
from borealis_engine.storage.disk.summaries import Summaries
from borealis_engine.volume.core.effects import ImageExtent
from borealis_engine.volume.core.journal import EMPTY, DurableState

FETCH_IMAGE = (
    "a running node fetches this page image again from another member automatically (the name is the digest of "
    "its bytes)"
)
COPY_VOLUME = "the node is out of service until the operator sends the configuration, which is automatic"
SCAN = "remove it while the node is stopped: the next start reads the journal file and rewrites its summary"
GIVE = "give the directory that BOREALIS_DATA_DIR of a storage node names, or a whole copy of it"
UNFORMATTED = (
    f"{IDENTITY} is missing, the journal holds nothing: formatting was interrupted, and is begun again when it may"
)


@dataclass(slots=True, kw_only=True)
class FileReport:
    """One journal file: sizes in bytes, the number of whole batches, and the range [start, end) of live log in it."""

    name: str
    size: int = 0
    first_batch: int = 0
    batches: int = 0
    summary: bool = False  # whether a summary file lets startup skip this file
    end: int = 0  # offset after the last good batch
    ahead: int = 0  # number of zeros after `end`, written ahead
    log: tuple[Lsn, Lsn] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageReport:
    """The inspection result for one stored initial page image.

    `complete` is False while it is uploaded and when it is damaged. `log` is the range of log that it contains.
    """

    name: str
    size: int
    complete: bool
    log: ImageExtent | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The result of inspecting a storage node's disk: its contents, and any damage.

    `state` is the node's state after the last intact journal write; `volume` is None if the disk holds no
    configuration.
    """

    identity: MemberIdentity
    volume: VolumeConfig | None
    state: DurableState
    files: Sequence[FileReport]
    images: Sequence[ImageReport]
    pages: PagesReport
    spill: SpillReport
    findings: Sequence[Finding]

    @property
    def damaged(self) -> bool:
        """Return whether the inspection found real corruption, as opposed to harmless leftovers of a crash."""
        return any(finding.damage for finding in self.findings)

    @property
    def good(self) -> Lsn | None:
        """Return the end of the good log before the journal's first damage, or None if the journal is undamaged."""
        return next((f.lsn for f in self.findings if f.damage and f.lsn is not None), None)


def inspect_disk(disk: Disk, *, digests: bool) -> Report:
    """Read the whole journal, and with `digests` also verify images and blobs. Nothing is changed.

    Raise DiskUnreadable if this is not a member's disk, or has a format of another release; OSError or DiskFailed if it
    cannot be read.
    """
    findings = list[Finding]()
    names = [name for name in disk.list(journal_file.FOLDER) if name.endswith(journal_file.SUFFIX)]
    identity, fault = _identity(disk, names)
    journal = _JournalSurvey(disk, identity.member, findings)
    journal.all(names)
    if fault:
        pristine = IDENTITY not in disk.list("") and journal.state.agrees(EMPTY) and not findings
        findings.insert(0, normal(IDENTITY, UNFORMATTED) if pristine else damage(IDENTITY, fault))
    volume = _volume(disk, findings, identity)
    return Report(
        identity=identity,
        volume=volume,
        state=journal.state,
        files=journal.files,
        images=_images(disk, journal.state, findings, digests=digests),
        pages=inspect_pages(disk, findings, digests=digests),
        spill=inspect_spill(disk, findings, digests=digests),
        findings=findings,
    )


def _identity(disk: Disk, names: Sequence[str]) -> tuple[MemberIdentity, str]:
    """Return which member a disk belongs to, and an error message that is empty if its identity file is intact.

    If that file is missing or damaged, the member is read from the journal instead.
    """
    present = IDENTITY in disk.list("")
    if not present and not names:
        raise DiskUnreadable(f"there is neither {IDENTITY} nor a journal; {GIVE}")
    try:
        if not present:
            raise DiskCorrupt(f"{IDENTITY} is missing")
        identity = read_identity(disk)
    except DiskCorrupt as error:
        return MemberIdentity(format=FORMAT, member=_member(disk, names), cluster_uid=""), str(error)
    if identity.format not in (FORMAT, UNCHECKED):
        raise DiskUnreadable(
            f"it has format {identity.format}, and this release knows {FORMAT}; use the release that wrote it"
        )
    return identity, ""


def _member(disk: Disk, names: Sequence[str]) -> str:
    for name in names:
        try:
            file = open_file(disk, name)
        except DiskCorrupt:
            continue
        file.close()
        return file.header.member
    return ""


def _volume(disk: Disk, findings: list[Finding], identity: MemberIdentity) -> VolumeConfig | None:
    try:
        text = read_volume(disk, unchecked=identity.format == UNCHECKED)
        return VolumeConfig.from_json(text) if text else None
    except FormatTooNew as error:
        raise DiskForeign(f"{VOLUME}: {error}") from error
    except (DiskCorrupt, KeyError, TypeError, ValueError) as error:
        findings.append(damage(VOLUME, f"unreadable: {error!r}", remedy=COPY_VOLUME))
        return None


@dataclass(slots=True)
class _JournalSurvey:
    """Inspects the journal file by file, and collects findings.

    Each file begins with a copy of the node's state, so after damage the inspection can resume with the next file.
    """

    disk: Disk
    member: str
    findings: list[Finding]
    # What recovery has replayed since the last start. `_restart_scan` replaces it.
    found: Found = field(default_factory=Found)
    files: list[FileReport] = field(default_factory=list)
    # The state after the last good batch of this member.
    state: DurableState = EMPTY
    lost: bool = False  # the log found so far does not lead up to the next file; `_restart_scan` resets it

    def all(self, names: Sequence[str]) -> None:
        """Read the journal files with these sorted names."""
        expected = 1
        for name in names:
            number = name.removesuffix(journal_file.SUFFIX)
            if number.isdigit():
                self._missing(range(expected, int(number)))
                expected = int(number) + 1
            report = FileReport(name=f"{journal_file.FOLDER}/{name}")
            self.files.append(report)
            self._file(name, report, last=name == names[-1])
        self._note_log()
        self._settle_gaps()
        if not names:
            self._damage(journal_file.FOLDER, None, "the journal has no file")
        for stray in self.disk.list(journal_file.FOLDER):
            if not stray.endswith(journal_file.SUFFIX):
                meaning = "a file that was begun and not finished, normal after a crash; removed at the next start"
                self.findings.append(normal(f"{journal_file.FOLDER}/{stray}", meaning))

    def _settle_gaps(self) -> None:
        """Reclassify gaps in the numbering of journal files as harmless if they affect only obsolete log.

        A crash during the deletion of old files can leave such gaps. The files before a gap are then reported as
        leftovers instead of as damage.
        """
        row = {f"{journal_file.FOLDER}/{name}" for name in journal_file.list_files(self.disk)}
        state = self.state
        logs = [report.log[0] for report in self.files if report.log and report.name in row]
        whole = state.start == state.flush or min(logs, default=state.flush) <= state.start
        if not whole and not (state.floor and any(each.damage and each.file in row for each in self.findings)):
            return
        others = (each for each in self.findings if not each.file.startswith(journal_file.FOLDER))
        self.findings[:] = [*(each for each in self.findings if each.file in row), *others]
        for report in self.files:
            if report.name not in row:
                report.log = None
                meaning = (
                    "its log is below the retention floor, and its removal was interrupted; removed at the next start"
                )
                self.findings.append(normal(report.name, meaning))

    def _missing(self, numbers: range) -> None:
        for number in numbers[:1]:
            more = f", and the {len(numbers) - 1} after it" if len(numbers) > 1 else ""
            self._damage(file_name(number), None, f"this file of the journal is missing{more}")

    def _file(self, name: str, report: FileReport, *, last: bool) -> None:
        try:
            file = open_file(self.disk, name)
        except DiskCorrupt as error:
            self._damage(report.name, 0, f"{error}: nothing in it can be read")
            return
        try:
            if self.lost:
                self._restart_scan(file.header.first_batch - 1)
            report.size = file.filled
            report.first_batch = file.header.first_batch
            self._read(file, report, last=last)
        finally:
            file.close()

    def _read(self, file: JournalFile, report: FileReport, *, last: bool) -> None:
        self._admit(file, report)
        before = self.found.batch
        try:
            replay(self.found, file)
        except DiskCorrupt as error:
            self._behind(file, report, file.end, str(error))
        else:
            self._rest(file, report, last=last)
        report.end = file.end
        report.batches = max(0, self.found.batch - before)
        if file.header.member != self.member:
            self.lost = True
        elif report.batches:
            self.state = self.found.state
            for fault in faults(self.state):
                self._damage(report.name, report.end, fault)
            if not last:
                self._check_summary(file, report)

    def _check_summary(self, file: JournalFile, report: FileReport) -> None:
        """Compare a finished journal file with its summary file, which the node reads instead at startup."""
        number = file.header.number
        found = self.found
        summary = Summaries(self.disk).read(number)
        report.summary = summary is not None
        if summary is None:
            if summaries.name_of(number).partition("/")[2] in self.disk.list(summaries.FOLDER):
                self._summary_damage(number, "it is damaged")
        elif not self.lost and (summary.end, summary.batch, summary.state) != (file.end, found.batch, found.state):
            self._summary_damage(number, "it says something else than its journal file")

    def _summary_damage(self, number: int, meaning: str) -> None:
        self.findings.append(damage(summaries.name_of(number), meaning, remedy=SCAN))

    def _admit(self, file: JournalFile, report: FileReport) -> None:
        try:
            admit(self.found, file, self.member)
        except DiskCorrupt as error:
            self._damage(report.name, 0, str(error))
            self._restart_scan(file.header.first_batch - 1)
            admit(self.found, file, file.header.member)

    def _rest(self, file: JournalFile, report: FileReport, *, last: bool) -> None:
        """Check the bytes after a journal file's last complete write: they are zeros, a torn write, or damage."""
        try:
            torn = self._is_torn(file, last=last)
        except DiskCorrupt:
            self._behind(file, report, _broken(file, file.end), "damaged bytes")
            return
        report.ahead = 0 if torn else max(0, report.size - file.end)
        if torn:
            meaning = (
                f"the {report.size - file.end} bytes behind batch {self.found.batch} are incomplete: normal after"
                " a crash and while the node runs (damage to the very last batch looks the same); cut at the next start"
            )
            self.findings.append(normal(report.name, meaning, offset=file.end, lsn=self.found.state.flush))

    def _is_torn(self, file: JournalFile, *, last: bool) -> bool:
        while True:
            batch = self.found.batch
            try:
                return is_torn(self.found, file, last=last)
            except DiskCorrupt:
                replay(self.found, file)  # the running node may have completed the batch meanwhile
                if self.found.batch == batch:
                    raise

    def _behind(self, file: JournalFile, report: FileReport, at: int, meaning: str) -> None:
        """Report the damaged range at byte `at` of a journal file, and later ones. `meaning` describes the first."""
        nonce = file.header.nonce
        batch = self.found.batch + 1
        lsn = self._good
        reported = False
        while (later := find_later(file.read, nonce, at, file.filled, batch)) is not None:
            self._damage(report.name, at, f"{meaning}; whole again from {later.offset} on, batch {later.batch}", lsn)
            at = later.end
            batch = later.batch
            reported = True
            try:
                for group in batches(scan(file.read, nonce, later.offset, file.filled), later.batch):
                    at = group[-1].end
                    batch = group[-1].batch + 1
                    lsn = _log_end(group, lsn)
                at = _broken(file, at)
                meaning = "damaged bytes"
            except DiskCorrupt as further:
                meaning = str(further)
                reported = False
        if not reported:
            self._damage(report.name, at, f"{meaning}; nothing behind is whole", lsn)

    @property
    def _good(self) -> Lsn:
        """Return the end LSN of the intact log found so far."""
        return (self.state if self.found.state == EMPTY else self.found.state).flush

    def _damage(self, name: str, offset: int | None, meaning: str, lsn: Lsn | None = None) -> None:
        self.findings.append(damage(name, meaning, offset=offset, lsn=self._good if lsn is None else lsn))
        self.lost = True

    def _restart_scan(self, batch: int) -> None:
        self._note_log()
        self.found = Found(batch=batch)
        self.lost = False

    def _note_log(self) -> None:
        """Record in each journal file's inspection report the LSN range that the file contains.

        This covers the files read since the scan began, or since it last resumed after damage.
        """
        reports = {report.name: report for report in self.files}
        for number, start, end in self.found.index.runs:
            report = reports[file_name(number)]
            report.log = (report.log[0] if report.log else start, end)


def _broken(file: JournalFile, start: int) -> int:
    """Return the offset at which the intact frames of a journal file end, scanning from the offset `start`."""
    for frame in scan(file.read, file.header.nonce, start, file.filled):
        start = frame.end
    return start


def _log_end(group: Sequence[Frame], before: Lsn) -> Lsn:
    """Return the end LSN of the transaction log in a group of journal frames, or `before` if they contain no log."""
    ends = [Lsn(frame.lsn + len(frame.payload)) for frame in group if frame.kind == LOGGED]
    return ends[-1] if ends else before


def faults(state: DurableState) -> list[str]:
    """Return the inconsistencies, such as epochs out of order, in the state that was read from a journal."""
    found = list[str]()
    history = state.history
    for earlier, later in itertools.pairwise(history):
        if later.epoch <= earlier.epoch or later.start < earlier.start or later.image:
            found.append(f"in the history epoch {later.epoch} cannot follow epoch {earlier.epoch}")
    if history and not history[0].image:
        found.append("the history begins with no image")
    if not state.start <= state.flush:
        found.append(f"the log ends at {format_lsn(state.flush)}, before its start {format_lsn(state.start)}")
    return found


def _images(disk: Disk, state: DurableState, findings: list[Finding], *, digests: bool) -> list[ImageReport]:
    reports = list[ImageReport]()
    for name in disk.list(images.FOLDER):
        try:
            file = disk.open(f"{images.FOLDER}/{name}")
        except FileNotFoundError:
            continue  # the upload was completed or dropped since the folder was listed
        try:
            reports.append(_image(file, name, findings, digests=digests))
        finally:
            file.close()
    wanted = state.history[0].image if state.history else ""
    if wanted and wanted not in [report.name for report in reports]:
        meaning = "the image that the log begins with is missing"
        findings.append(damage(f"{images.FOLDER}/{wanted}", meaning, remedy=FETCH_IMAGE))
    return reports


def _image(file: File, name: str, findings: list[Finding], *, digests: bool) -> ImageReport:
    if name.endswith(images.TEMPORARY):
        findings.append(normal(f"{images.FOLDER}/{name}", UPLOAD))
        return ImageReport(name=name, size=file.size(), complete=False, log=None)
    log = None
    whole = True
    try:
        log = images.extent_of(images.read_head(file, name))
        for _ in images.checked_pieces(file, name) if digests else ():
            pass
    except DiskCorrupt as error:
        whole = False
        meaning = f"{error}: its bytes are not those that it is named for"
        findings.append(damage(f"{images.FOLDER}/{name}", meaning, remedy=FETCH_IMAGE))
    return ImageReport(name=name, size=file.size(), complete=whole, log=log)
