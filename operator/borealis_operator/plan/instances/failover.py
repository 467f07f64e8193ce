"""Decide which instance becomes the writer when there is none.

The operator only requests a promotion, and the storage nodes elect or reject the candidate. A premature request is
therefore harmless. Two concurrent candidates only slow each other down, so the operator asks a second instance only
after the first has timed out.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.mandates import find_highest_mandate
from borealis_engine.contract.status import BacktrackStage, Role

from borealis_operator.api.backtrack import APPLYING
from borealis_operator.api.failover import IN_PROGRESS
from borealis_operator.api.fields import timestamp
from borealis_operator.plan.facts import Asked, Facts, Pod, list_upgraders
from borealis_operator.plan.instances.next_attempt import choose_next_attempt
from borealis_operator.plan.lifecycle.readers import describe_missing_key, has_diverged
from borealis_operator.plan.lifecycle.stranded import describe_only_copy, find_stranded_instance

PROMOTION_S: Final = 20.0  # a promotion that takes longer is given up in favour of the next candidate
ASKED_S: Final = 3.0  # time for an asked pod to show in its status that it is promoting
GATEWAY_S: Final = 30.0  # how long a promotion waits for a gateway that does not start
UNFIT_S: Final = 15.0  # how long a failover skips a reader that would fail as the writer
DEMOTED_S: Final = 60.0  # how long a pod whose promotion did not succeed ranks behind the others
STRANDED: Final = "no instance can replay all commits: see condition ReplayRunning"


@dataclass(frozen=True, slots=True, kw_only=True)
class Promote:
    """Ask this pod to become the writer."""

    pod: Pod
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Hold:
    """The decision not to promote any instance in this pass."""

    reason: str  # empty: there is a writer, or the cluster is not to have one yet
    lost: bool = True  # False: a running pod has not reported yet, and may be the writer


def decide_succession(facts: Facts, *, due: Collection[str], upgrader: Pod | None) -> Promote | Hold:
    """Decide which pod to promote in this pass, if any.

    `due` names the pods that a rollout will restart. `upgrader` is the pod that leads the volume for a change of the
    major version, or is about to. A promotion would abort that change.
    """
    if facts.writer or facts.is_secondary or not (facts.sealed or facts.cluster.status.epoch):
        return Hold(reason="", lost=False)
    unheard = [p.name for p in (*facts.instance_pods, *list_upgraders(facts)) if p.ip and p.runs_unheard]
    if unheard:
        return Hold(reason=f"{unheard[0]} has not reported its status yet", lost=False)
    if upgrader:
        return Hold(reason=f"{upgrader.name} changes the major version; `status.upgrade` has the expected downtime")
    if branching := _describe_branching(facts):
        return Hold(reason=branching)
    tiers = {i.name: i.tier for i in facts.instances if not i.deleting}
    decision = decide_promotion(facts.instance_pods, tiers, asked=facts.memory.asked, due=due)
    if isinstance(decision, Promote):
        decision = _decide_after_failures(facts, tiers) or decision
    if isinstance(decision, Hold):
        return decision
    wait_reason = _explain_region_wait(facts, decision.pod) or _explain_unfit_wait(facts, decision.pod, tiers.keys())
    return Hold(reason=wait_reason) if wait_reason else decision


def _decide_after_failures(facts: Facts, tiers: Mapping[str, int]) -> Promote | Hold | None:
    """Adjust the promotion decision after failed promotions or writer crashes; None if there are no relevant ones."""
    ranked = sorted((p for p in facts.instance_pods if p.instance in tiers), key=lambda p: _rank(p, tiers))
    if (attempt := choose_next_attempt(facts, ranked)) is None:
        return None
    return Promote(pod=attempt.pod, reason=attempt.reason) if attempt.pod else Hold(reason=attempt.reason)


def _describe_branching(facts: Facts) -> str:
    """Return which instance may be starting a new branch of the log, which a promotion would prevent; or empty."""
    if only_copy := describe_only_copy(facts):
        return only_copy
    busy = _find_backtracking(facts)
    return f"{busy.name} is starting a new branch of the transaction log" if busy else ""


def _find_backtracking(facts: Facts) -> Pod | None:
    """Return the instance that is rewinding the database while there is no writer, or is about to; else None."""
    if not any(each.phase == APPLYING for each in facts.open_backtracks):
        return None
    states = ((pod, pod.instance_status.backtrack) for pod in facts.instance_pods if pod.instance_status)
    restoring = (
        pod for pod, it in states if it and it.stage is BacktrackStage.RESTORING and not pod.plays(Role.READER)
    )
    return next(restoring, None) or find_stranded_instance(facts)


def _explain_unfit_wait(facts: Facts, successor: Pod, instances: Collection[str]) -> str:
    """Return why the promotion of a reader that would fail as the writer is delayed; empty if it can proceed.

    For example, a reader with a full disk would win the election and crash, which also terminates its sessions. It is
    better to wait for another instance, such as the old writer, which needs only seconds to become a candidate.
    """
    unfit = {pod.instance for pod in facts.instance_pods if pod.cannot_write}
    if not successor.cannot_write or unfit.issuperset(instances):
        return ""
    status = facts.cluster.status
    last = status.last_failover
    if last.status == IN_PROGRESS:
        is_recent = facts.now - timestamp(last.start_time) < UNFIT_S
    else:
        is_recent = status.phase == Phase.AVAILABLE
    return f"{successor.name} would fail as the writer; waiting for another instance to start" if is_recent else ""


def _explain_region_wait(facts: Facts, successor: Pod) -> str:
    """Return why a promotion must wait because another region may be the primary now; empty if it can proceed.

    After an outage of this region, the gateway must first ask the other regions whether one has become the primary.
    That check is skipped if some instance still has the operator's permission to start a failover election. The
    permission is granted only while a writer serves, so that instance has run ever since, and the region was not down.
    """
    if facts.volume is None or (known := facts.volume.config.regions) is None or not known.peers:
        return ""
    status = facts.gateway.instance_status if facts.gateway else None  # its peers' reports are valid in any generation
    seen = status.gateway if status else None
    if (highest := find_highest_mandate(known, seen)).primary != known.region:
        return f"region {highest.primary} is the primary in term {highest.term}"
    has_turn = any((it := pod.instance_status) and it.turn and it.turn.allowed for pod in facts.instance_pods)
    # A restarted container starts with the peer list from the time its pod was created
    has_asked = status and seen and status.revision >= facts.volume.config.revision and not seen.asking
    if has_turn or has_asked or successor.agent.role_for > GATEWAY_S:
        return ""
    return "the gateway first asks the other regions whether one has taken over"


def decide_promotion(
    pods: Sequence[Pod], tiers: Mapping[str, int], *, asked: Asked | None, due: Collection[str] = ()
) -> Promote | Hold:
    """Choose the instance to promote when no live pod is the writer, or explain why there is none yet.

    The lowest promotion tier wins, as in RDS, and then the pod that has replayed the most. `tiers` is keyed by
    DBInstance name. These pods rank behind all others, from better to worse: those in `due`, which restart soon;
    readers that are not ready; diverged readers; the pod whose last promotion did not succeed; and readers that cannot
    write. An instance that cannot replay a record of the log is no candidate.
    """
    alive = [p for p in pods if p.instance_status and not p.terminating and p.instance in tiers]
    under_way = [p for p in alive if p.plays(Role.PROMOTING) or _switches(p)]
    if any(p.agent.role_for <= PROMOTION_S for p in under_way):
        return Hold(reason=f"{under_way[0].name} is being promoted")
    keyless = {p.name: why for p in alive if (why := describe_missing_key(p))}
    stranded = {p.name: STRANDED for p in alive if p.instance_status and p.instance_status.stranded}
    unable = stranded | keyless
    candidates = _candidates([p for p in alive if p.name not in unable])
    if not candidates:
        return Hold(reason=next(iter(unable.values()), "no instance can become the writer yet"))
    waiting = next((p for p in candidates if asked and asked.ago < ASKED_S and p.name == asked.pod), None)
    if waiting and asked and asked.ago < 1.0:
        return Hold(reason=f"the promotion of {waiting.name} was just requested")
    demoted = asked.pod if asked and ASKED_S <= asked.ago < DEMOTED_S else ""
    chosen = waiting or min(
        candidates,
        key=lambda p: (
            p.cannot_write,
            p.name == demoted,
            has_diverged(p),
            not p.serves(Role.READER),
            p.name in due,
            *_rank(p, tiers),
        ),
    )
    reason = f"promotion tier {tiers[chosen.instance]}, replayed {_replayed(chosen)}"
    return Promote(pod=chosen, reason=f"{reason}, although it has diverged" if has_diverged(chosen) else reason)


def _switches(pod: Pod) -> bool:
    """Return whether the pod is a writer that has stopped its server in order to carry out a backtrack.

    No other pod should be promoted meanwhile, because the backtrack would have to start again.
    """
    backtrack = pod.instance_status.backtrack if pod.instance_status else None
    return backtrack is not None and backtrack.stage is BacktrackStage.SWITCHING


def _candidates(alive: Sequence[Pod]) -> list[Pod]:
    """Return the pods that can be promoted: the readers, or the starting instances of a volume with no page image."""
    readers = [p for p in alive if p.plays(Role.READER)]
    if readers or any(p.plays(Role.ATTACHING) for p in alive):
        return readers
    return [p for p in alive if p.plays(Role.STARTING)]


def _rank(pod: Pod, tiers: Mapping[str, int]) -> tuple[int, int, str]:
    return (tiers[pod.instance], -_replayed(pod), pod.instance)


def _replayed(pod: Pod) -> int:
    status = pod.instance_status
    return status.replay_lsn if status else 0
