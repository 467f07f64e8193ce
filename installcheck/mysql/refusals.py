"""The errors with which a test of a suite may fail, because docs/guides/mysql.md states the difference."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

STATED: Final[Mapping[str, str]] = {  # regular expressions, by the words of the guide
    "InnoDB only": r"\b3161, .Storage engine \w+ is disabled",
}


def find_refusal(errors: Sequence[str]) -> str:
    """Return the stated refusal that explains each error of a test; empty if there is none."""
    explaining = (name for name, pattern in STATED.items() if all(re.search(pattern, error) for error in errors))
    return next(explaining, "") if errors else ""
