"""Reads and ends the sessions and prepared transactions of one PostgreSQL."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final

from borealis_engine.contract.monitoring import MONITOR_ROLE
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.proxy import PROXY_ROLE

from borealis_manage.operations.sessions.values import (
    ACTIVE,
    IDLE,
    IDLE_IN_TRANSACTION,
    LONGEST_STATEMENT,
    ClientSession,
    PreparedTransaction,
)
from borealis_manage.operations.sql.session import SqlSession

OWN_ROLES: Final = (SUPERUSER, PROXY_ROLE, MONITOR_ROLE)
# Users may have set other values for the master user or the database
_SETTINGS: Final = """
    set statement_timeout = '20s'; set role none; set search_path = pg_catalog; set standard_conforming_strings = on;
    set default_transaction_read_only = off
"""
# Each query text is in its own database's encoding, so no string function may be applied to it
_SESSIONS: Final = """
    select pid, usename, datname, host(client_addr) as client, application_name, backend_type, query,
        case wait_event when 'SyncRep' then 'active' else state end as state, -- a local commit waits as idle
        wait_event_type || ':' || wait_event as wait, extract(epoch from backend_start)::text as token,
        greatest(extract(epoch from now() - state_change), 0)::float8 as state_s,
        abs(extract(epoch from now() - xact_start))::float8 as transaction_s,
        to_json(case when wait_event_type = 'Lock' then pg_blocking_pids(pid) else '{}' end) as blockers
    from pg_stat_activity where pid <> pg_backend_pid() and backend_type is distinct from 'parallel worker'
"""
_PREPARED: Final = """
    select gid, owner, database, extract(epoch from now() - prepared)::float8 as age_s from pg_prepared_xacts
    order by prepared
"""
_BEHIND_PREPARED: Final = """
    with locks as materialized (
        select *, (locktype, database, relation, page, tuple, transactionid, classid, objid, objsubid)::text as target
        from pg_locks where pid is null or not granted
    )
    select wanted.pid, gid, wanted.mode as wanted, held.mode as held from pg_prepared_xacts
        join locks own on own.granted and own.transactionid = transaction
        join locks held on held.granted and held.virtualtransaction = own.virtualtransaction
        join locks wanted on not wanted.granted and wanted.target = held.target
"""
_CONFLICTS: Final = {  # "Conflicting Lock Modes" of PostgreSQL's manual; the columns have the order of the rows
    "AccessShareLock":          ".......X",
    "RowShareLock":             "......XX",
    "RowExclusiveLock":         "....XXXX",
    "ShareUpdateExclusiveLock": "...XXXXX",
    "ShareLock":                "..XX.XXX",
    "ShareRowExclusiveLock":    "..XXXXXX",
    "ExclusiveLock":            ".XXXXXXX",
    "AccessExclusiveLock":      "XXXXXXXX",
}  # fmt: skip
_STATES: Final = {
    "idle": IDLE,
    "idle in transaction": IDLE_IN_TRANSACTION,
    "idle in transaction (aborted)": IDLE_IN_TRANSACTION,
}


class PostgresSessionControl:
    """The `SessionControl` for PostgreSQL, based on pg_stat_activity."""

    def __init__(self, connection: SqlSession, instance: str) -> None:
        self._connection = connection
        self._instance = instance
        connection.run(_SETTINGS)

    def list_sessions(self) -> list[ClientSession]:
        """Return all other sessions and background processes. Parallel workers are represented by their leader."""
        found = self._ask(_SESSIONS)
        prepared = defaultdict[int, set[str]](set)
        if any(0 in row["blockers"] for row in found):  # the process ID of every prepared transaction
            for row in self._ask(_BEHIND_PREPARED):
                if (row["held"], "X") in zip(_CONFLICTS, _CONFLICTS[row["wanted"]], strict=True):
                    prepared[row["pid"]].add(row["gid"])
        return [self._parse_session(row, prepared[row["pid"]]) for row in found]

    def list_prepared(self) -> list[PreparedTransaction]:
        """Return the prepared transactions of all databases, oldest first."""
        return [
            PreparedTransaction(
                instance=self._instance,
                gid=row["gid"],
                user=row["owner"] or "",
                database=row["database"],
                age_s=row["age_s"],
            )
            for row in self._ask(_PREPARED)
        ]

    def signal_sessions(self, sessions: Sequence[ClientSession], *, terminate: bool) -> list[ClientSession]:
        """Terminate the sessions or cancel their statements, and return the sessions that still existed."""
        function = "pg_terminate_backend" if terminate else "pg_cancel_backend"
        ids = [each.id for each in sessions]
        signalled = {
            row["id"] for row in self._ask(f"select id from unnest(array{ids}::int[]) id where {function}(id)")
        }
        return [each for each in sessions if each.id in signalled]

    def finish_prepared(self, gid: str, *, commit: bool) -> None:
        """Commit or roll back a prepared transaction in the connected database."""
        quoted = gid.replace("'", "''")
        self._connection.run(f"{'commit' if commit else 'rollback'} prepared '{quoted}'")

    def _parse_session(self, row: dict[str, Any], prepared: set[str]) -> ClientSession:
        state = _STATES.get(row["state"], ACTIVE)
        kind = "" if row["backend_type"] == "client backend" else row["backend_type"]
        return ClientSession(
            instance=self._instance,
            id=row["pid"],
            user=row["usename"] or "",
            database=row["datname"] or "",
            client=row["client"] or "",
            application=row["application_name"] or kind or "",
            state=state,
            wait=(row["wait"] or "") if state == ACTIVE else "",
            statement=(row["query"] or "")[:LONGEST_STATEMENT],
            state_s=row["state_s"],
            transaction_s=row["transaction_s"],
            blocked_by=tuple(sorted(set(row["blockers"]) - {0})),
            blocked_by_prepared=tuple(sorted(prepared)),
            is_internal=row["usename"] in OWN_ROLES or not (row["usename"] or row["client"]),
            token=row["token"] or "",
        )

    def _ask(self, query: str) -> list[dict[str, Any]]:
        return self._connection.run(query)[0].to_json()
