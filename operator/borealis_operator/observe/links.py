"""Manages the operator's connections to all pods, using a separate client certificate for each cluster."""

import asyncio
import logging
import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import aiohttp
from borealis_engine.contract import serverless
from borealis_engine.contract.names import (
    BACKTRACK,
    CLAIM,
    CUTOVER,
    DATABASE,
    DEPART,
    FINISH,
    PROMOTE,
    RESIGN,
    RESYNC,
    SETTINGS,
    STATUS,
    TOPOLOGY,
    TURN,
    VOLUME,
)
from borealis_engine.contract.proxy import ProxyStatus
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import (
    BacktrackRequest,
    Claim,
    DatabaseSpec,
    InstanceStatus,
    PromotionRequest,
    ResyncRequest,
    StorageStatus,
    Turn,
)
from borealis_engine.contract.switchover import PREPARATION_S, PREPARE, PreparationResult, ResignationRequest
from borealis_engine.contract.topology import Topology
from borealis_engine.contract.upgrade import CutoverRequest, DepartureRequest
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import ClusterKey
from borealis_operator.api.errors import AgentDown, AgentOutdated, AgentRefused
from borealis_operator.observe.clock import RunningClock
from borealis_operator.observe.link import Link
from borealis_operator.observe.peer_identity import make_context, parse_status
from borealis_operator.observe.port import Credentials, PodAddress
from borealis_operator.observe.proxy_links import ProxyLinks
from borealis_operator.observe.read_buffer import shrink_read_buffers
from borealis_operator.plan.facts import Agent

log = logging.getLogger(__name__)

SETTLE_S: Final = 1.5
COMMAND_S: Final = 2.0
DATABASE_S: Final = 5.0
SETTINGS_WAIT_S: Final = 1.0  # how long a pass waits for an instance to accept new settings
SETTINGS_S: Final = 30.0  # timeout after which unanswered settings are sent again


@dataclass(slots=True, kw_only=True)
class _ClusterLinks:
    """The HTTP session, TLS context and pod connections of one cluster."""

    session: aiohttp.ClientSession
    credentials: Credentials | None = None  # the most recent credentials
    context: ssl.SSLContext | None = None  # built from the most recent usable credentials
    links: dict[str, Link] = field(default_factory=dict)


class AgentLinks:
    """Streams pod statuses and sends commands over HTTPS. Calls `on_change` when a cluster needs reconciling."""

    def __init__(self, on_change: Callable[[ClusterKey], None]) -> None:
        shrink_read_buffers()
        self._on_change = on_change
        self.proxies = ProxyLinks(self._command)
        self._clock = RunningClock()
        self._turns = asyncio.Lock()
        self._clusters: dict[ClusterKey, _ClusterLinks] = {}

    async def listen(
        self, key: ClusterKey, credentials: Credentials, addresses: Mapping[str, PodAddress], *, max_lag_s: float = 0.0
    ) -> None:
        """Stream the statuses of the pods in `addresses`, keyed by uid, and disconnect from the cluster's other pods.

        Wait briefly for the first status of each newly connected pod. A reconciliation is triggered when a reader's lag
        rises above `max_lag_s` seconds, unless that is 0.
        """
        self._clock.start()
        if key not in self._clusters:
            session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), trust_env=False)
            self._clusters[key] = _ClusterLinks(session=session)
        cluster = self._clusters[key]
        _renew_context(cluster, credentials)
        if cluster.context is None:
            return
        stale = [u for u, link in cluster.links.items() if addresses.get(u) != link.pod]
        await asyncio.gather(*(cluster.links.pop(uid).close() for uid in stale))
        fresh = [uid for uid in addresses if uid not in cluster.links]
        on_change = partial(self._on_change, key)
        for uid in fresh:
            cluster.links[uid] = Link(
                cluster.session, addresses[uid], self._clock, on_change, turns=self._turns, context=cluster.context
            )
        for link in cluster.links.values():
            link.max_lag_s = max_lag_s
        if fresh:
            waits = [asyncio.create_task(cluster.links[uid].decided.wait()) for uid in fresh]
            _, late = await asyncio.wait(waits, timeout=SETTLE_S)
            for task in late:
                task.cancel()

    def latest(self, uid: str) -> Agent:
        """Return the latest status of a pod; an empty `Agent` if there is no connection to the pod."""
        link = self._find(uid)
        return link.agent if link else Agent()

    async def await_agent(self, uid: str, wanted: Callable[[Agent], bool], *, seconds: float) -> Agent:
        """Wait up to `seconds` until `wanted` accepts a pod's status, and return the latest status."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while (link := self._find(uid)) and not wanted(link.agent):
                    await link.await_change()
        return self.latest(uid)

    async def read_status(self, uid: str) -> InstanceStatus | StorageStatus:
        """Ask a pod for its status now."""
        if (link := self._find(uid)) is None:
            raise AgentDown(f"{STATUS}: no link to pod {uid}")
        try:
            answer = await self._command("GET", uid, STATUS, "", COMMAND_S)
            status = parse_status(answer, link.pod)
        except ValueError as error:
            raise AgentRefused(f"{STATUS} of pod {uid} is not a status: {error}") from error
        if isinstance(status, ProxyStatus):
            raise AgentRefused(f"pod {uid} is a proxy, which knows nothing of the volume")
        return status

    async def read_volume(self, uid: str) -> VolumeConfig:
        """Ask a storage node for the volume configuration that it holds."""
        try:
            return VolumeConfig.from_json((await self._command("GET", uid, VOLUME, "", COMMAND_S)).decode())
        except (KeyError, ValueError, TypeError) as error:
            raise AgentRefused(f"{VOLUME} of pod {uid} is not a valid configuration: {error!r}") from error

    async def push_volume(self, uid: str, config: VolumeConfig) -> None:
        """Send the volume configuration to a pod, which ignores it if it knows a newer one."""
        await self._command("PUT", uid, VOLUME, config.to_json(), COMMAND_S)

    async def set_claim(self, uid: str, claim: Claim) -> None:
        """Tell a storage node or an instance how many bytes it may use."""
        await self._command("PUT", uid, CLAIM, claim.to_json(), COMMAND_S)

    async def promote(self, uid: str, *, succeeds: int = 0, predecessor: str = "") -> None:
        """Ask an instance to become the writer.

        In a switchover, `succeeds` is the epoch of the writer that is about to resign, and `predecessor` is that
        writer's address. The defaults mean that the previous writer is lost.
        """
        request = PromotionRequest(succeeds=succeeds, predecessor=predecessor)
        await self._command("POST", uid, PROMOTE, request.to_json(), COMMAND_S)

    async def set_topology(self, uid: str, topology: Topology) -> None:
        """Send an instance the list of the cluster's serving instances."""
        await self._command("PUT", uid, TOPOLOGY, topology.to_json(), COMMAND_S)

    async def set_turn(self, uid: str, turn: Turn) -> None:
        """Tell an instance whether and when it may start a failover election without the operator."""
        await self._command("PUT", uid, TURN, turn.to_json(), COMMAND_S)

    async def prepare_switchover(self, uid: str) -> bool:
        """Have the writer prepare a switchover, and return `PreparationResult.prepared`."""
        answer = await self._command("POST", uid, PREPARE, "{}", PREPARATION_S + 0.5)
        try:
            return PreparationResult.from_json(answer).prepared
        except (ValueError, TypeError) as error:
            raise AgentRefused(f"{PREPARE} of pod {uid} is malformed: {error}") from error

    async def resign(self, uid: str, successor: str) -> None:
        """Ask the writer to stop its server and give up its epoch. Its clients go to the address `successor`."""
        await self._command("POST", uid, RESIGN, ResignationRequest(successor=successor).to_json(), COMMAND_S)

    async def pause(self, uid: str, order: serverless.PauseOrder) -> None:
        """Ask an instance to pause or to resume. The result appears in its status."""
        await self._command("PUT", uid, serverless.PAUSE, order.to_json(), COMMAND_S)

    async def finish_backup(self, uid: str) -> None:
        """Ask a materializer to close the volume's log to further writes, and to back it up to its end.

        The result appears in the materializer's status.
        """
        await self._command("POST", uid, FINISH, "{}", COMMAND_S)

    async def backtrack(self, uid: str, request: BacktrackRequest) -> None:
        """Ask the writer for a backtrack. The result appears in its status."""
        await self._command("POST", uid, BACKTRACK, request.to_json(), COMMAND_S)

    async def resync(self, uid: str, request: ResyncRequest) -> None:
        """Ask the writer to resynchronize the replicas. The result appears in its status."""
        await self._command("POST", uid, RESYNC, request.to_json(), COMMAND_S)

    async def change_version(self, uid: str, request: DepartureRequest | CutoverRequest) -> None:
        """Ask the pod `uid` for its step of a major version upgrade. The result appears in the pod's status.

        A DepartureRequest stops the writer. A CutoverRequest makes the upgrader switch the volume to the new version.
        """
        path = DEPART if isinstance(request, DepartureRequest) else CUTOVER
        await self._command("POST", uid, path, request.to_json(), COMMAND_S)

    async def set_database(self, uid: str, database: DatabaseSpec) -> None:
        """Ask the writer to apply the roles, the master password, the initial database and the extensions."""
        await self._command("PUT", uid, DATABASE, database.to_json(), DATABASE_S)

    async def set_settings(self, uid: str, settings: Settings) -> None:
        """Send the engine's parameters to an instance; AgentOutdated if its release does not support this.

        The instance responds only after a trial start of its server, which may take a minute. A failover must not wait
        for that, so the request continues in the background and is not repeated meanwhile. The instance reports the
        outcome in its status.
        """
        link = self._find(uid)
        if link is None:
            raise AgentDown(f"{SETTINGS}: no link to pod {uid}")
        if link.is_sending(settings.digest):
            return
        sending = link.send_settings(settings.digest, self._put_settings(link, uid, settings))
        if (await asyncio.wait({sending}, timeout=SETTINGS_WAIT_S))[0] and not sending.cancelled():
            sending.result()

    async def _put_settings(self, link: Link, uid: str, settings: Settings) -> None:
        try:
            await self._command("PUT", uid, SETTINGS, settings.to_json(), SETTINGS_S)
        except AgentOutdated:
            link.outdated = True
            raise

    async def forget(self, key: ClusterKey) -> None:
        """Close the operator's connections to all pods of one cluster."""
        cluster = self._clusters.pop(key, None)
        if cluster:
            await asyncio.gather(*(link.close() for link in cluster.links.values()))
            await cluster.session.close()

    async def close(self) -> None:
        """Close the operator's connections to the pods of all clusters."""
        for key in list(self._clusters):
            await self.forget(key)
        await self._clock.stop()

    def _find(self, uid: str) -> Link | None:
        return next((c.links[uid] for c in self._clusters.values() if uid in c.links), None)

    async def _command(self, method: str, uid: str, path: str, body: str, timeout_s: float) -> bytes:
        link = self._find(uid)
        if link is None:
            raise AgentDown(f"{path}: no link to pod {uid}")
        try:
            async with link.request(method, path, body, timeout_s) as response:
                if response.status >= 400:
                    text = (await response.text())[:200]
                    refusal = AgentOutdated if response.status == 404 else AgentRefused
                    raise refusal(f"{method} {path} of {link.pod.name}: {response.status} {text}")
                return await response.read()
        except (TimeoutError, OSError, aiohttp.ClientError) as error:
            raise AgentDown(f"{method} {path} of {link.pod.name}: {str(error) or 'no answer'}") from error


def _renew_context(cluster: _ClusterLinks, credentials: Credentials) -> None:
    """Use `credentials` for new connections. Open streams and the last known pod statuses are kept.

    If the credentials are unusable, the previous ones stay in effect, so that the pass can continue and issue new ones.
    """
    if credentials == cluster.credentials:
        return
    cluster.credentials = credentials
    try:
        cluster.context = make_context(credentials)
    except (ssl.SSLError, TypeError, ValueError) as error:
        log.warning("could not load the operator's client certificate: %s", error)
        return
    for link in cluster.links.values():
        link.context = cluster.context
