"""Where the backup of a cluster lies, and how far it reaches."""

import hashlib
import re
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.formats import JsonValue

VERIFY_S: Final = 900.0  # seconds that the verification of an empty backup may take
VERIFY_RATE: Final = 10 << 20  # bytes of the backup for each further second
SNAPSHOT_COPY: Final = "-snapshot-"  # in the uid of a backup that consists of one Snapshot
_BACKUP_UID: Final = re.compile(r"(\w{8}(?:-\w{4}){3}-\w{12})(?:-\d+|-snapshot-\w+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupPlace(JsonValue):
    """The backup of one DBCluster in an object store. Other clusters may have theirs under the same URL."""

    url: str  # such as s3://bucket/folder
    cluster: str  # name of the DBCluster
    master_username: str  # of the cluster that is backed up, or that begins with the backup
    retention_days: int = 0  # how far back the backup is to reach; it matters only to who makes the backup
    verify_schedule: str = ""  # when the maker restores the backup to check it, as for cron; empty: never
    uid: str = ""  # of the cluster whose backup is read; empty: the only cluster that had the name
    namespace: str = ""  # of the cluster that is backed up; it tells people which of several with one name it is
    image_variant: str = ""  # of the cluster that is backed up: replay may need the libraries of that image


def allow_for_verification(size: int) -> float:
    """Return the seconds after which the verification of a backup of `size` bytes is overdue."""
    return VERIFY_S + size / VERIFY_RATE


def name_backup(cluster_uid: str, rebuilds: int) -> str:
    """Return the uid of a cluster's backup. A rebuilt volume has another history, and so another backup."""
    return f"{cluster_uid}-{rebuilds}" if rebuilds else cluster_uid


def name_snapshot_copy(cluster_uid: str, pin: str) -> str:
    """Return the uid of the backup that consists of a Snapshot's own image. It fits into spec.source.backup.uid."""
    return cluster_uid + SNAPSHOT_COPY + hashlib.sha256(pin.encode()).hexdigest()[:16]


def find_owner(uid: str) -> str:
    """Return the uid of the DBCluster that has made the backup with this uid."""
    return found[1] if (found := _BACKUP_UID.fullmatch(uid)) else uid
