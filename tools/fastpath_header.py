"""Prints `layout.h`: what the native library in C has to know and Python has defined.

Structures and their limits come from `volume.fastpath.layout`, every other constant from the module of Python
that owns it. `fastpath/build` runs this wherever the library is compiled, with only the standard library at hand.
"""

import ctypes
import re
import struct
import sys
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from pathlib import Path
from unittest.mock import MagicMock

type Constant = int | float | bytes


def constants() -> Mapping[str, Constant]:
    """Return what C shares with the modules in Python whose work it does."""
    from borealis_engine.contract.volume import WRITE_QUORUM, Lsn
    from borealis_engine.engines.mysql.formats import binlog
    from borealis_engine.engines.mysql.formats import records as mysql_records
    from borealis_engine.engines.postgres.formats import pgwire, wal
    from borealis_engine.storage.disk import frames as journal
    from borealis_engine.storage.disk import index, records
    from borealis_engine.volume.client.log import group_commit, sparing
    from borealis_engine.volume.core.leading import leader
    from borealis_engine.volume.core.messages import MAX_RANGES, BlobData, Feed, GetRanges
    from borealis_engine.volume.proto import bodies, frames, pages, tree_nodes

    nowhere = Lsn(0)
    feed, feed_head, _ = bodies.encode_body(Feed(lsn=nowhere, durable=nowhere, data=b"", history=None))
    return {
        # Frames of the log protocol: where their parts are.
        "FRAME_MAGIC": frames.MAGIC,
        "FRAME_VERSION": frames.VERSION,
        **_places("FRAME", frames._HEADER, ("", "AT_VERSION", "TYPE", "", "GENERATION", "SENDER", "RECIPIENT", "SIZE")),
        "FRAME_CRC": frames._HEADER.size,
        "FRAME_HEAD": frames.HEADER_SIZE,
        **_message("APPEND", frames.APPEND, frames.HEADER_SIZE),
        **_message("ACK", frames.ACK, frames.HEADER_SIZE),
        **_message("FEED", feed, frames.HEADER_SIZE),
        "FEED_DATA": frames.HEADER_SIZE + len(feed_head),  # without a history: the byte at FEED_HEAD is 0 then
        # Page reads: ranges.c and page_fetch.c.
        "GET_RANGES": bodies.TYPES[GetRanges],
        **_message("BLOB_DATA", bodies.TYPES[BlobData], frames.HEADER_SIZE),
        "MAX_RANGES": MAX_RANGES,
        "RANGE_SIZE": bodies._RANGE.size,
        "FRAME_PIECE": frames.PIECE,
        "IMAGE_PAGE": pages.PAGE,
        "CHUNK_PAGES": pages.CHUNK_PAGES,
        "SEAL_NONCE": pages.NONCE_BYTES,
        "SEAL_OVERHEAD": pages.OVERHEAD,
        # The records of extents: page_index.c.
        "SECTION_EXTENTS": tree_nodes.SECTION_EXTENTS,
        **_places("TREE_PIECE", tree_nodes._PIECE, ("BLOB", "OFFSET", "SIZE", "", "KEY_ID", "SALT")),
        "TREE_PIECE_HEAD": tree_nodes._PIECE.size,
        **_places("TREE_LAYER", tree_nodes._LAYER, ("CRC", "CHUNK_PAGES", "FIRST", "LENGTH")),
        "TREE_LAYER_HEAD": tree_nodes._LAYER.size,
        # Frames of the journal.
        **_places("JOURNAL", journal.FRAME, ("NONCE", "CRC", "LENGTH", "KIND", "FLAGS", "", "BATCH", "LSN")),
        "JOURNAL_HEAD": journal.FRAME.size,
        "JOURNAL_CRC_FROM": journal.CRC_FROM,
        "JOURNAL_LAST": journal.LAST,
        "JOURNAL_PIECE": records.PIECE,
        "POINT_EVERY": index.POINT_EVERY,
        # What a leader may do, and when log leaves.
        "WRITE_QUORUM": WRITE_QUORUM,
        "IN_FLIGHT": leader.IN_FLIGHT,
        "APPEND_PIECE": leader.PIECE,
        "ANNOUNCE_S": leader.ANNOUNCE_S,
        "ENOUGH": group_commit.ENOUGH,
        "SINGLES": group_commit.SINGLES,
        "HOLD_GROUPS": group_commit.HOLD_GROUPS,
        "FADE": group_commit.FADE,
        "LONE_FADE": group_commit.LONE_FADE,
        "HOLD_S": group_commit.HOLD_S,
        "SHARE": group_commit.SHARE,
        **{name: getattr(sparing, name) for name in ("SPARE_S", "OVERDUE_GROUPS", "OVERDUE_S")},
        # PostgreSQL's walsender: postgres/fastpath/source_postgres.c.
        "XLOG_DATA_HEAD": len(pgwire.render_xlog_data(nowhere, nowhere, b"", 0)),  # and the WAL follows
        "KEEPALIVE_SIZE": len(pgwire.render_keepalive(nowhere, 0, reply=False)),
        "STATUS_SIZE": len(pgwire.render_status(nowhere, nowhere, nowhere, 0)),
        "POSTGRES_EPOCH_S": pgwire.POSTGRES_EPOCH_S,
        # PostgreSQL's WAL, as a replica gets it: postgres/fastpath/replica_postgres.c.
        **{f"WAL_{name}": getattr(wal, name) for name in ("PAGE", "SHORT_HEADER", "LONG_HEADER", "RECORD_HEADER")},
        **{
            f"WAL_{name}": getattr(wal, name) for name in ("FIRST_IS_CONTRECORD", "RM_XLOG", "XLOG_SWITCH", "INFO_MASK")
        },
        **_places("WAL_PAGE", wal._PAGE_HEADER, ("", "INFO", "", "ADDRESS", "REMAINING")),
        # MySQL's binlog, and its records in the log: mysql/fastpath/source_mysql.c.
        "GTID_EVENT": binlog.GTID,
        "GTID_BYTES": binlog.GTID_BYTES,
        "RECORDS_PAGE": mysql_records.PAGE,
        "RECORDS_PAGE_MARK": mysql_records.PAGE_MARK,
        "RECORDS_TRANSACTION": int(mysql_records.Kind.TRANSACTION),
    }


def _message(prefix: str, number: int, head: int) -> Mapping[str, int]:
    """Return a message's type, the places of its fixed fields in a frame, and where they end."""
    from borealis_engine.volume.proto.bodies import LAYOUTS

    layout = LAYOUTS[number]
    places = _places(prefix, layout.form, [name.upper() for name in layout.fixed])
    return {
        prefix: number,
        **{name: head + at for name, at in places.items()},
        f"{prefix}_HEAD": head + layout.form.size,
    }


def _places(prefix: str, form: struct.Struct, names: Sequence[str]) -> Mapping[str, int]:
    """Return where the fields of a packed format are, by name; the nameless ones are left out."""
    order = form.format[0]
    codes = re.findall(r"\d*[a-zA-Z?]", form.format)
    offsets = [struct.calcsize(order + "".join(codes[:number])) for number in range(len(codes))]
    return {f"{prefix}_{name}": at for name, at in zip(names, offsets, strict=True) if name}


def render() -> str:
    """Return the header."""
    text = "\n".join(_lines())
    built_from = sha256(text.encode()).hexdigest()[:16]
    return f'{text}\n#define BUILT_FROM "{built_from}"\n\n#endif\n'


def _lines() -> Iterator[str]:
    from borealis_engine.volume.fastpath.layout import LIMITS, STRUCTURES, digest, fields

    yield "/* Made by tools/fastpath_header.py: change the modules that it reads. */"
    yield "#ifndef BOREALIS_LAYOUT_H\n#define BOREALIS_LAYOUT_H\n\n#include <stddef.h>\n#include <stdint.h>\n"
    for name, value in {**LIMITS, **constants()}.items():
        yield f"#define {name} {_render(value)}"
    for name, structure in STRUCTURES.items():
        yield "\ntypedef struct {"
        for field, kind, length, _ in fields(structure):
            yield f"  {kind} {field}{f'[{length}]' if length else ''};"
        yield f"}} {name};"
        yield f'_Static_assert(sizeof({name}) == {ctypes.sizeof(structure)}, "{name}");'
        for field, _, _, offset in fields(structure):
            yield f'_Static_assert(offsetof({name}, {field}) == {offset}, "{name}.{field}");'
    yield f'\n#define LAYOUT "{digest().decode()}"'


def _render(value: Constant) -> str:
    return f'"{value.decode()}"' if isinstance(value, bytes) else f"({value!r})"


if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parent.parent / "engine"))
    for library in (
        "cattrs",
        "cattrs.gen",
        "crc32c",
        "zstandard",
    ):  # not there when a wheel is built, and not needed for constants
        sys.modules.setdefault(library, MagicMock())
    sys.stdout.write(render())
