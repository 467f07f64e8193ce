"""Render where a pod runs: the user's placement, narrowed by what the operator has chosen for this one pod."""

import json
from collections.abc import Collection
from copy import deepcopy
from dataclasses import dataclass
from typing import Final

from borealis_operator.api.fields import Object
from borealis_operator.api.names import LABEL_ARCHITECTURE, LABEL_CLUSTER, LABEL_COMPONENT, LABEL_HOSTNAME, LABEL_ZONE
from borealis_operator.api.pods.placement import ANNOTATION_PLACEMENT, PREFERRED, REQUIRED, Placement

WEIGHT: Final = 100  # the highest that Kubernetes allows


@dataclass(frozen=True, slots=True, kw_only=True)
class PodPosition:
    """What the operator has chosen for one pod."""

    zone: str
    pinned: bool  # the pod is bound to its zone; False for a stand-in
    avoid: Collection[str] = ()  # host names to which it never goes
    apart: Collection[str] = ()  # host names that it keeps off if it can
    architecture: str = ""  # empty: any


def place_pod(pod: Object, placement: Placement, position: PodPosition, *, spread_from: str) -> None:
    """Add placement and position to a pod. It keeps off nodes with pods of the component `spread_from` if it can.

    Labels and annotations that the pod has already come before the user's.
    """
    metadata, fields = pod["metadata"], deepcopy(placement.to_spec())
    if fields:
        metadata["annotations"][ANNOTATION_PLACEMENT] = json.dumps(fields, sort_keys=True, ensure_ascii=False)
    for key in ("labels", "annotations"):
        metadata[key] = {**fields.pop(key, {}), **metadata[key]}
    _narrow_nodes(fields.setdefault("affinity", {}), position)
    pod["spec"].update(fields)
    spread_pod(pod, spread_from)


def spread_pod(pod: Object, component: str) -> None:
    """Have a placed pod keep off the Kubernetes nodes with the cluster's pods of a component, if it can."""
    peers = {"matchLabels": {LABEL_CLUSTER: pod["metadata"]["labels"][LABEL_CLUSTER], LABEL_COMPONENT: component}}
    term = {"topologyKey": LABEL_HOSTNAME, "labelSelector": peers}
    _prefer(pod["spec"]["affinity"], "podAntiAffinity", podAffinityTerm=term)


def _narrow_nodes(affinity: Object, position: PodPosition) -> None:
    """Kubernetes takes a node that matches any one term, so the operator's requirements go into each of the user's."""
    ours = [
        *_require(LABEL_ZONE, "In", [position.zone] if position.pinned else []),
        *_require(LABEL_ARCHITECTURE, "In", [position.architecture] if position.architecture else []),
        *_require(LABEL_HOSTNAME, "NotIn", position.avoid),
    ]
    if ours:
        required = affinity.setdefault("nodeAffinity", {}).setdefault(REQUIRED, {"nodeSelectorTerms": [{}]})
        for term in required["nodeSelectorTerms"]:
            term.setdefault("matchExpressions", []).extend(ours)
    if elsewhere := _require(LABEL_HOSTNAME, "NotIn", position.apart):
        _prefer(affinity, "nodeAffinity", preference={"matchExpressions": elsewhere})


def _require(label: str, operator: str, values: Collection[str]) -> list[Object]:
    return [{"key": label, "operator": operator, "values": sorted(values)}] if values else []


def _prefer(affinity: Object, kind: str, **term: Object) -> None:
    affinity.setdefault(kind, {}).setdefault(PREFERRED, []).append({"weight": WEIGHT, **term})
