"""Temporary changes to the target that let the import create objects and copy rows without a superuser.

- A helper role, named after the import, provides CREATE on all schemas, because only a superuser can transfer a table
  to an owner that lacks this privilege. It also provides access to objects whose owners have had their own privileges
  revoked on the source.
- Functions get a search_path, because replication workers and pg_restore use an empty one, unlike the applications for
  which the functions were written.
- The master user gets the settings that replication workers need, which override the database's settings.

Invariant: `render_removal` undoes all of these changes, and is safe to repeat.
"""

import re
from typing import Final

from psycopg import sql

from borealis_manage.importing.importer import SCHEMA
from borealis_manage.importing.postgres.record import ImportPlan
from borealis_manage.importing.postgres.roles import find_owners
from borealis_manage.importing.postgres.servers import Session, column, major_of, render, render_block
from borealis_manage.importing.postgres.survey import FUNCTIONS, HERE, RELATIONS

_FOR_WORKERS: Final = {
    **dict.fromkeys(("statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout"), "0"),
    "transaction_timeout": "0",
    "array_nulls": "on",
    "xmloption": "content",
    "lc_monetary": "C",
}
_OWN_SETTINGS: Final = f"""
    select unnest(setconfig) from pg_db_role_setting where setdatabase = {HERE} and pg_get_userbyid(setrole) = user
"""
_PATHS: Final = f"""
    select reset_val from pg_settings where name = 'search_path' union all (
        select substr(setting, length('search_path=') + 1) from pg_db_role_setting, unnest(setconfig) setting
        where setting ^@ 'search_path=' and setdatabase in (0, {HERE}) order by setrole)
"""
_PATH_ITEM: Final = re.compile(r'"((?:[^"]|"")*)"|([^,\s]+)')
# Indexes and generated columns may call these only because the planner inlines them, which a setting prevents
_INLINED: Final = f"""
    select name from {FUNCTIONS} where provolatile <> 'i' and oid in (
        select refobjid from pg_depend d where refclassid = 'pg_proc'::regclass and (classid = 'pg_class'::regclass
            or classid = 'pg_attrdef'::regclass and objid in (
                select a.oid from pg_attrdef a join pg_attribute on (attrelid, attnum) = (adrelid, adnum)
                where attgenerated <> '')))
"""
# The last schema of the path marks it as the import's
_SET_PATHS: Final = f"""
    select format('alter function %s set search_path = %s, %s, {SCHEMA}', name, {{path}}, pronamespace::regnamespace)
    from {FUNCTIONS} where prokind = 'f' and prosqlbody is null and name <> all({{inlined}}::text[])
      and prolang not in (select oid from pg_language where lanname in ('c', 'internal'))
      and pg_has_role(proowner, 'usage') and not exists (select from unnest(proconfig) s where s ^@ 'search_path=')
"""
_RESET_PATHS: Final = f"""
    select format('alter function %s reset search_path', name) from {FUNCTIONS}
    where exists (select from unnest(proconfig) s where s ~ '^search_path=.*, {SCHEMA}$')
"""
_LEND: Final = f"""
    select format('grant all on %s to %I', name, {{role}}) from {RELATIONS} where pg_has_role(relowner, 'usage')
      and not relacl @> (acldefault(case relkind when 'S' then 's' else 'r' end::"char", relowner))[1]
    union all select format('grant execute on routine %s to %I', name, {{role}}) from {FUNCTIONS}
    where proacl is not null and pg_has_role(proowner, 'usage') and (not prosecdef or oid in (
        select refobjid from pg_depend where refclassid = 'pg_proc'::regclass and classid <> 'pg_trigger'::regclass))
"""
# A revocation counts for one grantor, which PostgreSQL chooses among the roles of the session
_TAKE_BACK: Final = """
    declare lender oid := to_regrole({role}); holder name;
    begin
        if lender is null then return; end if;
        execute format('drop owned by %I', {role});
        for holder in select pg_get_userbyid(member) from pg_auth_members where roleid = lender loop
            exit when not exists (select from pg_shdepend where refobjid = lender and deptype = 'a' and dbid <> 0);
            execute format('set local role %I; drop owned by %I; reset role', holder, {role});
        end loop;
        execute format('drop role %I', {role});
    end
"""


def render_role(source: Session, target: Session, name: str) -> str:
    """Return statements that create the import's temporary helper role, with CREATE on all schemas."""
    template = """
        create role {0}; grant all on schema public to {0}; alter default privileges grant all on schemas to {0};
    """
    # From PostgreSQL 16 on this also reaches owners that are NOINHERIT
    grant = "grant {} to {} with inherit true;" if major_of(target) >= 16 else "grant {} to {};"
    members = [*find_owners(source, target), target.info.user]
    return render(template, name) + "".join(render(grant, name, member) for member in members)


def render_lending(name: str) -> str:
    """Return SQL that grants the import's temporary role `name` the privileges needed to insert the copied rows.

    It must run after all other grants.
    """
    return _render_each(_LEND.format(role=sql.quote(name)))


def render_search_paths(source: Session) -> str:
    """Return SQL that temporarily sets a search_path on imported functions that have none.

    Replication workers and pg_restore use an empty search_path, under which such functions could fail. Each function
    gets the schemas in the source's search paths, and its own schema.
    """
    items = [item for path in column(source, _PATHS) for item in _PATH_ITEM.findall(path)]
    schemas = dict.fromkeys(quoted.replace('""', '"') or bare.lower() or "pg_catalog" for quoted, bare in items)
    path = ", ".join(render("{}", schema) for schema in schemas or ["pg_catalog"])
    return _render_each(_SET_PATHS.format(path=sql.quote(path), inlined=sql.quote(column(source, _INLINED))))


def read_master_settings(target: Session) -> dict[str, str | None]:
    """Return the master user's per-database settings that the import will override for its replication workers.

    A setting that is not set maps to None.
    """
    own = dict(setting.split("=", 1) for setting in column(target, _OWN_SETTINGS))
    known = column(target, "select name from pg_settings where name = any(%s)", list(_FOR_WORKERS))
    return {name: own.get(name) for name in known}


def render_worker_settings(target: Session, plan: ImportPlan) -> str:
    """Return SQL that applies the settings that replication workers need to the master user, as whom they log in."""
    return "".join(_render_setting(target, name, _FOR_WORKERS[name]) for name in plan.master_settings)


def render_removal(target: Session, plan: ImportPlan) -> str:
    """Return statements that remove the import's helper role, function search paths and temporary settings."""
    settings = "".join(_render_setting(target, name, value) for name, value in plan.master_settings.items())
    return settings + _render_each(_RESET_PATHS) + render_block(_TAKE_BACK.format(role=sql.quote(plan.name)))


def _render_setting(target: Session, name: str, value: str | None) -> str:
    change = render("alter role {} in database {} set {}", target.info.user, target.info.dbname, name)
    return f"{change} = {'default' if value is None else sql.quote(value)};"


def _render_each(query: str) -> str:
    """Return a statement that runs `query`, and executes each result row as SQL."""
    return render_block(f"declare step text; begin for step in {query} loop execute step; end loop; end")
