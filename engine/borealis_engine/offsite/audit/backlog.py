"""The queue of audit log or server log records that wait to be uploaded to the object store.

Invariant: its memory is bounded. Above the limit, the oldest records are dropped and replaced by one record that says
how many are missing.
"""

import gzip
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from borealis_engine.contract.audit import LogEvent, RecordKind
from borealis_engine.offsite.audit.layout import Batch

BATCH: Final = 1 << 20  # a batch is complete at this many uncompressed bytes
LIMIT: Final = 16 << 20  # bytes of gzipped batches that may wait
DROPPED: Final = "{count} records from {since} to {until} were dropped, because the object store did not take them"


class Backlog:
    """A bounded queue of audit or server log records that await upload to the object store.

    One thread may add records while another takes them out in batches.
    """

    def __init__(self, log: str, run: str, render: Callable[[LogEvent, int], str], limit: int = LIMIT) -> None:
        """Create an empty upload queue for the log named `log`, written by the agent process with the ID `run`.

        `render` formats an event and its sequence number as a log line. The oldest records are dropped when the queue
        exceeds `limit` bytes.
        """
        self._log = log
        self._run = run
        self._render = render
        self._limit = limit
        self._lock = threading.Lock()  # guards all that follows
        self._sequence = 0  # of the last record
        # The records after the last complete batch, and the size of their lines. `_complete` resets them.
        self._lines: list[str] = []
        self._times: list[str] = []
        self._length = 0
        self._batches = deque[tuple[Batch, bytes]]()
        self._size = 0  # bytes of `_batches`
        self._gap: Batch | None = None  # the dropped records, which come before all of `_batches`
        self.dropped = 0  # records, in all

    @property
    def sequence(self) -> int:
        """Return the sequence number of the last record."""
        return self._sequence

    def add(self, event: LogEvent) -> str:
        """Queue an event under the next sequence number, and return its line."""
        with self._lock:
            self._sequence += 1
            line = self._render(event, self._sequence)
            self._lines.append(line)
            self._times.append(event.time)
            self._length += len(line)
            if self._length >= BATCH:
                self._complete()
            return line

    def take(self) -> tuple[Batch, bytes]:
        """Dequeue the oldest batch of records. Return its metadata and gzipped lines. The queue must not be empty."""
        with self._lock:
            if (gap := self._gap) is not None:
                self._gap = None
                count = gap.last - gap.first + 1
                message = DROPPED.format(count=count, since=gap.since, until=gap.until)
                event = LogEvent(time=gap.until, kind=RecordKind.GAP, message=message, missing=count)
                return gap, _pack([self._render(event, gap.last)])
            if not self._batches:
                self._complete()
            return self._pop()

    def _complete(self) -> None:
        batch = Batch(
            since=min(self._times),
            until=max(self._times),
            run=self._run,
            log=self._log,
            first=self._sequence - len(self._lines) + 1,
            last=self._sequence,
        )
        packed = _pack(self._lines)
        self._batches.append((batch, packed))
        self._size += len(packed)
        self._lines = []
        self._times = []
        self._length = 0
        while self._size > self._limit and len(self._batches) > 1:
            lost, _ = self._pop()
            self.dropped += lost.last - lost.first + 1
            self._gap = replace(lost, since=self._gap.since, first=self._gap.first) if self._gap else lost

    def _pop(self) -> tuple[Batch, bytes]:
        batch, packed = self._batches.popleft()
        self._size -= len(packed)
        return batch, packed


def _pack(lines: list[str]) -> bytes:
    return gzip.compress("".join(f"{line}\n" for line in lines).encode(), compresslevel=1)
