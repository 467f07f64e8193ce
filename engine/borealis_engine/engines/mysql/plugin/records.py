"""Turns the plugin's reports (session.c) into the events of the audit log. Pure.

Invariant: user-supplied text cannot change the meaning of a report, because each text is a length-prefixed field.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Final

from borealis_engine.contract.audit import LogEvent, RecordKind, render_time
from borealis_engine.engines.mysql.plugin.commands import CLASSES, JOINING, MAY_READ, name_command
from borealis_engine.engines.mysql.plugin.frames import decode_query, split_fields
from borealis_engine.engines.mysql.plugin.lexer import split_code
from borealis_engine.engines.mysql.plugin.passwords import hide_in_statement
from borealis_engine.engines.mysql.series import RENAMED_COMMANDS
from borealis_engine.engines.mysql.sql.session import AGENT

TLS_REQUIRED: Final = 3159  # ER_SECURE_TRANSPORT_REQUIRED
SCHEDULER: Final = "event scheduler"  # the identity of a statement without a login
_SUBQUERY: Final = re.compile(r"(?i)select|table")
_BEFORE_TARGET: Final = ("create", "temporary", "into", "truncate")  # after these, TABLE names the target of a write
_REASONS: Final = {
    1040: "too many connections", 1044: "access to the database is denied", 1045: "access denied",
    1049: "unknown database", 1203: "too many connections of the user", 1226: "the user has exceeded a limit",
    1862: "the password has expired", 3118: "the account is locked", TLS_REQUIRED: "TLS is required",
    3955: "the account is blocked after failed logins",
}  # fmt: skip


@dataclass(frozen=True, slots=True, kw_only=True)
class PluginReport:
    """One audit report from the plugin: a login, a logout or a statement."""

    kind: str  # login, logout, statement, or agent for a statement of the agent
    time: str
    connection: int
    error: int
    truncated: bool
    rest_may_read: bool  # the truncated part contains a keyword that can begin a subquery
    role: str
    client: str
    database: str
    name: str  # for a statement, its type; for a login, "TLS" or empty
    text: str  # for a statement, the query; for a login, the result of the token check


def parse_report(content: bytes) -> PluginReport:
    """Parse a frame's content into a report. Raise ValueError if it is malformed."""
    *fields, text = split_fields(content)
    kind, at, connection, error, cut, role, client, database, name, charset = (
        field.decode(errors="backslashreplace") for field in fields
    )
    return PluginReport(
        kind=kind,
        time=render_time(int(at) / 1000),
        connection=int(connection),
        error=int(error),
        truncated=bool(cut),
        rest_may_read=cut == "reads",
        role=role,
        client=client,
        database=database,
        name=RENAMED_COMMANDS.get(name, name),
        text=decode_query(text, charset or "utf8mb4", "backslashreplace"),
    )


class ReportParser:
    """Converts one server's plugin reports into audit events, and tracks its open sessions."""

    def __init__(self, server: str, take_identity: Callable[[str], str], *, reads: bool) -> None:
        """Create a parser that turns one mysqld's plugin reports into audit events.

        `server` identifies that mysqld, to make its connection IDs unique in the audit log. `take_identity` looks up
        the user behind a token login. `reads` says whether statements of the audit class `read` are recorded.
        """
        self._server = server
        self._take_identity = take_identity
        self._reads = reads
        self._logins: dict[int, LogEvent] = {}  # by connection, until the logout

    def parse(self, report: PluginReport) -> list[LogEvent]:
        """Return the audit events for a report."""
        if report.kind == "login":
            return [self._parse_login(report)]
        if report.kind == "logout":
            login = self._logins.pop(report.connection)
            return [replace(login, time=report.time, kind=RecordKind.LOGOUT, message="disconnection")]
        return list(self._parse_statement(report))

    def end_sessions(self, time: str) -> list[LogEvent]:
        """Return logout events for the sessions that were open when the server exited."""
        logins = self._logins.values()
        self._logins = {}
        return [replace(each, time=time, kind=RecordKind.LOGOUT, message="MySQL has ended") for each in logins]

    def _parse_login(self, report: PluginReport) -> LogEvent:
        accepted = report.text.startswith("+")
        detail = report.text[1:]
        identity = self._take_identity(detail) if accepted else ""
        if report.error:
            reason = f"{_REASONS.get(report.error, 'the login has failed')} (error {report.error})"
            message = f"{reason}: {detail}" if detail and not accepted else reason
            return self._make_event(report, RecordKind.LOGIN_FAILED, message, identity)
        how = f"by {'token' if accepted else 'password'}, {'with' if report.name else 'without'} TLS"
        login = self._make_event(report, RecordKind.LOGIN, f"connection authorized {how}", identity or report.role)
        self._logins[report.connection] = login
        return login

    def _parse_statement(self, report: PluginReport) -> Iterator[LogEvent]:
        login = self._logins.get(report.connection)
        if report.kind == "agent":
            identity = AGENT
        elif login:
            identity = login.identity
        else:
            identity = SCHEDULER
        message = name_command(report.name) + (f" failed with error {report.error}" if report.error else "")
        event = self._make_event(report, RecordKind.STATEMENT, message, identity)
        statement = hide_in_statement(report.text)
        yield replace(event, statement=statement, statement_class=CLASSES.get(report.name, "misc"))
        if self._reads and report.kind != "agent" and _also_reads(report):
            yield replace(event, statement=statement, statement_class="read")

    def _make_event(self, report: PluginReport, kind: RecordKind, message: str, identity: str) -> LogEvent:
        return LogEvent(
            time=report.time,
            kind=kind,
            message=message,
            role=report.role,
            identity=identity,
            client=report.client,
            database=report.database,
            session=f"{self._server}.{report.connection:x}",
            truncated=report.truncated,
        )


def _also_reads(report: PluginReport) -> bool:
    """Return whether a statement that is not itself a query, such as a write, must also be audited as a read.

    It must if it reads a table, as INSERT ... SELECT does, or if its reported text is truncated and the missing part
    may read one.
    """
    if report.name not in MAY_READ:
        return False
    if report.name in JOINING or report.name.endswith("_select") or report.rest_may_read:
        return True
    keys = pairwise(token.key for token in split_code(report.text)) if _SUBQUERY.search(report.text) else ()
    return any(key == "select" or (key == "table" and before not in _BEFORE_TARGET) for before, key in keys)
