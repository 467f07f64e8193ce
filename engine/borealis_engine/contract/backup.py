"""Where the backup of a cluster lies, and how far it reaches."""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.formats import JsonValue

VERIFY_S: Final = 900.0  # seconds that the verification of an empty backup may take
VERIFY_RATE: Final = 10 << 20  # bytes of the backup for each further second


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


def allow_for_verification(size: int) -> float:
    """Return the seconds after which the verification of a backup of `size` bytes is overdue."""
    return VERIFY_S + size / VERIFY_RATE
