"""Accepts connections on a port, and limits the resources of unauthenticated ones, which any pod can open.

Invariants:
- At most UNAUTHENTICATED connections have shown no certificate, PER_ADDRESS of them from one address.
- None of them stays longer than the limiter's timeout, however slowly it sends.
- A new connection is always accepted. At the limit, the address with the most unauthenticated ones loses its oldest.
- No connection takes one of the process's last file descriptors, which a storage node needs for its disk.
"""

import asyncio
import logging
import os
import resource
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from enum import StrEnum
from typing import Final

from borealis_engine.service.connection_rate import ConnectionRate

log = logging.getLogger(__name__)

UNAUTHENTICATED: Final = 64
PER_ADDRESS: Final = 32  # in local mode all connections come from one address
PEERS: Final = 256  # authenticated connections, at most
HANDSHAKE_S: Final = 5.0  # for a whole handshake
RESERVED: Final = 64  # descriptors that no connection takes, or a quarter of a small limit
BACKLOG: Final = 64  # connections not accepted yet
PAUSE_S: Final = 0.02  # between two attempts to accept, while few descriptors are left
LOG_S: Final = 10.0  # between two lines of log about one reason, so that clients cannot flood the log


class Drop(StrEnum):
    """Why a connection was dropped."""

    LATE = "late"  # no certificate, or no whole request, in time
    CROWDED = "crowded"  # evicted for a new connection, or too many peers are connected
    DESCRIPTORS = "descriptors"  # the process has few left
    REJECTED = "rejected"  # the handshake failed, the certificate has no permitted role, or the data is not HTTP
    FAILED = "failed"  # an unexpected error, or no thread or memory for the connection


class AcceptedSocket:
    """A connection that the accept limiter tracks, with its authentication deadline."""

    def __init__(self, sock: socket.socket, address: str, late_at: float) -> None:
        self.address = address
        self.late_at = late_at  # when it is dropped unless it has shown a certificate, by the event loop's clock
        self._sock = sock

    def shut_down(self) -> None:
        """End the connection and wake its reader. The limiter's lock keeps the socket from being closed meanwhile."""
        with suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)


def raise_descriptor_limit() -> None:
    """Raise this process's soft limit on open files (RLIMIT_NOFILE) to the hard limit.

    A storage node needs a file descriptor for each 64 MiB of log, and the operator needs one for each pod.
    """
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):  # where that is not allowed, the limiter still keeps a reserve free
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


class AcceptLimiter:
    """Accepts connections on a port, and limits the number and lifetime of those that have not authenticated.

    `listen` and `close` must be called on the event loop. Any thread may call the other methods.
    """

    def __init__(
        self,
        serve: Callable[[socket.socket, AcceptedSocket], None],
        *,
        patience_s: float = HANDSHAKE_S,
        dropped: Callable[[Drop], None],
    ) -> None:
        """Create a listener that passes each connection to `serve`. Clients have `patience_s` seconds to authenticate.

        `serve` takes ownership of each socket, and must call the limiter's `forget` before closing it. If `serve`
        raises, the limiter closes the socket. `dropped` is called with the reason whenever a connection is dropped.
        """
        self._serve = serve
        self._patience_s = patience_s
        self._dropped = dropped
        self._lock = threading.Lock()
        self._unauthenticated: dict[AcceptedSocket, None] = {}  # oldest first
        self._peers: set[AcceptedSocket] = set()
        self._listeners: list[socket.socket] = []
        self._logged: dict[Drop, float] = {}
        self._rate = ConnectionRate()
        self._timer: asyncio.TimerHandle | None = None  # one for all: a timer for each would wake the process as often

    def listen(self, host: str, port: int) -> None:
        """Begin to accept connections. Raise OSError if the address cannot be bound."""
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        listener = socket.create_server((host, port), family=family, backlog=BACKLOG)
        listener.setblocking(False)
        self._listeners.append(listener)
        asyncio.get_running_loop().add_reader(listener, self._accept, listener)

    def close(self) -> None:
        """Accept no more connections."""
        while self._listeners:
            listener = self._listeners.pop()
            asyncio.get_running_loop().remove_reader(listener)
            listener.close()

    def admit(self, accepted: AcceptedSocket) -> bool:
        """Mark a connection as authenticated, which exempts it from the authentication deadline.

        Return False if it was already dropped, or if the maximum number of authenticated connections is reached.
        """
        with self._lock:
            if accepted not in self._unauthenticated:
                return False
            del self._unauthenticated[accepted]
            if fits := len(self._peers) < PEERS:
                self._peers.add(accepted)
        if not fits:
            self.count_drop(Drop.CROWDED, f"{PEERS} peers are connected")
        return fits

    def forget(self, accepted: AcceptedSocket) -> bool:
        """Stop tracking a connection that is about to be closed.

        Return True if its client never authenticated, and the limiter has not already counted it as dropped.
        """
        with self._lock:
            self._peers.discard(accepted)
            uncounted = accepted in self._unauthenticated
            self._unauthenticated.pop(accepted, None)
        return uncounted

    def count_drop(self, reason: Drop, what: str) -> None:
        """Count a dropped connection, and log it unless the same reason was logged within LOG_S."""
        self._dropped(reason)
        self._rate.count_dropped()
        self._log(reason, f"a connection was dropped ({reason.value}): {what}")

    def _log(self, reason: Drop, message: str) -> None:
        now = time.monotonic()
        if now - self._logged.get(reason, -LOG_S) >= LOG_S:
            self._logged[reason] = now
            log.warning("%s", message)

    # --- in the event loop ---------------------------------------------------------------------------------------

    def _accept(self, listener: socket.socket) -> None:
        if scarce(listener.fileno()):  # new connections wait in the backlog meanwhile
            if not self._drop(self._oldest(), Drop.DESCRIPTORS):
                self._log(Drop.DESCRIPTORS, "too few file descriptors are left, delaying new connections")
            self._pause(listener)
            return
        try:
            sock, address = listener.accept()
        except BlockingIOError:
            return  # the client has left already
        except OSError as error:  # the system has no descriptor or memory left
            self._log(Drop.DESCRIPTORS, f"could not accept a connection: {error}")
            self._pause(listener)
            return
        self._rate.count_accepted(listener.getsockname()[1])
        self._drop(self._choose_evicted(str(address[0])), Drop.CROWDED)
        accepted = AcceptedSocket(sock, str(address[0]), asyncio.get_running_loop().time() + self._patience_s)
        with self._lock:
            self._unauthenticated[accepted] = None
        if self._timer is None:
            self._drop_late()
        self.serve(sock, accepted)

    def serve(self, sock: socket.socket, accepted: AcceptedSocket) -> None:
        """Pass a socket to the function that serves it, and drop it if that raises."""
        try:
            self._serve(sock, accepted)
        except Exception as error:  # noqa: BLE001 - no memory, no thread, or the client has left: keep listening
            self.forget(accepted)
            sock.close()
            self.count_drop(Drop.FAILED, f"{type(error).__name__}: {error}")

    def _drop_late(self) -> None:
        """Drop the connections whose authentication deadline has passed, and set a timer for the next deadline."""
        loop = asyncio.get_running_loop()
        while (oldest := self._oldest()) is not None and oldest.late_at <= loop.time():
            self._drop(oldest, Drop.LATE)
        self._timer = None if oldest is None else loop.call_at(oldest.late_at, self._drop_late)

    def _pause(self, listener: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        loop.remove_reader(listener)
        loop.call_later(PAUSE_S, self._resume, listener)

    def _resume(self, listener: socket.socket) -> None:
        if listener in self._listeners:
            asyncio.get_running_loop().add_reader(listener, self._accept, listener)

    def _choose_evicted(self, address: str) -> AcceptedSocket | None:
        """Return the connection to drop for a new one from `address`, or None while no limit is reached."""
        with self._lock:
            if len(self._unauthenticated) < min(PER_ADDRESS, UNAUTHENTICATED):
                return None
            there = Counter(accepted.address for accepted in self._unauthenticated)
            if there[address] < PER_ADDRESS:
                if len(self._unauthenticated) < UNAUTHENTICATED:
                    return None
                address = max(there, key=lambda each: there[each])
            return next(accepted for accepted in self._unauthenticated if accepted.address == address)

    def _oldest(self) -> AcceptedSocket | None:
        with self._lock:
            return next(iter(self._unauthenticated), None)

    def _drop(self, accepted: AcceptedSocket | None, reason: Drop) -> bool:
        """Drop a connection if it is still unauthenticated. Return whether it was."""
        with self._lock:
            if accepted is None or accepted not in self._unauthenticated:
                return False
            del self._unauthenticated[accepted]
            accepted.shut_down()
        self.count_drop(reason, f"from {accepted.address}, without a certificate")
        return True


def scarce(descriptor: int) -> bool:
    """Return whether this process is close to its limit on open files.

    `descriptor` may be any open file descriptor. It is duplicated to estimate how many are in use, because dup(2)
    returns the lowest free number.
    """
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        lowest = os.dup(descriptor)
    except OSError:
        return True
    os.close(lowest)
    return limit != resource.RLIM_INFINITY and lowest >= limit - min(RESERVED, limit // 4)
