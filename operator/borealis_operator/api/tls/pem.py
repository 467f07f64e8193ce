"""Parse PEM certificates and keys from Secrets. Users may have edited them, so malformed input never raises.

The results are cached, because every pass parses the same Secrets.
"""

import re
import textwrap
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

SKEW_S: Final = 86400.0  # the operator backdates its certificates by this much, to tolerate clock skew
CACHED: Final = 16384  # about ten for each cluster
_KEY: Final = re.compile(r"(-----BEGIN [A-Z ]*PRIVATE KEY-----)([A-Za-z0-9+/=\s]+)(-----END [A-Z ]+-----)")


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Certificate:
    """An X.509 certificate. Times are in seconds since 1970, and certificates sort by the start of their validity."""

    begins: float
    ends: float
    pem: str = field(repr=False)
    parsed: x509.Certificate = field(compare=False, repr=False)

    @property
    def lifetime_s(self) -> float:
        """The certificate's lifetime in seconds, without the margin by which the operator backdates its start.

        The value is meaningful only for a certificate that the operator issued.
        """
        return self.ends - self.begins - SKEW_S

    def time_with_left(self, share: float) -> float:
        """Return the time at which the fraction `share` of the certificate's lifetime remains."""
        return self.ends - share * self.lifetime_s


@dataclass(frozen=True, slots=True, kw_only=True)
class Pair:
    """A certificate and its private key, PEM."""

    certificate: Certificate
    key: str = field(repr=False)


@lru_cache(maxsize=CACHED)
def read_certificates(pem: str) -> tuple[Certificate, ...]:
    """Return the certificates of a PEM text in their order; none if one of them is malformed."""
    try:
        return tuple(map(describe_certificate, x509.load_pem_x509_certificates(pem.encode())))
    except ValueError, x509.InvalidVersion:
        return ()


def describe_certificate(parsed: x509.Certificate) -> Certificate:
    """Wrap an `x509.Certificate` together with its validity period and its PEM encoding."""
    return Certificate(
        begins=parsed.not_valid_before_utc.timestamp(),
        ends=parsed.not_valid_after_utc.timestamp(),
        pem=parsed.public_bytes(serialization.Encoding.PEM).decode(),
        parsed=parsed,
    )


def join_certificates(certificates: Iterable[Certificate]) -> str:
    """Return a PEM text with each certificate once. The same set always gives the same text."""
    return "".join(each.pem for each in sorted(set(certificates)))


@lru_cache(maxsize=CACHED)
def tidy_key(pem: str) -> str:
    """Extract the private key from a PEM text and rewrap it for OpenSSL. Return the text as is if it has no key."""
    found = _KEY.search(pem)
    return "\n".join((found[1], *textwrap.wrap("".join(found[2].split()), 64), found[3], "")) if found else pem


@lru_cache(maxsize=CACHED)
def read_pair(certificates: str, key: str) -> Pair | None:
    """Parse the first PEM certificate and its private key; None if either is malformed or they do not match."""
    found = read_certificates(certificates)
    try:
        public = serialization.load_pem_private_key(key.encode(), None).public_key()
        return Pair(certificate=found[0], key=key) if found and found[0].parsed.public_key() == public else None
    except TypeError, ValueError, UnsupportedAlgorithm:  # TypeError: the key is encrypted
        return None


@lru_cache(maxsize=CACHED)
def is_signed_by(certificate: Certificate, issuer: Certificate) -> bool:
    """Return whether `issuer` has signed the certificate. A root has signed itself."""
    try:
        certificate.parsed.verify_directly_issued_by(issuer.parsed)
    except InvalidSignature, TypeError, ValueError, UnsupportedAlgorithm:
        return False
    return True
