"""Decides when a reader campaigns although no operator has asked it to.

The reader sends non-binding pre-votes to learn whether storage nodes are in contact with a leader. It polls no node
while the log grows, a single node (the witness) while that node reports a leader, and all nodes otherwise. The volume
is *vacant* while four nodes report no leader. Readers do not know each other, so each waits for its turn. The first one
that is promised an epoch ends the vacancy.

Invariants:
- A reader campaigns only while the volume is vacant, and only after the log has not grown for a lease.
- Time in which this process did not run does not count as waiting.

Safety rests on neither: the campaign asks the storage nodes again. Durations without `_s` are in leases.

See docs/design/commit-and-failover.md#without-the-operator.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.status import Turn
from borealis_engine.contract.volume import MemberId, VolumeConfig
from borealis_engine.volume.core.leading.campaign import POLL_S
from borealis_engine.volume.core.leading.proposer import TICK_S
from borealis_engine.volume.core.messages import PreVoteReply, Reason
from borealis_engine.volume.core.quorum import blocks, elects, sixes

LOOK: Final = 1 / 16  # between two calls of `look`
LONGEST_STEP: Final = 2 * LOOK  # the most time that is counted between two inputs
FRESH: Final = 1 / 4  # how long an answer remains valid
# If the log grew within this time before the vacancy, the writer failed when the log stopped. Otherwise the volume was
# idle.
BUSY: Final = 5 / 4
GRACE: Final = 0.1  # for the operator's candidate, which has had a lease to get ready
IDLE_GRACE: Final = 0.24  # lets the operator name a candidate: the writer of an idle volume may just have resigned
LEAST_GRACE_S: Final = POLL_S + 1.5 * TICK_S  # seconds: however short the lease is, a candidate asks no more often
STEP: Final = 1 / 4  # between two turns: longer than a poll, and than a campaign takes to get its promises
BEHIND: Final = 1 / 4  # lag from which a reader lets the others of its tier go first
UNHEALTHY_WAIT: Final = 5.0  # extra wait of an unhealthy reader, so that another instance (the old writer) can attach
DEMOTION: Final = 15.0  # how long a reader goes last after a failed campaign, because it may fail in the same way again


@dataclass(frozen=True, slots=True, kw_only=True)
class Stand:
    """The decision that this reader should start an election now, because the writer appears to have failed."""

    silent_s: float | None  # from the last growth of the log to the vacancy; None if the volume was idle
    waited_s: float  # since the vacancy began


class Elector:
    """Monitors the writer on behalf of one reader. `now` is in seconds of a monotonic clock."""

    def __init__(self, *, lease: float, now: float) -> None:
        self.interval = LOOK * lease  # seconds between two calls of `look`
        self._lease = lease
        self._now = now
        self._time = 0.0  # leases for which this process has run; the next four fields are of this clock
        self._grew = 0.0  # when the log last grew
        self._heard = 0.0  # when the log last grew, or a member reported a leader
        self._vacant: float | None = None  # since when the volume is vacant; None if it is not
        self._stood = -DEMOTION  # when this reader last campaigned
        self._end = (0, 0)  # the epoch and durable LSN at the last poll
        self._witness: MemberId | None = None  # the only member that is asked; None: all are
        # Time of each member's last answer, and whether it reported a leader
        self._answers: dict[MemberId, tuple[float, bool]] = {}

    def look(self, config: VolumeConfig, end: tuple[int, int], now: float) -> list[MemberId]:
        """Return the storage nodes to ask whether they still have a leader; none if the log has advanced.

        `end` is the reader's current epoch and durable LSN, which is compared with that of the previous call.
        """
        self._advance(now)
        if end != self._end:
            self._end = end
            self._grew = self._time
            self._heard = self._time
            self._answers.clear()
            self._vacant = None
            return []
        self._count(config)
        if self._time - self._heard > FRESH:
            self._witness = None
        return [self._witness] if self._witness else [member.id for member in config.everyone]

    @property
    def has_witness(self) -> bool:
        """Whether the latest answers show that a storage node is in contact with a leader."""
        return self._witness is not None and self._vacant is None

    def end_rest(self, now: float) -> None:
        """Resume checking for a failed writer, after the checks were suspended on an idle volume with a live leader.

        Earlier answers are discarded, so the next poll asks all members.
        """
        self._time += (now - self._now) / self._lease
        self._now = now
        self._witness = None
        self._vacant = None
        self._answers.clear()

    def receive(self, config: VolumeConfig, member: MemberId, reply: PreVoteReply, now: float) -> list[MemberId]:
        """Record a storage node's answer on whether it has a live leader. Return further nodes to ask immediately."""
        self._advance(now)
        leased = reply.reason is Reason.LEASE
        self._answers[member] = (now, leased)
        if member == self._witness and not leased:
            self._witness = None
            self._answers = {member: (now, leased)}
            return [other.id for other in config.everyone if other.id != member]
        self._count(config)
        hearing = [each for each, (_, hears) in self._answers.items() if hears]
        if leased and (member == self._witness or (self._witness is None and blocks(sixes(config), hearing))):
            self._witness = member
            self._heard = self._time
        return []

    def decide(self, turn: Turn, *, lag_s: float, unhealthy: bool = False) -> Stand | None:
        """Return `Stand` if this reader should start an election now, or None if it should keep waiting.

        `turn` is the reader's position in the order of candidates. Call this right after a storage node has answered.
        Returning `Stand` restarts the waiting period. `unhealthy` means that the reader would probably fail soon as the
        writer. It then waits longer than all other instances, including those that are still starting.
        """
        if self._vacant is None or not turn.allowed:
            return None
        silent = self._vacant - self._grew
        grace = max(GRACE if silent <= BUSY else IDLE_GRACE, LEAST_GRACE_S / self._lease)
        place = self._place(turn, lag_s / self._lease) + (turn.places if unhealthy else 0)
        grace += UNHEALTHY_WAIT if unhealthy and turn.has_successor else 0
        if self._time < max(self._vacant, self._grew + 1) + grace + STEP * place:
            return None
        waited = self._time - self._vacant
        self._stood = self._time
        self._vacant = None
        self._answers.clear()
        return Stand(silent_s=silent * self._lease if silent <= BUSY else None, waited_s=waited * self._lease)

    def note_promotion(self) -> None:
        """Record that this instance has become the writer, so that its last campaign does not delay its next one."""
        self._stood = -DEMOTION

    def _place(self, turn: Turn, lag: float) -> float:
        """Return this reader's position in the order in which readers start elections after the writer has failed.

        Lagging readers come last within their promotion tier, ordered by their lag.
        """
        place = turn.place if lag < BEHIND else turn.last_of_tier + lag / (lag + 1) / 2
        return place + (turn.places if self._time - self._stood < DEMOTION else 0)

    def _advance(self, now: float) -> None:
        self._time += min((now - self._now) / self._lease, LONGEST_STEP)
        self._now = now

    def _count(self, config: VolumeConfig) -> None:
        """Discard expired answers, and decide from the remaining ones whether the volume has no leader."""
        oldest = self._now - FRESH * self._lease
        self._answers = {member: answer for member, answer in self._answers.items() if answer[0] >= oldest}
        if not elects(sixes(config), [member for member, (_, hears) in self._answers.items() if not hears]):
            self._vacant = None
        elif self._vacant is None:
            self._vacant = self._time
