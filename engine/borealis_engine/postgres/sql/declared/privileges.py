"""Gives the groups of a database their privileges, on the objects that exist and on those that are created later."""

from collections.abc import Mapping
from typing import Final

from psycopg import sql

from borealis_engine.contract.declared import Access
from borealis_engine.host.errors import SpecInvalid
from borealis_engine.postgres.sql.declared.master import MasterSession, name_group
from borealis_engine.postgres.sql.session import rows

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
_LACKING: Final = """
    select name, rolname, pg_has_role(%(master)s, owner, 'usage') from ({objects}) o (id, name, owner)
    join pg_authid a on a.oid = owner where not rolsuper and not (
        select bool_and(has_{kind}_privilege(%(group)s, id, each)) from unnest(%(privileges)s::text[]) each
    ) order by 1
"""
_WITHOUT_DEFAULTS: Final = """
    select rolname from pg_authid creator
    where rolname <> %(group)s and not rolsuper and pg_has_role(%(master)s, oid, 'usage') and (
        rolname = %(master)s or oid in (select relowner from pg_class)
        or oid = (select datdba from pg_database where datname = current_database())
    ) and not %(privileges)s::text[] <@ array(
        select lower(privilege_type) from pg_default_acl, aclexplode(defaclacl)
        where defaclrole = creator.oid and defaclnamespace = 0 and defaclobjtype::text = %(code)s
          and grantee = (select oid from pg_authid where rolname = %(group)s)
    )
"""


async def keep_privileges(inside: MasterSession, database: str, access: Access) -> None:
    """Grant a group what it lacks in the session's database. Raise SpecInvalid if the master user cannot grant all."""
    group, foreign = name_group(database, access), ""
    for kind, privileges in PRIVILEGES[access].items():
        values = {"master": inside.master, "group": group, "privileges": list(privileges)}
        listed = sql.SQL(", ".join(privileges))
        if code := _DEFAULT_KINDS.get(kind):  # first, so that no object falls between the two
            for (creator,) in await rows(inside.connection, _WITHOUT_DEFAULTS, {**values, "code": code}):
                statement = f"alter default privileges for role {{}} grant {{}} on {kind}s to {{}}"
                await inside.run(statement, str(creator), listed, group)
        lacking = await rows(inside.connection, _LACKING.format(objects=_OBJECTS[kind], kind=kind), values)
        names = [sql.SQL(str(name)) for name, _, is_own in lacking if is_own]
        for first in range(0, len(names), BATCH):
            batch = sql.SQL(", ").join(names[first : first + BATCH])
            await inside.run(f"grant {{}} on {kind} {{}} to {{}}", listed, batch, group)
        others = (f"{kind} {name} belongs to {owner}" for name, owner, is_own in lacking if not is_own)
        foreign = foreign or next(others, "")
    if foreign:
        raise SpecInvalid(f"spec.grants: in database {database}, {foreign}; grant that role to the master user")
