"""Writes a page image's file tree in the older format 1, which is used while any pod cannot read format 2."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping

from borealis_engine.instance.images.blob_cipher import bucket_place, list_place
from borealis_engine.instance.images.blob_writer import BlobWriter
from borealis_engine.instance.images.tree.blob_usage import BlobUsage, BlobUse, find_used, find_whole
from borealis_engine.instance.images.tree.file_tree import EditedTree
from borealis_engine.instance.images.tree.flat_tree import FlatTree
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.tree import (
    Bucket,
    Extent,
    LargeFile,
    SmallFile,
    choose_buckets,
    count_extents,
    find_bucket,
    name_blob,
    name_entry,
    name_layers,
    render_bucket,
    render_extents,
)


class FlatEditor:
    """Builds the next page image's file tree in the older format 1, which must be read as a whole."""

    format = FlatTree.format

    def __init__(self, last: FlatTree, blobs: BlobWriter, list_sizes: Callable[[], Mapping[str, int]]) -> None:
        """Start building the next page image's file tree from the previous tree, `last`, writing into `blobs`.

        `list_sizes` returns the sizes of the previous image's blobs.
        """
        self._last = last
        self._blobs = blobs
        self._files = dict(last.files)
        self._lists = dict(last.lists)
        self._written = set[str]()  # see `put_file`
        self._emptied = frozenset[str]()
        self._usage = last.usage or BlobUsage(list_sizes())
        if last.usage is None:
            self._count_used(last, last.files)

    def list_sparse(self) -> Mapping[str, BlobUse]:
        """Return the usage of all the previous image's blobs, since any of them may be a candidate for compaction."""
        return self._usage.list_uses()

    def vacate(self, blobs: frozenset[str]) -> Mapping[str, Collection[int]]:
        """Start compacting `blobs`. Return all extents of the files that have data in them, for rewriting.

        Parts of the file tree that are stored in these blobs are rewritten by `finish`.
        """
        self._emptied = blobs
        paths = (user for user in self._usage.users(blobs) if isinstance(user, str))
        return {path: range(count_extents(self._files[path].size)) for path in paths}

    def put_file(self, path: str, size: int, extents: Mapping[int, Extent]) -> None:
        """Add or change a file in the tree. If it has more than one extent, its whole extent list is rewritten."""
        before = self._last.extents(path)
        listed = [extents.get(number) or before[number] for number in range(count_extents(size))]
        self._written.add(path)
        self._lists.pop(path, None)
        if len(listed) <= 1:
            self._files[path] = SmallFile(path=path, size=size, extent=listed[0] if listed else ())
            return
        piece, self._lists[path] = self._blobs.write_linked(
            list_place(path),
            lambda home: render_extents((name_layers(extent, self._blobs.names) for extent in listed), home),
        )
        self._files[path] = LargeFile(path=path, size=size, extents=piece)

    def remove_files(self, paths: Collection[str]) -> None:
        """Remove files, ignoring those that the previous tree does not have."""
        for path in paths:
            self._files.pop(path, None)
            self._lists.pop(path, None)

    def finish(self, directories: frozenset[str]) -> EditedTree:
        """Write the changed parts of the page image's file tree, finish the blob in progress, and return the tree."""
        buckets = self._write_buckets(directories)
        self._blobs.finish()
        names = self._blobs.names
        files = self._files | {path: name_entry(self._files[path], names) for path in self._written}
        top = tuple(name_blob(piece, names) for piece in buckets)
        tree = FlatTree.assemble(self._last.nodes, directories, files, self._lists, top)
        self._last.usage = None  # it is counted again if the new tree is abandoned
        usage = tree.usage = self._usage
        usage.sizes |= self._blobs.blobs
        for gone in self._last.files.keys() - files.keys():
            usage.put(gone, ())
        self._count_used(tree, self._written)
        known = set(usage.sizes)
        usage.forget_unused()
        return EditedTree(tree=tree, top=top, unused=known - usage.sizes.keys(), written={}, replaced=())

    def _count_used(self, tree: FlatTree, paths: Iterable[str]) -> None:
        """Recount how many bytes of each blob are used by the files in `paths`, and by the file tree itself."""
        for path in paths:
            file = tree.files[path]
            lists = [file.extents] if isinstance(file, LargeFile) else []
            self._usage.put(path, (*find_used(enumerate(tree.extents(path)), file.size), *find_whole(lists)))
        self._usage.put(None, find_whole(tree.buckets))

    def _write_buckets(self, directories: frozenset[str]) -> tuple[Piece, ...]:
        """Write the file tree's hash buckets that have changed, or that are stored in a blob being compacted."""
        last = self._last
        count = choose_buckets(len(self._files), len(last.buckets))
        changed = self._written | (last.files.keys() - self._files.keys()) | (last.directories ^ directories)
        dirty = {find_bucket(path, count) for path in changed}
        dirty |= {number for number, piece in enumerate(last.buckets) if piece.blob in self._emptied}
        if count != len(last.buckets):
            dirty = set(range(count))
        content = defaultdict[int, list[str]](list)
        for path in (*directories, *self._files):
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
