"""Maintains the role `names.DBA`, the equivalent of RDS's `rds_superuser`, and the master user's memberships.

Invariant: no privilege granted here gives access to files or programs, runs a user's code as the superuser, or can lock
a catalog until a transaction ends. docs/design/security.md#the-dba-role lists what is left out. The functions of this
module write nothing when called again. They begin no subtransaction, so they work even with one of the transaction IDs
that PostgreSQL reserves for repairs near wraparound.
"""

import logging
from collections.abc import Sequence
from typing import Final

from psycopg import sql

from borealis_engine.contract.names import DBA
from borealis_engine.engines.postgres.sql.session import Session, has_grant_options, rows

log = logging.getLogger(__name__)
MEMBERSHIPS: Final = (  # each in the major versions that have it
    "pg_monitor",
    "pg_signal_backend",  # it does not reach the sessions of the agent, which is a superuser
    "pg_signal_autovacuum_worker",
    "pg_checkpoint",
    "pg_create_subscription",  # subscriptions log in by password, and apply changes as the tables' owners
    "pg_use_reserved_connections",
)
# A database's owner can set them for the agent's sessions too, so `session` overrides those that would disturb it
PARAMETERS: Final = (
    "deadlock_timeout",
    "log_duration",
    "log_lock_waits",
    "log_min_duration_sample",
    "log_min_duration_statement",
    "log_statement",
    "log_statement_sample_rate",
    "log_temp_files",
    "session_replication_role",
    "temp_file_limit",
    "track_functions",
    "track_io_timing",
)
_LACKING_GROUPS: Final = """
    select g.rolname, pg_has_role(g.oid, m.oid, 'member') from pg_authid g, pg_authid m
    where g.rolname = any(%(groups)s) and m.rolname = %(member)s and not exists (
        select from pg_auth_members where roleid = g.oid and member = m.oid and admin_option >= %(admin)s
    )
"""
_LACKING_PARAMETERS: Final = f"""
    select name from unnest(%s::text[]) name where not has_parameter_privilege('{DBA}', name, 'set')
"""
# Users own these extensions, and can add functions of their own to them. Only a script creates one with such a library
_LACKING_FUNCTIONS: Final = f"""
    select oid, oid::regprocedure::text from (
        select oid from pg_proc where oid < 16384 and proname like 'pg\\_stat\\_reset%'
        union all
        select p.oid from pg_extension e
            join pg_depend on refclassid = 'pg_extension'::regclass and refobjid = e.oid
            join pg_proc p on classid = 'pg_proc'::regclass and objid = p.oid
        where extname in ('amcheck', 'pg_stat_statements') and probin in (extname::text, '$libdir/' || extname)
    ) functions where not has_function_privilege(to_regrole('{DBA}'), oid, 'execute')
"""
# pg_dump writes the privileges that differ from the initial ones, and the master user could not restore these
_GRANT_AS_INITIAL: Final = sql.SQL(f"""
    grant execute on function {{function}} to {DBA};
    update pg_init_privs set initprivs = (select proacl from pg_proc where oid = objoid)
    where classoid = 'pg_proc'::regclass and objoid = {{oid}}
""")


async def keep_dba_role(connection: Session, master: str) -> None:
    """Create the DBA role (the equivalent of `rds_superuser`) with its privileges.

    The master user is allowed to grant the DBA role, and also each role of which the DBA role is a member.
    """
    if not await rows(connection, "select from pg_authid where rolname = %s", (DBA,)):
        await connection.execute(f"create role {DBA} nologin".encode())
    if lacking := await rows(connection, _LACKING_PARAMETERS, (list(PARAMETERS),)):
        names = sql.SQL(", ").join(sql.Identifier(str(name)) for (name,) in lacking)
        await connection.execute(sql.SQL("grant set on parameter {} to {}").format(names, sql.Identifier(DBA)))
    await _keep_memberships(connection, MEMBERSHIPS, DBA)
    await _keep_memberships(connection, (*MEMBERSHIPS, "pg_read_all_settings", DBA), master, "with admin option")
    if has_grant_options(connection):  # before, CREATEROLE is enough to grant it
        # A master user that has granted it to itself before a major upgrade keeps it
        is_reader = await rows(connection, "select where pg_has_role(%s, 'pg_read_all_data', 'member')", (master,))
        options = "with admin true" if is_reader else "with admin true, inherit false, set false"
        await _keep_memberships(connection, ("pg_read_all_data",), master, options)


async def grant_functions(connection: Session) -> None:
    """Let the DBA role reset statistics and run amcheck in the session's database."""
    found = await rows(connection, _LACKING_FUNCTIONS)
    grants = [_GRANT_AS_INITIAL.format(function=sql.SQL(str(name)), oid=oid) for oid, name in found]
    if grants:
        await connection.execute(sql.SQL(";").join(grants))  # one transaction


async def _keep_memberships(connection: Session, groups: Sequence[str], member: str, admin_options: str = "") -> None:
    """Grant `member` those of `groups` that exist, except where that would create a circular membership.

    `member` and `groups` are role names. `admin_options` is the GRANT's clause for the admin option, if any.
    """
    wanted = {"groups": list(groups), "member": member, "admin": bool(admin_options)}
    lacking = list[sql.Identifier]()
    for group, is_circular in await rows(connection, _LACKING_GROUPS, wanted):
        if is_circular:
            log.warning("could not grant role %s to %s: the membership would be circular", group, member)
        else:
            lacking.append(sql.Identifier(str(group)))
    if lacking:
        parts = sql.SQL(", ").join(lacking), sql.Identifier(member), sql.SQL(admin_options)
        await connection.execute(sql.SQL("grant {} to {} {}").format(*parts))
