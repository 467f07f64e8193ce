"""Creates the TLS certificate of local mode's API server. TLS is needed because kubectl sends no token without it.

The certificate file also contains the certificate of the signing CA, whose private key is discarded. Clients trust that
file, which is embedded in the kubeconfig.
"""

import ssl
from dataclasses import dataclass
from pathlib import Path

import trustme


@dataclass(frozen=True, slots=True, kw_only=True)
class Certificate:
    """A certificate followed by that of its authority, and its private key, all PEM."""

    certificate: bytes
    key: bytes


def self_signed(address: str) -> Certificate:
    """Return a certificate for a server at an IP address, signed by a new authority."""
    authority = trustme.CA(path_length=0, organization_name="borealis-local")
    made = authority.issue_cert(address, "localhost", organization_name="borealis-local")
    chain = made.cert_chain_pems[0].bytes() + authority.cert_pem.bytes()
    return Certificate(certificate=chain, key=made.private_key_pem.bytes())


def server_context(directory: Path) -> ssl.SSLContext:
    """Return the TLS context of a server whose `tls.crt` and `tls.key` are in `directory`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    return context
