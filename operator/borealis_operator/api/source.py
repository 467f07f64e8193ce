"""Parse `spec.source`: the DBCluster, Snapshot or backup whose content a new cluster begins with."""

import re
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

from borealis_engine.contract.encryption import is_same_key

from borealis_operator.api.backup import Backup, parse_place
from borealis_operator.api.encryption import KeyReference, parse_kms_key
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import OBJECT_NAME, Raw, flag, section, span_seconds, text

LATEST: Final = "latest"
LSN: Final = re.compile(r"[0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """The parsed `spec.source`: a cluster in the same namespace, a Snapshot, or the backup of a cluster."""

    cluster: str  # empty if a Snapshot is named
    snapshot: str = ""
    namespace: str = ""  # of the Snapshot; empty: that of the new cluster
    backup: Backup | None = None  # of `cluster`, which need not exist any more
    point: str = LATEST  # LATEST, an LSN, or a time
    time: datetime | None = None  # set if `point` is a time
    copy_on_write: bool = False  # the new cluster keeps reading the source's pages instead of copying them
    kms_key: KeyReference | None = None  # the source's key, if the user specifies one
    encrypted: bool = False  # the user declares that `backup` is encrypted


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """The resolved `spec.source` of a clone or restore: where its data is, the recovery target, and the KMS key."""

    cluster: str
    point: str
    backup: Backup | None = None  # None: the volume of that cluster is read
    architecture: str = ""  # of that cluster's instances; empty if it is not known
    kms_key: KeyReference | None = None  # unwraps its key ring; None if it has the new cluster's key, or none
    encrypted: bool = False  # `backup` is known to be encrypted, whatever the object store says


def parse_source(spec: Raw, *, created: float = 0.0) -> Source | None:
    """Parse `spec.source`, the data to clone or restore; None if unset. ConfigInvalid names an invalid field.

    `created` is the DBCluster's creation time, to which a relative time such as -5m refers.
    """
    if not spec.get("source"):
        return None
    given = section(spec, "source")
    remedy = "use the name of one in the namespace of the DBCluster"
    cluster = text(given, "cluster", "spec.source.cluster", pattern=OBJECT_NAME, remedy=remedy)
    snapshot = text(given, "snapshot", "spec.source.snapshot", pattern=OBJECT_NAME, remedy=remedy)
    backup = None if given.get("backup") is None else _parse_backup(given)
    lsn = parse_lsn_field(given, "spec.source.lsn")
    time = parse_time_field(given, "spec.source.time", now=created)
    if [bool(cluster), bool(snapshot), bool(backup)].count(True) != 1:
        raise ConfigInvalid("spec.source", "must name exactly one source", "give one of cluster, snapshot and backup")
    if (lsn and time) or (snapshot and (lsn or time)):
        remedy = "give either lsn or time, together with cluster or backup"
        raise ConfigInvalid("spec.source", "names more than one point", remedy)
    mode = text(given, "mode", "spec.source.mode", pattern="copy|copyOnWrite", remedy="use copy or copyOnWrite")
    cluster = _parse_name(given) if backup else cluster
    point = time.isoformat().replace("+00:00", "Z") if time else lsn or LATEST
    return Source(
        cluster=cluster,
        snapshot=snapshot,
        namespace=_parse_namespace(given),
        backup=backup,
        point=point,
        time=time,
        copy_on_write=mode == "copyOnWrite",
        kms_key=parse_kms_key(given, "spec.source"),
        encrypted=flag(section(given, "backup"), "encrypted", "spec.source.backup.encrypted"),
    )


def choose_source_key(source: Source, *, own: KeyReference | None, theirs: KeyReference | None) -> KeyReference | None:
    """Return the extra KMS key that a clone or restored cluster needs to read its source; None if it needs none.

    `own` is the new cluster's key, and `theirs` is the source's. Raise ConfigInvalid if the new cluster would be an
    unencrypted copy of an encrypted source, or if copy-on-write is requested and the keys differ.
    """
    if theirs is None and source.kms_key is not None:
        raise ConfigInvalid("spec.source.kmsKeyId", "the source is not encrypted", "leave it out")
    if theirs is not None and own is None:
        remedy = f"recreate the DBCluster with storageEncrypted: true and kmsKeyId: {theirs.id}, or another key"
        raise ConfigInvalid("spec.storageEncrypted", "the source is encrypted, and so must be its copy", remedy)
    other = source.kms_key or (theirs if theirs and own and not is_same_key(theirs.id, own.id) else None)
    if source.copy_on_write and (other or (own and not theirs)):
        state = f"encrypted under another key, {other.id}" if other else "not encrypted"
        raise ConfigInvalid("spec.source.mode", f"the source is {state}, so its pages cannot be shared", "use copy")
    return other


def _parse_backup(given: Raw) -> Backup:
    field = "spec.source.backup"
    remedy = "use a UID that borealis-storage backup ls shows"
    uid = text(section(given, "backup"), "uid", f"{field}.uid", pattern=OBJECT_NAME, remedy=remedy)
    return replace(parse_place(given, field), uid=uid)


def _parse_namespace(given: Raw) -> str:
    field = "spec.source.snapshotNamespace"
    namespace = text(given, "snapshotNamespace", field, pattern=OBJECT_NAME, remedy="use the name of a namespace")
    if namespace and not given.get("snapshot"):
        raise ConfigInvalid(field, "only a Snapshot can be shared", "name one in spec.source.snapshot")
    return namespace


def _parse_name(given: Raw) -> str:
    """Parse `spec.source.backup.cluster`, the name of the cluster that was backed up."""
    field = "spec.source.backup.cluster"
    remedy = "name the DBCluster that was backed up there"
    name = text(section(given, "backup"), "cluster", field, pattern=OBJECT_NAME, remedy=remedy)
    if not name:
        raise ConfigInvalid(field, "is missing", remedy)
    return name


def parse_lsn_field(given: Raw, field: str) -> str:
    """Validate the `lsn` field of a recovery target, and return it as text; empty if it is unset."""
    lsn = text(given, "lsn", field)
    if lsn and not LSN.fullmatch(lsn):
        raise ConfigInvalid(field, f"{lsn!r} is not a valid LSN", "use a form such as 0/16B3748")
    return lsn


def parse_time_field(given: Raw, field: str, *, now: float) -> datetime | None:
    """Parse the `time` field as an aware datetime; None if unset. A value such as -5m is relative to `now`."""
    value = text(given, "time", field)
    if not value:
        return None
    if value.startswith("-") and (ago := span_seconds(value[1:])):
        return datetime.fromtimestamp(now - ago, UTC)
    try:
        found: datetime | None = datetime.fromisoformat(value.replace("Z", "+00:00"))
    except ValueError:
        found = None
    if found is None or found.tzinfo is None:
        raise ConfigInvalid(
            field, f"{value!r} is not a valid time", "use a form such as 2026-05-04T03:02:01Z, -5m or -1d"
        )
    return found
