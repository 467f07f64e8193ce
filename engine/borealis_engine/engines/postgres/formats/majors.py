"""What differs between PostgreSQL's major versions. docs/develop/add-a-major-version.md says how to add one.

Borealis's C library that is preloaded into PostgreSQL needs no list of these differences: it recognizes a version by
the symbols that the server exports.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class MajorLayout:
    """The constants of one major version's binary formats. Sizes and offsets are in bytes."""

    wal_magic: int  # XLOG_PAGE_MAGIC (access/xlog_internal.h)
    checkpoint_size: int  # of CheckPoint (catalog/pg_control.h)
    next_xid_at: int  # in pg_control
    limits_at: int  # of MaxConnections in pg_control
    stats_item_size: int  # of xl_xact_stats_item (access/xact.h)
    dead_tuples_word: int  # in PgStat_StatTabEntry (pgstat.h)
    multixact_offset_size: int  # of MultiXactOffset; pg_upgrade rewrites pg_multixact if it changes
    lock_factor: int  # by which max_locks_per_transaction must exceed that of 15 for as many locks


_15: Final = MajorLayout(
    wal_magic=0xD110,
    checkpoint_size=88,
    next_xid_at=64,
    limits_at=180,
    stats_item_size=12,
    dead_tuples_word=8,
    multixact_offset_size=4,
    lock_factor=1,
)
_16: Final = replace(_15, wal_magic=0xD113, dead_tuples_word=10)
_17: Final = replace(_16, wal_magic=0xD116)
_18: Final = replace(_17, wal_magic=0xD118, stats_item_size=16)
_19: Final = replace(
    _18, wal_magic=0xD122, checkpoint_size=96, next_xid_at=72, limits_at=188, multixact_offset_size=8, lock_factor=2
)
LAYOUTS: Final[Mapping[int, MajorLayout]] = {15: _15, 16: _16, 17: _17, 18: _18, 19: _19}
# By the hundreds of PG_CONTROL_VERSION, which are the last major version that has changed pg_control
CONTROL_LAYOUTS: Final[Mapping[int, MajorLayout]] = {13: _15, **LAYOUTS}

# The first major version with a feature
SET_SINCE: Final = 16  # initdb takes parameters
RESERVED_SINCE: Final = 16  # reserved_connections
OPTIONS_SINCE: Final = 16  # a membership has the options INHERIT and SET
GUARDED_SINCE: Final = 16  # CREATEROLE needs ADMIN OPTION to grant a role
SCRAM_ITERATIONS_SINCE: Final = 16
TRANSACTION_TIMEOUT_SINCE: Final = 17
ALTER_SYSTEM_SINCE: Final = 17  # allow_alter_system
LOGIN_TRIGGERS_SINCE: Final = 17  # and event_triggers, which turns them off
SUBSCRIPTIONS_SINCE: Final = 17  # pg_upgrade keeps their state, if this is the old version
ORIGINS_SINCE: Final = 18  # max_active_replication_origins
IO_METHOD_SINCE: Final = 18
WORKER_SLOTS_SINCE: Final = 18  # autovacuum_worker_slots
CARRIED_SINCE: Final = 18  # pg_upgrade keeps the planner's statistics
ALL_FROZEN_SINCE: Final = 18  # pg_class has relallfrozen
LONG_MEMBER_NAMES_SINCE: Final = 19  # the files in pg_multixact/members have 15 digits
