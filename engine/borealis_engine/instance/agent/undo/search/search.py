"""Searches ranges of the transaction log for transactions that destroyed data, and collects the matches."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import aclosing
from copy import deepcopy
from typing import Final

from borealis_engine.contract.transactions import SearchResult, TransactionQuery
from borealis_engine.contract.volume import format_lsn
from borealis_engine.instance.agent.undo.search.incidents import IncidentFinder
from borealis_engine.instance.agent.undo.search.selection import IncidentSelection, TransactionSelection
from borealis_engine.instance.agent.undo.search.stored_files import read_terms
from borealis_engine.instance.agent.undo.search.stretches import LogStretch, SearchStart, list_rewound
from borealis_engine.instance.agent.undo.search.volume import SearchedVolume
from borealis_engine.instance.images.starting_image import InitialImage
from borealis_engine.instance.sql_engine.search import ScanTerms, TransactionScan

log = logging.getLogger(__name__)
DISORDER_S: Final = 60.0  # by which the time of a commit may lie before that of an earlier one


class TransactionSearch:
    """One search of the log for transactions that destroyed data.

    Only the state of the current range's scan, one batch of log, the bursts and the matches are kept in memory.
    """

    def __init__(
        self,
        query: TransactionQuery,
        volume: SearchedVolume,
        begin_scan: Callable[[ScanTerms], TransactionScan],
        tell: Callable[[str], None],
    ) -> None:
        self.notes: list[str] = []
        self._query = query
        self._volume = volume
        self._begin_scan = begin_scan
        self._tell = tell
        self._selection = TransactionSelection(query)
        self._series = TransactionSelection(query)
        self._incidents = IncidentSelection(query)
        self._scanned = 0
        self._later = 0  # bytes of the stretches after the present one

    async def scan_all(self, stretches: Sequence[LogStretch]) -> SearchResult:
        """Scan all log ranges and return the result. Read errors propagate; undecodable log only adds a note."""
        for number, stretch in enumerate(stretches):
            if number and not stretch.starts[-1].begins_branch:
                gap = f"{format_lsn(stretches[number - 1].end)} to {format_lsn(stretch.starts[-1].end)}"
                self.notes.append(f"the log from {gap} is not retained, and was not searched")
            self._later = sum(each.end - each.starts[-1].end for each in stretches[number + 1 :])
            try:
                await self._scan_stretch(stretch)
            except ValueError as error:
                log.exception("could not decode part of the transaction log, skipping it in this search")
                self.notes.append(f"some log before {format_lsn(stretch.end)} was not searched: {error}")
        return SearchResult(
            query=self._query,
            transactions=self._selection.transactions,
            omitted=self._selection.omitted,
            series=self._series.transactions,
            omitted_series=self._series.omitted,
            incidents=self._incidents.incidents,
            omitted_incidents=self._incidents.omitted,
            retained_since=stretches[0].starts[0].made_at if stretches else 0.0,
            backtracks=list_rewound(self._volume.history),
            scanned=self._scanned,
            notes=tuple(self.notes),
        )

    async def _scan_stretch(self, stretch: LogStretch) -> None:
        """Scan one log range. Restart from ever older page images until every matching transaction is seen in full."""
        before = deepcopy(self._selection)
        back = 1
        while not await self._scan_from(stretch.starts[-back:][0], stretch):
            self._selection = deepcopy(before)
            back *= 2

    async def _scan_from(self, start: SearchStart, stretch: LogStretch) -> bool:
        """Search a range of the log for matching transactions, beginning at the page image `start`.

        Return False if a matching transaction began before that image, so that the scan must begin at an older one.
        """
        self._tell("reading a page image")
        image = await start.open_image()
        terms = await read_terms(image, self._query.min_rows)
        scan = await asyncio.to_thread(self._begin_scan, terms)
        finder = IncidentFinder(terms)
        is_first = start.begins_branch or isinstance(image, InitialImage)
        known_since = 0.0 if is_first else start.made_at
        try:
            is_whole = await self._read_log(scan, finder, start, stretch)
        except ValueError:
            self._finish_scan(scan, finder, known_since)  # the log before the damage still counts
            raise
        if is_whole:
            self._finish_scan(scan, finder, known_since)
        return is_whole

    async def _read_log(
        self, scan: TransactionScan, finder: IncidentFinder, start: SearchStart, stretch: LogStretch
    ) -> bool:
        total = self._scanned + stretch.end - scan.start + self._later
        is_oldest = start is stretch.starts[0]
        async with aclosing(self._volume.read_batches(scan.start, start, stretch)) as batches:
            async for batch in batches:
                if not await asyncio.to_thread(self._select, scan, finder, batch, is_oldest=is_oldest):
                    return False
                self._scanned += len(batch)
                self._tell(f"searching the log: {self._scanned >> 20:,} of {total >> 20:,} MiB")
                if self._query.until is not None and scan.committed_at > self._query.until + DISORDER_S:
                    break
        return True

    def _select(self, scan: TransactionScan, finder: IncidentFinder, data: bytes, *, is_oldest: bool) -> bool:
        for found in scan.receive_data(data):
            burst = finder.add_transaction(found)
            if self._query.covers(found.committed_at):
                if found.is_partial and not is_oldest:
                    return False
                self._selection.add_transaction(found, burst)
        finder.add_series(scan.series.take_ended())
        finder.prune_series(scan.series.list_open(), scan.committed_at)
        return True

    def _finish_scan(self, scan: TransactionScan, finder: IncidentFinder, known_since: float) -> None:
        finder.add_series((*scan.series.take_ended(), *scan.series.list_open()))
        for incident in finder.find_incidents(known_since):
            self._incidents.add_incident(incident)
        for series in finder.list_series():
            if self._query.overlaps(series.first.committed_at, series.last.committed_at):
                self._series.add_series(series)
