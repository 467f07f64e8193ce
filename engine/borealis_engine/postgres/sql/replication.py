"""Logical replication out of the cluster: which roles may replicate, and how much log their slots may keep.

PostgreSQL requires the attribute REPLICATION, which only superusers can give. So the agent gives it to the members of
role `names.REPLICATION`. PostgreSQL's own limit for slots would also apply to the log writer's slot, which must never
be invalidated. So the agent itself limits the others.

Invariants: slots exist on the writer only and end with it, so that no subscriber continues after a change of writer as
if nothing had happened. No slot keeps more log than `PostgresConfiguration.slot_limit` for long.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.names import REPLICATION, SUPERUSER
from borealis_engine.postgres.settings import STANDBY_NAME, PostgresConfiguration
from borealis_engine.postgres.sql.session import Session, SqlAddress, again_and_again, rows

log = logging.getLogger(__name__)
EVERY_S: Final = 2.0  # seconds
TRIES: Final = 10  # attempts to create the log writer's slot while users create slots of their own
# PostgreSQL's major version from which a grant has INHERIT and SET options, and CREATEROLE alone grants no role
OPTIONS_SINCE: Final = 16
GROUP: Final = sql.Identifier(REPLICATION)
_ROLES: Final = """
    select rolname, wanted from (
        select a.rolname, a.rolreplication, a.rolcanlogin and ({member}) as wanted
        from pg_authid a, pg_authid g where g.rolname = %s and not a.rolsuper
    ) roles where wanted <> rolreplication order by rolname
"""
_MEMBER: Final = "pg_has_role(a.oid, g.oid, 'member')"
# Membership with ADMIN OPTION alone does not count
_MEMBER_BY_OPTION: Final = "pg_has_role(a.oid, g.oid, 'usage') or pg_has_role(a.oid, g.oid, 'set')"
_END_FORBIDDEN: Final = """
    select pg_terminate_backend(r.pid) from pg_stat_replication r join pg_authid a on a.oid = r.usesysid
    where not a.rolsuper and (not a.rolreplication or (
        r.state in ('catchup', 'streaming', 'backup')
        and not exists (select from pg_replication_slots s where s.active_pid = r.pid and s.slot_type = 'logical')
    ))
"""  # sessions of roles that may no longer replicate, and physical replication
_ANY_OTHERS: Final = f"""
    select exists (select from pg_replication_slots where slot_name <> '{STANDBY_NAME}' or pg_is_in_recovery())
        or exists (select from pg_stat_replication where usename is distinct from '{SUPERUSER}')
"""  # whether there is a slot or a walsender beside the log writer's; most clusters never have one
_SLOTS: Final = "select slot_name from pg_replication_slots"
_LARGE: Final = """
    select slot_name from pg_replication_slots
    where slot_name <> %s and pg_wal_lsn_diff(pg_current_wal_insert_lsn(), restart_lsn) > %s
"""
_FREE: Final = """
    select pg_terminate_backend(active_pid, 2000) from pg_replication_slots
    where slot_name = %s and active_pid is not null
"""
_DROP: Final = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = %s"


async def keep_replicators(connection: Session, major: int, master: str) -> None:
    """Grant the attribute REPLICATION to exactly those members of the group that can log in.

    The master user may grant the group.

    A role that is locked by an open transaction is left to the next call.
    """
    if not await rows(connection, "select from pg_roles where rolname = %s", (REPLICATION,)):
        await connection.execute(sql.SQL("create role {} nologin").format(GROUP))
    if major >= OPTIONS_SINCE:
        query = "select pg_has_role(%s, %s, 'member with admin option')"
        if await rows(connection, query, (master, REPLICATION)) != [(True,)]:
            grant = sql.SQL("grant {} to {} with admin true, inherit false, set false")
            await connection.execute(grant.format(GROUP, sql.Identifier(master)))
    member = _MEMBER_BY_OPTION if major >= OPTIONS_SINCE else _MEMBER
    for name, wanted in await rows(connection, _ROLES.format(member=member), (REPLICATION,)):
        change = sql.SQL("replication" if wanted else "noreplication")
        try:
            await connection.execute(sql.SQL("alter role {} {}").format(sql.Identifier(str(name)), change))
        except psycopg.errors.LockNotAvailable:
            log.warning("role %s cannot be changed: an open transaction holds it", name)
            continue
        log.info("role %s may replicate: %s", name, bool(wanted))


class Slots:
    """The replication slots of one PostgreSQL. `keep_bounded` limits them until cancelled."""

    def __init__(self, sql_address: SqlAddress, configuration: Callable[[], PostgresConfiguration]) -> None:
        self._sql_address, self._configuration = sql_address, configuration
        self._lock = asyncio.Lock()  # keeps the limit and a promotion apart
        self._connection: Session | None = None  # in which `keep_bounded` has looked last

    @property
    def standing_session(self) -> "Session | None":
        """Return the session of `keep_bounded`, in which other tasks may run short queries; None if it has none now."""
        return None if self._connection is None or self._connection.closed else self._connection

    async def keep_bounded(self) -> None:
        """Call `drop_excess` every EVERY_S seconds until cancelled. A lost session is opened again."""

        async def look(connection: Session) -> None:
            self._connection = connection
            await self.drop_excess(connection)

        await again_and_again(self._sql_address, look, EVERY_S)

    async def drop_excess(self, connection: Session) -> None:
        """End physical replication, and drop slots that keep too much log.

        On a reader drop every slot, except during a promotion.
        """
        async with self._lock:
            if await rows(connection, _ANY_OTHERS) == [(False,)]:
                return
            await connection.execute(_END_FORBIDDEN)
            configuration = self._configuration()
            if await rows(connection, "select pg_is_in_recovery()") != [(True,)]:
                limit = configuration.slot_limit
                for (name,) in await rows(connection, _LARGE, (STANDBY_NAME, limit)):
                    await _drop(connection, str(name), f"it keeps more than {limit >> 20} MB of log")
            elif not configuration.urgent:
                await _drop_all(connection)

    async def reserve(self, connection: Session) -> None:
        """Create the log writer's slot on a standby before its promotion. Raise psycopg.Error if users prevent it.

        A user's slot with its name, or in the last free place, is dropped first. After TRIES attempts the call gives
        up.
        """
        async with self._lock:
            for left in reversed(range(TRIES)):
                await _drop_all(connection)
                try:
                    await connection.execute("select pg_create_physical_replication_slot(%s, true)", (STANDBY_NAME,))
                    return
                except (psycopg.errors.DuplicateObject, psycopg.errors.ConfigurationLimitExceeded):
                    if not left:
                        raise

    async def release(self, connection: Session) -> None:
        """Drop the log writer's slot, because the standby is not promoted."""
        async with self._lock:
            await connection.execute(_DROP, (STANDBY_NAME,))


async def _drop_all(connection: Session) -> None:
    for (name,) in await rows(connection, _SLOTS):
        await _drop(connection, str(name), "readers keep none")


async def _drop(connection: Session, name: str, why: str) -> None:
    """Drop a slot, even if it is in use. If a client takes it again at once, the next call drops it."""
    await connection.execute(_FREE, (name,))
    with suppress(psycopg.errors.ObjectInUse, psycopg.errors.UndefinedObject):
        await connection.execute(_DROP, (name,))
        log.warning("replication slot %s is dropped: %s; see docs/guides/replication.md", name, why)
