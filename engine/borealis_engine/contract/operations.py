"""The codes in `status.operation` of a DBCluster. Later releases add values, so readers must accept unknown ones."""

from enum import StrEnum


class Operation(StrEnum):
    """A planned change of a cluster. Operations that are requested together are admitted in this order."""

    CREATE = "create"
    ADOPTION = "adoption"
    BACKTRACK = "backtrack"
    MAJOR_UPGRADE = "major-upgrade"
    UPGRADE_CHECK = "upgrade-check"
    REGION_SWITCHOVER = "region-switchover"
    REBUILD = "rebuild"
    SWITCHOVER = "switchover"
    INSTANCE_ROLLOUT = "instance-rollout"
    STORAGE_ROLLOUT = "storage-rollout"
    RENEWAL = "renewal"
    RESYNC = "resync"  # a repair: it is shown, and never waits
    STOP = "stop"
    DELETE = "delete"


class WaitReason(StrEnum):
    """Why an operation does not proceed."""

    OPERATION_IN_PROGRESS = "OperationInProgress"
    REFUSED = "Refused"
    SNAPSHOTS_EXIST = "SnapshotsExist"
    CLONES_EXIST = "ClonesExist"
    SNAPSHOT_PENDING = "SnapshotPending"
    NO_WRITER = "NoWriter"
    ONLY_COPY = "OnlyCopy"
    BACKUP_INCOMPLETE = "BackupIncomplete"
    SECONDARY_BEHIND = "SecondaryBehind"
    PEER_NOT_READY = "PeerNotReady"
    PEER_STOPPING = "PeerStopping"
    PEER_DELETING = "PeerDeleting"
    NOT_READY = "NotReady"
