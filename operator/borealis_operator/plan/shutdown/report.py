"""Report on a cluster that is being stopped or deleted. The conditions record the step.

See docs/design/backup.md#deletion and docs/design/operator-pods.md#maintenance.
"""

from collections.abc import Iterator
from typing import Any, Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.operations import Operation
from borealis_engine.contract.status import Role

from borealis_operator.api.fields import Raw
from borealis_operator.api.names import STORAGE
from borealis_operator.plan.access.tls.report import CERTIFICATES_READY
from borealis_operator.plan.actions import Action, Announce, Patch
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.idle import LAST_KNOWN, OF_THE_VOLUME, render_ended_nodes, replace_conditions
from borealis_operator.plan.instances.backup import READY
from borealis_operator.plan.instances.copies import REPLAY_RUNNING
from borealis_operator.plan.instances.report import WRITER_AVAILABLE
from borealis_operator.plan.instances.status import WAITING
from borealis_operator.plan.lifecycle.agenda import OperationRequest, Removed
from borealis_operator.plan.lifecycle.deletion import CLONES, INCOMPLETE, ONLY_COPY, SHOWN, WAITS
from borealis_operator.plan.lifecycle.departure import departure_conditions
from borealis_operator.plan.lifecycle.only_copy import find_only_copy, wants_backup
from borealis_operator.plan.lifecycle.stop import STOP, has_stop_begun, is_backed_up
from borealis_operator.plan.shutdown.components import list_reading_clones, needs_volume
from borealis_operator.plan.shutdown.final_backup import explain_backup_wait, judge_final_backup
from borealis_operator.plan.snapshots.stored import find_unstored
from borealis_operator.plan.snapshots.taking import postponed_snapshot_steps
from borealis_operator.render.objects import rfc3339

# Conditions that are kept while the cluster is stopped
WITHOUT_PODS: Final = (CERTIFICATES_READY, "CertificateAuthority", WAITS, ONLY_COPY, CLONES, "Reconciled")
WHILE_DELETED: Final = (*OF_THE_VOLUME, "TasksRunning", READY, CLONES, "Reconciled")
DELETED: Final = "the cluster is being deleted, and its instances have been shut down"


def render_shutdown_status(a: Assessment, operation: OperationRequest, full: Raw) -> dict[str, Any]:
    """Reduce the `full` status to what is valid without instances, and add the stop's or deletion's conditions."""
    return _render_stop(a, full) if operation.kind is Operation.STOP else _render_deletion(a, full)


def shutdown_report_steps(a: Assessment, operation: OperationRequest) -> Iterator[Action]:
    """Post Events for the stages of a cluster's stop, and explain it in the statuses of DBInstances and Snapshots."""
    facts = a.facts
    if operation.kind is Operation.DELETE:
        yield from _report_ended_instances(facts, condition("Ready", False, "Deleting", DELETED), phase=WAITING)
        return
    yield from _announce(facts, _judge(a))
    yield from _report_ended_instances(facts, _stopped_condition(facts), phase=Phase.STOPPED)
    yield from postponed_snapshot_steps(facts)


def _render_deletion(a: Assessment, status: Raw) -> dict[str, Any]:
    """Return the status of a cluster that is being deleted, with the conditions that delay the removal of its disks."""
    facts = a.facts
    fresh = [condition(kind, False, "Deleting", DELETED) for kind in ("Ready", WRITER_AVAILABLE)]
    fresh += departure_conditions(facts, a.storage.agenda)
    if (wants_backup(facts) and status["epoch"]) or facts.cluster.status.condition(INCOMPLETE):
        fresh.append(judge_final_backup(a))
    return replace_conditions(facts, status, fresh, WHILE_DELETED)


def _render_stop(a: Assessment, full: Raw) -> dict[str, Any]:
    facts = a.facts
    stop = _judge(a)
    status = {**full, "status": _name_phase(facts, stop)}
    kept = set(WITHOUT_PODS)
    if is_backed_up(facts):
        status = {field: value for field, value in status.items() if field not in LAST_KNOWN}
    else:
        kept.add(READY)
    if needs_volume(facts):
        kept.update(OF_THE_VOLUME)
    else:
        status |= render_ended_nodes(a.storage, status)
    if facts.has_stopped_replay:
        kept.add(REPLAY_RUNNING)  # a deletion has to know that
    return replace_conditions(facts, status, [_stopped_condition(facts), stop], kept)


def _name_phase(facts: Facts, stop: Condition) -> str:
    if facts.cluster.deleting:
        return Phase.DELETING
    return Phase.STOPPED if stop["status"] == "True" else Phase.STOPPING


def _stopped_condition(facts: Facts) -> Condition:
    key = facts.cluster.key
    message = f"spec.stopped is true: `borealis start {key.name} -n {key.namespace}` starts the cluster"
    return condition("Ready", False, "Stopped", message)


def _report_ended_instances(facts: Facts, ready: Condition, *, phase: str) -> Iterator[Patch]:
    """Mark each DBInstance as stopped in its status, with `ready` as its only condition."""
    fresh = [ready]
    now = rfc3339(facts.now)
    for instance in facts.instances:
        before = instance.status.get("conditions") or ()
        conditions = stamp_conditions(fresh, before, generation=instance.generation, now=now)
        status = {"status": phase, "role": Role.STOPPED.value, "pod": "", "conditions": conditions}
        if {key: instance.status.get(key) for key in status} != status:
            yield Patch(kind="DBInstance", name=instance.name, body={"status": status}, status=True, optional=True)


def _find_remaining(facts: Facts) -> list[Pod]:
    """Return the pods that must still terminate before the cluster counts as stopped."""
    return [pod for pod in (*facts.pods, *facts.proxies) if pod.component != STORAGE or not list_reading_clones(facts)]


def _judge(a: Assessment) -> Condition:
    facts = a.facts
    if not is_backed_up(facts) and (lack := _describe_lack(a)):
        return condition(STOP, False, "BackingUp", f"the storage nodes run until the backup has {lack}")
    if remaining := _find_remaining(facts):
        dead = {node.name for node in facts.nodes if not node.ready}
        stuck = next((pod for pod in remaining if pod.node in dead), None)
        where = f"; {stuck.name} terminates once its Kubernetes node {stuck.node} is back or deleted" if stuck else ""
        return condition(STOP, False, "EndingPods", f"pods that have yet to terminate: {len(remaining)}{where}")
    if clones := list_reading_clones(facts):
        message = f"only the storage nodes run, for clones that read their pages: {', '.join(clones[:SHOWN])}"
        return condition(STOP, True, "Stopped", message)
    return condition(STOP, True, "Stopped", "no pod runs; disks and Snapshots stay")


def _describe_lack(a: Assessment) -> str:
    """Describe what the backup may still lack; empty if it is complete or not configured."""
    if find_only_copy(a.facts, Removed.STORAGE, backup=a.instances.backup):
        _, cause = explain_backup_wait(a)
        return f"every commit: {cause}; if that lasts, see conditions {READY} and StorageHealthy"
    unstored = find_unstored(a.facts.snapshots) if a.instances.backup and not a.facts.awaits_seed else ()
    return f"Snapshot {unstored[0].name}; if that lasts, see condition {READY}" if unstored else ""


def _announce(facts: Facts, stop: Condition) -> Iterator[Announce]:
    if not has_stop_begun(facts):
        yield Announce(reason="ClusterStopping", message="spec.stopped is true, so the pods are shutting down")
    if stop["status"] == "True" and not facts.cluster.status.condition(STOP).is_true:
        yield Announce(reason="ClusterStopped", message=stop["message"])
