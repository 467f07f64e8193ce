"""Decide which instance becomes the writer when there is none.

The operator only asks; the storage nodes elect or refuse. So asking too early costs nothing, and asking two instances
at once is merely slow: the operator asks a second one only after the first has had its time.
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
from borealis_operator.plan.facts import Asked, Facts, Pod
from borealis_operator.plan.instances.next_attempt import choose_next_attempt
from borealis_operator.plan.lifecycle.readers import describe_missing_key, has_diverged
from borealis_operator.plan.lifecycle.stranded import find_resyncing, find_stranded_instance
from borealis_operator.plan.major_upgrade.request import find_leading_upgrader, list_upgraders

PROMOTION_S: Final = 20.0  # a promotion that takes longer is given up in favour of the next candidate
ASKED_S: Final = 3.0  # time for an asked pod to show in its status that it is promoting
GATEWAY_S: Final = 30.0  # for so long, a successor waits for a gateway that does not start
UNFIT_S: Final = 15.0  # for so long, a failover passes over a reader that would fail as the writer
VAIN_S: Final = 60.0  # for so long, a pod that was asked in vain comes after those that were not


@dataclass(frozen=True, slots=True, kw_only=True)
class Promote:
    """Ask this pod to become the writer."""

    pod: Pod
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Hold:
    """Ask no pod now."""

    reason: str  # empty: there is a writer, or the cluster is not to have one yet
    lost: bool = True  # False: a running pod has not been heard yet, and may be the writer


def decide_succession(facts: Facts, due: Collection[str]) -> Promote | Hold:
    """Return which pod to ask in this pass, if any; `due` are names of pods that a rollout is to restart."""
    if facts.writer or facts.is_secondary or not (facts.sealed or facts.cluster.status.epoch):
        return Hold(reason="", lost=False)
    unheard = [p.name for p in (*facts.instance_pods, *list_upgraders(facts)) if p.ip and p.runs_unheard]
    if unheard:
        return Hold(reason=f"{unheard[0]} has not reported its status yet", lost=False)
    if upgrader := find_leading_upgrader(facts):
        return Hold(reason=f"{upgrader.name} changes the major version; `status.upgrade` has the expected downtime")
    if busy := find_resyncing(facts) or _find_backtracking(facts):
        return Hold(reason=f"{busy.name} is starting a new branch of the transaction log")
    tiers = {i.name: i.tier for i in facts.instances if not i.deleting}
    decision = decide_promotion(facts.instance_pods, tiers, asked=facts.memory.asked, due=due)
    if isinstance(decision, Promote):
        decision = _heed_failures(facts, tiers) or decision
    if isinstance(decision, Hold):
        return decision
    doubt = _doubt_mandate(facts, decision.pod) or _doubt_fitness(facts, decision.pod, tiers.keys())
    return Hold(reason=doubt) if doubt else decision


def _heed_failures(facts: Facts, tiers: Mapping[str, int]) -> Promote | Hold | None:
    """Return the decision after failed promotions or writers; None if there were none that matter."""
    ranked = sorted((p for p in facts.instance_pods if p.instance in tiers), key=lambda p: _rank(p, tiers))
    if (attempt := choose_next_attempt(facts, ranked)) is None:
        return None
    return Promote(pod=attempt.pod, reason=attempt.reason) if attempt.pod else Hold(reason=attempt.reason)


def _find_backtracking(facts: Facts) -> Pod | None:
    """Return the instance that carries out a Backtrack without a writer, or is about to. That may take minutes."""
    if not any(each.phase == APPLYING for each in facts.open_backtracks):
        return None
    told = ((pod, pod.instance_status.backtrack) for pod in facts.instance_pods if pod.instance_status)
    restoring = (pod for pod, it in told if it and it.stage is BacktrackStage.RESTORING and not pod.plays(Role.READER))
    return next(restoring, None) or find_stranded_instance(facts)


def _doubt_fitness(facts: Facts, successor: Pod, instances: Collection[str]) -> str:
    """Say why the best reader is not promoted yet; empty if it is.

    A reader with a full disk would win the election and crash, which ends its sessions too. Another instance, such as
    the old writer, needs only seconds to become a reader.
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


def _doubt_mandate(facts: Facts, successor: Pod) -> str:
    """Say why another region may be the primary by now; empty if this one may have a writer.

    An instance with a turn has run beside a writer. So its region was not down, and a failover waits for no gateway.
    """
    if facts.volume is None or (known := facts.volume.config.regions) is None or not known.peers:
        return ""
    status = facts.gateway.instance_status if facts.gateway else None  # what it hears holds in any generation
    seen = status.gateway if status else None
    if (highest := find_highest_mandate(known, seen)).primary != known.region:
        return f"region {highest.primary} is the primary in term {highest.term}"
    has_turn = any((it := pod.instance_status) and it.turn and it.turn.allowed for pod in facts.instance_pods)
    # A restarted container begins with the peers of the day on which its pod was made
    has_asked = status and seen and status.revision >= facts.volume.config.revision and not seen.asking
    if has_turn or has_asked or successor.agent.role_for > GATEWAY_S:
        return ""
    return "the gateway first asks the other regions whether one has taken over"


def decide_promotion(
    pods: Sequence[Pod], tiers: Mapping[str, int], *, asked: Asked | None, due: Collection[str] = ()
) -> Promote | Hold:
    """Choose the successor, or say why there is none yet; for use when no live pod is the writer.

    The lowest promotion tier comes first, as in RDS, then the pod that has replayed most. A pod that was asked last and
    is a reader again could not do it, and lets the others try. `tiers` is by name of the DBInstance. Pods in `due` are
    to be restarted soon, so they come after the others. Readers that do not replay come after those, then
    readers with other rows than the writer's. Readers that refuse to write or have stopped at a transaction come last.
    """
    alive = [p for p in pods if p.instance_status and not p.terminating and p.instance in tiers]
    under_way = [p for p in alive if p.plays(Role.PROMOTING) or _switches(p)]
    if any(p.agent.role_for <= PROMOTION_S for p in under_way):
        return Hold(reason=f"{under_way[0].name} is being promoted")
    keyless = {p.name: why for p in alive if (why := describe_missing_key(p))}
    candidates = _candidates([p for p in alive if p.name not in keyless])
    if not candidates:
        return Hold(reason=next(iter(keyless.values()), "no instance can become the writer yet"))
    waiting = next((p for p in candidates if asked and asked.ago < ASKED_S and p.name == asked.pod), None)
    if waiting and asked and asked.ago < 1.0:
        return Hold(reason=f"the promotion of {waiting.name} was just requested")
    vain = asked.pod if asked and ASKED_S <= asked.ago < VAIN_S else ""
    chosen = waiting or min(
        candidates,
        key=lambda p: (
            p.cannot_write,
            p.name == vain,
            has_diverged(p),
            not p.serves(Role.READER),
            p.name in due,
            *_rank(p, tiers),
        ),
    )
    reason = f"promotion tier {tiers[chosen.instance]}, replayed {_replayed(chosen)}"
    return Promote(pod=chosen, reason=f"{reason}, although it has diverged" if has_diverged(chosen) else reason)


def _switches(pod: Pod) -> bool:
    """Whether the writer has stopped for a backtrack. Another election would make it begin again."""
    backtrack = pod.instance_status.backtrack if pod.instance_status else None
    return backtrack is not None and backtrack.stage is BacktrackStage.SWITCHING


def _candidates(alive: Sequence[Pod]) -> list[Pod]:
    """Return the readers. If there is none and none attaches, return the instances of a volume without an image."""
    readers = [p for p in alive if p.plays(Role.READER)]
    if readers or any(p.plays(Role.ATTACHING) for p in alive):
        return readers
    return [p for p in alive if p.plays(Role.STARTING)]


def _rank(pod: Pod, tiers: Mapping[str, int]) -> tuple[int, int, str]:
    return (tiers[pod.instance], -_replayed(pod), pod.instance)


def _replayed(pod: Pod) -> int:
    status = pod.instance_status
    return status.replay_lsn if status else 0
