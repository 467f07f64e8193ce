"""Rewrites CREATE and ALTER statements for tables and databases into equivalent ones that a cluster accepts.

Dump tools differ in letter case, spacing, quoting and line breaks, so the rewriting does not depend on any of these.
"""

import re
from collections.abc import Iterator
from enum import Enum, auto
from typing import Final

from borealis_manage.importing.mysql.dialect import BARE_CHARSET, add_legacy_collation, translate_collations
from borealis_manage.importing.mysql.servers import unquote_name
from borealis_manage.importing.mysql.sql_text import (
    FLAGS,
    NAME,
    QUOTED,
    hide_comments,
    hide_nested,
    hide_quoted,
    rewrite,
    split_list,
)

_HEAD: Final = re.compile(
    r"\s*(CREATE|ALTER)\s+(?:OR\s+REPLACE\s+)?(?:TEMPORARY\s+)?(?:(TABLE)|DATABASE|SCHEMA)\b\s*"
    rf"(?:IF\s+NOT\s+EXISTS\b\s*)?(?(2){NAME}(?:\s*\.\s*{NAME})?\s*)",
    FLAGS,
)
_NO_COLUMN: Final = r"(?!(?:PRIMARY|KEY|INDEX|UNIQUE|CONSTRAINT|CHECK|FOREIGN|FULLTEXT|SPATIAL|PARTITION|LIKE)\b)"
_COLUMN: Final = re.compile(
    rf"\s*+(?:(?:ADD|MODIFY)\b\s*+(?:COLUMN\b\s*+)?+|CHANGE\b\s*+(?:COLUMN\b\s*+)?+{NAME}\s*+)?+"
    rf"{_NO_COLUMN}{NAME}\s*+(\w+)",
    FLAGS,
)
_CHANGES_COLUMN: Final = re.compile(r"\s*(?:ADD(?!\s+PARTITION\b)|MODIFY|CHANGE|DROP|RENAME|ALTER|ORDER)\b", FLAGS)
_IS: Final = r"\b\s*+=?\s*+"
_ENGINE: Final = rf"\bENGINE{_IS}({NAME})"
# They store rows, so InnoDB can replace them
_REPLACEABLE: Final = frozenset({"myisam", "aria", "memory", "heap", "archive", "csv", "tokudb", "rocksdb"})
_OPTION: Final = (  # of other engines, or of the source's disks
    rf"\b(?:PAGE_CHECKSUM|TRANSACTIONAL|(?:DATA|INDEX)\s+DIRECTORY){_IS}{NAME}"
    rf"|\bTABLESPACE{_IS}{NAME}(?:\s+STORAGE\s+DISK\b)?"
)
_OF_MARIADB: Final = r"`?(?:PAGE_COMPRESS\w+|ENCRYPTED|ENCRYPTION_KEY_ID)\b"
_TYPES: Final = {"uuid": "char(36)", "inet6": "varchar(45)", "inet4": "varchar(15)"}  # MariaDB's
_NOW: Final = r"(?:CURRENT_TIMESTAMP|LOCALTIMESTAMP|LOCALTIME|NOW)\b"
_EXPRESSION: Final = rf"(?:[a-z_]\w*\s*\(\?*\)|{_NOW}|(?:CURRENT|UTC)_\w+|`\?*`)"


class _Part(Enum):
    OPTIONS = auto()  # of the table, its partitions or the database
    ELEMENT = auto()  # a column, a key or a constraint
    OTHER = auto()


def translate_storage(statement: str, notes: set[str], *, legacy: bool) -> str:
    """Translate a statement so that a cluster accepts it, and describe any changes in `notes`.

    `legacy` means that it comes from MariaDB or MySQL 5, where some clauses have a different meaning than in MySQL 8.
    """
    parts = list(_split_parts(statement))
    collated = any(kind is _Part.OPTIONS and _names_collation(text) for kind, text in parts)

    def translate(kind: _Part, text: str) -> str:
        if kind is _Part.OPTIONS:
            text = _translate_options(text, notes)
            return rewrite(text, BARE_CHARSET, add_legacy_collation, hide_nested) if legacy and not collated else text
        return _translate_element(text, notes, legacy=legacy) if kind is _Part.ELEMENT else text

    return translate_collations("".join(translate(*part) for part in parts), notes)


def find_foreign_engine(statement: str) -> str:
    """Return the storage engine that a statement specifies if it is not InnoDB, and otherwise ""."""
    for kind, text in _split_parts(statement):
        for found in re.finditer(_ENGINE, hide_quoted(text), FLAGS) if kind is _Part.OPTIONS else ():
            if (name := unquote_name(text[slice(*found.span(1))])).lower() not in ("innodb", "innobase"):
                return name
    return ""


def _split_parts(statement: str) -> Iterator[tuple[_Part, str]]:
    """Split a statement into classified parts whose concatenation is the original statement."""
    if not (head := _HEAD.match(hide_quoted(statement))):
        yield _Part.OTHER, statement
        return
    yield _Part.OTHER, statement[: head.end()]
    rest = statement[head.end() :]
    if head[2] and head[1].upper() == "ALTER":
        for place, clause in enumerate(split_list(rest)):
            yield _Part.OTHER, "," if place else ""
            yield _Part.ELEMENT if _CHANGES_COLUMN.match(hide_quoted(clause)) else _Part.OPTIONS, clause
        return
    query = re.search(r"\bSELECT\b|\bLIKE\b(?=[^()]*$)", hide_quoted(rest), FLAGS)
    rest, after = (rest[: query.start()], rest[query.start() :]) if query else (rest, "")
    if elements := re.match(r"\(\?*\)", hide_nested(rest)):
        for place, element in enumerate(split_list(rest[1 : elements.end() - 1])):
            yield _Part.OTHER, "," if place else "("
            yield _Part.ELEMENT, element
        yield _Part.OTHER, ")"
        rest = rest[elements.end() :]
    yield _Part.OPTIONS, rest
    yield _Part.OTHER, after


def _names_collation(text: str) -> bool:
    return bool(re.search(r"\b(?:COLLATE|BINARY)\b", hide_nested(text), FLAGS))


def _translate_options(options: str, notes: set[str]) -> str:
    def convert(option: str) -> str:
        name = unquote_name(re.findall(_ENGINE, hide_comments(option), FLAGS)[0])
        if name.lower() not in _REPLACEABLE:
            return option
        notes.add(f"tables of the engine {name} become InnoDB")
        return "ENGINE=InnoDB"

    if (converted := rewrite(options, _ENGINE, convert)) != options:  # InnoDB takes this option for its compression
        converted = rewrite(converted, rf"\bKEY_BLOCK_SIZE{_IS}\d+", lambda _: "KEY_BLOCK_SIZE=0")
    options = rewrite(converted, rf"\bROW_FORMAT{_IS}(?:FIXED|PAGE)\b", lambda _: "ROW_FORMAT=DEFAULT")
    options = rewrite(options, rf",\s*(?:{_OPTION})(?=\s*(?:,|$))|{_OPTION}", lambda _: "")
    options = rewrite(options, rf"(?:\bDEFAULT\s+)?\bENCRYPTION{_IS}{NAME}", lambda old: "" if old[-2] in "Yy" else old)
    return rewrite(options, rf"{NAME}\s*=\s*{NAME}", lambda old: "" if re.match(_OF_MARIADB, old, FLAGS) else old)


def _translate_element(text: str, notes: set[str], *, legacy: bool) -> str:
    if legacy:  # MariaDB numbers checks in each table, and MySQL needs names that are unique in the database
        numbered = r"CONSTRAINT\s+`?CONSTRAINT_\d+`?\s+(?=CHECK)"
        text = rewrite(text, rf"\bCONSTRAINT\s+{NAME}\s+CHECK\b", lambda old: re.sub(numbered, "", old, flags=FLAGS))
    code = hide_nested(text)
    if re.match(r"\s*(?:DROP|RENAME|ALTER|ORDER)\b", code, FLAGS) or not (column := _COLUMN.match(code)):
        return text
    name = text[: column.start(1)]
    kind = column[1]
    rest = text[column.end() :]
    if legacy and not _names_collation(rest):
        rest = rewrite(rest, BARE_CHARSET, add_legacy_collation, hide_nested)
    rest = _translate_default(kind.lower(), rest, legacy=legacy)
    if replacement := _TYPES.get(kind.lower()):
        notes.add(f"columns of the type {kind.lower()} become {replacement}")
        kind = f"{replacement} CHARACTER SET ascii"
    return name + kind + rest


def _translate_default(kind: str, attributes: str, *, legacy: bool) -> str:
    """Parenthesize a column default where MySQL requires it: an expression, or any default of a TEXT or BLOB.

    `kind` is the column's type name, and `attributes` is the rest of its definition, which is returned rewritten.
    `legacy` means that the definition comes from MariaDB or MySQL 5.
    """

    def read_precision(text: str) -> int:
        found = re.match(r"\w*\s*\(\s*(\d+)", text)
        return int(found[1]) if found else 0

    def enclose(clause: str) -> str:
        value = hide_comments(clause)[len("DEFAULT") :].strip()
        is_now = kind in ("timestamp", "datetime") and re.match(_NOW, value, FLAGS)
        if (is_now and read_precision(value) == read_precision(attributes)) or (value in ("''", '""') and not legacy):
            return clause
        return f"DEFAULT ({value})"

    literal = rf"|\w*(?:{QUOTED})|-?\d[\w.]*" if kind.endswith(("text", "blob")) else ""
    return rewrite(attributes, rf"\bDEFAULT\b\s*(?:{_EXPRESSION}{literal})", enclose, hide_nested)
