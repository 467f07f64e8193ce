"""A replica without clients that replays the log only as far as it is told, and can be queried at each stop.

Invariant: its server never receives a byte of log beyond the last stop.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, Mapping
from contextlib import AsyncExitStack, aclosing, suppress
from typing import Final

from borealis_engine.contract.jobs import JobFailed
from borealis_engine.contract.tracing import NOT_EXACT
from borealis_engine.contract.volume import Lsn, Member, MemberId
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.travel.reaching import STEP, await_replay
from borealis_engine.instance.agent.undo.search.stretches import SearchStart
from borealis_engine.instance.agent.undo.tracing.branch import PresentBranch
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.setup import InstanceSetup, Purpose, ServerConfiguration
from borealis_engine.instance.sql_engine.values import ReplayProgress
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.volume.client.log.log_source import BEGINNING, Feeds
from borealis_engine.volume.client.log.log_until import LogUntil
from borealis_engine.volume.core.messages import Feed, History

log = logging.getLogger(__name__)
KEEPALIVE_S: Final = 1.0
_BRANCH: Final = Member(id=MemberId("branch"), name="the retained log", zone="")


class _Closed(Exception):
    """The server admits no session before it has replayed log beyond the stop."""


class SteppedLog:
    """A `LogSource` that reports the whole log as durable, and withholds its bytes beyond a limit."""

    def __init__(self, branch: PresentBranch, start: SearchStart, end: Lsn) -> None:
        self.history = LogUntil(start.log, branch.volume.history, end).history
        self._branch = branch
        self._start = start
        self._end = end
        self._limit = Lsn(0)
        self._raised = asyncio.Event()

    def release(self, limit: Lsn) -> None:
        """Let the log up to `limit` pass."""
        self._limit = limit
        self._raised.set()

    def order(self) -> list[Member]:
        """Return a single stand-in, because the branch chooses among storage nodes and the backup."""
        return [_BRANCH]

    def demote(self, member: Member) -> None:
        """Do nothing, because there is only one source."""

    async def find_durable(self, start: Lsn = BEGINNING) -> tuple[History, Lsn]:
        """Return the history and the end."""
        return self.history, self._end

    async def follow_log(self, member: Member, start: Lsn) -> Feeds:
        """Yield the log as it is released, and keepalives in between."""
        async with aclosing(self._branch.read_log(self._start, start, self._end)) as batches:
            held = memoryview(b"")
            while True:
                if not held and start < self._end:
                    held = memoryview(await anext(batches))
                if start >= self._limit:
                    self._raised.clear()
                    with suppress(TimeoutError):
                        async with asyncio.timeout(KEEPALIVE_S):
                            await self._raised.wait()
                data = bytes(held[: max(0, self._limit - start)])
                yield Feed(lsn=start, durable=self._end, data=data, history=self.history)
                held = held[len(data) :]
                start = Lsn(start + len(data))


class PrivateServer:
    """Starts the server at the first stop, and starts it again if the log needs higher limits."""

    _reports: AsyncGenerator[ReplayProgress]  # set once the server has started

    def __init__(self, branch: PresentBranch, engine: SqlEngine, setup: InstanceSetup, end: Lsn) -> None:
        """`end` is the last stop that there can be."""
        self.starts = 0
        self._branch = branch
        self._engine = engine
        self._setup = setup
        self._end = end
        self._floor: Mapping[str, int] = {}
        self._running: tuple[Replica, SteppedLog] | None = None
        self._stack = AsyncExitStack()  # stops the server

    async def advance(self, position: Lsn) -> None:
        """Wait until the server has replayed all records that end at or below `position`."""
        while True:
            try:
                if self._running is None:
                    await self._start_at(position)
                assert self._running is not None
                replica, source = self._running
                source.release(position)
                is_far = position - replica.records.whole > STEP
                await await_replay(replica, self._reports, position, self._branch.tell if is_far else lambda _: None)
                return
            except InstanceError:
                if self._running is None or not (limits := self._running[0].server.read_limits()).lacking:
                    raise
                self._floor = dict(limits.highest)
                await self.aclose()

    async def aclose(self) -> None:
        """Stop the server, and delete its files."""
        self._running = None
        await self._stack.aclose()

    async def _start_at(self, position: Lsn) -> None:
        self._branch.tell("starting a private server")
        for start in self._branch.go_back(position):
            try:
                return await self._start(start, position)
            except _Closed:
                await self.aclose()
        problem = "at each retained page image, a transaction with more than 64 subtransactions was open"
        raise JobFailed(problem, code=NOT_EXACT)

    async def _start(self, start: SearchStart, position: Lsn) -> None:
        image = await start.open_image()
        if isinstance(image, LaterImage):
            image.lazily = is_available()
        source = SteppedLog(self._branch, start, self._end)
        source.release(position)
        replica = Replica(
            self._engine,
            self._setup,
            image,
            source,
            history=source.history,
            durable=self._end,
            configuration=ServerConfiguration(purpose=Purpose.RECOVERY, floor=self._floor),
        )
        self._stack.push_async_callback(replica.stop)
        self._running = replica, source
        self.starts += 1

        async def while_closed(reason: str) -> None:
            if replica.records.scanned >= position:
                raise _Closed(reason)

        await replica.start(lambda text: log.info("%s", text), while_closed=while_closed)
        self._reports = await self._stack.enter_async_context(aclosing(replica.server.observe_replay()))
