"""Writes the next image's file tree: new layers for what changed, and the lists and buckets that lead to them."""

from collections.abc import Iterator, Mapping, Set
from pathlib import Path
from typing import TypeAlias

from borealis_engine.images.blob_writer import BlobWriter
from borealis_engine.images.changes import ChangedPages
from borealis_engine.images.file_listing import ImageFiles
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.layering import plan_layer
from borealis_engine.images.lazy.lazy_files import LazyFiles
from borealis_engine.images.page_copier import copy_pages
from borealis_engine.images.tree_editor import TreeEditor
from borealis_engine.proto.pages import Layer
from borealis_engine.proto.tree import Extent, FileTree, count_extents, count_pages

Plan: TypeAlias = list[tuple[Extent, int]]  # of a file: for each extent what `plan_layer` returns


class TreeWriter:
    """Makes one tree from the last one."""

    def __init__(
        self, data: Path, rules: FileRules, last: FileTree, seen: ImageFiles, blobs: BlobWriter, lazy: LazyFiles
    ) -> None:
        self._data = data
        self._rules = rules
        self._lazy = lazy
        self._last, self._seen, self._blobs = last, seen, blobs

    def write(self, changes: Mapping[str, ChangedPages], emptied: Set[str], moving: Set[str]) -> FileTree:
        """Write the tree of the directory as it was `seen`.

        The new tree uses none of the `emptied` blobs. `moving` are the files that use them so far.
        """
        editor = TreeEditor(self._last, self._seen.directories, self._seen.files, self._blobs)
        plans = {path: self._plan(path, changes.get(path), emptied) for path in sorted(changes.keys() | moving)}
        packed = copy_pages(self._data, self._rules, _wanted(plans), self._lazy, self._blobs.encryptor)
        for path, plan in plans.items():
            extents = [self._write_extent(kept, wanted, packed) for kept, wanted in plan]
            editor.put_file(path, self._seen.files[path].size, extents)
        return editor.finish(emptied)

    def _plan(self, path: str, changed: ChangedPages | None, emptied: Set[str]) -> Plan:
        size, before = self._seen.files[path].size, self._last.extents(path)
        return [
            plan_layer(
                before[number] if number < len(before) else (),
                number=number,
                pages=count_pages(size, number),
                changed=changed(number) if changed else 0,
                emptied=emptied,
            )
            for number in range(count_extents(size))
        ]

    def _write_extent(self, kept: Extent, wanted: int, packed: Iterator[tuple[bytes, int]]) -> Extent:
        if not wanted:
            return kept
        data, table_crc = next(packed)
        return (*kept, Layer(piece=self._blobs.write(data), table_crc=table_crc, pages=wanted))


def _wanted(plans: Mapping[str, Plan]) -> Iterator[tuple[str, int, int]]:
    for path, plan in plans.items():
        yield from ((path, number, wanted) for number, (_, wanted) in enumerate(plan) if wanted)
