"""Decide whether to switch over now, and to which reader: on request, for a rollout, or on the writer's deletion.

These decisions only keep the interruption short. The storage nodes elect and fence as in any failover, so a wrong
decision loses no commit (docs/design/commit-and-failover.md#switchover).
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.status import Role
from borealis_engine.contract.text import abridge

from borealis_operator.api.failover import COMPLETED, REQUEST, FailoverReason
from borealis_operator.api.fields import timestamp
from borealis_operator.plan.compatibility import INCOMPATIBLE, find_incompatible
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Blocked, Facts, Pod
from borealis_operator.plan.instances.failover import Hold, decide_promotion
from borealis_operator.plan.lifecycle.agenda import Agenda
from borealis_operator.plan.lifecycle.readers import is_sound_reader

SWITCHOVER_READY: Final = "SwitchoverReady"
NEAR_S: Final = 0.25  # lag of a reader that has caught up; its agent polls replay every 0.2 s
PATIENCE_S: Final = 60.0  # if the load keeps all readers above NEAR_S for this long, FAR_S is accepted
FAR_S: Final = 10.0
RETRY_S: Final = 15.0  # delay after a failed promotion; the candidate gives up within a lease
BLOCKED_S: Final = 300.0  # how long open transactions at the proxy may delay a switchover before they are terminated
# Bounds of the delay between attempts. Each attempt blocks all clients of the proxy for a second.
SOONEST_S = 3.0
LATEST_S = 60.0
SHOWN: Final = 3  # transactions in a message


@dataclass(frozen=True, slots=True, kw_only=True)
class SwitchoverTrigger:
    """The trigger of a switchover: a user's request, a rollout, or the deletion of the writer's pod."""

    reason: FailoverReason
    message: str
    to: str = ""  # name of a DBInstance; empty: any reader


@dataclass(frozen=True, slots=True, kw_only=True)
class Switchover:
    """The decision to switch the writer role over to `successor` now."""

    trigger: SwitchoverTrigger
    writer: Pod
    epoch: int  # of `writer`
    successor: Pod
    choice: str  # why this successor was chosen
    forced: bool = False  # open transactions at the proxy do not put it off


@dataclass(frozen=True, slots=True, kw_only=True)
class Postponement:
    """A switchover is needed but cannot start yet. `condition` gives the reason."""

    condition: Condition
    brief: bool = False  # the wait may end without an event that calls for a pass


def decide_switchover(
    facts: Facts,
    agenda: Agenda,
    *,
    restart: tuple[Pod, str] | None,
    due: Collection[str],
    leaving: Collection[str],
    heard: int,
) -> Switchover | Postponement | None:
    """Decide whether to start or postpone a switchover; None if there is no writer or no need for one.

    `restart` is the pod that a rollout restarts next, with the reason. `due` names all pods with a pending restart, and
    `leaving` those whose DBInstance is being removed. `heard` is the number of reachable volume members.
    """
    writer = facts.writer
    if writer is None or writer.instance_status is None:
        return None
    epoch = writer.instance_status.epoch
    trigger = _find_trigger(facts, agenda, writer, epoch, restart)
    if trigger is None:
        return _check_request(facts, epoch)
    blocked = facts.memory.blocked if facts.memory.blocked and facts.memory.blocked.epoch == epoch else None
    forced = writer.terminating or (blocked is not None and blocked.first_ago >= BLOCKED_S)
    blocker = _find_blocker(facts, agenda, writer, heard) or _find_rival(facts, writer)
    why = blocker
    if not why and blocked and not forced:
        why = _await_transactions(blocked)
    if why:
        reason = "Waiting" if blocker else "OpenTransactions"
        return _postpone(trigger, condition(SWITCHOVER_READY, False, reason, why), brief=True)
    sound = [p for p in facts.instance_pods if is_sound_reader(p) and p.name not in leaving]
    readers = [p for p in sound if trigger.to in ("", p.instance)]
    only_copy = None if writer.terminating else agenda.find_only_copy(Operation.SWITCHOVER)
    if only_copy or not readers:
        lack = only_copy.message if only_copy and readers else _describe_lack(facts, trigger)
        return _postpone(trigger, condition(SWITCHOVER_READY, False, "NoSuccessor", lack))
    cordoned = {node.name for node in facts.nodes if not node.schedulable}
    chosen = decide_promotion(
        _select_fit(facts, readers) or (readers if writer.terminating else []),
        {instance.name: instance.tier for instance in facts.instances},
        asked=facts.memory.asked,
        due={*due, *(p.name for p in readers if p.node in cordoned)},
    )
    if isinstance(chosen, Hold):
        behind = "; ".join(f"{p.name} {'fetches the hot pages' if _is_warming(p) else 'lags'}" for p in readers)
        return _postpone(trigger, condition(SWITCHOVER_READY, False, "CatchingUp", behind), brief=True)
    choice = f"{REQUEST}.to names it" if trigger.to else chosen.reason
    return Switchover(trigger=trigger, writer=writer, epoch=epoch, successor=chosen.pod, choice=choice, forced=forced)


def is_restarted_by_switchover(facts: Facts) -> bool:
    """Whether a rolling restart switches over to a reader before it restarts the writer.

    There is no switchover if the writer is the only instance. Nor is it repeated if the same pod became the writer
    again after the last attempt, because each attempt interrupts commits.
    """
    last = facts.cluster.status.last_failover
    tried = (last.reason, last.status) == (FailoverReason.ROLLOUT, COMPLETED)
    return len(facts.instance_pods) > 1 and not (tried and facts.writer and facts.writer.name == last.old_writer)


def awaits_successor(facts: Facts) -> bool:
    """Whether a switchover should wait, because every eligible reader still has a cold cache or a large lag."""
    lags = [(p, lag) for p in facts.instance_pods if is_sound_reader(p) and (lag := _read_lag(p)) < inf]
    return bool(lags) and all(_is_warming(pod) or lag > FAR_S for pod, lag in lags)


def _find_trigger(
    facts: Facts, agenda: Agenda, writer: Pod, epoch: int, restart: tuple[Pod, str] | None
) -> SwitchoverTrigger | None:
    if writer.terminating:
        return SwitchoverTrigger(reason=FailoverReason.POD_DELETED, message=f"{writer.name} is evicted or deleted")
    if (request := facts.cluster.spec.failover) and agenda.is_requested(Operation.SWITCHOVER):
        return SwitchoverTrigger(
            reason=FailoverReason.REQUESTED, message=f"{REQUEST} ends epoch {epoch}", to=request.to
        )
    if restart and restart[0] == writer and is_restarted_by_switchover(facts):
        return SwitchoverTrigger(
            reason=FailoverReason.ROLLOUT, message=f"{writer.name} is to be restarted: {restart[1]}"
        )
    return None


def _check_request(facts: Facts, epoch: int) -> Postponement | None:
    """Reject a switchover request (`spec.failover`) whose epoch is higher than the current writer's; else return None.

    The mistake is reported because the request would otherwise cause an unexpected switchover once a later writer has
    that epoch.
    """
    request = facts.cluster.spec.failover
    if request is None or request.epoch <= epoch:
        return None
    message = f"{REQUEST}.epoch is {request.epoch}, and status.epoch is only {epoch}; correct or remove {REQUEST}"
    return Postponement(condition=condition(SWITCHOVER_READY, False, "EpochAhead", message))


def _postpone(trigger: SwitchoverTrigger, why: Condition, *, brief: bool = False) -> Postponement | None:
    """Postpone the switchover, or return None if the writer's pod is terminating, since a failover follows anyway.

    `brief` means that the obstacle may disappear without any event that triggers a reconcile pass.
    """
    if trigger.reason is FailoverReason.POD_DELETED:
        return None
    return Postponement(condition={**why, "message": f"{trigger.message}, but {why['message']}"}, brief=brief)


def _find_blocker(facts: Facts, agenda: Agenda, writer: Pod, heard: int) -> str:
    """Return why no switchover may start now, regardless of the successor; empty if one may.

    `agenda` has the cluster's other operations, which may conflict. `heard` is the number of reachable volume members.
    """
    status = facts.cluster.status
    if wait := agenda.find_wait(Operation.SWITCHOVER):
        return wait.message
    if (status.phase, status.writer) != ("available", writer.name):
        return "the cluster is not available yet"
    if find_incompatible(facts):
        return INCOMPATIBLE
    if heard < facts.write_quorum:
        return f"an election needs {facts.write_quorum} storage nodes, and {heard} answer"
    return ""


def _find_rival(facts: Facts, writer: Pod) -> str:
    """Return a message if a pod may still be running for election from an earlier switchover attempt, or ""."""
    asked = facts.memory.asked
    if promoting := next((p for p in facts.instance_pods if p.plays(Role.PROMOTING)), None):
        return f"{promoting.name} is a candidate already"
    if asked and asked.pod != writer.name and asked.ago < RETRY_S:
        return f"the promotion of {asked.pod} has just failed, and will be retried"
    return ""


def _await_transactions(blocked: Blocked) -> str:
    """Describe the open transactions that delay the switchover, or return "" once the next attempt is due.

    The delay doubles with each attempt.
    """
    if blocked.last_ago >= min(max(blocked.first_ago / 2, SOONEST_S), LATEST_S):
        return ""
    return (
        f"transactions through the proxy are open, of {abridge(blocked.open, SHOWN)}; it is tried again, and "
        f"cuts them off {BLOCKED_S / 60:.0f} minutes after the first attempt"
    )


def _describe_lack(facts: Facts, trigger: SwitchoverTrigger) -> str:
    if not trigger.to:
        return "no reader is ready to take over; add one, or see the conditions of the DBInstances"
    if all(instance.name != trigger.to for instance in facts.instances):
        return f"the cluster has no DBInstance {trigger.to!r}; correct {REQUEST}.to"
    return f"{trigger.to} is not ready to take over; see its conditions, or change {REQUEST}.to"


def _select_fit(facts: Facts, readers: Sequence[Pod]) -> list[Pod]:
    """Return the readers that are good switchover targets: those with a warm cache that have caught up.

    After a long wait for such a reader, any reader that is not far behind qualifies.
    """
    warm = [p for p in readers if not _is_warming(p)]
    since = timestamp(facts.cluster.status.condition(SWITCHOVER_READY).last_transition_time) or facts.now
    near = [p for p in warm if _read_lag(p) <= NEAR_S]
    return near or [p for p in warm if _read_lag(p) <= FAR_S and facts.now - since >= PATIENCE_S]


def _is_warming(pod: Pod) -> bool:
    return pod.instance_status is not None and pod.instance_status.warming


def _read_lag(pod: Pod) -> float:
    """Return the lag in seconds; infinity if it is unknown, as for a reader that reaches no storage node."""
    lag = pod.instance_status.lag_seconds if pod.instance_status else None
    return inf if lag is None else lag
