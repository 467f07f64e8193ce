"""Decides which progress messages become lines of a log. It has no clock, and prints nothing.

Most messages come from the operator or from a pod, which may be of another release, so steps are told apart by their
text: two messages belong to one step if they differ only in counters, sizes, LSNs and times.
"""

import math
import re
from typing import Final

from borealis_manage.operations.waiting import FOR_THE_OPERATOR

REPEAT_S: Final = 30.0  # the shortest interval between two lines of a running step
LASTING_S: Final = 5.0  # a step that recurs within REPEAT_S is printed again once it has lasted so long
_NUMBER: Final = r"\d+(?:,\d{3})*(?:\.\d+)?"
_FIGURE: Final = re.compile(
    rf"""
    ,\ \d+\ s\ left                                           # an estimate, which a step lacks at first
    | (?<![\w.:/"'`-])                                        # not the end of a name or an address
      (?<!HTTP\ )(?<!error\ )(?<!errno\ )(?<!code\ )(?<!status\ )(?<!signal\ )  # not the number of an error
      (?: \d{{4}}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)        # a time
        | (?-i:[\dA-F]+/[\dA-F]+)                             # an LSN, or a fraction
        | {_NUMBER}(?:\ of\ (?:about\ )?{_NUMBER})?(?:\ (?:[KMGT]i?B|bytes?|rows?|ms|s|min|h))?
      )
      (?![\w/-]|[.:]\w)                                       # not the beginning of a name or an address
    """,
    re.VERBOSE | re.IGNORECASE,
)


class ProgressLines:
    """Selects one line for each step of a command. Times are seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._step = ""  # of the latest message
        self._since = 0.0  # when that step began
        self._last_line: str | None = None
        self._last_step: str | None = None  # of `_last_line`
        self._printed_at: dict[str, float] = {}  # by step

    def admit(self, message: str, now: float) -> bool:
        """Record a message, and return whether to print it."""
        step = _FIGURE.sub("", message)
        if step != self._step:
            self._step = step
            self._since = now
        if not self._is_due(message, now):
            return False
        self._last_line = message
        self._last_step = step
        self._printed_at[step] = now
        return True

    def _is_due(self, message: str, now: float) -> bool:
        if self._last_line is None:
            return True
        is_recent = now - self._printed_at.get(self._step, -math.inf) < REPEAT_S
        if self._step == self._last_step:
            return message != self._last_line and not is_recent
        # Retries alternate between the same few steps, and every request waits a moment for the operator
        if is_recent or message.endswith(FOR_THE_OPERATOR):
            return now - self._since >= LASTING_S
        return True
