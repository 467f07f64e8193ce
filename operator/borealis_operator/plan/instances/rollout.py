"""Plan the rolling restart of instances whose pod differs from the spec: one at a time, readers before the writer.

No pod is restarted while anything else is unhealthy, so a change that keeps an instance from starting costs one reader
and stops there. An invalid spec replaces no pod. `plan.restarts` decides whether and when a new engine image does.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.names import ENV_SETTINGS
from borealis_engine.contract.operations import Operation
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import Role

from borealis_operator.api.failover import IN_PROGRESS, FailoverReason
from borealis_operator.api.fields import Manifest
from borealis_operator.api.log_export import read_log_export
from borealis_operator.api.pods.confinement import read_confinement
from borealis_operator.api.pods.containers import own_container, read_variable
from borealis_operator.api.pods.huge_pages import read_huge_pages
from borealis_operator.api.pods.pod_request import PodRequest, read_digest
from borealis_operator.api.pods.resources import has_resources
from borealis_operator.api.pods.scratch import has_scratch
from borealis_operator.plan.actions import Action, Announce, Delete, Patch
from borealis_operator.plan.compatibility import INCOMPATIBLE, find_incompatible
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.architecture import choose_architecture, describe_mismatch, find_strays
from borealis_operator.plan.instances.instance_set import is_offered
from borealis_operator.plan.instances.quota import Entitlement, find_wrong_fields
from borealis_operator.plan.instances.settings import has_settings, list_reachable, restart_names
from borealis_operator.plan.instances.sizing import Size
from borealis_operator.plan.instances.switchover import is_restarted_by_switchover
from borealis_operator.plan.lifecycle.agenda import Agenda, Removed
from borealis_operator.plan.lifecycle.only_copy import find_only_copy, find_removed_by_restart
from borealis_operator.plan.restarts import SCHEDULED, describe_hold, describe_upgrade, is_upgrade_the_remedy
from borealis_operator.render.pods import request_instance_pod

UP_TO_DATE: Final = "InstancesUpToDate"


@dataclass(frozen=True, slots=True, kw_only=True)
class DuePod:
    """A pod that must be recreated, with the reason."""

    pod: Pod
    reason: str
    upgrade: bool = False  # a new engine image is the only reason


@dataclass(frozen=True, slots=True, kw_only=True)
class Rollout:
    """The state of a rolling restart: the outdated pods, and what blocks the next restart."""

    due: tuple[DuePod, ...]  # readers by promotion tier, then the writer
    begun: bool  # the status says that a rollout is under way
    blocker: str  # what blocks the next restart; empty if the cluster is healthy or no rollout is active
    unstarted: tuple[DuePod, ...] = ()  # deleted immediately: they serve no clients, and the change may fix them
    held: tuple[DuePod, ...] = ()  # would be due, but for the maintenance window; `blocker` says when it opens
    relieved: Pod | None = None  # the former writer, which has handed over and is restarted now

    @property
    def waits(self) -> str:
        """What the next restart waits for; empty if it waits for nothing or none is due."""
        return self.blocker if self.due or self.held else ""

    @property
    def next(self) -> DuePod | None:
        """The pod to restart now; None if the rollout has not begun or is blocked."""
        return self.due[0] if self.due and self.begun and not self.blocker else None


def plan_rollout(
    facts: Facts, wanted: Settings, entitlements: Sequence[Entitlement], *, agenda: Agenda, heard: int, turn: str = ""
) -> Rollout:
    """Plan the rolling restart of the instance pods that differ from the spec.

    `entitlements` has each DBInstance's size, and whether it may have a pod. `agenda` says which of the cluster's
    operations may run now. `heard` is the number of reachable volume members. `turn` is a wait message if other pods
    must get a new engine image first.
    """
    own = list_in_restart_order(facts)
    places = {e.instance.name: e for e in entitlements}
    due = tuple(filter(None, (_find_change(facts, p, wanted, places[p.instance]) for p in own)))
    before = facts.cluster.status.condition(UP_TO_DATE)
    begun = before.is_false and before.reason != SCHEDULED
    wait = agenda.find_wait(Operation.INSTANCE_ROLLOUT)
    if wait and due:
        blocker = wait.message
    elif due or begun:
        blocker = _find_blocker(facts, entitlements, heard)
    else:
        blocker = ""
    relieved = None if wait else _find_relieved(facts)
    blocker = blocker or (turn or _find_outage(facts) if due else "")
    if due and due[0].pod == facts.writer:
        blocker = blocker or _find_late_reader(facts, wanted)
    unstarted = () if find_freeze(facts) else tuple(each for each in due if each.pod.phase == "Pending")
    if due and (hold := describe_hold(facts)):
        return Rollout(due=(), held=due, begun=False, blocker=hold, unstarted=unstarted, relieved=relieved)
    if not wait and heard >= facts.write_quorum:
        unstarted += tuple(each for each in _find_stuck(facts, due) if each not in unstarted)
    return Rollout(due=due, begun=begun, blocker=blocker, unstarted=unstarted, relieved=relieved)


def list_in_restart_order(facts: Facts) -> list[Pod]:
    """Return the instance pods in the order of a rolling restart: readers by promotion tier, then the writer.

    Pods that are terminating or have terminated, and pods whose DBInstance is being deleted, are omitted.
    """
    tiers = {i.name: i.tier for i in facts.instances if not i.deleting}
    own = [p for p in facts.instance_pods if p.instance in tiers and not p.terminating and not p.over]
    return sorted(own, key=lambda p: (p == facts.writer, tiers[p.instance], p.name))


def find_restart_blocker(facts: Facts, entitlements: Sequence[Entitlement], *, heard: int, has_due: bool) -> str:
    """Return why the rolling restart of the instances cannot proceed; empty if it can.

    `has_due` is False if no pod is left to restart. The result then says why the rollout is not complete yet.

    `entitlements` says which DBInstances may have a pod. `heard` is the number of reachable volume members.
    """
    return _find_blocker(facts, entitlements, heard) or (_find_outage(facts) if has_due else "")


def _find_late_reader(facts: Facts, wanted: Settings) -> str:
    """Return a wait message if a reader has not applied the parameters yet; otherwise empty.

    That reader may still need a restart, so promoting it now could cause a second switchover.
    """
    readers = (p for p in list_reachable(facts) if p.plays(Role.READER) and not p.agent.outdated)
    return next((f"waits for {p.name} to apply the parameters" for p in readers if not has_settings(p, wanted)), "")


def _find_stuck(facts: Facts, due: Sequence[DuePod]) -> Iterator[DuePod]:
    """Yield the outdated instance pods that may be restarted with a new container image although there is no writer.

    The storage nodes must have been upgraded, and the pod must serve no client. An unreachable pod may still be
    serving, and a pod that is being promoted may end the outage, so such pods are not restarted.
    """
    if not is_upgrade_the_remedy(facts) or describe_upgrade(facts, *facts.storage_pods):
        return
    if find_freeze(facts) or find_incompatible(facts):
        return
    if find_only_copy(facts, Removed.INSTANCES, kind=Operation.INSTANCE_ROLLOUT):
        return
    for each in due:
        status = each.pod.instance_status
        is_idle = status is not None and not status.ready and status.role not in (Role.WRITER, Role.PROMOTING)
        if is_idle and describe_upgrade(facts, each.pod):
            yield each


def _find_change(facts: Facts, pod: Pod, wanted: Settings, entitlement: Entitlement) -> DuePod | None:
    """Return why a pod must be recreated to be as specified; None if it need not be."""
    if entitlement.instance.fault:
        return None
    if names := restart_names(facts, pod, wanted):
        return DuePod(pod=pod, reason=f"parameters that require a restart: {', '.join(names)}")
    if pod.agent.outdated and wanted.parameters and _would_differ(facts, pod):
        return DuePod(pod=pod, reason="it is of an older release, which takes no parameters")
    if difference := _describe_difference(facts, pod, entitlement.size):
        return DuePod(pod=pod, reason=difference)
    upgrade = describe_upgrade(facts, pod) if entitlement.gets_pod else ""
    return DuePod(pod=pod, reason=upgrade, upgrade=True) if upgrade else None


def _describe_difference(facts: Facts, pod: Pod, size: Size) -> str:
    """Describe how a pod differs from the spec; empty if it does not, or while its size is unknown."""
    live = facts.live("Pod", pod.name)
    if live is None or size.fault or size.resources is None:
        return ""
    request = request_instance_pod(facts.cluster, size.resources)
    if request.is_met_by(live):
        stray = read_digest(live) and pod.name in find_strays(facts)  # one of an older release stays
        return f"it is to run on {choose_architecture(facts)}" if stray else ""
    return _describe_change(live, request, size)


def _describe_change(live: Manifest, request: PodRequest, size: Size) -> str:
    if not has_resources(live, request.resources):
        return f"it is to have {f'class {size.name}' if size.name else 'the resources of spec.instance'}"
    if not has_scratch(live, request.scratch):
        return f"its data directory is to be on {request.scratch}"
    if read_huge_pages(live) != request.huge_pages:
        return "it is to follow spec.instance.hugePages"
    if read_confinement(live) != request.confinement:
        return "it is to follow spec.instance.confinement"
    if read_log_export(live) != request.log_export:
        return "it is to follow spec.audit, spec.serverLogExport and their object store"
    return "it is to have the placement, labels and annotations of spec.instance"


def _would_differ(facts: Facts, pod: Pod) -> bool:
    """Return whether recreating the pod would change its container image, or add settings that an old operator omitted.

    Images are compared only for old pods without the annotation that hashes their settings. A pod with the annotation
    counts as having this release's image, even if an admission webhook has rewritten the name.
    """
    live = facts.live("Pod", pod.name) or {}
    other_image = not read_digest(live) and own_container(live).get("image") != facts.cluster.spec.image
    return other_image or not read_variable(live, ENV_SETTINGS)


def rollout_steps(facts: Facts, rollout: Rollout) -> Iterator[Action]:
    """Delete the next instance pod of a rolling restart. A later pass creates its replacement.

    The writer's pod is deleted only after a switchover, unless no other instance can take its place.
    """
    if relieved := rollout.relieved:
        yield Delete(kind="Pod", name=relieved.name, uid=relieved.uid)
        return
    for due in rollout.unstarted:
        yield from _restart(due, "InstanceRestarting", f"{due.pod.name} is recreated")
    following = rollout.next
    if following is None or is_offered(facts, following.pod):
        return  # this pass takes it out of the reader endpoint, a later one deletes it
    pod = following.pod
    if pod != facts.writer:
        yield from _restart(following, "InstanceRestarting", f"{pod.name} is restarted")
        return
    if is_restarted_by_switchover(facts):
        return
    takeover = "a reader takes over" if len(facts.instances) > 1 else "a new instance takes over"
    yield Patch(kind="DBCluster", name=facts.cluster.name, body={"status": {"status": Phase.FAILING_OVER}}, status=True)
    yield from _restart(following, "SwitchoverStarted", f"{pod.name} is restarted and {takeover}")


def _find_relieved(facts: Facts) -> Pod | None:
    """Return the former writer that a rolling restart has just switched away from, and can now restart.

    Return None if that pod has already joined a reader endpoint, where it may have clients.
    """
    last = facts.cluster.status.last_failover
    writer = facts.writer
    if (last.reason, last.status) != (FailoverReason.ROLLOUT, IN_PROGRESS) or writer is None or find_freeze(facts):
        return None
    old = (p for p in facts.instance_pods if p.name == last.old_writer != writer.name)
    return next((p for p in old if not p.terminating and not is_offered(facts, p)), None)


def _restart(due: DuePod, reason: str, what: str) -> Iterator[Action]:
    yield Delete(kind="Pod", name=due.pod.name, uid=due.pod.uid)
    yield Announce(reason=reason, message=f"{what}: {due.reason}")  # after the deletion, which the API may refuse


def rollout_condition(rollout: Rollout) -> Condition:
    """Return the InstancesUpToDate condition, which lists the pods to restart and what the rollout waits for."""
    if rollout.held:
        names = ", ".join(held.pod.name for held in rollout.held)
        return condition(UP_TO_DATE, False, SCHEDULED, f"the restart of {names} {rollout.blocker}")
    if not rollout.due:
        if rollout.blocker:
            return condition(UP_TO_DATE, False, "Waiting", f"the last one was restarted; {rollout.blocker}")
        return condition(UP_TO_DATE, True, "UpToDate", "every instance runs as specified")
    reasons = dict.fromkeys(due.reason for due in rollout.due)
    pods = {why: ", ".join(due.pod.name for due in rollout.due if due.reason == why) for why in reasons}
    pods_due = "; ".join(f"{names} ({why})" for why, names in pods.items())
    if rollout.waits:
        return condition(UP_TO_DATE, False, "Waiting", f"{rollout.waits}; to be restarted: {pods_due}")
    return condition(UP_TO_DATE, False, "RollingOut", f"to be restarted, one by one: {pods_due}")


def rollout_events(rollout: Rollout) -> Iterator[Announce]:
    """Announce that a rollout has begun, or that it is complete."""
    now = rollout_condition(rollout)
    done = now["status"] == "True"
    if rollout.begun == done and not rollout.held:
        yield Announce(reason="RolloutCompleted" if done else "RolloutStarted", message=now["message"])


def find_freeze(facts: Facts) -> str:
    """Return why no pod may be replaced: the engine image is missing, or the spec is invalid. Otherwise empty."""
    if not facts.cluster.spec.image:
        return f"waits for an engine image for {facts.cluster.spec.engine_version}"
    wrong = find_wrong_fields(facts)
    return f"waits until {wrong[0]} is corrected" if wrong else ""


def _find_outage(facts: Facts) -> str:
    """Return an error message if the only instance could not be scheduled after a restart; otherwise empty."""
    if len(facts.instance_pods) > 1:
        return ""
    if facts.instance_hosts:
        return describe_mismatch(facts)
    return "no Kubernetes node fits the placement of spec.instance; correct it, or add a node or a reader"


def _find_blocker(facts: Facts, entitlements: Sequence[Entitlement], heard: int) -> str:
    """Return what blocks the restart of an instance; empty if the cluster is fully healthy.

    `entitlements` says which DBInstances may have a pod. `heard` is the number of reachable volume members.
    """
    if freeze := find_freeze(facts):
        return freeze
    if find_incompatible(facts):
        return INCOMPATIBLE
    if facts.leader is None or not facts.leader.serves(Role.WRITER, Role.GATEWAY):
        return "waits for the gateway" if facts.is_secondary else "waits for a writer"
    if heard < facts.write_quorum:
        return f"waits for {facts.write_quorum} storage nodes to answer, {heard} do"
    if only_copy := find_only_copy(facts, find_removed_by_restart(facts), kind=Operation.INSTANCE_ROLLOUT):
        return f"waits because {only_copy.message}"
    return _find_unready(facts, entitlements)


def _find_unready(facts: Facts, entitlements: Sequence[Entitlement]) -> str:
    """Return why a rolling restart must wait, if an instance is terminating or not ready; otherwise empty.

    DBInstances that get no pod, for example because they exceed the instance limit, are ignored.
    """
    if ending := next((p for p in facts.instance_pods if p.terminating), None):
        return f"waits for {ending.name} to end"
    having = {p.instance for p in facts.instance_pods}
    barred = {e.instance.name for e in entitlements if not e.gets_pod} - having
    for instance in facts.instances:
        own = [p for p in facts.instance_pods if p.instance == instance.name]
        ready = not instance.deleting and any(p.serves(Role.READER, Role.WRITER) for p in own)
        if instance.name not in barred and not ready:
            return f"waits for {_describe_unready(instance.name, own)}"
    return ""


def _describe_unready(instance: str, own: Sequence[Pod]) -> str:
    """Describe the newest pod of an instance that is not ready, for a wait message."""
    newest = max(own, key=lambda p: p.created, default=None)
    if newest is None:
        return f"DBInstance {instance} to have a pod"
    status = newest.instance_status
    if status:
        known = status.message or status.role.value
    elif newest.unschedulable:
        known = "no node takes it"
    else:
        known = ""
    return f"{newest.name} to become ready ({known or newest.phase})"
