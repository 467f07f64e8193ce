"""Compares a restored copy of a table with the live table. Text is compared byte by byte, regardless of collation."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.importing.mysql.servers import StatementRefused
from borealis_manage.restoring.comparison import Comparison, Dialect, SharedColumn, count_rows
from borealis_manage.restoring.mysql import catalog
from borealis_manage.restoring.mysql.catalog import DescribedColumn, ForeignKey
from borealis_manage.restoring.mysql.staging import StagedTables
from borealis_manage.restoring.names import TablePath
from borealis_manage.restoring.values import RestoredTable

DIALECT: Final = Dialect(
    differs="NOT (({}) <=> ({}))",
    digest="SHA2(CONCAT_WS(',', {}), 256)",
    digested="IFNULL(SHA2({}, 256), '')",
    update="UPDATE {live} t JOIN {copy} c ON {match}\n  SET {assignments}\n  WHERE {differs}",
    assigned="t.{}",
    join_inserts=lambda inserts: ["SET foreign_key_checks = 0", *inserts, "SET foreign_key_checks = 1"],
    begin=(
        "SET sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', time_zone = '+00:00'",
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",  # which locks only the rows that change
        "BEGIN",
    ),
)
_BY_VALUE: Final = (
    *("tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "double"),
    *("year", "date", "time", "datetime", "timestamp"),
)


def compare_copy(staged: StagedTables, name: str, table: RestoredTable) -> Comparison:
    """Compare a restored table in the staging database with the live table, and count the rows that differ.

    If they cannot be counted, add a warning with the reason to the restore's result.
    """
    staged.show(f"comparing {table.name} with its copy")
    target = staged.target
    path = (staged.database, name)
    copy = quote_name(staged.staging, name)
    # A generated key identifies no row of the application: it restarts with TRUNCATE, and a dump leaves it out
    old, new = (
        {each.name: each for each in catalog.read_columns(session, path) if not each.is_generated_key}
        for session in (staged.past, target)
    )
    key: list[str] = next((each for each in catalog.list_keys(staged.past, path) if new.keys() >= set(each)), [])
    references = catalog.list_foreign_keys(target, staged.database)
    triggers = catalog.list_triggers(target, staged.database)
    pair = Comparison(
        table=table,
        dialect=DIALECT,
        live=quote_name(*path),
        copy=quote_name(staged.destination, staged.names[name]),
        columns=[_share(old[each], new[each], in_key=each in key) for each in new if each in old],
        is_partial=bool(staged.condition),
        parents=[quote_name(*each.parent) for each in references if each.child == path],
        cascading=sorted(quote_name(*each) for each in _find_cascading(path, references)),
        triggers=[each for each, (on, event) in triggers.items() if on == name and event != "DELETE"],
        dropped=[each for each in old if each not in new],
        added=[each for each in new if each not in old],
    )
    if pair.live in pair.parents:  # InnoDB checks each row immediately, perhaps before its parent is restored
        pair = replace(pair, before=["SET foreign_key_checks = 0"], after=["SET foreign_key_checks = 1"])
    try:
        if len(key) == 1 and new[key[0]].counts:
            reused = f"select 1 from {quote_name(*path)} where {key[0]} >= {catalog.read_counter(target, path)} limit 1"
            pair = replace(pair, counter=key[0], restarted=key[0] if staged.past.ask(reused) else "")
        return count_rows(pair, copy, lambda query: [int(each or 0) for each in target.ask(query)[0]])
    except StatementRefused as error:
        staged.notes.append(f"{table.name} cannot be compared with its copy ({error.answer})")
        return pair


def _find_cascading(path: TablePath, references: Sequence[ForeignKey]) -> set[TablePath]:
    """Return the tables whose rows a deletion from this one changes, at any depth."""
    losing = {path}
    while more := {key.child for key in references if key.parent in losing and key.on_delete == "CASCADE"} - losing:
        losing |= more
    return {key.child for key in references if key.parent in losing and key.on_delete in ("CASCADE", "SET NULL")}


def _share(old: DescribedColumn, new: DescribedColumn, *, in_key: bool) -> SharedColumn:
    value = f"c.{new.name}"
    converted = value
    if new.charset and old.collation != new.collation:
        converted = f"CONVERT({value} USING {new.charset}) COLLATE {new.collation}"
    return SharedColumn(
        name=new.name,
        value=value,
        old=_render_exact(converted, new.kind),
        live=_render_exact(f"t.{new.name}", new.kind),
        match=f"t.{new.name} = {converted}" if in_key else "",
        is_generated=new.generated,
        matches_loosely=bool(new.charset),
        has_new_type=(old.type, old.charset) != (new.type, new.charset),
        old_type=f"{old.type} CHARACTER SET {old.charset}" if old.charset else old.type,
        loses=_render_loss(value, old, new),
    )


def _render_loss(value: str, old: DescribedColumn, new: DescribedColumn) -> str:
    """Return the condition that the new character set lacks a character of a value. No other conversion is made."""
    if not old.charset or not new.charset or old.charset == new.charset:
        return ""
    returned = f"CONVERT(CONVERT({value} USING {new.charset}) USING {old.charset})"
    return DIALECT.differs.format(_render_exact(returned, old.kind), _render_exact(value, old.kind))


def _render_exact(value: str, kind: str) -> str:
    if kind == "float":
        return f"{value} * 1e0"
    return value if kind in _BY_VALUE else f"CAST({value} AS BINARY)"
