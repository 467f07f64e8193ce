"""Writes the lists and buckets of an image's file tree, which lead to the layers of its files."""

from collections import defaultdict
from collections.abc import Container, Sequence, Set

from borealis_engine.images.blob_cipher import bucket_place, list_place
from borealis_engine.images.blob_writer import BlobWriter
from borealis_engine.proto.manifest import Piece
from borealis_engine.proto.tree import (
    Bucket,
    Extent,
    FileTree,
    LargeFile,
    SmallFile,
    choose_buckets,
    find_bucket,
    name_blob,
    name_entry,
    name_layers,
    render_bucket,
    render_extents,
)


class TreeEditor:
    """Makes one tree from the last one."""

    def __init__(self, last: FileTree, directories: frozenset[str], paths: Container[str], blobs: BlobWriter) -> None:
        """The new tree has these `directories`. It keeps those files of the last one that are among the `paths`."""
        self._last = last
        self._directories = directories
        self._blobs = blobs
        self._files = {path: file for path, file in last.files.items() if path in paths}
        self._lists = {path: text for path, text in last.lists.items() if path in paths}
        self._written = set[str]()  # see `put_file`

    def put_file(self, path: str, size: int, extents: Sequence[Extent]) -> None:
        """Add or replace a file whose layers are written. A file of several extents gets a list of them."""
        self._written.add(path)
        self._lists.pop(path, None)
        if len(extents) <= 1:
            self._files[path] = SmallFile(path=path, size=size, extent=extents[0] if extents else ())
            return
        piece, self._lists[path] = self._blobs.write_linked(
            list_place(path),
            lambda home: render_extents((name_layers(extent, self._blobs.names) for extent in extents), home),
        )
        self._files[path] = LargeFile(path=path, size=size, extents=piece)

    def finish(self, emptied: Set[str] = frozenset()) -> FileTree:
        """Write the buckets, complete the last blob, and return the tree. No bucket stays in an `emptied` blob."""
        buckets = self._write_buckets(emptied)
        self._blobs.finish()
        names = self._blobs.names
        return FileTree(
            directories=self._directories,
            files=self._files | {path: name_entry(self._files[path], names) for path in self._written},
            lists=self._lists,
            buckets=tuple(name_blob(piece, names) for piece in buckets),
        )

    def _write_buckets(self, emptied: Set[str]) -> tuple[Piece, ...]:
        """Write the buckets in which something changed, and those that lie in a blob to be emptied."""
        last = self._last
        count = choose_buckets(len(self._files), len(last.buckets))
        changed = self._written | (last.files.keys() - self._files.keys()) | (last.directories ^ self._directories)
        dirty = {find_bucket(path, count) for path in changed}
        dirty |= {number for number, piece in enumerate(last.buckets) if piece.blob in emptied}
        if count != len(last.buckets):
            dirty = set(range(count))
        content = defaultdict[int, list[str]](list)
        for path in (*self._directories, *self._files):
            content[find_bucket(path, count)].append(path)
        return tuple(
            self._write_bucket(number, content[number]) if number in dirty else last.buckets[number]
            for number in range(count)
        )

    def _write_bucket(self, number: int, paths: list[str]) -> Piece:
        def render(home: str) -> bytes:
            entries = (name_entry(self._files[path], self._blobs.names) for path in paths if path in self._files)
            folders = (path for path in paths if path not in self._files)
            return render_bucket(Bucket(directories=tuple(folders), files=tuple(entries)), home)

        return self._blobs.write_linked(bucket_place(number), render)[0]
