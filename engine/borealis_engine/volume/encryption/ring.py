"""The data keys of one volume, and the keys that are derived from them.

A data key encrypts nothing itself. Each use derives its own key by HKDF-SHA-256 (RFC 5869) from a purpose and a salt.
Sealed bytes have this form; the first three parts are authenticated too:

    magic (8)   id of the data key (8)   random salt (24)   AES-256-GCM ciphertext   tag (16)
"""

import os
from collections.abc import Iterable
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from borealis_engine.volume.encryption.errors import KeyMissing, SealBroken

KEY_BYTES: Final = 32
KEY_ID_BYTES: Final = 8
_MAGIC: Final = b"\x89BSEAL1\n"
_SALT_BYTES: Final = 24
_SALT_AT: Final = len(_MAGIC) + KEY_ID_BYTES
_HEAD_BYTES: Final = _SALT_AT + _SALT_BYTES
_NONCE: Final = bytes(12)  # may be constant, because each derived key seals one message
SEAL_OVERHEAD: Final = _HEAD_BYTES + 16  # bytes by which sealed data is longer than plain data


class KeyRing:
    """The unwrapped data keys of one volume: the current one, and those of the volumes that it came from.

    An empty ring stands for an encrypted volume whose keys have not been unwrapped yet: each use raises KeyMissing.
    A ring only gains keys, and its current key never changes. Threads may share it.
    """

    def __init__(self, data_keys: Iterable[bytes] = ()) -> None:
        """Create a key ring from unwrapped `data_keys`.

        The first key is the current one, which is used for new data.
        """
        self._keys = {_derive(key, "key id", b"")[:KEY_ID_BYTES]: key for key in data_keys}

    def __repr__(self) -> str:
        return f"KeyRing(ids={list(self.key_ids)})"

    @classmethod
    def generate(cls) -> KeyRing:
        """Return a ring with one random data key."""
        return cls([os.urandom(KEY_BYTES)])

    @property
    def current_id(self) -> bytes:
        """Return the id of the data key for new data. Raise KeyMissing if the ring is empty."""
        for key_id in self._keys:
            return key_id
        raise KeyMissing("the volume is encrypted, and its key ring has not been unwrapped")

    @property
    def key_ids(self) -> tuple[str, ...]:
        """Return the ids of the data keys in hexadecimal, the current one first."""
        return tuple(key_id.hex() for key_id in self._keys)

    @property
    def data_keys(self) -> tuple[bytes, ...]:
        """Return the data keys, the current one first, so that they can be wrapped."""
        return tuple(self._keys.values())

    def inherit(self, other: KeyRing) -> None:
        """Add the data keys of `other` to this ring.

        If this ring was empty, it also adopts the current key of `other`.
        """
        self._keys = self._keys | other._keys

    def derive(self, purpose: str, salt: bytes, key_id: bytes | None = None) -> bytes:
        """Derive a 32-byte key for `purpose` and `salt` from the data key `key_id`, by default the current one.

        Raise KeyMissing if the ring does not contain that data key.
        """
        key_id = self.current_id if key_id is None else key_id
        if key_id not in self._keys:
            raise KeyMissing(f"data key {key_id.hex()} is not in the volume's key ring")
        return _derive(self._keys[key_id], purpose, salt)

    def seal(self, purpose: str, plain: bytes) -> bytes:
        """Encrypt and authenticate `plain` with a single-use key, which is derived from `purpose` and a random salt."""
        salt = os.urandom(_SALT_BYTES)
        head = _MAGIC + self.current_id + salt
        return head + AESGCM(self.derive(purpose, salt)).encrypt(_NONCE, plain, head)

    def open(self, purpose: str, sealed: bytes) -> bytes:
        """Decrypt and authenticate data that `seal` encrypted for the same purpose. Raise KeyMissing or SealBroken."""
        if not is_sealed(sealed) or len(sealed) < SEAL_OVERHEAD:
            raise SealBroken(f"{purpose}: the data is not sealed, or is cut short")
        head = bytes(sealed[:_HEAD_BYTES])
        key = self.derive(purpose, head[_SALT_AT:], head[len(_MAGIC) : _SALT_AT])
        try:
            return AESGCM(key).decrypt(_NONCE, memoryview(sealed)[_HEAD_BYTES:], head)
        except InvalidTag as error:
            raise SealBroken(f"{purpose}: the data has changed since it was sealed") from error


def is_sealed(data: bytes) -> bool:
    """Return whether the data starts with the magic bytes of `KeyRing.seal`. This does not authenticate it."""
    return data[: len(_MAGIC)] == _MAGIC


def _derive(key: bytes, purpose: str, salt: bytes) -> bytes:
    # HMAC pads a short salt with zeros, so the salt's length is part of the context
    info = f"borealis/{len(salt)}/{purpose}".encode()
    return HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=salt, info=info).derive(key)
