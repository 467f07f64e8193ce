"""Parse a container's CPU and memory settings, and the pod annotation that records them.

The annotation holds the user's request, regardless of what a LimitRange or a newer operator adds.
"""

import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from borealis_engine.contract.quantities import parse_quantity

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, quantity, section, subsection
from borealis_operator.api.names import GROUP
from borealis_operator.api.pods.containers import own_container

ANNOTATION_RESOURCES: Final = f"{GROUP}/resources"
DEFAULT_CPU: Final = "100m"  # always requested: autoscaling measures load as a share of the request
_NOTE: Final = re.compile(r"cpu ({0}), memory (?:any|({0}))(?:, cpu limit ({0}))?".format(r"[0-9]+(?:\.[0-9]+)?"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Resources:
    """CPU and memory of one container, as Kubernetes quantities. An empty string means unset."""

    cpu: str = ""
    memory: str = ""  # request and limit
    cpu_limit: str = ""
    # Used when `memory` is unset. Users cannot set it, so a change does not replace a running pod
    memory_limit: str = ""


def parse_resources(spec: Raw, component: str, *, default_cpu: str = DEFAULT_CPU) -> Resources:
    """Parse `resources` in the section `component` of a DBCluster's spec; ConfigInvalid names a wrong field."""
    given = subsection(spec, component, "resources")
    field = f"spec.{component}.resources"
    asked = Resources(
        cpu=quantity(given, "cpu", f"{field}.cpu"),
        memory=quantity(given, "memory", f"{field}.memory"),
        cpu_limit=quantity(given, "cpuLimit", f"{field}.cpuLimit"),
    )
    reserved = asked.cpu or default_cpu
    if asked.cpu_limit and parse_quantity(asked.cpu_limit) < parse_quantity(reserved):
        raise ConfigInvalid(f"{field}.cpuLimit", f"is below the {reserved} that are reserved", "raise it, or lower cpu")
    return asked


def describe_resources(asked: Resources) -> str:
    """Serialize CPU and memory settings for the pod annotation that records them. Quantities are normalized."""
    memory = _plain(asked.memory) if asked.memory else "any"
    limit = f", cpu limit {_plain(asked.cpu_limit)}" if asked.cpu_limit else ""
    return f"cpu {_plain(asked.cpu or DEFAULT_CPU)}, memory {memory}{limit}"


def read_resources(pod: Raw) -> Resources:
    """Return the resources that a live pod was made with.

    A pod of an older operator has no annotation, so its container's requests are used instead.
    """
    if noted := _NOTE.fullmatch(section(pod, "metadata", "annotations").get(ANNOTATION_RESOURCES, "")):
        return Resources(cpu=noted[1], memory=noted[2] or "", cpu_limit=noted[3] or "")
    requests = section(own_container(pod), "resources", "requests")
    return Resources(cpu=str(requests.get("cpu", "")), memory=str(requests.get("memory", "")))


def has_resources(pod: Raw, asked: Resources) -> bool:
    """Whether a live pod was made with the resources `asked`."""
    return describe_resources(read_resources(pod)) == describe_resources(asked)


def _plain(amount: str) -> str:
    """Return a quantity in its base unit, without trailing zeros or exponent."""
    return f"{parse_quantity(amount).normalize() + Decimal(0):f}"
