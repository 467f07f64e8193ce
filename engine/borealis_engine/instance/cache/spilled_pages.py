"""Stores the changed pages that an instance has spilled from its disk, in blobs on the storage nodes.

Like the blobs of a page image (`proto.pages`), these blobs contain layers, each with some pages of one extent. Only
this process has their index. Each chunk of a layer is encrypted with a key that lasts as long as the data directory. A
chunk's nonce consists of its layer number and chunk number, so no chunk can be substituted for another.

Invariants:
- At most one layer has the current ("live") copy of a page. Changing layers requires `TrackedFiles.lock`.
- A blob is released once none of its pages is live and no read of it is under way.

See docs/design/cache.md#spilling.
"""

import asyncio
import struct
from collections import Counter, defaultdict
from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import astuple, dataclass, field, replace
from functools import partial
from typing import Any, Final

from crc32c import crc32c
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from borealis_engine.instance.cache.fetching.missing_pages import ALL
from borealis_engine.instance.cache.fetching.page_reader import LayerPart, PageReader
from borealis_engine.instance.cache.fetching.page_runs import join_runs
from borealis_engine.instance.cache.fetching.page_sources import Contents
from borealis_engine.instance.cache.fetching.threads import in_thread
from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFile, Wanted
from borealis_engine.instance.cache.spill_store import SpillStore
from borealis_engine.volume.client.errors import BlobAbsent
from borealis_engine.volume.proto.manifest import ManifestMalformed, Piece
from borealis_engine.volume.proto.pages import EXTENT_PAGES, Layer, pack_pages

BLOB_PAGES: Final = EXTENT_PAGES  # a blob takes further extents until it has so many pages
LEAST_GARBAGE: Final = 2 * BLOB_PAGES  # outdated pages that are worth a compaction
_NONCE: Final = struct.Struct("<QI")
type ReadPages = Callable[[Extent, int], bytes]  # returns whole pages, given as bits; a thread calls it


@dataclass(slots=True, kw_only=True)
class _Layer:
    number: int
    layer: Layer
    live: int  # pages as bits


@dataclass(slots=True, kw_only=True)
class _Blob:
    size: int  # bytes
    pages: int = 0
    live: int = 0  # number of pages
    extents: set[Extent] = field(default_factory=set)  # that have a layer in it
    readers: int = 0


class SpilledPages:
    """Writes, indexes, reads and compacts the spilled pages of one data directory."""

    def __init__(self, store: SpillStore, *, is_writer: Callable[[], bool] = lambda: False) -> None:
        self.store = store
        self.size = 0  # bytes of all blobs
        self.written = 0  # pages that were ever spilled, without those that a compaction has moved
        self.is_writer = is_writer
        self.is_urgent = False  # the server would crash without the upload, which so has the priority of replay
        self._loss: asyncio.Future[BlobAbsent] | None = None  # see `await_loss`
        self._key = AESGCM.generate_key(256)
        self._cipher = AESGCM(self._key)
        self._numbers = 0  # of layers that were ever sealed
        self._reader = PageReader(store.read)
        self._layers: dict[Extent, list[_Layer]] = {}
        self._live: dict[Extent, int] = {}  # the pages of all its layers
        self._blobs: dict[str, _Blob] = {}
        self._counts = Counter[bool]()  # of live pages, by whether their file is temporary
        self._surplus = 0  # outdated pages in all blobs, less the live ones

    @property
    def permanent(self) -> int:
        """Estimate how many of the bytes spilled to storage nodes belong to permanent, not temporary, files."""
        return self.size * self._counts[False] // max(1, self.page_count)

    @property
    def page_count(self) -> int:
        """Return how many pages are currently spilled."""
        return self._counts.total()

    @property
    def extents(self) -> set[Extent]:
        """Return the extents that have spilled pages."""
        return set(self._live)

    def pages_of(self, extent: Extent) -> int:
        """Return a bitmap of the extent's spilled pages. This may be called from any thread."""
        return self._live.get(extent, 0)

    async def read(self, wanted: Wanted, exactly: Container[Extent]) -> Contents:
        """Return the content of the `wanted` pages that are currently spilled. See `PageReader.read` for errors.

        Other spilled pages that are read along with them are returned too, except for the extents in `exactly`.
        """
        parts = [
            LayerPart(
                file=extent[0],
                extent=extent[1],
                layer=each.layer,
                unseal=partial(self._unseal, each.number),
                wanted=each.live & pages,
                shown=each.live & pages if extent in exactly else each.live,
            )
            for extent, pages in wanted.items()
            for each in self._layers.get(extent, ())
            if each.live & pages
        ]
        if not parts:
            return {}
        with self._reading({part.layer.piece.blob for part in parts}):
            try:
                return await self._reader.read(parts)
            except BlobAbsent as error:
                if self._loss is not None and not self._loss.done():
                    self._loss.set_result(error)
                raise

    async def await_loss(self) -> BlobAbsent:
        """Wait until a read fails because its blob is lost or has long been unreachable, and return that error."""
        self._loss = asyncio.get_running_loop().create_future()
        return await self._loss

    async def write(self, wanted: Wanted, read: ReadPages) -> None:
        """Upload changed pages to the storage nodes as one blob, superseding earlier uploads of those pages.

        Errors of `SpillStore.put` propagate.
        """
        await self._write(wanted, read)
        self.written += sum(pages.bit_count() for pages in wanted.values())

    def drop(self, extent: Extent, pages: int) -> None:
        """Discard the spilled (remote) copies of the pages in the bitmap `pages`, which are outdated or not needed."""
        if pages & self.pages_of(extent):
            self._set_live(extent, self._live[extent] & ~pages)
            self._retire(extent, pages)

    def drop_file(self, file: TrackedFile) -> None:
        """Discard the spilled copies, on the storage nodes, of all pages of a file."""
        for number in range(file.extents):
            self.drop((file, number), ALL)

    @property
    def has_garbage(self) -> bool:
        """Return whether the blobs have many more outdated pages than live ones."""
        return self._surplus >= LEAST_GARBAGE

    async def compact(self) -> None:
        """Free space on the storage nodes by merging blobs of spilled pages that are at least half obsolete.

        Their current pages are uploaded again as one new blob. Errors of `read` and `write` propagate.
        """
        wanted = defaultdict[Extent, int](int)
        count = 0
        for name, blob in sorted(self._blobs.items(), key=lambda each: each[1].live / each[1].pages):
            if count >= BLOB_PAGES or 2 * blob.live > blob.pages:
                break
            count += blob.live
            for extent in blob.extents:
                wanted[extent] |= sum(each.live for each in self._layers[extent] if each.layer.piece.blob == name)
        copies = {extent: await self.read({extent: pages}, exactly=wanted) for extent, pages in wanted.items()}

        def read(extent: Extent, pages: int) -> bytes:
            file, number = extent
            return b"".join(content for _, content in join_runs(number, pages, copies[extent][file]))

        if wanted:
            await self._write(wanted, read)

    def dump(self) -> dict[str, Any]:
        """Return the key and the index of the spilled pages as JSON values, for `load`."""
        layers = [
            [file.inode, number, each.number, astuple(each.layer), hex(each.live)]
            for (file, number), of_extent in self._layers.items()
            for each in of_extent
        ]
        sizes = {name: blob.size for name, blob in self._blobs.items()}
        return {"key": self._key.hex(), "numbers": self._numbers, "sizes": sizes, "layers": layers}

    def load(self, dumped: Mapping[str, Any], files: Mapping[int, TrackedFile]) -> None:
        """Restore the state from an earlier process's `dump`. `files` maps inodes to tracked files."""
        self._key = bytes.fromhex(dumped["key"])
        self._cipher = AESGCM(self._key)
        self._numbers = dumped["numbers"]
        self._blobs = {name: _Blob(size=size) for name, size in dumped["sizes"].items()}
        self.size = sum(dumped["sizes"].values())
        for inode, extent, number, ((blob, offset, size, crc), table_crc, pages, _), live in dumped["layers"]:
            layer = Layer(piece=Piece(blob=blob, offset=offset, size=size, crc=crc), table_crc=table_crc, pages=pages)
            self._add((files[inode], extent), _Layer(number=number, layer=layer, live=int(live, 16)))

    async def _write(self, wanted: Wanted, read: ReadPages) -> None:
        first = self._numbers
        self._numbers += len(wanted)
        content, layers = await in_thread(self._pack, wanted, read, first)
        for_replay = not self.is_writer() and not any(file.is_temporary for file, _ in wanted)
        name = await self.store.put(content, for_replay=for_replay or self.is_urgent)
        self._blobs[name] = _Blob(size=len(content))
        self.size += len(content)
        for number, (extent, layer) in enumerate(zip(wanted, layers, strict=True), first):
            self._retire(extent, layer.pages)
            named = replace(layer, piece=replace(layer.piece, blob=name))
            self._add(extent, _Layer(number=number, layer=named, live=layer.pages))

    def _pack(self, wanted: Wanted, read: ReadPages, first: int) -> tuple[bytes, list[Layer]]:
        """Pack pages into a blob for upload. Return its bytes, and a `Layer` that locates each extent's pages in it.

        The layers are numbered from `first`. The caller fills in their blob name once it is known.
        """
        content = bytearray()
        layers = list[Layer]()
        for number, (extent, pages) in enumerate(wanted.items(), first):
            packed, table_crc = pack_pages(read(extent, pages), partial(self._seal, number))
            piece = Piece(blob="", offset=len(content), size=len(packed), crc=crc32c(packed))
            layers.append(Layer(piece=piece, table_crc=table_crc, pages=pages))
            content += packed
        return bytes(content), layers

    def _seal(self, layer: int, chunk: int, data: bytes | memoryview) -> bytes:
        return self._cipher.encrypt(_NONCE.pack(layer, chunk), data, None)

    def _unseal(self, layer: int, chunk: int, data: bytes | memoryview) -> bytes:
        try:
            return self._cipher.decrypt(_NONCE.pack(layer, chunk), data, None)
        except InvalidTag as error:
            raise ManifestMalformed("a spilled page was changed, although its checksum is right") from error

    def _add(self, extent: Extent, added: _Layer) -> None:
        self._layers.setdefault(extent, []).append(added)
        self._set_live(extent, self.pages_of(extent) | added.live)
        blob = self._blobs[added.layer.piece.blob]
        blob.extents.add(extent)
        blob.pages += added.layer.pages.bit_count()
        blob.live += added.live.bit_count()
        self._surplus += added.layer.pages.bit_count() - 2 * added.live.bit_count()

    def _set_live(self, extent: Extent, pages: int) -> None:
        self._counts[extent[0].is_temporary] += pages.bit_count() - self.pages_of(extent).bit_count()
        if pages:
            self._live[extent] = pages
        else:
            del self._live[extent]

    def _retire(self, extent: Extent, pages: int) -> None:
        """Mark the spilled copies of some pages as obsolete, and release the blobs that no longer hold a needed page.

        The bitmap of spilled pages, `_live`, is left for the caller to update. Other threads read it, and must not see
        a page as absent while its copy is being replaced.
        """
        layers = self._layers.pop(extent, [])
        for each in layers:
            if count := (each.live & pages).bit_count():
                name = each.layer.piece.blob
                each.live &= ~pages
                self._blobs[name].live -= count
                self._surplus += 2 * count
                if not each.live:
                    self._blobs[name].extents.discard(extent)
                self._release_if_unused(name)
        if kept := [each for each in layers if each.live]:
            self._layers[extent] = kept

    @contextmanager
    def _reading(self, names: set[str]) -> Iterator[None]:
        for name in names:
            self._blobs[name].readers += 1
        try:
            yield
        finally:
            for name in names:
                self._blobs[name].readers -= 1
                self._release_if_unused(name)

    def _release_if_unused(self, name: str) -> None:
        blob = self._blobs[name]
        if not blob.live and not blob.readers:
            del self._blobs[name]
            self.size -= blob.size
            self._surplus -= blob.pages
            self.store.release(name)
