"""The dialogue between an undo and its tracer, which reads the log and runs a private server.

Both run in one pod, from one image. The undo writes one `TraceCommand` in each line of the tracer's standard input. The
tracer answers on its standard output with frames, of which the last one is DONE or FAILURE.

See docs/design/undo.md#row-undo.
"""

import re
import struct
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from typing import Final, NamedTuple, Self

from borealis_engine.contract.formats import JsonValue
from borealis_engine.contract.transactions import STAGING, TableChange
from borealis_engine.contract.volume import parse_lsn

TRACER: Final = "borealis_engine.main.tracer"
UNDO_VIEW: Final = "undo_"  # and the 64-bit ID of the undo's transaction: the name of a record on PostgreSQL
# On MySQL, it begins the names of an undo's own databases, tables and triggers. Its DDL runs in the database so named
UNDO_STAGING: Final = f"{STAGING}undo"
NOT_EXACT: Final = "NotExact"  # the code of a JobFailed: the undo cannot be exact, and has changed nothing
FRAME_HEAD: Final = struct.Struct("=BII")  # kind, number of the transaction, size of the body
HEAP_STEP: Final = struct.Struct("=BIQQ")  # `HeapStep`, file, old and new address
LATER_STEP: Final = struct.Struct("=BIQQIQ")  # the same, and the ID of the (sub)transaction and the record's position
ITEM_BITS: Final = 16  # an address is the block, followed by these bits of the offset. 0 means none
_ID: Final = re.compile(r"[0-9]{1,10}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}:[0-9]{1,19}")


class TraceFrame(IntEnum):
    """What the body of a frame is."""

    PROGRESS = 1  # a text
    FAILURE = 2  # a `JobMessage`
    DONE = 3  # the JSON of the command's result, if it has one
    TRANSACTION = 4  # a `LoggedTransaction`
    CHANGES = 5  # of one transaction. PostgreSQL: entries of HEAP_STEP. MySQL: one binlog event


class HeapStep(IntEnum):
    """The kinds of WAL record that PostgreSQL's trace has."""

    ROW = 0  # an insertion, an update or a deletion
    DEPARTURE = 1  # the deletion of a row that an update moves to another partition
    LOCK = 2  # ACCESS EXCLUSIVE. In place of the file and the old address, it has the relation and the position
    COMMIT = 3  # only in LATER_STEP: the steps of this (sub)transaction count


class TransactionReference(NamedTuple):
    """The transactions that a user names: by a position, by a range of positions, or by an ID."""

    text: str
    first: int = 0  # both are 0 for an ID
    last: int = 0

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a reference. Raise ValueError if it is malformed."""
        if _ID.fullmatch(text.lower()):
            return cls(text.lower())
        first, dots, last = text.partition("..")
        found = cls(text, parse_lsn(first), parse_lsn(last if dots else first))
        if not 0 < found.first <= found.last:
            raise ValueError(f"{text} is an empty range")
        return found

    def matches(self, transaction: LoggedTransaction) -> bool:
        """Return whether this names a transaction. The ID of a subtransaction names the whole transaction."""
        if self.first:
            return self.first <= transaction.position <= self.last
        return self.text == transaction.id or (self.text.isdigit() and int(self.text) in transaction.children)


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionChoice(JsonValue):
    """The transactions to undo. Each text but `incident` is a `TransactionReference`."""

    incident: int = 0  # its first position; 0 for none
    through: int = 0  # the position of the incident's last transaction to take; 0 for all
    min_rows: int | None = None  # with which the search has formed the incident
    database: str = ""  # the transactions that are known to be in other databases are left out
    included: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class AlteredColumn(JsonValue):
    """A column that a clause of MySQL's ALTER TABLE names."""

    old: str  # empty if the clause adds it
    new: str  # empty if the clause drops it
    is_placed: bool = False  # by FIRST or AFTER


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedTransaction(JsonValue):
    """A committed transaction, with all that an undo needs to know before it reads the rows."""

    position: int  # see `FoundTransaction`
    end: int  # of its commit record
    committed_at: float
    id: str
    changes: tuple[TableChange, ...] = ()  # all but insertions
    written: tuple[str, ...] = ()  # the names of the databases in which it has written rows
    is_partial: bool = False  # it began before the scan
    is_undo: bool = False  # it has written a record in UNDO_SCHEMA
    defines: bool = False  # PostgreSQL: it creates or drops objects
    in_incident: bool = False  # otherwise the user has named it
    # PostgreSQL
    children: tuple[int, ...] = ()  # the committed subtransactions
    database: int = 0  # an OID
    truncated: tuple[int, ...] = ()  # the OIDs of tables
    dropped: tuple[int, ...] = ()  # of relations
    reshaped: tuple[int, ...] = ()  # of the tables that have lost a column, or were rewritten
    # MySQL
    is_statement: bool = False  # DDL, or the second phase of an XA transaction
    follows_statement: bool = False  # such a transaction lies between the previous chosen one and this one
    renamed: tuple[tuple[str, str], ...] = ()  # the old and the new names of tables
    subjects: tuple[tuple[str, str, str], ...] = ()  # what it creates or alters: a kind such as TABLE, database, name
    columns: tuple[AlteredColumn, ...] = ()  # of the table that it alters
    converts: bool = False  # that table to a character set

    @property
    def databases(self) -> set[str]:
        """The names of the databases that it is known to have changed."""
        named = (*(each.database for each in self.changes), *(database for _, database, _ in self.subjects))
        return {*self.written, *named} - {""}


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptTransactions(JsonValue):
    """Transactions that are not chosen, and that update or delete rows in the same tables as each other."""

    changes: tuple[TableChange, ...]  # some of the first one; none if they only insert rows or create objects
    first: int  # both are positions
    last: int
    count: int = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class NearbyTransactions(JsonValue):
    """Transactions that are not chosen, but make the incident's changes during it or just after it.

    Only the user knows whether one is a job's last, short batch, or an application's ordinary work.
    """

    count: int = 0
    largest: tuple[LoggedTransaction, ...] = ()  # with only those changes
    # The DDL that is not chosen either, in the databases and at the time of an incident that has dropped something
    earlier_ddl: tuple[int, ...] = ()  # the last positions before it
    later_ddl: tuple[int, ...] = ()  # the first and the last position after its beginning
    # All others that commit in its databases within NEAR_S of one of its transactions
    kept_count: int = 0
    rarest: tuple[KeptTransactions, ...] = ()


class TraceStep(StrEnum):
    """The commands of a tracer, in the order of their use."""

    # Yields the TRANSACTION frames of `choice`, oldest first, which numbers them from 0. Returns `NearbyTransactions`
    CHOOSE = "choose"
    TRACE = "trace"  # yields their CHANGES
    ADVANCE = "advance"  # replays the private server up to `position`, and returns a `PrivateServerAddress`
    # Stops the private server, and yields what transactions have done since the first chosen one (see below). It can be
    # repeated, and then yields what has been committed since the last time
    FOLLOW = "follow"


@dataclass(frozen=True, slots=True, kw_only=True)
class TraceCommand(JsonValue):
    """One command.

    On MySQL, FOLLOW yields the transactions that are not chosen and change `tables`, each with its CHANGES before its
    TRANSACTION, and all DDL. On PostgreSQL, it yields CHANGES with the entries of LATER_STEP for `files`.
    """

    step: TraceStep
    choice: TransactionChoice | None = None
    position: int = 0  # never lower than in the previous command
    tables: tuple[tuple[str, str], ...] = ()
    files: tuple[int, ...] = ()  # relfilenodes in the database of the chosen transactions


@dataclass(frozen=True, slots=True, kw_only=True)
class PrivateServerAddress(JsonValue):
    """Where the private server admits the superuser."""

    folder: str  # of its sockets
    port: int
    starts: int  # a higher number means that the server has restarted, and that its sessions are gone
