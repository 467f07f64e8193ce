"""TLS to the database: whether an endpoint offers it, and what a client needs to verify the server.

Service names do not resolve outside Kubernetes, so libpq is given the address (`hostaddr`) and the name to verify
(`host`) separately. MySQL's clients have no such option. When they connect by IP address or through a tunnel, they
verify only that the cluster's CA signed the certificate.
"""

import errno
import os
import socket
import ssl
import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from urllib.parse import quote, urlencode, urlsplit

from borealis_engine.contract.engines import DEFAULT_ENGINE, MYSQL, EngineProfile
from borealis_engine.contract.trust_anchors import mark_anchors
from borealis_engine.service.paths import is_file

from borealis_manage.errors import (
    InvalidArgument,
    InvalidState,
    NotInstalled,
    OperationFailed,
    Unavailable,
)
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations.access import Login, endpoint_name, find_address, find_login, read_master, read_secret
from borealis_manage.phrases import Argument, see

SSL_REQUEST: Final = struct.pack("!II", 8, 80877103)
CLIENT_SSL: Final = 0x800  # a capability in the greeting of a MySQL server
TIMEOUT_S: Final = 3.0
NOT_REPLACEABLE: Final = frozenset({errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY})


@dataclass(frozen=True, slots=True, kw_only=True)
class Trust:
    """The host name and CA certificates with which a client verifies a cluster's server."""

    host: str  # name in the server's certificate
    authority: Path  # file with the certificates of the authorities
    certified: tuple[str, ...] = ()  # all names of the user's own certificate; empty: the operator's has every endpoint

    def environment(self, login: Login) -> dict[str, str]:
        """Return libpq's environment variables for a verified connection."""
        return {
            "PGHOST": self.host,
            "PGHOSTADDR": login.host,
            "PGSSLMODE": "verify-full",
            "PGSSLROOTCERT": str(self.authority),
        }

    def mysql_options(self, login: Login) -> dict[str, str]:
        """Return the options of MySQL's clients for a verified connection."""
        return {
            "ssl-mode": "VERIFY_IDENTITY" if login.host == self.host else "VERIFY_CA",
            "ssl-ca": str(self.authority),
        }

    def uri(self, login: Login) -> str:
        """Return a URI for a verified connection, password included."""
        if login.engine is MYSQL:
            return f"{login.uri}?{urlencode(self.mysql_options(login), safe='/', quote_via=quote)}"
        address = {} if login.host == self.host else {"hostaddr": login.host}
        query = {**address, "sslmode": "verify-full", "sslrootcert": str(self.authority)}
        # libpq does not read "+" as a space
        return f"{replace(login, host=self.host).uri}?{urlencode(query, safe='/', quote_via=quote)}"


def offers_tls(host: str, port: int, engine: EngineProfile = DEFAULT_ENGINE) -> bool:
    """Return whether a database server accepts TLS. Raise CommandError if it does not answer."""
    try:
        with socket.create_connection((host, port), timeout=TIMEOUT_S) as connection:
            if engine is MYSQL:
                return bool(_read_capabilities(connection) & CLIENT_SSL)
            connection.sendall(SSL_REQUEST)
            return connection.recv(1) == b"S"
    except OSError as error:
        raise Unavailable(f"{host}:{port} does not answer ({error})", remedy=see("status")) from error


def _read_capabilities(connection: socket.socket) -> int:
    """Return the lower 16 capability flags from a MySQL server's greeting. Raise OSError if it sends an error."""
    with connection.makefile("rb") as stream:
        greeting = stream.read(int.from_bytes(stream.read(4)[:3], "little"))
    if not greeting.startswith(b"\x0a"):  # the protocol's version; an error has its number, then its message
        raise OSError(greeting[3:].decode(errors="replace") or "it has closed the connection")
    after_version = greeting.partition(b"\0")[2]
    return int.from_bytes(after_version[13:15], "little")  # behind the session's id, 8 bytes of salt and a filler


def find_trust(client: ApiClient, cluster: Mapping[str, Any], file: Path, *, reader: bool, endpoint: str = "") -> Trust:
    """Return the settings for verifying an endpoint's server, and write its CA certificates to `file`.

    `endpoint` is a host name. It defaults to the writer endpoint, or with `reader` to the reader endpoint. If the user
    supplied the server certificate, it may have other host names, or require the system's root CAs. The cluster's CA
    Secret provides that information.
    """
    name = cluster["metadata"]["name"]
    secret = read_secret(client, cluster["metadata"]["namespace"], f"{name}-server-ca") or {}
    if not (authority := secret.get("ca.crt")):
        raise Unavailable(f"Secret {name}-server-ca has no ca.crt to verify the server with", remedy=see("status"))
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        marked = mark_anchors(authority.decode(errors="replace")).encode()
        content = marked + (_read_system_roots(name) if secret.get("system-roots") else b"")
        _update_file(file, content)
    except OSError as error:
        raise OperationFailed(f"cannot write the cluster's CA to {file}: {error.strerror}") from error
    hosts = secret.get("hosts", b"").decode().splitlines()
    host = choose_host(endpoint or endpoint_name(cluster, reader=reader), hosts)
    return Trust(host=host, authority=file, certified=tuple(hosts))


def _update_file(file: Path, content: bytes) -> None:
    """Write a file so that a concurrent reader sees either the old content or the new, even if the disk is full.

    Symbolic links and the mode are preserved, and so is the owner if this user may set it. A file that cannot be
    replaced, such as a bind mount or a file in a read-only directory, is overwritten in place.
    """
    if is_file(file) and file.read_bytes() == content:
        return
    try:
        _replace_file(Path(os.path.realpath(file)), content)
    except OSError as error:
        if error.errno not in NOT_REPLACEABLE:
            raise
        file.write_bytes(content)


def _replace_file(file: Path, content: bytes) -> None:
    with TemporaryDirectory(dir=file.parent, prefix=".") as folder:
        draft = Path(folder, file.name)
        draft.write_bytes(content)
        if is_file(file):
            old = file.stat()
            draft.chmod(old.st_mode)
            if draft.stat().st_uid != old.st_uid and os.geteuid() == 0:
                os.chown(draft, old.st_uid, old.st_gid)
        draft.replace(file)


def find_multi_host_uri(client: ApiClient, cluster: Mapping[str, Any], authority: Path | None) -> str:
    """Return a multi-host URI that lists all instances, so that libpq itself finds the writer.

    In local mode, the URI has IP addresses instead of DNS names. If `authority` gives a path for the CA certificate,
    the URI verifies each server.
    """
    name = cluster["metadata"]["name"]
    login = find_login(client, cluster, reader=False)
    if login.engine is MYSQL:
        remedy = f"try each of `hosts` in Secret {name}-master, and keep the one whose @@super_read_only is 0"
        raise InvalidArgument(
            "MySQL's drivers cannot choose the writer among hosts", field=Argument("multi-host"), remedy=remedy
        )
    values = read_master(client, cluster)
    if "multi-host-uri" not in values:
        raise NotInstalled(f"Secret {name}-master has no multi-host-uri", remedy="upgrade the operator")
    names = values["hosts"].split(",")
    options = urlsplit(values["multi-host-uri"]).query
    addresses = [find_address(client, cluster, host) for host in names] if client.local else []
    if authority is None:
        return f"{login.uri_at(addresses or names)}?{options}"
    certified = find_trust(client, cluster, authority, reader=False).certified
    if lacking := [host for host in names if choose_host(host, certified) != host]:
        raise InvalidState(
            f"the certificate of spec.tls.serverSecret lacks {', '.join(lacking)}",
            field="spec.tls.serverSecret",
            remedy="add these names",
        )
    query = {"hostaddr": ",".join(addresses)} if addresses else {}
    query |= {"sslmode": "verify-full", "sslrootcert": str(authority)}
    return f"{login.uri_at(names)}?{options}&{urlencode(query, safe='/,', quote_via=quote)}"


def choose_host(endpoint: str, hosts: Sequence[str]) -> str:
    """Return the host name that a client should verify, given the names `hosts` in the server's certificate.

    This is `endpoint` if the certificate covers it or `hosts` is empty, and otherwise the certificate's first name.
    """
    if not hosts or endpoint in hosts or f"*.{endpoint.partition('.')[2]}" in hosts:
        return endpoint
    return hosts[0].replace("*", endpoint.partition(".")[0], 1)


def _read_system_roots(cluster: str) -> bytes:
    if (path := ssl.get_default_verify_paths().cafile) is None:
        raise InvalidState(
            f"the certificate of {cluster} has no root certificate, and this machine has no trust store",
            field="spec.tls.serverSecret",
            remedy="add ca.crt to the Secret of spec.tls.serverSecret, or name a file in SSL_CERT_FILE",
        )
    return Path(path).read_bytes()
