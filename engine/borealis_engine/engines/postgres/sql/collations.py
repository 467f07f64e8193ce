"""Finds databases and collations whose recorded version differs from that of this container image's libc or ICU.

Another libc or ICU may sort text in another order. An index in the old order then misses rows and admits duplicates,
and PostgreSQL only warns its clients. C and C.UTF-8 have no version.

Invariant: the master user can run the SQL that is suggested as a remedy. For that purpose it is made the owner of
outdated predefined collations.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session
from borealis_engine.service.host.errors import ServerDied

log = logging.getLogger(__name__)
EVERY_S: Final = 30.0  # seconds between two checks of the databases that have a version mismatch
MOST: Final = 10  # findings in a status, which is sent twice a second
# A datconnlimit of -2 marks an invalid database
_DATABASES: Final = "select datname from pg_database where datallowconn and datconnlimit <> -2 order by 1"
_DATABASE: Final = """
    select quote_ident(datname), datcollversion, actual
    from pg_database, pg_database_collation_actual_version(oid) actual
    where datname = current_database() and datcollversion <> actual
"""
# initdb makes hundreds that nothing uses. pg_depend leaves out built-in ones, such as `unicode`.
_USED: Final = """
    select * from pg_collation where oid in (
        select refobjid from pg_depend where refclassid = 'pg_collation'::regclass
        union select unnest(indcollation::oid[]) from pg_index
    )
"""
_OF_LIBC: Final = f"select oid::regcollation::text, collcollate from ({_USED}) used where collprovider = 'c' order by 1"
_COLLATIONS: Final = f"""
    with used as materialized ({_USED} and collversion is not null)
    select oid::regcollation::text, collversion, actual, pg_get_userbyid(collowner) = current_user
    from used, pg_collation_actual_version(oid) actual where collversion <> actual order by 1
"""


async def watch_collations(sql_address: SqlAddress, master: str, report: Callable[[tuple[str, ...]], None]) -> None:
    """Report collation version mismatches repeatedly, and return once all are fixed.

    No new mismatch can arise later, because libc and ICU do not change while PostgreSQL runs.
    """
    suspects: Collection[str] | None = None
    while True:
        try:
            found = await find_outdated(sql_address, master, suspects)
        except (ServerDied, psycopg.Error) as error:
            log.warning("could not check collation versions, will retry: %s", error)
        else:
            report(tuple(finding for findings in found.values() for finding in findings)[:MOST])
            if not found:
                return
            suspects = found.keys()
        await asyncio.sleep(EVERY_S)


async def find_outdated(
    sql_address: SqlAddress, master: str, suspects: Collection[str] | None = None
) -> dict[str, list[str]]:
    """Return each database's collation version mismatches, with remedies. Check only `suspects`, or all if None."""
    async with session(sql_address) as connection:
        databases = [str(name) for (name,) in await rows(connection, _DATABASES)]
    found = dict[str, list[str]]()
    for database in databases:
        if suspects is not None and database not in suspects:
            continue
        try:
            async with session(sql_address, database) as connection:
                findings = await find_mismatches(connection, master)
        except (ServerDied, psycopg.Error) as error:  # such as a locale that this image does not have
            async with session(sql_address) as connection:
                is_there = (database,) in await rows(connection, _DATABASES)
            findings = [f"its collations cannot be checked: {str(error).splitlines()[0]}"] if is_there else []
        if findings:
            found[database] = [f"in database {database}, {finding}" for finding in findings]
    return found


async def find_mismatches(connection: Session, master: str) -> list[str]:
    """Return the collation version mismatches of the session's database, with remedies that `master` can run."""
    await connection.execute(OWN_AGAIN)
    findings = [
        f"the default collation has version {actual}, not {recorded}: REINDEX DATABASE {name}, then "
        f"ALTER DATABASE {name} REFRESH COLLATION VERSION"
        for name, recorded, actual in await rows(connection, _DATABASE)
    ]
    for name, recorded, actual, is_ours in await rows(connection, _COLLATIONS):
        if is_ours:  # regcollation has quoted the name
            handover = sql.SQL("alter collation {} owner to {}").format(sql.SQL(str(name)), sql.Identifier(master))
            await connection.execute(handover)
        findings.append(
            f"collation {name} has version {actual}, not {recorded}: REINDEX the indexes that use it, then "
            f"ALTER COLLATION {name} REFRESH VERSION"
        )
    return findings + await _find_missing_locales(connection)


async def _find_missing_locales(connection: Session) -> list[str]:
    """Try each collation in use. Its version does not tell whether the locale is installed."""
    findings = list[str]()
    for name, locale in await rows(connection, _OF_LIBC):
        try:
            await rows(connection, f"select 'a' < 'b' collate {name}")
        except psycopg.errors.InvalidParameterValue:
            findings.append(f"collation {name} cannot be used, because its locale is missing: install {locale}")
    return findings
