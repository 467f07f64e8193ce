"""Describes the parts of a table that pg_dump prints only within CREATE TABLE: columns, defaults and checks."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from borealis_manage.importing.postgres.servers import Session
from borealis_manage.restoring.postgres.toc import POST_DATA, DumpedObject

_TABLE: Final = """
    select c.oid::regclass::text, nspname, relname, pg_get_userbyid(relowner), relispartition,
        coalesce(pg_partition_root(c.oid), c.oid)::oid,
        relkind = 'r' and not relispartition and exists (select from pg_inherits where c.oid in (inhrelid, inhparent))
    from pg_class c join pg_namespace n on n.oid = relnamespace where c.oid = %s and relkind in ('r', 'p')
"""
_COLUMNS: Final = """
    select attnum, quote_ident(attname), format_type(atttypid, atttypmod), atttypid,
        coalesce(' collate ' || nullif(attcollation, typcollation)::regcollation::text, ''), attnotnull,
        coalesce(pg_get_expr(adbin, adrelid), ''), attgenerated, a.xmin::text, array_remove(array[
            'set statistics ' || nullif(attstattarget, -1), 'set (' || array_to_string(attoptions, ', ') || ')',
            'set compression ' || case attcompression when 'p' then 'pglz' when 'l' then 'lz4' end,
            'set storage ' || case nullif(attstorage, typstorage)
                when 'p' then 'plain' when 'e' then 'external' when 'm' then 'main' when 'x' then 'extended' end], null)
    from pg_attribute a join pg_type t on t.oid = atttypid
        left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
    where attrelid = %s and attnum > 0 and not attisdropped order by attnum
"""
_PARTS: Final = """
    select d.tableoid, d.oid, 'DEFAULT', attname::text,
        format('only %%s alter %%I set default %%s', adrelid::regclass, attname, pg_get_expr(adbin, adrelid)),
        format('only %%s alter %%I drop default', adrelid::regclass, attname)
    from pg_attrdef d join pg_attribute on (attrelid, attnum) = (adrelid, adnum)
    where adrelid = %(oid)s and attgenerated = ''
    union all select tableoid, oid, 'CHECK CONSTRAINT', conname::text,
        format('%%s add constraint %%I %%s', conrelid::regclass, conname, pg_get_constraintdef(oid)),
        format('%%s drop constraint %%I', conrelid::regclass, conname)
    from pg_constraint where conrelid = %(oid)s and contype = 'c' and conislocal
"""


class DefinedColumn(NamedTuple):
    """A column. Its texts are SQL."""

    number: int
    name: str
    type: str
    type_oid: int
    collation: str  # the clause, if it is not that of the type
    is_required: bool
    expression: str  # the default, or that of a generated column
    generated: str  # attgenerated
    altered_by: str  # the transaction that last changed its row of pg_attribute
    options: list[str]  # actions of ALTER COLUMN

    @property
    def collated_type(self) -> str:
        """The type as a definition has it."""
        return self.type + self.collation

    @property
    def typed(self) -> tuple[int, str]:
        """What changes with the type, but not with its name."""
        return self.type_oid, self.type.partition("(")[2]

    def is_same(self, other: DefinedColumn | None) -> bool:
        """Return whether another description is of this column, with this type."""
        return other is not None and (other.number, other.typed) == (self.number, self.typed)


@dataclass(frozen=True, slots=True, kw_only=True)
class TableShape:
    """A table, which may be partitioned or a partition."""

    oid: int
    name: str  # quoted
    is_partition: bool
    root: int
    inherits: bool  # it is a parent or a child in the sense of INHERITS
    columns: Sequence[DefinedColumn]
    parts: Sequence[DumpedObject]  # defaults and checks, without their `number` and `needs`


class LostColumn(NamedTuple):
    """A column whose values a transaction has destroyed."""

    old: DefinedColumn
    successor: DefinedColumn | None  # the same column with another type, or a new one with its name


def read_shape(session: Session, oid: int) -> TableShape | None:
    """Return a table, or None if there is no such table."""
    if (found := session.execute(_TABLE, (oid,)).fetchone()) is None:
        return None
    name, schema, plain, owner, is_partition, root, inherits = found
    parts = [
        DumpedObject(
            number=0,
            catalog=catalog,
            oid=part,
            name=f"{plain} {own}",
            kind=kind,
            section=POST_DATA,
            create=f"alter table {create};\n",
            drop=f"alter table {drop};\n",
            schema=schema,
            owner=owner,
            needs=(),
        )
        for catalog, part, kind, own, create, drop in session.execute(_PARTS, {"oid": oid})
    ]
    columns = [DefinedColumn(*row) for row in session.execute(_COLUMNS, (oid,))]
    return TableShape(
        oid=oid, name=name, is_partition=is_partition, root=root, inherits=inherits, columns=columns, parts=parts
    )


def list_lost_columns(before: TableShape, after: TableShape, *, is_rewritten: bool) -> Iterator[LostColumn]:
    """Yield the columns that are dropped, replaced, or have got a type. A generated column only counts if dropped."""
    present = {each.number: each for each in after.columns}
    numbers = {each.number for each in before.columns}
    added: Mapping[str, DefinedColumn] = {each.name: each for each in after.columns if each.number not in numbers}
    for old in before.columns:
        if (new := present.get(old.number)) is None:
            yield LostColumn(old, added.get(old.name))
        elif not old.generated and (new.typed != old.typed or (is_rewritten and _has_same_type_again(old, new))):
            yield LostColumn(old, new)


def _has_same_type_again(old: DefinedColumn, new: DefinedColumn) -> bool:
    """ALTER COLUMN ... TYPE with USING can change the values alone. It still writes the column's row of the catalog."""
    is_alike = (old.name, old.is_required) == (new.name, new.is_required)
    return is_alike and old.altered_by != new.altered_by
