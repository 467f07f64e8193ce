"""Answers the kubelet's probes from a program's first moment until its own probe server listens.

Imports under a small CPU limit, the scan of a journal or the deletion of an old data directory can take longer than the
liveness probe waits, and each restart would begin that work again.

Invariant: a starting program is live for as long as it advances, and is never ready.
"""

import os
import socket
import threading
import time
from contextlib import suppress
from typing import Final

from borealis_engine.contract.names import ENV_POD_IP, PROBE_PORT

STALL_S: Final = 60.0  # a start that has not advanced for this long hangs
WORK_S: Final = 0.002  # CPU time that counts as an advance. Even a program that mostly waits for its disk uses more
REQUEST_S: Final = 0.5  # for a client to send its request


class EarlyProbes:
    """A thread that serves the probe port. It uses only modules that are quick to import."""

    def __init__(self) -> None:
        self._running: tuple[socket.socket, threading.Thread] | None = None
        self._worked_s = 0.0  # the CPU time of all other threads at `_advanced_at`
        self._advanced_at = 0.0

    def start(self) -> None:
        """Listen on the pod's address. Do nothing if that is missing or unusable, which the program reports itself."""
        if not (host := os.environ.get(ENV_POD_IP)):
            return
        with suppress(OSError):
            listener = socket.create_server(
                (host, PROBE_PORT), family=socket.AF_INET6 if ":" in host else socket.AF_INET
            )
            thread = threading.Thread(target=self._serve, args=(listener,), name="early probes", daemon=True)
            self._running = listener, thread
            thread.start()

    def stop(self) -> None:
        """Free the probe port, if this object holds it."""
        if self._running is None:
            return
        listener, thread = self._running
        self._running = None
        with listener:
            listener.shutdown(socket.SHUT_RDWR)  # interrupts accept(2)
            thread.join()

    def _serve(self, listener: socket.socket) -> None:
        while self._running is not None:
            with suppress(OSError), listener.accept()[0] as client:  # the kubelet repeats a probe that has failed
                client.settimeout(REQUEST_S)
                passes = client.recv(4096).startswith(b"GET /healthz ") and self._is_advancing()
                status = b"200 OK" if passes else b"503 Service Unavailable"
                client.sendall(b"HTTP/1.0 " + status + b"\r\n\r\nstarting\n")

    def _is_advancing(self) -> bool:
        worked_s = time.process_time() - time.thread_time()
        if worked_s - self._worked_s >= WORK_S:
            self._worked_s = worked_s
            self._advanced_at = time.monotonic()
        return time.monotonic() - self._advanced_at < STALL_S


EARLY_PROBES: Final = EarlyProbes()  # a process has one probe port
