"""Plan the passes over a cluster that is being stopped or deleted (decisions 070, 090 and 101).

Invariants: no pod ends before the status says why. No storage node ends, and no disk is deleted, before the status says
that the backup has every commit. Storage nodes run for as long as a clone reads them. Certificates are still renewed.
"""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.status import Role

from borealis_operator.api.errors import OperatorError
from borealis_operator.api.fields import section, timestamp
from borealis_operator.api.names import DELETING, GATEWAY, INSTANCE, MATERIALIZER, PROXY, STOPPED, STOPPING, STORAGE
from borealis_operator.plan.access.declared.steps import declaration_steps
from borealis_operator.plan.access.endpoints import endpoint_steps
from borealis_operator.plan.access.proxy.steps import proxy_steps
from borealis_operator.plan.access.steps import access_steps
from borealis_operator.plan.access.tls.report import CERTIFICATES_READY
from borealis_operator.plan.actions import Action, Announce, Delete, Patch
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.backtracks import backtrack_steps
from borealis_operator.plan.cluster.budgets import budget_steps
from borealis_operator.plan.cluster.encryption import key_secret_steps
from borealis_operator.plan.cluster.expiry import expiry_steps
from borealis_operator.plan.cluster.final_backup import ask_materializers, explain_backup_wait, judge_final_backup
from borealis_operator.plan.cluster.pass_plan import BUSY_S, SETTLED_S, URGENT_S, PassPlan
from borealis_operator.plan.cluster.status import render_status, status_steps
from borealis_operator.plan.cluster.turns import revoke_turns
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.autoscaling import autoscaler_steps
from borealis_operator.plan.instances.backup import EARLIEST, LATEST, READY
from borealis_operator.plan.instances.copies import REPLAY_RUNNING
from borealis_operator.plan.instances.materializer import materializer_steps
from borealis_operator.plan.instances.report import WRITER_AVAILABLE
from borealis_operator.plan.instances.status import WAITING
from borealis_operator.plan.lifecycle.agenda import OperationRequest
from borealis_operator.plan.lifecycle.deletion import CLONES, INCOMPLETE, ONLY_COPY, SHOWN, WAITS
from borealis_operator.plan.lifecycle.only_copy import Removed, find_only_copy, wants_backup
from borealis_operator.plan.lifecycle.requests import BACKING_UP, REPLICATING
from borealis_operator.plan.lifecycle.stop import STOP, has_stop_begun, is_backed_up
from borealis_operator.plan.regions.departure import departure_conditions
from borealis_operator.plan.regions.gateway import gateway_steps
from borealis_operator.plan.regions.gateway_service import gateway_service_steps
from borealis_operator.plan.snapshots.stored import find_unstored, stored_snapshot_steps
from borealis_operator.plan.snapshots.taking import postponed_snapshot_steps
from borealis_operator.plan.storage.configuration_plan import copy_steps
from borealis_operator.plan.storage.member_health import Fate
from borealis_operator.plan.storage.steps import storage_steps
from borealis_operator.render.objects import rfc3339

WITHOUT_PODS: Final = (CERTIFICATES_READY, "CertificateAuthority", WAITS, ONLY_COPY, CLONES, "Reconciled")  # stay
OF_THE_VOLUME: Final = ("StorageHealthy", "PodsRunning")  # those that stay while storage nodes run
WHILE_DELETED: Final = (*OF_THE_VOLUME, "TasksRunning", READY, CLONES, "Reconciled")
LAST_KNOWN: Final = ("durableLsn", "storageUsed", "volume", "backup", EARLIEST, LATEST)  # fields that only pods tell


def plan_shutdown(a: Assessment, operation: OperationRequest) -> PassPlan:
    """Plan the work of a pass: keep the components that the step needs, and end all others."""
    facts = a.facts
    if not operation.step:  # other regions learn of it from the configuration, before the gateway ends
        return PassPlan(actions=tuple(storage_steps(a.storage)) if facts.gateway else (), delay=URGENT_S)
    needed = _list_needed(facts, operation)
    final = MATERIALIZER in needed and GATEWAY not in needed  # both fix the end of the log by leading the volume
    actions = (
        *key_secret_steps(facts),
        *revoke_turns(facts),
        *end_pods(pod for pod in facts.pods if pod.component not in (*needed, STORAGE)),
        *endpoint_steps(facts, leaving={pod.name for pod in facts.instance_pods}),
        *autoscaler_steps(facts, idle=True),
        *budget_steps(a, idle={INSTANCE, PROXY, STORAGE} - needed),
        *access_steps(a.access),
        *proxy_steps(a.access.proxy, idle=True),
        *(storage_steps(a.storage) if needed else (*copy_steps(facts, stopped=True), *end_pods(facts.storage_pods))),
        *((*gateway_steps(a.instances), *gateway_service_steps(facts)) if GATEWAY in needed else ()),
        *(ask_materializers(a) if final else ()),
        *(materializer_steps(a.instances, final=final) if MATERIALIZER in needed else ()),
    )
    return PassPlan(actions=actions, delay=SETTLED_S if operation.step == STOPPED and not actions else BUSY_S)


def _list_needed(facts: Facts, operation: OperationRequest) -> set[str]:
    """Return the components that must run in the present step."""
    if operation.step == REPLICATING:
        return {STORAGE, MATERIALIZER, GATEWAY}
    if operation.step == BACKING_UP or operation.kind is Operation.DELETE:
        return {STORAGE, MATERIALIZER}
    return {STORAGE} if _needs_volume(facts) else set()


def report_shutdown(a: Assessment, operation: OperationRequest, *, refusal: OperatorError | None) -> tuple[Action, ...]:
    """Plan events and statuses. Conditions that rest on pods go, so that none stays True on old evidence."""
    status = dict(render_status(a, trouble=refusal or a.trouble))
    report = _report_stop if operation.kind is Operation.STOP else _report_deletion
    return (
        *report(a, status),
        *backtrack_steps(a.facts, a.storage.agenda),
        *declaration_steps(a.access),
        *expiry_steps(a.facts),
    )


def _report_deletion(a: Assessment, status: dict[str, Any]) -> Iterator[Action]:
    """The removal begins once none of the conditions `deletion.HOLDS` is True."""
    facts, why = a.facts, "the cluster is being deleted, and its instances have been shut down"
    fresh = [condition(kind, False, "Deleting", why) for kind in ("Ready", WRITER_AVAILABLE)]
    fresh += departure_conditions(facts, a.storage.agenda)
    if (wants_backup(facts) and status["epoch"]) or facts.cluster.status.condition(INCOMPLETE):
        fresh.append(judge_final_backup(a))
    yield from write_status(facts, status, fresh, WHILE_DELETED)
    yield from _report_ended_instances(facts, fresh[0], phase=WAITING)


def _report_stop(a: Assessment, status: dict[str, Any]) -> Iterator[Action]:
    facts, cluster, stop = a.facts, a.facts.cluster, _judge(a)
    kept = (*WITHOUT_PODS, *(OF_THE_VOLUME if _needs_volume(facts) else ()), *(() if is_backed_up(facts) else (READY,)))
    kept += (REPLAY_RUNNING,) if facts.has_stopped_replay else ()  # a deletion has to know that
    why = f"spec.stopped is true: `borealis start {cluster.name} -n {cluster.key.namespace}` starts the cluster"
    ready = condition("Ready", False, "Stopped", why)
    status["status"] = DELETING if cluster.deleting else STOPPED if stop["status"] == "True" else STOPPING
    if is_backed_up(facts):
        status = {field: value for field, value in status.items() if field not in LAST_KNOWN}
    if not _needs_volume(facts):
        status |= render_ended_nodes(a, status)
    yield from write_status(facts, status, [ready, stop], kept)
    yield from _announce(facts, stop)
    yield from _report_ended_instances(facts, ready, phase=STOPPED)
    yield from () if is_backed_up(facts) else stored_snapshot_steps(facts, a.instances.backup)
    yield from postponed_snapshot_steps(facts)


def write_status(
    facts: Facts, status: dict[str, Any], fresh: list[Condition], kept: tuple[str, ...]
) -> Iterator[Action]:
    """Write a status with the `fresh` conditions, and those of its own whose type is `kept`."""
    cluster = facts.cluster
    conditions = stamp_conditions(
        fresh, cluster.status.conditions, generation=cluster.generation, now=rfc3339(facts.now)
    )
    conditions += [each for each in status["conditions"] if each["type"] in kept]
    return status_steps(facts, {**status, "conditions": conditions}, refresh=False)


def _report_ended_instances(facts: Facts, ready: Condition, *, phase: str) -> Iterator[Patch]:
    """Write into each DBInstance that it serves no more; condition `ready` says why."""
    fresh, now = [ready], rfc3339(facts.now)
    for instance in facts.instances:
        before = instance.status.get("conditions") or ()
        conditions = stamp_conditions(fresh, before, generation=instance.generation, now=now)
        status = {"status": phase, "role": Role.STOPPED.value, "pod": "", "conditions": conditions}
        if {key: instance.status.get(key) for key in status} != status:
            yield Patch(kind="DBInstance", name=instance.name, body={"status": status}, status=True, optional=True)


def end_pods(pods: Iterable[Pod]) -> Iterator[Delete]:
    """Delete the pods that are not being deleted yet."""
    return (Delete(kind="Pod", name=pod.name, uid=pod.uid) for pod in pods if not pod.terminating)


def _list_clones(facts: Facts) -> list[str]:
    return [clone.name for clone in facts.own_clones if clone.reading]


def _needs_volume(facts: Facts) -> bool:
    """Return whether the storage nodes must run. A pod needs them to shut down, until its grace period is over."""
    users = (facts.live("Pod", pod.name) or {} for pod in (*facts.instance_pods, *facts.materializer_pods))
    ends = (timestamp(section(live, "metadata").get("deletionTimestamp")) for live in users)
    return not is_backed_up(facts) or bool(_list_clones(facts)) or any(not end or facts.now < end for end in ends)


def _find_remaining(facts: Facts) -> list[Pod]:
    """Return the pods that have yet to end."""
    return [pod for pod in (*facts.pods, *facts.proxies) if pod.component != STORAGE or not _list_clones(facts)]


def _judge(a: Assessment) -> Condition:
    facts = a.facts
    if not is_backed_up(facts) and (lack := _describe_lack(a)):
        return condition(STOP, False, "BackingUp", f"the storage nodes run until the backup has {lack}")
    if remaining := _find_remaining(facts):
        dead = {node.name for node in facts.nodes if not node.ready}
        stuck = next((pod for pod in remaining if pod.node in dead), None)
        where = f"; {stuck.name} terminates once its Kubernetes node {stuck.node} is back or deleted" if stuck else ""
        return condition(STOP, False, "EndingPods", f"pods that have yet to terminate: {len(remaining)}{where}")
    if clones := _list_clones(facts):
        message = f"only the storage nodes run, for clones that read their pages: {', '.join(clones[:SHOWN])}"
        return condition(STOP, True, "Stopped", message)
    return condition(STOP, True, "Stopped", "no pod runs; disks and Snapshots stay")


def _describe_lack(a: Assessment) -> str:
    """Say what the backup may lack; empty if it is complete, or none is asked for."""
    if find_only_copy(a.facts, Removed.STORAGE, backup=a.instances.backup):
        _, cause = explain_backup_wait(a)
        return f"every commit: {cause}; if that lasts, see conditions {READY} and StorageHealthy"
    unstored = find_unstored(a.facts.snapshots) if a.instances.backup and not a.facts.awaits_seed else ()
    return f"Snapshot {unstored[0].name}; if that lasts, see condition {READY}" if unstored else ""


def render_ended_nodes(a: Assessment, status: dict[str, Any]) -> dict[str, Any]:
    """Return the lists of storage nodes while these are not meant to run: only a lost disk is worth a message."""
    nodes = (*a.storage.members, *a.storage.page_nodes)
    lost = {each.member.name: each.problem for each in nodes if each.fate is Fate.LOST}
    return {
        "members": [{**entry, "state": STOPPED} for entry in status["members"]],
        "storageNodes": [
            {**entry, "state": STOPPED, "message": lost.get(entry["name"], "")} for entry in status["storageNodes"]
        ],
    }


def _announce(facts: Facts, stop: Condition) -> Iterator[Announce]:
    if not has_stop_begun(facts):
        yield Announce(reason="ClusterStopping", message="spec.stopped is true, so the pods are shutting down")
    if stop["status"] == "True" and facts.cluster.status.condition(STOP).get("status") != "True":
        yield Announce(reason="ClusterStopped", message=stop["message"])
