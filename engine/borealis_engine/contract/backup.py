"""The location, naming and retention of a cluster's backup."""

import hashlib
import re
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.formats import JsonValue

VERIFY_S: Final = 900.0  # seconds that the verification of an empty backup may take
VERIFY_RATE: Final = 10 << 20  # verification is allowed one more second per this many bytes of backup
SNAPSHOT_COPY: Final = "-snapshot-"  # in the uid of a backup that consists of one Snapshot
_BACKUP_UID: Final = re.compile(r"(\w{8}(?:-\w{4}){3}-\w{12})(?:-\d+|-snapshot-\w+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupPlace(JsonValue):
    """The location of one DBCluster's backup in an object store. Several clusters may share a URL."""

    url: str  # such as s3://bucket/folder
    cluster: str  # name of the DBCluster
    master_username: str  # of the cluster that is backed up, or that is restored from the backup
    retention_days: int = 0  # the retention period; used only when writing the backup
    verify_schedule: str = ""  # cron schedule for test restores of the backup; empty: never
    uid: str = ""  # of the cluster whose backup is read; empty: the only cluster that had the name
    namespace: str = ""  # of the cluster that is backed up; helps users distinguish clusters with the same name
    image_variant: str = ""  # of the cluster that is backed up: replay may need that container image's libraries


def allow_for_verification(size: int) -> float:
    """Return how many seconds a test restore of a backup of `size` bytes may take before it counts as overdue."""
    return VERIFY_S + size / VERIFY_RATE


def name_backup(cluster_uid: str, rebuilds: int) -> str:
    """Return the uid of a cluster's backup, which is the name of its folder in the object store.

    `rebuilds` counts how often the volume was recreated from another region. The log of a recreated volume does not
    continue the earlier log, so each rebuild starts a new backup.
    """
    return f"{cluster_uid}-{rebuilds}" if rebuilds else cluster_uid


def name_snapshot_copy(cluster_uid: str, pin: str) -> str:
    """Return the uid of the standalone backup that holds only one Snapshot's page image.

    `pin` is the name of the Snapshot's retention pin. It is hashed, so that the uid fits into spec.source.backup.uid.
    """
    return cluster_uid + SNAPSHOT_COPY + hashlib.sha256(pin.encode()).hexdigest()[:16]


def find_owner(uid: str) -> str:
    """Return the uid of the DBCluster that has made the backup with this uid."""
    found = _BACKUP_UID.fullmatch(uid)
    return found[1] if found else uid
