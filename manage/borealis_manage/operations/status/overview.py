"""The state of a DBCluster as one value. Its fields, in camel case, are the JSON of `borealis status`.

Times are RFC 3339. An empty text or None means that the value is not known, or that there is none.
"""

import re
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Any, Final

from borealis_engine.contract.dbcluster.parts import OperationState, ProgressEntry

STOPPED: Final = "stopped"  # the state of an instance or storage node that is not meant to run


class Health(StrEnum):
    """The health of a cluster or of one of its components."""

    OK = "ok"
    WARNING = "warning"  # it works with reduced redundancy, or is still starting
    FAILED = "failed"  # it does not serve


@dataclass(frozen=True, slots=True, kw_only=True)
class CacheSummary:
    """The usage of an instance's local disk, which caches database pages."""

    size_bytes: int
    used_bytes: int
    hit_ratio: float | None  # of the last five minutes, 0 to 1
    spilled_bytes: int  # one copy
    spill_limit_bytes: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceSummary:
    """The state of one instance, a writer or a reader."""

    name: str
    pod: str
    zone: str
    node: str
    state: str  # `writer` or `reader` while it serves, else the DBInstance's status, `not-ready` or `deleting`
    health: Health
    lag_seconds: float | None  # age of the oldest durable byte that a reader has not replayed
    message: str  # why it does not serve
    cache: CacheSummary | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageNodeSummary:
    """The state of one storage node, which either holds a copy of the transaction log, or stores only pages."""

    name: str
    zone: str
    node: str
    state: str  # as in the DBCluster's status.storageNodes, or `not-ready`
    health: Health
    joining: bool  # it is to replace another copy, and does not count for the quorum yet
    behind_bytes: int | None  # durable log that it lacks
    since: str  # since when it is current, or since when it is not
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Zone:
    """The instances and storage nodes in one zone. Unscheduled instances are in a zone with an empty name."""

    name: str
    down: bool  # it has storage nodes, and neither they nor its instances answer
    instances: tuple[InstanceSummary, ...]
    copies: tuple[StorageNodeSummary, ...]
    page_nodes: tuple[StorageNodeSummary, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SlotSummary:
    """One of the writer's replication slots, as of the last minute."""

    name: str
    database: str
    state: str  # active, inactive, invalidated or dropped
    lag_bytes: int  # WAL that its consumer has not confirmed
    retained_bytes: int
    limit_bytes: int  # it is dropped if it retains more


@dataclass(frozen=True, slots=True, kw_only=True)
class CustomEndpointSummary:
    """One of spec.customEndpoints."""

    name: str
    endpoint: str  # host and port
    members: tuple[str, ...]  # the instances to which it leads now


@dataclass(frozen=True, slots=True, kw_only=True)
class Quorum:
    """How many copies of the log exist, how many are current, and how many a commit needs."""

    current: int
    copies: int
    needed: int  # for a commit
    survives_zone: bool  # whether commits would continue after the loss of any one zone


@dataclass(frozen=True, slots=True, kw_only=True)
class Restorable:
    """The time range to which a cluster can be restored.

    `earliest` and `latest` are both "" if there is no such range. Only `latest` is "" if the range's end is unknown.
    """

    earliest: str
    latest: str
    retention_hours: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingRestart:
    """An entry of the DBCluster's status.pendingMaintenance."""

    description: str
    state: str  # `available`, `scheduled` or `applying`
    apply_time: str  # the start of the maintenance window that it waits for


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierRelease:
    """The pods that run an earlier release than the operator. They serve normally, but lack its new features."""

    pods: tuple[str, ...]
    remedy: str  # the command or the maintenance window that replaces them


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """A problem or an ongoing change that `borealis status` reports, with a suggested remedy."""

    subject: str  # the type of a condition, or the names of a zone, storage nodes or instances
    health: Health
    since: str
    message: str
    remedy: str  # empty if the message has it, or if waiting is enough


@dataclass(frozen=True, slots=True, kw_only=True)
class Overview:
    """All that `borealis status` shows of one DBCluster."""

    name: str
    namespace: str
    time: str  # when it was read
    status: str  # as in the DBCluster's status; `new` until an operator has written one
    health: Health
    operation: OperationState | None  # None if nothing runs or waits
    progress: tuple[ProgressEntry, ...] = ()
    engine: str
    engine_version: str
    endpoint: str  # host and port
    reader_endpoint: str
    proxy_endpoint: str  # empty without spec.proxy
    proxy_state: str  # the reason of condition ProxyReady
    custom_endpoints: tuple[CustomEndpointSummary, ...]
    region: str  # its name in a global database; this field and the next two are empty without one
    role: str  # `primary` or `secondary`
    primary_region: str
    writer: str  # its pod
    epoch: int
    readers: int
    readers_wanted: int
    readers_lagging: tuple[str, ...]  # pods that the reader endpoint leaves out because of spec.maxReaderLag
    zones: tuple[Zone, ...]
    quorum: Quorum
    volume_size: str  # of one copy
    storage_used: str  # of the fullest disk
    durable_lsn: str
    backtrack: Restorable | None  # None without spec.backtrackWindow
    backup: Restorable | None  # None without spec.backup
    backup_url: str
    kms_key_id: str  # empty if the cluster is not encrypted
    key_version: str  # of that key, under which the data keys are wrapped
    snapshots: tuple[str, ...] | None  # names of the available ones, oldest first
    source: str  # the cluster or backup on which a clone or a restored cluster still depends
    replication_slots: tuple[SlotSummary, ...] = ()
    capacity: float | None = None  # of the writer of a serverless cluster
    pause: str = ""  # what keeps a serverless cluster active, or how far it is paused
    expiration_time: str = ""  # when the operator deletes the cluster
    maintenance_window: str
    pending_maintenance: tuple[PendingRestart, ...]
    earlier_release: EarlierRelease | None = None  # None if no pod runs one
    findings: tuple[Finding, ...]  # the worst first
    notes: tuple[str, ...]  # what could not be read, and why

    @property
    def caches(self) -> tuple[tuple[str, CacheSummary], ...]:
        """The disk cache usage of each instance that reports it, as (instance name, usage), with the writer first."""
        instances = (each for zone in self.zones for each in zone.instances)
        ordered = sorted(instances, key=lambda each: (each.state != "writer", len(each.name), each.name))
        return tuple((each.name, each.cache) for each in ordered if each.cache)

    def to_object(self) -> dict[str, Any]:
        """Return the overview as plain data for JSON or YAML."""
        return render_plainly(self)


def render_plainly(value: Any) -> dict[str, Any]:
    """Return a dataclass as plain data, with its fields in camel case."""
    return asdict(value, dict_factory=lambda fields: {_camel(name): _plain(each) for name, each in fields})


def _camel(name: str) -> str:
    return re.sub("_(.)", lambda found: found[1].upper(), name)


def _plain(value: object) -> object:
    if isinstance(value, StrEnum):
        return value.value
    return list(value) if isinstance(value, tuple) else value
