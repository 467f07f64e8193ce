"""Failed promotions and short-lived writers as an instance reports them, and when the next attempt is due.

The operator and the readers that elect a writer without it follow the same schedule. Decision 119 has the reasons.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.formats import JsonValue

LONGEST_PAUSE_S: Final = 60.0  # each attempt uses up an epoch
YIELD_EVERY: Final = 5  # failures of one instance, after which another one tries: the fault may be the instance's own


def choose_pause(failures: int) -> float:
    """Return the seconds between the last of so many failed promotions and the next attempt."""
    return min(2.0 ** min(failures, 16), LONGEST_PAUSE_S)


@dataclass(frozen=True, slots=True, kw_only=True)
class WriterFailure(JsonValue):
    """The last time that an instance was elected, and failed in the promotion or soon afterwards."""

    count: int  # failures of this instance since a writer last ran well
    epoch: int
    at: float  # seconds since 1970
    error: str  # with the server's own message, if it gave one
    served: bool = False  # the instance had become the writer

    @property
    def pause_s(self) -> float:
        """Return the seconds until the next attempt. A writer that serves for a moment is better than none."""
        return 0.0 if self.served else choose_pause(self.count)

    def yields(self, *, total: int) -> bool:
        """Return whether the next attempt is another instance's. `total` counts the failures of all instances."""
        return total <= 1 or self.count % YIELD_EVERY == 0
