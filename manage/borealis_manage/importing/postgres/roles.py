"""Copies roles, memberships and role settings, using only the privileges of the master user.

A role that already exists in the target keeps its attributes and password. A rejected statement becomes a warning.
"""

import hashlib
from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.names import DBA, REPLICATION, SUPERUSER
from psycopg import sql

from borealis_manage.importing.importer import SCHEMA
from borealis_manage.importing.postgres.record import ImportPlan
from borealis_manage.importing.postgres.servers import Session, attempt, column, render

_CARRIED: Final = (
    f"(select * from pg_roles where rolname !~ '^(pg_|{SCHEMA}_|{SUPERUSER}$|{REPLICATION}$|{DBA}$)') carried"
)
_ROLES: Final = f"""
    select rolname, rolcanlogin, rolsuper or rolreplication or rolbypassrls, concat_ws(' ',
        'create role', quote_ident(rolname), case when rolcanlogin then 'login' end,
        case when not rolinherit then 'noinherit' end, case when rolcreatedb then 'createdb' end,
        case when rolcreaterole then 'createrole' end, 'connection limit', rolconnlimit,
        'valid until ' || quote_literal(rolvaliduntil))
    from {_CARRIED} order by rolname
"""
_VERIFIERS: Final = "select rolname, rolpassword from pg_authid where rolpassword ^@ 'SCRAM-SHA-256$'"
# pg_shdepend has no rows for the superuser that initdb makes, whose OID is 10
_OWNERS: Final = f"""
    select rolname, rolsuper from {_CARRIED}, pg_database d where datname = current_database() and (
        carried.oid in (10, datdba)
        or carried.oid in (select refobjid from pg_shdepend where dbid = d.oid and deptype = 'o'))
"""
# Roles that have granted what they do not own. The master user must become each one to grant it again.
_GRANTORS: Final = f"""
    select rolname from {_CARRIED} where rolname <> %s and oid in (
        select grantor from (
            select relowner, relacl from pg_class union all select proowner, proacl from pg_proc
            union all select relowner, attacl from pg_attribute join pg_class c on c.oid = attrelid
            union all select typowner, typacl from pg_type union all select nspowner, nspacl from pg_namespace
            union all select srvowner, srvacl from pg_foreign_server
            union all select lomowner, lomacl from pg_largeobject_metadata
        ) objects (owner, acl), aclexplode(nullif(acl, '{{}}')) where grantor <> owner)
"""
# From PostgreSQL 16 on a membership has options, and a row for each grantor
_MEMBERSHIPS: Final = f"""
    select concat('grant ', roleid::regrole, ' to ', member::regrole, coalesce(
        ' with admin ' || bool_or(admin_option) || ', inherit ' || bool_or((to_jsonb(m) -> 'inherit_option')::bool)
            || ', set ' || bool_or((to_jsonb(m) -> 'set_option')::bool),
        case when bool_or(admin_option) then ' with admin option' end))
    from pg_auth_members m join {_CARRIED} on carried.oid = member
    where %s not in (rolname, pg_get_userbyid(roleid)) group by roleid, member
"""
_SETTINGS: Final = f"""
    select rolname, unnest(setconfig) from pg_db_role_setting left join {_CARRIED} on carried.oid = setrole
    where (setrole = 0 or rolname <> %s)
      and setdatabase in (0, (select oid from pg_database where datname = current_database())) order by setdatabase
"""
_HARMFUL: Final = {  # settings that would do harm on the target
    "array_nulls": "it can turn NULL in copied arrays into text; set it after the cut-over",
}
_WITHOUT_DURABLE_LOCAL: Final = {
    "synchronous_commit=local": "with the release of the target's pods, a failover would lose acknowledged commits",
}
_HAS_DURABLE_LOCAL: Final = "select current_setting('borealis.durable_local_commits', true) = 'on'"
_DATABASE_OWNER: Final = "select pg_get_userbyid(datdba) from pg_database where datname = current_database()"


def copy_roles(source: Session, target: Session) -> list[str]:
    """Create the source's roles on the target, and return warnings about any differences. Safe to repeat."""
    master = target.info.user
    notes = list(_create_roles(source, target))
    owners = find_owners(source, target)
    statements = column(source, _MEMBERSHIPS, master)
    statements += [render("grant {} to {}", owner, master) for owner in {*owners, *column(source, _GRANTORS, master)}]
    # Views and functions of a former superuser still have to reach the tables of others
    pairs = [(owner, former) for former in owners if owners[former] for owner in owners if not owners[owner]]
    statements += [render("grant {} to {}", *pair) for pair in pairs]
    statements += [render("alter database {} owner to {}", target.info.dbname, *column(source, _DATABASE_OWNER))]
    notes += [note for statement in statements for note in attempt(target, statement, f"not imported: {statement}")]
    return notes + list(_copy_settings(source, target))


def read_roles(source: Session) -> dict[str, str]:
    """Return the roles to import, each with a hash of its password, or "" if it has no readable password."""
    digests = {name: hashlib.sha256(each.encode()).hexdigest()[:8] for name, each in _read_verifiers(source).items()}
    return {name: digests.get(name, "") for name in column(source, f"select rolname from {_CARRIED}")}


def find_changed_passwords(source: Session, plan: ImportPlan) -> list[str]:
    """Return a warning that lists the roles whose password has changed on the source since the import began.

    The new passwords are not copied, because they may have been set only to lock users out of the old server.
    """
    changed = [name for name, digest in read_roles(source).items() if plan.roles.get(name, digest) != digest]
    return (
        [f"roles that keep the password that they had when the import began: {', '.join(changed)}"] if changed else []
    )


def _read_verifiers(source: Session) -> dict[str, str]:
    (readable,) = column(source, "select has_table_privilege('pg_authid', 'select')")
    return dict(source.execute(_VERIFIERS).fetchall()) if readable else {}


def _create_roles(source: Session, target: Session) -> Iterator[str]:
    verifiers = _read_verifiers(source)
    present = set(column(target, "select rolname from pg_roles"))
    roles = source.execute(_ROLES).fetchall()
    for name, _, _, statement in roles:
        if name not in present:
            target.execute(f"{statement} password {sql.quote(verifiers.get(name))}")
    notes = {
        "roles that the target had already, and whose passwords stay": [name for name, *_ in roles if name in present],
        "roles that lose SUPERUSER, REPLICATION and BYPASSRLS": [
            name for name, _, privileged, _ in roles if privileged
        ],
        "roles that need a new password": [name for name, login, *_ in roles if login and name not in verifiers],
    }
    yield from (f"{what}: {', '.join(names)}" for what, names in notes.items() if names)


def find_owners(source: Session, target: Session) -> dict[str, bool]:
    """Return the roles other than the master user that own objects, and whether each is a superuser."""
    return {name: superuser for name, superuser in source.execute(_OWNERS) if name != target.info.user}


def _copy_settings(source: Session, target: Session) -> Iterator[str]:
    database = target.info.dbname
    (is_local_durable,) = column(target, _HAS_DURABLE_LOCAL)
    harmful = _HARMFUL if is_local_durable else _HARMFUL | _WITHOUT_DURABLE_LOCAL
    for role, setting in source.execute(_SETTINGS, (target.info.user,)).fetchall():
        name, _, value = setting.partition("=")
        if role is None and name == "default_transaction_read_only":  # the usual way to stop a source's writes
            yield f"not imported: the database's setting {setting}"
            continue
        whose = render("role {} in database {}", role, database) if role else render("database {}", database)
        if harm := harmful.get(setting.lower()) or harmful.get(name):
            yield f"not imported: setting {setting} of {whose} ({harm})"
            continue
        change = f"alter {whose} set {render('{}', name)}"
        statement = f"{change} = {sql.quote(value)}"
        if name == "search_path":  # a literal would be one schema, and not a list
            statement = f"select set_config('search_path', {sql.quote(value)}, true); {change} from current"
        yield from attempt(target, statement, f"not imported: setting {name} of {whose}")
