"""Grants privileges on a database's existing and future objects to its group roles, such as that for read access."""

from collections.abc import Mapping
from functools import partial
from typing import Final

from psycopg import sql

from borealis_engine.contract.declared import OWN_PREFIX, Access
from borealis_engine.engines.postgres.sql.declared.master import OWNING_PREFIX, Batch, MasterSession, name_group
from borealis_engine.engines.postgres.sql.session import rows
from borealis_engine.service.host.errors import SpecInvalid

BATCH: Final = 200  # objects in one GRANT
_CHANGE: Final = ("select", "insert", "update", "delete")
PRIVILEGES: Final[Mapping[Access, Mapping[str, tuple[str, ...]]]] = {
    Access.READ: {"database": ("connect",), "schema": ("usage",), "table": ("select",), "sequence": ("select",)},
    Access.WRITE: {
        "database": ("connect", "temporary"),
        "schema": ("usage",),
        "table": _CHANGE,
        "sequence": ("usage", "select", "update"),
    },
    Access.OWNER: {  # it owns what its members create, and needs these for what the master user creates
        "database": ("connect", "temporary", "create"),
        "schema": ("usage", "create"),
        "table": (*_CHANGE, "truncate", "references", "trigger"),
        "sequence": ("usage", "select", "update"),
    },
}
_DEFAULT_KINDS: Final = {"schema": "n", "table": "r", "sequence": "S"}  # as pg_default_acl has them
_OF_USERS: Final = "nspname !~ '^pg_' and nspname <> 'information_schema'"
_RELATIONS: Final = f"""
    select c.oid, format('%%I.%%I', nspname, relname), relowner
    from pg_class c join pg_namespace n on n.oid = relnamespace where {_OF_USERS} and relkind
"""
_OBJECTS: Final = {  # oid, quoted name, and owner
    "database": "select oid, quote_ident(datname), datdba from pg_database where datname = current_database()",
    "schema": f"select oid, quote_ident(nspname), nspowner from pg_namespace where {_OF_USERS}",
    "table": f"{_RELATIONS} in ('r', 'p', 'v', 'm', 'f')",
    "sequence": f"{_RELATIONS} = 'S'",
}
# PostgreSQL caches the memberships of one role at a time, so no query asks about two roles for each object
_LACKING: Final = """
    with lacking as materialized (
        select name, owner from ({objects}) o (id, name, owner) where not (
            select bool_and(has_{kind}_privilege(%(group)s, id, each)) from unnest(%(privileges)s::text[]) each
        )
    ), owners as materialized (
        select oid, rolname, pg_has_role(%(master)s, oid, 'usage') as is_reachable from pg_authid
        where not rolsuper and oid in (select owner from lacking)
    )
    select {columns} from lacking join owners on owners.oid = owner
"""
_WITHOUT_DEFAULTS: Final = """
    with creator as materialized (
        select oid, rolname from pg_authid where rolname <> %(group)s and not rolsuper and oid in (
            select oid from pg_authid where rolname = %(master)s
            union select relowner from pg_class
            union select datdba from pg_database where datname = current_database()
            union select member from pg_auth_members join pg_database on datdba = roleid
                where datname = current_database() and starts_with(pg_get_userbyid(datdba), %(owning)s)
        )
    )
    select rolname from creator where pg_has_role(%(master)s, oid, 'usage') and not %(privileges)s::text[] <@ array(
        select lower(privilege_type) from pg_default_acl, aclexplode(defaclacl)
        where defaclrole = creator.oid and defaclnamespace = 0 and defaclobjtype::text = %(code)s
          and grantee = (select oid from pg_authid where rolname = %(group)s)
    )
"""
_DEFAULTS: Final = """
    select distinct rolname from pg_default_acl, aclexplode(defaclacl) join pg_authid a on a.oid = grantee
    where defaclrole = (select oid from pg_authid where rolname = %s) and defaclnamespace = 0
        and defaclobjtype::text = %s and starts_with(rolname, %s)
"""


async def keep_privileges(inside: MasterSession, database: str, access: Access) -> None:
    """Grant any missing privileges to the group role that provides `access`, such as read access, to `database`.

    The session `inside` is connected to that database. Raise SpecInvalid if some privileges remain missing.
    """
    group = name_group(database, access)
    problems = [await _keep_kind(inside, group, kind, privileges) for kind, privileges in PRIVILEGES[access].items()]
    if problem := next(filter(None, problems), ""):
        raise SpecInvalid(f"spec.grants: in database {database}, {problem}")


async def revoke_defaults(inside: MasterSession, creator: str) -> None:
    """Revoke the default privileges that Borealis's group roles get on new objects of `creator` in this database."""
    for kind, code in _DEFAULT_KINDS.items():
        for (group,) in await rows(inside.connection, _DEFAULTS, (creator, code, OWN_PREFIX)):
            statement = f"alter default privileges for role {{}} revoke all on {kind}s from {{}}"
            await inside.run(statement, creator, str(group))


async def _keep_kind(inside: MasterSession, group: str, kind: str, privileges: tuple[str, ...]) -> str:
    """Grant privileges on all objects of a kind. Return why an object still lacks them, or an empty string."""
    values = {"master": inside.master, "group": group, "privileges": list(privileges), "owning": OWNING_PREFIX}
    listed = sql.SQL(", ".join(privileges))
    lacking = partial(_LACKING.format, objects=_OBJECTS[kind], kind=kind)

    async def grant_defaults(creators: Batch) -> None:
        names = sql.SQL(", ").join(sql.Identifier(str(name)) for (name,) in creators)
        await inside.run(f"alter default privileges for role {{}} grant {{}} on {kind}s to {{}}", names, listed, group)

    async def grant(objects: Batch) -> None:
        names = sql.SQL(", ").join(sql.SQL(str(name)) for (name,) in objects)
        await inside.run(f"grant {{}} on {kind} {{}} to {{}}", listed, names, group)

    if code := _DEFAULT_KINDS.get(kind):  # first, so that no object falls between the two
        await inside.in_batches(_WITHOUT_DEFAULTS, {**values, "code": code}, BATCH, grant_defaults)
    first = f"{lacking(columns='name, rolname, is_reachable')} order by name limit 1"
    if not await rows(inside.connection, first, values):
        return ""
    await inside.in_batches(f"{lacking(columns='name')} where is_reachable", values, BATCH, grant)
    for name, owner, is_reachable in await rows(inside.connection, first, values):
        if is_reachable:
            return f"{group} still lacks privileges on {kind} {name}; it is tried again every minute"
        return f"{kind} {name} belongs to {owner}; grant that role to the master user"
    return ""
