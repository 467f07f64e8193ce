"""Removes Borealis's roles, functions and records from the catalogs of a server that is being exported.

Roles that cannot log in stay, because users' grants and memberships may depend on them.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import psycopg

from borealis_engine.contract.monitoring import MONITOR_ROLE
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.proxy import PROXY_ROLE
from borealis_engine.engines.postgres.sql import escalation
from borealis_engine.engines.postgres.sql.master_role import DISCREET
from borealis_engine.engines.postgres.sql.records import Subject
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, rows
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id

AUDIT: Final = "pgaudit"  # its event triggers would fail each DDL statement on a server without the library
# No standby confirms commits here. As a replica, the session fires no event trigger
OWN_SESSION: Final = f"{OWN_AGAIN}; set synchronous_commit = off; set session_replication_role = replica"
_FUNCTIONS: Final = """
    select oid::regprocedure::text from pg_proc
    where pronamespace = 'pg_catalog'::regnamespace and oid >= 16384 and proname ~ '^(borealis|aurora)_'
"""
_PREPARED: Final = "select from pg_prepared_xacts where database = current_database()"
_REMEMBER: Final = """
    select set_config('export.name', datname, false) is null, set_config('export.open', datallowconn::text, false)
    from pg_database where oid = %s
"""
_REVERT: Final = """
    update pg_database set datname = current_setting('export.name'), datallowconn = current_setting('export.open')::bool
"""
_RECORDS: Final = "delete from pg_shseclabel where classoid = any(%s::regclass[])"
_UNMARK: Final = "update pg_authid set rolsuper = false where rolname = any(%s) and rolsuper"
# ALTER ROLE refuses to rename the session's own role, and there is no other superuser
_RENAME: Final = "update pg_authid set rolname = %s, rolpassword = %s where rolname = %s"


async def clean_database(connection: Session) -> list[str]:
    """Drop the audit extension and Borealis's functions. Return those that stay because users may need them."""
    kept = list[str]()
    await _change(connection, f"drop extension if exists {AUDIT}")
    functions = [str(function) for (function,) in await rows(connection, _FUNCTIONS)]
    if await rows(connection, _PREPARED):  # DROP does not see the dependencies of objects that are not committed
        return functions
    for function in functions:
        try:
            await _change(connection, f"drop function {function}")
        except psycopg.errors.DependentObjectsStillExist:  # it is plain SQL, and works on any server
            kept.append(function)
    return kept


async def clean_shared_catalogs(connection: Session) -> None:
    """Delete Borealis's records, and drop or lock its login roles other than the superuser."""
    await with_transaction_id(connection, partial(connection.execute, _RECORDS, ([kind.value for kind in Subject],)))
    await with_transaction_id(connection, partial(connection.execute, _UNMARK, (escalation.ROLES,)))
    await _change(connection, f"comment on role {SUPERUSER} is null")
    await _change(connection, f"delete from pg_db_role_setting where setrole = '{SUPERUSER}'::regrole")
    for role in (MONITOR_ROLE, PROXY_ROLE):
        try:
            await _change(connection, f"drop role if exists {role}")
        except psycopg.errors.DependentObjectsStillExist:
            await _change(connection, f"alter role {role} nologin password null")


@asynccontextmanager
async def admitting(connection: Session, oid: object) -> AsyncIterator[str]:
    """Let a database accept sessions during the block, and yield a name for it that the driver can send.

    Its own name may be in any encoding, so only the server handles it.
    """
    name = f"borealis_export_{oid}"
    await rows(connection, _REMEMBER, (oid,))
    await _change(connection, f"update pg_database set datname = '{name}', datallowconn = true where oid = {oid}")
    try:
        yield name
    finally:
        await _change(connection, f"{_REVERT} where oid = {oid}")


async def rename_superuser(connection: Session, name: str, password: str) -> None:
    """Set the bootstrap superuser's name and password. The agent cannot open a session afterwards."""
    verifier = connection.pgconn.encrypt_password(password.encode(), name.encode(), b"scram-sha-256").decode()
    await connection.execute(DISCREET)
    await with_transaction_id(connection, partial(connection.execute, _RENAME, (name, verifier, SUPERUSER)))


async def _change(connection: Session, statement: str) -> None:
    await with_transaction_id(connection, partial(connection.execute, statement.encode()))
