"""The threads on which the native library fetches pages, and the storage nodes that it asks.

Invariant: native code reads a blob only from the storage node that Python would try first. After a failure, Python
reads that blob for a while, because only Python retries, falls back to other nodes and reports errors.
"""

import ctypes
import logging
import socket
import time
from collections import deque
from collections.abc import Callable
from typing import Final

from borealis_engine.instance.cache.fetching.page_sources import ImagePages
from borealis_engine.volume.client.hedging import SILENCE_S
from borealis_engine.volume.client.images import BlobHost
from borealis_engine.volume.fastpath import page_layout as layout
from borealis_engine.volume.transport.dial import ANSWER_S, dial_blocking
from borealis_engine.volume.transport.errors import NetError
from borealis_engine.volume.transport.wire import Wire, identity

log = logging.getLogger(__name__)
CHOICE_S: Final = 10.0  # seconds after which a blob's storage node is chosen again
CHOICES: Final = 200  # with more blobs than this, a choice lasts longer, so that few reads need Python
LONGEST_CHOICE_S: Final = 300.0
RETIRED_S: Final = 600.0  # seconds; a thread may still report the failure of a source that was retired
PAUSE_S: Final = {layout.PAGES_REFUSED: 5.0, layout.PAGES_CLOSED: 0.5}  # seconds for which Python reads a blob alone


class BlobSources:
    """Tracks from which storage node the native library reads each blob. Other threads may only call `find_host`."""

    def __init__(self, add: Callable[[layout.BlobSource], object]) -> None:
        """Create an empty mapping from blobs to the storage nodes from which native code reads them.

        `add` is called with each new entry, to register it with the native page fetcher.
        """
        self._add = add
        self._sources: dict[str, layout.BlobSource] = {}  # layers point to them
        self._retired = deque[tuple[float, object]]()  # those of earlier images, and until when each lot is kept
        self._paused: dict[str, float] = {}  # until when, by the monotonic clock
        self._nodes: dict[object, int] = {}  # by volume and member id; a new address ends the old connections anyway
        self._hosts: dict[int, BlobHost] = {}

    def find_host(self, node: int) -> BlobHost:
        """Return the storage node with the native library's index `node`."""
        return self._hosts[node]

    def choose(self, blob: str, image: ImagePages) -> None:
        """Choose the storage node to read a blob from, unless an earlier choice is still valid."""
        decryptor = image.tree.nodes.decryptor
        locate = image.image.locate
        assert locate is not None
        if (source := self._sources.get(blob)) is None:
            source = layout.BlobSource(encrypted=decryptor is not None)
            source.name[:] = blob.encode()
            source.key[:] = decryptor.find_key(blob) if decryptor else bytes(32)
            source.digest[:] = bytes.fromhex(blob)
            self._sources[blob] = source
            self._add(source)
        now = time.monotonic()
        if now > max(source.until, self._paused.get(blob, 0)) and (host := locate(blob)) is not None:
            key = host.connections, host.member.id
            if (node := self._nodes.setdefault(key, len(self._nodes))) < layout.PAGE_NODES:
                self._hosts[node] = host
                endpoint = host.connections.endpoint
                source.sender = identity(endpoint.identity)
                source.recipient = identity(host.member.id)
                source.generation = endpoint.generation()
                source.node = node
                source.until = now + min(CHOICE_S * max(1, len(self._sources) / CHOICES), LONGEST_CHOICE_S)

    def retire(self) -> None:
        """Forget the storage node chosen for each blob, after the native page fetcher's index was cleared.

        The entries' memory is freed only after a delay, because native threads may still be reading it.
        """
        now = time.monotonic()
        self._retired.append((now + RETIRED_S, self._sources))
        self._sources = {}
        self._paused = {}
        while self._retired[0][0] < now:
            self._retired.popleft()

    def note_failure(self, code: int, blob: str, node: int) -> None:
        """Stop asking a node for a blob, or for all blobs if it is silent or unreachable."""
        if code in PAUSE_S:
            self._paused[blob] = time.monotonic() + PAUSE_S[code]
            if blob in self._sources:
                self._sources[blob].until = 0
            return
        self._hosts[node].connections.note_failure(self._hosts[node].member)
        for source in self._sources.values():
            source.until = 0 if source.node == node else source.until


class FetchWorker:
    """The scratch memory and storage node connections for native fetches. One thread uses it at a time."""

    def __init__(self, library: ctypes.CDLL, sources: BlobSources, report: Callable[[int, str, int], object]) -> None:
        """Create the state for one thread's native page fetches.

        After a failed read, `report` is called on that thread with the error code, the blob and the node's index.
        """
        self._library = library
        self._sources = sources
        self._report = report
        self._wires: dict[int, tuple[socket.socket, Wire]] = {}
        self.state = layout.PageWorker(scratch=library.pages_scratch_new(ANSWER_S))
        if not self.state.scratch:
            raise MemoryError("no memory for fetching pages")

    def __del__(self) -> None:
        self.disconnect()
        if self.state.scratch:
            self._library.pages_scratch_free(self.state.scratch)

    @property
    def is_connected(self) -> bool:
        """Return whether this fetch worker has an open connection to any storage node."""
        return bool(self._wires)

    def recover(self, code: int) -> bool:
        """Handle a failed page fetch of the C library: open a missing connection, or close broken ones. This blocks.

        `code` is the fetch's result. Return True if a connection was opened, so that a retry may succeed.
        """
        node = self.state.node
        if code == layout.PAGES_NO_WIRE and self._connect(node):
            return True
        if code in (layout.PAGES_CLOSED, layout.PAGES_SILENT):
            self._close(node)
        for other in [each for each in self._wires if self.state.unread >> each & 1]:
            self._close(other)
        self.state.unread = 0
        if code in (layout.PAGES_NO_WIRE, layout.PAGES_REFUSED, layout.PAGES_CLOSED, layout.PAGES_SILENT):
            self._report(code, bytes(layout.BlobSource.from_address(self.state.source).name).decode(), node)
        return False

    def disconnect(self) -> None:
        """Close all connections. They are opened again on demand."""
        for node in list(self._wires):
            self._close(node)

    def _connect(self, node: int) -> bool:
        host = self._sources.find_host(node)
        try:
            _, wire = self._wires[node] = dial_blocking(host.connections.endpoint, host.member, silence=SILENCE_S)
        except NetError as error:
            log.debug("could not connect to a storage node to read pages: %s", error, extra={"peer": host.member.name})
            return False
        self.state.wires[node] = wire.pointer
        return True

    def _close(self, node: int) -> None:
        connection, wire = self._wires.pop(node)
        self.state.wires[node] = None
        wire.finish()
        connection.close()
