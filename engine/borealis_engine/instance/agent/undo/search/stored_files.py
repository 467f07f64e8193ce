"""Blocking access to single files of a page image, for use from a worker thread. Nothing is written to disk."""

import asyncio
import io
import tarfile
from collections.abc import Coroutine, Iterable, Iterator, Mapping
from typing import Any

from borealis_engine.instance.images.image_reader import Stretch, read_tree, visit_pages
from borealis_engine.instance.images.initial_image import decrypt_image
from borealis_engine.instance.images.piece_reader import Read
from borealis_engine.instance.images.starting_image import InitialImage, StartingImage
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.instance.sql_engine.search import ScanTerms, StoredFiles
from borealis_engine.volume.proto.pages import EXTENT


class ArchivedFiles:
    """The files of a volume's initial page image, which is a tar archive."""

    def __init__(self, archive: bytes) -> None:
        self._archive = tarfile.TarFile.gzopen(None, fileobj=io.BytesIO(archive))
        self._members = {each.name.removeprefix("./"): each for each in self._archive if each.isfile()}

    def list_sizes(self) -> Mapping[str, int]:
        """Return the sizes of all files."""
        return {path: member.size for path, member in self._members.items()}

    def find_size(self, path: str) -> int:
        """Return the size of a file, or 0."""
        return self._members[path].size if path in self._members else 0

    def read_parts(self, path: str) -> Iterator[bytes]:
        """Yield a whole file."""
        if path in self._members and (file := self._archive.extractfile(self._members[path])):
            yield file.read()


class PagedFiles:
    """The files of a page image that the materializer has made, read from its blobs on demand."""

    def __init__(self, tree: FileTree, read: Read) -> None:
        self._tree = tree
        self._read = read
        self._loop = asyncio.get_running_loop()

    def list_sizes(self) -> Mapping[str, int]:
        """Return the sizes of all files."""
        return self._await(self._tree.read_sizes())

    def find_size(self, path: str) -> int:
        """Return the size of a file, or 0."""
        return self._await(self._tree.nodes.load(self._tree.find_sizes([path]))).get(path, 0)

    def read_parts(self, path: str) -> Iterator[bytes]:
        """Yield a file's content one extent at a time."""
        size = self.find_size(path)
        for start in range(0, size, EXTENT):
            yield self._await(self._read_extent(path, start, min(EXTENT, size - start)))

    async def _read_extent(self, path: str, start: int, size: int) -> bytes:
        content = bytearray(size)

        def fill(_: str, stretches: Iterable[Stretch]) -> None:
            for offset, data in stretches:
                content[offset - start : offset - start + len(data)] = data[: start + size - offset]

        await visit_pages(self._tree, self._read, fill, lambda _: None, extents=[(path, start // EXTENT)])
        return bytes(content)

    def _await[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()


async def open_files(image: StartingImage) -> StoredFiles:
    """Return the files of an image."""
    if isinstance(image, InitialImage):
        return await asyncio.to_thread(ArchivedFiles, decrypt_image(image.image, image.keys).archive)
    return PagedFiles(await read_tree(image.manifest, image.read, image.keys), image.read)


async def read_terms(image: StartingImage, min_rows: int | None) -> ScanTerms:
    """Return the inputs of a scan that begins at an image."""
    return ScanTerms(
        files=await open_files(image),
        major=image.major,
        alignment=image.alignment,
        redo=image.end if isinstance(image, InitialImage) else image.redo,
        end=image.end,
        min_rows=min_rows,
    )
