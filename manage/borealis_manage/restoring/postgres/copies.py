"""Compares the copy of a table with the live table. Values are compared as text, because some types lack equality."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, NamedTuple

import psycopg
from psycopg import sql

from borealis_manage.importing.postgres.servers import Session, column
from borealis_manage.restoring.comparison import Comparison, Dialect, SharedColumn, count_rows
from borealis_manage.restoring.postgres.clone import RELATIONS
from borealis_manage.restoring.postgres.loader import ObjectLoader
from borealis_manage.restoring.postgres.rows import name_own_rows
from borealis_manage.restoring.postgres.sessions import explain_refusal
from borealis_manage.restoring.values import RestoredTable


def _join_inserts(inserts: Sequence[str]) -> list[str]:
    """Combine INSERTs into a single statement, so that foreign keys are checked only after all of them."""
    steps = ",\n".join(f"step{number} AS ({each})" for number, each in enumerate(inserts[:-1], 1))
    return [f"WITH {steps}\n{inserts[-1]}"]


DIALECT: Final = Dialect(
    differs="ROW({})::text <> ROW({})::text",
    digest="ROW({})::text",
    digested="{}",
    update="UPDATE {live} t SET {assignments}\n  FROM {copy} c WHERE {match}\n  AND {differs}",
    assigned="{}",
    join_inserts=_join_inserts,
    begin=("BEGIN",),
)
_LIVE: Final = f"""
    select c.oid, c.oid::regclass::text, pg_get_userbyid(relowner),
        relrowsecurity, relrowsecurity and relforcerowsecurity,
        relkind = 'r' and relhassubclass
    from {RELATIONS} where nspname = %s and relname = %s and relkind in ('r', 'p')
"""
_COLUMNS: Final = """
    select quote_ident(attname), format_type(atttypid, atttypmod), format_type(atttypid, -1), attgenerated <> '',
        attidentity = 'a', coalesce((
            select concat('OPERATOR(', oprnamespace::regnamespace, '.=)') from pg_operator o
            join pg_amop on amopopr = o.oid where (oprname, oprleft, oprright) = ('=', atttypid, atttypid)
            and oprnamespace <> 'pg_catalog'::regnamespace limit 1), '='),
        (select seqrelid::regclass::text from pg_sequence where seqrelid in (
                select objid from pg_depend where (classid, refclassid) = ('pg_class'::regclass, 'pg_class'::regclass)
                    and (refobjid, refobjsubid) = (attrelid, attnum)
                union all select refobjid from pg_attrdef d join pg_depend on (classid, objid) = (d.tableoid, d.oid)
                where (adrelid, adnum) = (attrelid, attnum) and pg_get_expr(adbin, adrelid) ^@ 'nextval(')
            and seqincrement > 0 and not seqcycle
            and atttypid in ('int2'::regtype, 'int4'::regtype, 'int8'::regtype) limit 1),
        atttypid >= 16384
    from pg_attribute where attrelid = %s and attnum > 0 and not attisdropped order by attnum
"""
_KEYS: Final = """
    select array_agg(quote_ident(attname) order by place) from pg_index
        cross join unnest(indkey::int2[]) with ordinality part (number, place)
        join pg_attribute on (attrelid, attnum) = (indrelid, number)
    where indrelid = %s and indisunique and indisvalid and indpred is null and indexprs is null and place <= indnkeyatts
    group by indexrelid, indisprimary having bool_and(attnotnull) order by indisprimary desc, indexrelid
"""
_TREE: Final = "select relid from given, pg_partition_tree(given.oid) union table given"
# A partition can have its own foreign keys and triggers, and can be restored by itself or with its root
_PARENTS: Final = f"""
    with given (oid) as (select %s::oid)
    select distinct unnest(array[confrelid::regclass, coalesce(pg_partition_root(confrelid), confrelid)])::text
    from pg_constraint where conrelid in ({_TREE}) and contype = 'f'
"""
_CHILDREN: Final = "select inhrelid::regclass::text from pg_inherits where inhparent = %s"
_CASCADING: Final = """
    with recursive keys (child, parent, action) as (
        select coalesce(pg_partition_root(conrelid), conrelid)::oid,
            coalesce(pg_partition_root(confrelid), confrelid)::oid, confdeltype
        from pg_constraint where confdeltype in ('c', 'n', 'd')
    ), reached (oid, loses_rows) as (
        select child, action = 'c' from keys, (select %s::oid) given (oid)
        where parent = coalesce(pg_partition_root(given.oid), given.oid)
        union select child, action = 'c' from reached join keys on parent = reached.oid where loses_rows
    ) select distinct oid::regclass::text from reached order by 1
"""
_TRIGGERS: Final = f"""
    with given (oid) as (select %s::oid) select distinct tgname from pg_trigger
    where tgrelid in ({_TREE}) and not tgisinternal and tgenabled in ('O', 'A') and tgtype & 20 > 0
"""  # 4 is INSERT, and 16 is UPDATE


@dataclass(frozen=True, slots=True)
class LiveTable:
    """A table in the running cluster, as opposed to the clone."""

    oid: int
    name: str  # quoted
    owner: str
    has_policies: bool
    hides_rows: bool  # also from its owner
    has_children: bool  # by inheritance


class _Attribute(NamedTuple):
    name: str
    type: str
    base_type: str  # without a length, to which an explicit cast would silently cut a value
    is_generated: bool
    is_identity: bool  # GENERATED ALWAYS
    equals: str
    sequence: str | None
    has_own_type: bool  # not a built-in one


def find_live(target: Session, schema: str, name: str) -> LiveTable | None:
    """Look up a table in the running cluster. Return None if it does not exist."""
    found = target.execute(_LIVE, (schema, name)).fetchone()
    return LiveTable(*found) if found else None


def compare_copy(loader: ObjectLoader, table: RestoredTable, oid: int, copy: str, live: LiveTable) -> Comparison:
    """Compare the restored table `copy` with the live table, and count the rows that differ.

    `oid` is the original table's OID in the temporary clone. If the comparison fails, add a warning to the result.
    """
    loader.show(f"comparing {table.name} with its copy")
    target = loader.target
    old = _read_columns(loader.past, oid)
    new = _read_columns(target, live.oid)
    key: list[str] = next((each for each in column(loader.past, _KEYS, oid) if new.keys() >= set(each)), [])
    shared = [each for each in new.values() if each.name in old]
    pair = Comparison(
        table=table,
        dialect=DIALECT,
        live=live.name,
        copy=copy,
        columns=[_share(old[each.name], each, in_key=each.name in key) for each in shared],
        is_partial=oid in loader.selections,
        only="ONLY " if live.has_children else "",
        overriding=" OVERRIDING SYSTEM VALUE" if any(each.is_identity for each in shared) else "",
        counter=key[0] if len(key) == 1 and new[key[0]].sequence else "",
        children=column(target, _CHILDREN, live.oid) if live.has_children else (),
        parents=column(target, _PARENTS, live.oid),
        cascading=column(target, _CASCADING, live.oid),
        triggers=column(target, _TRIGGERS, live.oid),
        dropped=[name for name in old if name not in new],
        added=[name for name in new if name not in old],
    )
    try:
        with target.transaction(force_rollback=True):  # which releases the lock on the live table
            for each in shared:
                pair = _advance_sequence(loader, pair, oid, old[each.name], each, is_key=key == [each.name])
            pair = count_rows(pair, copy, partial(_read_counts, target))
    except psycopg.Error as error:
        loader.notes.append(f"{table.name} cannot be compared with its copy ({explain_refusal(error)})")
    return _lift_policies(pair) if live.hides_rows else pair


def _read_counts(session: Session, query: str) -> list[int]:
    return [int(each or 0) for each in session.execute(query).fetchall()[0]]


def _read_columns(session: Session, oid: int) -> dict[str, _Attribute]:
    return {row[0]: _Attribute(*row) for row in session.execute(_COLUMNS, (oid,))}


def _share(old: _Attribute, new: _Attribute, *, in_key: bool) -> SharedColumn:
    plain = f"c.{new.name}"
    cast = _choose_cast(old, new)
    value = plain if old.base_type == new.base_type else f"{plain}{cast}{new.base_type}"
    return SharedColumn(
        name=new.name,
        value=value,
        old=plain if old.type == new.type else f"{plain}{cast}{new.type}",
        live=f"t.{new.name}",
        match=f"t.{new.name} {new.equals} {value}" if in_key else "",
        is_generated=new.is_generated,
        is_fixed=new.is_identity,
        matches_loosely=new.equals != "=",
        has_new_type=old.type != new.type,
        old_type=old.type,
        loses=_render_loss(plain, old, new),
    )


def _choose_cast(old: _Attribute, new: _Attribute) -> str:
    """Two user-defined types, such as two enums, have no cast but by their text."""
    return "::text::" if old.has_own_type and new.has_own_type and old.base_type != new.base_type else "::"


def _render_loss(value: str, old: _Attribute, new: _Attribute) -> str:
    """Return the condition that a value does not survive a conversion to the new type and back."""
    if old.type == new.type or (old.type, new.type) == ("json", "jsonb"):  # which changes only the notation
        return ""
    cast = _choose_cast(old, new)
    returned = f"{value}{cast}{new.type}{cast}{old.type}"
    if old.base_type.removesuffix("[]") == "numeric":  # whose equal values can have different texts
        return f"{returned} IS DISTINCT FROM {value}"
    return DIALECT.differs.format(returned, value)


def _advance_sequence(
    loader: ObjectLoader, pair: Comparison, oid: int, old: _Attribute, new: _Attribute, *, is_key: bool
) -> Comparison:
    """If a column's sequence was reset, add a setval to the generated SQL that puts the restored rows back.

    The setval moves the sequence past the restored values, so that new rows do not collide with them. Values above the
    sequence's position at the restore point are ignored, because they were assigned explicitly.
    """
    if not old.sequence or not new.sequence:
        return pair
    reached = "select last_value - (not is_called)::int from {}"
    [former] = column(loader.past, reached.format(old.sequence))
    [present] = column(loader.target, reached.format(new.sequence))
    # A clone's sequence is ahead of what was used, because the WAL reserves values
    table = name_own_rows(loader.past, oid)  # the copy may have only some of them
    [used] = column(loader.past, f"select max({old.name}) from {table} where {old.name} <= {former}")
    if used is None or used <= present:
        return pair
    advance = f"SELECT setval({sql.quote(new.sequence)}, {used}) FROM {new.sequence} WHERE last_value <= {used}"
    return replace(pair, before=(*pair.before, advance), restarted=new.name if is_key else pair.restarted)


def _lift_policies(pair: Comparison) -> Comparison:
    before = (*pair.before, f"ALTER TABLE {pair.live} NO FORCE ROW LEVEL SECURITY")
    after = ("SET CONSTRAINTS ALL IMMEDIATE", f"ALTER TABLE {pair.live} FORCE ROW LEVEL SECURITY")
    return replace(pair, before=before, after=after)
