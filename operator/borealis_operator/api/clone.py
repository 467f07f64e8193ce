"""Read a DBCluster as the source of a clone sees it: whether it needs the source's volume, and which images of it."""

from collections.abc import Iterable
from dataclasses import dataclass

from borealis_operator.api.fields import Raw, section

RESTORING, COPYING, SHARING, INDEPENDENT = "restoring", "copying", "sharing", "independent"  # `status.source.state`


@dataclass(frozen=True, slots=True, kw_only=True)
class Clone:
    """A DBCluster with `spec.source` that has not said that it is independent."""

    name: str
    uid: str
    source: str  # name of the cluster whose volume it reads, or is going to read; empty if that is not known
    images: tuple[str, ...]  # that it borrows there
    snapshot: str  # of its own namespace, from which it is being restored; empty once it has a volume


def read_clones(clusters: Iterable[Raw]) -> tuple[Clone, ...]:
    """Return those of a namespace's DBClusters that may need another one's volume, by name."""
    found = [
        Clone(
            name=raw["metadata"]["name"],
            uid=raw["metadata"]["uid"],
            source=str(status.get("cluster") or _find_wanted(raw)),
            images=tuple(map(str, status.get("images") or ())),
            snapshot=_find_snapshot(raw),
        )
        for raw in clusters
        if section(raw, "spec", "source") and (status := section(raw, "status", "source")).get("state") != INDEPENDENT
    ]
    return tuple(sorted(found, key=lambda clone: clone.name))


def _find_wanted(raw: Raw) -> str:
    """Return the cluster that a DBCluster without a volume names. A Snapshot holds its cluster by itself."""
    named = str(section(raw, "spec", "source").get("cluster", ""))
    return "" if section(raw, "status").get("epoch") or named == raw["metadata"]["name"] else named


def _find_snapshot(raw: Raw) -> str:
    source = section(raw, "spec", "source")
    shared = source.get("snapshotNamespace") not in (None, "", raw["metadata"]["namespace"])
    return "" if shared or section(raw, "status").get("epoch") else str(source.get("snapshot", ""))
