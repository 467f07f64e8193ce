"""Checks all tables and B-trees of a scratch PostgreSQL with the extension amcheck.

Invariant: no user setting or object makes the check of an intact database fail or hang. The copy is discarded
afterwards, so anything that interferes is changed in it: prepared transactions, databases that refuse connections,
event triggers, and the search path of index functions. pg_amcheck cannot do that, and cannot distinguish corruption
from an error in a user's function.

Texts are bytes here, because a name need not be valid in any encoding.
"""

import logging
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, Final

import psycopg

from borealis_engine.engines.postgres.formats.majors import LOGIN_TRIGGERS_SINCE
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.progress import count_progress

log = logging.getLogger(__name__)
LONGEST: Final = 500  # characters of a finding
DAMAGE: Final = (psycopg.errors.DataCorrupted, psycopg.errors.IndexCorrupted)
# No volume acknowledges commits here, and the pod runs a second PostgreSQL. These options override per-database
# settings; all other settings are kept, because an index function may read them
OPTIONS: Final = "-c synchronous_commit=off -c maintenance_work_mem=16MB -c role=none -c client_encoding=SQL_ASCII"

# Not template0, and no database whose DROP was interrupted. Those with prepared transactions come first, because these
# may lock the row of another one
_DATABASES: Final = """
    select oid, datname, datallowconn from pg_database where oid <> 4 and datconnlimit <> -2
    order by datallowconn and datname in (select database from pg_prepared_xacts) desc, oid
"""
_PREPARED: Final = "select quote_literal(gid) from pg_prepared_xacts where database = current_database()"
# From PostgreSQL 17 on amcheck hides all schemas from a function, unless the function has a search path of its own.
# Each one that an index calls gets the path of its owner's sessions, and then its own schema
_FIND_FUNCTIONS: Final = """
    update pg_proc p set proconfig = proconfig || (coalesce((
        select setting from pg_db_role_setting, unnest(setconfig) setting
        where starts_with(setting, 'search_path=') and setrole in (0, proowner)
            and setdatabase in (0, (select oid from pg_database where datname = current_database()))
        order by setrole desc, setdatabase desc limit 1
    ), 'search_path="$user", public') || ', ' || pronamespace::regnamespace::text)
    where not exists (select from unnest(proconfig) setting where starts_with(setting, 'search_path='))
        and prolang not in (select oid from pg_language where lanname in ('internal', 'c'))
        and oid in (
            select refobjid from pg_depend join pg_index on indexrelid = objid
            where classid = 'pg_class'::regclass and refclassid = 'pg_proc'::regclass
        )
"""
_TABLES: Final = """
    select oid, oid::regclass::text, pg_relation_size(oid) from pg_class where relpersistence <> 't'
        and (relkind = 'S' or relkind in ('r', 'm', 't') and relam = (select oid from pg_am where amname = 'heap'))
"""
_INDEXES: Final = """
    select c.oid, c.oid::regclass::text, indexprs is not null or indpred is not null, pg_relation_size(indrelid)
    from pg_class c join pg_index on indexrelid = c.oid join pg_am a on a.oid = relam
    where amname = 'btree' and relkind = 'i' and relpersistence <> 't' and indisvalid and indisready and indislive
"""


async def require_intact(sql_address: SqlAddress, *, tell: Callable[[str], None] = log.debug) -> None:
    """Raise CommandFailed with the first finding if a table or an index is damaged, or the two disagree.

    `tell` receives progress messages that name the object being checked.
    """
    async with _connect(sql_address, "postgres") as first:
        await _roll_back_prepared(first)
        for oid, raw, is_open in await _fetch(first, _DATABASES):
            name = raw.decode() if raw.isascii() else f"database_{oid}"  # the driver takes only names in UTF-8
            if not is_open or not raw.isascii():
                opening = "update pg_database set datallowconn = true, datname = %s where oid = %s"
                await first.execute(opening, (name, oid))
            async with _connect(sql_address, name) as connection:
                await _check_database(connection, f"database {_decode(raw)}", tell)


@asynccontextmanager
async def _connect(address: SqlAddress, database: str) -> AsyncIterator[Session]:
    options = f"{address.options} {OPTIONS}"
    if address.major >= LOGIN_TRIGGERS_SINCE:
        options += " -c event_triggers=off"
    conninfo = address.conninfo(database)
    async with await psycopg.AsyncConnection.connect(conninfo, options=options, autocommit=True) as connection:
        yield connection


async def _check_database(connection: Session, database: str, tell: Callable[[str], None]) -> None:
    subject = database
    schema = f"amcheck_{secrets.token_hex(8)}"
    try:
        tell(f"preparing {database}")
        await _roll_back_prepared(connection)
        await connection.execute("update pg_event_trigger set evtenabled = 'D'")
        await connection.execute(_FIND_FUNCTIONS)
        install = f"drop extension if exists amcheck cascade; create schema {schema}; create extension amcheck schema"
        await connection.execute(f"{install} {schema}".encode())
        tables = await _fetch(connection, _TABLES)
        indexes = await _fetch(connection, _INDEXES)  # each is compared with its whole table
        add = count_progress(f"checking {database}", sum(size for *_, size in (*tables, *indexes)))
        for oid, name, size in tables:
            tell(f"checking {(subject := f'table {_decode(name)} of {database}')}")
            check = f"select blkno, msg from {schema}.verify_heapam({oid}, on_error_stop => true, check_toast => true)"
            for block, finding in await _fetch(connection, check):
                raise CommandFailed(f"amcheck: {subject}, block {block}: {_decode(finding)}"[:LONGEST])
            add(size)
        for oid, name, is_computed, size in indexes:
            tell(f"checking {(subject := f'index {_decode(name)} of {database}')}")
            await _check_index(connection, f"{schema}.bt_index_check", oid, subject, is_computed=is_computed)
            add(size)
    except psycopg.Error as error:
        raise CommandFailed(f"amcheck: {subject}: {error.diag.message_primary or error}"[:LONGEST]) from error


async def _check_index(connection: Session, function: str, oid: int, subject: str, *, is_computed: bool) -> None:
    """Verify a B-tree index with amcheck's `function`, including that it has an entry for every row of its table.

    `subject` names the index in messages. `is_computed` means that it is an expression index or a partial index. If
    such an index's expression or predicate raises an error, verify only the index's structure.
    """
    try:
        await _fetch(connection, f"select {function}({oid}, true)")
    except psycopg.Error as error:
        if isinstance(error, DAMAGE) or not is_computed or connection.broken:
            raise
        log.warning(
            "could not verify %s against its table, checking only its structure: %s",
            subject,
            error.diag.message_primary,
        )
        await _fetch(connection, f"select {function}({oid}, false)")


async def _roll_back_prepared(connection: Session) -> None:
    """Roll back a database's prepared transactions, whose locks survive a restore and would block the check."""
    for (name,) in await _fetch(connection, _PREPARED):
        await connection.execute(b"rollback prepared " + name)


async def _fetch(connection: Session, query: str) -> list[Any]:
    return await (await connection.execute(query.encode())).fetchall()


def _decode(text: bytes) -> str:
    return text.decode(errors="replace")
