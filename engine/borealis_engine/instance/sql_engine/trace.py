"""The engine interface for finding in the log which rows given transactions have changed.

See docs/design/undo.md#row-undo.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple, Protocol

from borealis_engine.contract.tracing import LoggedTransaction, TraceCommand
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.sql_engine.search import ScanTerms


class TracedChanges(NamedTuple):
    """The body of a frame `TraceFrame.CHANGES`."""

    number: int  # of the chosen transaction; for another one, how many chosen ones precede it
    data: bytes


class Trace(Protocol):
    """Reads a contiguous range of the log."""

    @property
    def start(self) -> Lsn:
        """The LSN from which the caller must pass log to `receive_data`."""

    def receive_data(self, data: bytes) -> Iterator[TracedChanges | LoggedTransaction]:
        """Read the next bytes, which may end anywhere. Raise ValueError for malformed log."""


type BeginTrace = Callable[[ScanTerms, Sequence[LoggedTransaction]], Trace]
type BeginFollowing = Callable[[ScanTerms, Sequence[LoggedTransaction], TraceCommand], Trace]


class EngineTraces(NamedTuple):
    """The traces of an engine."""

    begin_trace: BeginTrace  # of the chosen transactions, which began after the image of the terms
    begin_following: BeginFollowing  # of what has happened since
