"""The commands `borealis-storage inspect` and `verify`: what a directory holds, and whether it is damaged.

They change nothing.
"""

import argparse
import json
import os
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Final

from borealis_engine.contract.tables import align, describe_size, describe_time
from borealis_engine.contract.volume import format_lsn
from borealis_engine.main.printing import complain, indent, print_lines
from borealis_engine.service.paths import is_dir, is_file
from borealis_engine.storage.disk import blobs, images, journal_file, spill
from borealis_engine.storage.disk.disk import ReadOnlyDisk
from borealis_engine.storage.disk.errors import DiskFailed, DiskForeign, DiskUnreadable
from borealis_engine.storage.disk.findings import Finding
from borealis_engine.storage.disk.inspection import GIVE, FileReport, ImageReport, Report, inspect_disk
from borealis_engine.storage.disk.page_inspection import PagesReport, PublishedReport
from borealis_engine.volume.core.messages import EpochStart

PROGRESS_S: Final = 2.0  # seconds before the first line of progress, and between two of them

# Exit statuses
WHOLE = 0
DAMAGED = 1
UNREADABLE = 2

NOTES: Final = f"""\
Files are opened for reading only, and nothing is made, locked, repaired or cut. A storage node may hold the lock of its
disk and run meanwhile; what it appends then may be left out. Take copies while it is stopped, or from a snapshot of its
disk: a copy made file by file while it appends may look damaged. A whole last batch that is missing or broken cannot be
told from one that was never written. An encrypted volume needs no key here: its checksums cover the encrypted bytes.

exit status:
  {WHOLE}  all good; a torn end of the journal is good, a crash leaves it
  {DAMAGED}  damage was found
  {UNREADABLE}  not the directory of a storage node, or it cannot be read
"""
INSPECT_EXAMPLES: Final = """
examples:
  borealis-storage inspect /var/lib/borealis
  borealis-storage inspect --json /mnt/copy | jq -r .flush
"""
VERIFY_EXAMPLES: Final = """
examples:
  borealis-storage verify /var/lib/borealis
  borealis-storage verify /mnt/copy && echo whole
"""


def add_commands(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add the subcommands `inspect` and `verify` to the argument parser.

    Each sets `work` in the parsed arguments to a function that runs it and returns the exit status.
    """
    inspect = _command(commands, "inspect", "print what a directory holds", INSPECT_EXAMPLES, _inspect)
    inspect.add_argument("--json", action="store_true", help="one JSON object; LSNs as text, sizes in bytes")
    _command(commands, "verify", "read every byte of a directory and name what is damaged", VERIFY_EXAMPLES, _verify)


def _command(
    commands: argparse._SubParsersAction[argparse.ArgumentParser],
    name: str,
    title: str,
    examples: str,
    work: Callable[[argparse.Namespace], int],
) -> argparse.ArgumentParser:
    parser = commands.add_parser(
        name,
        help=title,
        description=f"{title[0].upper()}{title[1:]}, offline.",
        epilog=NOTES + examples,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("directory", metavar="DIR", type=Path, help="the data directory of a storage node, or a copy")
    parser.set_defaults(work=work)
    return parser


def _inspect(given: argparse.Namespace) -> int:
    report = _read_directory(given.directory, digests=False)
    if report is None:
        return UNREADABLE
    lines = [json.dumps(as_json(report))] if given.json else as_text(report)
    print_lines(lines)
    return DAMAGED if report.damaged else WHOLE


def _verify(given: argparse.Namespace) -> int:
    report = _read_directory(given.directory, digests=True)
    if report is None:
        return UNREADABLE
    batches = sum(file.batches for file in report.files)
    whole_images = sum(image.complete for image in report.images)
    whole = (
        f"journal files: {len(report.files)}, batches: {batches}, images: {whole_images}, blobs: {report.pages.blobs},"
        f" log: {_held(report)}"
    )
    count = sum(finding.damage for finding in report.findings)
    upto = f"log good up to {format_lsn(report.good)}; " if report.good is not None else ""
    summary = f"damaged places: {count}; {upto}read {whole}" if count else f"all good; {whole}"
    print_lines([*map(describe, report.findings), summary])
    return DAMAGED if count else WHOLE


def _read_directory(root: Path, *, digests: bool) -> Report | None:
    """Inspect a storage node's data directory. If it is unreadable, print the reason and remedy, and return None.

    With `digests`, also verify the checksums of its page images and blobs.
    """
    try:
        if not is_dir(root):
            raise DiskUnreadable(f"there is no such directory; {GIVE}")
        os.listdir(root)
        return inspect_disk(ReadOnlyDisk(root, ProgressLine(root, digests=digests)), digests=digests)
    except DiskUnreadable as error:
        complain(f"{root} is not the data directory of a storage node: {error}")
    except DiskForeign as error:
        complain(f"{root} cannot be read: {error}")
    except (DiskFailed, OSError) as error:
        remedy = "run as the user of the storage node (its files are readable by that user alone), or look at the disk"
        complain(f"{root} cannot be read: {error}; {remedy}")
    return None


class ProgressLine:
    """Periodically prints on stderr how much of a storage node's data directory has been inspected."""

    def __init__(self, root: Path, *, digests: bool, clock: Callable[[], float] = time.monotonic) -> None:
        self._root = root
        self._folders = [journal_file.FOLDER]
        if digests:
            self._folders += [images.FOLDER, blobs.FOLDER, spill.FOLDER]
        self._clock = clock
        self._next = clock() + PROGRESS_S
        self._read: dict[str, int] = {}

    def __call__(self, name: str, upto: int) -> None:
        """Record that file `name` was read up to byte `upto`."""
        self._read[name] = max(upto, self._read.get(name, 0))
        if (now := self._clock()) >= self._next:
            self._next = now + PROGRESS_S
            files = (path for folder in self._folders for path in (self._root / folder).rglob("*") if is_file(path))
            total = sum(map(_measure, files))
            complain(f"read {describe_size(sum(self._read.values()))} of {describe_size(total)}, now {name}")


def _measure(path: Path) -> int:
    """Return the size of a file, or 0 if a running node has just removed it."""
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0


def describe(finding: Finding) -> str:
    """Format a problem found in a storage node's data directory as one line of text."""
    place = [finding.file]
    if finding.offset is not None:
        place.append(f"offset {finding.offset}")
    if finding.lsn is not None:
        place.append(f"LSN {format_lsn(finding.lsn)}")
    return f"{'damage' if finding.damage else 'note'}: {', '.join(place)}: {finding.meaning}; {finding.remedy}"


def as_json(report: Report) -> dict[str, object]:
    """Return the object that `--json` prints: LSNs as X/X, sizes and offsets in bytes, null for unknown values."""
    state = report.state
    volume = report.volume
    return {
        "member": report.identity.member,
        "format": report.identity.format,
        "clusterUid": report.identity.cluster_uid,
        "volume": json.loads(volume.to_json()) if volume else None,
        "promised": {"epoch": state.promised, "owner": state.owner, "resigned": state.resigned},
        "history": [_entry_json(entry) for entry in state.history],
        "first": format_lsn(state.start),
        "floor": format_lsn(state.floor) if state.floor else None,
        "flush": format_lsn(state.flush),
        "durable": {"epoch": state.committed_epoch, "lsn": format_lsn(state.committed)},
        "journal": [_file_json(file) for file in report.files],
        "images": [_image_json(image) for image in report.images],
        "pages": _pages_json(report.pages),
        "spilled": asdict(report.spill),
        "findings": [asdict(f) | {"lsn": None if f.lsn is None else format_lsn(f.lsn)} for f in report.findings],
        "damaged": report.damaged,
    }


def _entry_json(entry: EpochStart) -> dict[str, object]:
    place = {"epoch": entry.epoch, "start": format_lsn(entry.start), "image": entry.image}
    if entry.gap_from:
        place["gapFrom"] = format_lsn(entry.gap_from)
    return {**place, "timeline": entry.timeline, "salt": entry.salt or None, "keyId": entry.key_id or None}


def _file_json(file: FileReport) -> dict[str, object]:
    log = [format_lsn(lsn) for lsn in file.log] if file.log else None
    return {
        "file": file.name,
        "size": file.size,
        "firstBatch": file.first_batch,
        "batches": file.batches,
        "end": file.end,
        "filledAhead": file.ahead,
        "summary": file.summary,
        "log": log,
    }


def _image_json(image: ImageReport) -> dict[str, object]:
    log = [format_lsn(image.log.start), format_lsn(image.log.end)] if image.log else None
    return {"image": image.name, "size": image.size, "complete": image.complete, "log": log}


def _pages_json(pages: PagesReport) -> dict[str, object]:
    return {
        "blobs": pages.blobs,
        "size": pages.size,
        "unnamed": pages.unnamed,
        "unnamedSize": pages.unnamed_size,
        "published": [_published_json(image) for image in pages.published],
    }


def _published_json(image: PublishedReport) -> dict[str, object]:
    return {
        "image": image.name,
        "complete": image.complete,
        "epoch": image.point.epoch,
        "logStart": format_lsn(image.point.log_start),
        "redo": format_lsn(image.point.redo),
        "end": format_lsn(image.point.end),
        "madeAt": describe_time(image.point.made_at),
        "blobs": image.blobs,
        "size": image.size,
        "missing": image.missing,
    }


def as_text(report: Report) -> Iterator[str]:
    """Yield the lines of the human-readable output of `inspect`."""
    state = report.state
    volume = report.volume
    yield f"member      {report.identity.member}"
    yield f"format      {report.identity.format}"
    yield f"cluster     {report.identity.cluster_uid or 'not known'}"
    if volume is None:
        yield "volume      no configuration remembered"
    else:
        sealed = "sealed" if volume.sealed else "not sealed"
        yield f"volume      generation {volume.generation}, revision {volume.revision}, {sealed}"
    resigned = ", who resigned" if state.resigned else ""
    yield f"promised    epoch {state.promised} to {state.owner}{resigned}" if state.promised else "promised    nothing"
    for title, entry in zip(["history", *[""] * len(state.history)], state.history, strict=False):
        image = f", image {entry.image}" if entry.image else ""
        image += f", backtrack {entry.backtrack.name}" if entry.backtrack else ""
        image += f", timeline {entry.timeline}" if entry.timeline != entry.epoch else ""
        image += f", to {format_lsn(entry.gap_from)}; the next epochs were cut out" if entry.gap_from else ""
        reached = "" if entry.start <= state.flush else ", not reached by the log"
        yield f"{title:11} epoch {entry.epoch} from {format_lsn(entry.start)}{image}{reached}"
    yield f"log         {_held(report)}{', older log was given up' if state.floor else ''}"
    if state.history and (key_id := state.history[-1].key_id):
        yield f"encrypted   with data key {key_id}; only instances can read log and pages, and repair needs no key"
    yield f"D           {format_lsn(state.committed)}, as told in epoch {state.committed_epoch}"
    yield from _tables(report)
    if report.good is not None:
        yield f"good        log up to {format_lsn(report.good)}; the lines above are as the last readable batch says"
    yield from map(describe, report.findings)


def _tables(report: Report) -> Iterator[str]:
    files = report.files
    yield f"journal     {len(files)} files, {describe_size(sum(file.size for file in files))}"
    heads = ("file", "bytes", "batches", "log", "filled ahead", "summary")
    rows = ((f.name, f.size, _batches(f), _log(f), f.ahead, "yes" if f.summary else "no") for f in files)
    yield from indent(align(heads, rows))
    yield f"images      {len(report.images)}, {describe_size(sum(image.size for image in report.images))}"
    for image in report.images:
        yield f"  {image.name}  {describe_size(image.size)}, {'complete' if image.complete else 'not complete'}"
    yield from _pages(report.pages)
    if report.spill.blobs:
        spilled = report.spill
        yield f"spilled     {spilled.blobs} blobs, {describe_size(spilled.size)}, leases: {spilled.leases}"


def _pages(pages: PagesReport) -> Iterator[str]:
    unnamed = f"; {pages.unnamed} of them, {describe_size(pages.unnamed_size or 0)}, belong to no image"
    yield f"blobs       {pages.blobs}, {describe_size(pages.size)}{unnamed if pages.unnamed else ''}"
    if pages.published:
        yield f"published   {len(pages.published)}, the newest first"
        heads = ("image", "log from", "consistent at", "made", "blobs", "size", "not here", "complete")
        yield from indent(align(heads, map(_published_row, pages.published)))


def _published_row(image: PublishedReport) -> Iterable[object]:
    point = image.point
    complete = "yes" if image.complete else "no"
    place = format_lsn(point.log_start), format_lsn(point.end), describe_time(point.made_at)
    return image.name, *place, image.blobs, describe_size(image.size), image.missing, complete


def _batches(file: FileReport) -> str:
    return f"{file.first_batch} to {file.first_batch + file.batches - 1}" if file.batches else "none"


def _log(file: FileReport) -> str:
    return f"[{format_lsn(file.log[0])}, {format_lsn(file.log[1])})" if file.log else "none"


def _held(report: Report) -> str:
    return f"[{format_lsn(report.state.start)}, {format_lsn(report.state.flush)})"
