"""Render where a pod runs: the user's placement, narrowed by what the operator has chosen for this one pod.

Invariant: the operator never names a host in a node affinity. Karpenter provisions no node for such a pod, and GKE
Autopilot refuses it. Instead, the cluster's pods on that host are labelled with its name (`LABEL_HOST`), and the new
pod gets an anti-affinity to that label. Mere preferences are topology spread constraints, because Autopilot demands
more CPU for a pod with anti-affinity.
"""

import json
from collections.abc import Collection, Mapping
from copy import deepcopy
from dataclasses import dataclass
from typing import Final

from borealis_operator.api.fields import Manifest, Object, section
from borealis_operator.api.names import (
    LABEL_ARCHITECTURE,
    LABEL_CLUSTER,
    LABEL_COMPONENT,
    LABEL_HOST,
    LABEL_HOSTNAME,
    LABEL_ZONE,
)
from borealis_operator.api.pods.placement import ANNOTATION_PLACEMENT, REQUIRED, Placement

SPREAD: Final = "topologySpreadConstraints"


@dataclass(frozen=True, slots=True, kw_only=True)
class PodPosition:
    """The scheduling constraints that the operator has chosen for one pod: zone, architecture and hosts to avoid."""

    zone: str
    pinned: bool  # the pod is bound to its zone; False for a stand-in
    avoid: Collection[str] = ()  # host names to which it never goes
    apart: Collection[str] = ()  # host names that it keeps off if it can
    architecture: str = ""  # empty: any


def place_pod(pod: Object, placement: Placement, position: PodPosition, *, spread_from: Collection[str]) -> None:
    """Add the scheduling constraints to a pod. It avoids nodes that run the components in `spread_from` if it can.

    Labels and annotations that the pod already has take precedence over the user's.
    """
    metadata = pod["metadata"]
    fields = deepcopy(placement.to_spec())
    if fields:
        metadata["annotations"][ANNOTATION_PLACEMENT] = json.dumps(fields, sort_keys=True, ensure_ascii=False)
    for key in ("labels", "annotations"):
        metadata[key] = {**fields.pop(key, {}), **metadata[key]}
    _narrow_nodes(fields.setdefault("affinity", {}), position)
    cluster = metadata["labels"][LABEL_CLUSTER]
    if position.avoid:
        term = _select_pods(cluster, {LABEL_HOST: position.avoid})
        fields["affinity"].setdefault("podAntiAffinity", {}).setdefault(REQUIRED, []).append(term)
    peers = _select_pods(cluster, {LABEL_COMPONENT: spread_from, LABEL_HOST: position.apart})
    # Kubernetes allows only one such constraint for each topology key
    pod["spec"].update(fields, **{SPREAD: [{"maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway", **peers}]})


def read_shunned_hosts(manifest: Manifest) -> set[str]:
    """Return the host names that a Pod manifest's scheduling rules forbid or avoid; empty for other kinds of object."""
    spec = section(manifest, "spec")
    terms = (*section(spec, "affinity", "podAntiAffinity").get(REQUIRED, ()), *spec.get(SPREAD, ()))
    expressions = (each for term in terms for each in section(term, "labelSelector").get("matchExpressions", ()))
    return {host for each in expressions if each["key"] == LABEL_HOST for host in each.get("values", ())}


def _select_pods(cluster: str, labels: Mapping[str, Collection[str]]) -> Object:
    """Return a per-host affinity term that selects the cluster's pods by `labels`. Empty value lists are ignored."""
    expressions = [each for label, values in labels.items() for each in _require(label, values)]
    selector = {"matchLabels": {LABEL_CLUSTER: cluster}, "matchExpressions": expressions}
    return {"topologyKey": LABEL_HOSTNAME, "labelSelector": selector}


def _narrow_nodes(affinity: Object, position: PodPosition) -> None:
    """Add the zone and architecture requirements to each node affinity term, since Kubernetes ORs the terms."""
    ours = [
        *_require(LABEL_ZONE, [position.zone] if position.pinned else []),
        *_require(LABEL_ARCHITECTURE, [position.architecture] if position.architecture else []),
    ]
    if ours:
        required = affinity.setdefault("nodeAffinity", {}).setdefault(REQUIRED, {"nodeSelectorTerms": [{}]})
        for term in required["nodeSelectorTerms"]:
            term.setdefault("matchExpressions", []).extend(ours)


def _require(label: str, values: Collection[str]) -> list[Object]:
    return [{"key": label, "operator": "In", "values": sorted(values)}] if values else []
