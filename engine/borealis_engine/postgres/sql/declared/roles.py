"""Creates, adopts and drops declared roles.

A row of the shared catalog pg_shseclabel records that a role is managed, and which memberships a declaration has
granted. It labels no object, so that dumps leave it out. It is written only if the master user may administer the role.
The superuser then sets password and settings, because on PostgreSQL 15 nobody else may alter a role that replicates.
"""

import json
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from psycopg import sql

from borealis_engine.contract.declared import NOT_ADOPTED, Access, DeclaredRole
from borealis_engine.host.errors import SpecInvalid
from borealis_engine.postgres.sql.declared.master import MasterSession, name_group
from borealis_engine.postgres.sql.master_role import DISCREET, verifies
from borealis_engine.postgres.sql.session import rows

OLD_MARK: Final = "borealis: managed by a DatabaseRole, which has granted "  # a comment that was once the record
RECORDS: Final = "pg_shseclabel where classoid = 'pg_roles'::regclass"
_OID: Final = "(select oid from pg_authid where rolname = %(name)s)"
_NOTE: Final = f"""
    with old as (update pg_shseclabel set label = %(label)s
        where classoid = 'pg_roles'::regclass and objoid = {_OID} returning 1)
    insert into pg_shseclabel select {_OID}, 'pg_roles'::regclass, 'borealis', %(label)s
    where not exists (select from old)
"""
_ROLE: Final = """
    select rolpassword, rolcanlogin and coalesce(rolvaliduntil = 'infinity', true), rolconnlimit
    from pg_authid where rolname = %s and not rolsuper
"""
_GROUPS: Final = """
    select pg_get_userbyid(roleid) from pg_auth_members where member = (select oid from pg_authid where rolname = %s)
"""
_ACTING: Final = """
    select datname, value from pg_db_role_setting join pg_database d on d.oid = setdatabase,
        pg_options_to_table(setconfig) as option(name, value)
    where setrole = (select oid from pg_authid where rolname = %s) and name = 'role'
"""


async def keep_login(home: MasterSession, role: DeclaredRole) -> None:
    """Create or adopt a role, and restore its password and its limit."""
    name, connection, limit = role.name, home.connection, role.connection_limit or -1
    if await _read_granted(home, name) is None:
        exists = await home.has_role(name)
        if exists and not role.adopt:
            raise SpecInvalid(NOT_ADOPTED.format(f"role {name}"))
        async with home.blaming("spec.adopt" if exists else "spec.name"), connection.transaction():
            if not exists:
                await home.run("create role {}", name)
            await home.mark(name, await home.read_mark(name))  # fails unless the master user may administer it
            await _note_granted(home, name, ())
    for verifier, logs_in, has_limit in await rows(connection, _ROLE, (name,)):
        parts: list[sql.Composable] = [] if logs_in else [sql.SQL("login valid until 'infinity'")]
        parts += [sql.SQL("connection limit {}").format(limit)] if has_limit != limit else []
        if not verifies(str(verifier), role.password):
            hashed = connection.pgconn.encrypt_password(role.password.encode(), name.encode(), b"scram-sha-256")
            parts.append(sql.SQL("password {}").format(hashed.decode()))
            await connection.execute(DISCREET)
        if parts:
            async with home.blaming("spec.name"):
                statement = sql.SQL("alter role {} {}").format(sql.Identifier(name), sql.SQL(" ").join(parts))
                await connection.execute(statement)


async def revoke_others(home: MasterSession, role: DeclaredRole) -> None:
    """Revoke the memberships that a declaration has granted, and that it no longer has."""
    wanted = {*role.member_of, *(name_group(database, access) for database, access in role.grants.items())}
    granted = await _read_granted(home, role.name) or set()
    if granted <= wanted:
        return
    async with home.blaming("spec.grants"), home.connection.transaction():
        for database, acting in await rows(home.connection, _ACTING, (role.name,)):
            if acting in granted - wanted:
                await _set_acting(home, role.name, str(database), sql.SQL("reset role"))
        for group in (granted - wanted) & await _list_groups(home, role.name):
            await home.run("revoke {} from {}", group, role.name)
        await _note_granted(home, role.name, granted & wanted)


async def join(home: MasterSession, name: str, group: str, field: str) -> None:
    """Make a role a member of a group, unless it is one."""
    if group not in await _list_groups(home, name):
        async with home.blaming(field), home.connection.transaction():
            await home.run("grant {} to {}", group, name)
            await _note_granted(home, name, {group, *(await _read_granted(home, name) or ())})


async def act_as_owner(home: MasterSession, name: str, database: str) -> None:
    """Have the role's sessions in a database act as its owner, so that all owners can alter what one has created."""
    group = name_group(database, Access.OWNER)
    if (database, group) not in await rows(home.connection, _ACTING, (name,)):
        async with home.blaming("spec.grants"):
            await _set_acting(home, name, database, sql.SQL("set role = {}").format(group))


async def drop_role(home: MasterSession, name: str) -> None:
    """Drop a managed role."""
    if await _read_granted(home, name) is not None:
        async with home.blaming("spec.deletionPolicy"):
            await home.run("drop role {}", name)


async def _set_acting(home: MasterSession, name: str, database: str, change: sql.Composable) -> None:
    statement = sql.SQL("alter role {} in database {} {}")
    await home.connection.execute(statement.format(sql.Identifier(name), sql.Identifier(database), change))


async def _list_groups(home: MasterSession, name: str) -> set[str]:
    return {str(group) for (group,) in await rows(home.connection, _GROUPS, (name,))}


async def _read_granted(home: MasterSession, name: str) -> set[str] | None:
    """Return the memberships that declarations have granted; None unless the role is managed."""
    for (label,) in await rows(home.connection, f"select label from {RECORDS} and objoid = {_OID}", {"name": name}):
        return set(json.loads(str(label)))
    if (mark := await home.read_mark(name)).startswith(OLD_MARK):
        with suppress(TypeError, ValueError):  # a user has changed the comment
            await _note_granted(home, name, granted := set(map(str, json.loads(mark.removeprefix(OLD_MARK)))))
            return granted
    return None


async def _note_granted(home: MasterSession, name: str, groups: Collection[str]) -> None:
    await home.connection.execute(f"delete from {RECORDS} and objoid not in (select oid from pg_authid)".encode())
    await home.connection.execute(_NOTE.encode(), {"name": name, "label": json.dumps(sorted(groups))})
