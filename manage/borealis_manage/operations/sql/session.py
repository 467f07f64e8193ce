"""The engine-independent interface of an SQL session, and its result type."""

import json
import re
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum, auto
from typing import Any, Final, Protocol

from borealis_manage.errors import InvalidArgument

_NOT_JSON: Final = ("NaN", "Infinity", "-Infinity")
_ZERO_FILL: Final = re.compile(r"^0+(?=\d)")  # MySQL's attribute ZEROFILL


class ValueKind(Enum):
    """How the text values of a result column are converted for JSON output."""

    TEXT = auto()
    JSON = auto()  # it is JSON already, as integers and floats are
    BOOLEAN = auto()  # `t` or `f`


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The result of one SQL statement."""

    tag: str  # such as "INSERT 0 1"
    columns: tuple[str, ...]  # none if the statement returns no rows
    kinds: tuple[ValueKind, ...]  # of each column
    rows: tuple[tuple[str | None, ...], ...]  # as the server writes the values

    def to_json(self) -> list[dict[str, Any]]:
        """Return an object for each row. Types that JSON would round, such as numeric, stay text."""
        if len(set(self.columns)) < len(self.columns):
            raise InvalidArgument(
                "the statement has run, but two of its columns have one name", remedy="rename one with AS"
            )
        return [dict(zip(self.columns, map(_to_json, row, self.kinds, strict=True), strict=True)) for row in self.rows]


def _to_json(text: str | None, kind: ValueKind) -> Any:
    if text is not None and kind is ValueKind.JSON and text not in _NOT_JSON:
        return json.loads(_ZERO_FILL.sub("", text), parse_float=_parse_float)
    return text == "t" if text is not None and kind is ValueKind.BOOLEAN else text


def _parse_float(text: str) -> float | str:
    """Parse a JSON number as a float, or keep it as a string if a float would lose precision or overflow."""
    return float(text) if Decimal(repr(float(text))) == Decimal(text) else text


class SqlSession(Protocol):
    """A database connection in autocommit mode. Closing it rolls back any explicit transaction that is still open."""

    @property
    def usable(self) -> bool:
        """Whether the session can run another statement."""

    def split(self, script: str) -> tuple[list[str], str]:
        """Return complete statements from the beginning of a script, and the rest.

        The rest may contain more statements, so split it again after these have run, until it is empty or incomplete.
        """

    def run(self, text: str) -> list[Answer]:
        """Run one or more statements. Raise CommandError with the server's message on failure. Ctrl-C cancels them."""
