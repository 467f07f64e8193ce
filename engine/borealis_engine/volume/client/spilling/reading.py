"""Reads an instance's spilled pages back from the storage nodes that hold them.

Invariant: returned data has the requested checksum. A blob counts as lost only when each node that had a
copy has answered without it, has left the volume, or has been unreachable for minutes.
"""

import asyncio
import hashlib
import logging
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.volume import Member
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client.batching import Batches
from borealis_engine.volume.client.connections import KEPT, Connections
from borealis_engine.volume.client.errors import BlobAbsent, BlobUnavailable, SpillUnreachable
from borealis_engine.volume.client.hedging import Hearing, ask_in_turn
from borealis_engine.volume.client.spilling.copy_index import CopyIndex, CopyRole
from borealis_engine.volume.client.spilling.requests import NodeOutdated, converse_about_spill, get_spill, is_refusal
from borealis_engine.volume.core.messages import GetSpill, Reason
from borealis_engine.volume.proto.frames import PIECE
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.transport.errors import NetError, RequestRefused

log = logging.getLogger(__name__)

PATIENCE_S: Final = 10.0  # for which unreachable nodes are asked before a blob counts as unavailable
PAUSE_S: Final = 0.1  # between two rounds, at first


class CopyDamaged(NetError):
    """A storage node returned data that does not match its checksum."""


class SpillReader:
    """Reads one instance's spilled blobs, and marks lost or damaged copies in its `CopyIndex`."""

    def __init__(self, index: CopyIndex, connections: Connections, *, zone: str) -> None:
        self._index = index
        self._connections = connections
        self._zone = zone
        self._batches = Batches(self._read_batch)
        self._slots = asyncio.Semaphore(KEPT)

    async def read(self, piece: Piece) -> bytes:
        """Return the verified bytes of a piece. Raise BlobUnavailable, or BlobAbsent if no node has them."""

        async def ask(member: Member, hearing: Hearing) -> bytes:
            data = await self._get(member, hearing, piece.blob, piece.offset, piece.size)
            if crc32c(data) != piece.crc:
                raise CopyDamaged("its copy is damaged")
            return data

        if piece.offset + piece.size > self._index.sizes.get(piece.blob, 0):
            raise BlobAbsent(f"private blob {piece.blob} was released, or has no {piece.size} bytes at {piece.offset}")
        if (data := await self._batches.read(piece)) is not None:
            return data
        return await self._ask(piece.blob, ask)

    async def read_blob(self, blob: str) -> bytes | None:
        """Return a whole blob after verifying its digest, or None if no node serves it on the first attempt."""
        size = self._index.sizes[blob]

        async def ask(member: Member, hearing: Hearing) -> bytes:
            data = await self._get(member, hearing, blob, 0, size)
            if await name_blob(data) != blob:
                raise CopyDamaged("its copy is damaged")
            return data

        return await self._ask_round(blob, ask, {})

    async def aclose(self) -> None:
        """Cancel the requests in progress."""
        await self._batches.aclose()

    async def _read_batch(self, pieces: Sequence[Piece]) -> Mapping[Piece, bytes]:
        """Read several pieces of one blob with one request. Return those with valid checksums."""
        ranges = tuple((piece.offset, piece.size) for piece in pieces)
        request = GetSpill(lease=self._index.lease, blob=pieces[0].blob, ranges=ranges)

        async def ask(member: Member, _: Hearing) -> Mapping[Piece, bytes]:
            async with converse_about_spill(self._connections, member) as conversation:
                parts = await get_spill(conversation, request)
            return {piece: data for piece, data in zip(pieces, parts, strict=True) if crc32c(data) == piece.crc}

        return await self._ask_round(request.blob, ask, {}) or {}

    async def _get(self, member: Member, hearing: Hearing, blob: str, offset: int, size: int) -> bytes:
        parts = list[bytes]()
        end = offset + size
        async with converse_about_spill(self._connections, member) as conversation:
            for start in range(offset, end, PIECE):
                ranges = ((start, min(PIECE, end - start)),)
                parts += await get_spill(conversation, GetSpill(lease=self._index.lease, blob=blob, ranges=ranges))
                hearing.note()
        return b"".join(parts)

    async def _ask[T](self, blob: str, ask: Callable[[Member, Hearing], Awaitable[T]]) -> T:
        """Call `ask` for the storage nodes that have a copy of `blob`, and return the first valid response.

        Retry for PATIENCE_S seconds while an unresponsive node may have the blob.
        """
        backoff = Backoff(PAUSE_S)
        until = 0.0
        while True:
            errors: dict[str, NetError] = {}
            if (answer := await self._ask_round(blob, ask, errors)) is not None:
                return answer
            reasons = "; ".join(f"{name}: {error}" for name, error in errors.items()) or "no storage node has a copy"
            sound = [node for node in self._list_sources(blob) if not isinstance(errors.get(node.name), CopyDamaged)]
            if not sound:
                raise BlobAbsent(f"private blob {blob} is lost: {reasons}")
            if all(self._index.hosts[node.id].is_away for node in sound):  # a restart is better than a longer wait
                raise SpillUnreachable(f"private blob {blob} is unreachable: {reasons}")
            until = until or time.monotonic() + PATIENCE_S
            if time.monotonic() > until:
                raise BlobUnavailable(f"no storage node gives private blob {blob}: {reasons}")
            await backoff.wait()

    async def _ask_round[T](
        self, blob: str, ask: Callable[[Member, Hearing], Awaitable[T]], errors: dict[str, NetError]
    ) -> T | None:
        """Request a blob once from each node that has a copy. Failures are recorded in `errors`, by node name."""

        def failed(member: Member, error: NetError) -> None:
            errors[member.name] = error
            if isinstance(error, CopyDamaged):
                log.warning(
                    "blob %s of spilled pages is damaged on a storage node", blob[:12], extra={"peer": member.name}
                )
                self._index.distrust_copy(blob, member.id)
            elif isinstance(error, NodeOutdated) or is_refusal(error, Reason.UNKNOWN):
                self._index.lose_copy(blob, member.id)
            elif not isinstance(error, RequestRefused):
                self._connections.note_failure(member)

        async with self._slots:
            return await ask_in_turn(self._list_sources(blob), ask, failed)

    def _list_sources(self, blob: str) -> list[Member]:
        """Return the storage nodes that have a copy of `blob`, in the order in which to try them.

        Undamaged copies come first, then nodes without a recent failure, then nodes in this instance's zone.
        """
        copies = self._index.list_copies(blob)

        def rank(member: Member) -> tuple[bool, ...]:
            role = copies[member.id]
            is_far = member.zone != self._zone
            return role is CopyRole.DAMAGED, self._connections.failed_lately(member), is_far, role is CopyRole.SPARE

        return sorted((node for node in self._connections.config.storage_nodes if node.id in copies), key=rank)


async def name_blob(data: bytes) -> str:
    """Return the SHA-256 of a blob.

    The hash is computed in a thread, because blocking the event loop could delay the renewal of the writer's lease.
    """
    return await asyncio.to_thread(lambda: hashlib.sha256(data).hexdigest())
