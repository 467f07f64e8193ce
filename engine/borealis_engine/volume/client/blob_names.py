"""Lists all blobs of a page image. The cost grows with the image's size, so instance startup never does this."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

from borealis_engine.volume.proto.manifest import Manifest, Piece
from borealis_engine.volume.proto.shards import BlobEntry, list_inline, list_live

type ReadPiece = Callable[[Piece], Awaitable[bytes]]


async def scan_names(manifest: Manifest, read: ReadPiece) -> AsyncIterator[dict[str, BlobEntry]]:
    """Yield the blobs that a page image references, in batches of one stored list of names (shard) each.

    Raise ManifestMalformed if a list is invalid. Errors of `read` propagate.
    """
    yield await asyncio.to_thread(list_inline, manifest)
    for use in manifest.shards:
        yield await asyncio.to_thread(list_live, use, await read(use.piece))


async def read_names(manifest: Manifest, read: ReadPiece) -> dict[str, BlobEntry]:
    """Return all blobs of a page image's file tree, by name."""
    return {blob: entry async for entries in scan_names(manifest, read) for blob, entry in entries.items()}
