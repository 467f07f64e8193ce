"""Autoscaling of readers: a HorizontalPodAutoscaler exists as long as `spec.readerAutoscaling` does.

The autoscaler moves `spec.readers`, and the operator follows within the bounds. A problem of the autoscaler is reported
on the DBCluster, where the user asked for it.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from borealis_operator.api.autoscaling import FIELD, Autoscaling
from borealis_operator.api.fields import Manifest, section
from borealis_operator.plan.actions import Action, Delete
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.ensure import ensure_object
from borealis_operator.plan.facts import Facts
from borealis_operator.render.autoscaling import AUTOSCALER, CONNECTIONS, autoscaler_name, render_autoscaler

ACTIVE: Final = "AutoscalingActive"
REMEDIES: Final[Mapping[str, str]] = {
    "FailedGetResourceMetric": "install metrics-server if there is none, and see that this works: kubectl top pods",
    "FailedGetPodsMetric": (
        f"{FIELD}.targetConnections needs Prometheus, and an adapter such as prometheus-adapter that serves the pods' "
        f"{CONNECTIONS} at custom.metrics.k8s.io; install them, or leave the field out"
    ),
}


def autoscaler_steps(facts: Facts, *, idle: bool = False) -> Iterator[Action]:
    """Create, update or delete the HorizontalPodAutoscaler. It is left unchanged while its spec section is invalid.

    A cluster whose instances are not meant to run (`idle`) has none.
    """
    cluster = facts.cluster
    scaling = None if idle else facts.cluster.spec.autoscaling
    live = facts.live(AUTOSCALER, autoscaler_name(cluster.name))
    if any(fault.field.startswith(FIELD) for fault in facts.faults):
        return
    if scaling:
        yield from ensure_object(facts, render_autoscaler(cluster, scaling))
    elif live:
        yield Delete(kind=AUTOSCALER, name=live["metadata"]["name"], uid=live["metadata"]["uid"])


def autoscaling_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield the AutoscalingActive condition with the autoscaler's own error, if autoscaling is enabled."""
    if scaling := facts.cluster.spec.autoscaling:
        name = autoscaler_name(facts.cluster.name)
        yield _judge_autoscaler(name, facts.live(AUTOSCALER, name), scaling)


def _judge_autoscaler(name: str, live: Manifest | None, scaling: Autoscaling) -> Condition:
    if live is None:
        return condition(ACTIVE, False, "Creating", f"HorizontalPodAutoscaler {name} is being created")
    found = {c.get("type"): c for c in section(live, "status").get("conditions") or ()}
    if not found:
        return condition(ACTIVE, False, "Waiting", f"HorizontalPodAutoscaler {name} has not been processed yet")
    for kind in ("AbleToScale", "ScalingActive"):
        if found.get(kind, {}).get("status") == "False":
            return condition(ACTIVE, False, *_describe_problem(found[kind]))
    read = [metric.get("type") for metric in section(live, "status").get("currentMetrics") or ()]
    if scaling.target_connections and "Pods" not in read:  # the autoscaler reports itself active even if only CPU works
        message = f"HorizontalPodAutoscaler {name} reads no connections; {REMEDIES['FailedGetPodsMetric']}"
        return condition(ACTIVE, False, "FailedGetPodsMetric", message)
    limited = found.get("ScalingLimited", {})
    if limited.get("status") == "True" and limited.get("reason") == "TooManyReplicas":
        message = f"the load requires more than {scaling.max_readers} readers; raise {FIELD}.maxReaders to allow them"
        return condition(ACTIVE, True, "TooManyReaders", message)
    bounds = f"{scaling.min_readers} to {scaling.max_readers} readers"
    aim = f"targeting {scaling.target_cpu} % of the requested CPU"
    also = f", and {scaling.target_connections} connections each" if scaling.target_connections else ""
    return condition(ACTIVE, True, "Active", f"{bounds}, {aim}{also}")


def _describe_problem(found: Mapping[str, Any]) -> tuple[str, str]:
    """Return the reason and message of a HorizontalPodAutoscaler's condition, with a remedy added if one is known."""
    reason = str(found.get("reason") or "Unknown")
    message = str(found.get("message") or "no details")
    remedy = REMEDIES.get(reason, "")
    return reason, f"{message}; {remedy}" if remedy else message
