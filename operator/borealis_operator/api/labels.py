"""Compute the labels that a cluster's object should have, so that removed labels can be restored.

The operator lists its objects by label. An object that has lost them still has its owner reference.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from borealis_operator.api.fields import section
from borealis_operator.api.names import (
    FIELD_MANAGER,
    GATEWAY,
    INSTANCE,
    LABEL_CLUSTER,
    LABEL_COMPONENT,
    LABEL_INSTANCE,
    LABEL_MANAGED,
    LABEL_SERVICE,
    LABEL_SLICE_MANAGED,
    MANAGER,
    MATERIALIZER,
    PROXY,
    STORAGE,
    UPGRADER,
    has_own_slice,
)

SUFFIX: Final = 6  # length of the suffix that a pod's name adds to its DBInstance's name
# The `managed-by` label of a Service with a selector. Kubernetes copies such a Service's labels to the EndpointSlices
# that it creates, and no release of the operator may mistake those for its own.
SELECTING: Final = FIELD_MANAGER


def missing_labels(live: Mapping[str, Any], cluster: str) -> dict[str, str]:
    """Return the operator's labels that are missing or wrong on the Kubernetes object `live`.

    The label `borealis.dev/role` is not checked.
    """
    there = live["metadata"].get("labels") or {}
    return {key: value for key, value in _labels(live, cluster) if there.get(key) != value}


def is_owned(live: Mapping[str, Any], uid: str) -> bool:
    """Whether the DBCluster of that uid owns the object."""
    owners = live["metadata"].get("ownerReferences") or ()
    return any(o.get("kind") == "DBCluster" and o.get("uid") == uid for o in owners)


def has_owner(live: Mapping[str, Any]) -> bool:
    """Whether any DBCluster owns the object."""
    return any(o.get("kind") == "DBCluster" for o in live["metadata"].get("ownerReferences") or ())


def find_foreign_disks(objects: Mapping[tuple[str, str], Mapping[str, Any]], uid: str) -> list[str]:
    """Return the names of PVCs that have this cluster's labels but belong to an earlier cluster of the same name.

    If the DBCluster `uid` owns any PVC or ConfigMap in `objects`, the result is empty. Otherwise it lists all PVCs.
    """
    volume = (live for (kind, _), live in objects.items() if kind in ("PersistentVolumeClaim", "ConfigMap"))
    if any(is_owned(live, uid) for live in volume):
        return []
    return sorted(name for kind, name in objects if kind == "PersistentVolumeClaim")


def _labels(live: Mapping[str, Any], cluster: str) -> Iterator[tuple[str, str]]:
    kind = live["kind"]
    name = live["metadata"]["name"]
    yield LABEL_MANAGED, SELECTING if kind == "Service" and not has_own_slice(cluster, name) else MANAGER
    yield LABEL_CLUSTER, cluster
    if kind == "PersistentVolumeClaim":
        yield LABEL_COMPONENT, STORAGE
    elif kind == "EndpointSlice":
        yield LABEL_SERVICE, name
        yield LABEL_SLICE_MANAGED, FIELD_MANAGER
    elif kind == "Pod":
        containers = {c.get("name") for c in section(live, "spec").get("containers") or ()}
        if STORAGE in containers:
            yield LABEL_COMPONENT, STORAGE
        elif INSTANCE in containers:
            yield LABEL_COMPONENT, INSTANCE
            yield LABEL_INSTANCE, name[:-SUFFIX]
        elif MATERIALIZER in containers:
            yield LABEL_COMPONENT, MATERIALIZER
        elif UPGRADER in containers:
            yield LABEL_COMPONENT, UPGRADER
        elif GATEWAY in containers:
            yield LABEL_COMPONENT, GATEWAY
        elif PROXY in containers:
            yield LABEL_COMPONENT, PROXY
