"""Where a data directory keeps the changed pages that its disk does not hold."""

from collections.abc import Callable
from typing import Final, Protocol

from borealis_engine.contract.volume import SPILL_LIMIT, Epoch
from borealis_engine.volume.client.errors import BlobAbsent, SpillRefused
from borealis_engine.volume.proto.manifest import Piece


class SpillStore(Protocol):
    """Remote storage for one data directory's spilled pages, as already encrypted blobs. See `SpillClient`."""

    @property
    def lease(self) -> str:
        """The identifier under which the storage nodes retain this data directory's spilled blobs."""

    @property
    def limit(self) -> int:
        """The quota for spilled data, in bytes. Above it, statements that enlarge files fail; `put` still works."""

    @property
    def is_whole(self) -> bool:
        """Whether no blob is known to be lost, or to have long been unreachable."""

    async def protect(self, epoch: Epoch, image: str = "") -> None:
        """Have the storage nodes keep all blobs, and the page image `image`, for the writer of `epoch`."""

    async def put(self, blob: bytes, *, for_replay: bool = False) -> str:
        """Upload a blob of changed pages, and return its name, which is its SHA-256.

        A nearly full volume accepts the blob only with `for_replay`, which means that log replay needs the disk space.

        Raise SpillRefused if the storage nodes have no space for it, and BlobUnavailable if they are unreachable.
        """

    async def read(self, piece: Piece) -> bytes:
        """Return the verified bytes of a piece. Raise BlobUnavailable, or BlobAbsent if the blob is lost."""

    def release(self, name: str) -> None:
        """Let the storage nodes delete a blob. This does not wait for them."""

    def dump(self) -> str:
        """Return the locations of the blobs, serialized for `load`."""

    def load(self, text: str) -> None:
        """Restore the blob locations that an earlier process saved with `dump` for the same data directory."""

    async def aclose(self) -> None:
        """Let the storage nodes delete all blobs."""


type OpenSpill = Callable[[str | None], SpillStore]  # gets the lease to continue, or None for a new one
_NO_VOLUME: Final = "this server has no volume that could take its pages"


class NoSpill:
    """The `SpillStore` of a server without storage nodes, such as one that verifies a backup."""

    limit = SPILL_LIMIT
    is_whole = True

    def __init__(self, lease: str | None = None) -> None:
        self.lease = lease or ""

    async def protect(self, epoch: Epoch, image: str = "") -> None:
        """Do nothing: there is no storage node."""

    async def put(self, blob: bytes, *, for_replay: bool = False) -> str:
        """Raise SpillRefused for any blob."""
        raise SpillRefused(_NO_VOLUME)

    async def read(self, piece: Piece) -> bytes:
        """Raise BlobAbsent for any piece."""
        raise BlobAbsent(_NO_VOLUME)

    def release(self, name: str) -> None:
        """Do nothing: there is no blob."""

    def dump(self) -> str:
        """Return an empty text."""
        return ""

    def load(self, text: str) -> None:
        """Do nothing: there was no blob."""

    async def aclose(self) -> None:
        """Do nothing: there is no blob."""
