"""Where pods may run, and with which identity: the fields that `spec.instance` and `spec.storage` share.

The fields have the form and the meaning that they have in a Pod.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Object, Raw, section, subsection
from borealis_operator.api.names import GROUP, LABEL_HOSTNAME
from borealis_operator.api.shapes import (
    KEY,
    KEY_PATTERN,
    LABELS,
    NAME,
    NAMESPACE,
    USER_ANNOTATIONS,
    USER_LABELS,
    VALUE,
    Shape,
    list_of,
    one_of,
    record,
    requirements,
    selector,
    shaped,
    string,
    whole,
)

REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED: Final = "preferredDuringSchedulingIgnoredDuringExecution"
ZONES_FIELD: Final = "spec.availabilityZones"
ZONES: Final = 3
ANNOTATION_PLACEMENT: Final = f"{GROUP}/placement"  # on a pod: `Placement.to_spec` as JSON, unless that is empty
MAX_ANNOTATIONS: Final = 64 << 10  # bytes; a pod has them twice, and Kubernetes allows 256 KiB


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """The user's scheduling and identity settings for the pods of one component. Empty fields are unset."""

    node_selector: Mapping[str, str] = field(default_factory=dict)
    tolerations: tuple[Raw, ...] = ()
    affinity: Raw = field(default_factory=dict)
    priority_class_name: str = ""
    service_account_name: str = ""
    image_pull_secrets: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)

    @property
    def node_terms(self) -> tuple[Raw, ...]:
        """The terms of the required node affinity. A node must match one of them, if there are any."""
        return tuple(section(self.affinity, "nodeAffinity", REQUIRED).get("nodeSelectorTerms", ()))

    def to_spec(self) -> Object:
        """Return the scheduling and identity settings that are set, keyed by their field names in a Pod spec."""
        fields = {
            "nodeSelector": self.node_selector,
            "tolerations": list(self.tolerations),
            "affinity": self.affinity,
            "priorityClassName": self.priority_class_name,
            "serviceAccountName": self.service_account_name,
            "imagePullSecrets": [{"name": name} for name in self.image_pull_secrets],
            "labels": self.labels,
            "annotations": self.annotations,
        }
        return {name: value for name, value in fields.items() if value}

    def admits(self, labels: Mapping[str, str], taints: Iterable[Raw], *, name: str = "") -> bool:
        """Return whether these scheduling settings allow a pod on a Kubernetes node with `labels` and `taints`.

        `name` is the node's name, for `matchFields`. It defaults to the node's hostname label.
        """
        fields = {"metadata.name": name or labels.get(LABEL_HOSTNAME, "")}
        barring = (taint for taint in taints if taint.get("effect") in ("NoSchedule", "NoExecute"))
        return (
            all(labels.get(key) == value for key, value in self.node_selector.items())
            and (not self.node_terms or any(_matches(term, labels, fields) for term in self.node_terms))
            and all(any(_tolerates(each, taint) for each in self.tolerations) for taint in barring)
        )


def _matches(term: Raw, labels: Mapping[str, str], fields: Mapping[str, str]) -> bool:
    on_labels = (requirement_holds(each, labels) for each in term.get("matchExpressions", ()))
    return all(on_labels) and all(requirement_holds(each, fields) for each in term.get("matchFields", ()))


def requirement_holds(requirement: Raw, labels: Mapping[str, str]) -> bool:
    """Return whether labels meet one entry of `matchExpressions`."""
    value = labels.get(requirement["key"])
    values = requirement.get("values", ())
    operator = requirement["operator"]
    if operator in ("In", "NotIn"):
        return (value in values) is (operator == "In")
    if operator in ("Exists", "DoesNotExist"):
        return (value is not None) is (operator == "Exists")
    if value is None or not value.isdecimal():
        return False
    return int(value) > int(values[0]) if operator == "Gt" else int(value) < int(values[0])


def _tolerates(toleration: Raw, taint: Raw) -> bool:
    """Return whether a toleration matches a taint, like Kubernetes' `ToleratesTaint`. An empty key matches any."""
    if any(toleration.get(part) not in (None, taint.get(part)) for part in ("key", "effect")):
        return False
    return bool(toleration.get("operator") == "Exists" or toleration.get("value", "") == (taint.get("value") or ""))


def _toleration_fits(toleration: Raw) -> str:
    exists = toleration.get("operator") == "Exists"
    if exists and "value" in toleration:
        return "leave out value beside operator: Exists"
    if not exists and "key" not in toleration:
        return "name a key, or tolerate all taints with operator: Exists"
    if "tolerationSeconds" in toleration and toleration.get("effect") != "NoExecute":
        return "give tolerationSeconds only with effect: NoExecute"
    return ""


def _preferences(name: str, term: Shape) -> Shape:
    return list_of(record({"weight": whole(1, 100), name: term}, required=("weight", name)))


_TOLERATION: Final = record(
    {
        "key": string(f"({KEY_PATTERN})?", "use the key of a taint, such as dedicated"),
        "operator": one_of("Equal", "Exists", ""),
        "value": VALUE,
        "effect": one_of("NoSchedule", "PreferNoSchedule", "NoExecute", ""),
        "tolerationSeconds": whole(0, 2**63 - 1),
    },
    rule=_toleration_fits,
)
_NODE_NAME: Final = record(
    {"key": one_of("metadata.name"), "operator": one_of("In", "NotIn"), "values": list_of(NAME)},
    required=("key", "operator", "values"),
    rule=lambda given: "" if len(given["values"]) == 1 and given["values"][0] else "name exactly one node in values",
)
_NODE_TERM: Final = record(
    {"matchExpressions": requirements("Gt", "Lt"), "matchFields": list_of(_NODE_NAME)},
    rule=lambda given: "" if given else "give matchExpressions or matchFields, because an empty term matches no node",
)
_POD_TERM: Final = record(
    {"topologyKey": KEY, "labelSelector": selector, "namespaceSelector": selector, "namespaces": list_of(NAMESPACE)},
    required=("topologyKey",),
)
_NODE_AFFINITY: Final = record(
    {
        REQUIRED: record({"nodeSelectorTerms": list_of(_NODE_TERM)}, required=("nodeSelectorTerms",)),
        PREFERRED: _preferences("preference", _NODE_TERM),
    }
)
_POD_AFFINITY: Final = record({REQUIRED: list_of(_POD_TERM), PREFERRED: _preferences("podAffinityTerm", _POD_TERM)})
_AFFINITY: Final = record(
    {"nodeAffinity": _NODE_AFFINITY, "podAffinity": _POD_AFFINITY, "podAntiAffinity": _POD_AFFINITY}
)
_SECRETS: Final = list_of(record({"name": NAME}, required=("name",)))


def parse_placement(spec: Raw, component: str) -> Placement:
    """Parse the placement in the section `component` of a DBCluster's spec; ConfigInvalid names a wrong field."""

    def read(key: str, shape: Shape) -> Any:
        return shaped(subsection(spec, component), key, f"spec.{component}.{key}", shape)

    annotations = read("annotations", USER_ANNOTATIONS) or {}
    if len(json.dumps(annotations)) > MAX_ANNOTATIONS:
        raise ConfigInvalid(f"spec.{component}.annotations", "are larger than 64 KiB", "shorten them")
    return Placement(
        node_selector=read("nodeSelector", LABELS) or {},
        tolerations=tuple(read("tolerations", list_of(_TOLERATION)) or ()),
        affinity={kind: rules for kind, rules in (read("affinity", _AFFINITY) or {}).items() if rules},
        priority_class_name=read("priorityClassName", NAME) or "",
        service_account_name=read("serviceAccountName", NAME) or "",
        image_pull_secrets=tuple(each["name"] for each in read("imagePullSecrets", _SECRETS) or ()),
        labels=read("labels", USER_LABELS) or {},
        annotations=annotations,
    )


def read_placement(pod: Raw) -> Placement | None:
    """Return the placement that a live pod was made with; None if its annotation is damaged."""
    note = section(pod, "metadata", "annotations").get(ANNOTATION_PLACEMENT, "{}")
    try:
        return parse_placement({"pod": json.loads(note)}, "pod")
    except ValueError, ConfigInvalid:
        return None


def read_added_tolerations(pod: Raw) -> list[Raw]:
    """Return the tolerations that admission controllers added to a pod, and will likely add to its replacement."""
    asked = read_placement(pod)
    return [each for each in section(pod, "spec").get("tolerations") or () if asked and each not in asked.tolerations]


def parse_zones(spec: Raw) -> tuple[str, ...]:
    """Return the three availability zones that the spec names; empty if unset. Raise ConfigInvalid if invalid."""
    zones = shaped(spec, "availabilityZones", ZONES_FIELD, list_of(VALUE))
    if zones is not None and (len(zones) != ZONES or len(set(zones) - {""}) != ZONES):
        remedy = "name three, such as [eu-west-1a, eu-west-1b, eu-west-1c], or leave the field out"
        raise ConfigInvalid(ZONES_FIELD, "does not name three different zones", remedy)
    return tuple(zones or ())
