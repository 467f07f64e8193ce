"""Handles the patterns of database names in GRANT and REVOKE, which `partial_revokes` makes literal names. No I/O."""

import re
from typing import Final

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.engines.mysql.plugin.definitions import Code
from borealis_engine.engines.mysql.plugin.lexer import TokenKind

_ESCAPED: Final = re.compile(r"\\([\\_%])")


def find_pattern(code: Code) -> int | None:
    """Return the index of the name in `ON name.*` if it has an escape or the wildcard %, and otherwise None."""
    for at, token in enumerate(code[:-2]):
        if token.kind is TokenKind.QUOTED and (code[at + 1].key, code[at + 2].key) == (".", "*"):
            return at if "%" in token.text or _ESCAPED.search(token.text) else None
    return None


def has_wildcard(pattern: str) -> bool:
    """Return whether a pattern has a % that is not escaped."""
    return "%" in _ESCAPED.sub("", pattern)


def unescape(pattern: str) -> str:
    """Return the name of the database that a pattern without wildcards matches."""
    return _ESCAPED.sub(r"\1", pattern)


def explain_pattern(pattern: str) -> str:
    """Return the error for a GRANT on a pattern that is not the name of a database."""
    remedy = "name each database" if has_wildcard(pattern) else f"write {quote_name(unescape(pattern))}"
    return (
        f"Borealis refuses this, because it would give no access: partial_revokes is on, so {quote_name(pattern)} is "
        f"not a pattern. Instead, {remedy}"
    )
