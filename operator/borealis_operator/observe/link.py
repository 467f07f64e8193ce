"""Stream the status of one pod, and probe the pod before suspecting that it has failed.

When the stream breaks or is idle for a second, the link requests `/status`. If that does not succeed within a second,
the pod is marked suspect. A pod that has never reported becomes suspect after its first failed probe.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager, aclosing
from dataclasses import replace
from typing import Any, Final

import aiohttp
from borealis_engine.contract.addresses import join_host_port
from borealis_engine.contract.consumers import Consumers
from borealis_engine.contract.names import CONTROL_PORT, STATUS
from borealis_engine.contract.proxy import ProxyStatus
from borealis_engine.contract.regions import GatewayStatus, RelayState
from borealis_engine.contract.status import WRITING, BacktrackStage, InstanceStatus, Role, StorageStatus
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.status_stream import read_statuses

from borealis_operator.observe.clock import RunningClock
from borealis_operator.observe.event_stream import read_events
from borealis_operator.observe.peer_identity import PodStatus, parse_status
from borealis_operator.observe.port import PodAddress
from borealis_operator.plan.facts import Agent

log = logging.getLogger(__name__)

SILENCE_S: Final = 1.0
PROBE_S: Final = 1.0
PAUSE_S: Final = 0.25  # between two attempts to connect
SHORTEST_S: Final = 0.03  # the same for a pod that has only just started
STARTING_SHARE: Final = 1 / 8  # retry delay, as a fraction of the time for which a new pod has refused connections
PROGRESS_S: Final = 0.5  # a change of only the progress message triggers a pass after this delay
TURN_S: Final = 0.001  # minimum interval between new connections, across all links
UNREACHABLE_ERRORS: Final = (OSError, aiohttp.ClientError)  # errors that mean that a pod is unreachable or exiting


class Link:
    """The connection to one pod; a task keeps its status fresh until `close`."""

    def __init__(
        self,
        session: aiohttp.ClientSession,
        pod: PodAddress,
        clock: RunningClock,
        on_change: Callable[[], None],
        *,
        turns: asyncio.Lock,
        context: ssl.SSLContext,
    ) -> None:
        """Start the task that connects to the pod and streams its status.

        `turns` is a lock, shared by the connections to all pods, that keeps them from all connecting at once.
        """
        self.pod = pod
        self._url = f"https://{join_host_port(pod.address, CONTROL_PORT)}"
        self.context = context  # for new connections; `AgentLinks` replaces it when certificates are renewed
        self.outdated = False  # its release does not know `PUT /settings`; set by `AgentLinks`
        self.max_lag_s = 0.0  # `spec.maxReaderLag`; set by `AgentLinks`
        self.decided = asyncio.Event()  # set permanently by the first status or the first failed probe
        self._session = session
        self._clock = clock
        self._turns = turns
        self._on_change = on_change
        self._changed = asyncio.Event()  # set by each change that calls for a pass; `await_change` clears it
        self._status: PodStatus | None = None
        self._last_contact = clock.now
        self._role_since = clock.now
        self._suspect = self._refused = False
        self._logged: dict[type[BaseException], str] = {}  # the last message of each kind of error
        self._sending: tuple[str, asyncio.Task[None]] | None = None  # digest and request of the last settings
        self._progress: asyncio.TimerHandle | None = None  # delayed notification of a changed progress message
        self._task = asyncio.create_task(self._run(), name=f"link to {pod.name} at {pod.address}")

    @property
    def agent(self) -> Agent:
        """The pod's latest status, and whether it is suspected to have failed because it does not respond."""
        return Agent(
            status=None if isinstance(self._status, ProxyStatus) else self._status,
            proxy=self._status if isinstance(self._status, ProxyStatus) else None,
            suspect=self._suspect,
            refused=self._refused,
            silent_for=self._clock.now - self._last_contact if self._suspect else 0.0,
            role_for=self._clock.now - self._role_since,
            outdated=self.outdated,
        )

    def request(
        self, method: str, path: str, body: str, timeout_s: float
    ) -> AbstractAsyncContextManager[aiohttp.ClientResponse]:
        """Return a context manager that sends one HTTP request to the pod and yields the response."""
        return self._session.request(
            method,
            self._url + path,
            data=body,
            headers={"Content-Type": "application/json"},
            timeout=aiohttp.ClientTimeout(total=timeout_s),
            ssl=self.context,
            server_hostname=self.pod.role,
        )

    async def await_change(self) -> None:
        """Wait until the pod's status changes in a way that requires reconciling its cluster."""
        self._changed.clear()
        await self._changed.wait()

    def is_sending(self, digest: str) -> bool:
        """Return whether a request that sends the settings with this digest is still in flight."""
        return self._sending is not None and self._sending[0] == digest and not self._sending[1].done()

    def send_settings(self, digest: str, request: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run `request`, which sends settings to the pod, in the background. Cancel any earlier such request.

        `digest` is the hash of the settings, by which `is_sending` recognizes them.
        """
        if self._sending is not None:
            self._sending[1].cancel()
        task = asyncio.create_task(request, name=f"settings for {self.pod.name}")
        task.add_done_callback(lambda done: done.cancelled() or done.exception())  # a later pass sends them again
        self._sending = digest, task
        return task

    async def close(self) -> None:
        """Cancel the link's tasks. The pod's status is no longer updated afterwards."""
        tasks = [self._task, *([self._sending[1]] if self._sending else [])]
        for task in tasks:
            task.cancel()
        if self._progress is not None:
            self._progress.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _run(self) -> None:
        backoff = Backoff(PAUSE_S)
        while True:
            try:
                await self._listen()
            except Exception as error:  # noqa: BLE001 - the link must survive any response
                self._log_once(error)
            await self._probe()
            if self._refused:  # a refused connection costs no handshake, and a restarted pod should be noticed quickly
                backoff.reset()
                await asyncio.sleep(decide_pause(self.agent))
            else:
                await backoff.wait()

    async def _await_turn(self) -> None:
        """Pace new connections, so that the event loop can run between them.

        If all links do their TLS handshakes together on a busy CPU, they all time out, suspect their pods, and retry
        together. The lock is released before connecting, so an unresponsive pod does not delay the others.
        """
        async with self._turns:
            await asyncio.sleep(TURN_S)

    async def _listen(self) -> None:
        await self._await_turn()
        async with aclosing(read_events(self.pod, self.context, connect_s=PROBE_S, silence_s=SILENCE_S)) as lines:
            async for status in read_statuses(lines, lambda line: parse_status(line, self.pod)):
                if status is self._status:  # a heartbeat
                    self._last_contact = self._clock.now
                else:
                    self._record_status(status)

    async def _probe(self) -> None:
        await self._await_turn()
        try:
            async with self.request("GET", STATUS, "", PROBE_S) as response:
                response.raise_for_status()
                self._record_status(parse_status(await response.read(), self.pod))
        except Exception as error:  # noqa: BLE001 - the link must survive any response
            self._suspect_pod(error)

    def _record_status(self, status: PodStatus) -> None:
        before = self._status
        suspected = self._suspect
        self._status = status
        self._last_contact = self._clock.now
        self._suspect = self._refused = False
        if essence(before)[:1] != essence(status)[:1]:
            self._role_since = self._clock.now
        self.decided.set()
        was = essence(_without_step(before))
        now = essence(_without_step(status))
        if suspected or was != now or (self._lags(status) and not self._lags(before)):
            self._notify_change()
        elif self._progress is None and essence(before) != essence(status):
            self._progress = asyncio.get_running_loop().call_later(PROGRESS_S, self._notify_change)

    def _notify_change(self) -> None:
        if self._progress is not None:
            self._progress.cancel()
            self._progress = None
        self._changed.set()
        self._on_change()

    def _lags(self, status: PodStatus | None) -> bool:
        return isinstance(status, InstanceStatus) and 0 < self.max_lag_s < (status.lag_seconds or 0)

    def _log_once(self, error: BaseException) -> None:
        """Log an invalid response once per distinct message. Plain connection failures are not logged."""
        is_unreachable = isinstance(error, UNREACHABLE_ERRORS) and not isinstance(
            error, aiohttp.ClientConnectorCertificateError
        )
        if not is_unreachable and self._logged.get(type(error)) != str(error):
            self._logged[type(error)] = str(error)
            log.warning("rejected the response of pod %s at %s: %r", self.pod.name, self.pod.address, error)

    def _suspect_pod(self, error: BaseException) -> None:
        suspected = self._suspect
        self._log_once(error)
        self._suspect = True
        self._refused = isinstance(getattr(error, "os_error", error), ConnectionRefusedError)
        self.decided.set()
        if not suspected:
            self._notify_change()


def decide_pause(agent: Agent) -> float:
    """Return the seconds until the next attempt to connect.

    A new pod is Running before its process listens, and a cluster's startup waits for its first status. Refused
    connections are cheap, so such a pod is retried more often.
    """
    if agent.last is not None or not agent.refused:
        return PAUSE_S
    return min(PAUSE_S, max(SHORTEST_S, STARTING_SHARE * agent.silent_for))


def _without_step(status: PodStatus | None) -> PodStatus | None:
    """Return a pod's status without its progress message, so that progress alone triggers no reconciliation."""
    if not isinstance(status, InstanceStatus):
        return status
    if status.role in (Role.ATTACHING, Role.PROMOTING):
        return replace(status, message="")
    if status.backtrack and status.backtrack.stage is BacktrackStage.RESTORING:
        return replace(status, backtrack=replace(status.backtrack, message=""))
    if status.upgrader:
        return replace(status, upgrader=replace(status.upgrader, message=""))
    return status


def _of_gateway(seen: GatewayStatus) -> tuple[object, ...]:
    """Return the parts of a gateway's status whose change triggers a reconciliation of the cluster.

    They include whether each peer has caught up with the log, because a region switchover waits for that.
    """
    awaited = seen.tip if seen.state is RelayState.HOLDING else None
    peers = [
        (p.name, p.trouble, p.report and (p.report.mandate, p.report.state, awaited and p.report.tip.matches(awaited)))
        for p in seen.peers
    ]
    unfit = [p.report and (p.report.unfit, p.report.operation) for p in seen.peers]
    message = "" if seen.state is RelayState.SEEDING else seen.message
    return seen.state, seen.elected_under, seen.seeded, seen.asking, seen.kept, message, peers, unfit


def _of_consumers(seen: Consumers) -> tuple[object, ...]:
    slots = [
        (slot.name, slot.active, slot.is_near_limit, slot.invalidated, slot.dropped, slot.lacks_plugin)
        for slot in seen.slots
    ]
    return bool(seen.needed_lsn), slots, seen.stored


def essence(status: PodStatus | None) -> tuple[object, ...]:
    """Return the parts of a pod's status whose change triggers a reconciliation. LSNs are not among them."""
    if isinstance(status, InstanceStatus):
        known = (status.epoch, status.generation, status.revision, status.database, status.access, status.message)
        parameters = (
            status.extensions,
            status.declared,
            status.keyless,
            status.dangers,
            status.settings,
            status.refused,
            status.pending_restart,
            status.held_limits,
        )
        security = (status.tls, status.certificates, status.login_faults, status.key, status.password)
        backup = status.backup and (status.backup.snapshots, status.backup.verified_at, status.backup.key_version)
        replay = (
            status.replay_error,
            status.stranded,
            status.replay_stalled,
            status.resync,
            status.differing,
            status.compared_at > 0,
        )
        copy = (status.fetch_error, replay, status.warming, status.consumers and _of_consumers(status.consumers))
        regions = (status.held, WRITING in status.faults, status.gateway and _of_gateway(status.gateway))
        version = (
            status.data_version and status.data_version.major,
            status.departure,
            status.drain_rehearsal,
            status.upgrader,
            status.analyzing,
        )
        return (
            status.role,
            status.ready,
            status.backtrack,
            status.failure,
            status.losses,
            status.suspended,
            status.holds_clients,
            copy,
            status.cache
            and (status.cache.refusal, status.cache.is_near_limit, status.cache.shortage, status.cache.claim),
            backup,
            status.logs and status.logs.key_version,
            status.snapshot_images,
            regions,
            version,
            status.serverless and (status.serverless.state, status.serverless.blocker, status.serverless.capacity),
            *known,
            *parameters,
            *security,
        )
    if isinstance(status, StorageStatus):
        loan = ({image.borrows for image in status.images} - {""}, status.bytes_borrowed > 0)
        return (
            status.state,
            status.generation,
            status.revision,
            status.member,
            status.message,
            status.certificates,
            loan,
            status.bytes_free < 2 * status.spill_headroom,  # an instance can fill the rest before the next pass is due
        )
    if isinstance(status, ProxyStatus):
        return (status.ready, status.fault, status.settings, status.certificates)
    return ()
