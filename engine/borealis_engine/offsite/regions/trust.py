"""Mutual TLS between gateways. Each presents a self-signed certificate, and pins the certificate of each peer.

Invariant: these TLS contexts contain neither the cluster's CA nor its keys, and no other context trusts a peer's
certificate. So a peer cannot access any other port, and no pod of this cluster can impersonate a peer.
"""

import re
import ssl
from collections.abc import Callable
from functools import lru_cache
from pathlib import Path
from typing import Final

from borealis_engine.contract.certificates import CERTIFICATE_FILE, KEY_FILE
from borealis_engine.contract.regions import MAX_SECONDARIES, PeerRegion
from borealis_engine.volume.transport.errors import TlsInvalid

_PEM: Final = re.compile(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)


class GatewayTrust:
    """The TLS contexts of one gateway, kept up to date with the configured peers."""

    def __init__(self, folder: Path, peers: Callable[[], tuple[PeerRegion, ...]]) -> None:
        """Load the gateway's TLS certificate and key from `folder`. Raise TlsInvalid if they are unusable."""
        self._folder = folder
        self._peers = peers
        self._context = lru_cache(maxsize=2 * MAX_SECONDARIES)(self._make_context)
        self._context(ssl.PROTOCOL_TLS_SERVER, ())

    @property
    def server(self) -> ssl.SSLContext:
        """Return the server TLS context, which accepts the currently configured peers."""
        return self._context(ssl.PROTOCOL_TLS_SERVER, self._peers())

    def client(self, peer: PeerRegion) -> ssl.SSLContext:
        """Return a client TLS context that trusts only `peer`. Raise TlsInvalid if its certificate is unreadable."""
        if not _list_certificates(peer.certificate):
            raise TlsInvalid("its certificate in spec.global.peers cannot be read: copy its status.global.certificate")
        return self._context(ssl.PROTOCOL_TLS_CLIENT, (peer,))

    def identify(self, connection: ssl.SSLObject | None) -> PeerRegion | None:
        """Return the peer whose certificate the client presented; None if it is not a currently configured peer."""
        shown = connection.getpeercert(binary_form=True) if connection else None
        return next((peer for peer in self._peers() if shown in _list_certificates(peer.certificate)), None)

    def has_role(self, peer: ssl.SSLObject | None) -> bool:
        """Return whether a TLS client presented the certificate of a configured peer region."""
        return self.identify(peer) is not None

    def _make_context(self, protocol: int, peers: tuple[PeerRegion, ...]) -> ssl.SSLContext:
        context = ssl.SSLContext(protocol)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        try:
            context.load_cert_chain(self._folder / CERTIFICATE_FILE, self._folder / KEY_FILE, password="")
        except (OSError, ValueError) as error:
            raise TlsInvalid(f"the certificate in {self._folder} cannot be used: {error}") from error
        if known := b"".join(each for peer in peers for each in _list_certificates(peer.certificate)):
            context.load_verify_locations(cadata=known)
        return context


@lru_cache(maxsize=2 * MAX_SECONDARIES)
def _list_certificates(text: str) -> tuple[bytes, ...]:
    """Convert a peer region's PEM certificates to DER.

    If any is malformed, return an empty tuple rather than raise, so that connections to other peers still work.
    """
    try:
        found = tuple(ssl.PEM_cert_to_DER_cert(each) for each in _PEM.findall(text))
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=b"".join(found))
    except OSError, ValueError:
        return ()
    return found
