"""Describes the target's tables, and generates the SQL that inserts, changes and checksums their rows.

Values are represented as the raw bytes that SELECT returns for `TableColumn.selected`, without character set
conversion. The binlog decoder produces the same bytes, so the initial copy and the binlog replay store identical rows.
"""

import json
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.importing.mysql.json_values import build_json
from borealis_manage.importing.mysql.record import MysqlPlan
from borealis_manage.importing.mysql.servers import ImportSession, encode, quote_text

type Row = Sequence[bytes | None]
_BY_NUMBER: Final = frozenset({"enum", "set", "bit"})
_NUMBERS: Final = _BY_NUMBER | {"tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year"}
_FLOATS: Final = frozenset({"float", "double"})
GENERATED_KEY: Final = "my_row_id"  # the column that sql_generate_invisible_primary_key adds
_PLAIN: Final = _FLOATS | {"date", "time", "datetime", "timestamp"}


@dataclass(frozen=True, kw_only=True)
class TableColumn:
    """One column, as information_schema describes it."""

    name: str  # quoted
    kind: str  # its data_type
    charset: str  # empty unless it holds text
    unsigned: bool
    generated: bool
    in_key: bool  # in the primary key, or in the unique key that stands in for it

    @property
    def selected(self) -> str:
        """The SELECT expression that reads this column exactly. A plain SELECT would round a FLOAT to six digits."""
        if self.kind in _BY_NUMBER:
            return f"cast({self.name} as unsigned)"
        return f"{self.name} * 1e0" if self.kind in _FLOATS else self.name

    @cached_property
    def _opening(self) -> bytes:
        if self.kind in _NUMBERS:
            return b""
        charset = "utf8mb4" if self.kind == "json" else self.charset or "binary"
        return b"'" if self.kind in _PLAIN else f"_{charset}'".encode()

    def render(self, value: bytes | None) -> bytes:
        """Format a value of this column as an SQL literal or expression. None becomes NULL."""
        if value is None:
            return b"null"
        if self.kind == "json" and (built := build_json(value)):
            return built
        return self._opening + _escape(value) + b"'" if self._opening else value

    def render_match(self, value: bytes | None) -> bytes:
        """Return an SQL condition that matches `value`. Text in a non-key column is compared byte by byte."""
        name = encode(self.name)
        if value is None:
            return name + b" is null"
        if self.kind == "json":
            return b"cast(%s as binary) = cast(cast(%s as json) as binary)" % (name, self.render(value))
        if self.in_key or self.kind in _NUMBERS or self.kind in _PLAIN:
            exact = encode(self.selected) if self.kind in ("set", "bit") and not self.in_key else name
            return exact + b" = " + self.render(value)
        return b"cast(%s as binary) = _binary'%s'" % (name, _escape(value))


@dataclass(frozen=True, kw_only=True)
class TargetTable:
    """One table with all its columns, in their order."""

    name: str  # quoted, with its database
    columns: Sequence[TableColumn]

    @cached_property
    def stored(self) -> list[TableColumn]:
        """The columns that an INSERT or UPDATE can set, which excludes generated columns."""
        return [each for each in self.columns if not each.generated]

    @cached_property
    def has_key(self) -> bool:
        """Whether the table has a primary key, or a unique key that can replace it."""
        return any(each.in_key for each in self.columns)

    def render_insert(self, rows: Sequence[bytes]) -> bytes:
        """Return a multi-row INSERT for rows that are already formatted as SQL value lists."""
        return encode(f"insert into {self.name} ({', '.join(each.name for each in self.stored)}) values ") + b",".join(
            rows
        )

    def render_row(self, stored: Row) -> bytes:
        """Format one row for the VALUES clause of an INSERT. `stored` has the values of the non-generated columns."""
        return b"(" + b",".join([each.render(value) for each, value in zip(self.stored, stored, strict=True)]) + b")"

    def keep_stored(self, row: Row) -> Row:
        """Return a row without the values of generated columns."""
        return [value for each, value in zip(self.columns, row, strict=True) if not each.generated]

    def render_change(self, before: Row, after: Row | None) -> bytes:
        """Return the UPDATE or DELETE for one row. An UPDATE sets all columns, so ON UPDATE timestamps never fire."""
        pairs = zip(self.columns, before, strict=True)
        found = (each.render_match(old) for each, old in pairs if (each.in_key if self.has_key else not each.generated))
        where = b" where " + b" and ".join(found) + b" limit 1"
        if after is None:
            return encode(f"delete from {self.name}") + where
        values = zip(self.stored, self.keep_stored(after), strict=True)
        assigned = b",".join(encode(each.name) + b"=" + each.render(new) for each, new in values)
        return encode(f"update {self.name} set ") + assigned + where

    def render_digest(self) -> str:
        """Return the query for the number of rows and their digest, a sum that does not depend on their order."""
        values = ", ".join(f"ifnull(sha2({each.selected}, 256), '')" for each in self.stored)
        digest = f"cast(conv(left(sha2(concat_ws(',', {values}), 256), 15), 16, 10) as unsigned)"
        return f"select count(*), sum({digest}) from {self.name}"


def read_tables(source: ImportSession, target: ImportSession, plan: MysqlPlan) -> dict[str, TargetTable]:
    """Return the target's tables, by their quoted names.

    A generated invisible primary key that exists only in the target is omitted, because the target assigns its values.
    """
    rows = target.ask(f"""
        select table_schema, table_name, column_name, data_type, character_set_name, column_type like '% unsigned%',
            generation_expression <> '', column_key = 'PRI'
        from information_schema.columns join information_schema.tables using (table_schema, table_name)
        where table_schema in ({quote_text(*plan.databases)}) and table_type = 'BASE TABLE'
        order by 1, 2, ordinal_position""")
    columns = defaultdict[str, list[TableColumn]](list)
    for database, table, name, kind, charset, *flags in rows:
        unsigned, generated, in_key = (flag == "1" for flag in flags)
        columns[quote_name(database, table)].append(
            TableColumn(
                name=quote_name(name), kind=kind, charset=charset, unsigned=unsigned, generated=generated, in_key=in_key
            )
        )
    if keyed := find_generated_keys(target, plan.databases).intersection(columns):
        keys = _find_unique_keys(target, plan.databases)
        for name in keyed.difference(plan.generated_keys, find_generated_keys(source, plan.databases)):
            own = [each for each in columns[name] if each.name != quote_name(GENERATED_KEY)]
            columns[name] = [replace(each, in_key=each.name in keys.get(name, ())) for each in own]
    return {name: TargetTable(name=name, columns=found) for name, found in columns.items()}


def find_generated_keys(session: ImportSession, databases: Sequence[str]) -> set[str]:
    """Return the tables that appear to have MySQL's generated invisible primary key, judging by their columns."""
    rows = session.ask(f"""
        select table_schema, table_name from information_schema.columns
        where table_schema in ({quote_text(*databases)}) and column_name = '{GENERATED_KEY}'
            and extra like '%auto_increment%' and extra like '%INVISIBLE%'""")
    return {quote_name(*row) for row in rows}


def _find_unique_keys(target: ImportSession, databases: Sequence[str]) -> dict[str, list[str]]:
    """Return, for each table, the columns of a unique key that can replace the primary key."""
    rows = target.ask(f"""
        select table_schema, table_name, json_arrayagg(column_name) from information_schema.statistics
            left join information_schema.columns using (table_schema, table_name, column_name)
        where table_schema in ({quote_text(*databases)}) and not non_unique and index_name <> 'PRIMARY'
        group by table_schema, table_name, index_name
        having not max(nullable = 'YES' or not generation_expression <=> '')""")
    return {quote_name(database, table): [*map(quote_name, json.loads(names))] for database, table, names in rows}


def _escape(value: bytes) -> bytes:
    return value.replace(b"\\", b"\\\\").replace(b"'", b"\\'").replace(b"\0", b"\\0")
