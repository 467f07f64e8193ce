"""Uploads the blobs of one page image to a backup, and writes an index for each new shard of its manifest.

A shard shared with the backup's previous image is not read. Its index may keep referencing a few obsolete blobs until
the shard is rewritten.
"""

import asyncio
import hashlib
import logging
from collections.abc import Awaitable, Callable, Mapping

from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.offsite.backup.store.stored_blobs import UNREADABLE, BlobListing
from borealis_engine.volume.proto.backup import BackupImage, ObjectMalformed, name_place
from borealis_engine.volume.proto.backup_index import render_index
from borealis_engine.volume.proto.manifest import Manifest, ShardUse, parse_manifest
from borealis_engine.volume.proto.shards import list_live

log = logging.getLogger(__name__)
type ReadBlob = Callable[[str], Awaitable[bytes]]
type CopyBlobs = Callable[[Mapping[str, int]], Awaitable[None]]  # gets the size of each


class ImageCopy:
    """One attempt to upload a page image's blobs into a backup."""

    def __init__(
        self,
        contents: Contents,
        folder: str,
        found: Mapping[str, str],
        copy: CopyBlobs,
        on_skip: Callable[[int], None] = lambda size: None,
    ) -> None:
        """Prepare the upload of one page image's blobs into `folder` of the backup `contents`.

        `found` maps the blobs that are already stored to their folders. `copy` uploads the others.

        `on_skip` is called with the number of bytes that turn out to be in the backup already.
        """
        self._on_skip = on_skip
        self._contents = contents
        self._folder = folder
        self._found = dict(found)
        self._copy = copy
        self._shared: dict[str, str] = {}  # by shard: the index of the last image

    async def share_with(self, last: BackupImage, shards: tuple[ShardUse, ...]) -> None:
        """Find the blobs and blob indexes that the new page image can reuse from `last`, the backup's newest image.

        `shards` are the blob lists in the new image's manifest. The reused objects are checked for existence: they do
        not expire while `last` is the newest image, but a user or a bucket lifecycle rule may have deleted them.
        """
        blobs = self._contents.blobs
        listing = BlobListing(blobs)
        lacking = await blobs.find_lacking(last, listing)
        self._found |= {blob: folder for blob, folder in last.blobs.items() if last.place(blob) not in lacking}
        wanted = {use.name: use for use in shards}
        for index, old in (await self._read_shards(last)).items():
            # After a backtrack, blobs are live that were dead when the index was written
            if index not in lacking and old.name in wanted and not wanted[old.name].live & old.dead:
                self._shared[old.name] = index
                self._on_skip(wanted[old.name].size)
        for index in set(last.indexes).difference(self._shared.values()):
            try:
                folders = await blobs.read_index(index)
            except UNREADABLE as error:
                log.warning("could not read a blob index in the backup, uploading its blobs again: %s", error)
                continue
            for blob, folder in folders.items():
                if index not in lacking or await listing.has(name_place(blob, folder)):
                    self._found[blob] = folder

    async def copy_blobs(self, sizes: Mapping[str, int]) -> dict[str, str]:
        """Upload those blobs in `sizes`, a map from blob name to bytes, that the backup lacks.

        Return the object store folder that holds each blob, including the blobs that were already there.
        """
        self._on_skip(sum(size for blob, size in sizes.items() if blob in self._found))
        await self._copy({blob: size for blob, size in sizes.items() if blob not in self._found})
        return {blob: self._found.get(blob, self._folder) for blob in sizes}

    async def copy_shards(self, manifest: Manifest, read_blob: ReadBlob) -> tuple[str, ...]:
        """Upload the manifest's shards (lists of blob names), and the blobs that they list, to the backup.

        For each shard, return the name of its index, the backup object that records where those blobs are stored.
        """
        return tuple([self._shared.get(use.name) or await self._copy_shard(use, read_blob) for use in manifest.shards])

    async def _copy_shard(self, use: ShardUse, read_blob: ReadBlob) -> str:
        entries = await asyncio.to_thread(list_live, use, await read_blob(use.name))
        sizes = {use.name: use.piece.size} | {blob: entry.size for blob, entry in entries.items()}
        data = await asyncio.to_thread(render_index, await self.copy_blobs(sizes))
        index = name_place(hashlib.sha256(data).hexdigest(), self._folder)
        await self._contents.blobs.put(index, data)
        return index

    async def _read_shards(self, image: BackupImage) -> dict[str, ShardUse]:
        """Map each blob index of a backed-up page image to the shard (list of blobs) of the manifest that it covers.

        The result is empty if the manifest is unreadable.
        """
        if not image.indexes:
            return {}
        name = self._contents.folder + image.place(image.name)
        try:
            data = await self._contents.store.get(name)
            if hashlib.sha256(data).hexdigest() != image.name:
                raise ObjectMalformed(f"{name} is damaged")
        except UNREADABLE as error:
            log.warning("could not read the last manifest in the backup, rewriting all blob indexes: %s", error)
            return {}
        return dict(zip(image.indexes, parse_manifest(data).shards, strict=True))
