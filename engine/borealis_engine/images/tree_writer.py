"""Writes the next image's file tree: new layers for what changed, and the lists and buckets that lead to them."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Set
from pathlib import Path
from typing import TypeAlias

from borealis_engine.images.blob_cipher import bucket_place, list_place
from borealis_engine.images.blob_writer import BlobWriter
from borealis_engine.images.changes import ChangedPages
from borealis_engine.images.file_listing import ImageFiles
from borealis_engine.images.file_rules import FileRules
from borealis_engine.images.layering import plan_layer
from borealis_engine.images.lazy.lazy_files import LazyFiles
from borealis_engine.images.page_copier import copy_pages
from borealis_engine.proto.manifest import Piece
from borealis_engine.proto.pages import Layer
from borealis_engine.proto.tree import (
    Bucket,
    Extent,
    FileEntry,
    FileTree,
    LargeFile,
    SmallFile,
    choose_buckets,
    count_extents,
    count_pages,
    find_bucket,
    name_blob,
    name_entry,
    name_layers,
    render_bucket,
    render_extents,
)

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
        files = {path: file for path, file in self._last.files.items() if path in self._seen.files}
        lists = {path: text for path, text in self._last.lists.items() if path in files}
        plans = {path: self._plan(path, changes.get(path), emptied) for path in sorted(changes.keys() | moving)}
        packed = copy_pages(self._data, self._rules, _wanted(plans), self._lazy, self._blobs.encryptor)
        for path, plan in plans.items():
            extents = [self._write_extent(kept, wanted, packed) for kept, wanted in plan]
            lists.pop(path, None)
            files[path], text = self._write_file(path, extents)
            if text:
                lists[path] = text
        buckets = self._write_buckets(files, {*plans}, emptied)
        self._blobs.finish()
        names = self._blobs.names
        return FileTree(
            directories=self._seen.directories,
            files=files | {path: name_entry(files[path], names) for path in plans},
            lists=lists,
            buckets=tuple(name_blob(piece, names) for piece in buckets),
        )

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

    def _write_file(self, path: str, extents: list[Extent]) -> tuple[FileEntry, bytes]:
        """Return a file's entry, and the list of its extents if it has several."""
        size = self._seen.files[path].size
        if len(extents) <= 1:
            return SmallFile(path=path, size=size, extent=extents[0] if extents else ()), b""
        piece, text = self._blobs.write_linked(
            list_place(path),
            lambda home: render_extents((name_layers(extent, self._blobs.names) for extent in extents), home),
        )
        return LargeFile(path=path, size=size, extents=piece), text

    def _write_buckets(self, files: Mapping[str, FileEntry], written: Set[str], emptied: Set[str]) -> tuple[Piece, ...]:
        """Write the buckets in which something changed, and those that lie in a blob to be emptied."""
        last, directories = self._last, self._seen.directories
        count = choose_buckets(len(files), len(last.buckets))
        changed = written | (last.files.keys() - files.keys()) | (last.directories ^ directories)
        dirty = {find_bucket(path, count) for path in changed}
        dirty |= {number for number, piece in enumerate(last.buckets) if piece.blob in emptied}
        if count != len(last.buckets):
            dirty = set(range(count))
        content = defaultdict[int, list[str]](list)
        for path in (*directories, *files):
            content[find_bucket(path, count)].append(path)
        return tuple(
            self._write_bucket(number, content[number], files) if number in dirty else last.buckets[number]
            for number in range(count)
        )

    def _write_bucket(self, number: int, paths: list[str], files: Mapping[str, FileEntry]) -> Piece:
        def render(home: str) -> bytes:
            entries = (name_entry(files[path], self._blobs.names) for path in paths if path in files)
            folders = (path for path in paths if path not in files)
            return render_bucket(Bucket(directories=tuple(folders), files=tuple(entries)), home)

        return self._blobs.write_linked(bucket_place(number), render)[0]


def _wanted(plans: Mapping[str, Plan]) -> Iterator[tuple[str, int, int]]:
    for path, plan in plans.items():
        yield from ((path, number, wanted) for number, (_, wanted) in enumerate(plan) if wanted)
