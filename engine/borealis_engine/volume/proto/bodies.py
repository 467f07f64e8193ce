"""Bodies of the log protocol's frames: one table that says how each message of core.messages is laid out.

Fields of fixed size come first, then strings and histories, then raw data to the end of the body. Encoding never copies
the data. The table defines the wire format, so an existing row must never change, and a new row must state the protocol
version that introduces it.
"""

import struct
from collections.abc import Callable
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Any, Final

from borealis_engine.contract.versions import LOG_VERSIONS
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.proto.errors import ProtocolError
from borealis_engine.volume.proto.history import (
    drop_salts,
    needs_version_7,
    needs_version_8,
    read_history,
    write_history,
)
from borealis_engine.volume.proto.text import read_text, write_text

type Buffer = bytes | bytearray | memoryview
SALTED: Final = 7  # the version of the protocol that adds salts, timelines and keys to histories
SPILLING: Final = 8  # the version that adds private blobs
CUT: Final = 8  # the version that adds gaps to histories
INSIGHTS: Final = 8  # the version that adds the performance history
PROTECTING: Final = 9  # the version that adds the protection of a writer's pages
_COUNT: Final = struct.Struct(">I")
_RANGE: Final = struct.Struct(">QI")  # offset and size
_POSITION_HEAD: Final = struct.Struct(">QQQQ?")
_POSITION_FIELDS: Final = attrgetter("start", "flush", "durable_epoch", "durable", "image_here")
_IMAGE_HEAD: Final = struct.Struct(">QQQdd?d")
_IMAGE_NAMES: Final = ("epoch", "redo", "end", "made_at", "replay_rate", "complete", "unused")
_IMAGE_FIELDS: Final = attrgetter(*_IMAGE_NAMES)


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """The layout of one message type: the `fixed` fields packed by `form`, then the `varying` ones, then raw data."""

    kind: type[Any]
    form: struct.Struct
    take: Callable[[Any], tuple[Any, ...]]  # returns the values of a message's fixed fields
    fixed: tuple[str, ...] = ()
    varying: tuple[tuple[str, Varying], ...] = ()
    data: bool = False
    since: int = LOG_VERSIONS[0]  # the oldest version of the protocol that has the message; its frames carry it


@dataclass(frozen=True, slots=True, kw_only=True)
class Varying:
    """The codec of a variable-length message field. `read(body, offset)` returns the value and the next offset."""

    write: Callable[[Any], bytes]
    read: Callable[[memoryview, int], tuple[Any, int]]


def _write_position(position: m.Position) -> bytes:
    return _POSITION_HEAD.pack(*_POSITION_FIELDS(position)) + write_history(position.history)


def _read_position(body: memoryview, at: int) -> tuple[m.Position, int]:
    start, flush, epoch, durable, image = _POSITION_HEAD.unpack_from(body, at)
    history, end = read_history(body, at + _POSITION_HEAD.size)
    position = m.Position(
        history=history, start=start, flush=flush, durable_epoch=epoch, durable=durable, image_here=image
    )
    return position, end


def _write_maybe_history(history: m.History | None) -> bytes:
    return b"\0" if history is None else b"\1" + write_history(history)


def _read_maybe_history(body: memoryview, at: int) -> tuple[m.History | None, int]:
    return read_history(body, at + 1) if body[at] else (None, at + 1)


def _write_reason(reason: m.Reason | None) -> bytes:
    return bytes([reason or 0])


def _read_reason(body: memoryview, at: int) -> tuple[m.Reason | None, int]:
    return (m.Reason(body[at]) if body[at] else None), at + 1


def _last_flag(mark: int) -> Varying:
    """Return the codec of an optional boolean field, which is encoded as the byte `mark` at the end of a message.

    False is encoded as no byte at all, so older releases can read every message in which the flag is not set.
    """

    def read(body: memoryview, at: int) -> tuple[bool, int]:
        return (True, at + 1) if at < len(body) and body[at] == mark else (False, at)

    return Varying(write=lambda flag: bytes([mark]) if flag else b"", read=read)


def _write_names(names: tuple[str, ...]) -> bytes:
    return _COUNT.pack(len(names)) + b"".join(map(write_text, names))


def _read_names(body: memoryview, at: int) -> tuple[tuple[str, ...], int]:
    (count,) = _COUNT.unpack_from(body, at)
    at = at + _COUNT.size
    names = list[str]()
    for _ in range(min(count, len(body))):
        name, at = read_text(body, at)
        names.append(name)
    return tuple(names), at


def _write_ranges(ranges: tuple[tuple[int, int], ...]) -> bytes:
    if len(ranges) > m.MAX_RANGES:
        raise ValueError(f"{len(ranges)} ranges exceed the limit of {m.MAX_RANGES}")
    return _COUNT.pack(len(ranges)) + b"".join(_RANGE.pack(*each) for each in ranges)


def _read_ranges(body: memoryview, at: int) -> tuple[tuple[tuple[int, int], ...], int]:
    (count,) = _COUNT.unpack_from(body, at)
    start = at + _COUNT.size
    end = at + _COUNT.size + count * _RANGE.size
    if count > m.MAX_RANGES or end > len(body):
        raise ProtocolError(f"{count} ranges are too many")
    return tuple(_RANGE.iter_unpack(body[start:end])), end


def _write_images(images: tuple[m.HeldImage, ...]) -> bytes:
    return _COUNT.pack(len(images)) + b"".join(
        _IMAGE_HEAD.pack(*_IMAGE_FIELDS(image)) + write_text(image.manifest) for image in images
    )


def _read_images(body: memoryview, at: int) -> tuple[tuple[m.HeldImage, ...], int]:
    (count,) = _COUNT.unpack_from(body, at)
    at = at + _COUNT.size
    images = list[m.HeldImage]()
    for _ in range(min(count, len(body))):
        values = dict(zip(_IMAGE_NAMES, _IMAGE_HEAD.unpack_from(body, at), strict=True))
        manifest, at = read_text(body, at + _IMAGE_HEAD.size)
        images.append(m.HeldImage(manifest=manifest, **values))
    return tuple(images), at


_TEXT: Final = Varying(write=write_text, read=read_text)
_HISTORY: Final = Varying(write=write_history, read=read_history)
_POSITION: Final = Varying(write=_write_position, read=_read_position)
_MAYBE_HISTORY: Final = Varying(write=_write_maybe_history, read=_read_maybe_history)
_REASON: Final = Varying(write=_write_reason, read=_read_reason)
_NAMES: Final = Varying(write=_write_names, read=_read_names)
_RANGES: Final = Varying(write=_write_ranges, read=_read_ranges)
_IMAGES: Final = Varying(write=_write_images, read=_read_images)


def _row(
    kind: type[Any], form: str = "", *fixed: str, data: bool = False, since: int = LOG_VERSIONS[0], **varying: Varying
) -> Layout:
    take = attrgetter(*fixed) if len(fixed) > 1 else lambda message: tuple(getattr(message, name) for name in fixed)
    packed = struct.Struct(">" + form)
    return Layout(
        kind=kind, form=packed, take=take, fixed=fixed, varying=tuple(varying.items()), data=data, since=since
    )


LAYOUTS: Final[dict[int, Layout]] = {
    1: _row(m.PreVote, "Q", "epoch", owner=_TEXT),
    2: _row(m.Prepare, "Q", "epoch", owner=_TEXT),
    3: _row(m.BeginEpoch, "QQQQQ", "epoch", "zeros", "upto", "stream", "floor", history=_HISTORY, donor=_TEXT),
    4: _row(m.Append, "QQQQQ", "epoch", "stream", "lsn", "durable", "beat", data=True),
    5: _row(m.Resign, "Q?", "epoch", "void", owner=_TEXT),
    6: _row(m.Read, "QQQ", "epoch", "start", "upto"),
    7: _row(m.Subscribe, "Q", "start", batched=_last_flag(1), paced=_last_flag(2)),
    8: _row(m.PutImage, "QQ", "size", "offset", image=_TEXT, data=True),
    9: _row(m.GetImage, image=_TEXT),
    10: _row(m.Retain, "QQQQ", "epoch", "stream", "revision", "floor", images=_NAMES),
    11: _row(m.PutBlob, "QQ", "size", "offset", blob=_TEXT, data=True),
    12: _row(m.GetBlob, "QQ", "offset", "size", blob=_TEXT),
    13: _row(m.Publish, "?", "complete", manifest=_TEXT),
    14: _row(m.ListImages, using=_TEXT, reading=_TEXT),
    15: _row(m.HotPages, pages=_TEXT),
    16: _row(m.StandbyFeedback, "Q", "xmin", instance=_TEXT),
    17: _row(m.GetRanges, blob=_TEXT, ranges=_RANGES),
    18: _row(m.BeginSpill, "Q??", "size", "spare", "for_replay", since=SPILLING, lease=_TEXT, blob=_TEXT),
    19: _row(m.PutSpill, since=SPILLING, data=True),
    20: _row(m.GetSpill, since=SPILLING, lease=_TEXT, blob=_TEXT, ranges=_RANGES),
    21: _row(m.RenewSpill, since=SPILLING, lease=_TEXT, released=_NAMES, spare=_NAMES, needed=_NAMES),
    22: _row(m.ListSpill, since=SPILLING, lease=_TEXT, after=_TEXT),
    23: _row(m.EndSpill, since=SPILLING, lease=_TEXT),
    24: _row(m.ChunkData, since=INSIGHTS, name=_TEXT, text=_TEXT),
    25: _row(m.GetChunk, since=INSIGHTS, name=_TEXT),
    26: _row(m.ListChunks, "QQ", "since", "until", since=INSIGHTS),
    29: _row(m.RequestImage, "Q", "end", since=SPILLING),
    30: _row(
        m.ImageFeedback, "Q??dQQ", "replayed", "is_full", "is_capturing", "saves_s", "imaged", "wanted", since=SPILLING
    ),
    31: _row(m.ReleaseBlobs, since=SPILLING, blobs=_NAMES),
    32: _row(m.PreVoteReply, "Q?Q", "epoch", "granted", "promised", reason=_REASON, position=_POSITION),
    33: _row(m.Promise, "Q?Q", "epoch", "granted", "promised", position=_POSITION),
    34: _row(m.EpochBegun, "QQ", "epoch", "flush"),
    35: _row(m.Ack, "QQQ?", "epoch", "flush", "beat", "feeding"),
    36: _row(m.LogData, "Q?", "lsn", "last", data=True),
    37: _row(m.Feed, "QQ", "lsn", "durable", history=_MAYBE_HISTORY, data=True),
    38: _row(m.ImageStored, image=_TEXT),
    39: _row(m.ImageData, "QQ", "size", "offset", image=_TEXT, data=True),
    40: _row(m.Refused, "QI", "promised", "generation", reason=_REASON, config=_TEXT, message=_TEXT),
    41: _row(m.SpaceLeft, "QQ", "epoch", "upto"),
    42: _row(m.BlobStored, blob=_TEXT),
    43: _row(m.BlobData, "QQ?", "size", "offset", "last", blob=_TEXT, data=True),
    44: _row(m.Published, "Q", "missing", manifest=_TEXT),
    45: _row(m.ImageList, "QQQ", "revision", "epoch", "floor", images=_IMAGES, retained=_NAMES),
    46: _row(m.SpillRenewed, "Q", "stamp", since=SPILLING),
    47: _row(m.SpillList, since=SPILLING, blobs=_NAMES),
    48: _row(m.ChunkList, "Q", "bytes_used", since=INSIGHTS, names=_NAMES),
    49: _row(m.ProtectSpill, "Q", "epoch", since=PROTECTING, lease=_TEXT, image=_TEXT),
    50: _row(m.Replayed, "QQ?", "epoch", "lsn", "has_failed", since=PROTECTING),
}
TYPES: Final[dict[type[Any], int]] = {layout.kind: number for number, layout in LAYOUTS.items()}


def fit_version(message: m.Message, agreed: int) -> tuple[m.Message, int]:
    """Adapt a message to the protocol version `agreed`. Return it with the oldest version that can represent it.

    The returned version exceeds `agreed` if the message has an epoch history that cannot be downgraded, such as that of
    an encrypted volume. The peer then rejects the frame with an error that names both versions.
    """
    since = LAYOUTS[TYPES[type(message)]].since
    match message:
        case m.BeginEpoch(history=history) | m.Feed(history=history) if history and needs_version_7(history):
            history = history if agreed >= SALTED else drop_salts(history)
            message = replace(message, history=history)
        case m.PreVoteReply(position=position) | m.Promise(position=position) if needs_version_7(position.history):
            history = position.history if agreed >= SALTED else drop_salts(position.history)
            message = replace(message, position=replace(position, history=history))
        case _:
            return message, since
    if needs_version_8(history):
        return message, CUT
    return message, SALTED if needs_version_7(history) else since


def encode_body(message: m.Message) -> tuple[int, bytes, Buffer]:
    """Return the type number, the head of the body, and the raw data that follows it, which is not copied."""
    number = TYPES[type(message)]
    layout = LAYOUTS[number]
    head = layout.form.pack(*layout.take(message))
    for name, field in layout.varying:
        head += field.write(getattr(message, name))
    data: Buffer = getattr(message, "data") if layout.data else b""  # noqa: B009 - not every message has it
    return number, head, data


def decode_body(number: int, body: memoryview) -> m.Message:
    """Parse a whole body. Raise ProtocolError if it is not laid out as its type requires."""
    layout = LAYOUTS.get(number)
    if layout is None:
        raise ProtocolError(f"unknown message type {number}")
    try:
        return _fill(layout, body)
    except (struct.error, IndexError, ValueError) as error:  # ValueError: text or enum of no known value
        raise ProtocolError(f"malformed {layout.kind.__name__}: {error}") from error


def _fill(layout: Layout, body: memoryview) -> m.Message:
    values: dict[str, Any] = dict(zip(layout.fixed, layout.form.unpack_from(body), strict=True))
    at = layout.form.size
    for name, field in layout.varying:
        values[name], at = field.read(body, at)
    if layout.data:
        values["data"] = bytes(body[at:])
    elif at != len(body):
        raise ProtocolError(f"{len(body) - at} bytes too many in {layout.kind.__name__}")
    message: m.Message = layout.kind(**values)
    return message
