"""The old writer's side of a switchover.

The agent makes new connections wait, closes the open sessions, stops the server, and forwards the waiting connections
to the new writer.

Invariants: each step has a deadline, and none that fails keeps the writer from stopping. A connection is forwarded only
to the writer of a later epoch.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

import aiohttp

from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.instance.agent.roles import Writing
from borealis_engine.instance.agent.switchover.closing import RELAYED_S, TRANSACTIONS_S, close_all_sessions
from borealis_engine.instance.agent.switchover.held_port import HeldPort
from borealis_engine.instance.agent.switchover.host_patterns import RelayAdmission
from borealis_engine.instance.agent.switchover.peer import await_peer, fetch_host_patterns
from borealis_engine.instance.agent.switchover.preparation import Preparation
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.service.host.shared_closing import SharedClosing
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.transport.tasks import race, start_task, stop_tasks
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)
COUNTERS_S: Final = 1.0
HOLD_S: Final = 20.0  # for the successor to become the writer


class Resignation:
    """Carries out the old writer's side of a switchover.

    After `finish`, the object can be used again. Sessions that it forwards to the new writer stay open.
    """

    def __init__(self, setup: InstanceSetup, tls: Tls, preparation: Preparation, on_change: Callable[[], None]) -> None:
        self._preparation = preparation
        self._setup = setup
        self._tls = tls
        self._on_change = on_change
        self._port: HeldPort | None = None  # while it listens
        self._stopping: asyncio.Task[None] | None = None
        self._relaying: asyncio.Task[bool] | None = None
        self._steps: list[asyncio.Task[None]] = []
        self._last_relays = set[asyncio.Task[None]]()  # these continue while the next incarnation runs

    @property
    def is_under_way(self) -> bool:
        """Whether this writer has begun to close its sessions in order to stop."""
        return self._stopping is not None

    @property
    def holds_clients(self) -> bool:
        """Whether new client connections are waiting for the next writer, or are being forwarded to it."""
        return self._port is not None and self._relaying is not None

    def begin(
        self, writing: Writing, table: SharedClosing | None, *, successor: str = "", is_serverless: bool
    ) -> asyncio.Task[None]:
        """Start closing the writer's client sessions, and return the task that does so.

        `successor` is the address of the next writer. If it is given, in this call or a later one, this writer resigns
        when the task is done. `table` is the shared memory through which the server is asked to close sessions.
        `is_serverless` means that the agent, and not the server, owns the listening socket.
        """
        if self._stopping is None:
            self._hold_port(is_serverless=is_serverless)
            self._stopping = start_task(self._prepare_end(writing, table), "the writer's resignation")
        if successor:
            self._stopping.add_done_callback(lambda _: writing.leadership.end("asked to resign", Cause.RESIGNED))
        if successor and self._port is not None and self._relaying is None:
            relaying = self._relay(self._port, successor, writing)
            self._relaying = start_task(relaying, "the relay to the next writer")
        self._on_change()
        return self._stopping

    async def finish(self) -> bool:
        """End the old writer's part in a switchover, after its server has stopped, and release the database port.

        If connections are being relayed to the new writer, first wait until no new ones arrive. Return whether clients
        were relayed.
        """
        await self._preparation.abandon()
        if self._stopping is None:
            return False
        try:
            await stop_tasks(self._stopping, *self._steps)
            return self._relaying is not None and await self._relaying
        finally:
            self._free_port()
            self._stopping = None
            self._relaying = None
            self._steps.clear()

    async def await_relays(self) -> None:
        """Wait until all client sessions that this agent forwards to the new writer have ended."""
        await asyncio.gather(*self._last_relays)

    def _hold_port(self, *, is_serverless: bool) -> None:
        place = self._setup.place
        try:
            self._port = HeldPort(place.addresses, place.port, None if is_serverless else self._setup.account)
        except OSError as error:
            log.warning("could not hold new connections for the next writer: %s", error)

    def _free_port(self) -> None:
        if self._port is not None:
            self._port.stop_listening()
            self._port = None
            self._on_change()

    async def _prepare_end(self, writing: Writing, table: SharedClosing | None) -> None:
        if table is not None and table.heeded:
            held = self._port.inodes if self._port else set()
            overdue = self._preparation.overdue
            closing = close_all_sessions(writing.writer, table, self._setup.place, held, overdue=overdue)
        else:
            closing = writing.writer.await_transactions(TRANSACTIONS_S)
        await self._take_step("closing the sessions", closing, TRANSACTIONS_S)
        if not (self.holds_clients and self._preparation.is_fresh):
            await self._take_step("saving the tables' counters", writing.writer.save_counters(), COUNTERS_S)
        if self._relaying is None:
            self._free_port()

    async def _take_step(self, name: str, work: Coroutine[Any, Any, None], seconds: float) -> None:
        """Run one step of the switchover, and wait up to `seconds` for it.

        A late step is left running until the server stops. Cancelling it would wait for the server, which may itself
        be waiting for the volume.
        """

        async def attempt() -> None:
            began = time.monotonic()
            try:
                await work
                log.info("switchover: %s took %.3f s", name, time.monotonic() - began)
            except InstanceError as error:
                log.warning("switchover: %s has failed: %s", name, error)

        self._steps.append(step := start_task(attempt(), name))
        await asyncio.wait({step}, timeout=seconds)
        if not step.done():
            log.warning("switchover: %s takes more than %g s, stopping the writer anyway", name, seconds)

    async def _relay(self, port: HeldPort, successor: str, writing: Writing) -> bool:
        epoch = writing.leadership.epoch
        try:
            status = await await_peer(successor, self._tls, _has_ended_campaign, seconds=HOLD_S)
            if status is None or status.role is not Role.WRITER or status.epoch <= epoch:
                log.warning("closed the held client connections: %s has not become the writer", successor)
                return False
            lost = await_peer(successor, self._tls, _takes_no_clients, seconds=HOLD_S)
            await race(
                start_task(self._relay_admitted(port, successor, writing), "the relay of new connections"),
                start_task(lost, "the monitor of the next writer"),  # this instance may have to replace it
            )
        finally:
            self._free_port()
        self._last_relays.add(ending := start_task(port.end_relays(RELAYED_S), "the closing of relayed sessions"))
        ending.add_done_callback(self._last_relays.discard)
        return True

    async def _relay_admitted(self, port: HeldPort, successor: str, writing: Writing) -> None:
        async with aiohttp.ClientSession() as session:
            fetch = partial(fetch_host_patterns, session, successor, self._tls)
            admission = RelayAdmission(self._setup.place.addresses[0], fetch)
            await port.relay_to(successor, admission if writing.writer.has_host_patterns else None)


def _takes_no_clients(status: InstanceStatus) -> bool:
    return status.role is not Role.WRITER and not status.holds_clients


def _has_ended_campaign(status: InstanceStatus) -> bool:
    """Return whether an instance's status shows that its promotion has finished, successfully or not.

    The role ATTACHING counts as unfinished, because an elected instance may restart its server before promoting it.
    """
    return status.role not in (Role.PROMOTING, Role.ATTACHING)
