"""Masks the comments and quoted text in an SQL statement, so that regular expressions match only code.

A masked view has the same length as the statement, so match positions in the view also apply to the statement.
"""

import re
from collections.abc import Callable
from typing import Final

from borealis_manage.importing.mysql.servers import decode, encode
from borealis_manage.mysql_script import DOUBLE_BYTES, Syntax

FLAGS: Final = re.IGNORECASE | re.DOTALL
STRING: Final = r"'(?>(?:[^'\\]++|\\.|'')*)'"
QUOTED: Final = rf"""{STRING}|"(?>(?:[^"\\]++|\\.|"")*)"|`(?>(?:[^`]++|``)*)`"""
NAME: Final = rf"(?:{QUOTED}|[\w$\x80-\U0010ffff]++)"
# Versioned comments for MariaDB are treated as comments. In other versioned comments, only the delimiters are
_NOT_CODE: Final = re.compile(
    rf"(?P<quoted>{QUOTED})|(?:--(?=\s)|#)[^\n]*|/\*(?:(?!!)|![1-9]\d{{5}}).*?\*/|/\*!\d*|\*/(?!\*)", FLAGS
)
_DOUBLE_BASE: Final = 0xF0000  # of a plane for private use
_PLAIN_BACKSLASH: Final = "\U00100000"


def decode_statement(data: bytes, syntax: Syntax) -> str:
    """Decode a statement so that it can be scanned with the default rules for quotes and backslashes.

    Double-byte characters, and backslashes that are not escapes, are mapped to private-use characters.
    """
    if syntax.charset not in DOUBLE_BYTES:
        text = decode(data) if syntax.charset.startswith("utf8") else data.decode("ascii", "surrogateescape")
    else:
        parts = re.split(rb"(\\[\\\x80-\xff]|[%s][%s])" % DOUBLE_BYTES[syntax.charset], data)
        text = "".join(
            chr(_DOUBLE_BASE + int.from_bytes(part))
            if place % 2 and part[0] > 127
            else part.decode("ascii", "surrogateescape")
            for place, part in enumerate(parts)
        )
    return text if syntax.escaping_quotes else text.replace("\\", _PLAIN_BACKSLASH)


def encode_statement(text: str, syntax: Syntax) -> bytes:
    """Encode a statement back to bytes. This is the inverse of `decode_statement`."""
    text = text if syntax.escaping_quotes else text.replace(_PLAIN_BACKSLASH, "\\")
    if syntax.charset not in DOUBLE_BYTES:
        return encode(text)
    return b"".join(
        (ord(each) - _DOUBLE_BASE).to_bytes(2) if ord(each) > _DOUBLE_BASE else encode(each) for each in text
    )


def hide_comments(text: str) -> str:
    """Return the statement with its comments replaced by spaces."""
    return _NOT_CODE.sub(lambda found: found["quoted"] or " " * len(found[0]), text)


def hide_quoted(text: str) -> str:
    """Return the statement with comments replaced by spaces, and quoted text by question marks."""

    def hide(found: re.Match[str]) -> str:
        return f"{found[0][0]}{'?' * (len(found[0]) - 2)}{found[0][0]}" if found["quoted"] else " " * len(found[0])

    return _NOT_CODE.sub(hide, text)


def hide_nested(text: str) -> str:
    """Mask a statement like `hide_quoted`, and also mask everything inside parentheses."""
    depth = 0
    parts = []
    for part in re.split(r"([()])", hide_quoted(text)):
        depth -= part == ")"
        parts.append("?" * len(part) if depth > 0 else part)
        depth += part == "("
    return "".join(parts)


def split_list(text: str) -> list[str]:
    """Return the parts between the commas that are outside of parentheses."""
    return [text[slice(*found.span())] for found in re.finditer(r"(?:^|(?<=,))[^,]*", hide_nested(text))]


def rewrite(text: str, pattern: str, replace: Callable[[str], str], view: Callable[[str], str] = hide_quoted) -> str:
    """Apply `replace` to each match of `pattern` in an SQL statement.

    `view` masks the parts that must not match, which by default are comments and quoted text.
    """
    parts = []
    at = 0
    for found in re.finditer(pattern, view(text), FLAGS):
        parts += [text[at : found.start()], replace(text[found.start() : found.end()])]
        at = found.end()
    return "".join([*parts, text[at:]])
