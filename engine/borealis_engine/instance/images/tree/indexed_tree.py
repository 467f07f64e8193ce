"""The file tree of format 2, of which only the root and the startup files are read in advance.

A file is divided into *sections* of 1 GiB, and each section has an entry in a hash table. For a file of a single extent
(8 MiB), the entry holds the locations of the pages directly. Otherwise it points to a list of all extents of the
section, and possibly to a second list of the extents that have changed since the first was written.

See docs/design/images.md#the-file-tree.
"""

import json
import struct
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import zip_longest
from typing import Final, NamedTuple, Self

from borealis_engine.contract.formats import find_unknown
from borealis_engine.instance.images.tree.file_tree import ExtentKey, FileTree, SectionKey, in_batches
from borealis_engine.instance.images.tree.hash_table import Entries, HashTable
from borealis_engine.instance.images.tree.node_store import Lookup, NodeStore, parse_node
from borealis_engine.volume.proto.manifest import ManifestMalformed, Piece
from borealis_engine.volume.proto.pages import EXTENT
from borealis_engine.volume.proto.tree import (
    Extent,
    count_extents,
    count_pages,
    refusing,
    require_inside,
    require_pages,
)
from borealis_engine.volume.proto.tree_nodes import SECTION_EXTENTS, TreeNode

# Stored images depend on these texts. `blob_accounts` describes the last three tables
ROOT_PLACE: Final = "the root of the file tree"
STARTUP: Final = "startup files"
FILES: Final = "files"
BLOBS: Final = "blobs"
SPARSE: Final = "sparse blobs"
USERS: Final = "users"
TABLES: Final = (STARTUP, FILES, BLOBS, SPARSE, USERS)  # in the order of the root
BATCH_SECTIONS: Final = 256  # sections that a long pass holds in memory at a time
DIRECTORY: Final = b""  # the value of its entry
SIZE: Final = struct.Struct("<Q")  # of the file, at the beginning of its first section's entry; 0 in the others


class FileSection(NamedTuple):
    """The metadata of one 1 GiB section of a file in a page image.

    It holds one serialized record for each extent (8 MiB), which says in which blobs the extent's pages are stored.
    """

    file_size: int
    lists: tuple[Piece, ...]  # the oldest first; none for a file of one extent
    nodes: tuple[TreeNode, ...]  # of those
    inline: bytes  # the record of such a file

    def find_record(self, number: int) -> bytes:
        """Return the serialized page locations of one extent. `number` counts extents from the start of the file."""
        for node in reversed(self.nodes):
            if record := node.get(number % SECTION_EXTENTS):
                return record
        return self.inline

    def list_records(self) -> list[bytes]:
        """Return the current serialized page locations of each extent in this file section, in order.

        Trailing extents without any entry are omitted.
        """
        records = [self.inline]
        for node in self.nodes:
            records = [newer or older for older, newer in zip_longest(records, node, fillvalue=b"")]
        return records[:SECTION_EXTENTS]

    def search(self, name: bytes, numbers: range) -> list[int]:
        """Return the numbers of this file section's extents that have pages in the blob `name` (a binary SHA-256).

        `numbers` is the range of extent numbers that the section covers.
        """
        items = {item for node in self.nodes for item in node.search(name)} if self.nodes else {0}
        return [numbers[item] for item in items if item < len(numbers) and name in self.find_record(item)]


@dataclass(kw_only=True, eq=False)
class IndexedTree(FileTree):
    """A page image's file tree in format 2, which is read on demand.

    Only its root, and the entries of the files that a server needs at startup, are loaded in advance.
    """

    format = 2
    root: Piece | None  # None for the empty tree
    tables: Mapping[str, HashTable]
    startup: Entries  # all of that table
    table_bytes: Counter[str] | None = None  # of the root and the tables, by blob; None until an editor has counted

    @classmethod
    def empty(cls, nodes: NodeStore) -> Self:
        """Return a tree without files."""
        return cls(
            nodes=nodes,
            directories=frozenset(),
            startup_files={},
            file_count=0,
            size=0,
            root=None,
            tables={name: HashTable(name=name) for name in TABLES},
            startup={},
        )

    @classmethod
    def open(cls, nodes: NodeStore, root: Piece) -> Lookup[Self]:
        """Open a file tree by reading its root, and the entries of the files that a server needs at startup."""
        texts = yield {root: ROOT_PLACE}
        with refusing("root of the file tree"):
            head, *records = parse_node(texts, root)
            totals = json.loads(head)
            find_unknown(totals, ("files", "size"))
            file_count = int(totals["files"])
            size = int(totals["size"])
            tables = {name: HashTable.parse(name, records[at], nodes.codec) for at, name in enumerate(TABLES)}
        startup = yield from tables[STARTUP].read_all(nodes.codec)
        return cls(
            nodes=nodes,
            directories=frozenset(parse_key(key)[0] for key, value in startup.items() if value == DIRECTORY),
            startup_files=_parse_sizes(startup),
            file_count=file_count,
            size=size,
            root=root,
            tables=tables,
            startup=startup,
        )

    def find_sizes(self, paths: Collection[str]) -> Lookup[dict[str, int]]:
        """Return the sizes of the files in `paths`, omitting those that do not exist."""
        return _parse_sizes((yield from self._find_entries({render_key(path, 0) for path in paths})))

    def list_sizes(self) -> Lookup[dict[str, int]]:
        """Return the sizes of all files."""
        sizes = _parse_sizes(self.startup)
        for page in range(len(self.tables[FILES].index)):
            sizes |= _parse_sizes((yield from self.tables[FILES].read_page(self.nodes.codec, page)))
        return sizes

    def find_extents(self, keys: Collection[ExtentKey]) -> Lookup[dict[ExtentKey, Extent]]:
        """Return where the pages of each extent (8 MiB of a file) in `keys` are stored. Omit nonexistent extents."""
        sections = yield from self.find_sections({(path, number // SECTION_EXTENTS) for path, number in keys})
        found = dict[ExtentKey, Extent]()
        for path, number in keys:
            section = sections.get((path, number // SECTION_EXTENTS))
            if section is not None and (pages := count_pages(section.file_size, number)):
                extent = found[path, number] = self.nodes.codec.parse_extent(section.find_record(number))
                require_pages(extent, pages, path)
        return found

    def find_records(self, keys: Collection[SectionKey]) -> Lookup[dict[SectionKey, list[bytes]]]:
        """Return the serialized page locations of each 1 GiB file section in `keys`. Omit nonexistent sections."""
        sections = yield from self.find_sections(keys)
        return {key: section.list_records() for key, section in sections.items()}

    def find_sections(self, keys: Collection[SectionKey]) -> Lookup[dict[SectionKey, FileSection]]:
        """Return the file sections in `keys`, omitting those that do not exist. An empty file has one section."""
        entries = yield from self._find_entries({render_key(path, each) for path, at in keys for each in (0, at)})
        sizes = _parse_sizes(entries)
        found = dict[SectionKey, FileSection]()
        lists = dict[SectionKey, tuple[Piece, ...]]()
        for path, number in keys:
            if path not in sizes or number >= count_sections(sizes[path]):
                continue
            if (entry := entries.get(render_key(path, number))) is None:
                raise ManifestMalformed(f"{path} lacks its section {number}")
            if sizes[path] > EXTENT:
                lists[path, number] = self.nodes.codec.parse_pieces(entry[SIZE.size :])
            else:
                found[path, number] = FileSection(sizes[path], (), (), entry[SIZE.size :])
        texts = yield {piece: section_place(*key) for key, pieces in lists.items() for piece in pieces}
        for key, pieces in lists.items():
            found[key] = FileSection(sizes[key[0]], pieces, tuple(parse_node(texts, piece) for piece in pieces), b"")
        return found

    def visit_nodes(self) -> Lookup[None]:
        """Read all of the file tree's hash tables and extent lists, so that they are cached."""
        for name, table in self.tables.items():
            for page in range(len(table.index)):
                entries = yield from table.read_page(self.nodes.codec, page)
                if name in (STARTUP, FILES):
                    large = {path: size for path, size in _parse_sizes(entries).items() if size > EXTENT}
                    for batch in in_batches(list_sections(large), BATCH_SECTIONS):
                        yield from self.find_sections(batch)

    def _find_entries(self, keys: Collection[bytes]) -> Lookup[Entries]:
        others = yield from self.tables[FILES].find(self.nodes.codec, [key for key in keys if key not in self.startup])
        return others | {key: self.startup[key] for key in keys if key in self.startup}


def render_key(path: str, section: int) -> bytes:
    """Return the hash table key for one 1 GiB section of a file."""
    return (f"{path}\0{section}" if section else path).encode()


def parse_key(key: bytes) -> SectionKey:
    """Parse the output of `render_key`. Raise ManifestMalformed if it is invalid, or its path escapes the directory."""
    with refusing("path"):
        path, _, section = key.decode().partition("\0")
        require_inside(path)
        return path, int(section or 0)


def section_place(path: str, section: int) -> str:
    """Return the associated data (AAD) with which a section's extent lists are encrypted."""
    return f"section {section} of {path}"


def count_sections(size: int) -> int:
    """Return the number of 1 GiB sections into which a file of `size` bytes is divided."""
    return max(1, -(-count_extents(size) // SECTION_EXTENTS))


def list_sections(sizes: Mapping[str, int]) -> Iterable[SectionKey]:
    """Yield (path, section number) for every 1 GiB section of the files in `sizes`."""
    return ((path, number) for path, size in sizes.items() for number in range(count_sections(size)))


def list_numbers(size: int, section: int) -> range:
    """Return the numbers of the 8 MiB extents that lie in one 1 GiB `section` of a file of `size` bytes."""
    return range(count_extents(size))[section * SECTION_EXTENTS : (section + 1) * SECTION_EXTENTS]


def _parse_sizes(entries: Entries) -> dict[str, int]:
    with refusing("entry of a file"):
        sizes = {
            key.decode(): SIZE.unpack_from(value)[0]
            for key, value in entries.items()
            if value != DIRECTORY and b"\0" not in key
        }
    for path in sizes:
        require_inside(path)
    return sizes
