"""Describes dropped tables, and checks that they can return under their names."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.tracing import UNDO_STAGING

from borealis_manage.errors import NotExact
from borealis_manage.importing.mysql.definitions import Definition, read_definitions
from borealis_manage.importing.mysql.servers import ImportSession, quote_text
from borealis_manage.importing.mysql.table_text import read_exact_definition
from borealis_manage.restoring.mysql import catalog
from borealis_manage.restoring.mysql.catalog import ForeignKey
from borealis_manage.undoing.mysql.past import MysqlTable, TableName
from borealis_manage.undoing.mysql.programs import NAME_TAKEN
from borealis_manage.undoing.mysql.staging import MysqlWorkspace, read_unique_keys
from borealis_manage.undoing.mysql.table_lines import TableLines, is_foreign_key, spell_collation, strip_column
from borealis_manage.undoing.values import ObjectAction, PlannedObject


@dataclass(slots=True, kw_only=True)
class DroppedTable:
    """A table as it was before a chosen transaction dropped it. Its rows are in the `ChangeFile`."""

    table: MysqlTable
    number: int  # of that transaction
    lines: TableLines
    keys: Sequence[ForeignKey]  # its own
    unique_keys: Mapping[str, Sequence[str]]
    triggers: Sequence[Definition]  # in the order in which they fire
    has_holder: bool = False  # the chosen transactions have created another table under its name

    @classmethod
    def read(cls, past: ImportSession, table: MysqlTable, number: int) -> DroppedTable:
        """Return a table of the private server."""
        lines = TableLines.parse(read_exact_definition(past, table.path))
        has_keys = any(map(is_foreign_key, lines.constraints))
        keys = catalog.list_foreign_keys(past, table.path[0]) if has_keys else []
        return cls(
            table=table,
            number=number,
            lines=lines,
            keys=[each for each in keys if each.child == table.path],
            unique_keys=read_unique_keys(past, table.path),
            triggers=read_triggers(past, table.path),
        )


def read_triggers(session: ImportSession, path: TableName, event: str = "") -> list[Definition]:
    """Return the triggers of a table in the order in which they fire, without guards. `event` selects some."""
    others = {
        f"TRIGGER {path[0]}.{name}"
        for name, (table, own) in catalog.list_triggers(session, path[0]).items()
        if table != path[1] or event not in ("", own) or name.startswith(UNDO_STAGING)
    }
    return list(read_definitions(session, [path[0]], ["TRIGGER"], others))


def create_stand_ins(session: ImportSession, dropped: Mapping[TableName, DroppedTable]) -> dict[TableName, str]:
    """Return an empty temporary table with the columns of each dropped one, for a plan."""
    names = {path: MysqlWorkspace(session, path[0], locks=False).name_table() for path in dropped}
    for path, each in dropped.items():
        lines = (spell_collation(each.lines.columns[column.name], column.collation) for column in each.table.columns)
        columns = ", ".join(map(strip_column, lines))
        session.run(f"create temporary table {names[path]} (borealis_row int invisible primary key, {columns})")
    return names


def plan_tables(session: ImportSession, dropped: Mapping[TableName, DroppedTable]) -> list[PlannedObject]:
    """Return the entries of the plan, and leave out the triggers in conflict. Raise NotExact if a name is taken."""
    objects = list[PlannedObject]()
    for database in dict.fromkeys(path[0] for path in dropped):
        own = {path[1]: each for path, each in dropped.items() if path[0] == database}
        _require_names(session, database, own)
        taken = {name for name, (table, _) in catalog.list_triggers(session, database).items() if table not in own}
        for each in own.values():
            objects += _describe_table(each, taken)
            each.triggers = [trigger for trigger in each.triggers if trigger.name not in taken]
            taken.update(trigger.name for trigger in each.triggers)
    parents = {(key.parent[0], key.parent[1]): key for each in dropped.values() for key in each.keys}
    for path, key in parents.items():
        if path not in dropped and path[1] not in catalog.list_relations(session, path[0]):
            raise NotExact(
                f"{key.title} refers to {'.'.join(path)}, which no longer exists",
                remedy="add the transaction that has dropped it with --include",
            )
    return objects


def _describe_table(dropped: DroppedTable, taken: set[str]) -> Iterator[PlannedObject]:
    if dropped.has_holder:
        yield PlannedObject(name=f"table {dropped.table.title}", action=ObjectAction.DROP)
    yield PlannedObject(name=f"table {dropped.table.title}", action=ObjectAction.RECREATE)
    for each in dropped.triggers:
        conflict = NAME_TAKEN if each.name in taken else ""
        yield PlannedObject(
            name=f"trigger {each.database}.{each.name}", action=ObjectAction.RECREATE, conflict=conflict
        )


def _require_names(session: ImportSession, database: str, dropped: Mapping[str, DroppedTable]) -> None:
    if database not in session.column("show databases"):
        raise NotExact(f"database {database} no longer exists")
    present = catalog.list_relations(session, database)
    taken = list_constraints(session, database)
    for name, each in dropped.items():
        if name in present and not each.has_holder:
            raise NotExact(
                f"another table or view has the name {each.table.title}",
                remedy="rename that one, or add the transactions that have created and filled it with --include",
            )
        for title in each.lines.constraints:
            if (owner := taken.get(title.lower(), name)) not in dropped:
                problem = f"table {database}.{owner} has taken the name of {title} of {each.table.title}"
                raise NotExact(problem, remedy="give that constraint another name")


def list_constraints(session: ImportSession, database: str) -> dict[str, str]:
    """Return the table of each foreign key and check of a database, by the constraint's title in lower case."""
    rows = session.ask(f"""
        select constraint_type, constraint_name, table_name from information_schema.table_constraints
        where constraint_schema = {quote_text(database)} and constraint_type in ('FOREIGN KEY', 'CHECK')""")
    return {f"{kind} {quote_name(name)}".lower(): table for kind, name, table in rows}
