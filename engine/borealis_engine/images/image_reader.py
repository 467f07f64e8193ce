"""Reads an image: its file tree, and all its pages, several pieces at a time and with bounded memory."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice
from typing import Final, TypeAlias, TypeVar

from borealis_engine.encryption.ring import KeyRing
from borealis_engine.images.blob_cipher import BlobDecryptor, bucket_place, list_place
from borealis_engine.proto.manifest import BaseImage, Manifest, Piece
from borealis_engine.proto.pages import EXTENT, PAGE, Layer, list_pages, unpack_pages
from borealis_engine.proto.pieces import PieceRun, join_pieces
from borealis_engine.proto.tree import Bucket, FileTree, LargeFile, count_pages, find_live, parse_bucket

Read: TypeAlias = Callable[[Piece], Awaitable[bytes]]  # returns verified bytes, or raises an error of its own
Stretch: TypeAlias = tuple[int, memoryview]  # an offset in a file, and the bytes at that offset
Visit: TypeAlias = Callable[[str, Iterable[Stretch]], None]
Item = TypeVar("Item")
RUN: Final = 1 << 20  # bytes of small pieces that are read at once
PARALLEL: Final = 8  # reads under way
FEW: Final = 1000  # pieces that the event loop sorts itself, since a query may wait for them


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """The file and extent of a layer. `live` has, as bits, its pages that no newer layer replaces."""

    path: str
    extent: int
    layer: Layer
    live: int


async def read_tree(manifest: Manifest, read: Read, keys: KeyRing | None = None) -> FileTree:
    """Read the file tree of an image. Raise ManifestMalformed if it is malformed, or `keys` do not decrypt it."""
    decryptor = await asyncio.to_thread(BlobDecryptor, manifest, keys) if manifest.encryption else None
    loop = asyncio.get_running_loop()

    def read_from_thread(piece: Piece) -> bytes:
        return asyncio.run_coroutine_threadsafe(read_pieces([piece], read), loop).result()[piece]

    def unseal(place: str, piece: Piece, texts: Mapping[Piece, bytes]) -> bytes:
        return decryptor.open(piece.blob, place, texts[piece]) if decryptor else texts[piece]

    def parse_buckets(texts: Mapping[Piece, bytes]) -> tuple[list[Bucket], dict[str, Piece]]:
        """Return the buckets, and the lists of extents of the large files."""
        found = [parse_bucket(unseal(bucket_place(n), each, texts), each.blob) for n, each in enumerate(manifest.tree)]
        files = (file for bucket in found for file in bucket.files)
        return found, {file.path: file.extents for file in files if isinstance(file, LargeFile)}

    def assemble(lists: Mapping[Piece, bytes]) -> FileTree:
        return FileTree(
            directories=frozenset(path for bucket in buckets for path in bucket.directories),
            files={file.path: file for bucket in buckets for file in bucket.files},
            lists={path: unseal(list_place(path), piece, lists) for path, piece in large.items()},
            buckets=manifest.tree,
            blobs=manifest.blobs,
            image=BaseImage(manifest=manifest, read=read_from_thread),
            decryptor=decryptor,
        )

    buckets, large = await asyncio.to_thread(parse_buckets, await read_pieces(manifest.tree, read))
    return await asyncio.to_thread(assemble, await read_pieces(large.values(), read))


async def read_pieces(pieces: Iterable[Piece], read: Read, parallel: int = PARALLEL) -> dict[Piece, bytes]:
    """Return the content of all pieces, of which `parallel` are read at a time."""
    found: dict[Piece, bytes] = {}

    async def keep(run: PieceRun) -> None:
        data = await read(run.whole)
        found.update((piece, bytes(part)) for piece, part in _split(run, data))

    wanted = list(pieces)
    runs = join_pieces(wanted, RUN)
    await each_in_parallel(await asyncio.to_thread(list, runs) if len(wanted) > FEW else runs, keep, parallel)
    return found


async def visit_pages(
    tree: FileTree,
    read: Read,
    visit: Visit,
    progress: Callable[[int], None],
    without: Callable[[str, int], int] = lambda path, extent: 0,
    parallel: int = PARALLEL,
) -> None:
    """Call `visit` with the content of every file, one layer at a time, in no order and on `parallel` threads.

    `progress` gets the number of pages that were visited. `without` returns the pages to leave out, as bits, in a
    thread.
    """
    placements = defaultdict[Piece, list[Placement]](list)

    def plan_runs() -> list[PieceRun]:
        for placement in find_placements(tree):
            if live := placement.live & ~without(placement.path, placement.extent):
                placements[placement.layer.piece].append(replace(placement, live=live))
        return list(join_pieces(placements, RUN))

    def visit_run(run: PieceRun, data: bytes) -> int:
        pages = 0
        for piece, part in _split(run, data):
            for placement in placements[piece]:
                visit(placement.path, _stretches(tree, placement, part))
                pages += placement.live.bit_count()
        return pages

    async def fetch(run: PieceRun) -> None:
        progress(await asyncio.to_thread(visit_run, run, await read(run.whole)))

    await each_in_parallel(await asyncio.to_thread(plan_runs), fetch, parallel)


def find_placements(tree: FileTree) -> Iterator[Placement]:
    """Yield every layer that has live pages."""
    for path, file in tree.files.items():
        for number, extent in enumerate(tree.extents(path)):
            for layer, live in find_live(extent, count_pages(file.size, number)):
                if live:
                    yield Placement(path=path, extent=number, layer=layer, live=live)


def _stretches(tree: FileTree, placement: Placement, data: memoryview) -> Iterator[Stretch]:
    """Yield the live pages of a layer. Neighbours in one chunk come together."""
    pages, start = placement.layer.pages, placement.extent * EXTENT
    numbers, unseal = list_pages(pages), tree.chunk_cipher(placement.path, placement.extent, placement.layer)
    for first, content in unpack_pages(data, pages, unseal):
        view, of_chunk = memoryview(content), numbers[first : first + len(content) // PAGE]
        for begin, end in find_neighbours(of_chunk, placement.live):
            yield start + of_chunk[begin] * PAGE, view[begin * PAGE : end * PAGE]


def find_neighbours(numbers: Sequence[int], live: int) -> Iterator[tuple[int, int]]:
    """Yield the stretches [begin, end) of `numbers` whose pages are live and follow each other."""
    begin = 0
    for end, number in enumerate(numbers, 1):
        if not live >> number & 1:
            begin = end
        elif end == len(numbers) or numbers[end] != number + 1 or not live >> numbers[end] & 1:
            yield begin, end
            begin = end


def _split(run: PieceRun, data: bytes) -> Iterator[tuple[Piece, memoryview]]:
    view, at = memoryview(data), 0
    for piece in run.parts:
        yield piece, view[at : at + piece.size]
        at += piece.size


async def each_in_parallel(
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
