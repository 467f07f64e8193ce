"""Carries out the commands of an undo (`contract.tracing`)."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import aclosing
from typing import BinaryIO, assert_never

from borealis_engine.contract.tracing import (
    FRAME_HEAD,
    LoggedTransaction,
    PrivateServerAddress,
    TraceCommand,
    TraceFrame,
    TraceStep,
)
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.undo.search.stored_files import read_terms
from borealis_engine.instance.agent.undo.search.stretches import SearchStart
from borealis_engine.instance.agent.undo.tracing.branch import PresentBranch
from borealis_engine.instance.agent.undo.tracing.choice import choose_transactions
from borealis_engine.instance.agent.undo.tracing.private_server import PrivateServer
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.search import ScanTerms, TransactionScan
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.instance.sql_engine.trace import EngineTraces, Trace, TracedChanges


class FrameWriter:
    """Writes the tracer's answers. A write blocks while the undo does not read."""

    def __init__(self, pipe: BinaryIO) -> None:
        self._pipe = pipe

    def write_text(self, kind: TraceFrame, text: str) -> None:
        """Send one frame at once."""
        self._write(kind, 0, text.encode())
        self._pipe.flush()

    def write_all(self, found: Iterable[TracedChanges | LoggedTransaction]) -> None:
        """Send a frame for each item."""
        for each in found:
            if isinstance(each, TracedChanges):
                self._write(TraceFrame.CHANGES, *each)
            else:
                self._write(TraceFrame.TRANSACTION, 0, each.to_json().encode())

    def _write(self, kind: TraceFrame, number: int, body: bytes) -> None:
        self._pipe.write(FRAME_HEAD.pack(kind, number, len(body)) + body)


class Tracer:
    """The state of one undo's tracer. The first command must be CHOOSE."""

    _start: SearchStart  # these two are set by that command
    _transactions: Sequence[LoggedTransaction]

    def __init__(
        self,
        branch: PresentBranch,
        engine: SqlEngine,
        setup: InstanceSetup,
        *,
        begin_scan: Callable[[ScanTerms], TransactionScan],
        traces: EngineTraces,
        frames: FrameWriter,
    ) -> None:
        self._branch = branch
        self._engine = engine
        self._setup = setup
        self._begin_scan = begin_scan
        self._traces = traces
        self._frames = frames
        self._server: PrivateServer | None = None
        self._following: tuple[Trace, Lsn] | None = None  # and how far it has read

    async def carry_out(self, command: TraceCommand) -> str:
        """Send the frames that a command yields, and return the body of its frame DONE."""
        match command.step:
            case TraceStep.CHOOSE:
                assert command.choice is not None
                chosen = await choose_transactions(self._branch, self._begin_scan, command.choice)
                self._start, self._transactions, nearby = chosen
                await asyncio.to_thread(self._frames.write_all, self._transactions)
                return nearby.to_json()
            case TraceStep.TRACE:
                terms = await read_terms(await self._start.open_image(), None)
                trace = self._traces.begin_trace(terms, self._transactions)
                await self._send_trace(trace, trace.start, self._transactions[-1].end, "finding the changed rows")
            case TraceStep.ADVANCE:
                return (await self._advance(Lsn(command.position))).to_json()
            case TraceStep.FOLLOW:
                await self.aclose()
                if command.tables or command.files:
                    await self._follow(command)
            case _:
                assert_never(command.step)
        return ""

    async def aclose(self) -> None:
        """Stop the private server, if it runs."""
        if self._server is not None:
            await self._server.aclose()

    async def _advance(self, position: Lsn) -> PrivateServerAddress:
        if self._server is None:
            self._server = PrivateServer(self._branch, self._engine, self._setup, Lsn(self._transactions[-1].end))
        await self._server.advance(position)
        place = self._setup.place
        return PrivateServerAddress(folder=place.sockets, port=place.port, starts=self._server.starts)

    async def _follow(self, command: TraceCommand) -> None:
        if self._following is None:
            terms = await read_terms(await self._start.open_image(), None)
            trace = self._traces.begin_following(terms, self._transactions, command)
            self._following = trace, trace.start
        trace, at = self._following
        self._branch = await self._branch.extend()
        if (end := self._branch.stretch.end) > at:
            await self._send_trace(trace, at, end, "following the rows")
            self._following = trace, end

    async def _send_trace(self, trace: Trace, at: Lsn, end: int, doing: str) -> None:
        async with aclosing(self._branch.read_log(self._start, at, end, doing)) as batches:
            async for batch in batches:
                await asyncio.to_thread(self._send_batch, trace, batch)

    def _send_batch(self, trace: Trace, batch: bytes) -> None:
        self._frames.write_all(trace.receive_data(batch))
