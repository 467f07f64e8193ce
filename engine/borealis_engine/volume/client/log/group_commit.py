"""Group commit: decides when the writer sends pending log to the volume. This module does no I/O.

Each send costs six storage nodes a write and a flush, so the commits of many clients are sent together. A *piece* is
one log message from the database server, or one commit that it has posted in shared memory. A *group* is the pieces
that are sent together.

- Pieces that arrive while a group is in flight wait until that group is durable.
- They then wait until as many pieces are pending as that group had, because its clients are about to commit again. So
  two groups, each of about half the clients, alternate.
- Under CPU pressure (`cpu_pressure`), the target group size is doubled, since waiting costs no CPU time. The target
  never exceeds the number of pieces recently sent together, as there may be no more clients.
- No piece waits for other pieces longer than HOLD_GROUPS times the mean latency of a group, or longer than HOLD_S.
- A lone client never waits: the previous group had one piece, so its next piece already meets the target.
"""

from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.fastpath import layout

ENOUGH: Final = 128 * 1024  # this many waiting bytes are sent immediately if the leader can accept them
HOLD_S: Final = 0.005  # seconds that log waits for other pieces at most, while no group is in progress
HOLD_GROUPS: Final = 3  # the same bound, in mean times until a group is durable
# Groups of a single piece that may be in progress together, so that two or three clients need not wait
SINGLES: Final = 2
FADE: Final = 0.99  # factor by which `_largest_group` shrinks with each group
LONE_FADE: Final = 0.5  # the same for a single piece after a single piece: the other clients have gone
SHARE: Final = 0.1  # weight of the latest group in the mean time


class GroupCommit:
    """Decides when to send waiting log, given the groups that are not durable yet. Times are monotonic seconds."""

    def __init__(self, cpu_pressure: Callable[[], bool] = lambda: False) -> None:
        """Start with no pending commits. While the callback `cpu_pressure` returns True, larger groups are formed."""
        self._cpu_pressure = cpu_pressure
        # Groups that are not durable yet, oldest first: (end LSN, send time)
        self._under_way: deque[tuple[Lsn, float]] = deque()
        self._waiting = 0  # pieces that arrived since the last group left; `left` resets it
        self._last_group = 0  # pieces in that group
        self._largest_group = 0.0  # recent maximum of pieces in a group; shrinks by FADE
        self._group_seconds = 0.0  # moving mean of the time until a group is durable
        # Time at which waiting pieces are sent without further ones; set when a group becomes durable
        self._hold_until = 0.0

    def came(self, pieces: int = 1) -> None:
        """Record that `pieces` more commits or log messages have arrived from the database server."""
        self._waiting += pieces

    def left(self, end: Lsn, now: float) -> None:
        """Record that all waiting log, up to the LSN `end`, was sent to the storage nodes as one commit group."""
        self._under_way.append((end, now))
        fade = LONE_FADE if self._waiting == self._last_group == 1 else FADE
        self._largest_group = max(self._waiting, fade * self._largest_group)
        self._last_group, self._waiting = self._waiting, 0

    def landed(self, durable: Lsn, now: float) -> None:
        """Record that all log below `durable` is durable."""
        if not self._under_way or self._under_way[0][0] > durable:
            return
        while self._under_way and self._under_way[0][0] <= durable:
            took = now - self._under_way.popleft()[1]
            self._group_seconds += SHARE * (took - self._group_seconds)
        self._hold_until = now + min(HOLD_GROUPS * self._group_seconds, HOLD_S)

    def describe(self, state: layout.LeaderState) -> None:
        """Copy the group commit state into `state`, so that the C fast path can continue with the same algorithm."""
        state.pieces_waiting = self._waiting
        state.last_group = self._last_group
        state.largest_group = self._largest_group
        state.group_seconds = self._group_seconds
        state.hold_until = self._hold_until
        state.groups = len(self._under_way)
        state.cpu_pressure = self._cpu_pressure()
        for at, (end, left_at) in enumerate(islice(self._under_way, layout.LEADER_GROUPS)):
            state.group_ends[at] = end
            state.groups_left_at[at] = left_at

    def take_back(self, state: layout.LeaderState) -> None:
        """Copy the group commit state from `state`, when Python takes over from the C fast path again."""
        self._waiting = state.pieces_waiting
        self._last_group = state.last_group
        self._largest_group = state.largest_group
        self._group_seconds = state.group_seconds
        self._hold_until = state.hold_until
        self._under_way = deque((Lsn(end), at) for end, at in state.under_way)

    def hold(self, now: float) -> float | None:
        """Return the seconds to delay the waiting log: 0 to send it now, None to wait until a group is durable."""
        if self._under_way and (self._last_group > 1 or len(self._under_way) >= SINGLES):
            return None
        target_size: float = self._last_group
        if self._cpu_pressure():
            target_size = max(self._last_group, min(2 * self._last_group, self._largest_group))
        return 0.0 if self._waiting >= target_size else max(0.0, self._hold_until - now)
