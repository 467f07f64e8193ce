"""Prepares text from users and servers for display: escapes control sequences, and shortens long lists."""

import re
from collections.abc import Sequence
from typing import Final

# Control characters except tab and line feed, bidirectional controls, and bytes that were not valid UTF-8
_UNSAFE: Final = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def escape(text: str) -> str:
    r"""Return `text` with terminal control characters replaced by escapes such as `\x1b`."""
    return _UNSAFE.sub(lambda found: found[0].encode("unicode_escape").decode(), text)


def escape_line(text: str) -> str:
    """Return `text` escaped for a table cell, including line feeds and tabs."""
    return escape(text).replace("\n", r"\n").replace("\t", r"\t")


def abridge(names: Sequence[str], most: int) -> str:
    """Join the first `most` names, and count the others: "a, b and 3 more"."""
    shown = ", ".join(names[:most])
    return f"{shown} and {len(names) - most} more" if len(names) > most else shown


def abridge_clauses(clauses: Sequence[str], most: int) -> list[str]:
    """Return the first `most` clauses of a message, followed by "and 3 more" if there are others."""
    more = [f"and {len(clauses) - most} more"] if len(clauses) > most else []
    return [*clauses[:most], *more]
