"""Finds the accounts, prepared transactions and schema objects that prevent a major upgrade of MySQL.

During an upgrade, mysqld checks the syntax of stored programs. It overlooks the problems found here, or crashes.
"""

import re
from collections.abc import Collection, Iterable
from typing import Final

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.contract.text import abridge
from borealis_engine.engines.mysql.series import SERIES
from borealis_engine.engines.mysql.sql.session import Sessions

MOST_NAMES: Final = 10  # in one message
_ACCOUNTS: Final = "select concat(quote(user), '@', quote(host)) from mysql.user where plugin = %s"
# Each query returns a database, an object, and SQL text
_TABLE_EXPRESSIONS: Final = (
    """select table_schema, table_name, generation_expression from information_schema.columns
       where generation_expression <> ''""",
    """select table_schema, table_name, column_default from information_schema.columns
       where extra like '%DEFAULT_GENERATED%'""",
    "select table_schema, table_name, expression from information_schema.statistics where expression is not null",
    """select constraint_schema, table_name, check_clause from information_schema.check_constraints
       join information_schema.table_constraints using (constraint_schema, constraint_name)
       where constraint_type = 'CHECK'""",
)
_PROGRAM_BODIES: Final = (
    """select routine_schema, routine_name, routine_definition from information_schema.routines
       where routine_schema <> 'sys'""",
    "select trigger_schema, trigger_name, action_statement from information_schema.triggers",
    "select event_schema, event_name, event_definition from information_schema.events",
)
_VIEWS: Final = "select table_schema, table_name from information_schema.views where table_schema <> 'sys'"


async def list_blockers(sessions: Sessions, target: str) -> list[str]:
    """Return the problems that block an upgrade to MySQL version `target`, such as 9.7, each with its remedy."""
    series = SERIES[target]
    blockers = list[str]()
    for plugin in series.removed_login_plugins:
        if accounts := [account for (account,) in await sessions.rows(_ACCOUNTS, (plugin,))]:
            blockers.append(
                f"these accounts use {plugin}, which MySQL {target} has removed: {_join(accounts)}; run "
                "ALTER USER ... IDENTIFIED WITH caching_sha2_password BY '...' for each, or drop them"
            )
    if prepared := [xid for *_, xid in await sessions.rows("xa recover convert xid")]:
        blockers.append(f"these transactions are prepared: {_join(prepared)}; run XA COMMIT or XA ROLLBACK for each")
    if tables := await _find_callers(sessions, _TABLE_EXPRESSIONS, series.loadable_functions):
        blockers.append(
            f"MySQL {target} does not allow {_name_functions(target)} in a generated column, a default, an index or "
            f"a check constraint, as in these tables: {_join(tables)}; use SHA2(), or compute the value in a trigger"
        )
    return blockers


async def list_notes(sessions: Sessions, target: str) -> list[str]:
    """Return warnings about stored programs that may fail after an upgrade to MySQL version `target`.

    They do not block the upgrade, because the types of a program's expressions are known only when it runs.
    """
    programs = await _find_callers(sessions, _PROGRAM_BODIES, SERIES[target].loadable_functions)
    if not programs:
        return []
    return [
        f"in MySQL {target}, a call of {_name_functions(target)} fails if its argument is a number; check these "
        f"stored programs, and cast such arguments to CHAR: {_join(programs)}"
    ]


async def find_invalid_views(sessions: Sessions) -> dict[str, str]:
    """Return the views that cannot be queried, each with MySQL's error."""
    invalid = dict[str, str]()
    for database, name in await sessions.rows(_VIEWS):
        findings = await sessions.rows(f"check table {quote_name(database, name)}")
        if errors := [message for _, _, level, message in findings if level.lower() == "error"]:
            invalid[f"{database}.{name}"] = errors[0]
    return invalid


async def _find_callers(sessions: Sessions, queries: Iterable[str], functions: Collection[str]) -> set[str]:
    callers = set[str]()
    for query in queries:
        for database, name, text in await sessions.rows(query):
            called = re.findall(r"\b(\w+)\s*\(", str(text).lower())
            if not set(called).isdisjoint(functions):
                callers.add(f"{database}.{name}")
    return callers


def _name_functions(series: str) -> str:
    return " or ".join(f"{name.upper()}()" for name in SERIES[series].loadable_functions)


def _join(names: Collection[str]) -> str:
    return abridge(sorted(names), MOST_NAMES)
