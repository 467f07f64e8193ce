"""A hash table of byte strings that is stored in a page image, and is read and rewritten bucket by bucket.

The root of the image's file tree points to the table's index pages, and each index page points to INDEX_BUCKETS
buckets. A bucket holds alternating keys and values. A key's CRC-32C selects its bucket.
"""

import struct
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final, Self

from crc32c import crc32c

from borealis_engine.instance.images.tree.node_store import Lookup, parse_node
from borealis_engine.instance.images.tree.node_writer import NodeWriter
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.tree import choose_buckets, refusing
from borealis_engine.volume.proto.tree_nodes import RecordCodec

type Entries = dict[bytes, bytes]
type TableChanges = dict[bytes, bytes | None]  # None removes the key
INDEX_BUCKETS: Final = 128
_HEAD: Final = struct.Struct("<QQ")  # the numbers of entries and buckets. The index pages follow


@dataclass(frozen=True, slots=True, kw_only=True)
class HashTable:
    """One immutable version of a hash table in a page image. An empty table has no nodes."""

    name: str
    entries: int = 0
    buckets: int = 0
    index: tuple[Piece, ...] = ()

    @classmethod
    def parse(cls, name: str, record: bytes, codec: RecordCodec) -> Self:
        """Parse the output of `render`. Raise ManifestMalformed for anything else."""
        with refusing(f"table of {name}"):
            entries, buckets = _HEAD.unpack_from(record)
            index = codec.parse_pieces(record[_HEAD.size :])
            if len(index) != -(-buckets // INDEX_BUCKETS):
                raise ValueError(f"{buckets} buckets have {len(index)} index pages")
        return cls(name=name, entries=entries, buckets=buckets, index=index)

    def render(self, writer: NodeWriter) -> bytes:
        """Serialize the reference to this hash table that is stored in the root of the page image's file tree."""
        return _HEAD.pack(self.entries, self.buckets) + writer.render_pieces(self.index)

    def find(self, codec: RecordCodec, keys: Collection[bytes]) -> Lookup[Entries]:
        """Return the entries for `keys`, omitting those that do not exist."""
        near = yield from self.find_near(codec, map(crc32c, keys))
        return {key: near[key] for key in keys if key in near}

    def find_near(self, codec: RecordCodec, hashes: Iterable[int]) -> Lookup[Entries]:
        """Look up keys by their `hashes` alone. Return all entries of the matching buckets, even unrelated ones."""
        numbers = {each % self.buckets for each in hashes} if self.buckets else set()
        if not numbers:
            return {}
        pieces = yield from self._find_buckets(codec, numbers)
        texts = yield {piece: self._bucket_place(number) for number, piece in pieces.items()}
        found: Entries = {}
        with refusing(f"bucket of {self.name}"):
            for piece in pieces.values():
                items = iter(parse_node(texts, piece))
                found.update(zip(items, items, strict=True))
        return found

    def read_page(self, codec: RecordCodec, page: int) -> Lookup[Entries]:
        """Return the entries of all buckets to which one index page of the hash table points."""
        return (yield from self.find_near(codec, self._list_numbers(page)))

    def read_all(self, codec: RecordCodec) -> Lookup[Entries]:
        """Return all entries of the table."""
        found: Entries = {}
        for page in range(len(self.index)):
            found |= yield from self.read_page(codec, page)
        return found

    def list_nodes(self, codec: RecordCodec) -> Lookup[list[Piece]]:
        """Return the byte ranges of the page image's blobs in which this hash table is stored.

        There is one range for each stored bucket, and one for each index page (a list of bucket locations).
        """
        buckets = yield from self._find_buckets(codec, range(self.buckets))
        return [*self.index, *buckets.values()]

    def update(self, writer: NodeWriter, changes: TableChanges) -> HashTable:
        """Apply `changes`, and return the new version of the hash table. This blocks.

        Only the buckets and index pages that change, or that are stored in a blob being compacted, are written.
        """
        nodes = writer.nodes
        hashes = [*map(crc32c, changes), *nodes.wait_for(self._find_stranded(writer.emptied))]
        before = nodes.wait_for(self.find_near(nodes.codec, hashes))
        after = _apply(before, changes)
        entries = self.entries + len(after) - len(before)
        buckets = choose_buckets(entries, self.buckets) if entries else 0
        if buckets == self.buckets:
            dirty = {each % buckets for each in hashes} if buckets else set()
            return replace(self, entries=entries)._write(writer, after, dirty)
        writer.replaced += nodes.wait_for(self.list_nodes(nodes.codec))
        after = _apply(nodes.wait_for(self.read_all(nodes.codec)), changes)
        return HashTable(name=self.name, entries=entries, buckets=buckets)._write(writer, after, range(buckets))

    def _write(self, writer: NodeWriter, entries: Entries, dirty: Collection[int]) -> HashTable:
        """Rewrite the buckets numbered in `dirty` from `entries`, and their index pages. Return the new table."""
        items = defaultdict[int, list[bytes]](list)
        for key, value in entries.items():
            items[crc32c(key) % self.buckets] += (key, value)
        pages = sorted({number // INDEX_BUCKETS for number in dirty})
        records = writer.nodes.wait_for(self._read_index(pages)) if self.index else {}
        for number in sorted(dirty):
            writer.replaced += writer.nodes.codec.parse_pieces(records.get(number, b""))
            records[number] = writer.render_pieces([writer.write(self._bucket_place(number), items[number])])
        index = dict(enumerate(self.index))
        for page in pages:
            writer.replaced += self.index[page : page + 1]
            index[page] = writer.write(self._page_place(page), [records[number] for number in self._list_numbers(page)])
        return replace(self, index=tuple(index.values()))

    def _find_stranded(self, emptied: frozenset[str]) -> Lookup[list[int]]:
        """Return the hash buckets to rewrite so that none remains in `emptied`, the blobs that are being compacted.

        These are the buckets stored in those blobs. For each index page stored there, one of its buckets is included
        too, because rewriting a bucket also rewrites its index page.
        """
        if not emptied:
            return []
        names = tuple(map(bytes.fromhex, emptied))
        records = yield from self._read_index(range(len(self.index)))
        firsts = [page * INDEX_BUCKETS for page, piece in enumerate(self.index) if piece.blob in emptied]
        return firsts + [number for number, record in records.items() if record.startswith(names)]

    def _read_index(self, pages: Collection[int]) -> Lookup[dict[int, bytes]]:
        """Read these index pages of the hash table, and return each bucket's serialized location by bucket number."""
        texts = yield self._place_pages(pages)
        records = dict[int, bytes]()
        for page in pages:
            records.update(enumerate(parse_node(texts, self.index[page]), page * INDEX_BUCKETS))
        return records

    def _find_buckets(self, codec: RecordCodec, numbers: Collection[int]) -> Lookup[dict[int, Piece]]:
        pages = {number // INDEX_BUCKETS for number in numbers}
        texts = yield self._place_pages(pages)
        parsed = {page: parse_node(texts, self.index[page]) for page in pages}
        records = ((number, parsed[number // INDEX_BUCKETS].get(number % INDEX_BUCKETS)) for number in numbers)
        with refusing(f"index of {self.name}"):
            return {number: codec.parse_pieces(record)[0] for number, record in records}

    def _list_numbers(self, page: int) -> range:
        return range(self.buckets)[page * INDEX_BUCKETS : (page + 1) * INDEX_BUCKETS]

    def _place_pages(self, pages: Iterable[int]) -> Mapping[Piece, str]:
        return {self.index[page]: self._page_place(page) for page in pages}

    def _page_place(self, page: int) -> str:
        return f"index page {page} of {self.name}"

    def _bucket_place(self, number: int) -> str:
        return f"bucket {number} of {self.name}"


def _apply(entries: Entries, changes: TableChanges) -> Entries:
    return {key: value for key, value in (entries | changes).items() if value is not None}
