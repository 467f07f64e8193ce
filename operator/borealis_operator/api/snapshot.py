"""Parse a Snapshot: a named point of a cluster's log that the volume or the backup keeps."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime

from borealis_engine.contract.backup import name_backup
from borealis_engine.contract.volume import Lsn, parse_lsn

from borealis_operator.api.backup import Backup
from borealis_operator.api.encryption import KeyReference, parse_kms_key
from borealis_operator.api.fields import Raw, section, text, timestamp
from borealis_operator.api.names import LABEL_SCHEDULED
from borealis_operator.api.upgrade import ANNOTATION_LEFT


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """One parsed Snapshot."""

    namespace: str
    name: str
    cluster: str
    status: Raw
    uid: str = ""
    generation: int = 1
    version: str = ""  # resourceVersion
    created: float = 0.0  # seconds since 1970
    deleting: bool = False
    retained: bool = True  # False: it is deleted with its cluster
    last_replayed: bool = False  # without a writer, it is taken where replay has stopped
    left_behind: str = ""  # the value of `ANNOTATION_LEFT`
    shared_with: tuple[str, ...] = ()  # namespaces
    scheduled: float = 0.0  # when a schedule made it, in seconds since 1970; 0 if it belongs to none

    @property
    def cluster_uid(self) -> str:
        """The ID of the Snapshot's volume; empty until the Snapshot has an LSN, or if an older release took it."""
        return str(self.status.get("clusterUid") or "")

    @property
    def restorable(self) -> bool:
        """Whether the Snapshot has been taken and is available."""
        return self.status.get("status") == "available"

    @property
    def is_due(self) -> bool:
        """Whether the Snapshot is waiting to be taken."""
        return self.status.get("status") not in ("available", "failed") and not self.deleting

    @property
    def rebuilds(self) -> int:
        """How many times the volume had been recreated from another region when the Snapshot was taken.

        Each such rebuild starts a new log, so this number identifies the log to which the Snapshot's LSN refers.
        """
        return int(self.status.get("rebuilds") or 0)

    @property
    def image(self) -> str:
        """The name of the Snapshot's own page image, which restores without log replay; empty if it has none."""
        return str(self.status.get("image") or "")

    @property
    def backup(self) -> Backup | None:
        """The backup that stores this Snapshot; None if it is not in a backup."""
        stored = section(self.status, "backup")
        secret = str(section(stored, "secret").get("name") or "")
        uid = self.copy_uid or name_backup(self.backup_owner or self.cluster_uid, self.rebuilds)
        return Backup(url=str(stored["url"]), secret=secret, uid=uid) if stored.get("url") else None

    @property
    def backup_owner(self) -> str:
        """The uid that identifies this Snapshot's backup if the cluster ran on restored disks; otherwise empty.

        A backup is normally identified by the volume's ID. A DBCluster that adopts disks restored from copies starts a
        new backup under the DBCluster's own uid instead (`VolumeConfig.backup_owner`).
        """
        return str(section(self.status, "backup").get("owner") or "")

    @property
    def copy_uid(self) -> str:
        """The uid of the separate backup in the object store that holds only this Snapshot; empty if there is none."""
        return str(section(self.status, "backup").get("uid") or "")

    @property
    def stored_reason(self) -> str:
        """The reason of condition `Stored`; empty if there is none."""
        return next((str(c["reason"]) for c in self.status.get("conditions") or () if c["type"] == "Stored"), "")

    @property
    def awaits_backup(self) -> bool:
        """Whether the Snapshot has been taken and may still be copied to a backup."""
        pending = self.stored_reason in ("", "Copying")
        return self.restorable and not self.deleting and self.backup is None and pending

    @property
    def kms_key(self) -> KeyReference | None:
        """The KMS key of the Snapshot's cluster; None if the cluster is not encrypted."""
        return parse_kms_key(self.status, f"Snapshot {self.name}: status")

    @property
    def released(self) -> bool:
        """Whether the Snapshot exists only in the backup. This is permanent, as the volume may have dropped its log."""
        return bool(section(self.status, "backup").get("only"))

    def belongs_to(self, uid: str) -> bool:
        """Return whether the Snapshot belongs to volume `uid`, rather than to an earlier cluster of the same name."""
        return self.cluster_uid in ("", uid)


def parse_snapshot(raw: Raw) -> Snapshot:
    """Parse a live Snapshot. Raise ConfigInvalid if `spec.clusterName` is not a string."""
    meta = section(raw, "metadata")
    spec = section(raw, "spec")
    cluster = text(spec, "clusterName", "spec.clusterName")
    shared = spec.get("sharedWith")
    return Snapshot(
        namespace=meta["namespace"],
        name=meta["name"],
        cluster=cluster,
        status=section(raw, "status"),
        uid=str(meta.get("uid", "")),
        generation=int(meta.get("generation", 1)),
        version=str(meta.get("resourceVersion", "")),
        created=timestamp(meta.get("creationTimestamp")),
        deleting=bool(meta.get("deletionTimestamp")),
        retained=spec.get("deletionPolicy") != "Delete",
        last_replayed=spec.get("lastReplayed") is True,
        left_behind=str(section(meta, "annotations").get(ANNOTATION_LEFT, "")),
        shared_with=tuple(shared) if isinstance(shared, list) else (),
        scheduled=_parse_scheduled(meta, cluster),
    )


def scheduled_name(cluster: str, time: int) -> str:
    """Return the name of the Snapshot that a schedule makes at `time`, in seconds since 1970."""
    return f"{cluster}-{datetime.fromtimestamp(time, UTC):%Y%m%d-%H%M%S}"


def _parse_scheduled(meta: Raw, cluster: str) -> float:
    """Return when the Snapshot schedule created this Snapshot, or 0 if a user created it.

    Both the schedule's label and the generated name must match, because a user who copies the manifest of a scheduled
    Snapshot also copies the label.
    """
    label = str(section(meta, "labels").get(LABEL_SCHEDULED, ""))
    made = re.fullmatch("[0-9]{1,10}", label) and meta["name"] == scheduled_name(cluster, int(label))
    return float(label) if made else 0.0


def pinned_position(snapshot: Snapshot) -> Lsn | None:
    """Return the LSN in a Snapshot's status, to which it restores; None if it is missing or malformed."""
    try:
        return parse_lsn(str(snapshot.status.get("lsn") or ""))
    except ValueError:
        return None
