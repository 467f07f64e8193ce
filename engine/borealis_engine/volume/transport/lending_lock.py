"""A storage node's lock, which lets the native library handle appends whenever no Python thread holds it.

`acquire` suspends the C library, and applies its progress to the node's state (`Lender.take_back`). `release` lets the
library resume if `Lender.lend` allows that. So Python never sees a state that lacks the library's appends, and the
library never works from a state that Python has since changed.
"""

import ctypes
import threading
from types import TracebackType
from typing import Protocol

from borealis_engine.volume.core.effects import Conn
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.transport.wire import Wire


class Lender(Protocol):
    """Moves node state to and from the native library. Its methods are called under the lock and must not raise."""

    def lend(self, terms: layout.NodeTerms) -> bool:
        """Fill in the conditions under which the native library may accept appends. Return False if it may not run."""

    def publish(self) -> None:
        """Pass the storage node's current log state to the C fast path, which streams the log to readers."""

    def take_back(self, progress: layout.NodeProgress) -> None:
        """Update the node's state with the appends that the C library has handled.

        If an append is still being written, `LendingLock.serve` reports its completion later.
        """


class LendingLock:
    """A lock that suspends the native append path while it is held. It works with `with` and threading.Condition."""

    def __init__(self, library: ctypes.CDLL, lender: Lender, bounds: tuple[float, ...]) -> None:
        """Create a lock that shares a storage node's state with the C `library`, through `lender`.

        `bounds` are the bucket boundaries, in seconds, of the histogram in which the library counts sync durations.
        """
        self._library = library
        self._lender = lender
        self._lock = threading.Lock()
        self._node = library.node_new((ctypes.c_double * len(bounds))(*bounds), len(bounds))
        self._terms = layout.NodeTerms()
        self._progress = layout.NodeProgress()
        self._terms_at = ctypes.byref(self._terms)
        self._progress_at = ctypes.byref(self._progress)

    def __del__(self) -> None:
        if node := getattr(self, "_node", None):
            self._library.node_free(node)

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        """Acquire the lock, suspend the native append path, and apply its progress to the node."""
        if not self._lock.acquire(blocking, timeout):
            return False
        if self._library.node_take_back(self._node, self._progress_at):
            self._lender.take_back(self._progress)
        return True

    def release(self) -> None:
        """Release the lock, and resume the native append path if the node's state allows it."""
        self._lender.publish()
        self._library.node_lend(self._node, self._terms_at if self._lender.lend(self._terms) else None)
        self._lock.release()

    def locked(self) -> bool:
        """Return whether a thread has the lock. threading.Condition asks for it."""
        return self._lock.locked()

    def __enter__(self) -> bool:
        return self.acquire()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.release()

    @property
    def syncing_since(self) -> float:
        """The monotonic time at which the native library's current disk write began; 0 if there is none."""
        since: float = self._library.node_syncing_since(self._node)
        return since

    def serve(self, wire: Wire, conn: Conn, *, aligned: bool, wait_ms: int) -> tuple[int, int]:
        """Let the C fast path handle a connection's messages until one needs Python.

        `aligned` means that the next received byte starts a frame. `wait_ms` limits the wait for sending an
        acknowledgement. Return the reason for stopping, a `layout.NODE_*` or `WIRE_*` code, and errno.
        """
        error = ctypes.c_int()
        code = self._library.node_serve(self._node, wire.pointer, conn, int(aligned), wait_ms, ctypes.byref(error))
        return code, error.value
