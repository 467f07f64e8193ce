"""Keep the requests of a serverless cluster's instances at their capacity, and say if Kubernetes does not allow that.

Only requests change. The limit of memory stays at the highest capacity, since lowering it could kill the server.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from borealis_engine.contract.quantities import parse_quantity
from borealis_engine.contract.serverless import UNIT_BYTES, PauseState

from borealis_operator.api.fields import section
from borealis_operator.api.pods.containers import own_container
from borealis_operator.api.pods.memory import NEEDS
from borealis_operator.api.pods.serverless import ANNOTATION_REFUSED, render_requests
from borealis_operator.plan.actions import Resize
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.serverless.activity import read_serverless

RESIZING: Final = "CapacityFollowsLoad"
PAUSED_CPU: Final = "20m"
AGENT_MEMORY: Final = "128Mi"  # of an instance without a server


def resize_steps(facts: Facts) -> Iterator[Resize]:
    """Resize each instance whose requests differ from those that it should have. Nothing waits for the result."""
    for pod in facts.instance_pods:
        if wanted := _find_change(facts, pod):
            yield Resize(pod=pod.name, requests=wanted, refused=_read_refusal(facts, pod))


def resize_conditions(facts: Facts) -> Iterator[Condition]:
    """Say whether the instances of a serverless cluster have the capacity that their load calls for."""
    if facts.cluster.spec.serverless is None:
        return
    for pod in facts.instance_pods:
        conditions = section(facts.live("Pod", pod.name) or {}, "status").get("conditions") or ()
        if _find_change(facts, pod) and (refusal := _read_refusal(facts, pod)):
            remedy = "that needs Kubernetes 1.33 or later, and room in the namespace's quota"
            yield condition(RESIZING, False, "ResizeRefused", f"{pod.name} cannot be resized ({refusal}); {remedy}")
            return
        if pending := next((each for each in conditions if each["type"] == "PodResizePending"), None):
            message = f"node {pod.node} has no room for {pod.name} to grow ({pending.get('message', '')})"
            yield condition(RESIZING, False, "NoRoom", f"{message}; make room there, or run `borealis failover`")
            return
    yield condition(RESIZING, True, "Resizing", "the requests of the instances follow their load")


def render_capacity(facts: Facts) -> float | None:
    """Return `status.capacity`: what the writer's pod requests now."""
    told = read_serverless(facts.writer) if facts.writer else None
    if facts.writer is None or told is None or not told.capacity:
        return None
    return float(parse_quantity(_read_requests(facts, facts.writer).get("memory", "0")) / UNIT_BYTES)


def _find_change(facts: Facts, pod: Pod) -> Mapping[str, str]:
    told = read_serverless(pod)
    if told is None or not told.capacity or pod.terminating:
        return {}
    wanted = render_requests(told.capacity)
    if told.state in (PauseState.PAUSED, PauseState.DEEP):
        memory = AGENT_MEMORY if told.state is PauseState.DEEP else NEEDS[facts.cluster.spec.engine].request
        wanted = {"cpu": PAUSED_CPU, "memory": memory}
    live = _read_requests(facts, pod)
    return wanted if any(parse_quantity(live.get(key, "0")) != parse_quantity(wanted[key]) for key in wanted) else {}


def _read_requests(facts: Facts, pod: Pod) -> Mapping[str, str]:
    return section(own_container(facts.live("Pod", pod.name) or {}), "resources", "requests")


def _read_refusal(facts: Facts, pod: Pod) -> str:
    return str(section(facts.live("Pod", pod.name) or {}, "metadata", "annotations").get(ANNOTATION_REFUSED, ""))
