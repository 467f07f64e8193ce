"""How often the native library tells D to the members that feed readers. Pure.

Each new D wakes four processes for each reader. While commits are few, readers hear of each at once. When they are
many, or CPUs are short, D is told every PACE_S, and readers replay several commits at a time.
"""

from typing import Final

PACE_S: Final = 0.004  # seconds
MANY: Final = 700  # groups of commits a second
WINDOW_S: Final = 0.25  # seconds over which they are counted


class Announcing:
    """Measures the rate of groups. Times are seconds of one monotonic clock."""

    def __init__(self, now: float) -> None:
        self._since, self._groups = now, 0  # of this window
        self._are_many = False  # in the last one

    def note(self, groups: int, now: float) -> None:
        """Note that so many more groups have become durable."""
        self._groups += groups
        if (passed := now - self._since) >= WINDOW_S:
            self._are_many, self._since, self._groups = self._groups >= MANY * passed, now, 0

    def pace(self, *, cpu_pressure: bool) -> float:
        """Return the seconds between two news of D, at least."""
        return PACE_S if self._are_many or cpu_pressure else 0.0
