"""The interface to the agents of all clusters: their latest statuses, and the commands that they take.

Commands raise `AgentDown` if no answer comes in time, and `AgentRefused` if the agent refuses.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from borealis_engine.contract.proxy import PauseRequest, PauseResult, ProxySettings
from borealis_engine.contract.serverless import PauseOrder
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import (
    BacktrackRequest,
    Claim,
    DatabaseSpec,
    InstanceStatus,
    ResyncRequest,
    StorageStatus,
    Turn,
)
from borealis_engine.contract.topology import Topology
from borealis_engine.contract.upgrade import CutoverRequest, DepartureRequest
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import ClusterKey
from borealis_operator.plan.facts import Agent


@dataclass(frozen=True, slots=True, kw_only=True)
class Credentials:
    """The operator's leaf certificate for one cluster, its key and the trusted authorities, all PEM."""

    cluster_uid: str
    ca: str
    certificate: str
    key: str = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class PodAddress:
    """The address of a pod, and the identity expected to answer there."""

    address: str
    name: str
    role: str  # that its certificate must name
    member: str = ""  # identity of its disk; empty for an instance


class Proxies(Protocol):
    """The interface for sending commands to proxy (PgBouncer) pods, which are identified by pod uid."""

    async def set_settings(self, uid: str, settings: ProxySettings) -> None:
        """Send a proxy its settings. The result appears in its status."""
        ...

    async def pause(self, uid: str, request: PauseRequest) -> PauseResult:
        """Pause a proxy so that it starts no new transactions, and return the transactions that are still open."""
        ...

    async def resume(self, uid: str) -> None:
        """Resume a paused proxy."""
        ...


class Agents(Protocol):
    """The interface for reading the statuses of instance and storage pods and sending them commands, by pod uid."""

    @property
    def proxies(self) -> Proxies:
        """The interface for commands to proxy pods. Their statuses are read like any other pod's, with `latest`."""
        ...

    async def listen(
        self, key: ClusterKey, credentials: Credentials, addresses: Mapping[str, PodAddress], *, max_lag_s: float = 0.0
    ) -> None:
        """Stream the statuses of a cluster's pods in `addresses`, keyed by pod uid, and disconnect from its others.

        Wait briefly for the first status of each newly connected pod. A reconciliation is triggered when a reader's lag
        rises above `max_lag_s`, unless that is 0.
        """
        ...

    def latest(self, uid: str) -> Agent:
        """Return the latest status of a pod; an empty `Agent` if there is no connection to the pod."""
        ...

    async def await_agent(self, uid: str, wanted: Callable[[Agent], bool], *, seconds: float) -> Agent:
        """Wait up to `seconds` until `wanted` accepts a pod's status, and return the latest status."""
        ...

    async def read_status(self, uid: str) -> InstanceStatus | StorageStatus:
        """Fetch a pod's current status, bypassing the cached one."""
        ...

    async def read_volume(self, uid: str) -> VolumeConfig:
        """Ask a storage node for the volume configuration that it holds."""
        ...

    async def push_volume(self, uid: str, config: VolumeConfig) -> None:
        """Send the volume configuration to a pod."""
        ...

    async def set_claim(self, uid: str, claim: Claim) -> None:
        """Tell a storage node or an instance how many bytes it may use."""
        ...

    async def promote(self, uid: str, *, succeeds: int = 0, predecessor: str = "") -> None:
        """Ask an instance to become the writer.

        In a switchover, `succeeds` is the epoch of the writer that is about to resign, and `predecessor` is that
        writer's address. In a failover, `succeeds` is 0.
        """
        ...

    async def prepare_switchover(self, uid: str) -> bool:
        """Have the writer prepare a switchover, and return `PreparationResult.prepared`."""
        ...

    async def resign(self, uid: str, successor: str) -> None:
        """Ask the writer to stop its server and give up its epoch. Its clients go to the address `successor`."""
        ...

    async def backtrack(self, uid: str, request: BacktrackRequest) -> None:
        """Ask the writer for a backtrack. The result appears in its status."""
        ...

    async def resync(self, uid: str, request: ResyncRequest) -> None:
        """Ask the writer to resynchronize the replicas. The result appears in its status."""
        ...

    async def change_version(self, uid: str, request: DepartureRequest | CutoverRequest) -> None:
        """Ask the writer to resign for a major upgrade, or the upgrader pod to switch the volume's major version.

        The result appears in that pod's status.
        """
        ...

    async def pause(self, uid: str, order: PauseOrder) -> None:
        """Ask an instance of a serverless cluster to pause or to resume. The result appears in its status."""
        ...

    async def finish_backup(self, uid: str) -> None:
        """Ask a materializer to fence all writers and complete the final backup. The result appears in its status."""
        ...

    async def set_database(self, uid: str, database: DatabaseSpec) -> None:
        """Ask the writer to apply the roles, the master password, the initial database and the extensions."""
        ...

    async def set_settings(self, uid: str, settings: Settings) -> None:
        """Send the engine's parameters to an instance; AgentOutdated if its release does not support this."""
        ...

    async def set_topology(self, uid: str, topology: Topology) -> None:
        """Send an instance the list of the cluster's serving instances."""
        ...

    async def set_turn(self, uid: str, turn: Turn) -> None:
        """Tell an instance whether and when it may start a failover election without the operator."""
        ...

    async def forget(self, key: ClusterKey) -> None:
        """Close all connections to a cluster's pods."""
        ...
