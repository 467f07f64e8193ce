"""Rewrites settings, collations and stored programs that require MySQL 5.7, MariaDB or administrator privileges.

Quoted text is never changed, except for the value of sql_mode and the name of a collation.
"""

import re
from collections.abc import Container, Iterator
from typing import Final

from borealis_manage.importing.mysql.servers import unquote_name
from borealis_manage.importing.mysql.sql_text import (
    FLAGS,
    NAME,
    QUOTED,
    hide_comments,
    hide_quoted,
    rewrite,
    split_list,
)

BARE_CHARSET: Final = rf"\b(?:CHARSET|CHARACTER\s+SET)\b\s*+=?\s*+{NAME}(?!\s*(?:COLLATE|BINARY)\b)"
_DEFINER: Final = re.compile(rf"[^(@]*?\b(DEFINER\s*=\s*({NAME})@({QUOTED}|[\w.%-]+))", FLAGS)
_OF_MARIADB: Final = r"\b(?:utf|ucs|latin|ascii|cp)[a-z0-9]*_(?:\w+_)?(?:uca1400|nopad)_\w+"  # collations
_ASSIGNMENT: Final = re.compile(
    r"\s*(?:(GLOBAL|PERSIST|PERSIST_ONLY|SESSION|LOCAL)\s+|(@@)(?:(\w+)\s*\.\s*)?)?`?(@?\w*)", FLAGS
)
_OF_SERVER: Final = ("GLOBAL", "PERSIST", "PERSIST_ONLY")
_OLD_MODES: Final = frozenset(
    "NO_AUTO_CREATE_USER NO_FIELD_OPTIONS NO_KEY_OPTIONS NO_TABLE_OPTIONS DB2 MAXDB MSSQL MYSQL323 MYSQL40 ORACLE "  # noqa: SIM905
    "POSTGRESQL IGNORE_BAD_TABLE_OPTIONS EMPTY_STRING_IS_NULL SIMULTANEOUS_ASSIGNMENT TIME_ROUND_FRACTIONAL".split()
)


def translate_collations(statement: str, notes: set[str]) -> str:
    """Replace each MariaDB-only collation in a statement with the closest MySQL collation.

    A warning for the user is added to `notes` for each replacement.
    """

    def choose(old: str) -> str:
        charset = old.partition("_")[0]
        if old.endswith("_bin"):
            new = "utf8mb4_0900_bin" if charset == "utf8mb4" else f"{charset}_bin"
        elif "_uca1400_" not in old:
            new = old.replace("_nopad", "")
        elif charset == "utf8mb4":
            new = f"utf8mb4_0900_{old[-5:].replace('ai_cs', 'as_cs')}"
        else:
            new = f"{charset}_unicode_520_ci" if old.endswith("ai_ci") else f"{charset}_bin"
        notes.add(f"WARNING: the collation {old} becomes {new}, which compares some text differently")
        return new

    def replace(text: str) -> str:
        return re.sub(_OF_MARIADB, lambda found: choose(found[0].lower()), text, flags=FLAGS)

    return rewrite(statement, rf"{_OF_MARIADB}|\b(?:COLLATE|COLLATION_\w+)\s*=?\s*(?:{QUOTED})", replace)


def add_legacy_collation(clause: str) -> str:
    """Append the default collation of MariaDB and MySQL 5 to a `CHARACTER SET utf8mb4` clause that lacks COLLATE.

    MySQL 8 has a different default, which would change which values compare as equal.
    """
    return f"{clause} COLLATE utf8mb4_general_ci" if clause.rstrip("`'\"").lower().endswith("utf8mb4") else clause


def translate_mode(mode: str) -> str:
    """Return a value of sql_mode without the modes that MySQL 8 does not know."""
    return ",".join(each for each in mode.split(",") if each.strip().upper() not in _OLD_MODES)


def translate_settings(statement: str, notes: set[str]) -> str:
    """Return a SET statement without the assignments that need administrator privileges, or "" if none is left.

    Messages for the user about omitted global variables and replaced collations are added to `notes`.
    """
    kept = []
    scope = ""
    for assignment in split_list(hide_comments(statement).strip()[len("SET") :]):
        found = _ASSIGNMENT.match(assignment)
        keyword, marked, prefix, name = found.groups("") if found else ("",) * 4
        name = name.lower()
        scope = keyword.upper() or scope  # a scope keyword also applies to the following assignments
        effective_scope = prefix.upper() if marked else scope
        if not name.startswith("@") and effective_scope in _OF_SERVER:
            if name != "gtid_purged":
                notes.add(f"not imported: the global variable {name}: see spec.parameters")
        elif name == "sql_mode":
            kept.append(
                rewrite(assignment, r"""['"]\?*['"]""", lambda old: old[0] + translate_mode(old[1:-1]) + old[0])
            )
        elif name != "sql_log_bin":
            kept.append(assignment)
    return translate_collations(f"SET {','.join(kept)}", notes) if kept else ""


def translate_program(statement: str, accounts: Container[tuple[str, str]], notes: set[str], *, legacy: bool) -> str:
    """Rewrite the definition of a view, routine, trigger or event so that the target cluster accepts it.

    A definer that is not in `accounts` is replaced by the master user. Warnings for the user are added to `notes`. With
    `legacy`, utf8mb4 parameters and variables keep the default collation of MariaDB and MySQL 5.
    """
    statement = translate_collations(statement, notes)
    if legacy:  # parameters and variables are compared with columns. These types cannot stand in a CAST
        statement = rewrite(statement, rf"\b(?:VARCHAR\s*\(\s*\d+\s*\)|\w*TEXT)\s*{BARE_CHARSET}", add_legacy_collation)
    if not (found := _DEFINER.match(hide_quoted(statement))):
        return statement
    user, host = (unquote_name(statement[slice(*found.span(part))]) for part in (2, 3))
    if (user, host.lower()) in accounts:
        return statement
    notes.add(f"WARNING: objects that {user}@{host} has defined run with the privileges of the master user")
    return f"{statement[: found.start(1)]}DEFINER=CURRENT_USER {statement[found.end() :]}"


def default_values(rows: str, places: Container[int]) -> str:
    """Replace the values at the column positions `places` with DEFAULT in each row of an INSERT.

    MariaDB's dumps include values for generated columns, which MySQL rejects.
    """
    return "".join(_default_values(rows, places))


def _default_values(rows: str, places: Container[int]) -> Iterator[str]:
    depth = place = 0
    for token in re.findall(rf"{QUOTED}|[(),]|[^(),'\"`]+", rows, FLAGS):
        depth += (token == "(") - (token == ")")
        if depth == 1 and token in ("(", ","):
            place = 0 if token == "(" else place + 1
            yield f"{token}DEFAULT" if place in places else token
        elif depth == 0 or place not in places:
            yield token
