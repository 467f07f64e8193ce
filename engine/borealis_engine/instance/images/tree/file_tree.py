"""The format-independent interface to the directories and files of a page image."""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import ClassVar, Final, Protocol

from borealis_engine.instance.images.tree.blob_usage import BlobUse
from borealis_engine.instance.images.tree.node_store import Lookup, NodeStore
from borealis_engine.volume.proto.manifest import BaseImage, Piece
from borealis_engine.volume.proto.pages import ChunkCipher, Layer, keep_plain
from borealis_engine.volume.proto.tree import Extent, count_extents

type ExtentKey = tuple[str, int]  # the path of a file, and the number of an extent
type SectionKey = tuple[str, int]  # the path of a file, and the number of a section
BATCH_EXTENTS: Final = 2048  # extents that a pass over a whole image holds in memory at a time


@dataclass(kw_only=True, eq=False)
class FileTree(ABC):
    """The index of a page image: its directories and files, and where in its blobs each file's pages are stored.

    Methods that return a `Lookup` do no I/O themselves. `nodes` executes them, and raises ManifestMalformed if the tree
    is malformed.
    """

    format: ClassVar[int]
    nodes: NodeStore
    directories: frozenset[str]
    startup_files: Mapping[str, int]  # the size of each file that has to exist when the server starts
    file_count: int
    size: int  # bytes of all files
    image: BaseImage | None = None  # None unless the tree was read from an image

    @abstractmethod
    def find_sizes(self, paths: Collection[str]) -> Lookup[dict[str, int]]:
        """Return the sizes of the files in `paths`, omitting those that do not exist."""

    @abstractmethod
    def list_sizes(self) -> Lookup[dict[str, int]]:
        """Return the sizes of all files in the page image. This reads the image's entire file tree."""

    @abstractmethod
    def find_extents(self, keys: Collection[ExtentKey]) -> Lookup[dict[ExtentKey, Extent]]:
        """Return where the pages of each extent (8 MiB of a file) in `keys` are stored. Omit nonexistent extents."""

    @abstractmethod
    def find_records(self, keys: Collection[SectionKey]) -> Lookup[dict[SectionKey, list[bytes]]]:
        """Return the page locations of each requested 1 GiB section of a file, serialized as in image format 2.

        There is one record per extent (8 MiB). A section that does not exist yields no records.
        """

    @abstractmethod
    def visit_nodes(self) -> Lookup[None]:
        """Read the whole file tree into memory, so that a new page image can build on it after this one is deleted."""

    async def load_metadata(self) -> None:
        """Cache the tree and the blob lists, so that a capture can build on this image after the volume drops it."""
        await self.nodes.load_large(self.visit_nodes())
        if self.image is not None:
            await self.nodes.keep_shards(self.image)

    async def read_sizes(self) -> dict[str, int]:
        """Return the sizes of all files."""
        return await self.nodes.load_large(self.list_sizes())

    async def read_extents(self, path: str) -> list[Extent]:
        """Return all extents of a file, or none if there is no such file."""
        keys = list(list_keys(await self.nodes.load(self.find_sizes([path]))))
        found = await self.nodes.load_large(self.find_extents(keys))
        return [found[key] for key in keys]

    @property
    def is_encrypted(self) -> bool:
        """Return whether the tree was read from an encrypted image."""
        return self.nodes.decryptor is not None

    def chunk_cipher(self, path: str, extent: int, layer: Layer) -> ChunkCipher:
        """Return the function that decrypts the compressed pages of `layer`; a no-op if the image is not encrypted."""
        decryptor = self.nodes.decryptor
        return partial(decryptor.open_chunk, layer.piece.blob, path, extent) if decryptor else keep_plain


@dataclass(frozen=True, slots=True, kw_only=True)
class EditedTree:
    """The file tree of a new page image, with the tree nodes and blobs that it adds or makes obsolete.

    The previous image's tree stays valid until the caller calls `NodeStore.exchange`.
    """

    tree: FileTree
    top: tuple[Piece, ...]  # `tree` of the manifest
    unused: Set[str]  # the blobs of the last image, and the new ones, that it does not need
    written: Mapping[Piece, bytes]  # nodes
    replaced: Collection[Piece]


class TreeEditor(Protocol):
    """Builds the file tree of the next page image from that of the previous one. Its methods block."""

    format: int  # of that tree

    def list_sparse(self) -> Mapping[str, BlobUse]:
        """Return the previous page image's blobs that may need compaction, including all small or half-empty ones."""

    def vacate(self, blobs: frozenset[str]) -> Mapping[str, Collection[int]]:
        """Start compacting `blobs`. Return, by file, the extents that still have pages in those blobs.

        The caller must store these extents elsewhere, and record their new locations with `put_file`.
        """

    def put_file(self, path: str, size: int, extents: Mapping[int, Extent]) -> None:
        """Add or change a file, at most once per edit. `extents` must contain every new, changed or resized extent."""

    def remove_files(self, paths: Collection[str]) -> None:
        """Remove files, ignoring those that the previous tree does not have."""

    def finish(self, directories: frozenset[str]) -> EditedTree:
        """Write the rest of the new page image's file tree, with its `directories`, and complete the last blob."""


def list_keys(sizes: Mapping[str, int]) -> Iterator[ExtentKey]:
    """Yield (path, extent number) for each extent of the files in `sizes`, in the order written to a page image."""
    for path in sorted(sizes):
        yield from ((path, number) for number in range(count_extents(sizes[path])))


def in_batches[T](items: Iterable[T], size: int = BATCH_EXTENTS) -> Iterator[list[T]]:
    """Yield the items in lists of at most `size`."""
    left = iter(items)
    while batch := list(islice(left, size)):
        yield batch
