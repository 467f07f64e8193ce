"""Lets libpq, PgBouncer and mysql trust an intermediate CA, as cert-manager's issuers often put into `ca.crt`.

These programs follow a chain up to a self-signed certificate, unless the file marks an earlier one as trusted
(`openssl x509 -addtrust serverAuth`).
"""

import base64
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

_FOR_SERVERS: Final = bytes.fromhex("300c 300a 0608 2b06010505070301")  # OpenSSL's X509_CERT_AUX: trust for serverAuth


def mark_anchors(authorities: str) -> str:
    """Return the PEM bundle with each certificate whose issuer is missing marked as an OpenSSL trust anchor.

    The marked copies come first, since OpenSSL keeps the first of two duplicates. Other libraries read the plain ones.
    """
    try:
        found = x509.load_pem_x509_certificates(authorities.encode())
        subjects = {each.subject for each in found}
        anchors = [each for each in found if each.issuer not in subjects]
    except ValueError, x509.InvalidVersion:
        return authorities  # the program that loads the bundle reports the error
    return "".join(map(_render_trusted, anchors)) + authorities


def _render_trusted(certificate: x509.Certificate) -> str:
    text = base64.b64encode(certificate.public_bytes(Encoding.DER) + _FOR_SERVERS).decode()
    lines = (text[at : at + 64] for at in range(0, len(text), 64))
    return "\n".join(("-----BEGIN TRUSTED CERTIFICATE-----", *lines, "-----END TRUSTED CERTIFICATE-----", ""))
