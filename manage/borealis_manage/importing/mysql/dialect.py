"""Rewrites what MySQL 5.7, MariaDB or a server with more rights has written, so that a cluster accepts it.

Nothing here touches a server. Quoted text is never changed, except for the value of sql_mode.
"""

import re
from collections.abc import Callable, Container, Iterator
from typing import Final

from borealis_manage.importing.mysql.servers import unquote_name

# Atomic groups, because Python before 3.11.5 gets possessive repeats of groups wrong
STRING: Final = r"'(?>(?:[^'\\]++|\\.|'')*)'"
QUOTED: Final = rf"""{STRING}|"(?>(?:[^"\\]++|\\.|"")*)"|`(?>(?:[^`]++|``)*)`"""
NAME: Final = rf"(?:{QUOTED}|[\w$]+)"
_FLAGS: Final = re.IGNORECASE | re.DOTALL
_DEFINER: Final = re.compile(rf"\bDEFINER\s*=\s*({NAME})@({QUOTED}|[\w.%-]+)", _FLAGS)
_ENGINES: Final = "MyISAM|Aria|MEMORY|HEAP|ARCHIVE|CSV|TokuDB|RocksDB"  # they store rows, so InnoDB can replace them
_OPTIONS: Final = (  # of other engines, or of the source's disks and keys
    r"\b(?:PAGE_CHECKSUM|TRANSACTIONAL)=\d|\bROW_FORMAT=(?:FIXED|PAGE)\b"
    rf"|`(?:PAGE_COMPRESS\w+|ENCRYPT\w+)`=(?:{STRING}|\w+)|\b(?:DATA|INDEX) DIRECTORY ?= ?{STRING}"
    rf"|\b(?:DEFAULT )?ENCRYPTION='Y'|\bTABLESPACE (?:= )?`[^`]+`(?: STORAGE DISK)?"
)
_OLD_MODES: Final = frozenset(
    "NO_AUTO_CREATE_USER NO_FIELD_OPTIONS NO_KEY_OPTIONS NO_TABLE_OPTIONS DB2 MAXDB MSSQL MYSQL323 MYSQL40 ORACLE "  # noqa: SIM905
    "POSTGRESQL IGNORE_BAD_TABLE_OPTIONS EMPTY_STRING_IS_NULL SIMULTANEOUS_ASSIGNMENT TIME_ROUND_FRACTIONAL".split()
)
_TYPES: Final = {"uuid": "char(36)", "inet6": "varchar(45)", "inet4": "varchar(15)"}  # MariaDB's
_COLUMN: Final = re.compile(r"^( +`(?:[^`]|``)+` )(\w+)(.*)$", re.MULTILINE)
_CALL: Final = rf"(?!current_timestamp)\w+(?P<arguments>\((?:{QUOTED}|[^()]|\((?:{QUOTED}|[^()])*\))*\))"


def rewrite(statement: str, pattern: str, replace: Callable[[str], str]) -> str:
    """Return a statement in which each match outside of quotes is replaced."""
    return re.sub(
        rf"(?P<found>{pattern})|{QUOTED}",
        lambda match: replace(match[0]) if match["found"] else match[0],
        statement,
        flags=_FLAGS,
    )


def translate_storage(statement: str, notes: set[str], *, legacy: bool) -> str:
    """Return the definition of a table or a database for a cluster, and add to `notes` what that changes."""

    def convert(engine: str) -> str:
        notes.add(f"tables of the engine {engine.partition('=')[2].strip()} become InnoDB")
        return "ENGINE=InnoDB"

    statement = rewrite(statement, rf"\bENGINE ?= ?(?:{_ENGINES})\b", convert)
    statement = rewrite(statement, _OPTIONS, lambda _: "")
    if legacy:
        # There utf8mb4 alone means general_ci, under which other values are equal than under MySQL 8's default
        bare = r"\b(?:CHARSET ?= ?|CHARACTER SET )utf8mb4\b(?!\s+COLLATE)"
        statement = rewrite(statement, bare, lambda found: f"{found} COLLATE utf8mb4_general_ci")
        # MariaDB numbers checks in each table, and MySQL needs names that are unique in the database
        statement = rewrite(statement, r"\bCONSTRAINT `CONSTRAINT_\d+` CHECK", lambda _: "CHECK")
        statement = _COLUMN.sub(lambda column: _translate_column(column, notes), statement)
    return translate_collations(statement, notes)


def _translate_column(column: re.Match[str], notes: set[str]) -> str:
    name, kind, rest = column.groups()
    if kind in _TYPES:
        notes.add(f"columns of the type {kind} become {_TYPES[kind]}")
        kind = f"{_TYPES[kind]} CHARACTER SET ascii"
    # MySQL takes a call, and any default of a large object, only in parentheses
    value = rf"{_CALL}|{STRING}" if kind.endswith(("text", "blob")) else _CALL
    return name + kind + rewrite(rest, rf"\bDEFAULT (?:{value})", lambda found: f"DEFAULT ({found[8:]})")


def translate_collations(statement: str, notes: set[str]) -> str:
    """Return a statement with the nearest collation of MySQL for each that only MariaDB has."""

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

    return rewrite(statement, r"\b(?:utf|ucs|latin|ascii|cp)[a-z0-9]*_(?:\w+_)?(?:uca1400|nopad)_\w+", choose)


def translate_mode(mode: str) -> str:
    """Return a value of sql_mode without the modes that MySQL 8 does not know."""
    return ",".join(each for each in mode.split(",") if each.upper() not in _OLD_MODES)


def translate_definer(statement: str, accounts: Container[tuple[str, str]], notes: set[str]) -> str:
    """Return a definition whose definer is one of `accounts`, or else the master user."""
    found = _DEFINER.search(statement)
    if not found or (account := (unquote_name(found[1]), unquote_name(found[2]))) in accounts:
        return statement
    notes.add(f"WARNING: what {'@'.join(account)} has defined runs with the rights of the master user")
    return f"{statement[: found.start()]}DEFINER=CURRENT_USER {statement[found.end() :]}"


def default_values(rows: str, places: Container[int]) -> str:
    """Return the rows of an INSERT with DEFAULT at some places of each. MariaDB dumps generated columns too."""
    return "".join(_default_values(rows, places))


def _default_values(rows: str, places: Container[int]) -> Iterator[str]:
    depth = place = 0
    for token in re.findall(rf"{QUOTED}|[(),]|[^(),'\"`]+", rows, _FLAGS):
        depth += (token == "(") - (token == ")")
        if depth == 1 and token in ("(", ","):
            place = 0 if token == "(" else place + 1
            yield f"{token}DEFAULT" if place in places else token
        elif depth == 0 or place not in places:
            yield token
