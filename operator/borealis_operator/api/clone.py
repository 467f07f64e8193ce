"""Determine which DBClusters still depend on the volume they were cloned from, and which page images they need."""

from collections.abc import Iterable
from dataclasses import dataclass

from borealis_engine.contract.dbcluster.phases import STOP_PHASES, Phase

from borealis_operator.api.adoption import read_volume_id
from borealis_operator.api.fields import Raw, section
from borealis_operator.api.temporary import TEMPORARY

# Values of `status.source.state`
RESTORING = "restoring"
COPYING = "copying"
SHARING = "sharing"
INDEPENDENT = "independent"


@dataclass(frozen=True, slots=True, kw_only=True)
class Clone:
    """A DBCluster with `spec.source` whose status does not yet report it as independent of its source."""

    name: str
    uid: str  # the ID of its volume
    source: str  # name of the cluster whose volume it reads, or is going to read; empty if that is not known
    images: tuple[str, ...]  # the page images that it borrows from the source
    reading: bool = True  # False: it has no pods, because it has not begun or is stopped
    begun: bool = True  # it has had a writer
    snapshot: str = ""  # `spec.source.snapshot`
    disposable: bool = False  # it is a temporary clone whose deletion has not begun


def read_clones(clusters: Iterable[Raw]) -> tuple[Clone, ...]:
    """Return the DBClusters that may still need another cluster's volume, sorted by name."""
    found = [
        Clone(
            name=raw["metadata"]["name"],
            uid=read_volume_id(raw),
            source=str(status.get("cluster") or _find_wanted(raw)),
            images=tuple(map(str, status.get("images") or ())),
            reading=_may_have_pods(section(raw, "status")),
            snapshot=str(section(raw, "spec", "source").get("snapshot", "")),
            disposable=bool(section(raw, "spec", TEMPORARY)) and not raw["metadata"].get("deletionTimestamp"),
            begun=bool(section(raw, "status").get("epoch")),
        )
        for raw in clusters
        if section(raw, "spec", "source") and (status := section(raw, "status", "source")).get("state") != INDEPENDENT
    ]
    return tuple(sorted(found, key=lambda clone: clone.name))


def find_concerned(raw: Raw, *, source_before: Raw | None) -> tuple[str, ...]:
    """Return the names of the clusters to reconcile after a DBCluster event: itself, its source and its clones.

    A clone updates its status often before it has a writer, but only changes of `status.source` matter to its source.
    `source_before` is that field at the previous event; None if there was none or the DBCluster has been deleted.
    """
    status = section(raw, "status")
    source = section(raw, "status", "source")
    concerns_source = status.get("epoch") or source != source_before
    names = (raw["metadata"]["name"], source.get("cluster") if concerns_source else "", *(status.get("clones") or ()))
    return tuple(filter(None, names))


def _may_have_pods(status: Raw) -> bool:
    """Return whether a clone may have running pods that read its source cluster's volume.

    Even a stopped clone may, because its storage nodes keep running while it has clones of its own.
    """
    return bool(status.get("engineVersion") and (status.get("status") != Phase.STOPPED or status.get("clones")))


def is_paused(source: Raw) -> bool:
    """Return whether a DBCluster is stopped, is stopping, or has not finished starting again."""
    return section(source, "spec").get("stopped") is True or section(source, "status").get("status") in STOP_PHASES


def _find_wanted(raw: Raw) -> str:
    """Return the name of the cluster that a new DBCluster asks to clone; empty once the clone has had a writer.

    The result is used to block the source cluster's deletion. A restore from a Snapshot is ignored here, because the
    Snapshot itself blocks that deletion.
    """
    named = str(section(raw, "spec", "source").get("cluster", ""))
    return "" if section(raw, "status").get("epoch") or named == raw["metadata"]["name"] else named


def read_needed_snapshots(clusters: Iterable[Raw], namespace: str) -> frozenset[str]:
    """Return the names of the Snapshots of `namespace` that DBClusters of any namespace still restore."""
    return frozenset(filter(None, (_find_snapshot(raw, namespace) for raw in clusters)))


def _find_snapshot(raw: Raw, namespace: str) -> str:
    source = section(raw, "spec", "source")
    status = section(raw, "status")
    home = raw["metadata"]["namespace"]
    # engineVersion is set only after `sharedWith` was checked, so an unauthorized namespace cannot hold a Snapshot
    granted = home == namespace or status.get("engineVersion")
    needy = not status.get("epoch") or section(status, "source").get("state", INDEPENDENT) != INDEPENDENT
    here = (source.get("snapshotNamespace") or home) == namespace
    return str(source.get("snapshot", "")) if here and granted and needy else ""
