"""Connections to the source and target servers. Passwords never appear in messages.

Statements and results are strings in which invalid UTF-8 bytes are surrogate escapes, so every value is preserved.
"""

import os
import re
import socket
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any, Final

import pymysql
from pymysql.constants import CLIENT, SERVER_STATUS
from pymysql.cursors import SSCursor

from borealis_manage.errors import OperationFailed
from borealis_manage.importing.importer import APPLICATION, SCHEMA, ServerUnreachable, explain_no_connection
from borealis_manage.mysql_uri import MysqlUri

ENV_PASSWORD: Final = "MYSQL_PWD"
CONNECT_S: Final = 10.0
# Not strict: the source may hold zero dates, invalid dates and empty ENUMs. The cut-over compares what was stored.
ROW_MODE: Final = "NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION"
SETTINGS: Final = f"""
    set names utf8mb4; set sql_mode = '{ROW_MODE}', time_zone = '+00:00', foreign_key_checks = 0, unique_checks = 1,
    sql_quote_show_create = 1, sql_safe_updates = 0, sql_auto_is_null = 0, sql_select_limit = 18446744073709551615,
    sql_big_selects = 1, lock_wait_timeout = 60, wait_timeout = 604800, net_write_timeout = 3600
    /*!50708 , max_execution_time = 0 */ /*M!100101 , max_statement_time = 0 */
    /*!80003 , information_schema_stats_expiry = 0 */ /*!80017 , print_identified_with_as_hex = 1 */
    /*!80030 , show_gipk_in_create_table_and_information_schema = 1 */
"""
OWN_SESSION: Final = f"concat('{SCHEMA}_session_', {{}})"  # a named lock that identifies the import's own sessions
# The server shuts down, cannot be reached, or has ended the session
_AWAY: Final = frozenset({1053, 1927, 2003, 2006, 2013, 4031})
_BY_OPTION: Final = 1290  # temporary if a former writer is read-only; permanent for any other option
_TOO_LARGE: Final = 1153


class StatementRefused(OperationFailed):
    """A server has answered a statement with an error."""

    REASON: Final = "StatementRefused"

    def __init__(self, label: str, code: int, reason: str, *, field: str = "", remedy: str = "") -> None:
        super().__init__(f"the {label} says: {reason} (error {code})", field=field, remedy=remedy, reason=self.REASON)
        self.number = code
        self.answer = reason


class ImportSession:
    """One connection in autocommit mode. Errors of the driver become StatementRefused or ServerUnreachable."""

    def __init__(self, label: str, connection: Any) -> None:
        self._label = label
        self._connection = connection
        announced = str(connection.get_server_info()).removeprefix("5.5.5-")  # MariaDB's prefix for old clients
        self.is_mariadb = "MariaDB" in announced
        self.version = tuple(map(int, re.findall(r"\d+", announced)[:3]))
        self._largest = int(self.column("select @@max_allowed_packet limit 1")[0])

    @property
    def is_legacy(self) -> bool:
        """Whether the server is MariaDB, or older than MySQL 8."""
        return self.is_mariadb or self.version < (8,)

    @property
    def warnings(self) -> int:
        """The number of warnings of the last statement."""
        return int(self._connection._result.warning_count)

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""
        if (result := self._connection._result) and result.field_count:  # the driver reads no status after rows
            with self._mapping_errors():
                self._connection.ping(reconnect=False)
        return bool(self._connection.server_status & SERVER_STATUS.SERVER_STATUS_IN_TRANS)

    @property
    def autocommits(self) -> bool:
        """Whether the variable autocommit is on."""
        return bool(self._connection.get_autocommit())

    def run(self, statements: str | bytes) -> list[int]:
        """Run statements in one round trip, and return the row count of each."""
        data = encode(statements) if isinstance(statements, str) else statements
        if len(data) + 1 >= self._largest:  # the server would disconnect, which would look like an outage
            reason = f"a statement of {len(data)} bytes is too long"
            raise StatementRefused(
                self._label,
                _TOO_LARGE,
                reason,
                field="spec.parameters",
                remedy="raise max_allowed_packet in spec.parameters",
            )
        with self._mapping_errors(), self._connection.cursor() as cursor:
            counts = [cursor.execute(data)]
            while cursor.nextset():
                counts.append(cursor.rowcount)
            return counts

    def attempt(self, statement: str) -> str:
        """Run a statement. Return the server's error message, or "" on success."""
        try:
            self.run(statement)
        except StatementRefused as error:
            return error.answer
        return ""

    def ask(self, query: str) -> list[tuple[str, ...]]:
        """Return all rows of a query as strings. NULL becomes an empty string."""
        return [tuple(decode(value or b"") for value in row) for row in self.stream(query)]

    def column(self, query: str) -> list[str]:
        """Return the first column of all rows."""
        return [row[0] for row in self.ask(query)]

    def stream(self, query: str) -> Generator[tuple[bytes | None, ...]]:
        """Yield rows as they arrive. If the caller stops early, the session is closed."""
        with self._mapping_errors():
            cursor = self._connection.cursor(SSCursor)
            cursor.execute(encode(query))
            result = self._connection._result
            try:
                yield from iter(cursor.fetchone, None)
            finally:
                if result.unbuffered_active:  # the driver would read the rest of a table, however large
                    result.unbuffered_active = False
                    self._connection._force_close()

    def stream_packets(self, command: int, body: bytes) -> Iterator[bytes]:
        """Send a command for which the driver has no method, and yield the packets of its answer."""
        with self._mapping_errors():
            self._connection._execute_command(command, body)
            while not (packet := self._connection._read_packet()).is_eof_packet():
                yield packet.get_all_data()

    def is_lost(self) -> bool:
        """Return whether the connection is known to have ended."""
        return not self._connection.open

    def interrupt(self) -> None:
        """Shut down the socket, so that a query running in another thread fails immediately."""
        if wire := self._connection._sock:
            with suppress(OSError):  # the other thread has closed it meanwhile
                wire.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the connection, which rolls back its transaction and releases its locks."""
        if self._connection.open:
            self._connection.close()

    @contextmanager
    def _mapping_errors(self) -> Iterator[None]:
        try:
            yield
        except pymysql.MySQLError as error:
            code, reason = _explain(error)
            if code in _AWAY or (code == _BY_OPTION and "read-only" in reason) or not self._connection.open:
                raise ServerUnreachable(
                    f"the {self._label} is unreachable ({reason})", remedy="run the command again"
                ) from None
            raise StatementRefused(self._label, code, reason) from None


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlServer:
    """The connection parameters of the source or target server."""

    label: str  # "source" or "target"
    uri: MysqlUri

    @property
    def database(self) -> str:
        """The database that the user has named; empty for none."""
        return self.uri.database

    @contextmanager
    def session(self, *, plain: bool = False) -> Iterator[ImportSession]:
        """Open a session without a default database. Apply the import's session settings, unless `plain` is set."""
        uri = replace(self.uri, database="", password=self.uri.password or os.environ.get(ENV_PASSWORD, ""))
        flags = CLIENT.MULTI_STATEMENTS | (0 if plain else CLIENT.FOUND_ROWS)
        try:
            connection = uri.connect(
                seconds=CONNECT_S, use_unicode=False, conv={}, client_flag=flags, program_name=APPLICATION
            )
        except pymysql.MySQLError as error:
            raise explain_no_connection(self.label, _explain(error)[1]) from None
        with closing(ImportSession(self.label, connection)) as session:
            if not plain:
                session.run(f"{SETTINGS}; do get_lock({OWN_SESSION.format('connection_id()')}, 0)")
            yield session


def _explain(error: Exception) -> tuple[int, str]:
    match error.args:
        case (int(code), str(reason)):
            return code, " ".join(reason.split()) or "the connection is closed"
    return 0, str(error)


def encode(text: str) -> bytes:
    """Encode SQL text as UTF-8, converting surrogate escapes back to the bytes that they stand for."""
    return text.encode(errors="surrogateescape")


def decode(data: bytes) -> str:
    """Decode UTF-8 without loss. Invalid bytes become surrogate escapes, which `encode` converts back."""
    return data.decode(errors="surrogateescape")


def unquote_name(text: str) -> str:
    """Remove the quoting from an identifier, or from the user or host part of an account name."""
    return text[1:-1].replace(text[0] * 2, text[0]) if text[:1] in ("`", "'", '"') else text


def quote_text(*texts: str) -> str:
    """Return string literals with commas between them."""
    return ", ".join("'" + text.replace("\\", "\\\\").replace("'", "''") + "'" for text in texts)
