"""Remove a cluster: instances first, then storage, then the rest by owner references.

The DBCluster itself is removed only after its last pod and PVC. A pod disappears only when its kubelet confirms the
termination, so a condition reports any object that takes unusually long.

Invariant: a pod or claim is deleted only if the DBCluster owns it. Its labels may be those of an earlier cluster.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.operations import Operation
from borealis_engine.contract.volume import MEMBERS

from borealis_operator.api.fields import Manifest, section, timestamp
from borealis_operator.api.labels import find_foreign_disks
from borealis_operator.api.names import GATEWAY, INSTANCE, LABEL_COMPONENT, MATERIALIZER, PROXY, UPGRADER
from borealis_operator.plan.actions import Action, Announce, Delete, Patch
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.lifecycle.deletion import REMOVING, removal_begun
from borealis_operator.render.objects import rfc3339

NODE_TIMEOUT_S: Final = 5.0  # time after deletion at which a pod on a NotReady node is reported
LATE_S: Final = 10.0  # time after the grace period at which any other pod or PVC is reported


def keeps_dependents(live: Manifest, objects: Mapping[tuple[str, str], Manifest]) -> bool:
    """Return whether a deleted DBCluster's pods and PVCs must stay, as after `kubectl delete --cascade=orphan`.

    The caller must read the DBCluster (`live`) before `objects`. The garbage collector first removes the owner
    references and then its `orphan` finalizer, so in this order at least one of the two signs is seen.
    """
    metadata = live["metadata"]
    if not metadata.get("deletionTimestamp"):  # a successor of the deleted DBCluster
        return True
    return "orphan" in (metadata.get("finalizers") or ()) or bool(find_foreign_disks(objects, metadata["uid"]))


def render_removal_status(live: Manifest, *, now: float) -> dict[str, object]:
    """Return the DBCluster status to write before its pods and PVCs are deleted.

    No regular reconcile pass follows, so any field that is not updated here keeps its old value.
    """
    status = section(live, "status")
    message = "the cluster's pods and disks are being deleted"
    before = status.get("conditions") or ()
    generation = int(live["metadata"].get("generation", 1))
    ended = [condition(kind, False, "Deleting", message) for kind in ("Ready", "WriterAvailable")]
    kept = [c for c in before if c["type"] == "Reconciled"]
    conditions = [*stamp_conditions(ended, before, generation=generation, now=rfc3339(now)), *kept]
    since = live["metadata"]["deletionTimestamp"]
    operation = {"kind": Operation.DELETE.value, "step": REMOVING, "since": since, "waiting": []}
    # The operation is written once, since an older CRD drops it
    first = {} if removal_begun(read_status(live)) else {"operation": operation}
    return {
        **first,
        "status": Phase.DELETING,
        "clones": None,
        "snapshots": None,
        "writer": "",
        "readers": 0,
        "storage": f"0/{str(status.get('storage', '')).partition('/')[2] or MEMBERS}",
        "conditions": conditions,
    }


def plan_removal(objects: Mapping[tuple[str, str], Manifest], instances: Sequence[Manifest]) -> list[Delete] | None:
    """Return the next deletions; [] while waiting, and None once all pods, PVCs and DBInstances are gone."""
    pods = [o for (kind, _), o in objects.items() if kind == "Pod"]
    claims = [o for (kind, _), o in objects.items() if kind == "PersistentVolumeClaim"]
    if not pods and not claims and not instances:
        return None
    due = _deletions("DBInstance", instances)
    users = (INSTANCE, MATERIALIZER, UPGRADER, GATEWAY, PROXY)
    running = [p for p in pods if (p["metadata"].get("labels") or {}).get(LABEL_COMPONENT) in users]
    if running:
        return due + _deletions("Pod", running)
    return due + _deletions("Pod", pods) + _deletions("PersistentVolumeClaim", claims)


def removal_condition(
    objects: Mapping[tuple[str, str], Manifest], *, ready_nodes: Collection[str], now: float
) -> Condition | None:
    """Return Reconciled=False if a pod or PVC of a deleted cluster takes unusually long to disappear; else None."""
    late = sorted(_late_pods(objects, ready_nodes, now)) or sorted(_late_claims(objects, now))
    if not late:
        return None
    reason, message = late[0]
    also = f" (and {len(late) - 1} more)" if len(late) > 1 else ""
    return condition("Reconciled", False, reason, message + also)


def report_removal(
    live: Manifest, objects: Mapping[tuple[str, str], Manifest], *, ready_nodes: Collection[str], now: float
) -> Iterator[Action]:
    """Report a pod or PVC that delays a cluster's deletion, in a condition of the DBCluster and in one Event."""
    late = removal_condition(objects, ready_nodes=ready_nodes, now=now)
    before = section(live, "status").get("conditions") or []
    if late is None or any({k: c.get(k) for k in late} == late for c in before):
        return
    fresh = stamp_conditions([late], before, generation=int(live["metadata"].get("generation", 1)), now=rfc3339(now))
    body = {"status": {"conditions": [c for c in before if c["type"] != late["type"]] + fresh}}
    yield Patch(kind="DBCluster", name=live["metadata"]["name"], body=body, status=True)
    yield Announce(reason=late["reason"], message=late["message"], warning=True)


def _late_pods(
    objects: Mapping[tuple[str, str], Manifest], ready_nodes: Collection[str], now: float
) -> Iterator[tuple[str, str]]:
    for (kind, name), pod in objects.items():
        end = timestamp(pod["metadata"].get("deletionTimestamp"))
        if kind != "Pod" or not end:
            continue
        node = section(pod, "spec").get("nodeName") or ""
        space = pod["metadata"].get("namespace", "")
        asked = end - float(pod["metadata"].get("deletionGracePeriodSeconds") or 0)
        if node and node not in ready_nodes and now - asked >= NODE_TIMEOUT_S:
            yield (
                "WaitingForNode",
                f"the deletion waits for pod {name}: its Kubernetes node {node} is not ready and cannot confirm "
                "that it has terminated; bring the node back, or once it is permanently powered off: kubectl "
                f"delete node {node}",
            )
        elif now - end >= LATE_S:
            command = f"kubectl -n {space} describe pod {name}"
            yield "WaitingForPod", f"the deletion waits for pod {name} on node {node or '(none)'}; read why: {command}"


def _late_claims(objects: Mapping[tuple[str, str], Manifest], now: float) -> Iterator[tuple[str, str]]:
    for (kind, name), claim in objects.items():
        end = timestamp(claim["metadata"].get("deletionTimestamp"))
        if kind == "PersistentVolumeClaim" and end and now - end >= LATE_S:
            command = f"kubectl -n {claim['metadata'].get('namespace', '')} describe pvc {name}"
            yield "WaitingForClaim", f"the deletion waits for claim {name}; read why: {command}"


def _deletions(kind: str, objects: Sequence[Manifest]) -> list[Delete]:
    """Delete each object that is not being deleted yet."""
    return [
        Delete(kind=kind, name=o["metadata"]["name"], uid=o["metadata"]["uid"])
        for o in objects
        if not o["metadata"].get("deletionTimestamp")
    ]
