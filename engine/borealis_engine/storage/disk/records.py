"""Serializes journal records as frames. Transaction log is stored as raw bytes, and the few other records as JSON.

Each journal file begins with a STATE frame, a copy of the node's state, so it can be read without the earlier files.
"""

import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from typing import Any, Final, assert_never

from borealis_engine.contract.formats import FormatTooNew, add_unknown
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.storage.disk.disk import Buffer
from borealis_engine.storage.disk.errors import DiskCorrupt, DiskForeign, check_fields
from borealis_engine.storage.disk.frames import Frame, render_frame
from borealis_engine.volume.core.journal import (
    Committed,
    DurableState,
    Entered,
    Logged,
    Promised,
    Record,
    Resigned,
    Trimmed,
    Withdrawn,
)
from borealis_engine.volume.core.messages import BacktrackMark, EpochStart, History
from borealis_engine.volume.proto.history import STORED_FIELDS, parse_stored_history, render_stored_history

STATE: Final = 1
PROMISED: Final = 2
RESIGNED: Final = 3
ENTERED: Final = 4
LOGGED: Final = 5
COMMITTED: Final = 6
WITHDRAWN: Final = 7
TRIMMED: Final = 8
PIECE: Final = 1 << 20  # bytes of log in one frame at most
_FIELDS: Final = {  # that this release knows, by the kind of the frame
    STATE: (
        "promised",
        "owner",
        "resigned",
        "history",
        "flush",
        "committedEpoch",
        "committed",
        "floor",
        *STORED_FIELDS,
    ),
    PROMISED: ("epoch", "owner"),
    RESIGNED: ("epoch",),
    ENTERED: ("history", "end", "anew", *STORED_FIELDS),
    COMMITTED: ("epoch", "lsn"),
    WITHDRAWN: ("epoch", "promised", "owner", "resigned"),
    TRIMMED: ("floor",),
}

type Part = tuple[int, int, Buffer]  # kind, LSN and payload of one frame


def render_batch(nonce: bytes, batch: int, parts: Sequence[Part]) -> list[Buffer]:
    """Serialize `parts` as the frames of one journal write, whose sequence number is `batch`, without copying log data.

    `nonce` is the journal file's random marker, with which each frame begins.
    """
    buffers: list[Buffer] = []
    for number, (kind, lsn, payload) in enumerate(parts, 1):
        last = number == len(parts)
        buffers += render_frame(nonce, kind=kind, last=last, batch=batch, lsn=lsn, payload=payload)
    return buffers


def render_state(nonce: bytes, batch: int, state: DurableState) -> list[Buffer]:
    """Serialize the node's state as the first entry of a journal file, so that the file can be read on its own."""
    payload = dump_state(state).encode()
    return list(render_frame(nonce, kind=STATE, last=True, batch=batch, lsn=state.flush, payload=payload))


def dump_state(state: DurableState) -> str:
    """Serialize a storage node's durable state (promised epoch, history and log positions) as a line of JSON."""
    raw: dict[str, object] = {
        "promised": state.promised,
        "owner": state.owner,
        "resigned": state.resigned,
        **_history_out(state.history),
        "flush": state.flush,
        "committedEpoch": state.committed_epoch,
        "committed": state.committed,
        "floor": state.floor,
    }
    return _dump(add_unknown(raw, state.unknown)).decode()


def load_state(text: str | bytes) -> DurableState:
    """Parse a storage node's durable state from JSON. Raise KeyError, TypeError or ValueError if it is malformed."""
    raw = json.loads(text)
    return DurableState(
        unknown=check_fields("the state of the journal", raw, _FIELDS[STATE]),
        promised=Epoch(raw["promised"]),
        owner=raw["owner"],
        resigned=raw["resigned"],
        history=_history_in(raw),
        flush=Lsn(raw["flush"]),
        committed_epoch=Epoch(raw["committedEpoch"]),
        committed=Lsn(raw["committed"]),
        floor=Lsn(raw.get("floor", 0)),  # release 0.1 had none
    )


def parse_record(frame: Frame) -> Record:
    """Parse a frame of any kind but STATE. Raise DiskCorrupt for an unreadable one.

    Raise DiskForeign for a kind or a required field that only a later release knows.
    """
    if frame.kind == LOGGED:
        return Logged(lsn=frame.lsn, data=bytes(frame.payload))
    what = f"record of kind {frame.kind} at {frame.offset}"
    if frame.kind > max(_FIELDS):
        raise DiskForeign(f"{what}: a later release wrote it: upgrade Borealis to that release")
    try:
        raw = json.loads(bytes(frame.payload))
        check_fields(what, raw, _FIELDS[frame.kind])
        return _record(frame.kind, raw)
    except (KeyError, TypeError, ValueError) as error:
        raise DiskCorrupt(f"unreadable {what}: {error!r}") from error


def parse_state(frame: Frame) -> DurableState:
    """Parse a STATE frame. Raise DiskCorrupt for any other frame."""
    if frame.kind != STATE:
        raise DiskCorrupt(f"a journal file begins with a record of kind {frame.kind}")
    try:
        return load_state(bytes(frame.payload))
    except (KeyError, TypeError, ValueError) as error:
        raise DiskCorrupt(f"unreadable state at {frame.offset}: {error!r}") from error


def parts(record: Record) -> Iterator[Part]:
    """Yield (kind, LSN, payload) for each journal frame of a record. Long log data is split over several frames."""
    match record:
        case Logged(lsn=lsn, data=data) if len(data) <= PIECE:
            yield LOGGED, lsn, data
        case Logged(lsn=lsn, data=data):
            view = memoryview(data)
            for at in range(0, len(data), PIECE):
                yield LOGGED, lsn + at, view[at : at + PIECE]
        case Committed(epoch=epoch, lsn=lsn):
            yield COMMITTED, lsn, _dump({"epoch": epoch, "lsn": lsn})
        case Promised(epoch=epoch, owner=owner):
            yield PROMISED, 0, _dump({"epoch": epoch, "owner": owner})
        case Resigned(epoch=epoch):
            yield RESIGNED, 0, _dump({"epoch": epoch})
        case Withdrawn(epoch=epoch, promised=promised, owner=owner, resigned=resigned):
            payload: dict[str, object] = {"epoch": epoch, "promised": promised, "owner": owner, "resigned": resigned}
            yield WITHDRAWN, 0, _dump(payload)
        case Entered(history=history, end=end, anew=anew):
            raw: dict[str, object] = {**_history_out(history), "end": end}
            yield ENTERED, end, _dump({**raw, "anew": True} if anew else raw)
        case Trimmed(floor=floor):
            yield TRIMMED, floor, _dump({"floor": floor})
        case _:
            assert_never(record)


def _record(kind: int, raw: dict[str, Any]) -> Record:
    match kind:
        case 2:
            return Promised(epoch=Epoch(raw["epoch"]), owner=str(raw["owner"]))
        case 3:
            return Resigned(epoch=Epoch(raw["epoch"]))
        case 4:
            return Entered(history=_history_in(raw), end=Lsn(raw["end"]), anew=bool(raw.get("anew")))
        case 7:
            return Withdrawn(
                epoch=Epoch(raw["epoch"]),
                promised=Epoch(raw["promised"]),
                owner=str(raw["owner"]),
                resigned=bool(raw["resigned"]),
            )
        case 6:
            return Committed(epoch=Epoch(raw["epoch"]), lsn=Lsn(raw["lsn"]))
        case 8:
            return Trimmed(floor=Lsn(raw["floor"]))
    raise ValueError(f"unknown kind {kind}")


def _dump(raw: dict[str, object]) -> bytes:
    return json.dumps(raw, separators=(",", ":")).encode()


def _history_out(history: History) -> dict[str, object]:
    return render_stored_history(history, "history", _rows_out)


def _history_in(raw: dict[str, Any]) -> History:
    try:
        return parse_stored_history(raw, "history", _rows_in)
    except FormatTooNew as error:
        raise DiskForeign(f"an epoch in the journal: {error}") from error


def _rows_out(history: History) -> list[list[object]]:
    return [
        [each.epoch, each.start, each.image, *([asdict(each.backtrack)] if each.backtrack else ())] for each in history
    ]


def _rows_in(raw: list[list[Any]]) -> History:
    return tuple(
        EpochStart(epoch=Epoch(e), start=Lsn(s), image=str(i), backtrack=_mark_in(mark[0]) if mark else None)
        for e, s, i, *mark in raw
    )


def _mark_in(raw: dict[str, Any]) -> BacktrackMark:
    check_fields("a backtrack in the journal", raw, ("name", "at"))
    return BacktrackMark(name=raw["name"], at=raw["at"])
