"""Manages object ownership for the roles that have `owner` access to a declared database.

Such a role is a member of the *owning group*, the group role that owns the database, but itself owns the objects that
it creates. In PostgreSQL only an object's owner can alter it, and two roles cannot be members of each other. So objects
are transferred to the owning group once several roles have `owner` access, and when a role loses that access.

Borealis 0.3.0 instead made each owner's sessions switch to the group, with the setting `role`. An owner declared under
0.3.0 keeps that setting. If an owner was declared by a later release (`records.note_owning`), the setting can only have
been added by a 0.3.0 writer during an upgrade, and is removed.
"""

from typing import Final

from psycopg import sql

from borealis_engine.engines.postgres.sql.declared import memberships, records
from borealis_engine.engines.postgres.sql.declared.master import MasterSession
from borealis_engine.engines.postgres.sql.declared.transfer import find_owned, transfer_objects
from borealis_engine.engines.postgres.sql.session import rows
from borealis_engine.service.host.errors import SpecInvalid

FIELD: Final = "spec.grants"
_ASSUMING: Final = """
    from pg_db_role_setting join pg_database d on d.oid = setdatabase,
        pg_options_to_table(setconfig) as option(name, value)
    where name = 'role' and value = %(group)s
"""
_ASSUMED_IN: Final = f"select datname {_ASSUMING} and setrole = (select oid from pg_authid where rolname = %(name)s)"
_MEMBERS: Final = f"""
    select count(*), array_agg(rolname::text) filter (
        where pg_has_role(%(master)s, oid, 'usage') and oid not in (select setrole {_ASSUMING})
    ) from pg_authid where rolname <> %(master)s and not rolsuper and oid in (
        select member from pg_auth_members where roleid = (select oid from pg_authid where rolname = %(group)s) and {{}}
    )
"""
_DATABASES: Final = "select datname from pg_database where datdba = (select oid from pg_authid where rolname = %s)"
_END_SESSIONS: Final = """
    select pg_terminate_backend(pid, 2000) from pg_stat_activity where usename = %s and datname = any(%s)
"""


async def list_assuming(home: MasterSession, name: str, group: str) -> list[str]:
    """Return the databases in which the role's `role` setting switches its sessions to `group`."""
    return [str(database) for (database,) in await rows(home.connection, _ASSUMED_IN, {"name": name, "group": group})]


async def works_as_group(home: MasterSession, name: str, group: str) -> bool:
    """Return whether the role's sessions switch to `group`, the role that owns a database, at login.

    Borealis 0.3.0 set up roles with `owner` access that way.
    """
    return group not in await records.read_owning(home.connection, name) and bool(
        await list_assuming(home, name, group)
    )


async def appoint(home: MasterSession, name: str, group: str) -> bool:
    """Set up role `name` to own the objects that it creates in the database that the role `group` owns.

    Return True if the role was not set up that way before.

    The master user becomes a member of the role, so that it can alter the role's objects and grant privileges on them.
    """
    is_new = group not in await records.read_owning(home.connection, name)
    await memberships.grant_inherited(home, home.master, name, FIELD)
    await records.note_owning(home.connection, name, group)
    await _reset_role(home, name, group)
    return is_new


async def share_objects(inside: MasterSession, group: str) -> None:
    """If several roles besides the master user are members of `group`, transfer their objects to `group`.

    `group` is the role that owns the session's database. After the transfer, each member can alter all those objects.
    """
    query = _MEMBERS.format(memberships.render_effective(inside))
    [(count, creators)] = await rows(inside.connection, query, {"master": inside.master, "group": group})
    if count != 1 and isinstance(creators, list):
        await transfer_objects(inside, creators, group)


async def dismiss(home: MasterSession, name: str, group: str) -> None:
    """Revoke role `name`'s membership in `group`, the role that owns a database, and terminate its sessions.

    A session that has run SET ROLE to the group would otherwise keep the group's privileges. The caller must then
    transfer the role's objects with `surrender_objects`.
    """
    async with home.connection.transaction():
        await records.note_owning(home.connection, name, group)
        await _reset_role(home, name, group)
        await memberships.revoke(home, name, group, FIELD)
        await records.forget_former_owner(home.connection, name, group)
    await home.connection.execute(_END_SESSIONS, (name, await _list_databases(home, group)))


async def surrender_objects(home: MasterSession, name: str, group: str, field: str) -> None:
    """Transfer role `name`'s objects to the role `group`, in the database that `group` owns.

    Raise SpecInvalid if an object could not be transferred. The message names the spec field `field`.
    """
    for database in await _list_databases(home, group):
        async with home.enter(database, field) as inside:
            if not await find_owned(inside, name):
                continue
            await memberships.grant_inherited(inside, inside.master, name, field)
            await transfer_objects(inside, [name], group)
            if kept := await find_owned(inside, name):
                raise SpecInvalid(
                    f"{field}: in database {database}, role {name} still owns {kept}, which {group} cannot own; drop "
                    "it, or give it another owner"
                )
    await records.forget_owning(home.connection, name, group)


async def _list_databases(home: MasterSession, group: str) -> list[str]:
    return [str(database) for (database,) in await rows(home.connection, _DATABASES, (group,))]


async def _reset_role(home: MasterSession, name: str, group: str) -> None:
    for database in await list_assuming(home, name, group):
        statement = sql.SQL("alter role {} in database {} reset role")
        await home.connection.execute(statement.format(sql.Identifier(name), sql.Identifier(database)))
