"""Handles the patterns of database names in GRANT and REVOKE, which `partial_revokes` makes literal names. No I/O."""

import re
from collections.abc import Collection
from typing import Final

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.engines.mysql.plugin.definitions import Code

_ESCAPED: Final = re.compile(r"\\([\\_%])")


def find_pattern(code: Code) -> int | None:
    """Return the index of the name in `ON name.*` if it has an escape or a wildcard, and otherwise None."""
    for at, token in enumerate(code[:-2]):
        if (code[at + 1].key, code[at + 2].key) == (".", "*"):
            return at if set(token.text) & set("%_\\") else None
    return None


def has_wildcard(pattern: str) -> bool:
    """Return whether a pattern has a % that is not escaped."""
    return "%" in _ESCAPED.sub("", pattern)


def unescape(pattern: str) -> str:
    """Return the name of the database that a pattern without wildcards matches."""
    return _ESCAPED.sub(r"\1", pattern)


def explain_pattern(pattern: str, matches: Collection[bool]) -> str:
    """Return the error for a GRANT on a pattern, or an empty string if the pattern is meant as a name.

    `matches` says for each existing database that the pattern matches whether it has exactly that name.
    """
    is_escaped = unescape(pattern) != pattern
    if any(matches) or not (matches or is_escaped or has_wildcard(pattern)):
        return ""
    is_misspelled = is_escaped and not has_wildcard(pattern)
    remedy = f"write {quote_name(unescape(pattern))}" if is_misspelled else "name each database, after creating it"
    return (
        f"Borealis refuses this, because it would give no access: partial_revokes is on, so {quote_name(pattern)} is "
        f"not a pattern. Instead, {remedy}"
    )
