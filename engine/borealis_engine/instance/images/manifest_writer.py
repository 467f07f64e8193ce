"""Makes the manifests of successive images from the blobs that each one adds and removes.

A manifest must list all blobs of its image. New blob names are listed in the manifest itself (inline). Once there are
many, they move into a shard, an immutable list that later manifests share. When a blob is removed, the manifest only
marks its shard entry as dead. The shard is rewritten once enough of its entries are dead.

Invariant: each blob of the image is either inline or live in exactly one shard, also after an error.

See docs/design/images.md#shards.
"""

import hashlib
import math
import os
from collections.abc import Collection, Mapping, Set
from dataclasses import replace
from typing import Final

from crc32c import crc32c

from borealis_engine.instance.images.blob_cipher import seal_manifest
from borealis_engine.instance.images.spool import Spool
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import (
    BaseImage,
    ImagePoint,
    KeyName,
    Loan,
    Manifest,
    Piece,
    ShardUse,
    render_manifest,
)
from borealis_engine.volume.proto.shards import BlobEntry, Shard, list_inline, render_shard

MOST_INLINE: Final = 256  # names that a manifest of format 2 lists itself, besides those of its tree's root
SHARD_NAMES: Final = 8192  # of a new shard, at most
DEAD_SHARE: Final = 32  # a shard is rewritten once more than this fraction of its names is dead
NONCE: Final = 16  # bytes


class ManifestWriter:
    """Tracks the blobs of the last page image, and writes the next manifest. One worker thread uses it at a time.

    The base image's shards, which are separately stored lists of its blobs, are read when first needed. So any method
    may raise the errors of reading a blob, or OSError.
    """

    def __init__(self, base: BaseImage | None, spool: Spool, keys: KeyRing | None) -> None:
        """Prepare to write the manifests of the page images that follow `base`. Nothing is read yet.

        With `keys`, the manifests are authenticated, and `base` must be encrypted.
        """
        self._base = base
        self._spool = spool
        self._keys = keys
        self._inline = list_inline(base.manifest) if base else {}
        self._uses = {use.name: use for use in base.manifest.shards} if base else {}
        self._shards: dict[str, Shard] = {}  # those of `_uses` that were read or written here
        self._lender = base.manifest.loan.image if base else ""
        self._key_ids = set(base.manifest.encryption.key_ids if base and base.manifest.encryption else ())
        self._added = frozenset[str]()  # by the last call of `write`
        self._removed = set[str]()  # not yet taken out, after a failed `write`

    def list_sizes(self) -> dict[str, int]:
        """Return the size of each blob that the last image's file tree uses. This reads all shards."""
        entries = dict(self._inline)
        for use in self._uses.values():
            entries |= self._read(use).list_entries(use.live)
        return {blob: entry.size for blob, entry in entries.items() if blob not in self._removed}

    def borrow(self, image: str) -> None:
        """Mark all blobs listed so far as stored in another volume's page image `image`, as for a clone.

        The lists of blob names (shards) are always copied to this volume.
        """
        self.spool_shards()
        self._lender = image
        self._inline = {blob: entry._replace(is_borrowed=True) for blob, entry in self._inline.items()}
        self._uses = {name: replace(use, is_borrowed=True) for name, use in self._uses.items()}

    def spool_shards(self) -> None:
        """Stage all shards (lists of blob names) for upload with the next page image, even unchanged ones.

        The volume may delete the copies that were uploaded with earlier images.
        """
        for use in self._uses.values():
            if use.name not in self._spool.sizes:
                self._store(use.name, self._read(use).to_bytes())

    def write(
        self,
        point: ImagePoint,
        tree: tuple[Piece, ...],
        *,
        added: Mapping[str, int],
        key: KeyName | None,
        removed: Collection[str],
        image_format: int,
    ) -> bytes:
        """Return the serialized manifest of the next page image, which lists all blobs that the image uses.

        `added` has the sizes of the new blobs, which are encrypted with `key`. `removed` names the blobs that are no
        longer used; a blob may be in both. A call may be repeated, and if it fails, the next call includes its changes.
        New lists of blob names (shards) are written to the local staging directory.
        """
        self._inline |= {blob: BlobEntry(size, key) for blob, size in added.items() if blob not in self._added}
        self._added = frozenset(added)
        if key is not None:
            self._key_ids.add(key.key_id)
        self._removed.update(removed)
        roots = {piece.blob for piece in tree}
        self._move_inline((self._removed | roots).difference(self._inline))
        while self._removed:
            self._inline.pop(self._removed.pop(), None)
        count = len(self._inline) + sum(use.live_count for use in self._uses.values())
        is_sharded = image_format > 1 and count > MOST_INLINE
        for use in list(self._uses.values()):
            if not is_sharded or use.dead.bit_count() * DEAD_SHARE > use.count:
                self._dissolve(use)
        if is_sharded and len(self._inline.keys() - roots) > MOST_INLINE:
            self._flush(roots, is_borrowed=False)
            self._flush(roots, is_borrowed=True)
        return render_manifest(self._describe(point, tree, image_format))

    def _describe(self, point: ImagePoint, tree: tuple[Piece, ...], image_format: int) -> Manifest:
        shards = tuple(self._uses.values())
        borrowed = frozenset(blob for blob, entry in self._inline.items() if entry.is_borrowed)
        has_loan = bool(borrowed) or any(use.is_borrowed for use in shards)
        manifest = Manifest(
            format=image_format,
            point=point,
            tree=tree,
            blobs={blob: entry.size for blob, entry in self._inline.items()},
            shards=shards,
            loan=Loan(image=self._lender if has_loan else "", blobs=borrowed),
        )
        if self._keys is None:
            return manifest
        names = {blob: entry.key for blob, entry in self._inline.items() if entry.key is not None}
        return seal_manifest(manifest, names, self._keys, frozenset(self._key_ids if shards else ()))

    def _move_inline(self, blobs: set[str]) -> None:
        """Move these blobs' entries from the separately stored lists (shards) into the manifest itself.

        The newest shards are searched first, because most blobs become obsolete soon after they are written.
        """
        for use in reversed(list(self._uses.values())):
            if blobs and (mask := self._read(use).select(blobs) & use.live):
                entries = self._read(use).list_entries(mask, is_borrowed=use.is_borrowed)
                size = use.size - sum(entry.size for entry in entries.values())
                self._uses[use.name] = replace(use, dead=use.dead | mask, size=size)
                self._inline |= entries
                blobs.difference_update(entries)

    def _dissolve(self, use: ShardUse) -> Collection[str]:
        """Drop a shard (a separately stored list of blobs), moving its remaining entries into the manifest itself.

        Return the names of those blobs.
        """
        entries = self._read(use).list_entries(use.live, is_borrowed=use.is_borrowed)
        self._inline |= entries
        del self._uses[use.name]
        del self._shards[use.name]
        self._spool.remove([use.name])
        return entries

    def _flush(self, roots: Set[str], *, is_borrowed: bool) -> None:
        """Move blob entries out of the manifest into new separately stored lists (shards), except those in `roots`.

        `is_borrowed` selects either the blobs that belong to another volume, or this volume's own. Existing small
        shards of up to twice the size are merged in, which keeps the number of small shards logarithmic.
        """
        blobs = [blob for blob, entry in self._inline.items() if entry.is_borrowed == is_borrowed and blob not in roots]
        for use in sorted(self._uses.values(), key=lambda use: use.live_count):
            if use.is_borrowed == is_borrowed and use.live_count <= min(2 * len(blobs), SHARD_NAMES // 3):
                blobs += self._dissolve(use)
        parts = math.ceil(len(blobs) / SHARD_NAMES)
        for part in range(parts):
            chosen = blobs[part * len(blobs) // parts : (part + 1) * len(blobs) // parts]
            self._add_shard({blob: self._inline[blob] for blob in chosen}, is_borrowed=is_borrowed)
        self._inline = dict(self._inline.items())  # a dictionary does not shrink by itself

    def _add_shard(self, entries: Mapping[str, BlobEntry], *, is_borrowed: bool) -> None:
        data = render_shard(entries, os.urandom(NONCE))
        use = ShardUse(
            piece=Piece(blob=hashlib.sha256(data).hexdigest(), offset=0, size=len(data), crc=crc32c(data)),
            count=len(entries),
            size=sum(entry.size for entry in entries.values()),
            is_borrowed=is_borrowed,
        )
        self._store(use.name, data)
        self._uses[use.name] = use
        self._shards[use.name] = Shard(use, data)
        for blob in entries:
            del self._inline[blob]

    def _store(self, name: str, data: bytes) -> None:
        path = self._spool.folder / "new-shard"
        path.write_bytes(data)
        self._spool.add(name, path)

    def _read(self, use: ShardUse) -> Shard:
        if use.name not in self._shards:
            assert self._base is not None
            self._shards[use.name] = Shard(use, self._base.kept.get(use.piece) or self._base.read(use.piece))
        return self._shards[use.name]
