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
    source: str  # name of the cluster whose volume it reads; empty while its status does not say
    images: tuple[str, ...]  # that it borrows there


def read_clones(clusters: Iterable[Raw]) -> tuple[Clone, ...]:
    """Return those of a namespace's DBClusters that may need another one's volume, by name."""
    found = [
        Clone(
            name=raw["metadata"]["name"],
            uid=raw["metadata"]["uid"],
            source=str(status.get("cluster", "")),
            images=tuple(map(str, status.get("images") or ())),
        )
        for raw in clusters
        if section(raw, "spec", "source") and (status := section(raw, "status", "source")).get("state") != INDEPENDENT
    ]
    return tuple(sorted(found, key=lambda clone: clone.name))
