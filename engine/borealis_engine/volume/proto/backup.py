"""The formats of the objects in a backup: log segments, epoch histories, and descriptions of page images.

Each object is written once and never changed. Its name encodes its position in the log, so a listing of the object
store is enough to find out what can be restored.
"""

import json
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final, Protocol

import zstandard
from crc32c import crc32c

from borealis_engine.contract.formats import REQUIRED, Extensible, FormatTooNew, find_unknown, parse_value
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.messages import EpochStart, History
from borealis_engine.volume.proto.engine_tag import parse_stored, render_stored
from borealis_engine.volume.proto.history import STORED_FIELDS, parse_stored_history, render_stored_history
from borealis_engine.volume.proto.manifest import pack, unpack

FORMAT: Final = 1
# Folders
LOG = "log"
IMAGES = "images"
BLOBS = "blobs"
HISTORIES = "history"
MAGIC: Final = b"borealis-log\n"
MAX_PART: Final = 64 << 20  # bytes of log that a part may unpack to
SEALED: Final = "sealed"  # in the head of an encrypted part only, so that older releases read the others
_INDEXES: Final = "indexes"
WRONG_CHECKSUM: Final = "a part of the log is damaged: its checksum is wrong"


class ObjectMalformed(ValueError):
    """An object in a backup is damaged, or has a format that this release does not know."""


class LogSeal(Protocol):
    """The part of `encryption.ring.KeyRing` that encrypts and decrypts a backup's log segments."""

    def seal(self, purpose: str, plain: bytes) -> bytes:
        """Encrypt and authenticate `plain` with a single-use key, which is derived from `purpose` and a random salt."""

    def open(self, purpose: str, sealed: bytes) -> bytes:
        """Decrypt and authenticate data that `seal` encrypted for the same purpose."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _LogHead:
    """The header line of a log segment in a backup. It is never encrypted."""

    start: Lsn
    size: int  # bytes of log
    crc: int  # CRC-32C of the log, or of the sealed bytes
    complete_at: float
    sealed: bool = False


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class LogSpan:
    """The LSN range [start, end) of one log segment in a backup."""

    start: Lsn
    end: Lsn

    @property
    def name(self) -> str:
        """The name under which this log segment is stored in the backup's object store."""
        return f"{LOG}/{self.start:016X}-{self.end:016X}"

    @classmethod
    def parse(cls, name: str) -> LogSpan:
        """Parse the LSN range from a log segment's object name. Raise ObjectMalformed if the name is invalid."""
        try:
            start, end = (Lsn(int(each, 16)) for each in name.rpartition("/")[2].split("-"))
        except ValueError as error:
            raise ObjectMalformed(f"{name} is not a valid name for a log segment") from error
        return cls(start=start, end=end)


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupImage(Extensible):
    """A page image in the backup: its position in the log, and the folders that hold its blobs.

    The volume's initial page image has no manifest. It is a single blob, and its log starts at the volume's first LSN.
    """

    name: str  # digest of the manifest, or of image 0
    initial: bool  # whether it is image 0
    log_start: Lsn  # the first byte of log that it needs
    end: Lsn  # from there on the database is consistent
    epoch: Epoch  # of the log at `end`
    alignment: int  # of the log, in bytes
    made_at: float  # seconds since 1970; all commits up to `end` are older
    blobs: Mapping[str, str]  # the folder of each inline blob by its digest; the manifest is one of them
    indexes: tuple[str, ...] = ()  # for each shard of the manifest, the object with its `proto.backup_index`

    @property
    def object_name(self) -> str:
        """The name of the object that describes the image.

        Two backup processes may each have copied the same image into their own folder. Each of those copies is then
        described by a separate object.
        """
        places = crc32c(json.dumps([*sorted(self.blobs.items()), *self.indexes]).encode())
        return f"{IMAGES}/{self.log_start:016X}-{self.name[:16]}-{places:08X}"

    @property
    def places(self) -> set[str]:
        """The names of the backup objects that this page image references directly.

        These are the blobs that its manifest itself lists, and the index objects that locate all its other blobs.
        """
        return {*map(self.place, self.blobs), *self.indexes}

    def place(self, blob: str) -> str:
        """Return the object name of a blob that the image's manifest lists directly."""
        return name_place(blob, self.blobs[blob])


def name_place(blob: str, folder: str) -> str:
    """Return the object name of a blob in `folder`. Each backup process uploads to its own folder."""
    return f"{BLOBS}/{folder}/{blob}"


def render_image(image: BackupImage) -> bytes:
    """Return the bytes of the object that describes an image."""
    raw = render_stored(image)
    if image.indexes:  # a release that ignored them would expire their blobs
        raw[REQUIRED] = sorted({_INDEXES, *raw.get(REQUIRED, ())})
    else:
        del raw[_INDEXES]
    return json.dumps({"format": FORMAT, **raw}, separators=(",", ":")).encode()


def parse_image(data: bytes) -> BackupImage:
    """Parse the output of `render_image`. Raise ObjectMalformed for anything else."""
    raw = _parse(data)
    try:
        # Images share most of their blobs, so their names are kept once
        raw["blobs"] = {sys.intern(blob): sys.intern(folder) for blob, folder in raw["blobs"].items()}
        raw[_INDEXES] = list(map(sys.intern, raw.get(_INDEXES, ())))
        if raw.get(REQUIRED) == [_INDEXES]:
            del raw[REQUIRED]
        return parse_stored(BackupImage, raw)
    except (AttributeError, FormatTooNew, KeyError, TypeError) as error:
        raise ObjectMalformed(f"unreadable description of an image: {error}") from error


def render_history(history: History) -> bytes:
    """Serialize the log's epoch history as an object of the backup."""
    return json.dumps({"format": FORMAT, **render_stored_history(history, "epochs", _render_epochs)}).encode()


def parse_history(data: bytes) -> History:
    """Parse the output of `render_history`. Raise ObjectMalformed for anything else."""
    raw = _parse(data)
    try:
        find_unknown(raw, ("epochs", *STORED_FIELDS))
        return parse_stored_history(raw, "epochs", lambda epochs: tuple(parse_value(EpochStart, e) for e in epochs))
    except (KeyError, TypeError, ValueError) as error:
        raise ObjectMalformed(f"unreadable history of epochs: {error}") from error


def _render_epochs(history: History) -> list[dict[str, Any]]:
    """Return the epoch history as JSON objects, with only the fields that even the earliest releases accept."""
    known = ("epoch", "start", "image", "backtrack")
    return [
        {key: value for key, value in asdict(each).items() if key in known and value is not None} for each in history
    ]


def render_log(start: Lsn, data: bytes | bytearray, *, complete_at: float, keys: LogSeal | None = None) -> bytes:
    """Serialize a log segment for the backup. With `keys`, the log is encrypted after compression.

    All commits from before `complete_at` are in this segment or in older ones. It is 0 if no such time is known.
    """
    head: dict[str, Any]
    head = {"format": FORMAT, "start": start, "size": len(data), "crc": crc32c(data), "complete_at": complete_at}
    body = pack(data, MAX_PART, level=1)
    if keys is not None:
        body = keys.seal(_name_purpose(start), body)
        # The checksum of the ciphertext can be checked without a key, and says nothing about the log
        head |= {"crc": crc32c(body), SEALED: True, REQUIRED: [SEALED]}
    return MAGIC + json.dumps(head).encode() + b"\n" + body


def parse_log(data: bytes, keys: LogSeal | None = None) -> tuple[Lsn, bytes, float]:
    """Parse a log segment written by `render_log`. Return its start LSN, its log and its `complete_at` time.

    Raise ObjectMalformed if it is damaged, encrypted although there are no `keys`, or unencrypted although there are.
    Errors of `keys` propagate.
    """
    head, body = _split_log(data)
    if keys is not None and not head.sealed:
        raise ObjectMalformed("a part of the log is not encrypted, although its backup is")
    if keys is None and head.sealed:
        raise ObjectMalformed("a part of the log is encrypted, and its key ring is not at hand")
    packed = body if keys is None else keys.open(_name_purpose(head.start), body)
    return head.start, _unpack_log(head, packed), head.complete_at


def check_log(data: bytes) -> float:
    """Verify a log segment's checksum without a key, and return its `complete_at` time.

    Raise ObjectMalformed if it is damaged.
    """
    head, body = _split_log(data)
    if not head.sealed:
        _unpack_log(head, body)
    return head.complete_at


def _name_purpose(start: Lsn) -> str:
    """Return the label from which a log segment's encryption key is derived.

    The label includes the start LSN, so a segment that was moved to another LSN fails to decrypt.
    """
    return f"backup log {start:016X}"


def _split_log(data: bytes) -> tuple[_LogHead, bytes]:
    """Split a log segment into header and body. If the body is encrypted, verify its checksum."""
    if not data.startswith(MAGIC):
        raise ObjectMalformed(f"no part of a log: it begins with {data[: len(MAGIC)]!r}")
    text, _, body = data[len(MAGIC) :].partition(b"\n")
    raw = _parse(text)
    try:
        head = parse_value(_LogHead, {**raw, "complete_at": float(raw["complete_at"])})
    except FormatTooNew as error:
        raise ObjectMalformed(f"unreadable part of the log: {error}") from error
    except (KeyError, TypeError, ValueError) as error:
        raise ObjectMalformed(f"a part of the log is damaged: {error}") from error
    if head.sealed and crc32c(body) != head.crc:
        raise ObjectMalformed(WRONG_CHECKSUM)
    return head, body


def _unpack_log(head: _LogHead, packed: bytes) -> bytes:
    try:
        log = unpack(packed, MAX_PART)
    except zstandard.ZstdError as error:
        raise ObjectMalformed(f"a part of the log is damaged: {error}") from error
    if len(log) != head.size or (not head.sealed and crc32c(log) != head.crc):
        raise ObjectMalformed(WRONG_CHECKSUM)
    return log


def chain(spans: Iterable[LogSpan], start: Lsn) -> Sequence[LogSpan]:
    """Return the segments that cover the log from `start` on without a gap, in order.

    Segments may overlap, because two backup processes may have split the same log at different LSNs.
    """
    ordered = sorted(spans)
    index = 0
    found = list[LogSpan]()
    end = start
    best = LogSpan(start=start, end=start)
    while True:
        while index < len(ordered) and ordered[index].start <= end:
            best = max(best, ordered[index], key=lambda span: span.end)
            index += 1
        if best.end <= end:
            return found
        found.append(best)
        end = best.end


def join_spans(spans: Iterable[LogSpan]) -> Sequence[LogSpan]:
    """Merge adjacent and overlapping log segments into contiguous LSN ranges, in order."""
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
