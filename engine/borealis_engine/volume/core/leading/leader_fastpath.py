"""Hands the leader's commit path to the native library (`lend`), and merges the results back (`take_back`).

The leader is lent while a quorum is streaming and only log and acks arrive. The library sends log to the members that
are in sync and counts their acks, with the rules and quorums of `Leader`. Its progress is merged before anything else
accesses the leader. Invariant: the core then recomputes the durable LSN, and must get the same result.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from borealis_engine.contract.volume import Epoch, Lsn, MemberId
from borealis_engine.volume.core.errors import SafetyViolated
from borealis_engine.volume.core.leading.leader import IN_FLIGHT, Leader
from borealis_engine.volume.core.leading.peer import Peer, PeerStage
from borealis_engine.volume.core.quorum import Sixes

HEADWAY: Final = 8 << 20  # bytes: twice what may be sent while a leader is lent


class LentPeer(NamedTuple):
    """The state of one member, copied from `Peer` for the native library."""

    id: MemberId
    stream: int
    streaming: bool  # it is sent log
    acked: Lsn
    next: Lsn
    durable_sent: Lsn
    feeding: bool


class LentLeader(NamedTuple):
    """The leader state that is handed to the native library."""

    epoch: Epoch
    start: Lsn  # of the epoch's entry: a member that ends below holds nothing of the epoch
    end: Lsn  # where the next byte belongs
    durable: Lsn
    limit: int  # bytes that may have been sent and not be durable
    beat: int  # the last one
    announce_at: float | None
    sixes: Sixes  # voting sets; log is durable once a quorum of each set holds it
    peers: tuple[LentPeer, ...]


class PeerProgress(NamedTuple):
    """The log that the C fast path has sent to one storage node, and that node's acknowledgements.

    `generation` is the membership generation in the node's latest acknowledgement, or 0 if there was none.
    """

    acked: Lsn
    next: Lsn
    durable_sent: Lsn
    feeding: bool
    beat_answered: int  # the highest
    generation: int  # that came with its latest ack of the epoch
    beats: Sequence[tuple[int, float]]  # (beat, send time) of each message sent, in order


class LeaderProgress(NamedTuple):
    """The progress that the native library made while it ran the leader's commit path."""

    log: bytes  # log as it was sent (encrypted, if the epoch is), from the leader's `end` on
    durable: Lsn
    beat: int
    announce_at: float | None
    peers: Mapping[MemberId, PeerProgress]


def lend(leader: Leader) -> LentLeader | None:
    """Return the leader's state for the native library, or None if pending work needs the Python core.

    The library owns the state until `take_back`.
    """
    end = leader.window.end
    horizon = leader.electorate.horizon
    if not leader.durable or leader.deposed is not None:
        return None
    if horizon is not None and horizon < end + HEADWAY:
        return None  # the members are nearly out of space, which the library does not track
    for peer in leader.electorate.peers:
        lacks = peer.stage is PeerStage.STREAMING and peer.next != end and peer.next - peer.acked < IN_FLIGHT
        if lacks and (peer.upto is None or peer.next < peer.upto):
            return None  # it is about to be sent what it lacks
    return LentLeader(
        epoch=leader.epoch,
        start=leader.history[-1].start,
        end=end,
        durable=leader.durable,
        limit=leader.under_way,
        beat=leader.beat,
        announce_at=leader.announce_at,
        sixes=leader.electorate.sixes,
        peers=tuple(
            LentPeer(p.id, p.stream, _streams(p, end), p.acked, p.next, p.durable_sent, p.feeding)
            for p in leader.electorate.peers
        ),
    )


def _streams(peer: Peer, end: Lsn) -> bool:
    """Return whether a storage node is receiving the log stream, and has space for HEADWAY bytes beyond the LSN `end`.

    That covers all log that the C fast path may send before it returns to Python.
    """
    return peer.stage is PeerStage.STREAMING and (peer.upto is None or end + HEADWAY <= peer.upto)


def take_back(leader: Leader, progress: LeaderProgress, now: float) -> None:
    """Apply the native library's progress to the leader. Raise SafetyViolated if it breaks the protocol's rules."""
    leader.beat = max(leader.beat, progress.beat)
    if progress.log:
        leader.window.append(leader.window.end, progress.log)
    for peer in leader.electorate.peers:
        if (done := progress.peers.get(peer.id)) is None:
            continue
        if max(done.acked, done.next) > leader.window.end or done.acked < peer.acked:
            raise SafetyViolated(f"{peer.id} is said to hold log up to {done.acked}, of {leader.window.end}")
        peer.next = done.next
        peer.durable_sent = done.durable_sent
        peer.beats.extend(done.beats)
        if done.beats:
            peer.beat_at = done.beats[-1][1]
        if done.generation:
            peer.acked = done.acked
            peer.feeding = done.feeding
            peer.generation = done.generation
            peer.answered(done.beat_answered)
    leader.count_acks(now)
    if leader.durable != progress.durable:
        raise SafetyViolated(f"the durable LSN was moved to {progress.durable}; members hold {leader.durable}")
    leader.announce_at = progress.announce_at
    for peer in leader.electorate.peers:
        leader.pump(peer, now)
