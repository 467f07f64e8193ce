"""Where the missing pages of a data directory are: in a page image, or among the spilled pages.

Invariant: a page that is not `unsaved` has a copy. That is the spilled one if there is any, and otherwise the image's.
"""

from collections.abc import Container, Iterator, Sequence
from itertools import chain
from operator import itemgetter
from typing import Protocol, TypeAlias

from borealis_engine.client.errors import BlobAbsent
from borealis_engine.images.image_reader import Stretch
from borealis_engine.images.lazy.page_reader import LayerPart, PageReader, TreeLayers
from borealis_engine.images.lazy.tracked_files import Extent, TrackedFile, Wanted
from borealis_engine.images.starting_image import LaterImage
from borealis_engine.proto.pages import Layer
from borealis_engine.proto.tree import FileTree, count_extents

Contents: TypeAlias = dict[TrackedFile, Iterator[Stretch]]


class Spilled(Protocol):
    """What reading needs of `cache.spilled_pages`."""

    def pages_of(self, extent: Extent) -> int:
        """Return the pages of an extent that are spilled, as bits. Threads may call it."""

    async def read(self, wanted: Wanted, exactly: Container[Extent]) -> Contents:
        """Return those of the pages that are spilled when the call begins."""


class ImagePages:
    """A page image, and which of its files are which of the directory."""

    def __init__(self, image: LaterImage, tree: FileTree, paths: dict[TrackedFile, str]) -> None:
        self.image = image
        self.tree = tree
        self.paths = paths  # in the image
        self.files = {path: file for file, path in paths.items()}
        self.reader = PageReader(image.read)
        self._layers = TreeLayers(tree)

    @property
    def extents(self) -> Iterator[Extent]:
        """Yield each extent that the image has of these files."""
        for file in list(self.paths):
            yield from ((file, number) for number in range(count_extents(self.size_of(file))))

    def size_of(self, file: TrackedFile) -> int:
        """Return the bytes that a file has in the image."""
        return self.tree.files[self.paths[file]].size if file in self.paths else 0

    def find_layers(self, file: TrackedFile, extent: int) -> list[tuple[Layer, int]]:
        """Return the layers of an extent that have live pages, and those pages as bits."""
        return self._layers.find(self.paths[file], extent)

    def locate(self, extent: Extent, wanted: int, shown: int) -> list[LayerPart[TrackedFile]]:
        """Return where wanted pages are. `shown` is that of `LayerPart`."""
        file, number = extent
        if file not in self.paths:
            return []
        return list(self._layers.locate(file, self.paths[file], number, wanted=wanted, shown=shown))


class PageSources:
    """The copies of one directory's pages."""

    def __init__(self, image: ImagePages | None, spilled: Spilled) -> None:
        self.image = image  # None if no page comes from one
        self.spilled = spilled

    def describe(self, file: TrackedFile) -> str:
        """Return a name of a file for messages."""
        in_image = self.image.paths.get(file) if self.image else None
        return in_image or f"the file with inode {file.inode}"

    async def read(self, wanted: Wanted, *, exactly: Container[Extent] = ()) -> Contents:
        """Return the content of pages that are missing now: whole chunks, but in the extents `exactly`.

        Raise BlobUnavailable or ManifestMalformed; an iterator may raise the latter, too.
        """
        image = self.image
        parts = [part for extent, pages in wanted.items() for part in self._locate(extent, pages, exactly)]
        contents = await self.spilled.read(wanted, exactly)
        if image is not None and parts:
            for file, stretches in (await image.reader.read(parts)).items():
                contents[file] = chain(contents.get(file, ()), stretches)
        return contents

    async def read_content(self, file: TrackedFile, wanted: Wanted) -> bytes:
        """Return a few missing pages of a file that follow each other. The errors are those of `read`."""
        stretches = (await self.read(wanted, exactly=wanted))[file]
        return b"".join(part for _, part in sorted(stretches, key=itemgetter(0)))

    def _locate(self, extent: Extent, pages: int, exactly: Container[Extent]) -> Sequence[LayerPart[TrackedFile]]:
        """Return where the image has those of the pages that are not spilled."""
        spilled = self.spilled.pages_of(extent)
        wanted = pages & ~spilled
        shown = wanted if extent in exactly else ~spilled
        parts = self.image.locate(extent, wanted, shown) if self.image and wanted else []
        if sum(part.wanted for part in parts) != wanted:
            raise BlobAbsent("a missing page is neither spilled nor in the page image")
        return parts
