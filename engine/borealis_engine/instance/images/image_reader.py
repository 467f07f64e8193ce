"""Reads an image: its file tree, and all its pages, several pieces at a time and with bounded memory."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from borealis_engine.instance.images.blob_cipher import BlobDecryptor
from borealis_engine.instance.images.piece_reader import PARALLEL, RUN, Read, each_in_parallel, read_pieces, split_run
from borealis_engine.instance.images.tree.file_tree import ExtentKey, FileTree, in_batches, list_keys
from borealis_engine.instance.images.tree.formats import open_tree
from borealis_engine.instance.images.tree.node_store import Lookup, NodeStore
from borealis_engine.service.host.errors import CaptureFailed
from borealis_engine.volume.client.errors import BlobAbsent, BlobUnavailable
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import BaseImage, Manifest, Piece
from borealis_engine.volume.proto.pages import EXTENT, PAGE, Layer, list_pages, unpack_pages
from borealis_engine.volume.proto.pieces import PieceRun, join_pieces
from borealis_engine.volume.proto.tree import count_pages, find_live

type Stretch = tuple[int, memoryview]  # an offset in a file, and the bytes at that offset
type Visit = Callable[[str, Iterable[Stretch]], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """Where a layer, a group of pages stored together in a blob, belongs in the database: its file and extent.

    `live` is the bitmap of the layer's pages that no newer layer has superseded.
    """

    path: str
    extent: int
    layer: Layer
    live: int


async def read_tree(manifest: Manifest, read: Read, keys: KeyRing | None = None) -> FileTree:
    """Open the file tree of an image. Raise ManifestMalformed if it is malformed, or `keys` do not decrypt it."""
    decryptor = await asyncio.to_thread(BlobDecryptor, manifest, keys) if manifest.encryption else None
    loop = asyncio.get_running_loop()

    def read_from_thread(piece: Piece) -> bytes:
        try:
            return asyncio.run_coroutine_threadsafe(read_pieces([piece], read), loop).result()[piece]
        except BlobAbsent:
            raise
        except BlobUnavailable as error:
            raise CaptureFailed(f"the blob names of the last page image cannot be read: {error}") from error

    nodes = NodeStore(read, decryptor)
    tree = await nodes.load_large(open_tree(manifest, nodes))
    tree.image = BaseImage(manifest=manifest, read=read_from_thread)
    return tree


async def visit_pages(
    tree: FileTree,
    read: Read,
    visit: Visit,
    progress: Callable[[int], None],
    *,
    extents: Iterable[ExtentKey] | None = None,
    without: Callable[[str, int], int] = lambda path, extent: 0,
    parallel: int = PARALLEL,
) -> None:
    """Read the pages of a page image, and pass them to `visit` in batches, unordered, on `parallel` threads.

    `extents` limits which parts of files are read. `without` returns a bitmap of pages to skip in an extent, and is
    called in a thread. `progress` receives the number of pages visited.
    """
    placements = defaultdict[Piece, list[Placement]](list)

    def plan_runs(keys: Sequence[ExtentKey]) -> Lookup[list[PieceRun]]:
        placements.clear()
        sizes = yield from tree.find_sizes({path for path, _ in keys})
        for (path, number), extent in (yield from tree.find_extents(keys)).items():
            for layer, pages in find_live(extent, count_pages(sizes[path], number)):
                if live := pages & ~without(path, number):
                    placements[layer.piece].append(Placement(path=path, extent=number, layer=layer, live=live))
        return list(join_pieces(placements, RUN))

    def visit_run(run: PieceRun, data: bytes) -> int:
        pages = 0
        for piece, part in split_run(run, data):
            for placement in placements[piece]:
                visit(placement.path, _stretches(tree, placement, part))
                pages += placement.live.bit_count()
        return pages

    async def fetch(run: PieceRun) -> None:
        progress(await asyncio.to_thread(visit_run, run, await read(run.whole)))

    batches = in_batches(list_keys(await tree.read_sizes()) if extents is None else extents)
    while batch := await asyncio.to_thread(lambda: next(batches, None)):
        await each_in_parallel(await tree.nodes.load_large(plan_runs(batch)), fetch, parallel)


def _stretches(tree: FileTree, placement: Placement, data: memoryview) -> Iterator[Stretch]:
    """Unpack a stored group of pages (a layer), and yield its current pages as (file offset, bytes).

    Pages that a newer layer has superseded are skipped. The layer is unpacked in parts, and adjacent pages within a
    part are yielded together.
    """
    pages = placement.layer.pages
    start = placement.extent * EXTENT
    numbers = list_pages(pages)
    unseal = tree.chunk_cipher(placement.path, placement.extent, placement.layer)
    for first, content in unpack_pages(data, pages, unseal, placement.layer.chunk_pages):
        view = memoryview(content)
        of_part = numbers[first : first + len(content) // PAGE]
        for begin, end in find_neighbours(of_part, placement.live):
            yield start + of_part[begin] * PAGE, view[begin * PAGE : end * PAGE]


def find_neighbours(numbers: Sequence[int], live: int) -> Iterator[tuple[int, int]]:
    """Yield index ranges [begin, end) of `numbers` whose page numbers are consecutive and set in the bitmap `live`."""
    begin = 0
    for end, number in enumerate(numbers, 1):
        if not live >> number & 1:
            begin = end
        elif end == len(numbers) or numbers[end] != number + 1 or not live >> numbers[end] & 1:
            yield begin, end
            begin = end
