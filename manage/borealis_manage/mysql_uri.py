"""Parses `mysql://` URIs and connects to them. Unlike libpq, MySQL's drivers do not accept URIs.

The options are those of MySQL's own "URI-like connection strings": `ssl-mode`, which means what it does for the
client `mysql`, and `ssl-ca`.
"""

import socket
import ssl
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

import pymysql
from borealis_engine.contract.engines import MYSQL
from pymysql.constants import CR

from borealis_manage.errors import CommandError

MODES: Final = ("DISABLED", "PREFERRED", "REQUIRED", "VERIFY_CA", "VERIFY_IDENTITY")
FORM: Final = "mysql://user:password@host:3306/database"


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlUri:
    """A parsed `mysql://` URI: the server, the account and the TLS settings."""

    host: str
    port: int = MYSQL.port
    user: str
    password: str = field(default="", repr=False)
    database: str = ""
    ssl_mode: str = "PREFERRED"  # one of MODES
    ssl_ca: str = ""  # the file of CA certificates; if empty, the system's are used
    certified: str = ""  # the name that VERIFY_IDENTITY wants in the certificate, if it is not `host`

    def connect(self, *, seconds: float, answer_s: float | None = None, **options: Any) -> pymysql.Connection:
        """Open a connection in autocommit mode; `options` are PyMySQL's. It raises that driver's errors.

        `seconds` is the timeout of each step of connecting. A statement slower than `answer_s` closes the connection.
        """
        try:
            return self._open(self._make_context(), seconds, answer_s, options)
        except pymysql.OperationalError as error:
            if self.ssl_mode != "PREFERRED" or error.args[0] != CR.CR_SSL_CONNECTION_ERROR:
                raise
        # PyMySQL's own fallback loads all roots of this machine for each connection, and uses none
        return self._open(None, seconds, answer_s, options)

    def _open(
        self, context: ssl.SSLContext | None, seconds: float, answer_s: float | None, options: dict[str, Any]
    ) -> pymysql.Connection:
        connection = pymysql.Connection(
            host=self.certified or self.host,
            user=self.user,
            password=self.password.encode(),  # PyMySQL would take Latin-1
            database=self.database or None,
            ssl=context,
            ssl_disabled=context is None,
            autocommit=True,
            read_timeout=seconds,
            write_timeout=answer_s,
            defer_connect=True,
            **options,
        )
        try:
            stream = socket.create_connection((self.host, self.port), seconds)
        except OSError as error:
            message = f"Can't connect to MySQL server on {self.host}:{self.port} ({error})"
            raise pymysql.OperationalError(CR.CR_CONN_HOST_ERROR, message) from error
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in (("TCP_KEEPIDLE", 20), ("TCP_KEEPINTVL", 5)):  # else a lost node is noticed after two hours
            if hasattr(socket, name):
                stream.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        connection.connect(stream)
        vars(connection)["_read_timeout"] = answer_s  # PyMySQL has one limit for the login and for statements
        return connection

    def _make_context(self) -> ssl.SSLContext | None:
        if self.ssl_mode == "DISABLED":
            return None
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = self.ssl_mode == "VERIFY_IDENTITY"
        if not self.ssl_mode.startswith("VERIFY"):
            context.verify_mode = ssl.CERT_NONE
        elif not self.ssl_ca:
            context.load_default_certs()
        else:
            try:
                context.load_verify_locations(self.ssl_ca)
            except OSError as error:
                raise CommandError(f"ssl-ca: cannot read certificates from {self.ssl_ca} ({error})") from error
        return context


def is_mysql(uri: str) -> bool:
    """Return whether a connection string is a `mysql://` URI. Any other string is treated as PostgreSQL's."""
    return uri.lower().startswith(f"{MYSQL.scheme}://")


def parse_mysql_uri(text: str) -> MysqlUri:
    """Parse a `mysql://` URI. Raise CommandError for an invalid one, without quoting the password."""
    remedy = f"write {FORM}, and other characters than letters and digits in the password as %XX"
    try:
        parts = urlsplit(text)
        host = parts.hostname
        port = parts.port
    except ValueError:
        raise CommandError(f"the URI has no valid host and port: {remedy}") from None
    if not is_mysql(text) or not host or not parts.username or parts.fragment or "@" in parts.path:
        raise CommandError(f"the URI lacks a part, or has one too many: {remedy}")
    options = dict(parse_qsl(parts.query.replace("+", "%2B"), keep_blank_values=True))
    authority = options.pop("ssl-ca", "")
    mode = options.pop("ssl-mode", "VERIFY_CA" if authority else "PREFERRED").upper()
    if options or mode not in MODES:
        raise CommandError(f"the URI has an unknown option: it may have ssl-ca=FILE and ssl-mode={'|'.join(MODES)}")
    return MysqlUri(
        host=host,
        port=port or MYSQL.port,
        user=unquote(parts.username),
        password=unquote(parts.password or ""),
        database=unquote(parts.path.removeprefix("/")),
        ssl_mode=mode,
        ssl_ca=authority,
    )


def describe_error(error: pymysql.Error) -> str:
    """Return an error of the driver as the client `mysql` prints it."""
    if len(error.args) != 2:
        return f"ERROR: {error}"
    state = f" ({error.sqlstate})" if error.sqlstate else ""
    return f"ERROR {error.args[0]}{state}: {error.args[1] or 'the connection is closed'}"
