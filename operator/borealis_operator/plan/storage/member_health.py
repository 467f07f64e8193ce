"""Assess one storage node: its health, its problem, the Kubernetes node of its disk, and whether it may recover.

`assess_storage` calls this once per pass for each member. The conditions, the Events, `status.storageNodes` and the
decision to replace a member all use the same result, so they never disagree.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from borealis_engine.contract.reasons import StatusReason, read_reason
from borealis_engine.contract.status import StorageState, StorageStatus
from borealis_engine.contract.volume import Member

from borealis_operator.api.claim import Claim
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.render.objects import rfc3339

SLOW_BY_THEMSELVES: Final = 1  # if more other members are slow too, they are assumed to share a cause
MISSING = "missing"
SILENT = "not-responding"


class Fate(Enum):
    """The prognosis for a member: whether it can be expected to recover if the operator waits."""

    GOOD = "good"
    OPEN = "open"  # starting, catching up, or has not reported yet
    UNHEALTHY = "ailing"  # may heal by itself: the operator waits, and replaces it if that takes too long
    FULL = "full"  # needs more space: a replacement of the same size would be full too
    LOST = "lost"  # its disk never comes back


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberHealth:
    """The assessed health of one storage node.

    A member can be both `good` and LOST: its PVC is being deleted, and the disk disappears with the pod. It can also be
    `good` and UNHEALTHY: it has all its data, but its acknowledgements reach the writer late.
    """

    member: Member
    state: str  # the state it reports, else `missing` (no pod) or `not-responding`
    good: bool  # it holds all that a member should hold now
    fate: Fate
    problem: str  # words that follow its name, such as "is missing"; empty if there is none
    node: str  # the Kubernetes node of its disk, as far as known
    since: str = ""  # RFC 3339: since when it is good, or not good
    waited: float = 0.0  # seconds for which the operator has waited for it to recover
    status: StorageStatus | None  # None: it does not answer
    unreachable: bool = False  # its pod runs, and nothing comes back from its address, not even a refusal

    @property
    def failed(self) -> bool:
        """Whether the member itself reports that its disk has failed."""
        return self.state == StorageState.FAILED.value

    @property
    def slow(self) -> bool:
        """Whether the member's only problem is that its acknowledgements reach the writer late."""
        return self.good and self.fate is Fate.UNHEALTHY


def judge_member(facts: Facts, member: Member, *, joins: bool = False, pages: bool = False) -> MemberHealth:
    """Assess the health of one storage node. The caller fills in how long it has been unhealthy (`waited`).

    A node that `joins` as a replacement must have a PVC that was created for it. A node that stores only `pages` is
    healthy without any log.
    """
    pod = next((p for p in facts.storage_pods if p.name == member.name), None)
    claim = facts.claim(member.name)
    status = pod.storage_status if pod else None
    before = _entry(facts, member)
    wanted = (StorageState.EMPTY, StorageState.CURRENT) if pages else _good_states(facts)
    good = status is not None and status.state in wanted
    node = (pod.node if pod else "") or str(before.get("node", "")) or (claim.node if claim else "")
    fate, problem = _diagnose(facts, member, pod, status, node)
    if good:
        fate, problem = (Fate.GOOD, "") if joins else _lateness(facts, member)
    if facts.sealed and (loss := _loss(member, claim, status, joins=joins)):
        fate = Fate.LOST
        problem = loss
    same = before.get("since") and (before.get("state") in [state.value for state in wanted]) == good
    absent_state = SILENT if pod else MISSING
    return MemberHealth(
        member=member,
        state=status.state.value if status else absent_state,
        good=good,
        fate=fate,
        problem=problem,
        node=node,
        since=str(before["since"]) if same else rfc3339(facts.now),
        status=status,
        unreachable=pod is not None and pod.phase == "Running" and pod.agent.suspect and not pod.agent.refused,
    )


def _good_states(facts: Facts) -> tuple[StorageState, ...]:
    """Return the states in which a member counts as healthy: CURRENT, and also EMPTY while the volume has no data."""
    begun = (facts.cluster.status.epoch or facts.writer) and not facts.awaits_seed
    return (StorageState.CURRENT,) if begun else (StorageState.EMPTY, StorageState.CURRENT)


def _entry(facts: Facts, member: Member) -> Mapping[str, Any]:
    """Return the entry of a member in `status.storageNodes`; empty if it has none yet."""
    entries = facts.cluster.status.raw.get("storageNodes") or ()
    return next((e for e in entries if e.get("name") == member.name and e.get("id") == member.id), {})


def _loss(member: Member, claim: Claim | None, status: StorageStatus | None, *, joins: bool) -> str:
    """Return why the member's disk is certainly lost; empty if it is not.

    `claim` is the member's PVC. A member that `joins` as a replacement must have a PVC that was created for it.
    """
    if claim is None:
        return "has lost its claim"
    owner = claim.member
    if owner is None:  # an older operator did not record it
        owner = "" if joins else member.id
    if owner != member.id:
        return "has lost its claim: the one of its name was made for another storage node"
    if claim.deleting:
        return "is losing its disk, because its claim is being deleted"
    if status is None and claim.phase == "Lost":
        return "has lost its disk: its claim says Lost"
    return "has an empty disk" if status and status.state is StorageState.DISK_LOST else ""


def _diagnose(
    facts: Facts, member: Member, pod: Pod | None, status: StorageStatus | None, node: str
) -> tuple[Fate, str]:
    """Return the prognosis and the problem description for a member that is not current."""
    if status is None:
        if pod and pod.runs_unheard:
            return Fate.OPEN, "has not reported its status yet"
        there = not node or facts.nodes_error or any(n.name == node for n in facts.nodes)
        gone = "" if there else f": Kubernetes node {node} is gone"
        fits = f"fits no node of zone {member.zone}" if pod and pod.unschedulable else "does not answer"
        return Fate.UNHEALTHY, (fits if pod else "is missing") + gone
    problem = f"is {status.state.value}" + (f" ({status.message})" if status.message else "")
    if status.state is not StorageState.FAILED:
        return Fate.OPEN, problem
    is_full = read_reason(status.reason, status.message) == StatusReason.DISK_FULL
    return (Fate.FULL if is_full else Fate.UNHEALTHY), problem


def _lateness(facts: Facts, member: Member) -> tuple[Fate, str]:
    """Return UNHEALTHY with a description if the volume's leader reports this member as slow; otherwise GOOD."""
    writer = facts.leader.instance_status if facts.leader else None
    seconds = writer.slow.get(member.name) if writer else None
    return (Fate.GOOD, "") if seconds is None else (Fate.UNHEALTHY, f"is slow (for {seconds} s)")


def find_lacking(members: Sequence[MemberHealth]) -> list[MemberHealth]:
    """Return the reachable storage nodes that may still be missing some of their pages.

    A node catches up on the short log long before it has all its pages, which may exist on few other disks.
    """
    known = [(member, member.status) for member in members if member.status]
    if not any(status.images for _, status in known):
        return []
    return [member for member, status in known if status.pages_missing or not status.pages_revision]


def shared_cause(health: MemberHealth, members: Sequence[MemberHealth]) -> str:
    """Describe the common cause if this storage node and others are slow together; otherwise return "".

    If both members of a zone are slow, the cause is that zone's network. If three members are slow, it is the writer's
    network.
    """
    others = [m for m in members if m.slow and m.member.id != health.member.id] if health.slow else []
    zone = health.member.zone
    if any(m.member.zone == zone for m in others):
        return f"the other one of zone {zone} is slow too, and a new one would be: look at the zone's network"
    return "more are slow: look at the writer's node and its network" if len(others) > SLOW_BY_THEMSELVES else ""
