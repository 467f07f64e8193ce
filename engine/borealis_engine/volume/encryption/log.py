"""Encrypts the log with AES-256-CTR. Each epoch has its own key, and the counter of a byte is its LSN divided by 16.

An LSN is a byte position, so the log has no space for nonces or tags. Invariant: a key and counter pair never encrypts
two different plaintexts. An epoch never has two different bytes at one LSN (core.history), and its key is derived from
its own random salt. The epoch number could not replace the salt, because clones, and candidates that compete to
initialize a volume, use the same numbers.

Encryption and decryption are the same operation. The cipher provides confidentiality, but does not detect tampering.
"""

import secrets
from typing import Final

from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core.history import split_by_epoch
from borealis_engine.volume.core.messages import SALT_BYTES, EpochStart, History
from borealis_engine.volume.encryption.errors import KeyMissing
from borealis_engine.volume.encryption.ring import KeyRing

_BLOCK: Final = 16  # bytes of AES


def draw_salt() -> str:
    """Return the salt for a new epoch."""
    return secrets.token_hex(SALT_BYTES)


class LogCipher:
    """Encrypts and decrypts log with the key of each epoch in its history. Without keys, the log is left unchanged.

    The cipher state is kept between calls, which makes consecutive ranges of log cheap. It is not thread-safe.
    """

    def __init__(self, keys: KeyRing | None) -> None:
        self._keys = keys
        self._stream: CipherContext | None = None
        self._next = ("", "", 0)  # where the stream stands: salt, id of the data key, and LSN

    @property
    def key_id(self) -> str:
        """The ID of the data key to record in a new epoch's entry; empty if the volume is not encrypted."""
        return "" if self._keys is None else self._keys.current_id.hex()

    def derive_key(self, entry: EpochStart) -> bytes:
        """Return the key of an encrypted epoch. Raise KeyMissing if the ring lacks its data key."""
        if self._keys is None:
            raise KeyMissing(f"the log of epoch {entry.epoch} is encrypted, and there is no key: see spec.kmsKeyId")
        return self._keys.derive("log", bytes.fromhex(entry.salt), bytes.fromhex(entry.key_id))

    def crypt(self, history: History, lsn: Lsn, data: bytes) -> bytes:
        """Encrypt or decrypt the log that begins at `lsn`, which may span epochs. Raise KeyMissing."""
        if not data or not history[-1].key_id:
            return data  # a proposer keeps the key of the epoch before, so all epochs are plain or none is
        return b"".join([self._crypt_epoch(*part) for part in split_by_epoch(history, lsn, data)])

    def _crypt_epoch(self, entry: EpochStart, lsn: Lsn, data: bytes) -> bytes:
        if self._stream is None or self._next != (entry.salt, entry.key_id, lsn):
            counter, skipped = divmod(lsn, _BLOCK)
            self._stream = Cipher(AES(self.derive_key(entry)), CTR(counter.to_bytes(_BLOCK))).encryptor()
            self._stream.update(bytes(skipped))
        self._next = (entry.salt, entry.key_id, lsn + len(data))
        return self._stream.update(data)
