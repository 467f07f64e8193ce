"""The observed inputs of one reconcile pass: a cluster's live objects, the nodes, and its agents' latest statuses.

`observe.cluster` collects the facts. They are immutable and are discarded after the pass. Only `Memory` is carried over
to the next pass.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from borealis_engine.contract.logins import KubernetesIssuer
from borealis_engine.contract.operations import Operation
from borealis_engine.contract.proxy import ProxyStatus
from borealis_engine.contract.regions import GatewayStatus, GlobalConfig
from borealis_engine.contract.status import WRITING, InstanceStatus, Role, StorageStatus
from borealis_engine.contract.volume import MemberId, OriginVolume, VolumeConfig, majority

from borealis_operator.api.backtrack import APPLYING, Backtrack
from borealis_operator.api.claim import CLAIM, Claim, read_claim
from borealis_operator.api.clients import Peer
from borealis_operator.api.clone import Clone
from borealis_operator.api.cluster import Cluster
from borealis_operator.api.declared import Declaration
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Manifest
from borealis_operator.api.instance import Instance
from borealis_operator.api.names import GATEWAY, INSTANCE, MATERIALIZER, STORAGE, UPGRADER
from borealis_operator.api.pods.classes import DEFAULT_CLASSES
from borealis_operator.api.pods.placement import Placement, read_added_tolerations
from borealis_operator.api.pods.resources import Resources
from borealis_operator.api.retention import Retention
from borealis_operator.api.snapshot import Snapshot


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """A Kubernetes node."""

    name: str
    hostname: str  # the label by which pods select it
    zone: str  # empty: it has no zone label
    ready: bool
    schedulable: bool
    labels: Mapping[str, str] = field(default_factory=dict)
    taints: tuple[Manifest, ...] = ()  # less those that only repeat `ready` and `schedulable`
    allocatable: Mapping[str, str] = field(default_factory=dict)  # quantities by resource, for all its pods together


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageClass:
    """The properties of a Kubernetes StorageClass: its topology, binding mode, expansion and encryption."""

    name: str
    default: bool = False
    grows: bool = False  # it lets claims be enlarged
    immediate: bool = False  # it provisions a disk immediately, before the pod is scheduled
    zonal: bool = False  # its disks are known to be usable in one zone only
    encrypted: bool = False  # its disks are known to be encrypted
    topologies: tuple[Mapping[str, tuple[str, ...]], ...] = ()  # `allowedTopologies`: values by label, for each term

    def reaches(self, labels: Mapping[str, str]) -> bool:
        """Return whether this StorageClass can provision disks for a Kubernetes node with these labels."""
        terms = self.topologies
        return not terms or any(all(labels.get(key) in values for key, values in term.items()) for term in terms)


@dataclass(frozen=True, slots=True, kw_only=True)
class Agent:
    """The latest status and reachability of the process in a pod.

    The durations `silent_for` and `role_for` exclude any time during which the operator itself was not running.
    """

    status: InstanceStatus | StorageStatus | None = None
    proxy: ProxyStatus | None = None  # in place of `status`, for a pod of the proxy
    suspect: bool = False  # its stream broke or was silent for a second, and then a probe failed
    refused: bool = False  # the last probe got "connection refused": the host is up, but the process is not listening
    silent_for: float = 0.0  # seconds since its last status; 0 unless it is suspect
    role_for: float = 0.0  # seconds since its role or readiness changed
    outdated: bool = False  # its release does not know `PUT /settings`

    @property
    def unheard(self) -> bool:
        """Whether the operator has had neither a status nor a failed probe from the pod yet.

        Such a pod's role is unknown, so it could be the writer.
        """
        return self.last is None and not self.suspect

    @property
    def last(self) -> InstanceStatus | StorageStatus | ProxyStatus | None:
        """The latest status, whether of an instance, a storage node or a proxy."""
        return self.status or self.proxy


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod of the cluster, joined with the status of its agent."""

    name: str
    uid: str
    component: str  # `storage`, `instance`, `materializer`, `gateway` or `proxy`
    instance: str  # the name of its DBInstance; empty if it belongs to none
    node: str
    zone: str
    ip: str  # empty until it has one
    phase: str
    terminating: bool
    unschedulable: bool
    created: float  # seconds since 1970
    role: str  # its role label, which may be older than the role in its status
    started: float = 0.0  # when a container last started, in seconds since 1970; 0 if none runs
    agent: Agent = Agent()

    @property
    def over(self) -> bool:
        """Whether all of the pod's containers have terminated permanently."""
        return self.phase in ("Failed", "Succeeded")

    @property
    def instance_status(self) -> InstanceStatus | None:
        """The status of an instance; None if it has not reported or is unreachable."""
        status = self.agent.status
        return status if isinstance(status, InstanceStatus) and not self.agent.suspect else None

    @property
    def storage_status(self) -> StorageStatus | None:
        """The status of a storage node; None if it has not reported or is unreachable."""
        status = self.agent.status
        return status if isinstance(status, StorageStatus) and not self.agent.suspect else None

    @property
    def proxy_status(self) -> ProxyStatus | None:
        """The status of a proxy; None if it has not reported or is unreachable."""
        return None if self.agent.suspect else self.agent.proxy

    @property
    def replay_error(self) -> str:
        """The error at which the pod's replay has stopped; empty if there is none or the agent is unreachable."""
        return self.instance_status.replay_error if self.instance_status else ""

    @property
    def cannot_write(self) -> bool:
        """Whether the pod's agent reports a problem that would make it fail as the writer."""
        return bool(self.replay_error) or (self.instance_status is not None and WRITING in self.instance_status.faults)

    @property
    def answers(self) -> bool:
        """Whether the pod's agent has reported a status and is currently reachable."""
        return self.agent.last is not None and not self.agent.suspect

    @property
    def runs_unheard(self) -> bool:
        """Whether the pod is running, but its agent has neither reported nor failed a probe yet."""
        return self.phase == "Running" and self.agent.unheard

    @property
    def is_launching(self) -> bool:
        """Whether the pod's program runs, but has yet to open its control port for the first time.

        A replacement would be just as slow. If the start hangs, the liveness probe ends the container.
        """
        return bool(self.started) and self.agent.refused and self.agent.last is None

    def plays(self, role: Role) -> bool:
        """Return whether the pod's agent is reachable and reports `role`."""
        status = self.instance_status
        return status is not None and status.role is role

    def serves(self, *roles: Role) -> bool:
        """Return whether the pod's agent is reachable, ready, and in one of `roles`."""
        status = self.instance_status
        return status is not None and status.ready and status.role in roles


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    """The volume configuration as stored in its ConfigMap, with the resourceVersion for a compare-and-swap update."""

    config: VolumeConfig
    resource_version: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Stripped:
    """An object whose operator labels were removed. In `Facts` it appears with the labels restored."""

    kind: str
    name: str
    labels: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Asked:
    """The pod that this operator asked last to become the writer, and how many seconds ago."""

    pod: str
    ago: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Blocked:
    """The switchover attempts that were postponed because transactions were open at the proxy."""

    epoch: int  # of the writer that is to hand over
    open: tuple[str, ...]  # `role in database`, at the last attempt
    first_ago: float  # seconds since the first attempt
    last_ago: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Waited:
    """How long a storage node has been unavailable, and how long it has been slow, in seconds.

    Time accumulates only while the operator can reach four other members, since the operator itself may otherwise be
    the one that is cut off.
    """

    away_s: float = 0.0  # missing, unreachable or failed; reset when the member is healthy
    slow_s: float = 0.0  # healthy but acknowledging late; decreases while it is on time, and is frozen while it is away


@dataclass(frozen=True, slots=True, kw_only=True)
class Requested:
    """The writer's LSN when the operator first saw a request for an operation such as a stop, and how long ago."""

    lsn: int
    ago: float  # seconds


@dataclass(frozen=True, slots=True, kw_only=True)
class Memory:
    """The in-memory state that the operator carries from one pass of a cluster to the next."""

    asked: Asked | None = None  # keeps a pass from promoting a second reader immediately
    blocked: Blocked | None = None
    waited: Mapping[MemberId, Waited] = field(default_factory=dict)  # as the last pass left it
    requested: Mapping[Operation, Requested] = field(default_factory=dict)
    elapsed: float = 0.0  # seconds since the last pass, at most the usual time between two


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """The observed state of one cluster, from which a reconcile pass plans: its objects, pods and agent statuses."""

    cluster: Cluster  # fields of the spec that are wrong have the last known good value; see also `retention`
    now: float  # seconds since 1970
    entropy: str  # fresh for each pass: names and identities are derived from it
    nodes: tuple[Node, ...] = ()  # may be some seconds old in a large Kubernetes cluster
    nodes_error: str = ""  # why nodes and StorageClasses are unknown; empty if they are known
    pods: tuple[Pod, ...] = ()  # those that use the volume
    proxies: tuple[Pod, ...] = ()  # the pods of the proxy, which are not among `pods`
    instances: tuple[Instance, ...] = ()
    volume: Volume | None = None  # None: its ConfigMap is missing or damaged
    objects: Mapping[tuple[str, str], Manifest]  # live objects by (kind, name)
    # The Secrets that the spec and the DatabaseRoles name, if they exist
    user_secrets: Mapping[str, Manifest] = field(default_factory=dict)
    token_issuer: KubernetesIssuer | str = ""  # or why it cannot be read; empty if no mapping needs it
    snapshots: tuple[Snapshot, ...] = ()
    snapshot_names: frozenset[str] = frozenset()  # of all Snapshots of the namespace, also of other clusters
    backtracks: tuple[Backtrack, ...] = ()
    declarations: tuple[Declaration, ...] = ()  # its Databases and DatabaseRoles
    clones: tuple[Clone, ...] = ()  # of the whole namespace
    guest_pods: tuple[tuple[Pod, Manifest], ...] = ()  # of clones, which mount this cluster's guest certificate
    needed_snapshots: frozenset[str] = frozenset()  # names of those that the backup keeps even if they are deleted
    source_volume: OriginVolume | None = None  # that this cluster reads as a clone
    stripped: tuple[Stripped, ...] = ()
    # Each member's own copy of the configuration; read only without `volume`, or while restored disks are compared
    remembered: Mapping[str, VolumeConfig] = field(default_factory=dict)
    faults: tuple[ConfigInvalid, ...] = ()  # fields that are wrong
    classes: Mapping[str, Resources] = field(default_factory=lambda: DEFAULT_CLASSES)
    images: Mapping[str, str] = field(default_factory=dict)  # the installation's, as in `Catalogue`
    storage_classes: tuple[StorageClass, ...] | None = None  # newest first; None: they cannot be read
    other_budgets: tuple[Manifest, ...] = ()  # the namespace's PodDisruptionBudgets that the cluster does not own
    budgets_error: str = ""  # why PodDisruptionBudgets cannot be read; empty if they can
    operator_peer: Peer | None = None  # the operator's own pods; None: clusters get no NetworkPolicy
    taken: frozenset[str] = frozenset()  # names of all DBInstances of the namespace, also of other clusters
    memory: Memory = Memory()
    retention: Retention = field(default_factory=Retention)  # `cluster.spec` has the values in force
    writer: Pod | None = field(init=False)  # see `_find_writer`
    claims: Mapping[str, Claim] = field(init=False)  # of storage nodes, by name
    member_count: int = field(init=False)  # that the volume has, or is going to have: six, or fewer for development
    write_quorum: int = field(init=False)  # how many of them must store a commit

    def __post_init__(self) -> None:
        count = len(self.volume.config.members) if self.volume else self.cluster.spec.storage.members
        object.__setattr__(self, "member_count", count)
        object.__setattr__(self, "write_quorum", majority(count))
        object.__setattr__(self, "writer", _find_writer(self.instance_pods, self.cluster.status.epoch))
        claims = {name: read_claim(live) for (kind, name), live in sorted(self.objects.items()) if kind == CLAIM}
        object.__setattr__(self, "claims", claims)

    @property
    def storage_pods(self) -> tuple[Pod, ...]:
        """Pods of storage nodes."""
        return tuple(p for p in self.pods if p.component == STORAGE)

    @property
    def member_pods(self) -> tuple[Pod, ...]:
        """The pods of the volume's voting members; all storage pods if the volume has no configuration yet.

        A storage node that is still joining, or has been replaced, is excluded because it counts towards no quorum.
        """
        names = {m.name for m in self.volume.config.members} if self.volume else None
        return tuple(p for p in self.storage_pods if names is None or p.name in names)

    @property
    def instance_pods(self) -> tuple[Pod, ...]:
        """Pods of instances."""
        return tuple(p for p in self.pods if p.component == INSTANCE)

    @property
    def materializer_pods(self) -> tuple[Pod, ...]:
        """The pods that create the volume's page images. They never serve clients. Unschedulable ones come last."""
        return tuple(sorted((p for p in self.pods if p.component == MATERIALIZER), key=lambda p: p.unschedulable))

    @property
    def replicas(self) -> Mapping[str, InstanceStatus]:
        """The last status of each reader and materializer, even if it is unreachable, sorted by pod name."""
        pods = (p for p in self.pods if p.component in (INSTANCE, MATERIALIZER) and not p.terminating)
        statuses = ((pod.name, pod.agent.status) for pod in sorted(pods, key=lambda pod: pod.name))
        return {name: it for name, it in statuses if isinstance(it, InstanceStatus) and not _has_written(it)}

    @property
    def has_stopped_replay(self) -> bool:
        """Whether log replay has stopped with an error on a replica.

        This stays True after that replica is replaced, until some replica has caught up.
        """
        replicas = self.replicas.values()
        written = self.cluster.status.condition("ReplayRunning")
        is_unrefuted = written.reason == "ReplayStopped" and not any(each.ready for each in replicas)
        return is_unrefuted or any(each.replay_error for each in replicas)

    @property
    def gateway_pods(self) -> tuple[Pod, ...]:
        """The gateway pods, which communicate with other regions."""
        return tuple(p for p in self.pods if p.component == GATEWAY)

    @property
    def gateway(self) -> Pod | None:
        """The newest gateway that is not being deleted."""
        return max((p for p in self.gateway_pods if not p.terminating), key=lambda p: p.created, default=None)

    @property
    def gateway_status(self) -> GatewayStatus | None:
        """The newest gateway's status; None if it is unreachable or has an outdated configuration generation."""
        status = self.gateway.instance_status if self.gateway else None
        return status.gateway if status and self.volume and status.generation == self.volume.config.generation else None

    @property
    def is_secondary(self) -> bool:
        """Whether this cluster is a read-only secondary, because another region is the primary or is about to be."""
        return self.volume.config.is_secondary if self.volume else self.cluster.status.is_secondary

    @property
    def follows(self) -> bool:
        """Whether another region is the primary. False while this region is still handing over the primary role."""
        regions = self.volume.config.regions if self.volume else None
        return regions.mandate.primary != regions.region if regions else self.is_secondary

    @property
    def awaits_seed(self) -> bool:
        """Whether this secondary region still lacks its initial copy of the data, without which no server can start."""
        return self.regions is not None and not self.regions.seeded

    @property
    def regions(self) -> GlobalConfig | None:
        """The cluster's global database configuration; None if it is not in one, or the ConfigMap is missing."""
        return self.volume.config.regions if self.volume else None

    @property
    def is_gateway_current(self) -> bool:
        """Whether the gateway is reachable and has the current revision of the volume configuration."""
        status = self.gateway.instance_status if self.gateway else None
        return status is not None and self.volume is not None and status.revision == self.volume.config.revision

    @property
    def leader(self) -> Pod | None:
        """The pod that leads the volume: the writer, or in a secondary the gateway."""
        seen = self.gateway_status
        return self.gateway if self.is_secondary and seen is not None and seen.elected_under else self.writer

    @property
    def storage_class(self) -> StorageClass | None:
        """The StorageClass of new claims: the one that the spec names, else the default one. None if it is unknown."""
        name = self.cluster.spec.storage.class_name
        return next((c for c in self.storage_classes or () if (c.name == name if name else c.default)), None)

    @property
    def storage_hosts(self) -> tuple[Node, ...]:
        """The Kubernetes nodes that are eligible for a storage pod and its disk, even if cordoned or not ready."""
        disks = self.storage_class
        admitting = self._admitting(self.cluster.spec.storage_placement, self.storage_pods)
        return tuple(node for node in admitting if disks is None or disks.reaches(node.labels))

    @property
    def instance_hosts(self) -> tuple[Node, ...]:
        """The Kubernetes nodes that are eligible for an instance or materializer pod, even if cordoned or not ready."""
        return self._admitting(self.cluster.spec.instance_placement, self.instance_pods)

    def _admitting(self, placement: Placement, pods: tuple[Pod, ...]) -> tuple[Node, ...]:
        """Return the Kubernetes nodes on which a new pod with the scheduling settings `placement` could run.

        The pod is assumed to get the same tolerations that admission controllers added to the newest of `pods`.
        """
        if newest := max(pods, key=lambda pod: pod.created, default=None):
            added = read_added_tolerations(self.live("Pod", newest.name) or {})
            placement = replace(placement, tolerations=(*placement.tolerations, *added))
        return tuple(node for node in self.nodes if placement.admits(node.labels, node.taints, name=node.name))

    @property
    def open_backtracks(self) -> list[Backtrack]:
        """The Backtracks that are not finished, in the order in which they are carried out."""
        return sorted((b for b in self.backtracks if b.is_open), key=lambda b: (b.phase != APPLYING, b.created, b.name))

    @property
    def own_clones(self) -> tuple[Clone, ...]:
        """The clones that still read pages from this cluster's volume."""
        return tuple(clone for clone in self.clones if clone.source == self.cluster.name)

    @property
    def sealed(self) -> bool:
        """Whether the volume is in service: all six members have reported a formatted disk."""
        return self.volume is not None and self.volume.config.sealed

    def live(self, kind: str, name: str) -> Manifest | None:
        """Return a live object of the cluster, or None if there is none of that name."""
        return self.objects.get((kind, name))

    def claim(self, name: str) -> Claim | None:
        """Return the PVC of the storage node `name`, or None if it does not exist."""
        return self.claims.get(name)


def list_upgraders(facts: Facts) -> list[Pod]:
    """Return the pods that change the major version or check such a change, unless they are being deleted."""
    return [p for p in facts.pods if p.component == UPGRADER and not p.terminating]


def _find_writer(pods: tuple[Pod, ...], known: int) -> Pod | None:
    """Return the writer: of all pods that report being the writer, the one with the highest epoch.

    `known` is the epoch of the last writer in the DBCluster's status. A pod with a lower epoch is ignored: a later
    writer has been elected since, so that pod can no longer commit, although it may not know this yet.
    """
    claims = [(status.epoch, p) for p in pods if (status := p.instance_status) and status.role is Role.WRITER]
    epoch, writer = max(claims, key=lambda claim: claim[0], default=(0, None))
    return writer if epoch >= known else None


def _has_written(status: InstanceStatus) -> bool:
    return status.role is Role.WRITER or status.resync is not None
