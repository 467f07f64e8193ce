"""Plan the passes over a deleted cluster whose backup may still lack commits (decision 070).

Invariant: no disk of the volume is deleted before a materializer has fixed the end of the log and found all of it in
the store, unless a person has set the annotation that skips this. These passes stop the instances and promote none.
They keep the storage nodes and the materializer as ever, since the store may be away for days.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.status import Role
from borealis_engine.contract.versions import Level

from borealis_operator.api.errors import OperatorError
from borealis_operator.plan.access.endpoints import endpoint_steps
from borealis_operator.plan.access.proxy.steps import proxy_steps
from borealis_operator.plan.access.steps import access_steps
from borealis_operator.plan.actions import Action, AskFinalBackup, Delete, Patch
from borealis_operator.plan.cluster.assessment import Assessment
from borealis_operator.plan.cluster.backtracks import abandoned_backtrack_steps
from borealis_operator.plan.cluster.budgets import budget_steps
from borealis_operator.plan.cluster.condition_events import condition_events
from borealis_operator.plan.cluster.deletion import CLONES, INCOMPLETE, SKIP_BACKUP, stopped_for_backup
from borealis_operator.plan.cluster.pass_plan import BUSY_S, URGENT_S, PassPlan
from borealis_operator.plan.cluster.status import render_status, status_patch
from borealis_operator.plan.cluster.turns import revoke_turns
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.backup import READY
from borealis_operator.plan.instances.materializer import materializer_steps
from borealis_operator.plan.instances.report import WRITER_AVAILABLE
from borealis_operator.plan.instances.status import WAITING
from borealis_operator.plan.storage.pages_report import describe_maker
from borealis_operator.plan.storage.steps import storage_steps
from borealis_operator.render.objects import rfc3339

# Conditions that mean something without instances
KEPT: Final = ("StorageHealthy", "PodsRunning", "TasksRunning", READY, CLONES, "Reconciled")
STOPPED: Final = "the cluster is being deleted, and its instances are stopped for good"


def plan_final_backup(a: Assessment) -> PassPlan:
    """Plan the work of a pass. Nothing is stopped before the status says why."""
    if not stopped_for_backup(a.facts.cluster.status.raw):
        return PassPlan(actions=(), delay=URGENT_S)
    pods = a.facts.instance_pods
    actions = (
        *revoke_turns(a.facts),
        *(
            Delete(kind="Pod", name=pod.name, uid=pod.uid)
            for pod in (*pods, *a.facts.gateway_pods)
            if not pod.terminating
        ),
        *ask_materializers(a),
        *endpoint_steps(a.facts, leaving={pod.name for pod in pods}),
        *budget_steps(a),
        *access_steps(a.access),
        *proxy_steps(a.access.proxy, idle=True),
        *storage_steps(a.storage),
        *materializer_steps(a.instances, final=True),
    )
    return PassPlan(actions=actions, delay=BUSY_S)


def report_final_backup(a: Assessment, *, refusal: OperatorError | None) -> tuple[Action, ...]:
    """Plan events and statuses. The removal begins once neither `BackupIncomplete` nor `ClonesExist` is True."""
    cluster, status = a.facts.cluster, render_status(a, trouble=refusal or a.trouble)
    fresh = [*(condition(kind, False, "Deleting", STOPPED) for kind in ("Ready", WRITER_AVAILABLE)), _judge(a)]
    conditions = [
        *stamp_conditions(fresh, cluster.status.conditions, generation=cluster.generation, now=rfc3339(a.facts.now)),
        *(each for each in status["conditions"] if each["type"] in KEPT),
    ]
    patch = status_patch(cluster.status.raw, {**status, "conditions": conditions}, now=a.facts.now, refresh=False)
    return (
        *condition_events(cluster.status.conditions, conditions),
        *([Patch(kind="DBCluster", name=cluster.name, body={"status": patch}, status=True)] if patch else []),
        *report_ended_instances(a.facts, fresh[0], phase=WAITING),
        *abandoned_backtrack_steps(a.facts),
    )


def report_ended_instances(facts: Facts, ready: Condition, *, phase: str) -> Iterator[Patch]:
    """Write into each DBInstance that it serves no more; condition `ready` says why."""
    fresh, now = [ready], rfc3339(facts.now)
    for instance in facts.instances:
        before = instance.status.get("conditions") or ()
        conditions = stamp_conditions(fresh, before, generation=instance.generation, now=now)
        status = {"status": phase, "role": Role.STOPPED.value, "pod": "", "conditions": conditions}
        if {key: instance.status.get(key) for key in status} != status:
            yield Patch(kind="DBInstance", name=instance.name, body={"status": status}, status=True, optional=True)


def ask_materializers(a: Assessment) -> Iterator[AskFinalBackup]:
    """Ask each materializer that does not know yet; a new process has forgotten the request."""
    for pod in a.facts.materializer_pods:
        status = pod.instance_status
        if status and status.backup and not status.backup.finishing and not pod.terminating:
            yield AskFinalBackup(pod=pod)


def _judge(a: Assessment) -> Condition:
    """Say whether the store may lack a commit, why, and how to delete the cluster all the same."""
    cluster, reached = a.facts.cluster, a.instances.backup
    url = cluster.spec.backup.url if cluster.spec.backup else "the backup"
    if a.facts.awaits_seed:
        return condition(INCOMPLETE, False, "BackupComplete", "this secondary has no database to back up")
    if reached and reached.final:
        return condition(INCOMPLETE, False, "BackupComplete", f"{url} has every commit")
    reason, cause = explain_backup_wait(a)
    skip = f"kubectl -n {cluster.key.namespace} annotate dbcluster {cluster.name} {SKIP_BACKUP}=true"
    message = (
        f"the deletion waits until {url} has every commit: {cause}; if that lasts, see conditions {READY} and "
        f"StorageHealthy. To delete now and lose the commits that the backup lacks: {skip}"
    )
    return condition(INCOMPLETE, True, reason, message)


def explain_backup_wait(a: Assessment) -> tuple[str, str]:
    """Return the reason why a backup is not final yet, and the cause in words."""
    reached = a.instances.backup
    if reached is None:
        return "BackupHeldUp", "spec.backup is wrong, see condition Reconciled"
    if older := find_older(a.facts.materializer_pods, Level.EXTENSIBLE):
        remedy = "name this release's image in engine.images of the chart, and delete that pod"
        return "BackupHeldUp", f"{older[0]} is of an earlier release, which cannot finish a backup; {remedy}"
    if reached.trouble:
        return "BackupHeldUp", reached.trouble[:500]
    return "Copying", describe_maker(a.facts, a.storage.pages)[:500]
