"""Answers the kubelet's probes directly on the socket, bypassing aiohttp.

Every second brings a probe on a new connection. Setting up aiohttp for each would be much of an idle pod's work.

Invariant: no bytes are consumed from a connection that is not answered here, so aiohttp receives all other requests
intact.
"""

import re
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

type Probes = Mapping[str, Callable[[], bool]]  # by path

LONGEST: Final = 1024  # bytes of a probe's request
_REQUEST: Final = re.compile(rb"GET (/[a-z]+) HTTP/1\.1\r\n((?:[\w-]+: [ -~]*\r\n)+)\r\n")
_HEADERS: Final = b"Content-Type: text/plain; charset=utf-8\r\nContent-Length: 3\r\nConnection: close\r\n\r\n"
_PASSED: Final = b"HTTP/1.1 200 OK\r\n" + _HEADERS + b"ok\n"
_FAILED: Final = b"HTTP/1.1 503 Service Unavailable\r\n" + _HEADERS + b"no\n"


def answer_probe(sock: socket.socket, probes: Probes) -> bool | None:
    """Answer a probe on a non-blocking socket, if it has arrived completely and has `Connection: close`.

    Return whether it was answered, or None if no bytes have arrived yet. The caller closes the socket.
    """
    request = _peek(sock)
    if request is None:
        return None
    found = _REQUEST.fullmatch(request)
    if found is None or b"connection: close" not in found[2].lower().splitlines():
        return False
    if (passes := probes.get(found[1].decode())) is None:
        return False
    answer = _PASSED if passes() else _FAILED
    with suppress(ConnectionError):  # a client may hang up before the answer
        sock.recv(LONGEST)  # closing a socket with unread bytes would reset the connection
        sock.send(answer)  # the buffer of a new connection takes all of it
    return True


def _peek(sock: socket.socket) -> bytes | None:
    """Peek at the received bytes. Return None if none have arrived yet, and b"" if the connection is closed."""
    try:
        return sock.recv(LONGEST, socket.MSG_PEEK)
    except BlockingIOError:
        return None
    except ConnectionError:
        return b""
