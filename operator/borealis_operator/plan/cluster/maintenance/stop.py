"""Plan the passes over a cluster with `spec.stopped`: its pods end, and all else stays (decision 090).

Invariants: no pod ends before the status says why. With a backup, no storage node ends before the status says that the
store has every commit and every Snapshot. Storage nodes run for as long as a clone reads them. Certificates are renewed
as ever, so that they are valid at the start.
"""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from borealis_operator.api.errors import OperatorError
from borealis_operator.api.fields import section, timestamp
from borealis_operator.api.names import INSTANCE, PROXY, STOPPED, STOPPING, STORAGE
from borealis_operator.plan.access.endpoints import endpoint_steps
from borealis_operator.plan.access.proxy.steps import proxy_steps
from borealis_operator.plan.access.steps import access_steps
from borealis_operator.plan.access.tls.report import CERTIFICATES_READY
from borealis_operator.plan.actions import Action, Announce, Delete, Patch
from borealis_operator.plan.cluster.assessment import Assessment
from borealis_operator.plan.cluster.backtracks import refused_backtrack_steps
from borealis_operator.plan.cluster.budgets import budget_steps
from borealis_operator.plan.cluster.condition_events import condition_events
from borealis_operator.plan.cluster.deletion import CLONES, SHOWN, WAITS
from borealis_operator.plan.cluster.encryption import key_secret_steps
from borealis_operator.plan.cluster.final_backup import ask_materializers, explain_backup_wait, report_ended_instances
from borealis_operator.plan.cluster.maintenance.stop_state import STOP, has_stop_begun, is_backed_up
from borealis_operator.plan.cluster.pass_plan import BUSY_S, SETTLED_S, URGENT_S, PassPlan
from borealis_operator.plan.cluster.phase import DELETING
from borealis_operator.plan.cluster.snapshots import postponed_snapshot_steps
from borealis_operator.plan.cluster.status import render_status, status_patch
from borealis_operator.plan.cluster.stored_snapshots import find_unstored, stored_snapshot_steps
from borealis_operator.plan.cluster.turns import revoke_turns
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.autoscaling import autoscaler_steps
from borealis_operator.plan.instances.backup import EARLIEST, LATEST, READY
from borealis_operator.plan.instances.materializer import materializer_steps
from borealis_operator.plan.storage.configuration_plan import copy_steps
from borealis_operator.plan.storage.member_health import Fate
from borealis_operator.plan.storage.steps import storage_steps
from borealis_operator.render.objects import rfc3339

WITHOUT_PODS: Final = (CERTIFICATES_READY, "CertificateAuthority", WAITS, CLONES, "Reconciled")  # conditions that stay
OF_THE_VOLUME: Final = ("StorageHealthy", "PodsRunning")  # those that stay while storage nodes run
LAST_KNOWN: Final = ("durableLsn", "storageUsed", "volume", "backup", EARLIEST, LATEST)  # fields that only pods tell


def plan_stop(a: Assessment) -> PassPlan:
    """Plan the work of a pass: instances end first, then the materializer, then the storage nodes."""
    facts = a.facts
    if not has_stop_begun(facts):
        return PassPlan(actions=(), delay=URGENT_S)
    needed, copying = _needs_volume(facts), not is_backed_up(facts)
    actions = (
        *key_secret_steps(facts),
        *revoke_turns(facts),
        *_end((*facts.instance_pods, *facts.gateway_pods)),
        *endpoint_steps(facts, leaving={pod.name for pod in facts.instance_pods}),
        *autoscaler_steps(facts, idle=True),
        *budget_steps(a, idle=(INSTANCE, PROXY) if needed else (INSTANCE, PROXY, STORAGE)),
        *access_steps(a.access),
        *proxy_steps(a.access.proxy, idle=True),
        *(storage_steps(a.storage) if needed else (*copy_steps(facts, stopped=True), *_end(facts.storage_pods))),
        *((*ask_materializers(a), *materializer_steps(a.instances, final=True)) if copying else ()),
        *(() if copying else _end(facts.materializer_pods)),
    )
    return PassPlan(actions=actions, delay=BUSY_S if actions or copying or _find_remaining(facts) else SETTLED_S)


def report_stop(a: Assessment, *, refusal: OperatorError | None) -> tuple[Action, ...]:
    """Plan events and statuses. Conditions that rest on pods go, so that none stays True on old evidence."""
    facts, cluster, stop = a.facts, a.facts.cluster, _judge(a)
    status = dict(render_status(a, trouble=refusal or a.trouble))
    kept = (*WITHOUT_PODS, *(OF_THE_VOLUME if _needs_volume(facts) else ()), *(() if is_backed_up(facts) else (READY,)))
    why = f"spec.stopped is true: `borealis start {cluster.name} -n {cluster.key.namespace}` starts the cluster"
    ready = condition("Ready", False, "Stopped", why)
    status["conditions"] = [
        *stamp_conditions(
            [ready, stop], cluster.status.conditions, generation=cluster.generation, now=rfc3339(facts.now)
        ),
        *(each for each in status["conditions"] if each["type"] in kept),
    ]
    status["status"] = DELETING if cluster.deleting else STOPPED if stop["status"] == "True" else STOPPING
    if is_backed_up(facts):
        status = {field: value for field, value in status.items() if field not in LAST_KNOWN}
    if not _needs_volume(facts):
        status |= _render_ended_nodes(a, status)
    patch = status_patch(cluster.status.raw, status, now=facts.now, refresh=False)
    return (
        *condition_events(cluster.status.conditions, status["conditions"]),
        *([Patch(kind="DBCluster", name=cluster.name, body={"status": patch}, status=True)] if patch else []),
        *_announce(facts, stop),
        *report_ended_instances(facts, ready, phase=STOPPED),
        *(() if is_backed_up(facts) else stored_snapshot_steps(facts, a.instances.backup)),
        *postponed_snapshot_steps(facts),
        *refused_backtrack_steps(facts),
    )


def _end(pods: Iterable[Pod]) -> Iterator[Delete]:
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
        where = f"; {stuck.name} ends once its Kubernetes node {stuck.node} is back or deleted" if stuck else ""
        return condition(STOP, False, "EndingPods", f"pods that have yet to end: {len(remaining)}{where}")
    if clones := _list_clones(facts):
        message = f"only the storage nodes run, for clones that read their pages: {', '.join(clones[:SHOWN])}"
        return condition(STOP, True, "Stopped", message)
    return condition(STOP, True, "Stopped", "no pod runs; disks and Snapshots stay")


def _describe_lack(a: Assessment) -> str:
    """Say what the backup may lack; empty if it is complete, or none is asked for. A wrong field does ask for one."""
    cluster, reached = a.facts.cluster, a.instances.backup
    if a.facts.awaits_seed:
        return ""
    if reached is None and not any(f"{field}.".startswith("spec.backup.") for field in cluster.wrong_fields):
        return ""
    if reached is None or not reached.final:
        _, cause = explain_backup_wait(a)
        return f"every commit: {cause}; if that lasts, see conditions {READY} and StorageHealthy"
    unstored = find_unstored(a.facts.snapshots)
    return f"Snapshot {unstored[0].name}; if that lasts, see condition {READY}" if unstored else ""


def _render_ended_nodes(a: Assessment, status: dict[str, Any]) -> dict[str, Any]:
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
        yield Announce(reason="ClusterStopping", message="spec.stopped is true, so the pods end")
    if stop["status"] == "True" and facts.cluster.status.condition(STOP).get("status") != "True":
        yield Announce(reason="ClusterStopped", message=stop["message"])
