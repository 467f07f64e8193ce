"""`secret://NAME`: a key in a Secret that the user owns. Its version is a fingerprint of its bytes."""

import base64
import os
from pathlib import Path
from typing import Final

from borealis_engine.contract.encryption import SECRET_SCHEME
from borealis_engine.volume.encryption.errors import EncryptionError
from borealis_engine.volume.encryption.ring import KEY_BYTES, KeyRing
from borealis_engine.volume.kms.errors import KeyRefused
from borealis_engine.volume.kms.key import WrappingKey, read_secret

CURRENT: Final = "key"
PREVIOUS: Final = "previous"  # entries whose names begin so decrypt only
_PURPOSE: Final = "wrapping key"


class SecretKey:
    """A `KmsKey` in the files of a mounted Secret. A missing Secret or a wrong key raises KeyRefused."""

    check_s = 1.0
    grace_s = 30.0  # enough to delete and recreate the Secret; a kubelet may need the other 90 s to update it
    warning = ""

    def __init__(self, key_id: str, folder: Path | None) -> None:
        self.key_id = key_id
        self._folder = folder
        self._name = key_id.removeprefix(SECRET_SCHEME)

    def generate(self) -> WrappingKey:
        """Generate a random key for encrypting the volume's data keys.

        Return it both in plaintext, and encrypted with the Secret's entry `key`.
        """
        key = self._read().get(CURRENT, b"")
        if len(key) != KEY_BYTES:
            raise KeyRefused(
                f"Secret {self._name!r} has {len(key)} bytes under {CURRENT!r}: put {KEY_BYTES} random bytes there, "
                "not their hexadecimal or base64 text"
            )
        ring = KeyRing([key])
        plain = os.urandom(KEY_BYTES)
        encrypted = base64.b64encode(ring.seal(_PURPOSE, plain)).decode()
        return WrappingKey(plain=plain, encrypted=encrypted, version=ring.current_id.hex())

    def decrypt(self, encrypted: str, version: str) -> bytes:
        """Decrypt a key from `generate`, using the Secret's entry `key` or an entry whose name begins with `previous`.

        `version` identifies the key that encrypted it, and is used only in the error message.
        """
        keys = (key for name, key in self._read().items() if name == CURRENT or name.startswith(PREVIOUS))
        try:
            return KeyRing(keys).open(_PURPOSE, base64.b64decode(encrypted))
        except (EncryptionError, ValueError) as error:
            raise KeyRefused(
                f"Secret {self._name!r} lacks the key under which the data was encrypted (version {version}): "
                f"put that key back under {CURRENT!r}, or under {PREVIOUS!r} beside a new one"
            ) from error

    def _read(self) -> dict[str, bytes]:
        if entries := read_secret(self._folder):
            return entries
        raise KeyRefused(
            f"Secret {self._name!r} is missing or empty: create it in the cluster's namespace, with the key's "
            f"{KEY_BYTES} bytes under {CURRENT!r}"
        )
