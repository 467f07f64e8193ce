"""Splits MySQL's log into binlog events for a transaction search, in C if the native library is available."""

from collections.abc import Iterator
from typing import NamedTuple

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats.binlog import CHECKSUM, EVENT_HEAD, GTID
from borealis_engine.engines.mysql.formats.records import Kind, RecordParser
from borealis_engine.engines.mysql.formats.row_events import TABLE_MAP, EventSplitter
from borealis_engine.volume.fastpath.walker import Walker


class PlacedEvent(NamedTuple):
    """A binlog event, with the GTID and position of its transaction."""

    data: bytes
    key: int  # of a table map: the same for all maps with these names and columns
    is_last: bool
    gtid: bytes  # the first event of the transaction
    start: Lsn  # the end of the record before the transaction


class EventWalk:
    """Extracts binlog events from a contiguous stream of the volume's log."""

    def __init__(self, walker: Walker) -> None:
        self._walker = walker
        self._start = Lsn(walker.state.at)
        self._parser = RecordParser(self._start)
        self._splitter = EventSplitter()
        self._gtid = b""

    def split(self, data: bytes) -> Iterator[PlacedEvent]:
        """Yield the binlog events that `data` completes, except those that the native scanner has already processed."""
        return self._walk(data) if self._walker.is_native else self._parse(data)

    def _walk(self, data: bytes) -> Iterator[PlacedEvent]:
        state = self._walker.state
        for event in self._walker.walk("walk_binlog", data):
            yield PlacedEvent(event, state.key, bool(state.is_last), bytes(state.gtid), Lsn(state.start))

    def _parse(self, data: bytes) -> Iterator[PlacedEvent]:
        for part in self._parser.parse(data):
            events = list(self._splitter.receive_data(part.data)) if part.kind == Kind.TRANSACTION else []
            for event in events:
                if event[4] == GTID:
                    self._gtid = event
                key = hash(event[EVENT_HEAD.size + 8 : -CHECKSUM]) if event[4] == TABLE_MAP else 0
                yield PlacedEvent(event, key, part.end is not None and event is events[-1], self._gtid, self._start)
            self._start = part.end or self._start
