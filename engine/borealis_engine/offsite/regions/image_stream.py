"""Streams the files of a page image to another region, extent by extent, so that a broken transfer can resume.

The encryption at rest is removed for the transfer. So each region has its own keys, and never learns another's.
"""

import asyncio
import json
import os
from collections import defaultdict
from collections.abc import AsyncGenerator, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Final, NamedTuple, Self

from borealis_engine.instance.cache.fetching.page_reader import LayerPart, PageReader, list_live, locate_pages
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.image_reader import Stretch, read_tree
from borealis_engine.instance.images.tree.file_tree import FileTree
from borealis_engine.instance.images.tree.node_store import Lookup
from borealis_engine.offsite.regions.errors import LinkBroken
from borealis_engine.offsite.regions.frames import FrameKind, GatewayFrame
from borealis_engine.volume.client.errors import BlobAbsent
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.proto.manifest import parse_manifest
from borealis_engine.volume.proto.pages import EXTENT
from borealis_engine.volume.proto.tree import count_extents, count_pages

FILES_AT_ONCE: Final = 256


class ExtentPlace(NamedTuple):
    """The location of one extent, a range of up to 8 MiB, in a file of a page image."""

    path: str
    number: int
    size: int  # bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageListing:
    """The directories of an image, and the size of each file. Paths are relative."""

    directories: Sequence[str]
    files: Mapping[str, int]

    @classmethod
    def parse(cls, body: bytes, *, limit: int) -> Self:
        """Parse the output of `render`. The files may total at most `limit` bytes.

        Raise LinkBroken for anything else, such as a path that leads out of the directory.
        """
        try:
            raw = json.loads(body)
            listing = cls(directories=list(raw["directories"]), files=dict(raw["files"]))
            folders = {".", *listing.directories}
            outside = [path for path in (*listing.directories, *listing.files) if not _lies_in(path, folders)]
            sizes = listing.files.values()
            if not all(type(size) is int and size >= 0 for size in sizes) or sum(sizes) > limit:
                raise ValueError("the sizes are not those of the image")
            if len(folders | listing.files.keys()) <= len(listing.directories) + len(raw["files"]):
                raise ValueError("a path comes twice")
        except (KeyError, TypeError, ValueError, RecursionError) as error:
            raise LinkBroken(f"the primary's list of files cannot be read: {error}") from error
        if outside:
            raise LinkBroken(f"the primary's list of files has {outside[0][:200]!r}, which lies in no data directory")
        return listing

    def render(self) -> bytes:
        """Serialize the listing as a frame body, preserving the order of the files."""
        return json.dumps({"directories": self.directories, "files": list(self.files.items())}).encode()

    def list_extents(self, first: int = 0) -> Iterator[ExtentPlace]:
        """Yield the extents in the order in which they are sent, from number `first` on."""
        for path, size in self.files.items():
            for number in range(first, count_extents(size)):
                yield ExtentPlace(path, number, min(EXTENT, size - number * EXTENT))
            first = max(0, first - count_extents(size))

    def select(self, rules: FileRules) -> frozenset[str]:
        """Return the listed paths that `rules` allow in a page image. Configuration files, for example, are omitted."""
        entries = defaultdict[str, set[str]](set)
        for path in (*self.directories, *self.files):
            folder, _, name = path.rpartition("/")
            entries[folder].add(name)
        selected = set[str]()
        for folder in sorted(entries):  # each one after its parent
            if not folder or folder in selected:
                selected.update(str(PurePosixPath(folder, name)) for name in rules.select(folder, entries[folder]))
        return frozenset(selected)


def _lies_in(text: str, folders: Container[str]) -> bool:
    path = PurePosixPath(text)
    is_plain = str(path) == text and b"\0" not in os.fsencode(text)
    return is_plain and path.name not in ("", "..") and str(path.parent) in folders


async def stream_files(images: ImageClient, name: str, first: int) -> AsyncGenerator[GatewayFrame]:
    """Yield the frames that send a page image to another region: its file list, then its content in 8 MiB extents.

    A resumed transfer starts at extent number `first`. If the volume has deleted the image, a GONE frame is yielded.
    """
    try:
        manifest = await asyncio.to_thread(parse_manifest, await images.read_blob(name))
        tree = await read_tree(manifest, images.read, images.keys)
        listing = await asyncio.to_thread(_list_files, tree, await tree.read_sizes())
        yield GatewayFrame(FrameKind.LISTING, body=await asyncio.to_thread(listing.render))
        number = first
        reader = PageReader(images.read)
        batches = _batch(listing.list_extents(first))
        while batch := await asyncio.to_thread(lambda: next(batches, None)):  # the first may skip a million files
            parts = await tree.nodes.load_large(_locate(tree, batch))
            found = await reader.read(parts)
            for content in await asyncio.to_thread(_assemble, batch, found):
                yield GatewayFrame(FrameKind.PAGES, number, body=content)
                number += 1
    except BlobAbsent as error:
        yield GatewayFrame(FrameKind.GONE, body=f"it has dropped the image: {error}".encode())


def _list_files(tree: FileTree, sizes: Mapping[str, int]) -> ImageListing:
    return ImageListing(directories=sorted(tree.directories), files={path: sizes[path] for path in sorted(sizes)})


def _locate(tree: FileTree, places: Sequence[ExtentPlace]) -> Lookup[list[LayerPart[str]]]:
    extents = yield from tree.find_extents([(place.path, place.number) for place in places])
    parts = list[LayerPart[str]]()
    for path, number, size in places:
        parts += locate_pages(tree, path, (path, number), list_live(extents[path, number], count_pages(size)))
    return parts


def _batch(places: Iterable[ExtentPlace]) -> Iterator[list[ExtentPlace]]:
    """Group file extents (ranges of up to 8 MiB) into batches, so that small files can be read together.

    A batch ends once it holds a full extent's worth of data. Every extent but a file's last is full, so no batch has
    two extents of the same file.
    """
    batch = list[ExtentPlace]()
    size = 0
    for place in places:
        batch.append(place)
        size += place.size
        if size >= EXTENT or len(batch) >= FILES_AT_ONCE:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


def _assemble(batch: Sequence[ExtentPlace], found: Mapping[str, Iterable[Stretch]]) -> list[bytes]:
    contents = []
    for place in batch:
        content = bytearray(place.size)
        for offset, pages in found.get(place.path, ()):
            at = offset - place.number * EXTENT
            content[at : at + len(pages)] = pages[: place.size - at]
        contents.append(bytes(content))
    return contents
