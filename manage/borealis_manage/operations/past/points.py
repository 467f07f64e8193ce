"""Determines whether a restore point is on the cluster's volume or in its backup.

A restore point is a time, an LSN or a Snapshot. This module also finds the engine's major version at that point. It
relies on the cluster's status, which may be a minute old, so it rejects only points that are certainly unavailable. Any
other point is tested by actually creating a clone.

See docs/design/undo.md#positions.
"""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from typing import Final

from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.volume import parse_lsn

from borealis_manage.errors import InvalidArgument
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, snapshots
from borealis_manage.phrases import Action, Parts

NOT_REACHED: Final = "PointNotReached"
ROUNDING: Final = timedelta(minutes=1)  # of the backup's times in the status
SKEW: Final = timedelta(minutes=1)  # by which the writer's clock may be ahead of this machine's


class Place(Enum):
    """Where the data for a restore point comes from: the cluster's volume or its backup."""

    VOLUME = auto()
    BACKUP = auto()


def locate_point(client: ApiClient, cluster: Object, point: Mapping[str, str]) -> Place:
    """Return where to look for a restore point first: on the cluster's storage volume or in its backup.

    Raise CommandError if the point is certainly in neither.
    """
    if "snapshot" in point:
        snapshots.require_own(client, cluster, point["snapshot"])
        clusters.require_running(cluster)
        return Place.VOLUME  # the operator falls back to the object store by itself
    if places := list_places(cluster, point, datetime.now(UTC)):
        return places[0]
    if not cluster["spec"].get("backup"):
        clusters.require_running(cluster)
        clusters.require_undeleted(cluster, "has no backup")
    raise explain_unreached(cluster, point)


def list_places(cluster: Object, point: Mapping[str, str], now: datetime) -> list[Place]:
    """Return which of the volume and the backup may contain a time or an LSN, with the more likely one first."""
    status = read_status(cluster)
    if "time" in point and datetime.fromisoformat(point["time"]) > now + SKEW:
        return []
    places = list[Place]()
    is_running = not clusters.is_stopped(cluster) and not clusters.is_deleted(cluster)
    since = status.volume.earliest_restorable_time or clusters.volume_created(cluster)
    if is_running and not _precedes(point, since, status.volume.earliest_restorable_lsn):
        places.append(Place.VOLUME)
    since = status.earliest_restorable_time or clusters.volume_created(cluster)
    if cluster["spec"].get("backup") and not _precedes(point, since, "", margin=ROUNDING):
        places.append(Place.BACKUP)
    # Without a window, the volume drops a point with its next page image
    is_stored = _precedes(point, status.latest_restorable_time, status.durable_lsn)
    return places[::-1] if is_stored and not cluster["spec"].get("backtrackWindow") else places


def guess_version(cluster: Object, point: Mapping[str, str]) -> str:
    """Estimate the engine's major version at a past time or LSN. Only the latest version change is considered."""
    status = read_status(cluster)
    change = status.last_version_change
    return change.old if _precedes(point, change.time, change.left_lsn) else status.engine_version


def _precedes(point: Mapping[str, str], time: str, lsn: str, *, margin: timedelta = timedelta()) -> bool:
    """Return whether a restore point is before a bound, which is given both as a `time` and as an `lsn`.

    A point that is an LSN is compared with `lsn`, and one that is a time with `time` minus `margin`. Return False if
    the value needed for the comparison is empty.
    """
    if "lsn" in point and lsn:
        return parse_lsn(point["lsn"]) < parse_lsn(lsn)
    if "time" in point and time:
        return datetime.fromisoformat(point["time"]) < datetime.fromisoformat(time) - margin
    return False


def describe_point(point: Mapping[str, str]) -> str:
    """Format a restore point for a message."""
    return f"Snapshot {point['snapshot']}" if "snapshot" in point else next(iter(point.values()), "now")


def explain_unreached(cluster: Object, point: Mapping[str, str]) -> InvalidArgument:
    """Return the error for an unavailable restore point, which lists the ranges that can be restored."""
    name = cluster["metadata"]["name"]
    error = InvalidArgument(f"{name} cannot be read as of {describe_point(point)}", reason=NOT_REACHED)
    error.add_detail(("  volume: ", *_describe_volume(cluster)))
    error.add_detail(("  backup: ", *_describe_backup(cluster)))
    return error.add_detail(("  Snapshots: see ", Action("snapshot list", name)))


def _describe_volume(cluster: Object) -> Parts:
    volume = read_status(cluster).volume
    if clusters.is_stopped(cluster):
        return ("only after ", Action("start", cluster["metadata"]["name"]))
    if not volume.earliest_restorable_time:
        return ("from its last page image until now; spec.backtrackWindow keeps more",)
    lsn = f" ({volume.earliest_restorable_lsn})" if volume.earliest_restorable_lsn else ""
    return (f"from {volume.earliest_restorable_time}{lsn} until now",)


def _describe_backup(cluster: Object) -> Parts:
    status = read_status(cluster)
    if not cluster["spec"].get("backup"):
        return ("none, because spec.backup is not set",)
    span = f"from {status.earliest_restorable_time} to {status.latest_restorable_time}; "
    return (span if status.earliest_restorable_time else "", "see ", Action("backup ls", cluster["metadata"]["name"]))
