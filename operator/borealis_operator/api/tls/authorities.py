"""Read a cluster's certificate authorities from Secret `<cluster>-ca`, which holds all state of a CA rollover.

Outside a rollover the Secret has only `tls.crt` and `tls.key`.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.certificates import CERTIFICATE_FILE, KEY_FILE
from cryptography.hazmat.primitives.asymmetric import ec

from borealis_operator.api.fields import Manifest
from borealis_operator.api.live import read_secret
from borealis_operator.api.tls.pem import Certificate, Pair, read_certificates, read_pair

NEXT_CERTIFICATE: Final = "next.crt"
NEXT_KEY: Final = "next.key"
TRUSTED_AT: Final = "next.trusted-at"
RETIRED: Final = "retired.crt"


@dataclass(frozen=True, slots=True, kw_only=True)
class Authorities:
    """The current, next and retired certificate authorities of a cluster. All of them are trusted."""

    signer: Pair | None = None  # None: there is none yet, or it is lost or has expired
    successor: Pair | None = None
    trusted_at: int = 0  # when all pods were first seen to trust the successor, in seconds since 1970; 0: not yet
    retired: tuple[Certificate, ...] = ()  # a pod may still present a certificate that these have signed

    @property
    def trusted(self) -> tuple[Certificate, ...]:
        """The certificates of the retired, current and next authorities."""
        return (*self.retired, *(pair.certificate for pair in (self.signer, self.successor) if pair))


def read_authorities(live: Manifest, now: float) -> Authorities:
    """Parse the certificate authorities in a CA Secret, skipping those that are malformed or expired.

    The current and the next CA are also skipped unless they have an elliptic-curve key.
    """

    def read_valid(certificate: str, key: str) -> Pair | None:
        pair = read_pair(read_secret(live, certificate), read_secret(live, key))
        signs = pair and isinstance(pair.certificate.parsed.public_key(), ec.EllipticCurvePublicKey)
        return pair if pair and signs and now < pair.certificate.ends else None

    successor = read_valid(NEXT_CERTIFICATE, NEXT_KEY)
    trusted_at = read_secret(live, TRUSTED_AT)
    return Authorities(
        signer=read_valid(CERTIFICATE_FILE, KEY_FILE),
        successor=successor,
        trusted_at=int(trusted_at) if successor and trusted_at.isdecimal() else 0,
        retired=tuple(each for each in read_certificates(read_secret(live, RETIRED)) if now < each.ends),
    )
