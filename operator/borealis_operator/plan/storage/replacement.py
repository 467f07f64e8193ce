"""Decide which storage node to replace, and when to complete or abandon a replacement.

The operator replaces one member at a time, and only while four others are current, so a replacement never breaks the
quorum. It waits for a member that may come back, and replaces a lost one immediately. It also replaces a member that
stays slow, unless its zone or the writer is the cause. The reason for each decision appears in the status.

A new member has the whole log within seconds, but may need hours to fetch its pages. No readable disk is therefore
discarded while another member lacks pages, because it may hold their last copy.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from borealis_engine.contract.volume import MEMBERS, MemberId, majority

from borealis_operator.plan.storage.member_health import Fate, MemberHealth, find_lacking, shared_cause


@dataclass(frozen=True, slots=True, kw_only=True)
class Begin:
    """The decision to create a new storage node that replaces `old`."""

    old: MemberHealth
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Grow:
    """The decision to add a storage node to a volume that has fewer than six members."""

    zone: str
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Complete:
    """The decision to make the joining storage node a full member, now that it has the whole log."""

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class GiveUp:
    """The decision to abandon a replacement: the new storage node is removed, and the old one stays."""

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Stay:
    """Leave the membership as it is; an empty reason means that nothing calls for a change."""

    reason: str = ""


type MembershipDecision = Begin | Grow | Complete | GiveUp | Stay


def is_due(health: MemberHealth, delay: float) -> bool:
    """Return whether a member should be replaced: it is lost, or has been unhealthy for at least `delay` seconds."""
    return health.fate is Fate.LOST or (health.fate is Fate.UNHEALTHY and health.waited >= delay)


def decide_replacement(
    members: Sequence[MemberHealth], *, delay: float, schedulable: Collection[MemberId]
) -> Begin | Stay:
    """Choose the volume member to replace, or explain why none is replaced. Call this only while no member is joining.

    Lost members come first, then those with the longest outage. `schedulable` lists the members whose replacement could
    be scheduled on some Kubernetes node.
    """
    due = sorted((m for m in members if is_due(m, delay)), key=lambda m: (m.fate is not Fate.LOST, -m.waited))
    if not due:
        return Stay()
    placeable = [m for m in due if m.member.id in schedulable]
    if not placeable:
        other = "other " if due[0].slow or due[0].unreachable else ""
        return Stay(reason=f"no {other}Kubernetes node of zone {due[0].member.zone} can run a replacement")
    held = [_hindrance(m, members) for m in placeable]
    for chosen, hindrance in zip(placeable, held, strict=True):
        if not hindrance:
            return Begin(old=chosen, reason=f"{chosen.member.name} {chosen.problem}")
    return Stay(reason=held[0])


def decide_addition(members: Sequence[MemberHealth], zone: str) -> Grow | Stay:
    """Decide whether to add a storage node now to a volume that is growing to six members.

    `zone` is the new node's zone, or empty if no zone is available.
    """
    if behind := [each for each in members if not each.good] or find_lacking(members):
        return Stay(reason=f"the next storage node is added once {behind[0].member.name} is current")
    if not zone:
        return Stay(reason="further storage nodes need Kubernetes nodes in three zones; add them, or clone the cluster")
    return Grow(zone=zone, reason=f"it becomes copy {len(members) + 1} of {MEMBERS}")


def _hindrance(chosen: MemberHealth, members: Sequence[MemberHealth]) -> str:
    """Return why a member that is due for replacement must not be replaced now; empty if it may be."""
    others = [m for m in members if m is not chosen and m.good]
    if len(members) <= 2:
        return (
            "it cannot be replaced in a development cluster; if its disk is lost, restore the cluster from its backup"
        )
    if len(others) < (needed := majority(len(members))):
        return f"it cannot be replaced while fewer than {needed} others are current ({len(others)} are)"
    if chosen.slow and len(others) < len(members) - 1:
        return "it is replaced once all others are current"
    if chosen.fate is not Fate.LOST and (lacking := find_lacking([m for m in members if m is not chosen])):
        return f"it is replaced once {lacking[0].member.name} has fetched its pages, which it may have the last copy of"
    return shared_cause(chosen, members)


def decide_joining(
    old: MemberHealth | None, new: MemberHealth, *, generation: int, delay: float, far: bool
) -> Complete | GiveUp | Stay:
    """Decide whether to complete, abandon or continue the replacement of storage node `old` by `new`.

    `old` is None if a node is only added. `generation` is that of the transitional configuration that lists both nodes.
    `far` means that the new node has copied so much of the log that finishing is cheaper than reverting.
    """
    name = new.member.name
    if new.good and new.fate is Fate.GOOD and new.status and new.status.generation >= generation:
        if (old is None or old.good) and new in find_lacking([*filter(None, [old]), new]):
            before = f" before {old.member.name} goes" if old else ""
            return Stay(reason=f"{name} has the log, and fetches the pages{before}")
        return Complete(reason=f"{name} is current")
    if new.fate is Fate.LOST or (new.fate is Fate.UNHEALTHY and new.failed):
        return GiveUp(reason=f"{name} {new.problem}")
    if old and old.good and old.fate is Fate.GOOD and not old.waited and not far:
        return GiveUp(reason=f"{old.member.name} is current again")
    if new.fate is Fate.UNHEALTHY and (new.node or (old and old.good)) and new.waited >= delay:
        return GiveUp(reason=f"{name} {new.problem}")
    return Stay(reason=f"{name} {new.problem or 'is current, and has yet to learn of its place'}")
