"""Encodes the epoch history for frames of the log protocol, and for the JSON of journals and backups.

Protocol version 6 has no fields for an epoch's salt, timeline or key ID, so a history loses its salts when it passes
through a release that speaks only that version. Without its salts, encrypted log could never be decrypted again.

Invariant: a history that is encrypted, or that has explicit timelines, is always encoded in a form that those releases
reject (`suits_version_6`). Likewise, a history with pruned epochs is always encoded in a form that releases before
protocol version 8 reject.
"""

import struct
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any, Final

from borealis_engine.contract.formats import REQUIRED, parse_value, render_value
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.messages import BacktrackMark, EpochStart, History
from borealis_engine.volume.proto.errors import ProtocolError
from borealis_engine.volume.proto.text import read_text, write_text

MAX_HISTORY: Final = 100_000  # entries; a frame that claims more is corrupt
STORED_FIELDS: Final = ("salts", "entries")  # that `render_stored_history` may add to an object
_COUNT: Final = struct.Struct(">I")
_ENTRY: Final = struct.Struct(">QQ")  # epoch and start
_SALTED_ENTRY: Final = struct.Struct(">QQQ?16s?8s")  # then timeline; salt and id of the key, each after "there is one"
_MARK: Final = struct.Struct(">Id")  # index of the entry, and time of its backtrack
_GAP: Final = struct.Struct(">IQ")  # index of the entry, and its `gap_from`
# Flags in the count of a history. A release that does not know one refuses the history rather than drop something.
_MARKED: Final = 1 << 31  # marks of backtracks follow the entries
_SALTED: Final = 1 << 30  # the entries have the form of version 7
_CUT: Final = 1 << 29  # gaps follow the marks


def suits_version_6(history: History) -> bool:
    """Return whether an epoch history can safely use protocol version 6, which omits salts, timelines and key IDs."""
    return not any(entry.key_id or entry.timeline != entry.epoch or entry.gap_from for entry in history)


def needs_version_7(history: History) -> bool:
    """Return whether `write_history` needs version 7 of the protocol for this history."""
    return any(entry.salt for entry in history) or not suits_version_6(history)


def needs_version_8(history: History) -> bool:
    """Return whether old epochs were pruned from the history, which only protocol version 8 and later can encode."""
    return any(entry.gap_from for entry in history)


def drop_salts(history: History) -> History:
    """Remove the salts from an epoch history, for a peer on protocol version 6, which has no field for them.

    A history that version 6 cannot represent, such as that of an encrypted volume, is returned unchanged.
    """
    return tuple(replace(entry, salt="") for entry in history) if suits_version_6(history) else history


def write_history(history: History) -> bytes:
    """Return the history as a field of a frame. Raise ValueError if it is too long."""
    if len(history) > MAX_HISTORY:
        raise ValueError(f"a history of {len(history)} epochs exceeds the limit of {MAX_HISTORY}")
    salted = needs_version_7(history)
    entries = [_write_salted(each) if salted else _ENTRY.pack(each.epoch, each.start) for each in history]
    marks = [
        _MARK.pack(index, entry.backtrack.at) + write_text(entry.backtrack.name)
        for index, entry in enumerate(history)
        if entry.backtrack is not None
    ]
    gaps = [_GAP.pack(index, entry.gap_from) for index, entry in enumerate(history) if entry.gap_from]
    count = _COUNT.pack(len(history) | (_MARKED if marks else 0) | (_SALTED if salted else 0) | (_CUT if gaps else 0))
    head = write_text(history[0].image if history else "") + count
    tables = [_COUNT.pack(len(rows)) + b"".join(rows) for rows in (marks, gaps) if rows]
    return b"".join([head, *entries, *tables])


def read_history(body: memoryview, at: int) -> tuple[History, int]:
    """Parse the output of `write_history` at an offset. Return the history and the offset after it."""
    image, at = read_text(body, at)
    (flagged,) = _COUNT.unpack_from(body, at)
    count = flagged & ~(_MARKED | _SALTED | _CUT)
    salted = bool(flagged & _SALTED)
    at = at + _COUNT.size
    if count > MAX_HISTORY:
        raise ProtocolError(f"a history of {count} leaderships")
    end = at + count * (_SALTED_ENTRY if salted else _ENTRY).size
    if end > len(body):
        raise ProtocolError("a history runs beyond its frame")
    history = _parse_entries(bytes(body[at:end]), image, salted=salted)
    if flagged & _MARKED:
        history, end = _read_marks(history, body, end)
    return _read_gaps(history, body, end) if flagged & _CUT else (history, end)


def render_stored_history(history: History, name: str, render: Callable[[History], object]) -> dict[str, Any]:
    """Return the fields with which an epoch history is stored in a JSON object.

    `render` produces the legacy field `name`, which earlier releases read. That field is omitted if those releases
    would misinterpret the history, so that they reject the object instead.
    """
    if not suits_version_6(history):
        return {"entries": [_render_entry(entry) for entry in history]}
    salts = [entry.salt for entry in history]
    return {name: render(history), **({"salts": salts} if any(salts) else {})}


def parse_stored_history(raw: Mapping[str, Any], name: str, parse: Callable[[Any], History]) -> History:
    """Parse an epoch history from the JSON fields that `render_stored_history` wrote.

    `parse` reads the legacy field `name`. Raise KeyError, TypeError or ValueError (such as FormatTooNew) if the fields
    cannot be parsed.
    """
    if "entries" in raw:
        return tuple(parse_value(EpochStart, each) for each in raw["entries"])
    history = parse(raw[name])
    if "salts" not in raw:
        return history
    return tuple(replace(entry, salt=salt) for entry, salt in zip(history, raw["salts"], strict=True))


def _render_entry(entry: EpochStart) -> dict[str, Any]:
    """Return the JSON object of an epoch entry. This avoids `render_value`, which would copy each field."""
    raw: dict[str, Any] = {
        "epoch": entry.epoch,
        "start": entry.start,
        "image": entry.image,
        "backtrack": entry.backtrack and render_value(entry.backtrack),
        "timeline": entry.timeline,
        "salt": entry.salt,
        "key_id": entry.key_id,
    }
    if entry.gap_from:
        raw |= {"gap_from": entry.gap_from, REQUIRED: ["gap_from"]}
    return raw


def _write_salted(entry: EpochStart) -> bytes:
    salt = bytes.fromhex(entry.salt)
    key_id = bytes.fromhex(entry.key_id)
    return _SALTED_ENTRY.pack(entry.epoch, entry.start, entry.timeline, bool(salt), salt, bool(key_id), key_id)


@lru_cache(maxsize=4)
def _parse_entries(raw: bytes, image: str, *, salted: bool) -> History:
    """Parse the entries of a history. The result is cached, because in an election all members report the same one."""
    if not salted:
        return tuple(
            EpochStart(epoch=Epoch(epoch), start=Lsn(start), image="" if i else image)
            for i, (epoch, start) in enumerate(_ENTRY.iter_unpack(raw))
        )
    return tuple(
        EpochStart(
            epoch=Epoch(epoch),
            start=Lsn(start),
            image="" if i else image,
            timeline=timeline,
            salt=salt.hex() if has_salt else "",
            key_id=key_id.hex() if has_key else "",
        )
        for i, (epoch, start, timeline, has_salt, salt, has_key, key_id) in enumerate(_SALTED_ENTRY.iter_unpack(raw))
    )


def _read_marks(history: History, body: memoryview, at: int) -> tuple[History, int]:
    entries = list(history)
    (count,) = _COUNT.unpack_from(body, at)
    at = at + _COUNT.size
    for _ in range(count):
        index, time = _MARK.unpack_from(body, at)
        name, at = read_text(body, at + _MARK.size)
        if not 0 < index < len(entries):
            raise ProtocolError("a backtrack of no epoch")
        entries[index] = replace(entries[index], backtrack=BacktrackMark(name=name, at=time))
    return tuple(entries), at


def _read_gaps(history: History, body: memoryview, at: int) -> tuple[History, int]:
    entries = list(history)
    (count,) = _COUNT.unpack_from(body, at)
    at += _COUNT.size
    for _ in range(count):
        index, start = _GAP.unpack_from(body, at)
        at += _GAP.size
        if index >= len(entries):
            raise ProtocolError("a gap behind no epoch")
        entries[index] = replace(entries[index], gap_from=start)
    return tuple(entries), at
