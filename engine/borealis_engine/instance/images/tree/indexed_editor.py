"""Writes the changed parts of a page image's file tree in format 2, the format that is read on demand."""

import json
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from crc32c import crc32c

from borealis_engine.instance.images.blob_writer import BlobWriter
from borealis_engine.instance.images.tree.blob_accounts import BlobAccounts
from borealis_engine.instance.images.tree.blob_usage import BlobUse, find_used, find_whole
from borealis_engine.instance.images.tree.file_tree import EditedTree, in_batches
from borealis_engine.instance.images.tree.hash_table import TableChanges
from borealis_engine.instance.images.tree.indexed_tree import (
    BATCH_SECTIONS,
    DIRECTORY,
    FILES,
    ROOT_PLACE,
    SIZE,
    STARTUP,
    TABLES,
    FileSection,
    IndexedTree,
    count_sections,
    list_numbers,
    list_sections,
    parse_key,
    render_key,
    section_place,
)
from borealis_engine.instance.images.tree.node_writer import NodeWriter
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.pages import EXTENT, PAGE
from borealis_engine.volume.proto.tree import Extent, count_pages, name_blob, require_pages
from borealis_engine.volume.proto.tree_nodes import SECTION_EXTENTS

_NO_SECTION: Final = FileSection(0, (), (), b"")


class IndexedEditor:
    """Builds the next page image's file tree in format 2, whose parts can be read on demand."""

    format = IndexedTree.format

    def __init__(
        self, last: IndexedTree, blobs: BlobWriter, may_defer: Callable[[str], bool], inherited: Mapping[str, int]
    ) -> None:
        """Start building the next page image's file tree from the previous tree, `last`, writing into `blobs`.

        `may_defer` returns whether a server can start before a given file exists. `inherited` has the sizes of the
        previous image's blobs if `last` has no stored root from which to read them, and is otherwise empty.
        """
        self._last = last
        self._nodes = last.nodes
        self._may_defer = may_defer
        self._lists = NodeWriter(last.nodes, blobs)
        self._tables = NodeWriter(last.nodes, blobs)  # and the root
        self._accounts = BlobAccounts(last, blobs, inherited)
        self._changes: dict[str, TableChanges] = {STARTUP: {}, FILES: {}}
        self._file_count = last.file_count
        self._size = last.size

    def list_sparse(self) -> Mapping[str, BlobUse]:
        """Return the previous page image's blobs that are candidates for compaction: small or half-empty ones."""
        return self._accounts.list_sparse()

    def vacate(self, blobs: frozenset[str]) -> Mapping[str, Collection[int]]:
        """Start compacting `blobs`. Return, by file, the extents to rewrite so that these blobs become unused.

        These are the extents that have pages in the blobs. If a list of extents is itself stored there, one of its
        extents is included too, which causes the list to be rewritten.
        """
        self._tables.emptied = blobs
        users = self._accounts.find_users(blobs)
        near = self._nodes.wait_for(self._last.tables[FILES].find_near(self._nodes.codec, users))
        names = {parse_key(key): users[crc32c(key)] for key in (*near, *self._last.startup) if crc32c(key) in users}
        moving = defaultdict[str, set[int]](set)
        for batch in in_batches(names, BATCH_SECTIONS):
            for (path, at), section in self._nodes.wait_for(self._last.find_sections(batch)).items():
                numbers = list_numbers(section.file_size, at)
                if any(piece.blob in blobs for piece in section.lists):
                    moving[path].add(numbers[0])
                for name in names[path, at]:
                    moving[path].update(section.search(name, numbers))
        return {path: numbers for path, numbers in moving.items() if numbers}

    def put_file(self, path: str, size: int, extents: Mapping[int, Extent]) -> None:
        """Add or change a file in the tree. Metadata is rewritten only for the 1 GiB sections containing `extents`."""
        changed = defaultdict[int, dict[int, Extent]](dict)
        for number, extent in extents.items():
            require_pages(extent, count_pages(size, number), path)
            changed[number // SECTION_EXTENTS][number] = extent
        first = self._find_section(path, 0)
        self._file_count += first is _NO_SECTION
        self._size += size - first.file_size
        shorter, longer = sorted((count_sections(size), count_sections(first.file_size)))
        resized = range(shorter - 1, longer) if size != first.file_size else ()
        for at in {0, *changed, *resized}:
            section = self._find_section(path, at) if at else first
            if at < count_sections(size):
                self._put_section(path, size, at, section, changed[at])
            else:
                self._remove_section(path, at, section)

    def remove_files(self, paths: Collection[str]) -> None:
        """Remove files, ignoring those that the previous tree does not have."""
        sizes = self._nodes.wait_for(self._last.find_sizes(paths))
        self._file_count -= len(sizes)
        self._size -= sum(sizes.values())
        for batch in in_batches(list_sections(sizes), BATCH_SECTIONS):
            for (path, at), section in self._nodes.wait_for(self._last.find_sections(batch)).items():
                self._remove_section(path, at, section)

    def finish(self, directories: frozenset[str]) -> EditedTree:
        """Write the file tree's hash tables and its root, complete the last blob, and return the new tree."""
        root = self._write_root(directories)
        blobs = self._tables.blobs
        blobs.finish()
        root = name_blob(root, blobs.names)
        tables = self._tables.list_written()
        table_bytes = self._accounts.count_tables(tables, self._tables.replaced)
        tree = self._nodes.wait_for(IndexedTree.open(self._nodes, root), tables)
        return EditedTree(
            tree=replace(tree, table_bytes=table_bytes),
            top=(root,),
            unused=self._accounts.find_unused(table_bytes),
            written=tables | self._lists.list_written(),
            replaced=self._tables.replaced + self._lists.replaced,
        )

    def _write_root(self, directories: frozenset[str]) -> Piece:
        writer = self._tables
        last = self._last
        for path in last.directories - directories:
            self._changes[STARTUP].setdefault(render_key(path, 0), None)  # a file may have taken its name
        self._changes[STARTUP] |= {render_key(path, 0): DIRECTORY for path in directories - last.directories}
        tables = {name: last.tables[name].update(writer, changes) for name, changes in self._changes.items()}
        tables |= {name: last.tables[name].update(writer, changes) for name, changes in self._accounts.close().items()}
        writer.replaced += filter(None, [last.root])
        totals = json.dumps({"files": self._file_count, "size": self._size}).encode()
        return writer.write(ROOT_PLACE, [totals, *(tables[name].render(writer) for name in TABLES)])

    def _find_section(self, path: str, at: int) -> FileSection:
        return self._nodes.wait_for(self._last.find_sections([(path, at)])).get((path, at), _NO_SECTION)

    def _put_section(self, path: str, size: int, at: int, old: FileSection, changed: Mapping[int, Extent]) -> None:
        key = render_key(path, at)
        numbers = list_numbers(size, at)
        before = list_numbers(old.file_size, at)
        assert all(number in changed for number in numbers[len(before) :]), f"{path} would lack extents"
        self._subtract(old, (*filter(before.__contains__, changed), *before[len(numbers) :]))
        self._accounts.add(key, find_used(changed.items(), size))
        records = {number: self._lists.render_extent(extent) for number, extent in changed.items()}
        lists: tuple[Piece, ...] = ()
        if size <= EXTENT:
            content = b"".join(records.get(number) or old.find_record(number) for number in numbers)
        else:
            lists = self._write_list(section_place(path, at), old, numbers, records) if records else old.lists
            content = self._lists.render_pieces(lists)
        self._accounts.add(key, find_whole(lists))
        self._lists.replaced += set(old.lists).difference(lists)
        if old is not _NO_SECTION:
            self._remove_entry(key)
        is_deferred = at or (size % PAGE == 0 and self._may_defer(path))
        self._changes[FILES if is_deferred else STARTUP][key] = SIZE.pack(0 if at else size) + content

    def _write_list(
        self, place: str, old: FileSection, numbers: range, records: Mapping[int, bytes]
    ) -> tuple[Piece, ...]:
        """Write the list of extents of a file's 1 GiB section, either in full or as a delta to the last full list.

        Return the location of the full list, followed by that of the delta if there is one. The delta is cumulative, so
        it grows with each page image. A new full list is written once the deltas have together cost about as much.
        """
        recent = {number: each for node in old.nodes[1:] for number, each in zip(numbers, node, strict=False) if each}
        recent |= records
        is_cheaper = len(recent) ** 2 < 2 * len(numbers) * len(records) and 2 * len(recent) < len(numbers)
        if is_cheaper and old.lists and old.lists[0].blob not in self._tables.emptied:
            return old.lists[0], self._lists.write(place, [recent.get(number, b"") for number in numbers])
        return (self._lists.write(place, [recent.get(number) or old.find_record(number) for number in numbers]),)

    def _remove_section(self, path: str, at: int, old: FileSection) -> None:
        self._subtract(old, list_numbers(old.file_size, at))
        self._lists.replaced += old.lists
        self._remove_entry(render_key(path, at))

    def _subtract(self, old: FileSection, numbers: Iterable[int]) -> None:
        """Stop counting the replaced parts of a file's 1 GiB section as used space in their blobs.

        These parts are the section's extent lists, and the pages of its extents with the given `numbers`.
        """
        extents = ((number, self._nodes.codec.parse_extent(old.find_record(number))) for number in numbers)
        self._accounts.subtract((*find_used(extents, old.file_size), *find_whole(old.lists)))

    def _remove_entry(self, key: bytes) -> None:
        self._changes[STARTUP if key in self._last.startup else FILES][key] = None
