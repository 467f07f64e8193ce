"""Finds the constraints that could reject copied rows, and defers their creation on the target.

With a foreign key in place, a replicated TRUNCATE fails unless it includes all referencing tables. That cannot be
guaranteed: the source omits partitioned and unreplicated tables from it, and during the initial copy each table is
synchronized separately. A CHECK constraint that reads the clock, or calls a function that may read other tables, can
reject a row that it once accepted.
"""

from collections.abc import Iterator
from typing import Final

from borealis_manage.errors import InvalidState
from borealis_manage.importing.postgres.servers import Session, attempt, column
from borealis_manage.importing.postgres.survey import FUNCTIONS, RELATIONS

_KEYS: Final = f"""
    select c.oid from pg_constraint c join {RELATIONS} on r.oid = conrelid where contype = 'f' and conparentid = 0
"""
_PLAIN_KEYS: Final = f"{_KEYS} and convalidated and name = any(%s) and confrelid::regclass::text = any(%s)"
_NAMES: Final = "select oid, format('%I on %s', conname, conrelid::regclass) from pg_constraint where contype = 'f'"
_ORPHANS: Final = """
    select format('%%I on %%s', conname, conrelid::regclass), format(
        'select from %%s %%s f where %%s and not exists (select from %%s %%s p where %%s) limit 1',
        (select 'only' from pg_class where oid = conrelid and relkind = 'r'), conrelid::regclass, present,
        (select 'only' from pg_class where oid = confrelid and relkind = 'r'), confrelid::regclass, equal)
    from pg_constraint c, lateral (
        select string_agg(format('f.%%I is not null', f.attname), ' and ') as present, string_agg(
            format('p.%%I operator(%%s.%%s) f.%%I', p.attname, oprnamespace::regnamespace, oprname, f.attname), ' and '
        ) as equal
        from unnest(conkey, confkey, conpfeqop) k (own, other, comparison) join pg_operator o on o.oid = comparison
        join pg_attribute f on (f.attrelid, f.attnum) = (conrelid, own)
        join pg_attribute p on (p.attrelid, p.attnum) = (confrelid, other)) columns
    where c.oid = any(%s::oid[]) and convalidated and to_jsonb(c) ->> 'conperiod' is distinct from 'true'
"""
# Parents come first
_CHECKS: Final = rf"""
    select c.oid, name, quote_ident(conname), pg_get_constraintdef(c.oid),
        quote_nullable(obj_description(c.oid, 'pg_constraint'))
    from pg_constraint c join {RELATIONS} on r.oid = conrelid
    where contype = 'c' and conislocal and convalidated and (conbin::text ~ 'SQLVALUEFUNCTION' or exists (
        select from regexp_matches(conbin::text, 'funcid (\d+)', 'g') called where called[1]::oid in (
            select oid from {FUNCTIONS} union all select oid from pg_proc
            where proname ~ '^(now|age|current_setting|(clock|statement|transaction)_timestamp)$')))
    order by coninhcount, c.oid
"""
_HAS: Final = "select convalidated from pg_constraint where conrelid = to_regclass(%s) and quote_ident(conname) = %s"


def find_late(source: Session) -> set[int]:
    """Return the OIDs of the constraints that the target must not have during the first copy of the rows."""
    others = column(source, f"{_KEYS} union select oid from pg_constraint where not convalidated")
    return {*others, *column(source, _CHECKS)}


def find_keys(source: Session, replicated: list[str]) -> tuple[set[int], set[int]]:
    """Return the OIDs of the source's foreign keys in two sets, according to when the target can create them.

    Keys in the first set can be added right after the initial copy. Keys in the second must wait for the cut-over.
    """
    plain = set(column(source, _PLAIN_KEYS, replicated, replicated))
    return plain, set(column(source, _KEYS)) - plain


def find_present_keys(source: Session, target: Session) -> set[int]:
    """Return the OIDs of the source's foreign keys that the target has."""
    present = {name for _, name in target.execute(_NAMES)}
    return {oid for oid, name in source.execute(_NAMES) if name in present}


def require_no_orphans(source: Session, keys: set[int]) -> None:
    """Raise CommandError if source rows violate one of these foreign keys, as they can if triggers were disabled."""
    for name, query in source.execute(_ORPHANS, (list(keys),)).fetchall():
        if source.execute(query).rowcount:
            raise InvalidState(f"rows of the source violate its foreign key {name}", reason="SourceUnfit")


def render_dropping_checks(source: Session) -> str:
    """Return SQL that drops the CHECK constraints that could reject rows during the copy.

    pg_dump creates them as part of CREATE TABLE, so they must be dropped and added back later.
    """
    checks = source.execute(_CHECKS).fetchall()
    return "".join(f"alter table {table} drop constraint if exists {name};\n" for _, table, name, *_ in checks)


def render_adding_checks(source: Session, target: Session) -> str:
    """Return SQL that adds back, as NOT VALID, the CHECK constraints that were dropped for the copy."""
    return "".join(
        f"alter table {table} add constraint {name} {check} not valid;\n"
        f"comment on constraint {name} on {table} is {comment};\n"
        for _, table, name, check, comment in reversed(source.execute(_CHECKS).fetchall())
        if not column(target, _HAS, table, name)
    )


def validate_checks(source: Session, target: Session) -> Iterator[str]:
    """Validate the CHECK constraints that were added after the copy, and yield a warning for each that fails."""
    for _, table, name, *_ in source.execute(_CHECKS).fetchall():
        if column(target, _HAS, table, name) == [False]:
            note = f"NOT VALID, so in force for new rows only: check {name} on {table}"
            yield from attempt(target, f"alter table {table} validate constraint {name}", note)
