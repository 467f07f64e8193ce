"""Writes a page image's blobs to the local staging directory (the spool) while the image is being captured."""

import os
import secrets
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from hashlib import sha256
from typing import Final

from crc32c import crc32c

from borealis_engine.instance.images.blob_cipher import BlobEncryptor
from borealis_engine.instance.images.spool import SendBlob, Spool
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.proto.pages import OVERHEAD

NONCE: Final = 32  # random bytes at the start of a blob, so that no name is ever used twice
PREFIX_BYTES: Final = 28  # of a provisional name, random for each writer. The number of the blob follows
NUMBER_BYTES: Final = 4


class BlobWriter:
    """Appends the pieces of a page image to blob files, starting a new blob whenever one is full.

    A blob's name is known once it is complete. Until then its pieces have a provisional name. `names` maps the
    provisional name of each complete blob to its real one.
    """

    def __init__(
        self, spool: Spool, largest: int, encryptor: BlobEncryptor | None = None, send: SendBlob | None = None
    ) -> None:
        """Create a writer of blob files in the local staging directory `spool`.

        A blob has at most `largest` bytes, unless a single write is larger. `encryptor` is None for no encryption.
        `send` uploads blobs early when the staging directory runs out of space. Without it, all blobs stay on the disk.
        """
        self.encryptor = encryptor
        self.names: dict[str, str] = {}
        self.blobs: dict[str, int] = {}  # sizes by real name
        self.largest = largest
        self._spool = spool
        self._send = send
        self._prefix = secrets.token_bytes(PREFIX_BYTES)
        self._begin()

    @property
    def open_blob(self) -> tuple[str, int]:
        """Return the provisional name of the blob that is being written, and its size so far."""
        return self._home, self._size

    def resolve_names(self, text: bytes) -> bytes:
        """Replace the provisional names of completed blobs in `text` with their final names."""
        first, *others = text.split(self._prefix)
        parts = [first]
        for other in others:
            provisional = (self._prefix + other[:NUMBER_BYTES]).hex()
            parts += (bytes.fromhex(self.names.get(provisional, provisional)), other[NUMBER_BYTES:])
        return b"".join(parts)

    def write(self, data: bytes) -> Piece:
        """Append `data` to a blob, and return its location. On an encrypted volume, it must already be encrypted."""
        self._make_space(len(data))
        return self._add(data)

    def write_linked(self, place: str, render: Callable[[str], bytes]) -> tuple[Piece, bytes]:
        """Append metadata that refers to other blob ranges, and return its location and its plaintext.

        `render` produces the bytes, given the provisional name of the blob that will hold them. It is called again if a
        new blob has to be started. On an encrypted volume, `place` is the associated data (AAD).
        """
        text = render(self._home)
        overhead = OVERHEAD if self.encryptor else 0
        if self._make_space(len(text) + overhead):
            text = render(self._home)
        return self._add(self.encryptor.seal(place, text) if self.encryptor else text), text

    def finish(self) -> None:
        """Complete the last blob."""
        self._complete()
        self._spool.await_upload()

    def abandon(self) -> None:
        """Delete all blobs that this writer has written."""
        self._spool.cancel_upload()
        self._spool.remove(self.blobs)
        self._path.unlink(missing_ok=True)
        with suppress(OSError):  # flushing the buffer fails on a full disk
            self._file.close()

    def _make_space(self, size: int) -> bool:
        """Begin another blob if this one has no space for `size` bytes more. Return whether it did."""
        if full := self._size > NONCE and self._size + size > self.largest:
            self._complete()
            self._begin()
        return full

    def _add(self, data: bytes) -> Piece:
        piece = Piece(blob=self._home, offset=self._size, size=len(data), crc=crc32c(data))
        self._append(data)
        return piece

    def _begin(self) -> None:
        if self._send is not None:
            self._spool.make_space(self.largest, partial(self._send, is_encrypted=self.encryptor is not None))
        self._home = (self._prefix + len(self.names).to_bytes(NUMBER_BYTES)).hex()
        self._path = self._spool.folder / f"new-{self._home}"
        self._file = self._path.open("xb")
        self._digest = sha256()
        self._size = 0
        self._append(os.urandom(NONCE))

    def _append(self, data: bytes) -> None:
        self._file.write(data)
        self._digest.update(data)
        self._size += len(data)

    def _complete(self) -> None:
        self._file.close()
        name = self._digest.hexdigest()
        self.names[self._home] = name
        self.blobs[name] = self._size
        self._spool.add(name, self._path)
