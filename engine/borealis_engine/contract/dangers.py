"""Database health warnings, such as approaching wraparound or blocked sessions.

Instances report them, and the operator shows them as conditions.

See docs/design/monitoring.md#dangers.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import JsonValue

REMEDY: Final = ". Remedy: "  # precedes the last part of a condition's message


class DangerReason(StrEnum):
    """The kinds of health warnings. Each is the reason of a condition whose status is False."""

    WRAPAROUND_STOP = "WraparoundStop"
    WRAPAROUND_IMMINENT = "WraparoundImminent"
    WRAPAROUND_NEAR = "WraparoundNear"
    CONNECTIONS_EXHAUSTED = "ConnectionsExhausted"
    CONNECTIONS_NEAR_LIMIT = "ConnectionsNearLimit"
    ROLE_NEAR_LIMIT = "RoleConnectionsNearLimit"
    DATABASE_NEAR_LIMIT = "DatabaseConnectionsNearLimit"
    PAGE_TABLES_LARGE = "PageTablesLarge"
    SESSIONS_BLOCKED = "SessionsBlocked"
    STATEMENTS_TIME_OUT = "StatementsTimeOut"
    LOCK_TABLE_NEARLY_FULL = "LockTableNearlyFull"
    TEMP_FILES_LARGE = "TempFilesLarge"
    HISTORY_LIST_LONG = "HistoryListLong"
    OLD_TRANSACTION = "OldTransaction"
    SLOT_STALLED = "SlotStalled"
    SEQUENCE_NEAR_END = "SequenceNearEnd"
    METRIC_QUERY_FAILS = "MetricQueryFails"


DANGER_CONDITIONS: Final[Mapping[str, tuple[DangerReason, ...]]] = {  # the reasons of each, worst first
    "TransactionIdsSufficient": (
        DangerReason.WRAPAROUND_STOP,
        DangerReason.WRAPAROUND_IMMINENT,
        DangerReason.WRAPAROUND_NEAR,
    ),
    "ConnectionsSufficient": (
        DangerReason.CONNECTIONS_EXHAUSTED,
        DangerReason.PAGE_TABLES_LARGE,
        DangerReason.CONNECTIONS_NEAR_LIMIT,
        DangerReason.ROLE_NEAR_LIMIT,
        DangerReason.DATABASE_NEAR_LIMIT,
    ),
    "LockWaitsShort": (DangerReason.SESSIONS_BLOCKED,),
    "TimeoutsRare": (DangerReason.STATEMENTS_TIME_OUT,),
    "LockTableSufficient": (DangerReason.LOCK_TABLE_NEARLY_FULL,),
    "TempFilesSmall": (DangerReason.TEMP_FILES_LARGE,),
    "HistoryListShort": (DangerReason.HISTORY_LIST_LONG,),
    "CleanupUnblocked": (DangerReason.OLD_TRANSACTION, DangerReason.SLOT_STALLED),
    "SequencesSufficient": (DangerReason.SEQUENCE_NEAR_END,),
    "MetricQueriesSucceed": (DangerReason.METRIC_QUERY_FAILS,),
}


class CulpritKind(StrEnum):
    """The kind of object that causes a health warning."""

    SESSION = "session"
    PREPARED = "prepared_transaction"
    SLOT = "slot"
    READER = "reader"  # through hot standby feedback, which does not identify the reader
    USER = "user"  # all sessions of one user
    PROCESS = "process"  # a server or agent process, which users cannot terminate
    REPLAY = "replay"  # on a reader


@dataclass(frozen=True, slots=True, kw_only=True)
class Danger(JsonValue):
    """A health warning from an instance. The codes are plain strings, because a later release may add more."""

    reason: str  # a DangerReason
    message: str  # contains neither statement text nor a remedy
    culprit_kind: str = ""  # a CulpritKind; empty if no culprit is known
    culprit: str = ""  # the id or name that a user needs to terminate or drop the culprit
