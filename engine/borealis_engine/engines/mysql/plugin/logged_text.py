"""Detects table definitions that mysqld would corrupt when it rewrites CREATE TABLE for the binlog. No I/O.

mysqld rewrites CREATE TABLE ... SELECT, and tables that get a generated key. It logs the text of SHOW CREATE TABLE, in
utf8mb3 and with backslash escapes, but a replica parses that text with the session's character set and sql_mode.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise, takewhile
from typing import Final

from borealis_engine.engines.mysql.plugin.definitions import Code, enclosed
from borealis_engine.engines.mysql.plugin.lexer import TokenKind

_ESCAPED: Final = re.compile(r"[\\\n\r\x00\x1a]")
_BEYOND_UTF8MB3: Final = re.compile(r"[\U00010000-\U0010ffff]")
_BYTES: Final = re.compile(r"0x[0-9a-f]+|0b[01]+|[xb]'.*")
_OF_MEMBERS: Final = (
    "a member of an ENUM or a SET with a character beyond utf8mb3, such as an emoji, which the catalog shows as ?"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceColumn:
    """A column that CREATE TABLE ... SELECT may copy, as information_schema shows it."""

    name: str
    type: str  # with the members of an ENUM or a SET
    charset: str
    default: str


def find_garbled(code: Code, charset: str, sql_mode: str, sources: Iterable[SourceColumn] = ()) -> str:
    """Describe the part of a CREATE TABLE that replicas would misread after mysqld has rewritten it for the binlog.

    Return an empty string if there is no such part. `code` is the statement's tokens, and `sources` are the columns
    that a CREATE TABLE ... SELECT may copy.
    """
    defining = list(takewhile(lambda token: token.key != "from" or token.depth > 0, code))
    texts = [token.name for token in defining if token.kind is not TokenKind.SIGN]
    members = [each for at, token in enumerate(code) if token.key in ("enum", "set") for each in enclosed(code, at + 1)]
    if any(_BEYOND_UTF8MB3.search(token.text) for token in members) or any(_find_bytes(members)):
        return _OF_MEMBERS
    for column in sources:
        if column.charset in ("utf8mb4", "utf16", "utf16le", "utf32", "gb18030") and "?" in column.type:
            return _OF_MEMBERS
        texts += column.name, column.type, column.default
    if not charset.startswith("utf8") and (not all(map(str.isascii, texts)) or any(_find_bytes(defining))):
        return f"a name or a string that is not ASCII, in a session with the character set {charset}"
    if "NO_BACKSLASH_ESCAPES" in sql_mode and any(map(_ESCAPED.search, texts)):
        return "a backslash or a line break, in a session with NO_BACKSLASH_ESCAPES"
    return ""


def explain_selection(garbled: str) -> str:
    """Return the error for a CREATE TABLE ... SELECT that replicas would parse differently from the binlog.

    `garbled` describes the affected part of the definition. If it is empty, so is the result.
    """
    return garbled and (
        f"Borealis refuses this, because replicas would get another definition of the table. It has {garbled}. "
        "Instead, run CREATE TABLE, and then INSERT ... SELECT"
    )


def _find_bytes(code: Code) -> Iterator[str]:
    """Yield the hexadecimal and bit literals among SQL tokens. Such literals can encode non-ASCII characters."""
    words = (token.key for token in code)
    prefixed = (first.key + second.key for first, second in pairwise(code))
    return filter(_BYTES.fullmatch, (*words, *prefixed))
