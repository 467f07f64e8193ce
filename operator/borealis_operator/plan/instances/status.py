"""Render the status of a DBInstance: the state of its pod, and any errors in its spec.

Condition `Ready` says whether the instance takes connections. Its reason names the user's mistake first, if there is
one, since only the user can correct it.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from borealis_engine.contract.encryption import INACCESSIBLE, KeyState
from borealis_engine.contract.status import InstanceStatus, Role

from borealis_operator.api.fields import section
from borealis_operator.api.pods.resources import has_resources
from borealis_operator.plan.actions import Patch
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions, with_stall
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.copies import REPLAY_RUNNING
from borealis_operator.plan.instances.cut_off import is_cut_off
from borealis_operator.plan.instances.quota import LIMIT, Entitlement, has_generated_form
from borealis_operator.render.objects import rfc3339

AVAILABLE: Final = "available"
WAITING: Final = "waiting"


def render_instance_status(facts: Facts, entitlement: Entitlement, pod: Pod | None) -> Mapping[str, Any]:
    """Return the status of one DBInstance; empty strings where nothing is known."""
    instance = entitlement.instance
    status = pod.instance_status if pod else None
    ready = _ready_condition(entitlement, pod)
    if pod and is_cut_off(pod, facts.instance_pods):
        message = f"{pod.name} cannot reach any storage node, and lacks commits: check its network, or delete the pod"
        ready = condition("Ready", False, "CutOff", message)
    if pod and pod.replay_error:
        message = f"{pod.name} has stopped: {pod.replay_error[:700]}; see condition {REPLAY_RUNNING} of the DBCluster"
        ready = condition("Ready", False, "ReplayStopped", message)
    fresh = [ready, *_reserved_conditions(facts.cluster.name, entitlement)]
    before = instance.status.get("conditions") or ()
    return {
        "status": _summarize_pod(entitlement, pod, status),
        "role": status.role.value if status else "",
        "pod": pod.name if pod else "",
        "zone": pod.zone if pod else "",
        "node": pod.node if pod else "",
        "confinement": status.confinement if status else "",
        **_class_of_pod(facts, entitlement, pod),
        "conditions": with_stall(
            stamp_conditions(fresh, before, generation=instance.generation, now=rfc3339(facts.now))
        ),
    }


def _class_of_pod(facts: Facts, entitlement: Entitlement, pod: Pod | None) -> Mapping[str, str]:
    """Return the `dbInstanceClass` field for a DBInstance's status, or {} to keep the stored value.

    The field changes only once the pod runs with the new class. If the spec names an invalid class, the next pod is
    created with the stored one.
    """
    live = facts.live("Pod", pod.name) if pod else None
    if live is None:
        return {}
    if entitlement.size.resources is not None and has_resources(live, entitlement.size.resources):
        return {"dbInstanceClass": entitlement.size.name}
    return {} if "dbInstanceClass" in entitlement.instance.status else {"dbInstanceClass": ""}


def orphan_instance_steps(raw: Mapping[str, Any], *, now: float) -> Iterator[Patch]:
    """Write into the status of a live DBInstance that its cluster is missing, unless it is there already."""
    meta = section(raw, "metadata")
    status = section(raw, "status")
    cluster = str(section(raw, "spec").get("clusterName"))
    problem = f"spec.clusterName: there is no DBCluster {cluster!r} in namespace {meta['namespace']}"
    fresh = [condition("Ready", False, "ClusterMissing", f"{problem}; create it, or delete this DBInstance")]
    generation = int(meta.get("generation", 1))
    before = status.get("conditions") or ()
    after = {
        "status": WAITING,
        "conditions": stamp_conditions(fresh, before, generation=generation, now=rfc3339(now)),
    }
    if {key: status.get(key) for key in after} != after:
        yield Patch(kind="DBInstance", name=meta["name"], body={"status": after}, status=True)


def _ready_condition(entitlement: Entitlement, pod: Pod | None) -> Condition:
    """Return a DBInstance's Ready condition. An error in its spec takes priority over any other reason."""
    status = pod.instance_status if pod else None
    ready = _serves(status)
    reason, fault = _fault(entitlement)
    if fault:
        return condition("Ready", ready, reason, fault + _consequence(entitlement, pod))
    if pod and status and ready:
        return condition("Ready", True, "Available", f"{pod.name} accepts connections as {status.role.value}")
    if pod and status:
        return condition("Ready", False, "Starting", f"{pod.name}: {status.message or f'is {status.role.value}'}")
    if pod and pod.agent.status is not None:
        return condition("Ready", False, "NotResponding", f"{pod.name} does not answer")
    if pod and pod.unschedulable:
        return condition("Ready", False, "Unschedulable", f"no node of zone {pod.zone} takes {pod.name}")
    return condition("Ready", False, "Starting", f"{pod.name} starts" if pod else "its pod is being created")


def _reserved_conditions(cluster: str, entitlement: Entitlement) -> list[Condition]:
    """Return the NameReserved condition if a user's DBInstance is named like a generated one."""
    name = entitlement.instance.name
    if entitlement.instance.generated or not has_generated_form(cluster, name):
        return []
    message = (
        f"{name} is of the form that the operator generates for {cluster}: it stays yours, spec.readers neither counts "
        "nor removes it, and the operator takes other numbers; choose another name to tell them apart"
    )
    return [condition("NameReserved", True, "GeneratedForm", message)]


def _fault(entitlement: Entitlement) -> tuple[str, str]:
    """Return the condition reason and message for an error in a DBInstance's spec; two empty strings if none."""
    if entitlement.excess:
        return "LimitExceeded", f"there are {LIMIT} instances already, which is the maximum; delete another DBInstance"
    if entitlement.size.fault:
        return "UnknownClass" if entitlement.size.unknown else "ConfigInvalid", str(entitlement.size.fault)
    return ("ConfigInvalid", entitlement.instance.fault) if entitlement.instance.fault else ("", "")


def _consequence(entitlement: Entitlement, pod: Pod | None) -> str:
    """Return a message suffix that states the effect of a spec error on the instance's pod."""
    if pod:
        return f" (until then {pod.name} stays as it is)"
    return "" if entitlement.gets_pod else " (until then there is no pod)"


def _summarize_pod(entitlement: Entitlement, pod: Pod | None, status: InstanceStatus | None) -> str:
    if status is None:
        if pod is None:
            return "creating" if entitlement.gets_pod else WAITING
        return "creating" if pod.agent.status is None else "not-responding"
    if _serves(status):
        return AVAILABLE
    if status.key and status.key.state is KeyState.REFUSED:
        return INACCESSIBLE
    return "failing-over" if status.role is Role.PROMOTING else "creating"


def _serves(status: InstanceStatus | None) -> bool:
    return status is not None and status.ready and status.role in (Role.WRITER, Role.READER)
