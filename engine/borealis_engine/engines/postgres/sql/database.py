"""Creates the master user and the first database by SQL on the writer. The volume's log carries them to all instances.

Creation happens only once. Its progress is stored in the database cluster itself, as a comment on the superuser's role,
which users cannot change. If the first database is later renamed, dropped or given another owner, that is not undone.
The master user, in contrast, is continuously repaired (`master_role`).

Invariant: the master user is no superuser, so it cannot create a tablespace outside the data directory, which would
stop replay on every reader.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.engines.postgres.sql.dba_role import keep_dba_role
from borealis_engine.engines.postgres.sql.escalation import close_ways_out
from borealis_engine.engines.postgres.sql.master_role import find_barriers, keep_role
from borealis_engine.engines.postgres.sql.proxy_role import keep_proxy_role
from borealis_engine.engines.postgres.sql.replication import keep_replicators
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, rows, session
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id
from borealis_engine.service.host.errors import SpecInvalid

HOME: Final = "postgres"  # the agent's sessions use this database, so no user may own it
CREATING: Final = "borealis: creation of master user and first database has begun"
CREATED: Final = "borealis: creation of master user and first database is complete"
LOCK_TIMEOUT: Final = "2s"  # a user's open transaction may hold a lock for hours
_ROLE: Final = "select from pg_authid where rolname = %s"
_MARK: Final = "select shobj_description(oid, 'pg_authid') from pg_authid where rolname = %s"
_HOLDERS: Final = """
    select coalesce('process ' || pid, 'a prepared transaction') from pg_locks
    where locktype = 'relation' and relation = 'pg_authid'::regclass and mode = 'RowExclusiveLock' and granted
      and pid is distinct from pg_backend_pid()
"""
_ADMITS: Final = """
    select datallowconn and datconnlimit <> 0 and has_database_privilege(%s, oid, 'connect')
    from pg_database where datname = %s
"""


async def apply_spec(sql_address: SqlAddress, spec: DatabaseSpec) -> None:
    """Create the master user and first database once, and repair the roles. Raise SpecInvalid if PostgreSQL refuses.

    If the master user exists but no progress is recorded, an older release created the volume. Creation then counts as
    complete.
    """
    if not spec.master_password:  # an unreadable Secret must not lock the master user out
        raise SpecInvalid("the specification has no password for the master user: see the Secret")
    if spec.master_username == SUPERUSER:
        raise SpecInvalid(
            f"the name {SUPERUSER} is reserved by Borealis; create a new cluster with another spec.masterUsername"
        )
    async with _session_with_lock_timeout(sql_address, spec) as connection:
        await close_ways_out(connection, sql_address.major)
        mark = await _one(connection, _MARK, SUPERUSER)
        known = await _one(connection, _ROLE, spec.master_username)
        begun = mark is not None and mark[0] in (CREATING, CREATED)
        adopted = not begun and known is not None

        async def keep_marked_role() -> None:
            if not begun and not adopted:
                await _mark(connection, CREATING)
            await keep_role(connection, spec)

        await with_transaction_id(connection, keep_marked_role, atomic=True)
        await with_transaction_id(connection, partial(keep_dba_role, connection, spec.master_username), atomic=True)
        await with_transaction_id(
            connection, partial(keep_replicators, connection, sql_address.major, spec.master_username)
        )
        await with_transaction_id(connection, partial(keep_proxy_role, connection, spec.proxy_password))
        if mark == (CREATED,):
            return
        if not spec.database_name:
            await _open_home(connection, spec)
        elif not adopted:
            await _make_database(connection, spec)
        await _mark(connection, CREATED)


async def keep_master(sql_address: SqlAddress, spec: DatabaseSpec, verified: str = "") -> str:
    """Restore the master user's access if SQL has removed it, and return its current SCRAM verifier.

    `verified` is a verifier already known to match the password, because a check takes milliseconds. Raise SpecInvalid
    if access needs a change that only the user can make.
    """
    async with _session_with_lock_timeout(sql_address, spec) as connection:
        verified = await with_transaction_id(connection, partial(keep_role, connection, spec, verified))
        await keep_replicators(connection, sql_address.major, spec.master_username)
        if spec.proxy_password:
            await keep_proxy_role(connection, spec.proxy_password)
        database = spec.database_name or HOME
        admits = await _one(connection, _ADMITS, spec.master_username, database)
        if admits is None:
            raise SpecInvalid(
                f"the Secret names database {database}, which was renamed or dropped, and is not made again: create "
                "or rename one to that name, or have applications name another"
            )
        if admits != (True,):
            raise SpecInvalid(
                f"database {database} does not let {spec.master_username} in: GRANT CONNECT, or "
                "ALTER DATABASE ... ALLOW_CONNECTIONS true CONNECTION LIMIT -1"
            )
        if barriers := [name for at, name in await find_barriers(connection, None) if at == database]:
            raise SpecInvalid(
                f"no session can begin in database {database}: connect to {HOME}, and ALTER DATABASE ... RESET "
                + barriers[0]
            )
    return verified


@asynccontextmanager
async def _session_with_lock_timeout(sql_address: SqlAddress, spec: DatabaseSpec) -> AsyncIterator[Session]:
    """Open a session that waits at most LOCK_TIMEOUT for a lock. PostgreSQL's refusals become SpecInvalid."""
    async with session(sql_address) as connection:
        try:
            await connection.execute(sql.SQL("set lock_timeout = {}").format(LOCK_TIMEOUT))
            yield connection
        except psycopg.errors.LockNotAvailable:
            raise SpecInvalid(await _name_holders(connection, spec)) from None
        except psycopg.Error as error:
            if connection.closed or error.sqlstate is None:
                raise
            raise SpecInvalid(f"PostgreSQL refuses it: {error.diag.message_primary or type(error).__name__}") from None


async def _name_holders(connection: Session, spec: DatabaseSpec) -> str:
    found = await rows(connection, _HOLDERS)
    holders = ", ".join(sorted({str(row[0]) for row in found})) or "a transaction that has ended meanwhile"
    return (
        f"the role {spec.master_username} cannot be changed: an open transaction holds it ({holders}); "
        "end it by COMMIT, ROLLBACK or pg_terminate_backend, or ROLLBACK PREPARED"
    )


async def _make_database(connection: Session, spec: DatabaseSpec) -> None:
    """Create the cluster's initial database, unless it already exists from an interrupted earlier attempt."""
    if await _one(connection, "select from pg_database where datname = %s", spec.database_name) is None:
        names = sql.Identifier(spec.database_name), sql.Identifier(spec.master_username)
        await connection.execute(sql.SQL("create database {} owner {}").format(*names))


async def _open_home(connection: Session, spec: DatabaseSpec) -> None:
    """Grant the master user all privileges in the database `postgres`, without making it the owner.

    An owner could alter the database so that the agent can no longer connect to it.
    """
    names = sql.Identifier(HOME), sql.Identifier(spec.master_username)
    await connection.execute(sql.SQL("grant all on database {} to {} with grant option").format(*names))
    if await _one(connection, "select from pg_namespace where nspname = %s", "public") is not None:
        await connection.execute(sql.SQL("alter schema public owner to {}").format(names[1]))


async def _mark(connection: Session, stage: str) -> None:
    await connection.execute(sql.SQL("comment on role {} is {}").format(sql.Identifier(SUPERUSER), stage))


async def _one(connection: Session, query: str, *values: str) -> tuple[object, ...] | None:
    return await (await connection.execute(query.encode(), values)).fetchone()
