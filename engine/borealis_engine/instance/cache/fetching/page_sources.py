"""Where the missing pages of a data directory are: in a page image, or among the spilled pages.

Invariant: every page has a copy on the storage nodes, unless it is dirty (`cache.page_states`). If the instance
has uploaded (spilled) the page, that upload is the valid copy. Otherwise the page image holds it.
"""

from collections.abc import Container, Iterable, Iterator
from itertools import chain
from operator import itemgetter
from typing import Final, Protocol

from borealis_engine.instance.cache.fetching.page_reader import (
    LayerPart,
    LiveLayers,
    PageReader,
    list_live,
    locate_pages,
)
from borealis_engine.instance.cache.fetching.tracked_files import Extent, TrackedFile, Wanted
from borealis_engine.instance.images.image_reader import Stretch
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.images.tree.file_tree import ExtentKey, FileTree
from borealis_engine.volume.client.errors import BlobAbsent
from borealis_engine.volume.proto.tree import count_extents, count_pages

NO_COPY: Final = "a missing page is neither spilled nor in the page image"
type Contents = dict[TrackedFile, Iterator[Stretch]]


class Spilled(Protocol):
    """Read access to the changed pages that this instance has spilled from its disk cache to storage nodes."""

    def pages_of(self, extent: Extent) -> int:
        """Return a bit mask of the extent's spilled pages. Any thread may call this."""

    async def read(self, wanted: Wanted, exactly: Container[Extent]) -> Contents:
        """Return the content of the `wanted` pages that are currently spilled.

        Spilled pages that are stored next to them may be returned too, except in the extents listed in `exactly`.
        """


class ImagePages:
    """Supplies missing pages from a page image, and maps each file of the disk cache to its file in that image."""

    def __init__(self, image: LaterImage, tree: FileTree) -> None:
        self.image = image
        self.tree = tree
        self.paths: dict[TrackedFile, str] = {}  # in the image
        self.sizes: dict[TrackedFile, int] = {}  # likewise
        self.files: dict[str, TrackedFile] = {}
        self.reader = PageReader(image.read)

    def add(self, file: TrackedFile, path: str, size: int) -> None:
        """Map a tracked file to the image's file with this path and size, which then supplies its missing pages."""
        self.paths[file] = path
        self.sizes[file] = size
        self.files[path] = file

    def remove(self, file: TrackedFile) -> None:
        """Remove the mapping from a file of the disk cache to its file in the page image, if there is one."""
        self.files.pop(self.paths.pop(file, ""), None)
        self.sizes.pop(file, None)

    @property
    def extents(self) -> Iterator[Extent]:
        """Yield every extent of the disk cache's files that exists in the page image."""
        for file in list(self.paths):
            yield from ((file, number) for number in range(count_extents(self.size_of(file))))

    def size_of(self, file: TrackedFile) -> int:
        """Return the size in bytes that a file has in the page image, or 0 if the image does not supply the file."""
        return self.sizes.get(file, 0)

    async def find_layers(self, extents: Iterable[Extent]) -> dict[Extent, tuple[ExtentKey, LiveLayers]]:
        """Return where the page image stores the current pages of each of these extents, omitting extents it lacks.

        Raise BlobUnavailable or ManifestMalformed if the image's metadata cannot be read.
        """
        pages = {(file, number): count_pages(self.size_of(file), number) for file, number in extents}
        keys = {(file, number): (self.paths[file], number) for (file, number), count in pages.items() if count}
        found = await self.tree.nodes.load(self.tree.find_extents(keys.values()))
        return {extent: (key, list_live(found.get(key, ()), pages[extent])) for extent, key in keys.items()}

    async def read(self, wanted: Wanted, shown: Wanted) -> Contents:
        """Read the `wanted` pages from the page image, skipping files that the disk cache no longer tracks.

        Pages are stored in small chunks, each of which is read whole. `shown` selects the other pages of those chunks
        that are returned too.
        """
        found = await self.find_layers(wanted)
        parts = list[LayerPart[TrackedFile]]()
        for (file, number), pages in wanted.items():
            key, layers = found.get((file, number), (("", number), []))
            located = list(locate_pages(self.tree, file, key, layers, wanted=pages, shown=shown[file, number]))
            if sum(part.wanted for part in located) != pages and not file.is_forgotten:
                raise BlobAbsent(NO_COPY)
            parts += located
        return await self.reader.read(parts)


class PageSources:
    """Reads a data directory's missing pages from their remote copy: the spilled one, or else the page image's."""

    def __init__(self, image: ImagePages | None, spilled: Spilled) -> None:
        self.image = image  # None if no page comes from one
        self.spilled = spilled

    def describe(self, file: TrackedFile) -> str:
        """Return a name of a file for messages."""
        in_image = self.image.paths.get(file) if self.image else None
        return in_image or f"the file with inode {file.inode}"

    async def read(self, wanted: Wanted, *, exactly: Container[Extent] = ()) -> Contents:
        """Read missing pages from the storage nodes.

        Pages are stored in small chunks. Neighbouring pages from the same chunks are returned too, except in the
        extents listed in `exactly`. Raise BlobUnavailable or ManifestMalformed; a returned iterator may raise the
        latter too.
        """
        image = self.image
        unspilled = {extent: ~self.spilled.pages_of(extent) for extent in wanted}
        in_image = {extent: left for extent, pages in wanted.items() if (left := pages & unspilled[extent])}
        contents = await self.spilled.read(wanted, exactly)
        if in_image:
            if image is None:
                raise BlobAbsent(NO_COPY)
            shown = {extent: pages if extent in exactly else unspilled[extent] for extent, pages in in_image.items()}
            for file, stretches in (await image.read(in_image, shown)).items():
                contents[file] = chain(contents.get(file, ()), stretches)
        return contents

    async def read_content(self, file: TrackedFile, wanted: Wanted) -> bytes:
        """Return the bytes of a few consecutive missing pages of a file. The errors are those of `read`."""
        stretches = (await self.read(wanted, exactly=wanted))[file]
        return b"".join(part for _, part in sorted(stretches, key=itemgetter(0)))
