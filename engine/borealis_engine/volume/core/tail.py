"""The interface through which a new leader finds the last complete log record, without knowing the log's format."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn

ALIGN: Final = 1024 * 1024  # bytes; tails begin on a multiple of it (a page and the smallest segment are divisors)


@dataclass(frozen=True, slots=True, kw_only=True)
class LogEnd:
    """The end of the last complete log record, and the number of padding zeros before it that no member holds.

    Padding occurs if the last record is a WAL segment switch. `end` is then the end of that segment, and `padding` the
    number of zeros that storage nodes must append to reach it. Nodes have no keys to encrypt those zeros, so in an
    encrypted log a segment switch counts as complete only if all its padding was written.
    """

    end: Lsn
    padding: int = 0


type Scan = Callable[[Lsn, bytes], LogEnd | None]
"""`scan(start, tail)` returns the end of the last complete record in `tail`, or None if no record ends there.

`tail` is log from `start`, which is a multiple of ALIGN or the image's first byte. The first call gets the end of the
log. After None, the next call gets the log before that.
"""
