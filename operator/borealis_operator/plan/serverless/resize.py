"""Resize a serverless cluster's instance pods to match their load, and report if Kubernetes prevents it.

Only the pods' resource requests change. The memory limit stays at the cluster's maximum capacity, since lowering it
could kill the server.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from borealis_engine.contract.quantities import parse_quantity
from borealis_engine.contract.serverless import UNIT_BYTES, PauseState

from borealis_operator.api.fields import Raw, section
from borealis_operator.api.pods.memory import NEEDS
from borealis_operator.api.pods.serverless import ANNOTATION_CEILING, ANNOTATION_REFUSED, render_requests
from borealis_operator.plan.actions import Patch, Resize
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.serverless.activity import read_serverless
from borealis_operator.plan.serverless.ceiling import (
    decide_ceiling,
    find_pending_resize,
    fit_requests,
    list_lacking,
    read_ceiling,
    read_granted,
    read_requests,
)

RESIZING: Final = "CapacityFollowsLoad"
PAUSED_CPU: Final = "20m"
AGENT_MEMORY: Final = "128Mi"  # of an instance without a server
TOO_LARGE: Final = "enough allocatable resources"  # in a refusal by the admission plugin PodResizeValidator


def resize_steps(facts: Facts) -> Iterator[Patch | Resize]:
    """Resize each instance whose requests differ from those that it should have. Nothing waits for the result."""
    for pod, live, wanted in _list_wanted(facts):
        if (ceiling := decide_ceiling(live, wanted, now=facts.now)) != read_ceiling(live):
            body = {"metadata": {"annotations": {ANNOTATION_CEILING: ceiling and ceiling.render()}}}
            yield Patch(kind="Pod", name=pod.name, body=body, optional=True)
        if _is_change(live, fitted := _fit(facts, pod, live, wanted)):
            yield Resize(pod=pod.name, requests=fitted, refused=_read_refusal(live))


def resize_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield the CapacityFollowsLoad condition: whether each serverless instance got the capacity that it needs."""
    if facts.cluster.spec.serverless is None:
        return
    for pod, live, wanted in _list_wanted(facts):
        fitted = _fit(facts, pod, live, wanted)
        refusal = _read_refusal(live) if _is_change(live, fitted) else ""
        if refusal and TOO_LARGE not in refusal:
            remedy = "that needs Kubernetes 1.33 or later, and headroom in the namespace's quota"
            yield condition(RESIZING, False, "ResizeRefused", f"{pod.name} cannot be resized ({refusal}); {remedy}")
            return
        granted = read_granted(live)
        lacking = list_lacking(granted, wanted)
        if lacking and (refusal or fitted != wanted or read_ceiling(live) or find_pending_resize(live)):
            amounts = ", ".join(f"{name}: {granted.get(name, 0)} of {wanted[name]}" for name in lacking)
            remedy = "free capacity there, run `borealis failover`, or lower spec.serverless.maxCapacity"
            message = f"node {pod.node} lacks the capacity for {pod.name} to grow ({amounts}); {remedy}"
            yield condition(RESIZING, False, "NoRoom", message)
            return
    yield condition(RESIZING, True, "Resizing", "the requests of the instances follow their load")


def render_capacity(facts: Facts) -> float | None:
    """Return `status.capacity`: the memory granted to the writer's pod, in capacity units of 2 GiB."""
    serverless = read_serverless(facts.writer) if facts.writer else None
    if facts.writer is None or serverless is None or not serverless.capacity:
        return None
    granted = read_granted(facts.live("Pod", facts.writer.name) or {})
    return float(parse_quantity(granted.get("memory", "0")) / UNIT_BYTES)


def _list_wanted(facts: Facts) -> Iterator[tuple[Pod, Raw, Mapping[str, str]]]:
    """Yield each serverless instance with its live Pod and the resource requests that its load requires."""
    for pod in facts.instance_pods:
        serverless = read_serverless(pod)
        if serverless is None or not serverless.capacity or pod.terminating:
            continue
        wanted = render_requests(serverless.capacity)
        if serverless.state in (PauseState.PAUSED, PauseState.DEEP):
            memory = AGENT_MEMORY if serverless.state is PauseState.DEEP else NEEDS[facts.cluster.spec.engine].request
            wanted = {"cpu": PAUSED_CPU, "memory": memory}
        yield pod, facts.live("Pod", pod.name) or {}, wanted


def _fit(facts: Facts, pod: Pod, live: Raw, wanted: Mapping[str, str]) -> Mapping[str, str]:
    node = next((each for each in facts.nodes if each.name == pod.node), None)
    return fit_requests(live, wanted, node.allocatable if node else {}, now=facts.now)


def _is_change(live: Raw, requests: Mapping[str, str]) -> bool:
    asked = read_requests(live)
    return any(parse_quantity(asked.get(name, "0")) != parse_quantity(requests[name]) for name in requests)


def _read_refusal(live: Raw) -> str:
    return str(section(live, "metadata", "annotations").get(ANNOTATION_REFUSED, ""))
