"""Sends the logins at one proxy pod to the writer's agent, which adds them to its audit log.

Invariants: no client waits for its event to be sent. A batch is sent again until an agent confirms it. The queue is
bounded, and the audit log records how many events were dropped.
"""

import asyncio
import logging
import secrets
import time
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Final

import aiohttp

from borealis_engine.contract.audit import LogEvent, RecordKind, render_time
from borealis_engine.contract.proxy import LOGINS, LoginBatch
from borealis_engine.engines.postgres.proxy.route import Target
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.status_stream import render_url
from borealis_engine.volume.transport.tasks import describe_error
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)
QUEUE: Final = 20_000  # events
BATCH: Final = 150  # events, which fit into the 1 MiB of a request whatever their text
LONGEST: Final = 128  # characters of a name or a message
SEND_S: Final = 0.25  # between two attempts
LAST_SEND_S: Final = 2.0  # for which a process that exits waits for the writer
TIMEOUT: Final = aiohttp.ClientTimeout(total=5.0)


class LoginRelay:
    """Queues the proxy's login events, and sends them to the writer's agent until it acknowledges them."""

    def __init__(self, name: str, tls: Tls, writer: Callable[[], Target]) -> None:
        self._name = name
        self._tls = tls
        self._writer = writer
        self._events = deque[LogEvent]()
        self._dropped = 0  # since the last batch was made
        self._batch: LoginBatch | None = None  # taken from `_events`, and not confirmed yet
        self._added = asyncio.Event()

    def add(self, event: LogEvent) -> None:
        """Queue an event. If the queue is full, the oldest is dropped."""
        cut = replace(event, role=event.role[:LONGEST], database=event.database[:LONGEST])
        cut = replace(cut, message=event.message[:LONGEST])
        self._events.append(replace(cut, truncated=cut != event))
        if len(self._events) > QUEUE:
            self._events.popleft()
            self._dropped += 1
        self._added.set()

    def note_restart(self) -> None:
        """Record a gap in the audit log, because the pod's previous process may have lost queued events."""
        self.add(_make_gap("the proxy has restarted: its last logins and logouts may be missing"))

    async def run(self) -> None:
        """Send events until cancelled."""
        async with aiohttp.ClientSession(timeout=TIMEOUT) as session:
            while True:
                await self._added.wait()
                self._added.clear()
                await self._send_all(session)
                await asyncio.sleep(SEND_S)

    async def finish(self) -> None:
        """At shutdown, send the login events that are still queued to the writer's agent. `run` must have ended."""
        try:
            async with asyncio.timeout(LAST_SEND_S), aiohttp.ClientSession(timeout=TIMEOUT) as session:
                await self._send_all(session)
        except TimeoutError:
            log.error("the proxy's last logins and logouts are missing from the audit log: the writer is unreachable")

    async def _send_all(self, session: aiohttp.ClientSession) -> None:
        reported = False
        backoff = Backoff(SEND_S)
        while self._batch or self._events:
            self._batch = self._batch or self._take_batch()
            writer = self._writer()
            try:
                await self._send(session, writer, self._batch)
                self._batch = None
            except (OSError, aiohttp.ClientError) as error:
                if not reported:
                    log.warning(
                        "could not send login events to the writer's audit log, will retry: %s", describe_error(error)
                    )
                reported = True
                await backoff.wait()

    async def _send(self, session: aiohttp.ClientSession, writer: Target, batch: LoginBatch) -> None:
        """Send a batch of login events to the writer's agent, or discard it if the cluster has no audit log."""
        if not writer.address:
            raise ConnectionError("there is no writer yet")
        if writer.audited:
            url = render_url(writer.address, LOGINS)
            async with session.post(url, data=batch.to_json(), ssl=self._tls.client) as response:
                response.raise_for_status()
                await response.read()

    def _take_batch(self) -> LoginBatch:
        events = [self._events.popleft() for _ in range(min(BATCH, len(self._events)))]
        if self._dropped:
            events.insert(0, _make_gap("the proxy has dropped records that the writer did not accept", self._dropped))
            self._dropped = 0
        return LoginBatch(proxy=self._name, uid=secrets.token_hex(8), events=tuple(events))


def _make_gap(message: str, missing: int = 0) -> LogEvent:
    return LogEvent(time=render_time(time.time()), kind=RecordKind.GAP, message=message, missing=missing)
