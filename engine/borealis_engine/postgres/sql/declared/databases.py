"""Creates, adopts and drops declared databases.

A declared database belongs to its group for `owner` access. That this group exists is the record that it is managed.
"""

from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.declared import NOT_ADOPTED, Access, DeclaredDatabase
from borealis_engine.host.errors import SpecInvalid
from borealis_engine.postgres.sql.declared.master import MasterSession, enter, name_group
from borealis_engine.postgres.sql.session import SqlAddress, rows

CLOSED: Final = "borealis: its database was created by a Database, and is closed to PUBLIC"
_OWNER: Final = "select pg_get_userbyid(datdba), has_database_privilege('public', oid, 'connect, temporary')"
_OTHERS: Final = "select datname from pg_database where pg_get_userbyid(datdba) = %s and datname <> %s"


async def keep_database(home: MasterSession, sql_address: SqlAddress, database: DeclaredDatabase) -> None:
    """Create a database, or give an existing one to its group."""
    name, group = database.name, name_group(database.name, Access.OWNER)
    query = f"{_OWNER} from pg_database where datname = %s"
    if not await rows(home.connection, query, (name,)):
        await _create(home, database, group)
    elif not database.adopt and not await home.has_role(group):
        raise SpecInvalid(NOT_ADOPTED.format(f"database {name}"))
    async with home.blaming("spec.name"):
        for owner, is_public in await rows(home.connection, query, (name,)):
            if owner != group:
                async with enter(sql_address, home.master, name, "spec.adopt") as inside:
                    await _take_over(inside, name, str(owner), group)
            await _keep_group(home, group)
            if is_public and await home.read_mark(group) == CLOSED:
                await home.run("revoke all on database {} from public", name)


async def drop_database(home: MasterSession, name: str) -> None:
    """Drop a managed database with its groups, and end its sessions."""
    if not await home.has_role(name_group(name, Access.OWNER)):
        return
    groups = sql.SQL(", ").join(sql.Identifier(name_group(name, access)) for access in Access)
    async with home.blaming("spec.deletionPolicy"):
        await home.connection.execute(sql.SQL("drop database if exists {} with (force)").format(sql.Identifier(name)))
        await home.connection.execute(sql.SQL("drop role if exists {}").format(groups))


async def _create(home: MasterSession, database: DeclaredDatabase, group: str) -> None:
    options: list[sql.Composable] = [sql.SQL("locale {}").format(database.locale)] if database.locale else []
    options += [sql.SQL("locale_provider icu icu_locale {}").format(database.icu_locale)] if database.icu_locale else []
    options += [sql.SQL("template template0")] if options else []
    is_new = not await home.has_role(group)
    async with home.blaming("spec.icuLocale" if database.icu_locale else "spec.locale" if options else "spec.name"):
        async with home.connection.transaction():
            await _keep_group(home, group)
            if await home.read_mark(group) != CLOSED:
                await home.mark(group, CLOSED)
        try:
            await home.run("create database {} owner {} {}", database.name, group, sql.SQL(" ").join(options))
        except psycopg.Error:
            if is_new and not home.connection.closed:  # or a database that a user creates would count as managed
                await home.run("drop role {}", group)
            raise


async def _keep_group(session: MasterSession, group: str) -> None:
    """Create the owning group, and keep the master user in it."""
    if not await session.has_role(group):
        await session.run("create role {} nologin", group)
    if await rows(session.connection, "select pg_has_role(%s, %s, 'usage')", (session.master, group)) != [(True,)]:
        await session.run("grant {} to {}", group, session.master)


async def _take_over(inside: MasterSession, database: str, owner: str, group: str) -> None:
    """Transfer a database to the group, with its owner's objects. That owner keeps its access, as a member."""
    async with inside.connection.transaction():
        await _keep_group(inside, group)
        others = await rows(inside.connection, _OTHERS, (owner, database))
        if owner != inside.master:
            await inside.run("grant {} to {}", group, owner)
        await inside.run("reassign owned by {} to {}", owner, group)
        for (other,) in others:  # REASSIGN OWNED has moved these too
            await inside.run("alter database {} owner to {}", str(other), owner)
