"""Parse the state needed to adopt a volume: its ID, its record ConfigMap, and `status.adoption`.

A volume's ID is the uid of the DBCluster that created it. Disks, certificates, loans and the backup's folder have that
ID. A later DBCluster that adopts the volume has another uid, which only owner references and events use.

See docs/design/operator.md#adoption.
"""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from typing import Final

from borealis_operator.api.fields import Object, Raw, section, timestamp
from borealis_operator.api.names import GROUP

ANNOTATION_VOLUME_ID: Final = f"{GROUP}/volume-id"  # on a DBCluster: the volume that it has, or is to adopt
# Set by the operator to the DBCluster's namespace/name, to detect a copied manifest
ANNOTATION_VOLUME_OF: Final = f"{GROUP}/volume-of"
# Set by a user: the PVCs (or `SNAPSHOTS`) that the adoption should not wait for
ANNOTATION_WITHOUT: Final = f"{GROUP}/adopt-without"
SNAPSHOTS: Final = "snapshots"
ADOPTION: Final = "adoption"  # the field of the status
RECORD_KEY: Final = "record"


class Stage(StrEnum):
    """The progress of adopting disks that were restored from a copy. Adopting the original disks starts at DONE."""

    COMPARING = "comparing"  # only storage nodes run, until each has reported where its log ends
    # The storage nodes that are furthest behind stay down until the others have started a new epoch
    ELECTING = "electing"
    DONE = "done"


@dataclass(frozen=True, slots=True, kw_only=True)
class Adoption:
    """The parsed `status.adoption` of a DBCluster that has adopted an existing volume."""

    volume_id: str
    volume_created: float  # seconds since 1970
    stage: Stage
    changed: float  # when the stage began
    backup_owner: str = ""  # as in the volume's configuration
    held: tuple[str, ...] = ()  # names of the storage nodes that stay down in stage ELECTING
    promised: int = 0  # the highest epoch on any restored disk


def read_adoption(cluster: Raw) -> Adoption | None:
    """Parse `status.adoption`; None if it is absent, or was restored from a DBCluster with another uid."""
    raw = section(cluster, "status", ADOPTION)
    if not raw or raw.get("clusterUid") != cluster["metadata"]["uid"]:
        return None
    return Adoption(
        volume_id=raw["volumeId"],
        volume_created=timestamp(raw.get("volumeCreateTime")),
        stage=Stage(raw["stage"]),
        changed=timestamp(raw.get("time")),
        backup_owner=raw.get("backupUid", ""),
        held=tuple(raw.get("held", ())),
        promised=int(raw.get("promised", 0)),
    )


def read_volume_id(cluster: Raw) -> str:
    """Return the ID of a live DBCluster's volume."""
    adoption = read_adoption(cluster)
    return adoption.volume_id if adoption else str(cluster["metadata"]["uid"])


def read_wanted_volume(cluster: Raw) -> str:
    """Return the ID of the existing volume that a DBCluster's annotation asks to adopt.

    The result is empty if the annotation is unset, or if the DBCluster already has that volume.
    """
    wanted = str(section(cluster, "metadata", "annotations").get(ANNOTATION_VOLUME_ID, ""))
    return "" if wanted == read_volume_id(cluster) else wanted


def read_forgone(annotations: Raw) -> frozenset[str]:
    """Return the missing objects, such as PVCs, without which the user allows a volume to be adopted.

    The user lists their names in the DBCluster's adopt-without annotation.
    """
    return frozenset(filter(None, map(str.strip, str(annotations.get(ANNOTATION_WITHOUT, "")).split(","))))


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """A copy of the DBCluster and Snapshot fields that are needed to adopt a volume.

    It is kept in a ConfigMap, because statuses do not survive a deletion or a restore.
    """

    namespace: str
    created: float  # creation time of the volume, in seconds since 1970
    spec: Mapping[str, str] = field(default_factory=dict)  # the spec fields that must match the stored data
    status: Raw = field(default_factory=dict)
    claims: Mapping[str, str] = field(default_factory=dict)  # PVC uids by name; a restored PVC has a different uid
    snapshots: Mapping[str, Raw] = field(default_factory=dict)  # statuses by name

    def to_json(self) -> str:
        """Serialize these fields, which a later DBCluster needs to adopt the volume, as JSON for a ConfigMap."""
        return json.dumps(asdict(self), sort_keys=True, separators=(",", ":"))


def read_record(live: Raw | None) -> Record | None:
    """Parse the ConfigMap with the fields needed to adopt a volume; None if it is missing or damaged.

    Fields added by a later release are ignored.
    """
    try:
        raw: Object = json.loads(section(live or {}, "data")[RECORD_KEY])
        parts = {key: dict(raw[key]) for key in ("spec", "status", "claims", "snapshots")}
        return Record(namespace=str(raw["namespace"]), created=float(raw["created"]), **parts)
    except KeyError, TypeError, ValueError:
        return None
