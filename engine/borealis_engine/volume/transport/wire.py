"""TLS connections in the native library, whose data passes through Python only when necessary.

Invariant: each C connection object lives as long as the Python `Wire` that wraps it, and does not use the socket's file
descriptor after `Wire.finish`.
"""

import ctypes
import os
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cryptography import x509

from borealis_engine.volume import fastpath
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.proto.bodies import Buffer
from borealis_engine.volume.proto.frames import IDENTITY_SIZE
from borealis_engine.volume.transport.errors import Disconnected, TlsInvalid

CERTIFICATE: Final = 64 * 1024  # bytes of a peer's certificate, at most
CHUNK: Final = 256 * 1024  # bytes returned at a time
FOREVER: Final = -1


@dataclass(frozen=True, slots=True, kw_only=True)
class Contexts:
    """The OpenSSL client and server contexts (SSL_CTX) for one certificate and its key.

    Connections may outlive this object, because SSL_new takes its own reference to the context.
    """

    library: ctypes.CDLL
    client: int
    server: int

    def __del__(self) -> None:
        for context in (self.client, self.server):
            self.library.SSL_CTX_free(ctypes.c_void_p(context))  # of the OpenSSL that the library is linked with


def load_contexts(ca: Path, certificate: Path, key: Path) -> Contexts | None:
    """Load the certificates into native TLS contexts.

    Return None without the library, and raise TlsInvalid if they are unusable.
    """
    library = fastpath.library()
    if library is None:
        return None
    names = [os.fsencode(path) for path in (ca, certificate, key)]
    client, server = (library.wire_context(*names, side) for side in (0, 1))
    contexts = Contexts(library=library, client=client, server=server)
    if not client or not server:
        raise TlsInvalid(f"the certificates in {ca.parent} cannot be used")
    return contexts


class Wire:
    """One native TLS connection. Only one thread at a time may read, but any thread may send."""

    def __init__(self, contexts: Contexts, sock: socket.socket, *, server: bool) -> None:
        self.library = contexts.library
        self._free = contexts.library.wire_free
        context = contexts.server if server else contexts.client
        self.pointer = contexts.library.wire_new(context, sock.fileno(), int(server))
        if not self.pointer:
            raise MemoryError("no memory for a connection")

    def __del__(self) -> None:
        if pointer := getattr(self, "pointer", None):
            self._free(pointer)

    def handshake(self) -> list[str] | None:
        """Perform the TLS handshake, and return the URIs in the peer's certificate. Raise Disconnected on failure.

        Return None if the peer's data has not arrived yet on a non-blocking socket, or if the socket timed out.
        """
        done = self.library.wire_handshake(self.pointer)
        if done == layout.WIRE_LATER:
            return None
        if done != 1:
            raise Disconnected(f"handshake: {self.reason(done)}")
        der = ctypes.create_string_buffer(CERTIFICATE)
        size = self.library.wire_peer(self.pointer, der, CERTIFICATE)
        return uris(der.raw[:size]) if size else []

    def reason(self, code: int) -> str:
        """Return the error message for a `WIRE_*` result code."""
        if code == layout.WIRE_CLOSED:
            return "closed by the peer"
        said: bytes = self.library.wire_error(self.pointer)
        return said.decode(errors="replace") or "no answer in time"

    def read_buffered(self, most: int = CHUNK) -> bytes:
        """Return up to `most` bytes that were already received and decrypted."""
        size = ctypes.c_size_t()
        first = self.library.wire_bytes(self.pointer, ctypes.byref(size))
        some = min(size.value, most)
        data = ctypes.string_at(first, some)
        self.library.wire_take(self.pointer, some)
        return data

    def send(self, buffers: list[Buffer], flags: int, wait_ms: int = FOREVER) -> int:
        """Send one message, given as a header buffer and an optional payload buffer. `flags` are those of send(2).

        `wait_ms` limits the wait for another thread that is sending. Return 1 on success, `layout.WIRE_LATER` if that
        wait timed out or the socket would block, and `layout.WIRE_FAILED` on an error.
        """
        head = buffers[0]
        data = buffers[1] if len(buffers) > 1 else b""
        head = bytes(head)
        data = bytes(data)
        done: int = self.library.wire_send(self.pointer, head, len(head), data, len(data), flags, wait_ms)
        return done

    def finish(self) -> None:
        """Stop the native library from using the socket, which is about to be closed."""
        self.library.wire_finish(self.pointer)


def identity(name: str) -> ctypes.Array[ctypes.c_uint8]:
    """Return a member or process ID as the zero-padded byte array that frames and native structs use."""
    return layout.Identity.from_buffer_copy(name.encode("ascii").ljust(IDENTITY_SIZE, b"\0"))


def uris(der: bytes) -> list[str]:
    """Return the URIs among a certificate's alternative names."""
    try:
        names = x509.load_der_x509_certificate(der).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return []
    return list(names.value.get_values_for_type(x509.UniformResourceIdentifier))
