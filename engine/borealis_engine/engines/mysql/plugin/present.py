"""Reads the definition that a table has before a statement runs. None of these queries waits for a metadata lock."""

import re
from typing import Final

from borealis_engine.engines.mysql.plugin.definitions import PresentColumn
from borealis_engine.engines.mysql.sql.session import Session, Sessions

_ESCAPED: Final = re.compile(r"(?s)\\(.)")
_COLUMNS: Final = """
    select lower(column_name), data_type, extra, column_key = 'PRI', generation_expression
    from information_schema.columns join information_schema.tables using (table_schema, table_name)
    where table_schema = %s and table_name = %s and table_type = 'BASE TABLE'
"""
_CHECKS: Final = """
    select check_clause from information_schema.table_constraints
    join information_schema.check_constraints using (constraint_schema, constraint_name)
    where table_schema = %s and table_name = %s and constraint_type = 'CHECK'
"""
_INDEXED: Final = """
    select coalesce(lower(column_name), ''), coalesce(expression, '') from information_schema.statistics
    where table_schema = %s and table_name = %s
"""


async def read_columns(sessions: Sessions | Session, database: str, table: str) -> list[PresentColumn]:
    """Return the columns of a base table. The list is empty for a view, and for a table that does not exist."""
    return [
        PresentColumn(
            name=name,
            type=kind,
            numbered="auto_increment" in extra,
            in_key=in_key,
            invisible="INVISIBLE" in extra,
            expression=_unescape(expression),
            stored="STORED GENERATED" in extra,
        )
        for name, kind, extra, in_key, expression in await sessions.rows(_COLUMNS, (database, table))
    ]


async def read_checks(sessions: Sessions, database: str, table: str) -> list[str]:
    """Return the expressions of a table's CHECK constraints."""
    return [_unescape(check) for (check,) in await sessions.rows(_CHECKS, (database, table))]


async def read_indexed(sessions: Sessions, database: str, table: str) -> tuple[set[str], list[str]]:
    """Return the columns and the expressions that are parts of a table's indexes."""
    parts = await sessions.rows(_INDEXED, (database, table))
    return {name for name, _ in parts if name}, [_unescape(expression) for _, expression in parts if expression]


def _unescape(shown: str) -> str:
    """Return the text of an expression, which information_schema shows as if it were in a string."""
    return _ESCAPED.sub(r"\1", shown)
