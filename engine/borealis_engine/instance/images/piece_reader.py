"""Reads many pieces of blobs with few requests, several at a time."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from itertools import chain, islice
from typing import Final

from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.pieces import PieceRun, join_pieces

type Read = Callable[[Piece], Awaitable[bytes]]  # returns verified bytes, or raises an error of its own
RUN: Final = 1 << 20  # adjacent small pieces are merged into reads of up to this size
PARALLEL: Final = 8  # reads under way
FEW: Final = 1000  # pieces that the event loop sorts itself, since a query may wait for them


async def read_pieces(pieces: Iterable[Piece], read: Read, parallel: int = PARALLEL) -> dict[Piece, bytes]:
    """Return the content of all pieces, of which `parallel` are read at a time."""
    found: dict[Piece, bytes] = {}

    async def keep(run: PieceRun) -> None:
        data = await read(run.whole)
        found.update((piece, bytes(part)) for piece, part in split_run(run, data))

    wanted = list(pieces)
    runs = join_pieces(wanted, RUN)
    await each_in_parallel(await asyncio.to_thread(list, runs) if len(wanted) > FEW else runs, keep, parallel)
    return found


def split_run(run: PieceRun, data: bytes) -> Iterator[tuple[Piece, memoryview]]:
    """Split the `data` of one combined blob read into the byte ranges that were requested, and yield each."""
    view = memoryview(data)
    at = 0
    for piece in run.parts:
        yield piece, view[at : at + piece.size]
        at += piece.size


async def each_in_parallel[Item](
    items: Iterable[Item], work: Callable[[Item], Awaitable[None]], parallel: int = PARALLEL
) -> None:
    """Call `work` for every item, `parallel` at a time. Raise its first error."""
    left = iter(items)

    async def work_through(first: Item) -> None:
        for item in chain([first], left):
            await work(item)

    firsts = list(islice(left, parallel))
    if len(firsts) == 1:  # as for each page that a query waits for
        return await work_through(firsts[0])
    tasks = [asyncio.create_task(work_through(first)) for first in firsts]
    try:
        await asyncio.gather(*tasks)
    except BaseException:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        raise
