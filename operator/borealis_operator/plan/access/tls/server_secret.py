"""Validate the user's server certificate, `spec.tls.serverSecret`, before any server receives it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.certificates import CA_FILE, CERTIFICATE_FILE, KEY_FILE
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, SignatureAlgorithmOID

from borealis_operator.api.fields import Manifest, section
from borealis_operator.api.live import read_secret
from borealis_operator.api.names import LABEL_MANAGED, MANAGER
from borealis_operator.api.tls.leaf import Leaf
from borealis_operator.api.tls.pem import Certificate, is_signed_by, read_certificates, read_pair, tidy_key
from borealis_operator.render.objects import rfc3339

RSA_BITS: Final = 2048  # OpenSSL refuses fewer at its usual security level
WEAK_SIGNATURES: Final = frozenset(  # likewise refused
    {SignatureAlgorithmOID.RSA_WITH_MD5, SignatureAlgorithmOID.RSA_WITH_SHA1, SignatureAlgorithmOID.ECDSA_WITH_SHA1}
)
UNHASHED_SIGNATURES: Final = frozenset({SignatureAlgorithmOID.ED25519, SignatureAlgorithmOID.ED448})
FOR_SERVERS: Final = frozenset({ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE})


@dataclass(frozen=True, slots=True)
class Unusable:
    """Why the user's certificate Secret cannot be used. The texts never contain key material."""

    reason: str
    problem: str
    remedy: str


def read_server_secret(name: str, live: Manifest | None, now: float) -> Leaf | Unusable:
    """Validate the user's Secret, and return the certificate to install on the servers or why it is unusable."""
    if live is None:
        return Unusable("SecretMissing", "does not exist", "create it in the namespace of the DBCluster")
    if section(live, "metadata", "labels").get(LABEL_MANAGED) == MANAGER and live["metadata"].get("ownerReferences"):
        return Unusable("SecretInvalid", "is one of the operator's own", "name a Secret of yours")
    files = (CERTIFICATE_FILE, KEY_FILE, CA_FILE)
    # Comments in the PEM files need not be UTF-8
    chain, key, authorities = (read_secret(live, file, errors="replace") for file in files)
    if not read_certificates(chain):
        return Unusable("SecretInvalid", f"has no PEM certificate in {CERTIFICATE_FILE}", "put it there as PEM")
    if authorities.strip() and not read_certificates(authorities):
        return Unusable("SecretInvalid", f"has no PEM certificate in {CA_FILE}", "put it there as PEM, or leave it out")
    if (pair := read_pair(chain, tidy_key(key))) is None:
        return _explain_key(key)
    leaf = Leaf(pair=pair, chain=chain, authorities=authorities, copy_of=name)
    return _check_times(find_path(leaf), now) or _check_strength(leaf) or _check_use(leaf) or _tidy_chain(leaf)


def check_channel_binding(leaf: Leaf) -> Unusable | None:
    """Return why PostgreSQL logins would fail with this server certificate; None if they would work.

    SCRAM channel binding hashes the certificate with the hash function of its signature, so the signature needs one.
    """
    if leaf.pair.certificate.parsed.signature_algorithm_oid not in UNHASHED_SIGNATURES:
        return None
    problem = "has a certificate that is signed with Ed25519 or Ed448, with which PostgreSQL's SCRAM logins fail"
    return Unusable("SecretInvalid", problem, "have it issued by a CA with an RSA or ECDSA key")


def _tidy_chain(leaf: Leaf) -> Leaf:
    """Re-encode the chain with each issuer after its subject. OpenSSL rejects some PEM that the operator accepts."""
    given = read_certificates(leaf.chain)
    ordered = dict.fromkeys((*(each for each in find_path(leaf) if each in given), *given))
    return replace(leaf, chain="".join(each.pem for each in ordered))


def find_path(leaf: Leaf) -> tuple[Certificate, ...]:
    """Return the certificate and its issuers in the Secret. If two issuers match, the later expiry wins."""
    known = sorted((*read_certificates(leaf.chain), *read_certificates(leaf.authorities)), key=lambda each: -each.ends)
    path = [leaf.pair.certificate]
    while not is_signed_by(path[-1], path[-1]) and (
        issuer := next((each for each in known if each not in path and is_signed_by(path[-1], each)), None)
    ):
        path.append(issuer)
    return tuple(path)


def find_roots(leaf: Leaf) -> tuple[Certificate, ...]:
    """Return the CA certificates in a server certificate's Secret that clients can use to verify the server.

    If the Secret has neither a root CA nor `ca.crt`, the last intermediate CA of the chain is returned.
    """
    given = read_certificates(leaf.authorities)
    path = find_path(leaf)
    return (*given, path[-1]) if has_root(leaf) or (len(path) > 1 and not given) else given


def has_root(leaf: Leaf) -> bool:
    """Return whether the Secret includes the root CA of its certificate. With a public CA, it usually does not."""
    top = find_path(leaf)[-1]
    return is_signed_by(top, top)


def find_hosts(leaf: Leaf) -> tuple[str, ...]:
    """Return the names for which the certificate is valid, in the order in which libpq tries them."""
    parsed = leaf.pair.certificate.parsed
    names = [
        name for each in parsed.extensions if isinstance(each.value, x509.SubjectAlternativeName) for name in each.value
    ]
    hosts = [name.value for name in names if isinstance(name, x509.DNSName)]
    addresses = [str(name.value) for name in names if isinstance(name, x509.IPAddress)]
    common = [str(each.value) for each in parsed.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    return (*hosts, *addresses) or tuple(common)


def _explain_key(key: str) -> Unusable:
    if "ENCRYPTED" in key:
        return Unusable("KeyEncrypted", f"has an encrypted {KEY_FILE}", "store it without a passphrase (openssl pkey)")
    if "PRIVATE KEY-----" not in key:
        return Unusable("SecretInvalid", f"has no PEM key in {KEY_FILE}", "put it there as PEM")
    remedy = f"give the key of the server's certificate, and put that certificate first in {CERTIFICATE_FILE}"
    return Unusable("KeyMismatch", f"has a {KEY_FILE} that is not the key of its first certificate", remedy)


def _check_times(path: Sequence[Certificate], now: float) -> Unusable | None:
    begins = max(each.begins for each in path)
    ends = min(each.ends for each in path)
    if now >= ends:
        return Unusable("CertificateExpired", f"has a certificate that expired at {rfc3339(ends)}", "renew it")
    if now < begins:
        problem = f"has a certificate that is valid only from {rfc3339(begins)}"
        return Unusable("CertificateNotYetValid", problem, "wait until then, or check the issuer's clock")
    return None


def _check_strength(leaf: Leaf) -> Unusable | None:
    """Return why the server's OpenSSL would reject a certificate of the chain as too weak or malformed, or None.

    The signature algorithm of a root CA is not checked, because OpenSSL ignores it.
    """
    for parsed in (each.parsed for each in read_certificates(leaf.chain)):
        try:
            key = parsed.public_key()
            is_root = parsed.issuer == parsed.subject
        except (ValueError, UnsupportedAlgorithm) as error:
            return Unusable("SecretInvalid", f"has a malformed certificate ({error})", "have it reissued")
        if isinstance(key, rsa.RSAPublicKey) and key.key_size < RSA_BITS:
            return Unusable("SecretInvalid", f"has an RSA key of {key.key_size} bits", f"use {RSA_BITS} or more")
        if parsed.signature_algorithm_oid in WEAK_SIGNATURES and not is_root:
            return Unusable("SecretInvalid", "has a certificate that is signed with SHA-1 or MD5", "use SHA-256")
    return None


def _check_use(leaf: Leaf) -> Unusable | None:
    """Return why clients would refuse the certificate."""
    parsed = leaf.pair.certificate.parsed
    given = read_certificates(leaf.authorities)
    try:
        usages = [each.value for each in parsed.extensions if isinstance(each.value, x509.ExtendedKeyUsage)]
        hosts = find_hosts(leaf)
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        return Unusable("SecretInvalid", f"has a malformed certificate ({error})", "have it reissued")
    if not hosts or any(FOR_SERVERS.isdisjoint(usage) for usage in usages):
        remedy = "have it issued with the usage `server auth`, and with the names that clients connect to"
        return Unusable("SecretInvalid", "has a certificate that is not for a server", remedy)
    if given and not any(is_signed_by(each, root) for each in find_path(leaf) for root in given):
        remedy = f"add the intermediate certificates to {CERTIFICATE_FILE}, or correct {CA_FILE}"
        return Unusable("SecretInvalid", f"has a certificate that does not chain to its {CA_FILE}", remedy)
    return None
