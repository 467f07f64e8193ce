"""Decides when a new table gets no generated invisible primary key, and when ALTER TABLE drops such a key. No I/O.

With `sql_generate_invisible_primary_key`, mysqld adds the column `my_row_id` to a new table without a primary key. It
then refuses statements that run on other servers, such as a later ADD PRIMARY KEY. These rules let them run.
"""

from collections.abc import Sequence
from typing import Final

from borealis_engine.engines.mysql.plugin.definitions import PresentColumn, TableDefinition

GENERATED: Final = "my_row_id"


def can_take_generated_key(table: TableDefinition) -> bool:
    """Return whether this new table needs a generated invisible primary key, and mysqld can add it without an error."""
    if table.partitioned or GENERATED in table.names or any(column.numbered for column in table.columns):
        return False
    # InnoDB and replicas use a unique key of whole NOT NULL columns as the primary key
    required = {column.name for column in table.columns if column.required}
    unique = [{column.name} for column in table.columns if column.unique]
    unique += (
        {token.name.lower() for token in key if token.key not in (",", "asc", "desc")} for key in table.unique_keys
    )
    return not any(key <= required for key in unique)


def may_displace_generated_key(table: TableDefinition) -> bool:
    """Return whether mysqld would refuse this ALTER TABLE if the table has a generated invisible primary key."""
    numbered = any(column.numbered for column in table.columns)
    return table.exists and GENERATED not in table.names and (table.names_key or numbered)


def render_displacement(table: TableDefinition, present: Sequence[PresentColumn]) -> str:
    """Return the clauses that make an ALTER TABLE first drop a generated invisible primary key; empty if unneeded.

    A new AUTO_INCREMENT column is numbered from 1 in the order of that key, so all replicas assign the same values.

    `present` lists the table's existing columns.
    """
    generated = any(each.name == GENERATED and each.numbered and each.in_key and each.invisible for each in present)
    if not (generated and may_displace_generated_key(table)):
        return ""
    numbering = ", AUTO_INCREMENT = 1, ALGORITHM = COPY" if any(column.numbered for column in table.columns) else ""
    return f"DROP COLUMN {GENERATED}{numbering},"


def explain_displacement(table: TableDefinition, present: Sequence[PresentColumn]) -> str:
    """Return an error message if an ALTER TABLE still conflicts with a generated invisible primary key.

    The plugin normally rewrites such a statement to drop that key, but cannot always do so. Return an empty string if
    there is no conflict.
    """
    clauses = render_displacement(table, present)
    return clauses and (
        "This table has a generated primary key. Borealis drops it only for an ALTER TABLE that is sent by itself, and "
        f"has no semicolon in it. Send it so, or write this after the table's name: {clauses}"
    )
