"""Keeps a writer's data directory usable for as long as it may be the only usable copy of some commits.

A damaged page, lost spilled pages and log that exceeds the volume are all cured by a restart from a page image. That
restart loses commits if the log does not replay.

Invariant: a writer discards its directory by choice only after the materializer has replayed the commits that preceded
the problem, and never once a replica has stopped or diverged. It does not wait if no materializer has ever reported.
Nor does it step down for an expired lease while replay is known to have failed, or directly after a freeze, in which it
could not have heard of a failure.
"""

import logging
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.cache.page_cache import PageCache
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.rest import is_resting, sleep_or_rest
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.image_feedback import exchange_replayed
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import Replayed

log = logging.getLogger(__name__)
RESTART: Final = "the restart of the writer"  # a key of an instance's `faults`
PROTECT_S: Final = 2.0
WATCH_S: Final = 2.0
ASK_S: Final = 0.5  # between two questions to the storage nodes, at least
SOLVED_S: Final = 30.0  # a problem has ended if it is not met again for so long; a fetch takes a third of it to fail
LAPSED: Final = "it reaches no write quorum, and answers no client until it does"
USUAL_S: Final = 10.0  # a longer wait for the materializer is a fault


@dataclass(slots=True, kw_only=True)
class _PendingRestart:
    end: Replayed  # of the durable log when the problem was found
    first_at: float
    last_at: float = float("-inf")


class OnlyCopy:
    """Decides whether an instance may discard its present data directory. A reader always may."""

    def __init__(self) -> None:
        self._is_certain = False  # the operator has requested a resynchronization; nothing resets it
        self._may_persist = False
        self._replayed = Replayed()  # the furthest report that `watch_replay` has heard
        self._writer: tuple[Leadership, Members] | None = None
        self._requests: dict[str, _PendingRestart] = {}  # by problem

    @property
    def problem(self) -> str:
        """The problem for which the writer is waiting to restart; empty if there is none."""
        return next(iter(self._list_open()), "")

    @property
    def fault(self) -> str:
        """The text for the status if that wait is unusually long; otherwise empty."""
        for problem, request in self._list_open().items():
            if request.last_at - request.first_at > USUAL_S:
                return f"waits until a replica has its commits (see condition ReplayRunning), although {problem}"
        return ""

    @property
    def has_lapsed(self) -> bool:
        """Whether the instance is a writer whose lease has expired."""
        return self._writer is not None and self._writer[0].lease_until <= time.monotonic()

    @property
    def failed_at(self) -> Lsn | None:
        """The LSN after which the materializer's replay has stopped or diverged; None if it reports no failure."""
        return Lsn(self._replayed.lsn) if self._replayed.has_failed else None

    def note_promotion(self, leadership: Leadership, members: Members, *, may_persist: bool) -> None:
        """Record that the directory now receives commits before any other.

        `may_persist` means that the server itself stops its replies when the lease expires.
        """
        self._writer = (leadership, members)
        self._may_persist = may_persist
        leadership.outlasts_freezes = may_persist

    def note_resync_request(self) -> None:
        """Record that the replicas need this directory."""
        self._is_certain = True
        self._update_persistence()

    async def watch_replay(self, connections: Connections, on_lapse: Callable[[], None]) -> None:
        """Follow the materializer's reports, so that no operator is needed to learn of a failure, until cancelled.

        `on_lapse` is called when `has_lapsed` changes.
        """
        assert self._writer is not None
        leadership, _ = self._writer
        had_lapsed = False
        while True:
            await sleep_or_rest(WATCH_S)
            if had_lapsed != self.has_lapsed:
                had_lapsed = not had_lapsed
                on_lapse()
            if not is_resting() or 0 < self._replayed.lsn < leadership.durable:
                self._replayed = max(self._replayed, await exchange_replayed(connections, Replayed()) or Replayed())
                self._update_persistence()

    async def may_discard(self, problem: str) -> bool:
        """Return whether the instance may restart because of `problem`. Repeat the call while the problem lasts."""
        if self._writer is None:
            return True
        leadership, members = self._writer
        now = time.monotonic()
        self._requests = self._list_open()
        if problem not in self._requests:
            log.warning("%s, so the writer will restart once a replica has its commits", problem)
            end = Replayed(epoch=leadership.epoch, lsn=leadership.durable)
            self._requests[problem] = _PendingRestart(end=end, first_at=now)
        request = self._requests[problem]
        if now - request.last_at < ASK_S:
            return False
        request.last_at = now
        with closing(Connections(members)) as connections:
            replayed = await exchange_replayed(connections, Replayed())
        if self._is_certain or replayed is None or replayed.has_failed:
            return False
        return replayed == Replayed() or replayed >= request.end

    async def await_discard(self, problem: str) -> None:
        """Wait until the instance may restart because of a problem that cannot end in any other way."""
        while not await self.may_discard(problem):
            await sleep_on_grid(2 * ASK_S)

    def _update_persistence(self) -> None:
        if self._writer is None or not self._may_persist:
            return
        leadership, _ = self._writer
        is_wanted = self._is_certain or self._replayed.has_failed
        if is_wanted and not leadership.is_persistent:
            log.warning("replay has stopped or diverged, so the writer keeps its files even without a quorum")
        leadership.is_persistent = is_wanted

    def _list_open(self) -> dict[str, _PendingRestart]:
        since = time.monotonic() - SOLVED_S
        return {problem: request for problem, request in self._requests.items() if request.last_at > since}


async def keep_protected(cache: PageCache, epoch: Epoch) -> None:
    """Extend the protection of a writer's pages to each new storage node and page image, until cancelled."""
    while True:
        await sleep_or_rest(PROTECT_S)
        await cache.protect(epoch)
