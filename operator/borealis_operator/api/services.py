"""Parse the fields of the endpoints: `spec.services`, `spec.customEndpoints` and `spec.maxReaderLag`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_network
from typing import Any, Final

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, duration, subsection
from borealis_operator.api.names import MAX_SERVICE_NAME, custom_service
from borealis_operator.api.shapes import KEY, NAME, USER_ANNOTATIONS, Misshapen, list_of, one_of, record, shaped, string

FIELD: Final = "spec.services"
CLUSTER_IP = "ClusterIP"
LOAD_BALANCER = "LoadBalancer"
TYPES: Final = (CLUSTER_IP, "NodePort", LOAD_BALANCER)
# These fields have the same names in a DBCluster's spec and in a Service's spec
CLASS = "loadBalancerClass"
SOURCE_RANGES = "loadBalancerSourceRanges"
TRAFFIC_POLICY: Final = "externalTrafficPolicy"

CUSTOM: Final = "spec.customEndpoints"
MAX_CUSTOM: Final = 5  # as in Aurora
# The types of custom endpoints, named as in RDS
ONLY_READERS = "READER"
ANY = "ANY"
MAX_LAG: Final = "spec.maxReaderLag"


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """The user's settings for one Kubernetes Service."""

    type: str = TYPES[0]
    annotations: Mapping[str, str] = field(default_factory=dict)
    load_balancer_class: str = ""
    source_ranges: tuple[str, ...] = ()
    traffic_policy: str = ""  # empty: the Service keeps its own


@dataclass(frozen=True, slots=True, kw_only=True)
class CustomEndpoint:
    """An endpoint for a subset of the instances. `static` and `excluded` name DBInstances; at most one is set."""

    name: str
    type: str = ONLY_READERS
    static: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()

    def admits(self, instance: str) -> bool:
        """Return whether this endpoint may route to a DBInstance, according to its `static` or `excluded` list."""
        return instance in self.static if self.static else instance not in self.excluded

    def to_spec(self) -> dict[str, str | list[str]]:
        """Return the endpoint as an entry of `spec.customEndpoints`, omitting empty lists."""
        lists = {"staticMembers": self.static, "excludedMembers": self.excluded}
        return {"name": self.name, "endpointType": self.type} | {key: list(v) for key, v in lists.items() if v}


def parse_service(spec: Raw, *path: str) -> Service:
    """Parse the Service at a path in the spec; ConfigInvalid names a wrong field."""
    given = subsection(spec, *path)
    place = ".".join(("spec", *path))
    return Service(
        type=shaped(given, "type", f"{place}.type", one_of(*TYPES)) or CLUSTER_IP,
        annotations=shaped(given, "annotations", f"{place}.annotations", USER_ANNOTATIONS) or {},
        load_balancer_class=shaped(given, CLASS, f"{place}.{CLASS}", KEY) or "",
        source_ranges=tuple(shaped(given, SOURCE_RANGES, f"{place}.{SOURCE_RANGES}", list_of(_check_network)) or ()),
        traffic_policy=shaped(given, TRAFFIC_POLICY, f"{place}.{TRAFFIC_POLICY}", one_of("Cluster", "Local")) or "",
    )


def parse_max_lag(spec: Raw) -> float:
    """Return `spec.maxReaderLag` in seconds; 0 if it is left out."""
    return 0.0 if spec.get("maxReaderLag") is None else duration(spec, "maxReaderLag", MAX_LAG, default="")


def parse_custom_endpoints(spec: Raw) -> tuple[CustomEndpoint, ...]:
    """Parse `spec.customEndpoints`; ConfigInvalid names the first entry that is wrong."""
    fields = {
        "name": string("[a-z0-9]([-a-z0-9]*[a-z0-9])?", "use lower case letters, digits and '-', such as reports"),
        "endpointType": one_of(ONLY_READERS, ANY),
        "staticMembers": list_of(NAME),
        "excludedMembers": list_of(NAME),
    }
    entry = record(fields, required=("name",), rule=_check_lists)
    found = read_custom_endpoints(shaped(spec, "customEndpoints", CUSTOM, list_of(entry)) or ())
    if len(found) > MAX_CUSTOM:
        raise ConfigInvalid(CUSTOM, f"has {len(found)} entries", f"use {MAX_CUSTOM} at most")
    if len({each.name for each in found}) < len(found):
        raise ConfigInvalid(CUSTOM, "has a name twice", "give each endpoint a name of its own")
    return found


def read_custom_endpoints(entries: Sequence[Raw]) -> tuple[CustomEndpoint, ...]:
    """Convert entries that are already validated, from the spec or the status, into CustomEndpoints."""
    return tuple(
        CustomEndpoint(
            name=entry["name"],
            type=entry.get("endpointType", ONLY_READERS),
            static=tuple(entry.get("staticMembers", ())),
            excluded=tuple(entry.get("excludedMembers", ())),
        )
        for entry in entries
    )


def check_service_names(cluster: str, endpoints: Sequence[CustomEndpoint]) -> None:
    """Raise ConfigInvalid if Kubernetes would refuse the name of a custom endpoint's Service."""
    longest = MAX_SERVICE_NAME - len(custom_service(cluster, ""))
    for each in endpoints:
        if len(each.name) > longest:
            raise ConfigInvalid(CUSTOM, f"the name {each.name!r} is too long", f"use {longest} characters at most")


def _check_lists(entry: Raw) -> str:
    both = "staticMembers" in entry and "excludedMembers" in entry
    return "give either staticMembers or excludedMembers" if both else ""


def _check_network(value: Any, path: str) -> str:
    try:
        return str(ip_network(str(value)))
    except ValueError:
        raise Misshapen(path, f"is {value!r}, which is not a network", "use a form such as 10.0.0.0/8") from None
