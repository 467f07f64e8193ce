"""Mutual TLS under the cluster's own CA. A peer's identity comes only from its certificate.

Invariant: no data from a peer is processed until its certificate chain has been verified against the cluster's CA. The
certificate's SAN URI must also name this cluster, and a role that is allowed on this port. Host names are not checked,
because pods have only IP addresses.

Certificates are renewed while the process runs. New connections use changed files after at most LOOK_S seconds, and
existing connections stay open. If the new files are invalid, the last valid certificates remain in use.
"""

import logging
import ssl
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from borealis_engine.contract.names import ROLE_GUEST, ROLE_INSTANCE, ROLE_OPERATOR, ROLE_STORAGE, role_uri
from borealis_engine.volume.transport.errors import PeerRejected, TlsInvalid
from borealis_engine.volume.transport.tls_files import FILES, LOOK_S, TlsFiles, read_tls_files
from borealis_engine.volume.transport.wire import Contexts, load_contexts

log = logging.getLogger(__name__)
ROLES = (ROLE_STORAGE, ROLE_INSTANCE, ROLE_OPERATOR, ROLE_GUEST)


@dataclass(frozen=True, slots=True, kw_only=True)
class _LoadedFiles:
    """One version of the certificate files, and the TLS contexts built from it."""

    files: TlsFiles
    client: ssl.SSLContext
    server: ssl.SSLContext
    wire: Contexts | None


class _MountedSecret:
    """The latest valid certificates in a directory. It checks for new files on access, from any thread."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._loaded = _load(directory)
        self._looked_at = time.monotonic()
        self._complaint = ""  # the last one logged
        self._looking = threading.Lock()

    def newest(self) -> _LoadedFiles:
        """Return the TLS contexts for a new connection, without waiting for another thread that is reloading them."""
        if time.monotonic() - self._looked_at >= LOOK_S and self._looking.acquire(blocking=False):
            try:
                self._look()
            finally:
                self._looked_at = time.monotonic()
                self._looking.release()
        return self._loaded

    def _look(self) -> None:
        try:
            if read_tls_files(self._directory) != self._loaded.files:
                self._loaded = _load(self._directory)
                self._complaint = ""
                log.info("reloaded the TLS certificates from %s", self._directory)
        except TlsInvalid as error:
            if str(error) != self._complaint:
                self._complaint = str(error)
                log.warning("could not reload the TLS certificates, keeping the previous ones: %s", error)


@dataclass(frozen=True, slots=True, kw_only=True)
class Tls:
    """The client and server TLS contexts of one identity.

    Get a context for each new connection, because certificates are renewed.
    """

    cluster_uid: str
    secret: _MountedSecret

    @property
    def client(self) -> ssl.SSLContext:
        """The TLS context for outgoing connections."""
        return self.secret.newest().client

    @property
    def server(self) -> ssl.SSLContext:
        """The TLS context for incoming connections."""
        return self.secret.newest().server

    @property
    def wire(self) -> Contexts | None:
        """The client and server TLS contexts for the native C library, or None if that library is not loaded."""
        return self.secret.newest().wire

    @property
    def digest(self) -> str:
        """The digest of the certificates in use, for the status."""
        return self.secret.newest().files.digest

    def role_of(self, peer: ssl.SSLObject | ssl.SSLSocket | None) -> str:
        """Return the role of a peer whose handshake is done; raise PeerRejected if it has none in this cluster."""
        return self.role_among(_uris(peer))

    def has_role(self, peer: ssl.SSLObject | None) -> bool:
        """Return whether a peer whose handshake is done has a role in this cluster."""
        try:
            return bool(self.role_of(peer))
        except PeerRejected:
            return False

    def role_among(self, uris: Sequence[str]) -> str:
        """Return the role in the URIs of a peer's certificate. Raise PeerRejected if it has none in this cluster."""
        for role in ROLES:
            if role_uri(self.cluster_uid, role) in uris:
                return role
        raise PeerRejected(f"the peer's certificate names {list(uris) or 'no role'}, not one of this cluster")

    def require(self, peer: ssl.SSLObject | ssl.SSLSocket | None, *roles: str) -> str:
        """Return the peer's role; raise PeerRejected unless it is one of `roles`."""
        return self.require_uris(_uris(peer), *roles)

    def require_uris(self, uris: Sequence[str], *roles: str) -> str:
        """Return the role in the URIs of a peer's certificate. Raise PeerRejected unless it is one of `roles`."""
        role = self.role_among(uris)
        if role not in roles:
            raise PeerRejected(f"a peer of role {role} may not speak here (only {', '.join(roles)})")
        return role


def load_tls(directory: Path, *, cluster_uid: str) -> Tls:
    """Load ca.crt, tls.crt and tls.key; TlsInvalid says which one cannot be used."""
    return Tls(cluster_uid=cluster_uid, secret=_MountedSecret(directory))


def _load(directory: Path) -> _LoadedFiles:
    """Build all TLS contexts from one consistent version of the certificate files in `directory`.

    OpenSSL opens the files by path, and the kubelet may replace them at any time. If they changed while the contexts
    were being built, start over.
    """
    while True:
        files = read_tls_files(directory)
        try:
            loaded = _LoadedFiles(
                files=files,
                client=_context(ssl.PROTOCOL_TLS_CLIENT, directory),
                server=_context(ssl.PROTOCOL_TLS_SERVER, directory),
                wire=load_contexts(*(directory / name for name in FILES)),
            )
        except TlsInvalid:
            if read_tls_files(directory) == files:
                raise
        else:
            if read_tls_files(directory) == files:
                return loaded


def _uris(peer: ssl.SSLObject | ssl.SSLSocket | None) -> list[str]:
    certificate = peer.getpeercert() if peer is not None else None
    names = certificate.get("subjectAltName", ()) if certificate else ()
    return [str(name[1]) for name in names if name[0] == "URI"]


def _context(protocol: int, directory: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    if context.protocol == ssl.PROTOCOL_TLS_SERVER:
        context.num_tickets = 0  # no peer resumes a session, and a ticket makes its OpenSSL keep a buffer of 16 KiB
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    ca, certificate, key = (directory / name for name in FILES)
    try:
        context.load_verify_locations(cafile=ca)
        context.load_cert_chain(certificate, key, password="")  # else OpenSSL asks the terminal for one
    except (ssl.SSLError, OSError) as error:
        raise TlsInvalid(f"the certificates in {directory} cannot be used: {error}") from error
    return context
