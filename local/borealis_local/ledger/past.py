"""Verifies a database as of an earlier time: it must have all commits acknowledged by then, and none begun later.

A backtrack discards commits, and a later backtrack may bring them back. The expected content is therefore described as
a set of time spans, whose commits must be present. Only a commit that was in progress at the end of a span may be
either present or absent.
"""

import math
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from borealis_local.ledger.book import Attempt, Outcome

Span = tuple[float, float]


@dataclass(frozen=True, slots=True, kw_only=True)
class Jump:
    """A backtrack that was performed at time `at`, and rewound the database to time `to`. Both are Unix times."""

    at: float
    to: float


def find_spans(time: float, jumps: Sequence[Jump]) -> list[Span]:
    """Return the periods whose commits should be in the database at `time`, because no backtrack had undone them.

    `jumps` are the backtracks, oldest first.
    """
    spans = list[Span]()
    for jump in reversed(jumps):
        if jump.at <= time:
            spans.append((jump.at, time))
            time = jump.to
    return [*spans, (-math.inf, time)]


def audit_past(book: Iterable[Attempt], ids: Collection[int], spans: Sequence[Span]) -> tuple[list[int], list[int]]:
    """Return the row ids that are wrongly missing, and those that are wrongly present.

    `book` has the recorded commit attempts, and `ids` the rows found in the database. Only the commits made during the
    periods in `spans` should be present.
    """
    lost = list[int]()
    risen = list[int]()
    for each in book:
        if each.id in ids:
            latest = {Outcome.ACKED: each.end, Outcome.UNKNOWN: math.inf}.get(each.outcome)
            if latest is None or not any(each.start <= end and start <= latest for start, end in spans):
                risen.append(each.id)
        elif each.outcome is Outcome.ACKED and any(start <= each.start and each.end <= end for start, end in spans):
            lost.append(each.id)
    return lost, risen
