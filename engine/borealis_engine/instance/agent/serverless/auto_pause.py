"""Pauses an idle instance when the operator asks, and resumes it at the first connection.

    ACTIVE -> PREPARING -> PAUSED -> DEEP          a connection or the operator:  PAUSED, DEEP -> RESUMING -> ACTIVE

In PAUSED, a standby server is ready to be promoted. In DEEP, no server runs.

Invariants: the agent starts to make new connections wait only at a moment when no connection is open. An instance that
paused as the writer passes the waiting connections to its server only once it is the writer again. A reader does so
only once it is ready and has moved past the paused writer's epoch, so that it lacks no commit.

See docs/design/instances.md#pause-and-resume.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, Protocol

from borealis_engine.contract.serverless import CapacityRange, PausedWriter, PauseOrder, PauseState, ServerlessStatus
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.instance.agent.roles import Writing
from borealis_engine.instance.agent.serverless.capacity import Capacity
from borealis_engine.instance.agent.serverless.listener import ClientPort
from borealis_engine.instance.images.pace import has_many_epochs, measure_padding
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.host.errors import InstanceError, ServerDied
from borealis_engine.service.host.usage import Usage, measure_usage
from borealis_engine.volume.client.errors import Cause, LeadershipEnded
from borealis_engine.volume.transport.tasks import race, start_task, stop_tasks

log = logging.getLogger(__name__)
RESUME_S: Final = 120.0  # seconds after which the waiting clients are turned away, and the operator begins a failover
RETRY_S: Final = 0.25  # seconds between two candidacies
LOOK_S: Final = 0.01  # polling interval for the readiness of a resuming instance
IMAGE_S: Final = 60.0  # seconds for which a pause waits for a page image that is due
BLOCKED_S: Final = 300.0  # a blocker of the pause is rechecked after this time, even without new sessions
SAMPLE_S: Final = 2.0  # seconds between two measurements of the load


class Pausable(Protocol):
    """The part of `Instance` that `AutoPause` uses."""

    @property
    def attachment(self) -> Attachment:
        """The object that holds the instance's current database server, and its role and readiness."""

    @property
    def writing(self) -> Writing | None:
        """The writer's state; None unless the instance is the writer."""

    @property
    def status(self) -> InstanceStatus:
        """The status that the instance reports to the operator."""

    def want_promotion(self, succeeds: Epoch = ...) -> bool:
        """Request promotion to writer. Return False if the instance is stopping, or must not write.

        `succeeds` is the epoch of the resigning writer that this instance replaces: after a pause, its own last epoch.
        """


class AutoPause:
    """Pauses and resumes one serverless instance, and computes the capacity that it needs."""

    def __init__(
        self,
        instance: Pausable,
        setup: InstanceSetup,
        addresses: tuple[str, ...],
        bounds: CapacityRange,
        on_change: Callable[[], None],
        *,
        client_speaks_first: bool,
    ) -> None:
        """Set up automatic pausing for `instance`, whose clients connect to `addresses`.

        `bounds` are the instance's minimum and maximum serverless capacity. `client_speaks_first` means that the client
        sends the first message of the wire protocol, so a connection that closes without data was only a probe.
        """
        self.state = PauseState.ACTIVE
        self.listener = ClientPort(setup, addresses, self._note_arrival, client_speaks_first=client_speaks_first)
        self.active = asyncio.Event()  # set unless connections are held
        self.active.set()
        self._instance = instance
        self._on_change = on_change
        self._capacity = Capacity(bounds)
        self._buffers = setup.place.shared_buffers
        self._interrupt = asyncio.Event()  # the present server is to end; `serve` clears it
        self._needed = asyncio.Event()  # a server is to run
        self._needed.set()
        self._task: asyncio.Task[None] | None = None  # that prepares or resumes
        self._writer: PausedWriter | None = None
        self._epoch = 0  # that a reader must have left before it serves again; 0: none
        self._blocker = ""
        self._blocked_at = 0.0

    @property
    def status(self) -> ServerlessStatus:
        """Return the serverless part of the instance's status."""
        return ServerlessStatus(
            state=self.state,
            idle_since=self.listener.idle_since,
            clients=self.listener.clients,
            blocker=self._blocker if time.monotonic() - self._blocked_at < BLOCKED_S else "",
            capacity=self._capacity.wanted,
            writer=self._writer,
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Accept client connections and measure the load for the duration of the block."""
        listening = start_task(self.listener.run(), "the client listener")
        measuring = start_task(self._measure(), "the measurement of the load")
        try:
            yield
        finally:
            await stop_tasks(listening, measuring, *filter(None, [self._task]))

    async def serve(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `work`, which runs the database server, as soon as the pause state calls for a server.

        Raise LeadershipEnded if a pause interrupts `work`.
        """
        self._interrupt.clear()
        await self._needed.wait()
        working = asyncio.create_task(work(), name="the agent")
        pausing = asyncio.create_task(self._interrupt.wait())
        if working in await race(working, pausing):
            return working.result()
        self._instance.attachment.state.mark_served()
        raise LeadershipEnded("the cluster pauses", Cause.PAUSED)

    def obey(self, order: PauseOrder) -> bool:
        """Start pausing or resuming the instance as the operator orders. Return False if its state forbids that."""
        is_idle = bool(order.idle_since) and order.idle_since == self.listener.idle_since
        match order.state, self.state:
            case PauseState.PAUSED, PauseState.ACTIVE if is_idle and self._instance.attachment.state.ready:
                self._begin(PauseState.PREPARING, self._pause(order.idle_since))
            case PauseState.DEEP, PauseState.PAUSED:
                self._epoch = order.epoch
                self._needed.clear()
                self._interrupt.set()
                self._enter(PauseState.DEEP)
            case PauseState.RESUMING, _:
                self._wake()
            case PauseState.ACTIVE, _:
                if self._writer is not None and self._instance.writing is None:
                    self._give_up("another instance is the writer")
                self._wake()
            case _:
                return order.state is self.state
        return True

    def _note_arrival(self) -> None:
        self._blocker = ""
        self._wake()

    def _wake(self) -> None:
        if self.state is PauseState.PREPARING:
            self._stop_task()
            self._enter(PauseState.ACTIVE)
        elif self.state in (PauseState.PAUSED, PauseState.DEEP):
            self._needed.set()
            self._begin(PauseState.RESUMING, self._resume())

    def _begin(self, state: PauseState, work: Coroutine[Any, Any, None]) -> None:
        self._task = start_task(work, "the pause of the instance")
        self._enter(state)

    def _stop_task(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def _enter(self, state: PauseState) -> None:
        log.info("auto-pause state changed to %s", state.value)
        self.state = state
        self._instance.attachment.state.paused = state.holds_clients
        if state.holds_clients:
            self.active.clear()
        else:
            self.active.set()
        self._on_change()

    async def _pause(self, idle_since: float) -> None:
        """Prepare to pause, then stop the server unless a session is open. A new connection cancels this."""
        instance = self._instance
        writing = self._instance.writing
        before = instance.status
        try:
            blocker = await _prepare(writing) if writing else ""
            blocker = blocker or await self._find_session()
        except InstanceError as error:
            blocker = f"its preparation has failed: {error}"
        is_same = instance.writing is writing and instance.attachment.state.ready
        if blocker or not is_same or self.listener.idle_since != idle_since:
            self._blocker = blocker
            self._blocked_at = time.monotonic()
            self._enter(PauseState.ACTIVE)
            return
        self.listener.hold()
        if writing:
            self._writer = PausedWriter(epoch=before.epoch, lsn=before.durable_lsn, database=before.database)
        self._capacity.reset()
        self._interrupt.set()
        self._enter(PauseState.PAUSED)

    async def _find_session(self) -> str:
        """Return a reason not to pause if a client session is open, otherwise an empty string.

        Both the kernel and the server are asked, because /proc/net may omit a connection if it changes while being
        read.
        """
        replica = self._instance.attachment.replica
        if replica is None:
            raise ServerDied("the server has ended")
        counts = await replica.server.count_sessions()
        return "a session is still open" if any(counts.by_state.values()) or await self.listener.list_clients() else ""

    async def _resume(self) -> None:
        try:
            async with asyncio.timeout(RESUME_S):
                await self._await_service()
        except TimeoutError:
            self._give_up(f"the instance has not resumed within {RESUME_S:g} s")
            return
        self._finish(serves=True)

    async def _await_service(self) -> None:
        """Wait until the server can serve the clients that connected during the pause.

        An instance that was the writer before the pause requests its own promotion meanwhile.
        """
        instance = self._instance
        attachment = self._instance.attachment
        asked_at = -RETRY_S
        while True:
            state = attachment.state
            is_fresh = not self._interrupt.is_set()  # otherwise the old server is about to stop
            if is_fresh and self._writer is None and state.ready and attachment.where[0] > self._epoch:
                return
            if is_fresh and self._writer is not None:
                if instance.writing is not None:
                    return
                # Without a replica it is not known yet that the volume exists
                is_able = attachment.replica is not None and state.role in (Role.ATTACHING, Role.READER)
                if is_able and time.monotonic() - asked_at >= RETRY_S:
                    asked_at = time.monotonic()
                    instance.want_promotion(Epoch(self._writer.epoch))
            await asyncio.sleep(LOOK_S)

    def _give_up(self, reason: str) -> None:
        log.warning("closed the connections that were waiting for the instance to resume: %s", reason)
        if self._task is not asyncio.current_task():
            self._stop_task()
        self._needed.set()
        self._finish(serves=False)

    def _finish(self, *, serves: bool) -> None:
        self._writer = None
        self._epoch = 0
        self.listener.release(serves=serves)
        self._enter(PauseState.ACTIVE)

    async def _measure(self) -> None:
        """Periodically sample the server's CPU and memory use, to compute the serverless capacity that it needs.

        Without sessions, assume no load and skip reading /proc.
        """
        last: tuple[float, Usage] | None = None
        while self._capacity.wanted and await self.active.wait():
            await sleep_on_grid(SAMPLE_S)
            replica = self._instance.attachment.replica
            before = self._capacity.wanted
            cpus = 0.0
            memory = 0
            earlier, last = last, None
            if replica is not None and not self.listener.idle_since:
                with suppress(ServerDied):  # it has not started yet
                    last = time.monotonic(), await asyncio.to_thread(measure_usage, replica.server.process.pid)
            if last and earlier:
                cpus = (last[1].cpu_s - earlier[1].cpu_s) / (last[0] - earlier[0])
                memory = last[1].private
            self._capacity.observe(time.monotonic(), cpus=cpus, memory=memory + self._buffers)
            if self._capacity.wanted != before:
                self._on_change()


async def _prepare(writing: Writing) -> str:
    """Prepare the writer for a pause. Return why it must not pause, or an empty string.

    Each resume starts a new epoch, and a starting server must replay through all epochs since the last page image. So
    once many have accumulated, the pause waits for a new page image.
    """
    history = writing.leadership.elected.result().history
    if size := measure_padding(history, writing.leadership.durable, writing.keepers.alignment):
        await writing.writer.pad_segment(size)
    if blocker := await writing.writer.prepare_pause():
        return blocker
    with suppress(TimeoutError):
        async with asyncio.timeout(IMAGE_S):
            while has_many_epochs(history, Lsn(writing.keepers.image_lsn)):  # noqa: ASYNC110 - the keeper polls too
                await asyncio.sleep(RETRY_S)
    return ""
