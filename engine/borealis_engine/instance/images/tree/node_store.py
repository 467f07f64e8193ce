"""Fetches and caches the nodes of a page image's file tree, the index of its files and their pages.

A `Lookup` is a generator that does no I/O: it yields the tree nodes that it needs, and receives their contents. So the
same code can run on the event loop, and in the thread that builds a new page image.
"""

import asyncio
import copy
import threading
from collections import OrderedDict
from collections.abc import Generator, Iterable, Mapping
from functools import lru_cache
from typing import Final

from borealis_engine.instance.images.blob_cipher import BlobDecryptor
from borealis_engine.instance.images.piece_reader import Read, read_pieces
from borealis_engine.service.host.errors import CaptureFailed
from borealis_engine.volume.client.errors import BlobAbsent, BlobUnavailable
from borealis_engine.volume.core.messages import MAX_RANGES
from borealis_engine.volume.proto.manifest import BaseImage, Piece
from borealis_engine.volume.proto.tree_nodes import RecordCodec, TreeNode

type Places = Mapping[Piece, str]  # nodes, each with the associated data (AAD) of its encryption
type Texts = Mapping[Piece, bytes]  # decrypted, and still compressed
type Lookup[T] = Generator[Places, Texts, T]
CACHE_BYTES: Final = 32 << 20
ENTRY_BYTES: Final = 400  # memory overhead of a cached node
SMALL_NODE: Final = 8 << 10  # recently used nodes below this size are cached in parsed form
_parse_small: Final = lru_cache(256)(TreeNode)


def parse_node(texts: Texts, piece: Piece) -> TreeNode:
    """Parse the file tree node stored at `piece`, from the fetched contents in `texts`."""
    parse = _parse_small if piece.size < SMALL_NODE else TreeNode
    return parse(texts[piece], piece.blob)


class NodeCache:
    """A thread-safe LRU cache of file tree nodes."""

    def __init__(self) -> None:
        self._texts = OrderedDict[Piece, bytes]()  # the least recently used first
        self._size = 0
        self._lock = threading.RLock()

    def find(self, pieces: Iterable[Piece]) -> dict[Piece, bytes]:
        """Return the contents of the file tree nodes that are stored at `pieces`, if they are cached."""
        found = dict[Piece, bytes]()
        with self._lock:
            for piece in pieces:
                if (text := self._texts.get(piece)) is not None:
                    self._texts.move_to_end(piece)
                    found[piece] = text
        return found

    def add(self, texts: Texts) -> None:
        """Cache the serialized file tree nodes in `texts`, and evict the least recently used ones if necessary."""
        for piece, text in texts.items():
            with self._lock:
                self.discard(piece)
                self._texts[piece] = text
                self._size += len(text) + ENTRY_BYTES
                while self._size > CACHE_BYTES:
                    self.discard(next(iter(self._texts)))

    def discard(self, piece: Piece) -> None:
        """Remove from the cache the file tree node that is stored at `piece`, if it is cached."""
        with self._lock:
            if (text := self._texts.pop(piece, None)) is not None:
                self._size -= len(text) + ENTRY_BYTES


class NodeStore:
    """Fetches, decrypts and caches the file tree nodes of a page image that exists or is being built.

    Use it either from the event loop or from a single thread.
    """

    def __init__(self, read: Read | None = None, decryptor: BlobDecryptor | None = None) -> None:
        """Create a store of file tree nodes that fetches them with `read`, which needs a running event loop.

        Without `read`, nodes cannot be fetched again, so the store never evicts them.
        """
        self.decryptor = decryptor
        self.codec = RecordCodec(decryptor.names if decryptor else {})
        self._read = read
        self._loop = asyncio.get_running_loop() if read else None
        self._cache = NodeCache()
        self._unpublished: dict[Piece, bytes] = {}

    def share_cache(self, earlier: NodeStore) -> None:
        """Share the cache of file tree nodes with an `earlier` page image's store, since most nodes are the same."""
        self._cache = earlier._cache

    def fork(self) -> NodeStore:
        """Return a copy of this store for building the file tree of a new page image.

        The copy shares the cache of tree nodes, but keeps its own unpublished nodes and encryption keys.
        """
        forked = copy.copy(self)
        forked._unpublished = {}
        keys = dict(self.codec.keys)
        forked.codec = RecordCodec(keys)
        if self.decryptor is not None:
            forked.decryptor = copy.copy(self.decryptor)
            forked.decryptor.names = keys
        return forked

    async def load[T](self, lookup: Lookup[T]) -> T:
        """Run a small file tree lookup on the event loop, fetching the nodes that it needs, and return its result.

        Raise ManifestMalformed if the tree is malformed. Errors from reading a blob propagate.
        """
        try:
            places = next(lookup)
            while True:
                places = lookup.send(await self._fetch(places))
        except StopIteration as stop:
            result: T = stop.value
            return result

    async def load_large[T](self, lookup: Lookup[T]) -> T:
        """Run a large lookup like `load`, but do its computation in a thread."""
        results = list[T]()

        def advance(texts: Texts | None) -> Places:
            try:
                return next(lookup) if texts is None else lookup.send(texts)
            except StopIteration as stop:
                results.append(stop.value)
                return {}

        places = await asyncio.to_thread(advance, None)
        while not results:
            places = await asyncio.to_thread(advance, await self._fetch(places))
        return results[0]

    async def keep_shards(self, image: BaseImage) -> None:
        """Fetch a page image's lists of blob names (shards), and cache them in `image.kept`. Read errors propagate."""
        assert self._read is not None
        pieces = {use.piece for use in image.manifest.shards}
        image.kept.update(await read_pieces(pieces - image.kept.keys(), self._read))

    def wait_for[T](self, lookup: Lookup[T], new: Texts | None = None) -> T:
        """Run a file tree lookup synchronously, in the thread that builds a page image, and return its result.

        `new` supplies tree nodes that the store does not have yet. Raise CaptureFailed while the storage nodes are
        unreachable.
        """
        try:
            places = next(lookup)
            while True:
                texts = self._find(places)
                if new is not None:
                    texts |= {piece: new[piece] for piece in places if piece in new}
                if len(texts) < len(places):
                    texts |= self._fetch_from_thread({piece: places[piece] for piece in places.keys() - texts.keys()})
                places = lookup.send(texts)
        except StopIteration as stop:
            result: T = stop.value
            return result

    def exchange(self, written: Texts, replaced: Iterable[Piece]) -> None:
        """Switch to a new page image's file tree: add its `written` nodes, and drop the `replaced` ones.

        The new nodes cannot be fetched before the image is published, so they stay in memory until `note_published`.
        """
        self._unpublished |= written
        for piece in replaced:
            self._unpublished.pop(piece, None)
            self._cache.discard(piece)

    def note_published(self) -> None:
        """Allow a new page image's file tree nodes to be evicted, because the storage nodes can now supply them."""
        if self._read is not None:
            self._cache.add(self._unpublished)
            self._unpublished = {}

    def _fetch_from_thread(self, places: Places) -> Texts:
        assert self._loop is not None
        try:
            return asyncio.run_coroutine_threadsafe(self._fetch(places), self._loop).result()
        except BlobAbsent:
            raise
        except BlobUnavailable as error:
            raise CaptureFailed(f"the file tree of the last page image cannot be read: {error}") from error

    async def _fetch(self, places: Places) -> Texts:
        texts = self._find(places)
        if len(texts) == len(places):
            return texts
        assert self._read is not None
        fresh = await read_pieces(places.keys() - texts.keys(), self._read, MAX_RANGES)
        if (decryptor := self.decryptor) is not None:
            fresh = {piece: decryptor.open(piece.blob, places[piece], data) for piece, data in fresh.items()}
        self._cache.add(fresh)
        return texts | fresh

    def _find(self, pieces: Places) -> dict[Piece, bytes]:
        found = self._cache.find(pieces)
        if self._unpublished:
            found |= {piece: self._unpublished[piece] for piece in pieces if piece in self._unpublished}
        return found
