"""Uploads blobs of spilled pages to storage nodes, and replaces copies that were lost.

Invariant: a surplus copy is deleted only while the blob has the required number of copies on other nodes that are
reachable and are not being drained or replaced.
"""

import asyncio
import random
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from borealis_engine.contract.volume import Member
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.errors import BlobUnavailable, SpillRefused
from borealis_engine.volume.client.hedging import Hearing, ask_in_turn
from borealis_engine.volume.client.spilling.copy_index import CopyIndex, CopyRole
from borealis_engine.volume.client.spilling.reading import SpillReader
from borealis_engine.volume.client.spilling.requests import (
    NodeOutdated,
    converse_about_spill,
    is_refusal,
    protect_spill,
    put_spill,
)
from borealis_engine.volume.core.messages import BeginSpill, Reason
from borealis_engine.volume.core.spill import count_copies, order_hosts
from borealis_engine.volume.transport.errors import NetError, RequestRefused

PATIENCE_S: Final = 10.0  # for which unreachable nodes are offered a first copy
PAUSE_S: Final = 0.1  # between two rounds, at first
SLOW_S: Final = 2.0  # an upload that takes longer, and SLOW times as long as usual, begins on the next node too
SLOW: Final = 4
CHECK_S: Final = 1.0  # between two checks for blobs that lack a copy
LONGEST_S: Final = 30.0  # between two attempts to copy a blob, while they fail


class Copier:
    """Maintains the required number of copies of one instance's spilled blobs."""

    def __init__(self, index: CopyIndex, connections: Connections, reader: SpillReader, *, zone: str) -> None:
        self.uploading = Counter[str]()  # uploads in progress, by the blob's name
        self._index = index
        self._connections = connections
        self._reader = reader
        self._zone = zone
        self._usual_s = 0.0  # moving average of the duration of an upload

    async def store(self, blob: str, data: bytes, *, for_replay: bool) -> None:
        """Upload a blob of spilled pages to one storage node, and to a second if one accepts it immediately.

        `for_replay` tells the node that log replay is waiting, rather than a statement that could fail instead. Raise
        SpillRefused if the nodes refuse the first copy, or BlobUnavailable if none is reachable.
        """
        with self._note_upload(blob):
            if not self._index.list_dependable(blob):
                await self._store_first(blob, data, for_replay=for_replay)
            if self._lacks_copy(blob) and not await self._add_copy(blob, data, {}):
                self._index.review(blob)

    async def keep_copies(self) -> None:
        """Keep re-replicating spilled blobs that have too few copies, and deleting surplus copies, until cancelled."""
        backoff = Backoff(CHECK_S, LONGEST_S, factor=2)
        while True:
            await backoff.wait()
            failures = 0
            blobs = list(self._index.unchecked)
            random.shuffle(blobs)  # so that those which keep failing hold up no others
            for blob in blobs:
                if blob in self._index.unchecked and blob not in self.uploading:
                    failures += not await self._check(blob)
                    await asyncio.sleep(0)
                if failures > len(self._connections.config.storage_nodes):
                    break
            if not failures:
                backoff.reset()

    async def _check(self, blob: str) -> bool:
        """Add or release copies of a blob until their number is right. Return False if that has failed."""
        self._index.unchecked.discard(blob)
        data: bytes | None = None
        while self._lacks_copy(blob):
            if all(role is CopyRole.DAMAGED for role in self._index.list_copies(blob).values()):
                return True  # released or lost: no attempt would help
            data = data or await self._reader.read_blob(blob)
            with self._note_upload(blob):
                if data is None or not await self._add_copy(blob, data, {}):
                    self._index.review(blob)
                    return False
        kept = self._index.list_dependable(blob)[: count_copies(self._connections.config)]
        for id in self._index.list_copies(blob).keys() - set(kept):
            self._index.release_copy(blob, id)
        return True

    def _lacks_copy(self, blob: str) -> bool:
        return len(self._index.list_dependable(blob)) < count_copies(self._connections.config)

    async def _store_first(self, blob: str, data: bytes, *, for_replay: bool) -> None:
        backoff = Backoff(PAUSE_S)
        until = time.monotonic() + PATIENCE_S
        while True:
            config = self._connections.config
            errors: dict[str, NetError] = {}
            if await self._add_copy(blob, data, errors, for_replay=for_replay):
                return
            reasons = "; ".join(f"{name}: {error}" for name, error in errors.items())
            if config is self._connections.config and any(map(_is_declined, errors.values())):
                raise SpillRefused(f"no storage node takes spilled pages: {reasons}")
            if time.monotonic() > until:
                raise BlobUnavailable(f"no storage node is reachable for spilled pages: {reasons}")
            await backoff.wait()

    async def _add_copy(self, blob: str, data: bytes, errors: dict[str, NetError], *, for_replay: bool = False) -> bool:
        """Try the nodes that lack a blob until one stores it. Failures are recorded in `errors`, by node name.

        `for_replay` tells the node that log replay is waiting, rather than a statement that could fail instead.
        """
        index = self._index
        spare = bool(index.list_dependable(blob))
        request = BeginSpill(lease=index.lease, blob=blob, size=len(data), spare=spare, for_replay=for_replay)

        async def upload(member: Member, hearing: Hearing) -> bool:
            async with converse_about_spill(self._connections, member) as conversation:
                await protect_spill(conversation, index.protection)
                await put_spill(conversation, request, data)
            self._usual_s += (hearing.silent_s - self._usual_s) / 4
            index.add_copy(blob, member.id, CopyRole.SPARE if spare else CopyRole.NEEDED)
            return True

        def failed(member: Member, error: NetError) -> None:
            errors[member.name] = error
            if not isinstance(error, RequestRefused | NodeOutdated):
                self._connections.note_failure(member)

        slow_s = max(SLOW_S, SLOW * self._usual_s)
        nodes = self._list_targets(blob, spare=spare)
        return bool(await ask_in_turn(nodes, upload, failed, briefly=spare, silence_s=slow_s))

    def _list_targets(self, blob: str, *, spare: bool) -> list[Member]:
        """Return the storage nodes on which to try storing a copy of a blob, in order of preference.

        Nodes that failed recently come last. They are omitted if `spare` is set, which means that the new copy is only
        a redundant one.
        """
        sound = {id for id, role in self._index.list_copies(blob).items() if role is not CopyRole.DAMAGED}
        nodes = [node for node in order_hosts(blob, self._connections.config, zone=self._zone) if node.id not in sound]
        failing = [node for node in nodes if self._connections.failed_lately(node)]
        working = [node for node in nodes if node not in failing]
        return working if spare else working + failing

    @contextmanager
    def _note_upload(self, blob: str) -> Iterator[None]:
        self.uploading[blob] += 1
        try:
            yield
        finally:
            self.uploading[blob] -= 1
            if not self.uploading[blob]:
                del self.uploading[blob]


def _is_declined(error: NetError) -> bool:
    """Return whether `error` means that a reachable node declined a spilled blob: it is full or too old."""
    return isinstance(error, NodeOutdated) or is_refusal(error, Reason.FULL)
