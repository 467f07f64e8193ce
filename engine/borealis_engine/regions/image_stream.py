"""The files of an image on their way to another region, extent by extent, so that a broken stream can go on.

They travel without encryption at rest. So each region has its own keys, and none learns those of another.
"""

import asyncio
import json
import os
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple, Self

from borealis_engine.client.images import ImageClient, repeat
from borealis_engine.images.image_reader import Stretch, read_tree
from borealis_engine.images.lazy.page_reader import PageReader
from borealis_engine.proto.manifest import parse_manifest
from borealis_engine.proto.pages import EXTENT, PAGE
from borealis_engine.proto.tree import count_extents
from borealis_engine.regions.errors import LinkBroken
from borealis_engine.regions.frames import FrameKind, GatewayFrame
from borealis_engine.transport.tasks import start_task, stop_tasks

FILES_AT_ONCE: Final = 256


class ExtentPlace(NamedTuple):
    """One extent of a file."""

    path: str
    number: int
    size: int  # bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageListing:
    """The directories of an image, and the size of each file. Paths are relative."""

    directories: Sequence[str]
    files: Mapping[str, int]

    @classmethod
    def parse(cls, body: bytes) -> Self:
        """Parse `render`. Raise LinkBroken for anything else, and for a path that leads out of the directory."""
        try:
            raw = json.loads(body)
            listing = cls(directories=list(raw["directories"]), files={p: int(size) for p, size in raw["files"]})
            paths = [PurePosixPath(path) for path in (*listing.directories, *listing.files)]
        except (KeyError, TypeError, ValueError) as error:
            raise LinkBroken(f"its list of files cannot be read: {error}") from error
        if outside := [path for path in paths if path.is_absolute() or ".." in path.parts]:
            raise LinkBroken(f"its list of files has {str(outside[0])!r}, which lies in no data directory")
        return listing

    def render(self) -> bytes:
        """Return the body of a frame, which keeps the order of the files."""
        return json.dumps({"directories": self.directories, "files": list(self.files.items())}).encode()

    def list_extents(self) -> list[ExtentPlace]:
        """Return all extents in the order in which they are sent."""
        return [
            ExtentPlace(path, number, min(EXTENT, size - number * EXTENT))
            for path, size in self.files.items()
            for number in range(count_extents(size))
        ]

    def create(self, data: Path) -> None:
        """Create the directories and the empty files in an empty directory."""
        for directory in sorted(self.directories):
            (data / directory).mkdir(mode=0o700)
        for path in self.files:
            (data / path).touch(mode=0o600)


def write_extent(data: Path, place: ExtentPlace, content: bytes) -> None:
    """Write one extent into its file. Raise LinkBroken if it has another size than listed."""
    if len(content) != place.size:
        raise LinkBroken(f"it sends {len(content)} bytes for {place.size} of {place.path}")
    with (data / place.path).open("r+b") as file:
        file.seek(place.number * EXTENT, os.SEEK_SET)
        file.write(content)


async def stream_files(images: ImageClient, name: str, first: int) -> AsyncGenerator[GatewayFrame, None]:
    """Yield the listing of an image, and its extents from number `first` on. The volume keeps the image meanwhile.

    Raise BlobAbsent if it has dropped it.
    """
    pinning = start_task(repeat(partial(images.list_images, reading=name)), "the pin of an image for another region")
    try:
        manifest = await asyncio.to_thread(parse_manifest, await images.read_blob(name))
        tree = await read_tree(manifest, images.read, images.keys)
        sizes = {path: tree.files[path].size for path in sorted(tree.files)}
        listing, reader = ImageListing(directories=sorted(tree.directories), files=sizes), PageReader(tree, images.read)
        yield GatewayFrame(FrameKind.LISTING, body=listing.render())
        number = first
        for batch in _batch(listing.list_extents()[first:]):
            found = await reader.read({(each.path, each.number): (1 << -(-each.size // PAGE)) - 1 for each in batch})
            for content in await asyncio.to_thread(_assemble, batch, found):
                yield GatewayFrame(FrameKind.PAGES, number, body=content)
                number += 1
    finally:
        await stop_tasks(pinning)


def _batch(places: Iterable[ExtentPlace]) -> Iterator[list[ExtentPlace]]:
    """Yield small files together, and no two extents of one file: only a file's last extent is small."""
    batch, size = list[ExtentPlace](), 0
    for place in places:
        batch.append(place)
        size += place.size
        if size >= EXTENT or len(batch) >= FILES_AT_ONCE:
            yield batch
            batch, size = [], 0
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
