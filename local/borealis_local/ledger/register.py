"""Checks that the history of a register is linearizable (Herlihy and Wing, 1990).

The register starts at 0, and a write can only raise it. The values therefore determine the order of the operations, and
the check needs no search: that order must not contradict real time.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """A write, or a read that was answered. The times are those of one monotonic clock."""

    value: int
    began: float
    ended: float  # infinite for a write with an unknown outcome, which may take effect at any later time


def find_anomalies(writes: Sequence[Access], reads: Sequence[Access]) -> Iterator[str]:
    """Describe each read that no linearization of the history allows."""
    for read in reads:
        least = max((each.value for each in (*writes, *reads) if each.ended < read.began), default=0)
        possible = {0, *(write.value for write in writes if write.began < read.ended)}
        if read.value < least:
            yield f"read {read.value} after {least}"
        elif read.value not in possible:
            yield f"read {read.value} before it was written"
