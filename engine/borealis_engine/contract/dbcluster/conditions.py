"""Status conditions. Their format is the same for DBClusters, the other Borealis kinds, and pods."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from borealis_engine.contract.dbcluster.parsing import parse_part


class ConditionType(StrEnum):
    """The condition types that the CLI acts on. It only displays the others."""

    BACKUP_INCOMPLETE = "BackupIncomplete"
    BACKUP_READY = "BackupReady"
    BACKUP_VERIFIED = "BackupVerified"
    CLONES_EXIST = "ClonesExist"
    DELETION_SCHEDULED = "DeletionScheduled"
    GLOBAL_REPLICATION = "GlobalReplication"
    GLOBAL_ROLE = "GlobalRole"
    INSTANCES_RENEWED = "InstancesRenewed"
    INSTANCES_UP_TO_DATE = "InstancesUpToDate"
    NAME_RESERVED = "NameReserved"  # of a DBInstance
    ONLY_COPY = "OnlyCopy"
    PAGES_AVAILABLE = "PagesAvailable"
    PARAMETERS_APPLIED = "ParametersApplied"
    PAUSED = "Paused"
    PODS_COMPATIBLE = "PodsCompatible"
    PODS_RUNNING = "PodsRunning"
    PROXY_READY = "ProxyReady"
    READY = "Ready"
    RECONCILED = "Reconciled"
    REPLAY_RUNNING = "ReplayRunning"
    REPLICATION_INCOMPLETE = "ReplicationIncomplete"
    SNAPSHOTS_EXIST = "SnapshotsExist"
    STOPPED = "Stopped"
    STORAGE_HEALTHY = "StorageHealthy"
    STORAGE_REPLACEMENT = "StorageReplacement"
    STORAGE_SPACE = "StorageSpace"
    STORAGE_UP_TO_DATE = "StorageUpToDate"
    SWITCHOVER_READY = "SwitchoverReady"
    TASKS_RUNNING = "TasksRunning"
    THREE_ZONES = "ThreeZones"
    UPGRADE_HEALTHY = "UpgradeHealthy"
    WRITER_AVAILABLE = "WriterAvailable"


@dataclass(frozen=True, slots=True, kw_only=True)
class StatusCondition:
    """One entry of `status.conditions`.

    An absent condition is represented by empty fields. For it, `is_true`, `is_false` and `bool()` are all False.
    """

    type: str = ""
    status: str = ""  # True, False or Unknown
    reason: str = ""
    message: str = ""
    last_transition_time: str = ""

    def __bool__(self) -> bool:
        return bool(self.type)

    @property
    def is_true(self) -> bool:
        """Whether the condition's status is True."""
        return self.status == "True"

    @property
    def is_false(self) -> bool:
        """Whether the condition's status is False."""
        return self.status == "False"


def read_conditions(obj: Mapping[str, Any]) -> tuple[StatusCondition, ...]:
    """Return the conditions of a Kubernetes object of any kind."""
    return tuple(parse_part(StatusCondition, each) for each in (obj.get("status") or {}).get("conditions") or ())


def read_condition(obj: Mapping[str, Any], kind: str) -> StatusCondition:
    """Return one condition of a Kubernetes object of any kind; an empty one if it is absent."""
    return find_condition(read_conditions(obj), kind)


def find_condition(conditions: Iterable[StatusCondition], kind: str) -> StatusCondition:
    """Return the condition of a type; an empty one if it is absent."""
    return next((each for each in conditions if each.type == kind), StatusCondition())
