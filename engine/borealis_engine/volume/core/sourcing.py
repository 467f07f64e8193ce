"""Splits the fetch of a missing log range among several members, and reassembles their answers in order.

Any member may be asked. Each request names the leader's epoch, so all members that serve it hold the same bytes. If a
member sends only part of a range, the rest is requested from another member.

Invariants: each byte is delivered once, in LSN order. At most `ahead` bytes beyond the delivered log are requested or
buffered, which bounds the memory use.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn, MemberId, VolumeConfig

PIECE: Final = 4 << 20  # bytes of one request; a donor gets the next request when it has answered
AHEAD: Final = 16 << 20  # bytes that may be requested or buffered, and not be passed to the node yet
LANES: Final = 3  # donors asked at the same time


def donors(config: VolumeConfig, me: MemberId, first: MemberId) -> tuple[MemberId, ...]:
    """Return the members to fetch from: `first`, which is known to hold the log, then round-robin after `me`.

    A joining member is not asked.
    """
    ids = [member.id for member in config.members]
    at = ids.index(me) + 1 if me in ids else 0
    return (first, *(id for id in ids[at:] + ids[:at] if id not in (me, first)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Ask:
    """A request to `donor` for the log [start, upto)."""

    donor: MemberId
    start: Lsn
    upto: Lsn


class Sourcing:
    """Plans the parallel fetch of one log range from several storage nodes, and puts their responses in order."""

    def __init__(
        self, *, start: Lsn, upto: Lsn, donors: Sequence[MemberId], piece: int = PIECE, ahead: int = AHEAD
    ) -> None:
        self.at = start  # everything below was handed out
        self.upto = upto
        self._next = start  # everything below was requested at least once
        self._piece = piece
        self._ahead = ahead
        self._idle = list(donors)  # donors without a request; one that failed does not return
        self._asked: dict[MemberId, Ask] = {}  # what each donor has still to send
        self._gaps: list[tuple[Lsn, Lsn]] = []  # ranges that a donor did not send: the next requests
        self._early: dict[Lsn, bytes] = {}  # by LSN: pieces that wait for bytes below them

    @property
    def done(self) -> bool:
        """Whether the whole range was delivered to the caller."""
        return self.at >= self.upto

    @property
    def hopeless(self) -> bool:
        """Whether the fetch has failed: log is still missing, and no storage node is left to ask."""
        return not self.done and not self._idle and not self._asked

    def asks(self) -> list[Ask]:
        """Return the log requests to send now: one for each idle source node, up to the concurrency limit LANES."""
        out: list[Ask] = []
        while self._idle and len(self._asked) < LANES and (gap := self._take()) is not None:
            ask = Ask(donor=self._idle.pop(0), start=gap[0], upto=gap[1])
            self._asked[ask.donor] = ask
            out.append(ask)
        return out

    def _take(self) -> tuple[Lsn, Lsn] | None:
        if self._gaps:
            return self._gaps.pop(0)
        upto = min(self._next + self._piece, self.upto)
        if upto <= self._next or upto > self.at + self._ahead:
            return None
        start, self._next = self._next, Lsn(upto)
        return start, self._next

    def arrived(self, donor: MemberId, lsn: Lsn, data: bytes) -> bytes:
        """Accept log that the node `donor` sent for `lsn`. Return the bytes that can now be delivered in order."""
        ask = self._asked.get(donor)
        if ask is None or lsn != ask.start:
            return b""
        data = data[: ask.upto - lsn]
        self._asked[donor] = Ask(donor=donor, start=Lsn(lsn + len(data)), upto=ask.upto)
        if data:
            self._early[lsn] = data
        ready: list[bytes] = []
        while (piece := self._early.pop(self.at, None)) is not None:
            ready.append(piece)
            self.at = Lsn(self.at + len(piece))
        return ready[0] if len(ready) == 1 else b"".join(ready)

    def ended(self, donor: MemberId, *, failed: bool = False) -> None:
        """Record that the node `donor` has finished its response. If it failed or sent too little, stop using it."""
        ask = self._asked.pop(donor, None)
        if ask is None:
            return
        if ask.start < ask.upto:
            self._gaps = sorted([*self._gaps, (ask.start, ask.upto)])
        elif not failed:
            self._idle.append(donor)
