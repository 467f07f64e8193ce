"""Reads a database's schema, privileges and roles as named definitions (facts), and compares two databases.

Some differences are unavoidable: two servers may print the same definition differently, and some privileges cannot be
copied. The import therefore accepts the differences that exist right after the schema is copied, with a warning for
those in privileges. It rejects any difference that appears later.
"""

import hashlib
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

from borealis_manage.importing.importer import SCHEMA
from borealis_manage.importing.postgres.servers import Session
from borealis_manage.importing.postgres.survey import FUNCTIONS, RELATIONS

type Address = tuple[int, int]  # the OIDs of a catalog and of its row, as pg_dump has them
PRIVILEGE_PREFIXES: Final = (
    "GRANT ",
    "REVOKE ",
    "ALTER DEFAULT PRIVILEGES ",
    "owner of ",
)  # how the names of such facts begin
# An object is `own` unless it is a part of PostgreSQL, of an extension or of another object
_OBJECTS: Final = rf"""
    with found (catalog, oid, part, owner, acl, kind) as (
        select tableoid, oid, 0, relowner, relacl, case relkind when 'S' then 's' else 'r' end from pg_class
        where relkind in ('r', 'p', 'v', 'm', 'f', 'S')
        union all select c.tableoid, c.oid, attnum, relowner, attacl, 'c'
        from pg_attribute join pg_class c on c.oid = attrelid where attacl is not null and not attisdropped
        union all select tableoid, oid, 0, proowner, proacl, 'f' from pg_proc
        union all select tableoid, oid, 0, typowner, typacl, 'T' from pg_type
        union all select tableoid, oid, 0, nspowner, nspacl, 'n' from pg_namespace
        union all select tableoid, oid, 0, lanowner, lanacl, 'l' from pg_language
        union all select tableoid, oid, 0, fdwowner, fdwacl, 'F' from pg_foreign_data_wrapper
        union all select tableoid, oid, 0, srvowner, srvacl, 'S' from pg_foreign_server
    ), chosen as materialized (
        select found.*, own from found, lateral (
            select kind = 'n' and oid = 2200 or oid >= 16384 and not exists (
                select from pg_depend where (classid, objid, objsubid) = (catalog, oid, 0)
                  and (deptype = 'e' or deptype = 'i' and kind in ('f', 'T'))) as own) o
        where own or acl is not null
    ), objects as (
        select chosen.*, type || ' ' || regexp_replace(identity, '([(,])pg_catalog\.', '\1', 'g') as name, coalesce(
            (select initprivs from pg_init_privs where not own and (classoid, objoid, objsubid) = (catalog, oid, part)),
            acldefault(kind::"char", owner)) as initial
        from chosen, pg_identify_object(catalog, oid, part)
        where coalesce(schema, identity) !~ '^(pg_temp|pg_toast|{SCHEMA}$)'
    )
"""
# The grants and revocations since the object was created, because the initial privileges differ between versions
_GRANTS: Final = f"""{_OBJECTS}, lists as (
        select catalog, oid, owner, '' as head, name, acl, initial from objects where acl is not null
        union all select tableoid, oid, defaclrole, concat('ALTER DEFAULT PRIVILEGES FOR ROLE ', defaclrole::regrole,
                ' IN SCHEMA ' || nullif(defaclnamespace, 0)::regnamespace, ' '),
            '{{"r": "TABLES", "S": "SEQUENCES", "f": "FUNCTIONS", "T": "TYPES", "n": "SCHEMAS", "L": "LARGE OBJECTS"}}'
                ::jsonb ->> defaclobjtype::text, defaclacl,
            case defaclnamespace when 0 then acldefault(replace(defaclobjtype::text, 'S', 's')::"char", defaclrole) end
        from pg_default_acl
    )
    select concat(head, verb, ' ', privilege_type, ' ON ', name, case verb when 'GRANT' then ' TO ' else ' FROM ' end,
            case grantee when 0 then 'PUBLIC' when owner then 'its owner' else grantee::regrole::text end,
            case when is_grantable then ' WITH GRANT OPTION' end,
            ' GRANTED BY ' || nullif(grantor, owner)::regrole), '', catalog, oid
    from lists, lateral (
        with now as (select * from aclexplode(nullif(acl, '{{}}'))), was as (select * from aclexplode(initial))
        select 'GRANT' as verb, * from (table now except table was) granted
        union all select 'REVOKE', * from (table was except table now) revoked) changes
    where (privilege_type <> 'MAINTAIN' or %(maintain)s) and pg_get_userbyid(grantee) !~ '^{SCHEMA}_'
      and not (catalog = 'pg_foreign_data_wrapper'::regclass and pg_get_userbyid(grantee) = %(master)s)
    union all select 'owner of ' || name, pg_get_userbyid(owner), catalog, oid from objects where own and part = 0
"""
_SCHEMA: Final = f"""
    with relations as materialized (select * from {RELATIONS} where relkind in ('r', 'p', 'v', 'm', 'f', 'S', 'c'))
    select 'relation ' || name, row(relkind, relpersistence, relforcerowsecurity, pg_get_partkeydef(oid),
        pg_get_expr(relpartbound, oid), array(
            select inhparent::regclass from pg_inherits where inhrelid = r.oid order by inhseqno),
        (select row(seqtypid::regtype, seqincrement, seqmin, seqmax, seqcycle) from pg_sequence where seqrelid = r.oid)
    )::text, 'pg_class'::regclass::oid, oid from relations r
    union all select 'row security of ' || name, '', 0, oid from relations where relrowsecurity
    union all select 'column ' || name || '.' || quote_ident(attname), row(format_type(atttypid, atttypmod),
        attnotnull, attidentity, attgenerated, attcollation::regcollation, pg_get_expr(adbin, adrelid))::text,
        'pg_class'::regclass, r.oid
    from relations r join pg_attribute on attrelid = r.oid left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
    where attnum > 0 and not attisdropped
    union all select 'constraint ' || quote_ident(conname) || ' on ' || coalesce(name, contypid::regtype::text),
        pg_get_constraintdef(c.oid), c.tableoid, c.oid
    from pg_constraint c left join relations r on r.oid = conrelid
    where (name is not null or contypid >= 16384) and conislocal and conparentid = 0 and contype not in ('n', 't')
    union all select 'index ' || indexrelid::regclass, pg_get_indexdef(indexrelid), 'pg_class'::regclass, indexrelid
    from pg_index join relations r on r.oid = indrelid where (indisvalid or relkind = 'p') and not exists (
        select from pg_constraint where conindid = indexrelid and contype <> 'f')
    union all select 'trigger ' || quote_ident(tgname) || ' on ' || name, tgenabled::text || pg_get_triggerdef(t.oid),
        t.tableoid, t.oid
    from pg_trigger t join relations r on r.oid = tgrelid where not tgisinternal and tgparentid = 0
    union all select 'rule ' || quote_ident(rulename) || ' on ' || name, pg_get_ruledef(w.oid),
        case rulename when '_RETURN' then 'pg_class'::regclass else w.tableoid end,
        case rulename when '_RETURN' then r.oid else w.oid end
    from pg_rewrite w join relations r on r.oid = ev_class
    union all select 'policy ' || quote_ident(polname) || ' on ' || name, row(polcmd, polpermissive,
        array(select unnest(polroles)::regrole::text collate "C" order by 1), pg_get_expr(polqual, polrelid),
        pg_get_expr(polwithcheck, polrelid))::text, p.tableoid, p.oid
    from pg_policy p join relations r on r.oid = polrelid
    union all select 'function ' || name, row(prosrc, prosecdef, provolatile, proisstrict, prorettype::regtype,
        array(select s from unnest(proconfig) s where not s ^@ 'search_path='))::text, 'pg_proc'::regclass, oid
    from {FUNCTIONS}
    union all select 'type ' || enumtypid::regtype, array_agg(enumlabel order by enumsortorder)::text,
        'pg_type'::regclass, enumtypid
    from pg_enum group by enumtypid
"""
# Not LOGIN, limits, passwords and default_transaction_read_only: users change those to stop the source's writes
_ROLES: Final = """
    with roles as (select * from pg_roles where rolname = any(%(roles)s) and rolname <> %(master)s)
    select 'role ' || oid::regrole, row(rolinherit, rolcreatedb, rolcreaterole)::text, 0, 0 from roles
    union all select 'membership of ' || member::regrole || ' in ' || roleid::regrole, row(bool_or(admin_option),
        bool_or((to_jsonb(m) -> 'inherit_option')::bool), bool_or((to_jsonb(m) -> 'set_option')::bool))::text, 0, 0
    from pg_auth_members m where member in (select oid from roles) and pg_get_userbyid(roleid) <> %(master)s
      and pg_get_userbyid(roleid) !~ %(lender)s group by member, roleid
    union all (
        select distinct on (1) 'setting ' || split_part(setting, '=', 1) || ' of '
            || coalesce('role ' || nullif(setrole, 0)::regrole, 'the database'), setting, 0, 0
        from pg_db_role_setting, unnest(setconfig) setting
        where (setrole = 0 or setrole in (select oid from roles)) and not setting ^@ 'default_transaction_read_only='
          and setdatabase in (0, (select oid from pg_database where datname = current_database()))
        order by 1, setdatabase desc)
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fact:
    """One definition from the system catalogs, such as a column or a grant, as text that can be compared.

    `address` identifies its object by catalog and OID.
    """

    definition: str
    address: Address


@dataclass(frozen=True, slots=True, kw_only=True)
class Mismatch:
    """A catalog definition that differs between source and target, or exists in only one of them."""

    name: str
    source: Fact | None
    target: Fact | None

    @property
    def digest(self) -> str:
        """A hash of the source's and the target's definition. Only this is stored, as they may contain secrets."""
        sides = [fact and fact.definition for fact in (self.source, self.target)]
        return hashlib.sha256(repr(sides).encode()).hexdigest()[:12]

    def __str__(self) -> str:
        if self.source and self.target:
            return f"{self.name} differs"
        return f"{self.name} is only {'on the source' if self.source else 'in the cluster'}"


def read_facts(session: Session, *, roles: Collection[str], master: str, maintain: bool) -> dict[str, Fact]:
    """Return the definitions of a database's objects, privileges and roles, keyed by a descriptive name.

    Only the roles named in `roles` are described, except for `master`, the target's master user. `maintain` is whether
    both the source and the target support the MAINTAIN privilege.
    """
    values = {"roles": list(roles), "master": master, "maintain": maintain, "lender": f"^{SCHEMA}_"}
    with session.transaction():
        session.execute("set local jit = off")  # compiling takes longer than these queries
        rows = [*session.execute(_SCHEMA), *session.execute(_GRANTS, values), *session.execute(_ROLES, values)]
    return {name: Fact(definition=definition, address=(catalog, oid)) for name, definition, catalog, oid in rows}


def find_differences(
    source: Mapping[str, Fact],
    target: Mapping[str, Fact],
    *,
    late: Collection[Address],
    never: Collection[Address],
    complete: bool,
) -> list[Mismatch]:
    """Return the catalog definitions that differ between the source and the target, sorted by name.

    Objects in `never` are not imported, and are ignored. Objects in `late` are created only after the rows are copied.
    They are checked only for existence, and only once the import is `complete`.
    """
    found = []
    for name in sorted({*source, *target}):
        old = source.get(name)
        new = target.get(name)
        if old and (old.address in never or (old.address in late and (new or not complete))):
            continue
        if not old or not new or old.definition != new.definition:
            found.append(Mismatch(name=name, source=old, target=new))
    return found
