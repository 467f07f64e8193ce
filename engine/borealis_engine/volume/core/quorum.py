"""Quorum arithmetic: a write and an election each need four of the six members. No other module counts members.

Any two sets of four members overlap, so only one candidate can win an epoch. Sets of three need not overlap. During a
member replacement, the joint configuration has two voting sets, the old and the new six members, and a quorum needs
four of each. Such a quorum overlaps every quorum of the preceding and of the following configuration.

The code calls a voting set a "six", even in a development volume, which has fewer members and needs a majority of them.
"""

from collections.abc import Collection, Iterable, Mapping

from borealis_engine.contract.volume import MEMBERS, MemberId, VolumeConfig, majority
from borealis_engine.volume.core.messages import Position

type Sixes = tuple[frozenset[MemberId], ...]  # four members of each must agree


def sixes(config: VolumeConfig) -> Sixes:
    """Return the voting sets of a configuration: one, or the old and the new set while a member joins.

    When a volume grows from one member to two, the new member has no vote while it joins, because every commit would
    have to wait for it. That is safe, because any quorum of the two members includes the original member.
    """
    old = frozenset(member.id for member in config.members)
    if config.joining is None or len(old) == 1:
        return (old,)
    return (old, frozenset(member.id for member in config.next_members))


def joiner(config: VolumeConfig) -> MemberId | None:
    """Return the member that is joining, or None."""
    return config.joining.member.id if config.joining is not None else None


def elects(sixes: Sixes, agreed: Collection[MemberId]) -> bool:
    """Return whether the members in `agreed` form an election quorum in each of the voting sets `sixes`."""
    return all(len(six.intersection(agreed)) >= majority(len(six)) for six in sixes)


def blocks(sixes: Sixes, refused: Collection[MemberId]) -> bool:
    """Return whether so many members have `refused` that one of the voting sets `sixes` cannot reach a quorum."""
    return any(len(six.difference(refused)) < majority(len(six)) for six in sixes)


def voters(answers: Mapping[MemberId, Position], joiner: MemberId | None) -> Mapping[MemberId, Position]:
    """Return the answers that count in an election.

    The answer of a member that is joining the volume counts only once it has entered the newest epoch that the other
    members know. It then has all log that the leader of that epoch recovered, and has promised to reject older epochs.
    """
    if joiner is None or joiner not in answers:
        return answers
    others = {member: position for member, position in answers.items() if member != joiner}
    newest = max((position.rank[0] for position in others.values()), default=0)
    position = answers[joiner]
    return answers if position.history and position.rank[0] >= newest else others


def covered(values: Iterable[int], members: int = MEMBERS) -> int:
    """Return the highest value that a majority of `members` nodes have reached; 0 if too few report."""
    ordered = sorted(values, reverse=True)
    needed = majority(members)
    return ordered[needed - 1] if len(ordered) >= needed else 0


def covered_time(values: Iterable[float], members: int = MEMBERS) -> float:
    """Return the latest time at or after which a majority of `members` nodes have responded.

    Return minus infinity if too few have responded.
    """
    ordered = sorted(values, reverse=True)
    needed = majority(members)
    return ordered[needed - 1] if len(ordered) >= needed else float("-inf")
