"""Issue the certificates of one cluster: its CA, and a leaf certificate for each kind of pod (role).

A leaf names its role in a SAN URI. Only the operator reads the CA's key. The certificate that the database shows to SQL
clients has host names but no role, and is valid only for servers, so it cannot authenticate to any internal port.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

from borealis_engine.contract.names import role_uri
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from borealis_operator.api.errors import StateBroken
from borealis_operator.api.fields import Object
from borealis_operator.api.names import SERVER, ca_name
from borealis_operator.api.tls.authorities import Authorities
from borealis_operator.api.tls.leaf import Leaf
from borealis_operator.api.tls.pem import SKEW_S, Pair, describe_certificate, join_certificates
from borealis_operator.plan.actions import MakeCertificates, MakeSuccessor
from borealis_operator.render.certificates import render_authorities, render_leaf

GATEWAY_LIFETIME_S: Final = 30 * 365 * 86400.0  # a renewal would have to reach the manifests of all other regions


@dataclass(frozen=True, slots=True, kw_only=True)
class Validity:
    """When a certificate is issued, in seconds since 1970, and for how long."""

    now: float
    lifetime_s: float


def make_certificates(action: MakeCertificates, now: float) -> Iterator[Object]:
    """Issue the certificates of `action` and yield their Secrets, starting with the CA's if it is new.

    Raise StateBroken if the CA's Secret is missing while certificates that the CA has signed are in use.
    """
    cluster = action.cluster
    authorities = action.authorities
    signer = action.authorities.signer
    if signer is None:
        if authorities.trusted:
            raise StateBroken(
                f"Secret {ca_name(cluster.name)!r} is gone although certificates of it are in use; restore it, or "
                "delete all of the cluster's -tls- Secrets and its pods"
            )
        signer = make_authority(cluster.volume_id, Validity(now=now, lifetime_s=action.spec.authority_lifetime_s))
        authorities = Authorities(signer=signer)
        yield render_authorities(cluster, authorities)
    validity = Validity(now=now, lifetime_s=action.spec.leaf_lifetime_s)
    trusted = join_certificates(authorities.trusted)
    for role in action.roles:
        if role == SERVER:
            pair = issue_server(signer, action.hosts, validity)
        else:
            pair = issue_leaf(signer, cluster.volume_id, role, validity)
        leaf = Leaf(pair=pair, chain=pair.certificate.pem, authorities=trusted, changed_at=action.changed_at)
        yield render_leaf(cluster, role, leaf)


def make_successor(action: MakeSuccessor, now: float) -> Object:
    """Create the next certificate authority for a rollover, and return the CA Secret that includes it."""
    successor = make_authority(action.cluster.volume_id, Validity(now=now, lifetime_s=action.lifetime_s))
    return render_authorities(action.cluster, replace(action.authorities, successor=successor, trusted_at=0))


def make_authority(cluster_uid: str, validity: Validity) -> Pair:
    """Create a certificate authority for a cluster.

    Its subject is unique, because some clients distinguish authorities only by name.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    name = _name(f"borealis {cluster_uid} {identifier.digest.hex()[:8]}")
    builder = (
        _builder(name, name, key.public_key(), validity)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(signs_certificates=True), critical=True)
        .add_extension(identifier, critical=False)
    )
    return _pair(builder.sign(key, hashes.SHA256()), key)


def make_gateway_pair(cluster_uid: str, now: float) -> Pair:
    """Create a gateway's self-signed certificate and key. Peers pin this exact certificate, so no CA is involved."""
    key = ec.generate_private_key(ec.SECP256R1())
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    name = _name(f"borealis gateway {cluster_uid} {identifier.digest.hex()[:8]}")
    both = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    builder = (
        _builder(name, name, key.public_key(), Validity(now=now, lifetime_s=GATEWAY_LIFETIME_S))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage(both), critical=False)
        .add_extension(identifier, critical=False)
    )
    return _pair(builder.sign(key, hashes.SHA256()), key)


def issue_leaf(authority: Pair, cluster_uid: str, role: str, validity: Validity) -> Pair:
    """Issue the mutual TLS certificate and key for one kind of pod (`role`), valid as both client and server."""
    uri = x509.UniformResourceIdentifier(role_uri(cluster_uid, role))
    both = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    return _issue(authority, f"borealis {role}", both, [uri], validity)


def issue_server(authority: Pair, hosts: Sequence[str], validity: Validity) -> Pair:
    """Return the certificate that the server shows to clients, valid for all DNS names in `hosts`."""
    names = [x509.DNSName(host) for host in hosts]
    return _issue(authority, hosts[0], [ExtendedKeyUsageOID.SERVER_AUTH], names, validity)


def _issue(
    authority: Pair,
    common: str,
    usages: Sequence[x509.ObjectIdentifier],
    names: Sequence[x509.GeneralName],
    validity: Validity,
) -> Pair:
    signer = serialization.load_pem_private_key(authority.key.encode(), None)
    if not isinstance(signer, ec.EllipticCurvePrivateKey):
        raise TypeError("the authority's key is not an elliptic curve key")
    key = ec.generate_private_key(ec.SECP256R1())
    builder = (
        _builder(_name(common), authority.certificate.parsed.subject, key.public_key(), validity)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )
    return _pair(builder.sign(signer, hashes.SHA256()), key)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey, validity: Validity
) -> x509.CertificateBuilder:
    now = int(validity.now)  # a certificate has whole seconds
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(now - SKEW_S, UTC))
        .not_valid_after(datetime.fromtimestamp(now + validity.lifetime_s, UTC))
    )


def _name(common: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common[:64])])


def _usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _pair(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> Pair:
    return Pair(
        certificate=describe_certificate(certificate),
        key=key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        ).decode(),
    )
