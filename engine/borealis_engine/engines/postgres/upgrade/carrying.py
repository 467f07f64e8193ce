"""Restores what pg_upgrade does not carry over, before the upgraded database is published to the volume.

The statements run as the superuser in users' databases. As in `extensions.creation`, they must not trust settings or
schemas that a user controls.
"""

from collections.abc import AsyncIterator, Collection, Mapping
from typing import Final

import psycopg
from psycopg import sql

from borealis_engine.contract.proxy import PROXY_ROLE
from borealis_engine.contract.text import abridge
from borealis_engine.engines.postgres.formats.majors import SUBSCRIPTIONS_SINCE
from borealis_engine.engines.postgres.sql.records import put_record
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, Session, SqlAddress, rows, session
from borealis_engine.engines.postgres.upgrade.survey import (
    SHOWN,
    SORTED,
    DatabaseSurvey,
    ServerSurvey,
    SubscriptionState,
)

_OWNER: Final = sql.SQL("""
    with changed as (update {catalog} set {owner} = %(owner)s where {name} = %(name)s returning tableoid, oid)
    insert into pg_shdepend select d.oid, c.tableoid, c.oid, 0, 'pg_authid'::regclass, %(owner)s, 'o'
    from changed c, pg_database d where datname = current_database()
""")
_OUTDATED: Final = """
    select extname, rolname, rolsuper from pg_extension join pg_roles r on r.oid = extowner
        join pg_available_extensions a on a.name = extname
    where extversion <> default_version order by extname
"""
_UNMANAGED: Final = f"""
    select r.rolname, exists (select from pg_auth_members where roleid = r.oid and member = m.oid)
    from pg_roles r, pg_roles m
    where m.rolname = %s and r.oid >= 16384 and not r.rolsuper and r.rolname not in (m.rolname, '{PROXY_ROLE}')
        and not pg_has_role(m.oid, r.oid, 'member with admin option')
    order by 1
"""
_TABLES: Final = """
    with subscription as (
        update pg_subscription set subenabled = %(enabled)s
        where subname = %(name)s and subdbid = (select oid from pg_database where datname = current_database())
        returning oid
    ), tables as (
        insert into pg_subscription_rel select oid, unnest(%(tables)s::oid[]), 'r', '0/0' from subscription
    )
    select pg_replication_origin_advance('pg_' || oid, %(lsn)s::pg_lsn) from subscription
"""


async def disown_publications(sql_address: SqlAddress, survey: ServerSurvey) -> None:
    """Make the superuser the owner of the old server's FOR ALL TABLES publications, before pg_upgrade runs.

    Restoring the schema dump would fail if such a publication belonged to any other role.
    """
    for name, database in survey.databases.items():
        for publication in database.publications:
            async with session(sql_address, name) as connection:
                await connection.execute(OWN_AGAIN)
                await connection.execute("set session_replication_role = replica; set synchronous_commit = local")
                statement = sql.SQL("alter publication {} owner to current_user")
                await connection.execute(statement.format(sql.Identifier(publication)))


async def find_reordered(connection: Session, name: str, database: DatabaseSurvey) -> str:
    """Return an upgrade blocker if the collation version of any index has changed, otherwise an empty string."""
    now = {(str(index), str(collation)): str(actual) for index, collation, _, actual in await rows(connection, SORTED)}
    changed = [
        f"{index} (collation {collation}, version {built} to {now[index, collation]})"
        for (index, collation), built in database.orders.items()
        if now.get((index, collation), built) != built
    ]
    return (
        f"in database {name}, the new image may sort text in another order than these indexes have: "
        f"{abridge(changed, SHOWN)}; use an image with the same C library and ICU, or drop the indexes and create them "
        "after the upgrade"
        if changed
        else ""
    )


async def carry_database(connection: Session, database: DatabaseSurvey, *, source: int) -> None:
    """Restore what pg_upgrade has lost in one database. `source` is the major version before the upgrade.

    This covers Borealis's functions, the owners of extensions and publications, and the state of subscriptions.
    """
    await connection.execute("set session_replication_role = replica")  # no event trigger fires
    for definition in database.functions:
        await connection.execute(definition.encode())
    for catalog, owners in (("pg_extension", database.extensions), ("pg_publication", database.publications)):
        columns = {column: sql.Identifier(catalog[3:6] + column) for column in ("owner", "name")}
        statement = _OWNER.format(catalog=sql.Identifier(catalog), **columns)
        for name, owner in owners.items():
            if await rows(connection, "select from pg_roles where oid = %s and not rolsuper", (owner,)):
                await connection.execute(statement, {"name": name, "owner": owner})
    for subscription in database.subscriptions if source < SUBSCRIPTIONS_SINCE else ():
        await _carry_subscription(connection, subscription)


async def _carry_subscription(connection: Session, it: SubscriptionState) -> None:
    given: Mapping[str, object] = {"name": it.name, "enabled": it.is_enabled, "tables": it.tables, "lsn": it.remote_lsn}
    await connection.execute(_TABLES, given)


async def update_extensions(connection: Session, database: str, listed: Collection[str]) -> AsyncIterator[str]:
    """Update user-owned extensions after a major upgrade, each as its owner. Yield a message for each not updated.

    Extensions that the superuser owns are updated later by the next writer, if they are `listed` in `spec.extensions`.
    """
    for name, owner, is_of_superuser in await rows(connection, _OUTDATED):
        if is_of_superuser:
            if name not in listed:
                yield f"in database {database}, extension {name} keeps its version; list it in spec.extensions"
            continue
        try:
            async with connection.transaction():
                await connection.execute(sql.SQL("set local role {}").format(sql.Identifier(str(owner))))
                await connection.execute(sql.SQL("alter extension {} update").format(sql.Identifier(str(name))))
        except psycopg.Error as error:
            if connection.closed:
                raise
            yield f"in database {database}, extension {name} keeps its version: {error.diag.message_primary}"


async def carry_records(connection: Session, survey: ServerSurvey) -> None:
    """Restore Borealis's own records, such as which roles a DatabaseRole manages. Roles keep their OIDs."""
    for record in survey.records:
        await put_record(connection, record)


async def grant_administration(connection: Session, master: str) -> AsyncIterator[str]:
    """Grant the master user ADMIN OPTION on the roles that CREATEROLE let it manage before PostgreSQL 16.

    Yield a note for each role for which that is impossible.
    """
    for role, is_member in await rows(connection, _UNMANAGED, (master,)):
        options = sql.SQL("admin true" if is_member else "admin true, inherit false, set false")
        grant = sql.SQL("grant {} to {} with {}").format(sql.Identifier(str(role)), sql.Identifier(master), options)
        try:
            await connection.execute(grant)
        except psycopg.errors.InvalidGrantOperation:
            yield f"{master} cannot manage role {role}, which is its member; revoke that before the upgrade to keep it"
