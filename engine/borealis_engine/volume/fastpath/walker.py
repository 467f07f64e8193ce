"""Counts the rows that open transactions change, during a search of the log.

The Python scanner can handle every log record. For speed, the C library handles the frequent ones: row changes in known
tables, and the ends of transactions that changed few rows. It forwards other records to Python. Invariant: once the
library has forwarded any record of a transaction, it also forwards that transaction's end.
"""

import ctypes
import weakref
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from borealis_engine.contract.volume import format_lsn
from borealis_engine.volume import fastpath
from borealis_engine.volume.fastpath.walk_layout import (
    WALK_MALFORMED,
    WALK_NO_MEMORY,
    WALK_RECORD,
    WalkState,
    WalkTable,
    WalkTally,
)


@dataclass(slots=True, kw_only=True)
class RowTally:
    """The rows that a transaction has changed in one table."""

    added: int = 0  # by which the table has grown; negative if it has shrunk
    deleted: int = 0
    updated: int = 0

    def include(self, other: RowTally | WalkTally) -> None:
        """Add the row counts of `other` to this tally."""
        self.added += other.added
        self.deleted += other.deleted
        self.updated += other.updated


class Walker:
    """Tracks the tables, and the rows changed by open transactions, during one scan of the transaction log.

    Each table is identified by a nonzero integer key, which the code for the SQL engine chooses.
    """

    def __init__(self, state: WalkState) -> None:
        self.state = state
        self.tables: dict[int, WalkTable] = {}  # the library points to them; only the methods add and remove
        self._tallies = defaultdict[int, defaultdict[int, RowTally]](lambda: defaultdict(RowTally))
        self._library = fastpath.library()
        if self._library is not None:
            self._native = self._library.walker_new(state)
            if not self._native:
                raise MemoryError
            weakref.finalize(self, self._library.walker_free, self._native)  # a thread may outlive its search

    @property
    def is_native(self) -> bool:
        """Whether the native library is loaded, which `walk` requires."""
        return self._library is not None

    def walk(self, function: str, data: bytes) -> Iterator[bytes]:
        """Scan the next log bytes with the C function `function`, and yield the records that Python must handle.

        While a record is being yielded, the attribute `state` describes it.
        """
        state = self.state
        start = state.at
        run = getattr(self._library, function)
        while (outcome := run(self._native, data, start, start + len(data))) == WALK_RECORD:
            yield ctypes.string_at(state.record, state.size)
        if outcome == WALK_NO_MEMORY:
            raise MemoryError
        if outcome == WALK_MALFORMED:
            raise ValueError(f"the record at {format_lsn(state.start)} is malformed")

    def add_table(self, key: int, table: WalkTable, columns: bytes = b"") -> None:
        """Register a database table under `key`, so that the log scan counts its row changes. Replace any old entry.

        For a binlog, `columns` has the size of each column (see `known_table` in walker.h).
        """
        if self._library is not None and not self._library.walker_add(self._native, key, table, columns, len(columns)):
            raise MemoryError
        self.tables[key] = table

    def forget_table(self, key: int) -> None:
        """Remove a table, if it is known."""
        if self._library is not None:
            self._library.walker_forget(self._native, key)
        self.tables.pop(key, None)

    def count_rows(self, xid: int, key: int, rows: RowTally) -> None:
        """Add row changes that Python decoded, rather than the C library, to transaction `xid` and table `key`."""
        self._tallies[xid][key].include(rows)

    def take_tallies(self, xids: Iterable[int]) -> dict[int, RowTally]:
        """Remove the row counts of a transaction and its subtransactions, and return their totals by table key.

        Tables that were not registered with `add_table` are omitted.
        """
        sums = defaultdict[int, RowTally](RowTally)
        counted = WalkTally()
        for xid in xids:
            for key, rows in self._tallies.pop(xid, {}).items():
                sums[key].include(rows)
            while self._library is not None and self._library.walker_take(self._native, xid, counted):
                sums[counted.key].include(counted)
        return {key: rows for key, rows in sums.items() if key in self.tables}
