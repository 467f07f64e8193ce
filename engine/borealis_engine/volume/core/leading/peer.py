"""The per-member replication state of a candidate or leader, like `Progress` in etcd's raft."""

from collections import deque
from dataclasses import dataclass, field
from enum import Enum

from borealis_engine.contract.volume import Epoch, Lsn, MemberId
from borealis_engine.volume.core.journal import NOBODY, NOWHERE
from borealis_engine.volume.core.messages import BeginEpoch, Position

NEVER = float("-inf")


class PeerStage(Enum):
    """A member's progress in joining the leader's epoch, on its current connection."""

    OUT = "out"  # it has not promised the epoch, or must say again where its log ends
    PROMISED = "promised"  # it has promised the epoch, and waits for BeginEpoch
    JOINING = "joining"  # BeginEpoch is sent and not answered
    STREAMING = "streaming"  # it holds the epoch's entry and takes appends


@dataclass(slots=True, kw_only=True)
class Peer:
    """The leader's replication state for one storage node.

    Invariant while the node is STREAMING: acknowledged LSN (`acked`) <= next LSN to send (`next`) <= end of the log.
    """

    id: MemberId
    joiner: bool = False  # it is joining, so it counts only once it holds the epoch's entry; set by `Electorate`
    connected: bool = False  # set and reset by `Proposer`
    stream: int = 0  # number of the connection: each new one adds 1, nothing resets it

    # State of the connection; `drop` resets it.
    stage: PeerStage = PeerStage.OUT
    asked_at: float = NEVER  # when the last Prepare or BeginEpoch was sent
    durable_sent: Lsn = NOWHERE  # the last durable LSN that was sent
    feeding: bool = True  # whether readers follow the log there; True until an ack has said otherwise
    beats: deque[tuple[int, float]] = field(default_factory=deque)  # unanswered (beat, time of sending), oldest first
    beat_at: float = NEVER  # when the last beat was sent

    # State of the leadership, which outlives connections; `enlist` resets it.
    acked: Lsn = NOWHERE  # end of the log that it holds durably; 0 before it holds the epoch's entry; never falls
    heard: float = NEVER  # when the newest message that it has answered was *sent*; never falls
    position: Position | None = None  # as of its last promise
    begin: BeginEpoch | None = None  # the last one sent
    upto: Lsn | None = None  # the LSN up to which it has disk space; None until it has reported that
    outbid: Epoch = NOBODY  # a higher epoch that it has promised; also reset if it promises ours after all
    stored: bool = False  # whether it holds the image that this leadership made
    generation: int = 0  # of the configuration under which it last acked the epoch

    next: Lsn = NOWHERE  # next byte to send; set when it begins to stream, and without meaning before

    def enlist(self) -> None:
        """Reset this member's replication state for a new leadership. Its connection stays open."""
        self.acked = NOWHERE
        self.heard = NEVER
        self.outbid = NOBODY
        self.stored = False
        self.generation = 0
        self.begin = None
        self.position = None
        self.upto = None
        self.drop()

    def drop(self) -> None:
        """Reset the per-connection state after a disconnect."""
        self.stage = PeerStage.OUT
        self.asked_at = NEVER
        self.beat_at = NEVER
        self.durable_sent = NOWHERE
        self.feeding = True
        self.beats.clear()

    def answered(self, beat: int) -> None:
        """Record that the member has acknowledged message number `beat`. The lease counts from its send time."""
        while self.beats and self.beats[0][0] <= beat:
            self.heard = max(self.heard, self.beats.popleft()[1])
