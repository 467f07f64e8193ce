"""The writer's departure: its planned resignation, so that an upgrader can take over the volume.

Invariant: the status reports `done` only if the consumers of replication slots have confirmed every commit in the
volume. An upgrade needs that, because the new version cannot decode the WAL of the old one.
"""

import logging
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from borealis_engine.contract.upgrade import DepartureRequest, DepartureStatus, DrainRehearsal
from borealis_engine.instance.agent.roles import Writing
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.volume.client.errors import Cause

log = logging.getLogger(__name__)
TRANSACTIONS_S: Final = 10.0  # how long to wait for open transactions; the proxy starts no new ones meanwhile
DRAIN_S: Final = 20.0  # how long consumers have to confirm the last commit, on top of their time in the rehearsal
CUTOVER_S: Final = 60.0  # the instance expects to be replaced within this time after its departure


class Departure:
    """Handles the operator's requests that the writer resign, so that a major upgrade can proceed.

    The callback `find_writing` returns this instance's state as the writer, or None if it is a reader.
    """

    def __init__(self, find_writing: Callable[[], Writing | None], on_change: Callable[[], None]) -> None:
        self.status: DepartureStatus | None = None  # the result of the last request; never reset
        self.rehearsal: DrainRehearsal | None = None  # the result of the last rehearsal request; never reset
        self._find_writing = find_writing
        self._on_change = on_change
        self._cutover_ends = 0.0  # on the monotonic clock

    @property
    def cutover_left_s(self) -> float:
        """Return the seconds until a major upgrade's downtime is expected to end, or 0.

        Until then, a replica of the old version should not prefetch pages. Its data directory is about to be discarded,
        and deleting more data would prolong the downtime.
        """
        return max(0.0, self._cutover_ends - time.monotonic())

    @property
    def is_under_way(self) -> bool:
        """Return whether the present writer is about to resign."""
        status = self.status
        writing = self._find_writing()
        return (
            status is not None and writing is not None and status.epoch == writing.leadership.epoch and not status.fault
        )

    def request(self, request: DepartureRequest) -> bool:
        """Start handing the volume over for a major upgrade, or a dry run of that. Ignore a repeated request.

        Return False if this instance is not the writer.
        """
        if (writing := self._find_writing()) is None:
            return False
        if request.rehearses:
            self._begin_rehearsal(writing, request.attempt)
            return True
        begun = DepartureStatus(attempt=request.attempt, epoch=writing.leadership.epoch)
        if not self.is_under_way and (self.status is None or replace(self.status, fault="") != begun):
            self._report(begun)
            writing.leadership.tasks.spawn(self._depart(writing, begun, drains=request.drains))
        return True

    def _begin_rehearsal(self, writing: Writing, attempt: str) -> None:
        begun = DrainRehearsal(attempt=attempt, epoch=writing.leadership.epoch)
        if not self._is_last_rehearsal(begun):
            self.rehearsal = begun
            self._on_change()
            writing.leadership.tasks.spawn(self._rehearse(writing, begun))

    async def _rehearse(self, writing: Writing, begun: DrainRehearsal) -> None:
        try:
            result = replace(begun, done=True, seconds=round(await writing.writer.rehearse_drain(), 1))
        except InstanceError as error:
            result = replace(begun, done=True, fault=str(error))
        if self._is_last_rehearsal(begun):
            self.rehearsal = result
            self._on_change()

    def _is_last_rehearsal(self, begun: DrainRehearsal) -> bool:
        last = self.rehearsal
        return last is not None and (last.attempt, last.epoch) == (begun.attempt, begun.epoch)

    async def _depart(self, writing: Writing, begun: DepartureStatus, *, drains: bool) -> None:
        try:
            await writing.writer.await_transactions(TRANSACTIONS_S)
            if drains:
                await writing.writer.drain_consumers(DRAIN_S + (self.rehearsal.seconds if self.rehearsal else 0))
        except InstanceError as error:
            log.warning("could not hand the volume over to the upgrader, continuing as the writer: %s", error)
            self._report(replace(begun, fault=str(error)))
            return
        self._cutover_ends = time.monotonic() + CUTOVER_S
        writing.leadership.end("the major version changes", Cause.RESIGNED)
        self._report(replace(begun, done=True))

    def _report(self, status: DepartureStatus) -> None:
        self.status = status
        self._on_change()
