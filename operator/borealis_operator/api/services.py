"""Parse the fields of the endpoints: `spec.services`, `spec.customEndpoints` and `spec.maxReaderLag`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, duration, subsection
from borealis_operator.api.names import MAX_SERVICE_NAME, custom_service
from borealis_operator.api.shapes import NAME, USER_ANNOTATIONS, list_of, one_of, record, shaped, string

FIELD: Final = "spec.services"
TYPES: Final = ("ClusterIP", "NodePort", "LoadBalancer")
CUSTOM: Final = "spec.customEndpoints"
MAX_CUSTOM: Final = 5  # as in Aurora
ONLY_READERS, ANY = "READER", "ANY"  # the types of custom endpoints, as RDS spells them
MAX_LAG: Final = "spec.maxReaderLag"


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """What the user asks of one Service."""

    type: str = TYPES[0]
    annotations: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class CustomEndpoint:
    """An endpoint that leads to some instances. At most one of its lists has names, which are those of DBInstances."""

    name: str
    type: str = ONLY_READERS
    static: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()

    def admits(self, instance: str) -> bool:
        """Whether its lists let a DBInstance be a member."""
        return instance in self.static if self.static else instance not in self.excluded

    def to_spec(self) -> dict[str, str | list[str]]:
        """Return its entry in the spec, without empty lists."""
        lists = {"staticMembers": self.static, "excludedMembers": self.excluded}
        return {"name": self.name, "endpointType": self.type} | {key: list(v) for key, v in lists.items() if v}


def parse_service(spec: Raw, role: str) -> Service:
    """Parse the Service of the endpoint `writer` or `reader`; ConfigInvalid names a wrong field."""
    given = subsection(spec, "services", role)
    return Service(
        type=shaped(given, "type", f"{FIELD}.{role}.type", one_of(*TYPES)) or TYPES[0],
        annotations=shaped(given, "annotations", f"{FIELD}.{role}.annotations", USER_ANNOTATIONS) or {},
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
    """Return the endpoints of entries that are known to be right: checked ones of the spec, or those of the status."""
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
