"""Stops writing before the storage nodes run out of space.

Log that the server has written cannot be undone, and it piles up on the instance's disk while the volume is full. So
writes stop while there is still space for the log that follows the decision, which is estimated from recent growth.
New transactions become read-only, and running write statements are cancelled.

Space is also reserved for the next page image, because only an image frees log and dropped tables
(docs/design/storage-nodes.md#full-volumes).

`Brake` decides when to stop and resume writes, without I/O. `SpaceKeeper` applies its decisions to the server.
"""

import asyncio
import heapq
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import Final

from borealis_engine.contract.volume import Lsn, VolumeConfig
from borealis_engine.instance.agent.writer.write_limit import find_smallest_claim
from borealis_engine.instance.cache.fetching.crash_guard import MayDiscard, always_discard
from borealis_engine.instance.sql_engine.writer import RunningWrites, Writer
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.rest import is_resting, sleep_or_rest, stir
from borealis_engine.volume.client.errors import Cause
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.core.space_limit import ALLOWANCE, MIB
from borealis_engine.volume.core.spill import choose_refusal_mark

log = logging.getLogger(__name__)
LOOK_S: Final = 0.1  # seconds between two checks
REST_S: Final = 1.0  # seconds between two checks at most, while there is much space
FASTEST: Final = 512 * MIB  # the highest log rate, in bytes per second, that is assumed between two checks
AMPLE_S: Final = 8.0  # with space for this many seconds at FASTEST, even a growing log is checked only every REST_S
REACTION_S: Final = 1.5  # seconds from a check until a statement that it cancels has ended, on a busy machine
HEADROOM: Final = 16 * MIB  # bytes reserved for commits, aborts and checkpoints, even if the log grows slowly
LASTING: Final = 3  # checks in a row at which the log must have grown for that to be a rate
MEMORY_S: Final = 30.0  # seconds for which the fastest growth is remembered
BACK: Final = 1.5  # writing starts again with this multiple of the needed space
OLD_S: Final = 1.0  # seconds; at first only older transactions are cancelled, since shorter ones end by themselves
BEYOND_S: Final = 5.0  # seconds with log beyond the available space until the leadership ends
FULL: Final = "the storage nodes have no space for more log: enlarge their claims"
BEYOND: Final = f"the log exceeds the available space; {FULL}"
IMAGE_SHARE: Final = 1 / 6  # maximum fraction of a PVC reserved for the next image; PVCs grow before that matters


def choose_image_space(config: VolumeConfig, log: int) -> int:
    """Return the bytes that one member needs for its share of a page image, estimated from `log` bytes of log."""
    zones = len({member.zone for member in config.members})
    part = min(1.0, config.zone_copies * zones / len(config.page_keepers))
    return int(part * min(log, IMAGE_SHARE * find_smallest_claim(config)))


def refuses_spill(config: VolumeConfig, left: int) -> bool:
    """Return whether storage nodes with `left` bytes free for log are, or soon will be, too full for spilled pages.

    Spilled pages are changed pages that the writer uploads to make space on its own disk.
    """
    return left < choose_refusal_mark(find_smallest_claim(config), 0.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Step:
    """The growth of the log between two checks."""

    at: float  # time of the second check
    seconds: float
    grown: int  # bytes


class Brake:
    """Decides whether writing must stop, and when it may start again. Times are seconds of one monotonic clock."""

    def __init__(self) -> None:
        self.stopped = False  # whether writing is stopped; `observe` sets and resets it
        self.stopped_at = 0.0  # when it was last stopped
        self._last: tuple[float, Lsn] | None = None  # time and end of the log at the last check
        self._steps: deque[_Step] = deque()  # of the last MEMORY_S
        self._expected: deque[int] = deque()  # the result of `_expect` at each of those

    @property
    def need(self) -> int:
        """Return the free space in bytes below which writing must stop."""
        return HEADROOM + max(self._expected, default=0)

    def observe(self, now: float, end: Lsn, horizon: Lsn | None) -> bool:
        """Record the end of the server's log, and return whether writes must stop or stay stopped.

        `horizon` is the LSN up to which the members have space. None means that too few members have reported, and
        keeps the previous decision.
        """
        self._measure(now, end)
        if horizon is None:
            return self.stopped
        left = horizon - end
        need = self.need
        stopped = left < (BACK * need if self.stopped else need)
        if stopped and not self.stopped:
            self.stopped_at = now
        self.stopped = stopped
        return stopped

    def grows(self, now: float) -> bool:
        """Return whether the log still grows fast although writing has been stopped for a while."""
        grown = sum(step.grown for step in self._steps if now - step.at < 1.0)
        return self.stopped and now - self.stopped_at > 2 * OLD_S and grown > MIB

    def choose_rest(self, horizon: Lsn | None) -> float:
        """Return the seconds until the storage nodes' free space must be checked again. Call this after `observe`.

        The interval is longer while the log is not growing or space is ample. It is always short enough that even the
        fastest possible workload can be detected and cancelled before the space runs out.
        """
        recent = [step.grown for step in islice(reversed(self._steps), LASTING)]
        if self.stopped or horizon is None or self._last is None or len(recent) < LASTING:
            return LOOK_S
        spare_s = (horizon - self._last[1] - self.need) / FASTEST - LASTING * LOOK_S - REACTION_S
        if any(recent) and spare_s < AMPLE_S:
            return LOOK_S
        return min(max(spare_s, LOOK_S), REST_S)

    def _measure(self, now: float, end: Lsn) -> None:
        then, before = self._last or (now, end)
        self._last = (now, end)
        steps = self._steps
        if now <= then:
            return
        while steps and now - steps[0].at > MEMORY_S:
            steps.popleft()
            self._expected.popleft()
        steps.append(_Step(at=now, seconds=now - then, grown=end - before))
        self._expected.append(_expect(steps))


def _expect(steps: Sequence[_Step]) -> int:
    """Estimate how many more bytes of log may be written between a decision to stop writes and its taking effect.

    `steps` are recent samples of log growth. The result is the larger of two estimates: that the recent steady rate
    continues, and that the latest bursts repeat. One log record may be as large as 1 GB, so each sample is capped at
    the second largest, which keeps a one-off record from inflating the estimate.
    """
    if len(steps) < LASTING:
        return 0
    newest = list(takewhile(lambda step: steps[-1].at - step.at < REACTION_S, reversed(steps)))
    lasting = min(step.grown / step.seconds for step in islice(reversed(steps), LASTING))
    _, recurring = heapq.nlargest(2, (step.grown for step in steps))
    bursts = sum(min(step.grown, recurring) * min(1.0, REACTION_S / step.seconds) for step in newest)
    return int(max(REACTION_S * lasting, bursts))


class SpaceKeeper:
    """Monitors the storage nodes' free space for one writer, and makes the database read-only when it runs low."""

    def __init__(
        self,
        writer: Writer,
        leadership: Leadership,
        start: Lsn,
        hold: Callable[[str], Awaitable[None]],
        image_space: Callable[[Lsn], int] = lambda end: 0,
        *,
        may_discard: MayDiscard = always_discard,
    ) -> None:
        """Create the free space monitor for a writer whose own log begins at the LSN `start`.

        `hold` makes the database read-only for the reason that it gets, and writable for an empty string.
        `image_space` returns the bytes that have to stay free for an image of the log up to an LSN. `may_discard`
        has to agree before the writer steps down for lack of space.
        """
        self._writer = writer
        self._leadership = leadership
        self._start = start
        self._hold = hold
        self._image_space = image_space
        self._may_discard = may_discard
        self._brake = Brake()
        self._held = False  # whether `_hold` has made the database read-only
        self._beyond: float | None = None  # since when there is log beyond the available space; None if there is none

    async def run(self) -> None:
        """Periodically check the storage nodes' free space, and stop or resume writes accordingly, until cancelled.

        Database server errors are tolerated. After any other error the writer steps down, because it must not run
        without this check.
        """
        try:
            await self._writer.watch_writes(self._check, LOOK_S)
        except Exception as error:
            log.exception("could not monitor the free space on the storage nodes, stepping down as the writer")
            self._leadership.end(f"the free space is no longer watched: {error}")

    async def _check(self, writes: RunningWrites) -> None:
        now = asyncio.get_running_loop().time()
        end = writes.log_end
        brake = self._brake
        horizon = self._leadership.horizon
        usable = None if horizon is None else Lsn(horizon - self._image_space(end))
        stopped = brake.observe(now, end, usable)
        if stopped:
            stir()  # storage nodes forget that the volume is full unless the writer keeps reporting it
            # After OLD_S, a transaction that writes has begun since the stop, and has overridden the read-only default
            older_than = OLD_S if now - brake.stopped_at < OLD_S else 0.0
            await writes.cancel(older_than=older_than, everybody=brake.grows(now), reason=FULL)
        if stopped != self._held:
            left = (horizon or end) - end
            if stopped:
                log.warning("the database is now read-only: %s (%d MiB left)", FULL, left >> 20)
            else:
                log.warning("the database is writable again: the storage nodes have enough free space")
            await self._hold(FULL if stopped else "")
            self._held = stopped
        # The horizon may have fallen below log that is durable already
        beyond = stopped and horizon is not None and end > horizon and end > self._leadership.durable
        await self._end_leadership(now, beyond)
        pause = brake.choose_rest(usable)  # `watch_writes` waits only for what is left of LOOK_S
        await sleep_on_grid(pause)
        while pause == REST_S and is_resting() and self._leadership.horizon == horizon:
            await sleep_or_rest(REST_S, rest_s=REST_S)

    async def _end_leadership(self, now: float, beyond: bool) -> None:
        """Step down as the writer if its log has been `beyond` the storage nodes' capacity for too long.

        The log that does not fit was never acknowledged, so a reader can take over without it. A writer that has stored
        little log since its promotion does not step down, because its successor would be in the same situation.
        """
        if not beyond:
            self._beyond = None
            return
        if self._beyond is None:
            self._beyond = now
        if now - self._beyond < BEYOND_S:
            return
        if self._leadership.durable - self._start > ALLOWANCE and await self._may_discard(BEYOND):
            self._leadership.end(BEYOND, Cause.NO_SPACE)
