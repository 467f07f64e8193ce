"""All that a client can observe of a statement or a database, in a form that two servers can be compared by."""

import re
from typing import NamedTuple

import pymysql

# The names of intermediate tables contain process and session IDs
_INTERNAL_NAME = re.compile(r"#sql[-\w]*")
# If several foreign keys prevent a DROP or a TRUNCATE, the error names that of the table which was rebuilt longest ago.
# Borealis rebuilds a table before it numbers the rows, even if that ALTER TABLE then fails.
_ANY_CHILD = re.compile(r"^(Error (?:3730|1701) .*? a foreign key constraint) .*")
# A replica's counter omits values that were rolled back. After CREATE TABLE ... SELECT, a replica spells out the
# collation that the writer's column has by default; the list of columns has the collations in effect. With
# sql_quote_show_create = 0, stock MySQL stores expressions without quotes.
_INCIDENTAL = re.compile(rb" AUTO_INCREMENT=\d+|(?<!DEFAULT) CHARACTER SET \w+| COLLATE \w+|`")
_PROGRAMS = {
    "triggers": """select trigger_name, event_object_table, action_statement, sql_mode from information_schema.triggers
        where trigger_schema = database()""",
    "views": """select table_name, replace(view_definition, '`', '') from information_schema.views
        where table_schema = database()""",
    "routines": """select routine_name, routine_definition, routine_comment, sql_mode from information_schema.routines
        where routine_schema = database()""",
}


class Outcome(NamedTuple):
    error: int
    rows: tuple
    affected: int
    insert_id: int | None
    warnings: tuple[str, ...]  # with the error's message


def connect(**login):
    """Open a session that returns values as the server has sent them."""
    return pymysql.connect(**login, autocommit=True, conv={}, use_unicode=False, ssl_disabled=True, read_timeout=120)


def read_rows(session, query):
    with session.cursor() as cursor:
        cursor.execute(query)
        return cursor.fetchall()


def run(session, statement):
    with session.cursor() as cursor:
        try:
            cursor.execute(statement)
            result = 0, tuple(cursor.fetchall()), cursor.rowcount, cursor.lastrowid
        except pymysql.MySQLError as error:
            assert session.open, f"the server has closed the connection at: {statement}"
            result = error.args[0], (), 0, None
    warnings = (b" ".join(each).decode(errors="replace") for each in read_rows(session, "show warnings"))
    return Outcome(*result, tuple(_ANY_CHILD.sub(r"\1", _INTERNAL_NAME.sub("#sql", each)) for each in warnings))


def list_tables(session):
    tables = read_rows(session, "show full tables where table_type = 'BASE TABLE'")
    return [f"`{name.decode()}`" for name, _ in tables]


def read_database(session):
    """Return the definitions, the rows and the results of searches, by a description of each."""
    found = {kind: sorted(read_rows(session, query)) for kind, query in _PROGRAMS.items()}
    for table in list_tables(session):
        [(_, definition)] = read_rows(session, f"show create table {table}")
        columns = [each[:3] for each in read_rows(session, f"show full columns from {table}")]
        values = ", ".join(_render_exactly(f"`{name.decode()}`", kind) for name, kind, _ in columns)
        words = ("about", "the", "noir") if b"FULLTEXT" in definition else ()
        found[f"definition of {table}"] = _INCIDENTAL.sub(b"", definition).split(b"\n")
        found[f"columns of {table}"] = columns
        conditions = [f"where match (s) against ('{word}' in boolean mode)" for word in words]
        for condition in ("use index ()", *conditions):
            rows = read_rows(session, f"select {values} from {table} {condition}")
            found[f"rows of {table} {condition}"] = sorted(rows, key=repr)
    return found


def _render_exactly(column, kind):
    return f"cast({column} as {'double' if kind == b'float' else 'binary'})"
