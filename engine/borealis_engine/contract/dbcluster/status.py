"""The status of a DBCluster as one frozen value.

It contains the fields that programs read; the CRD describes each. Times are RFC 3339. Every field has a default,
because a status may be empty, or from an older operator. Enumerated values are kept as strings, because later releases
may add new ones.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from borealis_engine.contract.dbcluster import parts
from borealis_engine.contract.dbcluster.conditions import StatusCondition, find_condition
from borealis_engine.contract.dbcluster.parsing import KEY, parse_part
from borealis_engine.contract.dbcluster.regions import GlobalState, RegionRole, ReplicationState
from borealis_engine.contract.dbcluster.upgrade import CHECK, UpgradeState, VersionChange


@dataclass(frozen=True, slots=True, kw_only=True)
class DBClusterStatus:
    """The status of a DBCluster, as the operator last wrote it."""

    phase: str = field(default="", metadata={KEY: "status"})  # a Phase; empty before the first pass
    observed_generation: int = 0
    conditions: tuple[StatusCondition, ...] = ()
    operation: parts.OperationState | None = None  # None if nothing runs or waits, and before release 0.3.0
    pending_maintenance: tuple[parts.MaintenanceEntry, ...] | None = None  # None if the operator does not report it
    progress: tuple[parts.ProgressEntry, ...] = ()
    expiration_time: str = ""

    engine_version: str = ""  # empty until the cluster has a database
    engine_image: str = ""  # the last container image that all pods ran
    architecture: str = ""
    upgrade: UpgradeState | None = None
    upgrade_check: UpgradeState | None = None
    last_version_change: VersionChange = field(default_factory=VersionChange)

    writer: str = ""  # the name of its pod
    epoch: int = 0  # of the last writer known; 0 before the first one
    readers: int = 0
    selector: str = ""  # of the readers' pods
    lagging_readers: tuple[parts.LaggingReader, ...] = ()
    capacity: float | None = None  # None unless the cluster is serverless
    last_failover: parts.FailoverState = field(default_factory=parts.FailoverState)
    writer_losses: tuple[parts.LossEntry, ...] = ()
    replication_slots: tuple[parts.SlotEntry, ...] = ()

    endpoint: str = ""
    reader_endpoint: str = ""
    proxy_endpoint: str = ""
    custom_endpoints: tuple[parts.CustomEndpointEntry, ...] = ()
    instance_endpoints: tuple[parts.EndpointEntry, ...] = ()
    port: int = 0
    master_user_secret: parts.SecretReference = field(default_factory=parts.SecretReference)

    storage: str = ""  # current and total storage nodes, such as 6/6
    storage_used: str = ""
    storage_nodes: tuple[parts.StorageNodeEntry, ...] = ()
    members: tuple[parts.StorageNodeEntry, ...] = ()  # release 0.1.0 writes these in place of `storage_nodes`
    durable_lsn: str = ""
    volume: parts.VolumeContent = field(default_factory=parts.VolumeContent)
    encryption: parts.EncryptionState = field(default_factory=parts.EncryptionState)
    adoption: parts.AdoptionState = field(default_factory=parts.AdoptionState)
    source: parts.SourceState = field(default_factory=parts.SourceState)
    clones: tuple[str, ...] = ()
    backup: parts.BackupState = field(default_factory=parts.BackupState)
    earliest_restorable_time: str = ""  # from the backup
    latest_restorable_time: str = ""

    regions: GlobalState = field(default_factory=GlobalState, metadata={KEY: "global"})
    replication: ReplicationState = field(default_factory=ReplicationState)

    @property
    def is_empty(self) -> bool:
        """Whether the operator has not written a status yet.

        Until it does, the status is absent, or has only the CRD's default `observedGeneration` of -1.
        """
        return self in (type(self)(), type(self)(observed_generation=-1))

    @property
    def is_secondary(self) -> bool:
        """Whether the cluster is meant to have no writer, because another region writes or is about to."""
        return self.regions.role == RegionRole.SECONDARY

    def condition(self, kind: str) -> StatusCondition:
        """Return the condition of a type; an empty one if it is absent."""
        return find_condition(self.conditions, kind)

    def find_upgrade(self, key: str) -> UpgradeState | None:
        """Return `status.upgrade` or `status.upgradeCheck` for the key UPGRADE or CHECK; None if it is absent."""
        return self.upgrade_check if key == CHECK else self.upgrade


def read_status(cluster: Mapping[str, Any]) -> DBClusterStatus:
    """Return the status of a DBCluster that the Kubernetes API has returned."""
    return parse_part(DBClusterStatus, cluster.get("status") or {})
