"""Combines concurrent reads of small pieces of one blob into a single request.

Invariant: batching is only an optimization. If a batch fails to return a piece, the caller reads that piece separately
and gets the error then.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.volume.core.messages import MAX_RANGES
from borealis_engine.volume.proto.frames import PIECE
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.transport.tasks import start_task

type ReadBatch = Callable[[Sequence[Piece]], Awaitable[Mapping[Piece, bytes]]]  # leaves out what it cannot read
SMALL: Final = 128 << 10  # bytes; a larger piece is worth a request of its own


@dataclass(slots=True)
class _Batch:
    waiting: list[tuple[Piece, asyncio.Future[bytes | None]]] = field(default_factory=list)
    size: int = 0  # bytes


class Batches:
    """Batches the blob reads of one process. A batch covers one event loop iteration, so it adds no delay."""

    def __init__(self, read: ReadBatch) -> None:
        self._read = read
        self._open: dict[str, _Batch] = {}  # by blob
        self._tasks = set[asyncio.Task[None]]()

    async def read(self, piece: Piece) -> bytes | None:
        """Return the bytes of a piece, or None if it has to be read with a separate request."""
        if piece.size > SMALL:
            return None
        batch = self._open.get(piece.blob)
        if batch is None or batch.size + piece.size > PIECE or len(batch.waiting) == MAX_RANGES:
            batch = self._open[piece.blob] = _Batch()
            task = start_task(self._send(piece.blob, batch), "the reading of pages in batches")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        answer: asyncio.Future[bytes | None] = asyncio.get_running_loop().create_future()
        batch.waiting.append((piece, answer))
        batch.size += piece.size
        return await answer

    async def aclose(self) -> None:
        """Cancel the requests in progress. No call of `read` may be waiting."""
        self._open.clear()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _send(self, blob: str, batch: _Batch) -> None:
        self._open.pop(blob, None)
        found: Mapping[Piece, bytes] = {}
        try:
            if len(batch.waiting) > 1:
                found = await self._read([piece for piece, _ in batch.waiting])
        finally:
            for piece, answer in batch.waiting:
                if not answer.cancelled():
                    answer.set_result(found.get(piece))
