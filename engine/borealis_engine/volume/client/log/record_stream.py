"""The volume's log as whole records, for a replica, a backup or a restore, from whichever storage node answers.

Invariant: the stream has no gap, and has only records that are whole at or below the durable LSN. So its reader is
never rewound.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AbstractContextManager, aclosing, asynccontextmanager, suppress
from functools import partial
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, Member
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.rest import is_resting, stir
from borealis_engine.volume.client.errors import FeedBroken, LogGone
from borealis_engine.volume.client.log.cutter import Cutter, RecordPiece
from borealis_engine.volume.client.log.feed_lender import FeedLender, ReplicaStream, open_lender
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.client.log.log_source import RETRY_S, LogSource
from borealis_engine.volume.core.history import branch_start, epoch_of
from borealis_engine.volume.core.messages import Feed, History
from borealis_engine.volume.fastpath.layout import FollowerState
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

LAG_TIMEOUT_S: Final = 0.5  # seconds until the stream leaves a node that lags
# Seconds without an advance of the durable LSN until the stream checks another node, and between two such checks
DOUBT_S: Final = 2.0
SILENCE_S: Final = 1.25  # a node that is silent for this long wakes the idle agent; nodes send a message each second


class RecordStream:
    """Reads the volume's log for one consumer, such as a replica, a backup or a restore.

    The public attributes track the volume's epoch history and durable LSN, and the consumer's progress.
    """

    def __init__(self, source: LogSource, log: LogFormat, *, history: History, durable: Lsn) -> None:
        self.log = log
        # The highest (epoch, durable LSN) that a storage node has reported, with its history; see `learn_durable`
        self.history = history
        self.durable = durable
        # End of what was passed on: the end of a record, or of a page within a long record that is whole
        self.passed = Lsn(0)
        self.whole = Lsn(0)  # end of the last record known to be whole at or below the durable LSN
        self.scanned = Lsn(0)  # end of the log that was scanned for records
        self.heard_at = time.monotonic()  # when a storage node last sent anything (monotonic clock)
        self.gone = ""  # why the reader can never follow again: its log was dropped, or abandoned by a backtrack
        self.is_held = False  # the reader takes no more log until it has replayed some, for lack of disk space
        self.needed_from = Lsn(0)  # the reader will read log from here on that is not on its disk; 0 if none
        # Checks cheaply whether a member is ahead of an (epoch, durable LSN). Without it, each check opens a new feed
        self.knows_more: Callable[[Member, tuple[Epoch, Lsn]], Awaitable[bool]] | None = None
        self.followed: Member | None = None  # the storage node that is being read
        self._silence: asyncio.TimerHandle | None = None  # runs only while the agent is idle
        self._source = source
        self._lender: FeedLender | None = None  # the one that has run last
        self._goal = Lsn(0)  # see `expect`
        self._before = epoch_of(history)  # the previous epoch
        self._changed_at = float("-inf")  # when that epoch ended
        self._asked = 0  # number of second opinions so far; each comes from another node than the one before

    @property
    def begun(self) -> History:
        """Return the part of the epoch history that may be exposed to a replica.

        PostgreSQL sees epochs as timelines, and must not learn of the newest one before its first record is durable.
        """
        return self.log.begun_epochs(self.history, self.durable)

    @property
    def is_watched(self) -> bool:
        """Return whether the idle agent can rely on this log stream to notice a failure of its storage node.

        That is the case while the agent is in idle mode, and a receive timeout is set on the stream.
        """
        return is_resting() and self._silence is not None

    def fork(self) -> RecordStream:
        """Return a new stream of the same log, with an independent read position."""
        return RecordStream(self._source, self.log, history=self.history, durable=self.durable)

    def expect(self, end: Lsn) -> None:
        """Switch away from any storage node whose durable LSN stays below `end`; 0 disables this.

        During a promotion, `end` is the start of the new epoch.
        """
        self._goal = end

    async def refresh(self) -> None:
        """Fetch the current epoch history and durable LSN from a storage node."""
        self.learn_durable(*await self._source.find_durable(self.durable))

    def learn_durable(self, history: History, durable: Lsn) -> None:
        """Record the epoch history and durable LSN that a storage node has reported, if they are the newest so far.

        A report from a later epoch is newer even if its LSN is lower, because an epoch may start below the durable LSN
        that was reported in the previous one.
        """
        self.heard_at = time.monotonic()
        self._adopt_if_newer(history, durable)
        if self._silence is not None:
            self._silence.cancel()
        self._silence = asyncio.get_running_loop().call_later(SILENCE_S, stir) if is_resting() else None

    def _adopt_if_newer(self, history: History, durable: Lsn) -> None:
        if history and (epoch_of(history), durable) > self._known:
            if epoch_of(history) != epoch_of(self.history):
                self._before = epoch_of(self.history)
                self._changed_at = time.monotonic()
                if branch_start(history) > branch_start(self.history):
                    self.gone = "a backtrack has taken the database to another point"
            self.history = history
            self.durable = durable
            stir()

    @property
    def _known(self) -> tuple[Epoch, Lsn]:
        return epoch_of(self.history), self.durable

    def epoch_before(self, seconds: float) -> Epoch:
        """Return the epoch that this stream knew as the newest one `seconds` ago.

        Only the latest change of epoch is remembered, so the result is either the current or the previous epoch.
        """
        return self._before if time.monotonic() - self._changed_at < seconds else epoch_of(self.history)

    def open_lender(self, replica: ReplicaStream) -> AbstractContextManager[FeedLender | None]:
        """Return a context manager for a `FeedLender`, with which the C library forwards log directly to `replica`.

        Pass the lender to `pieces`. The context manager yields None if the library cannot be used.
        """
        return open_lender(self._source, replica, self.log)

    def learn_lent(self) -> None:
        """Advance this stream's LSN attributes past the log that the C fast path has sent directly to the replica."""
        if self._lender is not None:
            self._lender.report_now()

    async def pieces(self, start: Lsn, lender: FeedLender | None = None) -> AsyncGenerator[RecordPiece]:
        """Yield the log from `start` on indefinitely, in pieces that end at record boundaries.

        An empty piece is a keepalive from the storage node. Raise LogGone if no node serves the requested log, and at
        least one reports that the volume has dropped it.

        `lender` hands the connection to the C fast path, which may then send log directly to the replica, and that log
        is not yielded. This object's position attributes then lag by up to one polling interval (LOOK_S).
        """
        cutter = Cutter(passed=start, log=self.log, whole=self.whole)
        backoff = Backoff(RETRY_S)
        while True:
            gone: LogGone | None = None
            for member in self._source.order():
                again = True
                while again:
                    try:
                        async with aclosing(self._pieces_of(member, cutter, lender)) as pieces:
                            async for piece in pieces:
                                gone = None
                                yield piece
                    except LogGone as error:
                        gone = error
                    again = cutter.again
                    cutter = cutter.resume()
                await asyncio.sleep(RETRY_S / 10)
            if gone is not None:
                self.gone = f"the volume has removed transaction log that this instance needs: {gone}"
                raise gone
            await backoff.wait()

    async def _pieces_of(
        self, member: Member, cutter: Cutter, lender: FeedLender | None
    ) -> AsyncGenerator[RecordPiece]:
        """Yield log from one storage node until it fails or stalls. Raise LogGone if it no longer retains the log.

        `cutter` holds the read position, and splits the log at record boundaries. With `lender`, the C fast path may
        send the log directly to the replica.
        """
        source = lender or self._source
        try:
            async with self._checking_for_lag(member), aclosing(source.follow_log(member, cutter.start)) as feeds:
                async for piece in self._read_until_stalled(feeds, cutter, lender):
                    yield piece
            if not cutter.again:
                self._source.demote(member)
        except LogGone:
            raise
        except FeedBroken:
            pass  # the caller asks the next member

    async def _read_until_stalled(
        self, feeds: AsyncIterator[Feed], cutter: Cutter, lender: FeedLender | None
    ) -> AsyncGenerator[RecordPiece]:
        """Yield log from one storage node, until it stalls at a durable LSN below the highest one known.

        Also stop when a record that was too long to buffer is complete, because the caller must then request it again.
        """
        clock = asyncio.get_running_loop().time
        progress = clock()
        history: History = ()
        async for sent in feeds:
            history = history if sent.history is None else sent.history
            if history and epoch_of(history) < epoch_of(self.history):
                return  # this node's log may contain part of a record that a later recovery has cut off
            self.learn_durable(history, sent.durable)
            piece = cutter.receive(sent)
            self.passed = max(self.passed, piece.end)
            self.whole = max(self.whole, cutter.whole)
            self.scanned = max(self.scanned, cutter.scanned)
            if cutter.again:
                return
            if sent.data or sent.durable >= max(self._goal, self.durable):
                progress = clock()
            elif clock() - progress > LAG_TIMEOUT_S:
                return
            yield piece
            if lender is not None and sent.data:
                self._lender = lender
                await lender.run(cutter, sent, history[-1], self.durable, partial(self._learn_progress, history))
                progress = clock()

    def _learn_progress(self, history: History, state: FollowerState) -> bool:
        """Update this stream's LSN attributes from `state`, which says how far the C fast path has forwarded the log.

        Return whether `history`, as reported by the storage node being read, still ends with the newest known epoch.
        """
        self.learn_durable(history, Lsn(state.durable))
        self.passed = max(self.passed, Lsn(state.passed))
        self.whole = max(self.whole, Lsn(state.passed))
        self.scanned = max(self.scanned, Lsn(state.scanned))
        return epoch_of(history) == epoch_of(self.history)

    @asynccontextmanager
    async def _checking_for_lag(self, followed: Member) -> AsyncIterator[None]:
        """Check other nodes whenever the durable LSN of `followed` stops advancing: it may be cut off from the writer.

        If another node reports a higher durable LSN, `followed` counts as lagging, and `_read_until_stalled` leaves it.
        On an idle volume all nodes report the same durable LSN.
        """
        task = start_task(self._check_for_lag(followed), f"the lag check of storage node {followed.name}")
        self.followed = followed
        try:
            yield
        finally:
            self.followed = None
            stir()
            await stop_tasks(task)

    async def _check_for_lag(self, followed: Member) -> None:
        while True:
            known = self._known
            await sleep_on_grid(DOUBT_S)
            others = sorted((m for m in self._source.order() if m.id != followed.id), key=lambda m: m.id)
            if others and self._known == known:
                self._asked += 1
                member = others[self._asked % len(others)]
                if self.knows_more is None or await self.knows_more(member, known):
                    await self._ask(member)

    async def _ask(self, member: Member) -> None:
        with suppress(FeedBroken, TimeoutError):
            async with asyncio.timeout(DOUBT_S), aclosing(self._source.follow_log(member, self.durable)) as feeds:
                async for sent in feeds:
                    if sent.history is not None:
                        self._adopt_if_newer(sent.history, sent.durable)
                        return
