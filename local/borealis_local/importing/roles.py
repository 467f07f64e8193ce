"""Carries roles, memberships and their settings over, with the rights of the master user and no others.

A role that the target has already keeps its attributes and password. What the target refuses becomes a note.
"""

from collections.abc import Iterator
from typing import Final

import psycopg
from borealis_engine.contract.names import REPLICATION, SUPERUSER
from psycopg import sql

from borealis_local.importing.record import SCHEMA
from borealis_local.importing.servers import Session, column, explain, major_of, render

_CARRIED: Final = f"(select * from pg_roles where rolname !~ '^(pg_|{SCHEMA}_|{SUPERUSER}$|{REPLICATION}$)') carried"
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
_HARMFUL: Final = {  # on the target, and not on the source
    "synchronous_commit=local": "a failover would lose acknowledged commits",
    "array_nulls": "it can turn NULL in copied arrays into text; set it after the cut-over",
}
_DATABASE_OWNER: Final = "select pg_get_userbyid(datdba) from pg_database where datname = current_database()"


def copy_roles(source: Session, target: Session) -> list[str]:
    """Create the source's roles on the target, and return notes on what is different. It can be repeated."""
    master = target.info.user
    notes = list(_create_roles(source, target))
    owners = _find_owners(source, target)
    statements = column(source, _MEMBERSHIPS, master)
    statements += [render("grant {} to {}", owner, master) for owner in owners]
    # Views and functions of a former superuser still have to reach the tables of others
    pairs = [(owner, former) for former in owners if owners[former] for owner in owners if not owners[owner]]
    statements += [render("grant {} to {}", *pair) for pair in pairs]
    statements += [render("alter database {} owner to {}", target.info.dbname, *column(source, _DATABASE_OWNER))]
    notes += [note for statement in statements for note in _attempt(target, statement, statement)]
    return notes + list(_copy_settings(source, target))


def _create_roles(source: Session, target: Session) -> Iterator[str]:
    (readable,) = column(source, "select has_table_privilege('pg_authid', 'select')")
    verifiers: dict[str, str] = dict(source.execute(_VERIFIERS).fetchall()) if readable else {}
    present, roles = set(column(target, "select rolname from pg_roles")), source.execute(_ROLES).fetchall()
    for name, _, _, statement in roles:
        if name not in present:
            target.execute(f"{statement} password {sql.quote(verifiers.get(name))}")
    notes = {
        "roles that the target had already, and whose passwords stay": [name for name, *_ in roles if name in present],
        "roles that lose SUPERUSER, REPLICATION and BYPASSRLS": [name for name, _, mighty, _ in roles if mighty],
        "roles that need a new password": [name for name, login, *_ in roles if login and name not in verifiers],
    }
    yield from (f"{what}: {', '.join(names)}" for what, names in notes.items() if names)


def _find_owners(source: Session, target: Session) -> dict[str, bool]:
    """Return the roles that own something, but for the master user, and whether each is a superuser."""
    return {name: superuser for name, superuser in source.execute(_OWNERS) if name != target.info.user}


def _copy_settings(source: Session, target: Session) -> Iterator[str]:
    database = target.info.dbname
    for role, setting in source.execute(_SETTINGS, (target.info.user,)).fetchall():
        name, _, value = setting.partition("=")
        if role is None and name == "default_transaction_read_only":  # the usual way to stop a source's writes
            yield f"not imported: the database's setting {setting}"
            continue
        whose = render("role {} in database {}", role, database) if role else render("database {}", database)
        if harm := _HARMFUL.get(setting.lower()) or _HARMFUL.get(name):
            yield f"not imported: setting {setting} of {whose} ({harm})"
            continue
        change = f"alter {whose} set {render('{}', name)}"
        statement = f"{change} = {sql.quote(value)}"
        if name == "search_path":  # a literal would be one schema, and not a list
            statement = f"select set_config('search_path', {sql.quote(value)}, true); {change} from current"
        yield from _attempt(target, statement, f"setting {name} of {whose}")


def _attempt(target: Session, statement: str, what: str) -> Iterator[str]:
    try:
        target.execute(statement)
    except psycopg.Error as error:
        if target.broken:
            raise
        yield f"not imported: {what} ({explain(error)})"


def render_schema_access(source: Session, target: Session, name: str) -> str:
    """Return statements that let all owners create in all schemas, through a role `name`.

    Only a superuser can give a table to a role without that right. `revoke_schema_access` ends it.
    """
    members = [*_find_owners(source, target), target.info.user]
    template = """
        create role {0}; grant all on schema public to {0}; alter default privileges grant all on schemas to {0};
    """
    # From PostgreSQL 16 on this also reaches owners that are NOINHERIT
    grant = "grant {} to {} with inherit true;" if major_of(target) >= 16 else "grant {} to {};"
    return render(template, name) + "".join(render(grant, name, member) for member in members)


def revoke_schema_access(target: Session, name: str) -> None:
    """Drop the role of `render_schema_access`, if it is there."""
    if column(target, "select 1 from pg_roles where rolname = %s", name):
        target.execute(render("drop owned by {0}; drop role {0}", name))
