"""Encrypts and decrypts the contents of blobs, with AES-256-GCM.

Each attempt to create a page image derives its own key from the volume's data key and a random salt. The manifest names
the key of each blob, so an image may have blobs of many attempts and of several data keys. The unit of encryption is a
chunk of pages, a file's list of extents, or a hash bucket of the file list. Each is stored as nonce, ciphertext and
authentication tag.

Invariants:
- Nonces are a counter for each key, and no key outlives its `BlobEncryptor`. So no nonce is reused with the same key.
- A unit is authenticated with its position in the image as associated data, and an attempt writes each position once.
  The manifest's tag covers the key of each blob, directly or through the SHA-256 of a shard. So nothing can be moved,
  or replaced by an older version, unnoticed.

See docs/design/security.md#page-encryption.
"""

import hashlib
import itertools
import json
import os
import threading
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache, partial
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from borealis_engine.volume.encryption.errors import KeyMissing, SealBroken
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import Encryption, KeyName, Manifest, ManifestMalformed
from borealis_engine.volume.proto.pages import NONCE_BYTES

SALT_BYTES: Final = 24
CACHED_KEYS: Final = 4096  # of one image
# Stored images depend on these two texts, and on those of the places below
_BLOBS: Final = "image blobs"
_MANIFEST: Final = "image manifest"
NEEDS_KEY: Final = "the image is encrypted, and this process has no key (spec.kmsKeyId)"


class ImageUndecryptable(ManifestMalformed):
    """The key of a page image is missing, or a part of the image fails authentication."""


def bucket_place(number: int) -> str:
    """Return the associated data (AAD) that identifies one hash bucket of a page image's list of files."""
    return f"bucket {number}"


def list_place(path: str) -> str:
    """Return the associated data (AAD) that identifies a large file's list of extents."""
    return f"the extents of {path}"


def _chunk_place(path: str, extent: int, number: int) -> str:
    return f"chunk {number} of extent {extent} of {path}"


class BlobEncryptor:
    """Encrypts the blobs of one attempt to create a page image, with a key unique to that attempt. Thread-safe."""

    def __init__(self, keys: KeyRing) -> None:
        self.name = KeyName(key_id=keys.current_id, salt=os.urandom(SALT_BYTES))
        self._cipher = AESGCM(_derive_key(keys, self.name))
        self._nonces = itertools.count()
        self._lock = threading.Lock()

    def seal(self, place: str, data: bytes | memoryview) -> bytes:
        """Encrypt `data`. `place` names its position in the page image, and is authenticated as associated data."""
        with self._lock:
            nonce = next(self._nonces).to_bytes(NONCE_BYTES)
        return nonce + self._cipher.encrypt(nonce, data, place.encode())

    def seal_chunk(self, path: str, extent: int, number: int, data: bytes | memoryview) -> bytes:
        """Encrypt a chunk of pages. Its position (`path`, `extent`, chunk `number`) is authenticated with it."""
        return self.seal(_chunk_place(path, extent, number), data)


class BlobDecryptor:
    """Decrypts the blobs of one page image. Thread-safe."""

    def __init__(self, manifest: Manifest, keys: KeyRing | None) -> None:
        """Prepare to decrypt the page image that `manifest` describes.

        Raise ImageUndecryptable if the manifest fails authentication, or `keys` lacks a data key that the image uses.
        """
        assert manifest.encryption is not None
        self.names = dict(manifest.encryption.keys)  # by blob; see `learn`
        if keys is None:
            raise ImageUndecryptable(NEEDS_KEY)
        try:
            digest = _digest(manifest, self.names, manifest.encryption.shard_key_ids)
            if keys.open(_MANIFEST, manifest.encryption.tag) != digest:
                raise SealBroken("its manifest has changed since it was sealed")
            for key_id in manifest.encryption.key_ids:
                _derive_key(keys, KeyName(key_id=key_id, salt=bytes(SALT_BYTES)))
        except (KeyMissing, SealBroken) as error:
            raise ImageUndecryptable(f"the image cannot be decrypted: {error}") from error
        derive = self._derive = lru_cache(CACHED_KEYS)(partial(_derive_key, keys))
        self._find_cipher = lru_cache(CACHED_KEYS)(lambda name: AESGCM(derive(name)))

    def learn(self, names: Mapping[str, KeyName]) -> None:
        """Register which key each of several more blobs is encrypted with.

        `names` maps blobs to key identifiers, and must come from an authenticated part of the page image.
        """
        self.names.update(names)

    def find_key(self, blob: str) -> bytes:
        """Return the key of a blob, for the native library. Raise ImageUndecryptable if the manifest names none."""
        if blob not in self.names:
            raise ImageUndecryptable(f"the image's manifest names no key for blob {blob[:12]}")
        return self._derive(self.names[blob])

    def open(self, blob: str, place: str, data: bytes | memoryview) -> bytes:
        """Decrypt `data` with `place` as associated data. Raise ImageUndecryptable if authentication fails."""
        try:
            cipher = self._find_cipher(self.names[blob])
            return cipher.decrypt(data[:NONCE_BYTES], memoryview(data)[NONCE_BYTES:], place.encode())
        except (InvalidTag, KeyError, ValueError) as error:
            raise ImageUndecryptable(
                f"{place} cannot be decrypted: blob {blob[:12]} was changed, although its checksums are right;"
                " `borealis-storage image verify` finds the changed copies"
            ) from error

    def open_chunk(self, blob: str, path: str, extent: int, number: int, data: bytes | memoryview) -> bytes:
        """Decrypt a chunk of pages, and verify that it was encrypted for this `path`, `extent` and chunk `number`."""
        return self.open(blob, _chunk_place(path, extent, number), data)


def seal_manifest(
    manifest: Manifest, names: Mapping[str, KeyName], keys: KeyRing, shard_key_ids: frozenset[bytes] = frozenset()
) -> Manifest:
    """Return the manifest with its authentication tag.

    `names` identifies the key of each blob that the manifest lists directly. `shard_key_ids` are the IDs of the data
    keys of the blobs that it lists through shards.
    """
    tag = keys.seal(_MANIFEST, _digest(manifest, names, shard_key_ids))
    return replace(manifest, encryption=Encryption(keys=names, tag=tag, shard_key_ids=shard_key_ids))


def _derive_key(keys: KeyRing, name: KeyName) -> bytes:
    return keys.derive(_BLOBS, name.salt, name.key_id)


def _digest(manifest: Manifest, names: Mapping[str, KeyName], shard_key_ids: frozenset[bytes]) -> bytes:
    """Return the SHA-256 of the manifest fields that determine a page image's content, for authentication.

    The reference to another volume from which blobs are borrowed is left out, since it only says where blobs are
    stored.
    """
    point = manifest.point
    covered: list[object] = [
        [point.system_identifier, point.epoch, point.redo, point.end],
        [[piece.blob, piece.offset, piece.size, piece.crc] for piece in manifest.tree],
        [[blob, names[blob].key_id.hex(), names[blob].salt.hex()] for blob in sorted(names)],
    ]
    if manifest.format > 1:
        shards = [[use.name, f"{use.dead:x}"] for use in manifest.shards]
        covered += [manifest.format, shards, sorted(key_id.hex() for key_id in shard_key_ids)]
    return hashlib.sha256(json.dumps(covered, separators=(",", ":")).encode()).digest()
