"""Creates, adopts and drops the PostgreSQL databases that Database objects describe.

Each such database is owned by a group role, whose members are the roles with `owner` access to the database. The
existence of the group role marks the database as managed by Borealis.
"""

from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.declared import NOT_ADOPTED, Access, DeclaredDatabase
from borealis_engine.engines.postgres.sql.declared import identities, memberships, records
from borealis_engine.engines.postgres.sql.declared.master import CLOSED, OWNING_PREFIX, MasterSession, name_group
from borealis_engine.engines.postgres.sql.declared.transfer import transfer_objects
from borealis_engine.engines.postgres.sql.session import rows
from borealis_engine.service.host.errors import SpecInvalid

_OWNER: Final = """
    select pg_get_userbyid(datdba), has_database_privilege('public', oid, 'connect, temporary')
    from pg_database where datname = %s
"""


async def keep_database(home: MasterSession, database: DeclaredDatabase) -> None:
    """Create the database that a Database object describes, or adopt an existing one.

    The database's owner becomes a group role, whose members are the roles with `owner` access. Raise SpecInvalid if the
    database exists, Borealis does not manage it yet, and `spec.adopt` is not set, or if it has vanished.
    """
    name = database.name
    group = name_group(name, Access.OWNER)
    if not await rows(home.connection, _OWNER, (name,)):
        await identities.refuse_vanished_database(home.connection, database, group)
        await _create(home, database, group)
    elif not database.adopt and not await home.has_role(group):
        raise SpecInvalid(NOT_ADOPTED.format(f"database {name}"))
    for owner, is_public in await rows(home.connection, _OWNER, (name,)):
        if owner != group:
            await _take_over(home, name, str(owner), group)
        async with home.blaming("spec.name"):
            await _keep_group(home, group)
            if is_public and await home.read_mark(group) == CLOSED:
                await home.run("revoke all on database {} from public", name)
            await identities.note_identity(home.connection, database)
    for former in await records.list_owning(home.connection, group):
        if _yields_objects(home, former):
            async with home.enter(name, "spec.adopt") as inside:
                await transfer_objects(inside, [former], group)
            await records.forget_owning(home.connection, former, group)


async def drop_database(home: MasterSession, name: str) -> None:
    """Drop a managed database and its group roles, terminating its sessions."""
    if not await home.has_role(name_group(name, Access.OWNER)):
        return
    groups = sql.SQL(", ").join(sql.Identifier(name_group(name, access)) for access in Access)
    async with home.blaming("spec.deletionPolicy"):
        await home.connection.execute(sql.SQL("drop database if exists {} with (force)").format(sql.Identifier(name)))
        await home.connection.execute(sql.SQL("drop role if exists {}").format(groups))
        await identities.forget_identity(home.connection, "database", name)


async def _create(home: MasterSession, database: DeclaredDatabase, group: str) -> None:
    options: list[sql.Composable] = [sql.SQL("locale {}").format(database.locale)] if database.locale else []
    options += [sql.SQL("locale_provider icu icu_locale {}").format(database.icu_locale)] if database.icu_locale else []
    options += [sql.SQL("template template0")] if options else []
    is_new = not await home.has_role(group)
    if database.icu_locale:
        field = "spec.icuLocale"
    elif options:
        field = "spec.locale"
    else:
        field = "spec.name"
    async with home.blaming(field):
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
    """Create the group role that owns a database, and make sure that the master user is a member."""
    if not await session.has_role(group):
        await session.run("create role {} nologin", group)
    await memberships.grant_inherited(session, session.master, group, "spec.name")


async def _take_over(home: MasterSession, database: str, owner: str, group: str) -> None:
    """Adopt an existing database, by changing its owner from the role `owner` to the group role `group`.

    The former owner becomes a member of the group, so it keeps its access, and it keeps its objects. The exceptions
    are in `_yields_objects`.
    """
    async with home.blaming("spec.adopt"), home.connection.transaction():
        await _keep_group(home, group)
        await home.run("alter database {} owner to {}", database, group)
        if _yields_objects(home, owner):
            await records.note_owning(home.connection, owner, group)
        else:
            await memberships.grant_inherited(home, owner, group, "spec.adopt")
            await records.note_former_owner(home.connection, owner, group)


def _yields_objects(home: MasterSession, former_owner: str) -> bool:
    """Return whether a database's former owner passes its objects to the owning group, instead of joining the group.

    No declared role could alter the master user's objects otherwise. The group of a renamed database's old name must
    not join, because it will own the next database with that name.
    """
    return former_owner == home.master or former_owner.startswith(OWNING_PREFIX)
