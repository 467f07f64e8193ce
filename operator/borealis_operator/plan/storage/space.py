"""Assess how full the storage nodes are, and whether the database must become read-only.

A volume normally grows long before that (see growth.py). If it cannot, condition `StorageSpace` warns from 80 % and
names the fields to change. A full member accepts no log, so the volume becomes read-only while four members can still
store the writes in flight. Reads, failover and deletion of the cluster keep working.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.quantities import parse_bytes
from borealis_engine.contract.status import StorageState
from borealis_engine.contract.volume import MEMBERS, WRITE_QUORUM

from borealis_operator.plan.conditions import NO_EVIDENCE, Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.storage.growth import Growth, decide_growth

SPACE: Final = "StorageSpace"
STUCK: Final = 0.80
STUCK_BACK: Final = 0.78
NEARLY_FULL: Final = 0.85
NEARLY_FULL_BACK: Final = 0.83
FULL: Final = 0.95
FULL_BACK: Final = 0.93
NOTABLE: Final = FULL - FULL_BACK  # of a storage node; freeing less would not end a shortage
ACKS: Final = (StorageState.EMPTY, StorageState.CATCHING_UP, StorageState.CURRENT)


@dataclass(frozen=True, slots=True, kw_only=True)
class Fullness:
    """How full one storage node is."""

    name: str
    share: float  # used bytes, divided by its limit: its claim or its disk, whichever is smaller
    lasting: float  # the same without spilled pages
    occupied: float  # `lasting`, and the writer's spilled pages, which the storage node must not delete
    acks: bool  # it takes part in commits


@dataclass(frozen=True, slots=True, kw_only=True)
class Space:
    """The disk usage of the storage nodes that report it, and whether the volume is full or should be enlarged."""

    members: tuple[Fullness, ...]  # by name
    page_nodes: tuple[Fullness, ...]  # by name
    growth: Growth
    full: bool  # fewer than four members have free space, so the volume must not be written to
    needed: int = WRITE_QUORUM  # members that must have free space
    spare: int = MEMBERS - WRITE_QUORUM  # members that may be full
    before: str  # the reason of condition `StorageSpace` as it was written last; empty if it never was

    @property
    def nodes(self) -> tuple[Fullness, ...]:
        """All storage nodes that report how full they are."""
        return (*self.members, *self.page_nodes)

    @property
    def has_protected(self) -> bool:
        """Whether the writer's spilled pages take a notable part of a storage node."""
        return any(node.occupied - node.lasting >= NOTABLE for node in self.nodes)

    @property
    def used(self) -> float | None:
        """The used fraction of the fullest storage node; None if no node reports its usage."""
        return max((node.share for node in self.nodes), default=None)


def judge_space(facts: Facts) -> Space:
    """Assess the free space on the storage nodes.

    A full volume stays full until its members are well below the limit again. If too few members have reported to
    decide, as right after the operator starts, the previous state is kept.
    """
    before = facts.cluster.status.condition(SPACE).reason
    limit = FULL_BACK if before == "Full" else FULL
    members = tuple(_measure(facts, facts.member_pods))
    names = {node.name for node in facts.volume.config.page_nodes} if facts.volume else set()
    page_nodes = tuple(_measure(facts, [pod for pod in facts.storage_pods if pod.name in names]))
    full = sum(1 for member in members if member.occupied >= limit)
    with_space = sum(1 for member in members if member.occupied < limit and member.acks)
    unheard = sum(1 for pod in facts.member_pods if pod.ip and pod.runs_unheard)
    needed = facts.write_quorum
    unknown = full + with_space < needed or with_space < needed <= with_space + unheard
    return Space(
        members=members,
        page_nodes=page_nodes,
        growth=decide_growth(facts),
        full=before == "Full" if unknown else with_space < needed,
        needed=needed,
        spare=facts.member_count - needed,
        before=before,
    )


def space_condition(space: Space, writer: Pod | None) -> Condition:
    """Return the StorageSpace condition, which names the storage nodes that are filling up and the remedy."""
    if space.full:
        names = _names(space.members, FULL_BACK) or "see StorageHealthy"
        lack = f"fewer than {space.needed} storage nodes have" if space.needed > 1 else "the storage node has no"
        message = (
            f"{lack} free space, so the database is read-only: "
            f"{names}; {_outlook(space)}; it can be written again below {FULL_BACK:.0%}"
        )
        return condition(SPACE, False, "Full", message)
    if writer and (status := writer.instance_status) and status.full:
        message = f"{writer.name} has made the database read-only in time: {status.full}; {_outlook(space)}"
        return condition(SPACE, False, "Full", message)
    limit = NEARLY_FULL if space.before in ("", "Enough", NO_EVIDENCE) else NEARLY_FULL_BACK
    if any(node.occupied >= limit for node in space.nodes):
        names = _names(space.nodes, limit)
        message = f"storage nodes are nearly full: {names}; {_outlook(space)}; it becomes read-only at {FULL:.0%}"
        return condition(SPACE, False, "NearlyFull", message)
    limit = STUCK if space.before in ("", "Enough", NO_EVIDENCE) else STUCK_BACK
    if space.growth.blocker and any(node.share >= limit for node in space.nodes):
        message = f"storage nodes fill up: {_names(space.nodes, limit)}; {_outlook(space)}"
        return condition(SPACE, False, "CannotGrow", message)
    if space.growth.failure:
        return condition(SPACE, False, "ExpansionFails", space.growth.failure)
    return condition(SPACE, True, "Enough", f"every storage node is less than {NEARLY_FULL:.0%} full")


def _outlook(space: Space) -> str:
    if space.has_protected:
        return f"the writer's spilled pages stay until a page image replaces them; {_describe_growth(space)}"
    return _describe_growth(space)


def _describe_growth(space: Space) -> str:
    """Describe whether the volume is growing, why it cannot grow, or how the user can enlarge it."""
    if space.growth.blocker:
        return f"the volume cannot grow: {space.growth.blocker}"
    if space.growth.failure:
        return space.growth.failure
    return "the volume is growing" if space.growth.under_way else "enlarge the claims, or the disks behind them"


def _measure(facts: Facts, pods: Iterable[Pod]) -> Iterator[Fullness]:
    for pod in sorted(pods, key=lambda pod: pod.name):
        status = pod.storage_status
        disk = status.bytes_used + status.bytes_free if status else 0
        if status and disk > 0:
            limit = min(disk, _claimed(facts, pod) or disk)
            lasting = (status.bytes_used - status.spilled_bytes) / limit
            yield Fullness(
                name=pod.name,
                share=status.bytes_used / limit,
                lasting=lasting,
                occupied=lasting + status.protected_bytes / limit,
                acks=status.state in ACKS,
            )


def _claimed(facts: Facts, pod: Pod) -> int:
    """Return the bytes of a storage node's claim: as provisioned, else as requested; 0 if neither can be read."""
    claim = facts.claim(pod.name)
    return claim.bytes if claim else parse_bytes(facts.cluster.spec.storage.size)


def _names(nodes: Iterable[Fullness], limit: float) -> str:
    return ", ".join(f"{node.name} ({node.share:.0%})" for node in nodes if node.share >= limit)
