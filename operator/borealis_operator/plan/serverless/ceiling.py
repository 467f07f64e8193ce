"""Find the largest resource requests that an instance's Kubernetes node can grant.

The kubelet grants a resize completely or not at all, and a pending resize keeps other pods off the node. The operator
cannot see the node's other pods, so it halves a pending increase until it is granted, and requests the rest later.
"""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from decimal import Decimal
from typing import Final

from borealis_engine.contract.quantities import parse_quantity
from borealis_engine.contract.serverless import STEP

from borealis_operator.api.fields import Raw, section
from borealis_operator.api.pods.containers import own_container
from borealis_operator.api.pods.serverless import ANNOTATION_CEILING, render_requests

RETRY_S: Final = 300.0  # how long a ceiling applies
ANSWER_S: Final = 5.0  # for a kubelet before 1.34, whose condition does not say which resize it refers to
STEPS: Final = {name: parse_quantity(amount) for name, amount in render_requests(STEP).items()}


@dataclass(frozen=True, slots=True, kw_only=True)
class ResizeCeiling:
    """A temporary upper limit on a pod's requests, for the resources that its node could not grant."""

    requests: Mapping[str, str]
    since: float  # in seconds since 1970

    def render(self) -> str:
        """Serialize this limit on the pod's resource requests, for the pod annotation that stores it."""
        return json.dumps(asdict(self))


def read_ceiling(pod: Raw) -> ResizeCeiling | None:
    """Read the temporary cap on a pod's requests from its annotation, even if expired; None if absent or malformed."""
    try:
        recorded = json.loads(section(pod, "metadata", "annotations")[ANNOTATION_CEILING])
        requests = {
            name: str(amount) for name, amount in dict(recorded["requests"]).items() if parse_quantity(str(amount))
        }
        return ResizeCeiling(requests=requests, since=float(recorded["since"]))
    except KeyError, TypeError, ValueError:
        return None


def read_requests(pod: Raw) -> Mapping[str, str]:
    """Return the requests in the spec of a live pod."""
    return section(own_container(pod), "resources", "requests")


def read_granted(pod: Raw) -> Mapping[str, str]:
    """Return the requests that the kubelet has granted, or those of the spec if it reports none."""
    statuses = section(pod, "status").get("containerStatuses") or ()
    own: Raw = next((each for each in statuses if each.get("name") == own_container(pod).get("name")), {})
    return {**read_requests(pod), **section(own, "resources", "requests"), **section(own, "allocatedResources")}


def find_pending_resize(pod: Raw) -> Raw:
    """Return the condition by which the kubelet defers or rejects a resize; empty if there is none."""
    return next(
        (each for each in section(pod, "status").get("conditions") or () if each["type"] == "PodResizePending"), {}
    )


def list_lacking(has: Mapping[str, str], wanted: Mapping[str, str]) -> list[str]:
    """Return the names of the resources (CPU, memory) whose quantity is lower in `has` than in `wanted`."""
    return [name for name in STEPS if parse_quantity(has.get(name, "0")) < parse_quantity(wanted.get(name, "0"))]


def decide_ceiling(pod: Raw, wanted: Mapping[str, str], *, now: float) -> ResizeCeiling | None:
    """Return a temporary cap on a pod's CPU and memory requests after an in-place resize was not granted, or None.

    The cap is halfway between what the kubelet has granted and what was requested. An expired cap is kept while the pod
    has less than `wanted`, because it records why the resize was not granted.
    """
    known = read_ceiling(pod)
    asked = read_requests(pod)
    granted = read_granted(pod)
    pending = find_pending_resize(pod)
    if "observedGeneration" in pending:
        is_current = pending["observedGeneration"] == pod["metadata"].get("generation")
    else:
        is_current = known is None or now - known.since >= ANSWER_S
    lacking = list_lacking(granted, asked)
    if not (pending and is_current and lacking):
        return known if list_lacking(granted, wanted) else None
    requests = dict(_find_in_force(known, now))
    for name in [each for each in lacking if each in pending.get("message", "")] or lacking:
        has = granted.get(name, "0")
        requests[name] = _round_down(name, (parse_quantity(has) + parse_quantity(asked[name])) / 2, least=has)
    return ResizeCeiling(requests=requests, since=now)


def fit_requests(pod: Raw, wanted: Mapping[str, str], allocatable: Mapping[str, str], *, now: float) -> dict[str, str]:
    """Return the `wanted` CPU and memory requests of a pod, reduced to what its Kubernetes node may grant.

    The limits are the node's allocatable resources less the pod's sidecars, and any temporary cap that was set after
    the kubelet did not grant a resize.
    """
    ceiling = _find_in_force(decide_ceiling(pod, wanted, now=now), now)
    spec = section(pod, "spec")
    sidecars = [each for each in spec.get("containers") or () if each != own_container(pod)]
    sidecars += [each for each in spec.get("initContainers") or () if each.get("restartPolicy")]
    fitted = {}
    for name, amount in wanted.items():
        bounds = [amount, ceiling.get(name, amount)]
        if name in allocatable:
            taken = sum(parse_quantity(section(each, "resources", "requests").get(name, "0")) for each in sidecars)
            free = parse_quantity(allocatable[name]) - taken
            bounds.append(_round_down(name, free, least=read_granted(pod).get(name, "0")))
        fitted[name] = min(bounds, key=parse_quantity)
    return fitted


def _find_in_force(ceiling: ResizeCeiling | None, now: float) -> Mapping[str, str]:
    return ceiling.requests if ceiling and now - ceiling.since < RETRY_S else {}


def _round_down(name: str, amount: Decimal, *, least: str) -> str:
    steps = max(int(amount // STEPS[name]), 0)
    return max(least, render_requests(steps * STEP)[name], key=parse_quantity)
