"""The file tree of format 1, which is read as a whole."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, Self

from borealis_engine.instance.images.blob_cipher import bucket_place, list_place
from borealis_engine.instance.images.tree.blob_usage import BlobUsage
from borealis_engine.instance.images.tree.file_tree import ExtentKey, FileTree, SectionKey
from borealis_engine.instance.images.tree.node_store import Lookup, NodeStore
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.tree import Extent, FileEntry, LargeFile, SmallFile, parse_bucket, parse_extents
from borealis_engine.volume.proto.tree_nodes import SECTION_EXTENTS

_parse_recent: Final = lru_cache(64)(parse_extents)


@dataclass(kw_only=True, eq=False)
class FlatTree(FileTree):
    """A file tree of format 1. It is held in memory as a whole, so its lookups read nothing."""

    format = 1
    files: Mapping[str, FileEntry]  # by path
    lists: Mapping[str, bytes]  # of large files: the plain content of the piece `extents`
    buckets: tuple[Piece, ...]
    usage: BlobUsage | None = None  # None unless an editor has made the tree

    @classmethod
    def assemble(
        cls,
        nodes: NodeStore,
        directories: frozenset[str],
        files: Mapping[str, FileEntry],
        lists: Mapping[str, bytes],
        buckets: Sequence[Piece],
    ) -> Self:
        """Build a page image's file tree in memory from its directories and files.

        `lists` has each file's serialized list of extents. The stored tree is divided into hash buckets, and `buckets`
        are the blob ranges that hold them.
        """
        sizes = {path: file.size for path, file in files.items()}
        return cls(
            nodes=nodes,
            directories=directories,
            startup_files=sizes,
            file_count=len(files),
            size=sum(sizes.values()),
            files=files,
            lists=lists,
            buckets=tuple(buckets),
        )

    @classmethod
    def empty(cls, nodes: NodeStore) -> Self:
        """Return a tree without files."""
        return cls.assemble(nodes, frozenset(), {}, {}, ())

    @classmethod
    def open(cls, nodes: NodeStore, pieces: Sequence[Piece]) -> Lookup[FileTree]:
        """Read a whole file tree of format 1. `pieces` are the blob ranges that hold its hash buckets."""
        texts = yield {piece: bucket_place(number) for number, piece in enumerate(pieces)}
        buckets = [parse_bucket(texts[piece], piece.blob) for piece in pieces]
        files = {file.path: file for bucket in buckets for file in bucket.files}
        large = {path: file.extents for path, file in files.items() if isinstance(file, LargeFile)}
        texts = yield {piece: list_place(path) for path, piece in large.items()}
        directories = frozenset(path for bucket in buckets for path in bucket.directories)
        return cls.assemble(nodes, directories, files, {path: texts[piece] for path, piece in large.items()}, pieces)

    def extents(self, path: str) -> tuple[Extent, ...]:
        """Return a file's extents, or () if it does not exist. Raise ManifestMalformed if their list is corrupt."""
        match self.files.get(path):
            case LargeFile() as file:
                return _parse_recent(self.lists[path], file)
            case SmallFile(extent=extent) if extent:
                return (extent,)
        return ()

    def find_sizes(self, paths: Collection[str]) -> Lookup[dict[str, int]]:
        """Return the sizes of the files in `paths`, omitting those that do not exist."""
        yield from ()
        return {path: self.files[path].size for path in paths if path in self.files}

    def list_sizes(self) -> Lookup[dict[str, int]]:
        """Return the sizes of all files."""
        yield from ()
        return dict(self.startup_files)

    def find_extents(self, keys: Collection[ExtentKey]) -> Lookup[dict[ExtentKey, Extent]]:
        """Return where the pages of each extent (8 MiB of a file) in `keys` are stored. Omit nonexistent extents."""
        yield from ()
        return {(path, number): extent for path, number in keys for extent in self.extents(path)[number : number + 1]}

    def find_records(self, keys: Collection[SectionKey]) -> Lookup[dict[SectionKey, list[bytes]]]:
        """Return the page locations of each requested 1 GiB section of a file, converted to format 2's encoding."""
        yield from ()
        found = dict[SectionKey, list[bytes]]()
        for path, number in keys:
            extents = self.extents(path)[number * SECTION_EXTENTS : (number + 1) * SECTION_EXTENTS]
            found[path, number] = list(map(self.nodes.codec.render_extent, extents))
        return found

    def visit_nodes(self) -> Lookup[None]:
        """Do nothing, since the whole tree is already in memory."""
        yield from ()
