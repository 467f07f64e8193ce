"""Where a data directory keeps the changed pages that its disk does not hold."""

from typing import Protocol

from borealis_engine.proto.manifest import Piece


class SpillStore(Protocol):
    """The private blobs of one data directory. They are encrypted already, and no page image names them."""

    @property
    def limit(self) -> int:
        """The bytes of blobs beyond which statements that enlarge files fail. `put` does not enforce it."""

    async def put(self, blob: bytes) -> str:
        """Store a blob, and return its name, which is its SHA-256.

        Raise SpillRefused if the storage nodes have no space for it, and BlobUnavailable if they are unreachable.
        """

    async def read(self, piece: Piece) -> bytes:
        """Return the verified bytes of a piece. Raise BlobUnavailable, or BlobAbsent if the blob is lost."""

    def release(self, name: str) -> None:
        """Let the storage nodes delete a blob. This does not wait for them."""
