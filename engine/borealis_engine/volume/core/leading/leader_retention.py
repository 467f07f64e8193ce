"""Exchanges the volume's retention floor between the leader and the members.

When it votes, each member reports the LSN at which its log starts. The highest of these LSNs is the floor. A member
whose log ends below the floor discards its log and restarts at the floor, so that any other member can supply the log
that it lacks. Invariant: the floor never decreases, and no leader plans a floor below one that a member of its quorum
has applied.
"""

from collections.abc import Callable, Iterable

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core.effects import SendTo
from borealis_engine.volume.core.journal import NOWHERE
from borealis_engine.volume.core.leading.peer import Peer, PeerStage
from borealis_engine.volume.core.messages import Retain
from borealis_engine.volume.core.retention import Retention


class LeaderRetention:
    """Tracks the LSN below which log may be dropped, and tells the members which log and page images to keep."""

    __slots__ = ("_emit", "_epoch", "_told", "floor")

    def __init__(self, epoch: Epoch, emit: Callable[[SendTo], None]) -> None:
        self._epoch = epoch
        self._emit = emit
        self.floor: Lsn = NOWHERE  # some member has no log below it
        self._told: Retention | None = None  # the plan that members in sync know

    def learn_floor(self, floor: Lsn, peers: Iterable[Peer]) -> None:
        """Record that some member has dropped its log below the LSN `floor`.

        Members that are still fetching older log must restart their catch-up at `floor`. The leader tells them so on
        its next timer tick.
        """
        self.floor = max(self.floor, floor)
        for peer in peers:
            if peer.stage is PeerStage.JOINING and peer.begin is not None and peer.begin.floor < self.floor:
                peer.stage = PeerStage.PROMISED

    def follow(self, plan: Retention, peers: Iterable[Peer]) -> None:
        """Adopt `plan`, which specifies the log and page images to keep, and send it to the members if it has changed.

        A member that is still catching up receives the plan when it has finished.
        """
        before, self._told = self._told, plan
        if before is None or _content(before) != _content(plan):
            self.learn_floor(plan.floor, peers)
            for peer in peers:
                if peer.stage is PeerStage.STREAMING:
                    self.tell(peer)

    def tell(self, peer: Peer) -> None:
        """Tell a member that has caught up which log and page images it must keep."""
        if self._told is not None:
            revision, floor, images = _content(self._told)
            retain = Retain(epoch=self._epoch, stream=peer.stream, revision=revision, floor=floor, images=images)
            self._emit(SendTo(member=peer.id, message=retain))


def _content(plan: Retention) -> tuple[int, Lsn, tuple[str, ...]]:
    return plan.revision, plan.floor, plan.images
