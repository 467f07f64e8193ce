"""The C structures that Python shares with the native library for searching the transaction log.

See docs/design/undo.md#log-search.
"""

import ctypes
from ctypes import POINTER, c_char_p, c_int, c_int64, c_uint8, c_uint32, c_uint64, c_void_p
from typing import Final

WALK_KEPT: Final = 32 << 20  # bytes of one record; the rest is skipped
WALK_GTID: Final = 96  # bytes that are kept of a GTID event
WALK_FEW: Final = 2  # fewer rows are never a notable share of a table
WALK_SHARE: Final = 2  # one in so many rows of a table is a notable share
WALK_BATCH: Final = 100  # rows that make a transaction a batch (sql_engine.series)
WALK_PAUSE_US: Final = 60_000_000  # a longer pause ends a series
WALK_COPIED: Final = 1024  # pages of a copied file whose rows are counted
WALK_BINLOG_XID: Final = 1  # stands for the only open transaction of a binlog
WALK_PREFIX: Final = 0x80  # marks the size of a column as that of its length prefix
# What happens to the records of a table
WALK_COUNT: Final = 0
WALK_IGNORE: Final = 1
WALK_FORWARD: Final = 2
# Why the library returns to Python
WALK_DONE: Final = 0
WALK_RECORD: Final = 1
WALK_MALFORMED: Final = 2
WALK_NO_MEMORY: Final = 3
LIMITS: Final = {name: value for name, value in dict(globals()).items() if name.startswith("WALK")}


class WalkTable(ctypes.Structure):
    """`walk_table`: the row counts of one MySQL table or PostgreSQL relation file, during a search of the log.

    Python allocates the structure, and the C library keeps a pointer to it.
    """

    __slots__ = ()
    _fields_ = (
        ("rows", c_int64),  # committed ones; without those of the page image unless `is_measured`
        ("changed", c_int64),  # the library's sum over one transaction; otherwise 0
        ("series_us", c_int64),  # the last commit of a series of small deletions, or 0 if the library may count none
        ("series_at", c_uint64),  # the position of that commit
        ("series_transactions", c_int64),  # since Python has last collected them
        ("series_deleted", c_int64),
        ("mode", c_uint8),
        ("is_measured", c_uint8),
    )


class WalkTally(ctypes.Structure):
    """`walk_tally`: the rows that one transaction has changed in one table."""

    __slots__ = ()
    _fields_ = (("key", c_uint64), ("added", c_int64), ("deleted", c_int64), ("updated", c_int64))


class WalkState(ctypes.Structure):
    """`walk_state`: the parameters and position of a native log scan, and the last record that it passed to Python."""

    __slots__ = ()
    _fields_ = (
        ("many", c_int64),  # the commit of so many updated or deleted rows is forwarded (0: of any rows),
        ("wants_shares", c_uint8),  # and with this, that of a notable share of a table,
        ("horizon", c_uint32),  # and in WAL, that of an older transaction ID
        ("segment", c_uint64),  # bytes of a WAL segment
        ("at", c_uint64),
        ("committed_us", c_int64),  # of the last commit, by the engine's own epoch
        ("start", c_uint64),  # of the record; in a binlog, of its transaction
        ("record", c_void_p),
        ("size", c_uint64),
        ("key", c_uint64),  # binlog: the digest of a table map
        ("is_last", c_uint8),  # binlog: the event ends its transaction
        ("gtid", c_uint8 * WALK_GTID),
    )


STRUCTURES: Final[dict[str, type[ctypes.Structure]]] = {
    "walk_table": WalkTable,
    "walk_tally": WalkTally,
    "walk_state": WalkState,
}
SIGNATURES: Final = {
    "walker_new": (c_void_p, POINTER(WalkState)),
    "walker_free": (None, c_void_p),
    "walker_add": (c_int, c_void_p, c_uint64, POINTER(WalkTable), c_char_p, c_uint32),
    "walker_forget": (None, c_void_p, c_uint64),
    "walker_take": (c_int, c_void_p, c_uint32, POINTER(WalkTally)),
    "walk_wal": (c_int, c_void_p, c_char_p, c_uint64, c_uint64),
    "walk_binlog": (c_int, c_void_p, c_char_p, c_uint64, c_uint64),
}
