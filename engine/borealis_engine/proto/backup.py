"""The objects of a backup: parts of the log, the histories of epochs, and what an image consists of.

Each object is written once and never changed. Their names say where in the log they belong, so a listing is enough to
find out what can be restored.
"""

import json
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final

import zstandard
from crc32c import crc32c

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.core.messages import BacktrackMark, EpochStart, History
from borealis_engine.proto.manifest import unpack

FORMAT: Final = 1
LOG, IMAGES, BLOBS, HISTORIES = "log", "images", "blobs", "history"  # folders
MAGIC: Final = b"borealis-log\n"
MAX_PART: Final = 64 << 20  # bytes of log that a part may unpack to


class ObjectMalformed(ValueError):
    """An object is not of a format known here, or is damaged."""


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class LogSpan:
    """The bytes of log from `start` to `end` that one object has."""

    start: Lsn
    end: Lsn

    @property
    def name(self) -> str:
        """The name of the object."""
        return f"{LOG}/{self.start:016X}-{self.end:016X}"

    @classmethod
    def parse(cls, name: str) -> "LogSpan":
        """Parse `name`. Raise ObjectMalformed for anything else."""
        try:
            start, end = (Lsn(int(each, 16)) for each in name.rpartition("/")[2].split("-"))
        except ValueError as error:
            raise ObjectMalformed(f"{name} is no name of a part of the log") from error
        return cls(start=start, end=end)


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupImage:
    """An image in the backup: the `point` of its manifest, and where its blobs lie.

    Image 0 has no manifest. It is one blob, and its log begins with the volume.
    """

    name: str  # digest of the manifest, or of image 0
    initial: bool  # whether it is image 0
    log_start: Lsn  # the first byte of log that it needs
    end: Lsn  # from there on the database is consistent
    epoch: Epoch  # of the log at `end`
    segment_size: int  # of the log, in bytes
    made_at: float  # seconds since 1970; all commits up to `end` are older
    blobs: Mapping[str, str]  # the folder of each blob by its digest; the manifest is one of them

    @property
    def object_name(self) -> str:
        """The name of the object that describes the image.

        Two makers may have copied its blobs into different folders. Each has a description of its own.
        """
        places = crc32c(json.dumps(sorted(self.blobs.items())).encode())
        return f"{IMAGES}/{self.log_start:016X}-{self.name[:16]}-{places:08X}"

    @property
    def places(self) -> set[str]:
        """The names of the objects that have its blobs."""
        return set(map(self.place, self.blobs))

    def place(self, blob: str) -> str:
        """Return the name of the object that has a blob."""
        return f"{BLOBS}/{self.blobs[blob]}/{blob}"


def render_image(image: BackupImage) -> bytes:
    """Return the bytes of the object that describes an image."""
    return json.dumps({"format": FORMAT, **asdict(image)}, separators=(",", ":")).encode()


def parse_image(data: bytes) -> BackupImage:
    """Parse `render_image`. Raise ObjectMalformed for anything else."""
    raw = _parse(data)
    try:
        # Images share most of their blobs, so their names are kept once
        raw["blobs"] = {sys.intern(blob): sys.intern(folder) for blob, folder in raw["blobs"].items()}
        return BackupImage(**raw)
    except (AttributeError, KeyError, TypeError) as error:
        raise ObjectMalformed(f"unreadable description of an image: {error}") from error


def render_history(history: History) -> bytes:
    """Return the bytes of the object that has the epochs of the log."""
    epochs = [{key: value for key, value in asdict(entry).items() if value is not None} for entry in history]
    return json.dumps({"format": FORMAT, "epochs": epochs}).encode()


def parse_history(data: bytes) -> History:
    """Parse `render_history`. Raise ObjectMalformed for anything else."""
    raw = _parse(data)
    try:
        return tuple(_parse_epoch(**entry) for entry in raw["epochs"])
    except (KeyError, TypeError) as error:
        raise ObjectMalformed(f"unreadable history of epochs: {error}") from error


def _parse_epoch(*, backtrack: Mapping[str, Any] | None = None, **entry: Any) -> EpochStart:
    return EpochStart(**entry, backtrack=BacktrackMark(**backtrack) if backtrack else None)


def render_log(start: Lsn, data: bytes | bytearray, *, complete_at: float) -> bytes:
    """Return the bytes of a part of the log.

    All commits from before `complete_at` are in this part or in older ones. It is 0 if there were more by then.
    """
    head = {"format": FORMAT, "start": start, "size": len(data), "crc": crc32c(data), "complete_at": complete_at}
    return MAGIC + json.dumps(head).encode() + b"\n" + zstandard.ZstdCompressor(level=1).compress(data)


def parse_log(data: bytes) -> tuple[Lsn, bytes, float]:
    """Parse `render_log`, and return what it was given. Raise ObjectMalformed if a byte has changed."""
    if not data.startswith(MAGIC):
        raise ObjectMalformed(f"no part of a log: it begins with {data[: len(MAGIC)]!r}")
    head, _, packed = data[len(MAGIC) :].partition(b"\n")
    raw = _parse(head)
    try:
        log = unpack(packed, MAX_PART)
        if (len(log), crc32c(log)) != (raw["size"], raw["crc"]):
            raise ObjectMalformed("a part of the log is damaged: its checksum is wrong")
        return Lsn(raw["start"]), log, float(raw["complete_at"])
    except (KeyError, TypeError, zstandard.ZstdError) as error:
        raise ObjectMalformed(f"a part of the log is damaged: {error}") from error


def chain(spans: Iterable[LogSpan], start: Lsn) -> Sequence[LogSpan]:
    """Return the parts that together have the log from `start` on without a gap, in order.

    Parts may overlap: two makers of a backup may have cut the same log in different places.
    """
    ordered, index = sorted(spans), 0
    found, end, best = list[LogSpan](), start, LogSpan(start=start, end=start)
    while True:
        while index < len(ordered) and ordered[index].start <= end:
            best = max(best, ordered[index], key=lambda span: span.end)
            index += 1
        if best.end <= end:
            return found
        found.append(best)
        end = best.end


def join_spans(spans: Iterable[LogSpan]) -> Sequence[LogSpan]:
    """Return the stretches of log that the parts have without a gap, in order."""
    found = list[LogSpan]()
    for span in sorted(spans):
        if not found or span.start > found[-1].end:
            found.append(span)
        elif span.end > found[-1].end:
            found[-1] = LogSpan(start=found[-1].start, end=span.end)
    return found


def _parse(data: bytes) -> dict[str, Any]:
    try:
        raw: dict[str, Any] = json.loads(data)
        found = raw.pop("format")
    except (ValueError, KeyError, AttributeError, TypeError) as error:
        raise ObjectMalformed(f"unreadable object: {error}") from error
    if found != FORMAT:
        raise ObjectMalformed(f"format {found!r} is unknown to this release, which knows {FORMAT}")
    return raw
