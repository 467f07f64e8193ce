"""Progress reports for a pod's long-running tasks."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from borealis_engine.contract.formats import JsonValue

GRACE_S: Final = 1.0  # minimum elapsed time for a meaningful rate
_UNITS: Final = ((1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"))


class Work(StrEnum):
    """The kinds of tasks that may take hours on a large database."""

    REPAIR = "repair"
    SCRUB = "scrub"
    BACKUP = "backup"
    VERIFICATION = "verification"
    RESTORE = "restore"
    SEEDING = "seeding"
    SNAPSHOT = "snapshot"


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress(JsonValue):
    """The progress of one task. `ratio` and `remaining_s` refer to its current step, and are None while unknown."""

    work: str  # a Work; a later release may add some
    step: str = ""
    ratio: float | None = None  # 0 to 1
    remaining_s: int | None = None
    elapsed_s: int = 0  # since this attempt began
    advancing: bool = False  # it has made progress in the last minutes


class ProgressText:
    """Formats the progress of one operation of known size. Times are seconds of one monotonic clock."""

    def __init__(self, now: float) -> None:
        self._began = now
        self._before: int | None = None  # what was done already at the first call

    def describe(self, done: int, size: int, now: float) -> str:
        """Return `1.2 of 4.0 GiB, 12 s left`, for `done` of `size` bytes."""
        self._before = done if self._before is None else self._before
        unit, name = next(((unit, name) for unit, name in _UNITS if size >= unit), (1, "bytes"))
        text = f"{done / unit:.1f} of {size / unit:.1f} {name}"
        passed = now - self._began
        moved = done - self._before
        if passed < GRACE_S or moved <= 0:
            return text
        return f"{text}, {max(0, size - done) * passed / moved:.0f} s left"
