"""Report why a cluster's pods are not running, with the scheduler's or kubelet's message and a remedy.

The reasons are only in the statuses of the live Pods and PVCs, so this module reads the raw objects. It ignores new
pods, since nearly every pod is pending for a moment.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from borealis_operator.api.fields import Manifest, section, timestamp
from borealis_operator.api.names import ANNOTATION_NODE, LABEL_COMPONENT, MATERIALIZER, PROXY, STORAGE
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.architecture import describe_mismatch
from borealis_operator.plan.storage.zones import describe_misplacement

YOUNG_S: Final = 10.0
STARTING_S: Final = 120.0  # the status of a pod does not tell a slow image pull from a volume that fails to mount
PROVISIONING_S: Final = 120.0  # a cloud may need a minute to create a disk
PROVISIONER: Final = "volume.kubernetes.io/storage-provisioner"  # on a claim whose class exists, by Kubernetes
CRASHES: Final = 3  # restarts after which CrashLoopBackOff is reported
SHORT_BACK_OFF: Final = "back-off 10s "  # the kubelet's first back-off, which also follows an agent's deliberate exit
PULL: Final = ("ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull", "ImageInspectError")
USUAL: Final = ("ContainerCreating", "PodInitializing", "")
OF_CLAIMS: Final = re.compile(r"persistent ?volume|storage ?class", re.IGNORECASE)  # what the scheduler says of them
UNBOUND: Final = "unbound immediate PersistentVolumeClaims"
OF_CONTAINERS: Final = ("ImagePullFailed", "CrashLooping", "NotStarting")
REASONS: Final = (*OF_CONTAINERS, "ClaimPending", "Unschedulable")  # worst first


@dataclass(frozen=True, slots=True, kw_only=True)
class PodProblem:
    """Why one pod does not run."""

    pod: str
    reason: str  # one of `REASONS`
    cause: str
    remedy: str


def pods_condition(facts: Facts) -> Condition:
    """Return the PodsRunning condition: whether all pods are running, and if not, why.

    A previously reported problem is kept while it may recur: while some pod has only just been created, or has not
    become ready again.
    """
    pods = [p for (kind, _), p in facts.objects.items() if kind == "Pod" and not p["metadata"].get("deletionTimestamp")]
    problems = [found for p in pods if (found := find_pod_problem(p, facts))]
    if problems:
        return _report_worst(problems)
    before = facts.cluster.status.condition("PodsRunning")
    if before.is_false and any(_may_relapse(p, facts.now) for p in pods):
        return condition("PodsRunning", False, before.reason, before.message)
    return condition("PodsRunning", True, "AllRunning", "no pod of the cluster is blocked from starting")


def find_pod_problem(pod: Manifest, facts: Facts) -> PodProblem | None:
    """Return why a pod does not run; None if it runs, or is too young to tell."""
    if _age(pod, facts.now) < YOUNG_S:
        return None
    held = _scheduling(pod, facts) if not section(pod, "spec").get("nodeName") else None
    return held or next(_containers(pod, facts), None)


def _scheduling(pod: Manifest, facts: Facts) -> PodProblem | None:
    """Return why a pod is not scheduled: an unbound PVC, or no Kubernetes node with capacity. Otherwise None."""
    conditions = section(pod, "status").get("conditions") or ()
    scheduled: Mapping[str, Any] = next((c for c in conditions if c.get("type") == "PodScheduled"), {})
    message = str(scheduled.get("message") or "") if scheduled.get("status") == "False" else ""
    claims = [c for name in _claims(pod) if (c := facts.live("PersistentVolumeClaim", name))]
    waiting = next((c for c in claims if section(c, "status").get("phase") not in ("Bound", "Lost")), None)
    is_recent = _age(pod, facts.now) < PROVISIONING_S
    if waiting and _holds_up(waiting, message):
        return None if is_recent and _is_provisioning(waiting) else _claim_problem(pod, waiting, message)
    if scheduled.get("reason") != "Unschedulable":
        return None
    if is_recent and claims and not waiting and UNBOUND in message:  # the scheduler has not tried again yet
        return None
    component = section(pod, "metadata", "labels").get(LABEL_COMPONENT)
    storage = component == STORAGE
    size = (
        f"spec.{component}.resources"
        if component in (STORAGE, PROXY, MATERIALIZER)
        else "spec.instance.resources or dbInstanceClass"
    )
    part = "spec.storage" if storage else "spec.instance"
    remedy = (describe_misplacement(facts, _name(pod)) if storage else describe_mismatch(facts)) or (
        f"add a Kubernetes node to its zone, free capacity there, set tolerations, nodeSelector or affinity in "
        f"{part}, or ask for less by {size}"
    )
    cause = f"no Kubernetes node takes it ({message or 'the scheduler gives no reason'})"
    return PodProblem(pod=_name(pod), reason="Unschedulable", cause=cause, remedy=remedy)


def _holds_up(claim: Manifest, message: str) -> bool:
    """Return whether the unbound PVC is what blocks the pod. Many StorageClasses bind only after scheduling."""
    chosen = ANNOTATION_NODE in (claim["metadata"].get("annotations") or {})
    return chosen or not _class(claim) or bool(OF_CLAIMS.search(message))


def _is_provisioning(claim: Manifest) -> bool:
    """Return whether Kubernetes has handed the claim to a provisioner."""
    return not {ANNOTATION_NODE, PROVISIONER}.isdisjoint(claim["metadata"].get("annotations") or {})


def _claim_problem(pod: Manifest, claim: Manifest, message: str) -> PodProblem:
    name = claim["metadata"]["name"]
    given = _class(claim)
    namespace = claim["metadata"].get("namespace", "")
    if given:
        command = f"kubectl -n {namespace} describe pvc {name}"
        cause = f"claim {name} of StorageClass {given!r} is not bound" + (f" ({message})" if message else "")
        remedy = (
            f"see that the class exists and that its provisioner works: kubectl get storageclass; {command}; or "
            "recreate the DBCluster with another spec.storage.className"
        )
    else:
        cause = f"claim {name} is not bound: spec.storage.className is empty and there is no default StorageClass"
        remedy = (
            "mark a class as the default one (annotation storageclass.kubernetes.io/is-default-class=true), or "
            "recreate the DBCluster with spec.storage.className"
        )
    return PodProblem(pod=_name(pod), reason="ClaimPending", cause=cause, remedy=remedy)


def _containers(pod: Manifest, facts: Facts) -> Iterator[PodProblem]:
    name = _name(pod)
    namespace = pod["metadata"].get("namespace", "")
    for container in section(pod, "status").get("containerStatuses") or ():
        waiting = section(container, "state", "waiting")
        reason = str(waiting.get("reason") or "")
        message = str(waiting.get("message") or "")
        if reason in PULL:
            cause = f"image {_image(pod, container)!r} cannot be pulled ({reason}: {message or 'no details'})"
            remedy = "correct engine.images of the chart, or set imagePullSecrets in spec.instance and spec.storage"
            if reason == "ErrImageNeverPull":
                remedy = "load it onto the nodes, or push it, and set registry or engine.images of the chart"
            yield PodProblem(pod=name, reason="ImagePullFailed", cause=cause, remedy=remedy)
        elif _loops(container, reason, message):
            code = section(container, "lastState", "terminated").get("exitCode", "unknown")
            cause = f"its container has exited {container['restartCount']} times, last with exit code {code}"
            remedy = f"read why: kubectl -n {namespace} logs {name} --previous"
            yield PodProblem(pod=name, reason="CrashLooping", cause=cause, remedy=remedy)
        elif _stuck(pod, container, reason, facts.now):
            cause = (
                f"its container has not started yet ({reason or 'waiting'}: "
                f"{message or 'the image may still be downloading, or a volume may not be mounted'})"
            )
            remedy = f"see its events: kubectl -n {namespace} describe pod {name}"
            yield PodProblem(pod=name, reason="NotStarting", cause=cause, remedy=remedy)
        elif reason not in (*USUAL, "CrashLoopBackOff"):
            cause = f"its container does not start ({reason}{': ' if message else ''}{message})"
            remedy = f"read why: kubectl -n {namespace} describe pod {name}"
            yield PodProblem(pod=name, reason="NotStarting", cause=cause, remedy=remedy)


def _loops(container: Mapping[str, Any], reason: str, message: str) -> bool:
    many = int(container.get("restartCount") or 0) >= CRASHES
    return reason == "CrashLoopBackOff" and many and not message.startswith(SHORT_BACK_OFF)


def _stuck(pod: Manifest, container: Mapping[str, Any], reason: str, now: float) -> bool:
    fresh = not container.get("restartCount") and reason in USUAL and "waiting" in section(container, "state")
    return fresh and _age(pod, now) > STARTING_S


def _may_relapse(pod: Manifest, now: float) -> bool:
    """Return whether a pod is unready, and so new or so often restarted that an earlier problem may reappear."""
    containers = section(pod, "status").get("containerStatuses") or ()
    if any(c.get("ready") for c in containers):
        return False
    return _age(pod, now) < YOUNG_S or any(int(c.get("restartCount") or 0) >= CRASHES for c in containers)


def _report_worst(problems: Sequence[PodProblem]) -> Condition:
    """Return PodsRunning=False with the most severe problem in full, and the names of the other affected pods."""
    worst = min(problems, key=lambda a: (REASONS.index(a.reason), a.pod))
    others = sorted(a.pod for a in problems if a.pod != worst.pod)
    also = f" (held up too: {', '.join(others)})" if others else ""
    return condition("PodsRunning", False, worst.reason, f"{worst.pod}: {worst.cause}; {worst.remedy}{also}"[:1024])


def _claims(pod: Manifest) -> list[str]:
    found = (v.get("persistentVolumeClaim") for v in section(pod, "spec").get("volumes") or ())
    return [claim["claimName"] for claim in found if claim]


def _class(claim: Manifest) -> str:
    return str(section(claim, "spec").get("storageClassName") or "")


def _image(pod: Manifest, container: Mapping[str, Any]) -> str:
    """Return a container's image from the pod's spec, because the container status may show a digest instead."""
    named = (
        c.get("image") for c in section(pod, "spec").get("containers") or () if c.get("name") == container.get("name")
    )
    return str(next(named, container.get("image", "")))


def _name(pod: Manifest) -> str:
    return str(pod["metadata"]["name"])


def _age(pod: Manifest, now: float) -> float:
    return now - timestamp(pod["metadata"].get("creationTimestamp"))
