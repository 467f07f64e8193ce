"""Restores a whole MySQL database.

Views and events can be created only after the tables have their final names. The RENAME TABLE that moves the tables
into place therefore also renames a marker table in the staging database. If the restore is interrupted and repeated,
the marker shows that only the views and events remain to be created.
"""

from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.transactions import STAGING

from borealis_manage.errors import OperationFailed
from borealis_manage.importing.mysql.definitions import Definition, disable, list_objects, read_definitions
from borealis_manage.importing.mysql.servers import ImportSession, quote_text
from borealis_manage.restoring.mysql.catalog import list_relations
from borealis_manage.restoring.mysql.staging import StagedTables
from borealis_manage.restoring.values import RestoreResult

LOADED: Final = f"{STAGING}loaded"
PUBLISHED: Final = f"{STAGING}published"


def find_published(target: ImportSession, staging: str) -> tuple[str, int] | None:
    """Detect an earlier database restore that was interrupted after it had moved its tables into place.

    Return the name of the restored database and the number of rows copied, or None if there was no such restore.
    """
    if PUBLISHED not in list_relations(target, staging):
        return None
    [(name, rows)] = target.ask(f"select name, copied from {quote_name(staging, PUBLISHED)}")
    return (name, int(rows)) if list_relations(target, name) else None


def publish_database(staged: StagedTables) -> int:
    """Load the staging tables, create the destination database with its routines, and move the tables into it.

    Return the number of rows restored.
    """
    rows = sum(staged.load().values())
    marker = quote_name(staged.staging, LOADED)
    staged.target.run(f"create table {marker} (name varbinary(256) primary key, copied bigint)")
    staged.target.run(f"insert into {marker} values ({quote_text(staged.destination)}, {rows})")
    query = "select default_collation_name from information_schema.schemata where schema_name = "
    [collation] = staged.past.column(query + quote_text(staged.database))
    staged.target.run(f"create database if not exists {quote_name(staged.destination)} collate {collation}")
    _create_missing(staged, ("FUNCTION", "PROCEDURE"))  # triggers call them
    staged.publish(((staged.staging, LOADED), (staged.staging, PUBLISHED)))
    return rows


def complete_database(staged: StagedTables, rows: int) -> RestoreResult:
    """Finish a database restore by creating its views and scheduled events, and return the result."""
    _create_missing(staged, ("VIEW", "EVENT"))
    return RestoreResult(
        database=staged.database,
        copy="" if staged.destination == staged.database else staged.destination,
        table_count=len(staged.names),
        rows=rows,
        notes=tuple(staged.notes),
    )


def _create_missing(staged: StagedTables, kinds: Sequence[str]) -> None:
    """Create the objects of these kinds that the restored database lacks, allowing for dependencies between views."""
    staged.past.run(f"use {quote_name(staged.database)}")  # then a view names the tables of its database without it
    waiting = [each for kind in kinds for each in _read_missing(staged, kind)]
    while waiting:
        refusals = [staged.create_program(each) for each in waiting]
        if all(refusals):
            staged.notes.extend(refusals)
            return
        waiting = [each for each, refusal in zip(waiting, refusals, strict=True) if refusal]


def _read_missing(staged: StagedTables, kind: str) -> list[Definition]:
    present = {name for _, name in list_objects(staged.target, [staged.destination], kind)}
    titles = {f"{kind} {staged.database}.{name}" for name in present}
    try:
        found = list(read_definitions(staged.past, [staged.database], [kind], titles))
    except OperationFailed as error:
        staged.notes.append(f"not restored: each {kind.lower()} ({error.__cause__ or error})")
        return []
    if kind == "EVENT" and staged.destination != staged.database:
        staged.notes.extend(f"{each.title} is disabled in the copy" for each in found)
        return [disable(each) for each in found]
    return found
