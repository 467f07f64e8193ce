"""Detects table definitions that mysqld would corrupt when it rewrites CREATE TABLE for the binlog. No I/O.

mysqld rewrites CREATE TABLE ... SELECT, and tables that get a generated key. It logs the text of SHOW CREATE TABLE, in
utf8mb3 and with backslash escapes, but a replica parses that text with the session's character set and sql_mode.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise, takewhile
from typing import Final

from borealis_engine.engines.mysql.plugin.definitions import Code, enclosed
from borealis_engine.engines.mysql.plugin.lexer import Token, TokenKind

FLOAT_DIGITS: Final = 6  # that mysqld prints
_CREATED: Final = ("procedure", "function", "table", "index", "event", "view", "trigger")
_BODIES: Final = ("begin", "return", "select", "insert", "replace", "update", "delete", "call", "do", "if", "as", "=")
_NUMBER: Final = re.compile(r"\s*[-+]?([0-9.]+)")
_WIDER_CHARSETS: Final = ("utf8mb4", "utf16", "utf16le", "utf32", "gb18030", "binary", "")
_HEXADECIMAL: Final = re.compile(r"[(,]x'")
_OF_BINARY: Final = "a member of an ENUM or a SET that is a binary string beyond ASCII"
_OF_FLOAT: Final = f"a FLOAT column whose default has more than {FLOAT_DIGITS} digits"
_ESCAPED: Final = re.compile(r"[\\\n\r\x00\x1a]")
_BEYOND_UTF8MB3: Final = re.compile(r"[\U00010000-\U0010ffff]")
_BYTES: Final = re.compile(r"0x[0-9a-f]+|0b[01]+|[xb]'.*")
_BINARY_DEFAULT: Final = re.compile(r"0x((?:[0-9A-F]{2})*)")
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
    comment: str


def find_garbled(
    statements: Collection[Code], charset: str, sql_mode: str, sources: Iterable[SourceColumn] = ()
) -> str:
    """Describe the part of a CREATE TABLE that replicas would misread after mysqld has rewritten it for the binlog.

    Return an empty string if there is no such part. The definition comes from `statements`, and from the columns
    `sources` that a CREATE TABLE ... SELECT may copy.
    """
    return next(_list_garbled(statements, charset, sql_mode, sources), "")


def _list_garbled(
    statements: Collection[Code], charset: str, sql_mode: str, sources: Iterable[SourceColumn]
) -> Iterator[str]:
    defining = [each for code in statements for each in takewhile(lambda it: it.key != "from" or it.depth > 0, code)]
    texts = [token.name for token in defining if token.kind is not TokenKind.SIGN]
    members = list(_find_enclosed(defining, ("enum", "set")))
    if any(_BEYOND_UTF8MB3.search(token.text) for token in members) or any(_find_bytes(members)):
        yield _OF_MEMBERS
    if any(map(_is_rounded, _find_float_defaults(defining, sql_mode))):
        yield _OF_FLOAT
    if any(token.key == "binary" for token in defining) and not all(token.text.isascii() for token in members):
        yield _OF_BINARY
    for column in sources:
        if _HEXADECIMAL.search(column.type) or (column.charset in ("", "binary") and not column.type.isascii()):
            yield _OF_BINARY
        if column.charset in _WIDER_CHARSETS and "?" in column.type:
            yield _OF_MEMBERS
        texts += column.name, column.type, _decode_default(column), column.comment
    if not charset.startswith("utf8") and (not all(map(str.isascii, texts)) or any(_find_bytes(defining))):
        yield f"a name or a string that is not ASCII, in a session with the character set {charset}"
    if "NO_BACKSLASH_ESCAPES" in sql_mode and any(map(_ESCAPED.search, texts)):
        yield "a backslash or a line break, in a session with NO_BACKSLASH_ESCAPES"


def _decode_default(column: SourceColumn) -> str:
    """Return a default as mysqld logs it. The catalog shows that of a binary string in hexadecimal."""
    if column.charset in ("", "binary") and (found := _BINARY_DEFAULT.fullmatch(column.default)):
        padding = "\0" if _is_padded(column, found[1]) else ""
        return bytes.fromhex(found[1]).decode("latin1") + padding
    return column.default


def _is_padded(column: SourceColumn, digits: str) -> bool:
    return column.type.startswith("binary(") and column.type != f"binary({len(digits) // 2})"


def explain_selection(garbled: str) -> str:
    """Return the error for a CREATE TABLE ... SELECT that replicas would parse differently from the binlog.

    `garbled` describes the affected part of the definition. If it is empty, so is the result.
    """
    return garbled and (
        f"Borealis refuses this, because replicas would get another definition of the table. It has {garbled}. "
        "Instead, run CREATE TABLE, and then INSERT ... SELECT"
    )


def explain_routine(code: Code, charset: str, sql_mode: str) -> str:
    """Return why a CREATE PROCEDURE or CREATE FUNCTION is refused; empty if it is not, or is another statement.

    mysqld logs the parameters and the body as they were sent, and renders the rest.
    """
    outer = [at for at, token in enumerate(code) if not token.depth]
    kind = next((at for at in outer if code[at].key in _CREATED), None)
    if code[0].key != "create" or kind is None or code[kind].key not in ("procedure", "function"):
        return ""
    parentheses = [at for at in outer if at > kind and code[at].key in ("(", ")")]
    opening, closing = parentheses[:2] or (kind, kind)  # a loadable function has no parameters
    characteristics = takewhile(lambda token: token.key not in _BODIES, code[closing:])
    garbled = find_garbled([code[:opening], list(characteristics)], charset, sql_mode)
    return garbled and (
        f"Borealis refuses this, because replicas would get another name, comment or type of the routine. It has "
        f"{garbled}. Instead, avoid that, or create the routine in a session with utf8mb4 and the default sql_mode"
    )


def explain_view(code: Code, charset: str) -> str:
    """Return why a CREATE VIEW or ALTER VIEW is refused, or an empty string. mysqld renders all before the query."""
    kind = next((token.key for token in code if token.key in _CREATED), "")
    if code[0].key not in ("create", "alter") or kind != "view" or charset.startswith("utf8"):
        return ""
    if all(token.text.isascii() for token in takewhile(lambda token: token.key != "as", code)):
        return ""
    return "Borealis refuses this, because replicas would misread a name that is not ASCII. First run SET NAMES utf8mb4"


def _find_bytes(code: Code) -> Iterator[str]:
    """Yield the hexadecimal and bit literals among SQL tokens. Such literals can encode non-ASCII characters."""
    words = (token.key for token in code)
    prefixed = (first.key + second.key for first, second in pairwise(code))
    return filter(_BYTES.fullmatch, (*words, *prefixed))


def _find_enclosed(code: Code, keywords: Collection[str]) -> Iterator[Token]:
    """Yield the tokens in the parentheses that follow one of the `keywords`."""
    end = 0
    for at, token in enumerate(code):
        if at >= end and token.key in keywords and (inner := enclosed(code, at + 1)):
            end = at + len(inner)
            yield from inner


def _find_float_defaults(code: Code, sql_mode: str) -> Iterator[str]:
    """Yield the text that follows DEFAULT in the definition of each FLOAT column."""
    types = ("float", "float4", "real") if "REAL_AS_FLOAT" in sql_mode else ("float", "float4")
    depth = None  # of the definition of such a column
    for at, token in enumerate(code):
        if token.key in types:
            depth = token.depth
        elif token.depth == depth and token.key == "default":
            yield "".join(each.name for each in code[at + 1 : at + 7])
        elif token.depth == depth and token.key == ",":
            depth = None


def _is_rounded(default: str) -> bool:
    number = _NUMBER.match(default)
    return number is not None and len(number[1].replace(".", "").strip("0")) > FLOAT_DIGITS
