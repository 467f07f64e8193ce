"""Creates, adopts and drops the PostgreSQL roles that DatabaseRole objects describe.

A role is recorded as managed by Borealis only if the master user may administer it. The superuser then sets password
and settings, because on PostgreSQL 15 nobody else may alter a role with the REPLICATION attribute.
"""

import asyncio
from typing import Final

from psycopg import sql

from borealis_engine.contract.declared import NOT_ADOPTED, DeclaredRole
from borealis_engine.engines.postgres.sql.declared import identities, owners, records
from borealis_engine.engines.postgres.sql.declared.master import MasterSession
from borealis_engine.engines.postgres.sql.declared.privileges import revoke_defaults
from borealis_engine.engines.postgres.sql.master_role import DISCREET, verifies
from borealis_engine.engines.postgres.sql.session import rows
from borealis_engine.service.host.errors import SpecInvalid

_ROLE: Final = """
    select rolpassword, rolcanlogin and coalesce(rolvaliduntil = 'infinity', true), rolconnlimit
    from pg_authid where rolname = %s and not rolsuper
"""
_WITH_DEFAULTS: Final = """
    select datname from pg_database where oid in (
        select dbid from pg_shdepend
        where classid = 'pg_default_acl'::regclass and refobjid = (select oid from pg_authid where rolname = %s)
    )
"""


async def keep_login(home: MasterSession, role: DeclaredRole) -> None:
    """Create or adopt the role that a DatabaseRole describes, and make sure that it can log in.

    Its password and connection limit are set to those of `role` if they differ. Raise SpecInvalid if the role exists,
    Borealis does not manage it yet, and `spec.adopt` is not set, or if it was renamed.
    """
    name = role.name
    connection = home.connection
    limit = role.connection_limit or -1
    if await records.read_granted(connection, name) is None:
        exists = await home.has_role(name)
        if exists and not role.adopt:
            raise SpecInvalid(NOT_ADOPTED.format(f"role {name}"))
        async with home.blaming("spec.adopt" if exists else "spec.name"), connection.transaction():
            if not exists:
                await identities.refuse_renamed_role(connection, role)
                await home.run("create role {}", name)
            await home.mark(name, await home.read_mark(name))  # fails unless the master user may administer it
            await records.note_granted(connection, name, ())
    async with home.blaming("spec.name"):
        await identities.note_identity(connection, role)
    for verifier, logs_in, has_limit in await rows(connection, _ROLE, (name,)):
        parts: list[sql.Composable] = [] if logs_in else [sql.SQL("login valid until 'infinity'")]
        parts += [sql.SQL("connection limit {}").format(limit)] if has_limit != limit else []
        if not await asyncio.to_thread(verifies, str(verifier), role.password):
            hashed = connection.pgconn.encrypt_password(role.password.encode(), name.encode(), b"scram-sha-256")
            parts.append(sql.SQL("password {}").format(hashed.decode()))
            await connection.execute(DISCREET)
        if parts:
            async with home.blaming("spec.name"):
                statement = sql.SQL("alter role {} {}").format(sql.Identifier(name), sql.SQL(" ").join(parts))
                await connection.execute(statement)


async def drop_role(home: MasterSession, name: str) -> None:
    """Drop a role that was created or adopted for a DatabaseRole. Do nothing for any other role.

    In each database to which the DatabaseRole gave it `owner` access, the role's objects are first transferred to the
    group role that owns the database.
    """
    if await records.read_granted(home.connection, name) is None:
        return
    field = "spec.deletionPolicy"
    async with home.blaming(field):
        for group in await records.read_owning(home.connection, name):
            await owners.surrender_objects(home, name, group, field)
        for (database,) in await rows(home.connection, _WITH_DEFAULTS, (name,)):
            async with home.enter(str(database), field) as inside:
                await revoke_defaults(inside, name)
        await home.run("drop role {}", name)
        await identities.forget_identity(home.connection, "role", name)
