"""Converts PostgreSQL's jsonlog messages (utils/error/jsonlog.c) into log events. No I/O.

Invariant: user-supplied text cannot change the meaning of a message. That depends on `func_name`, the function of
PostgreSQL or pgaudit that raised it. PostgreSQL escapes every value, so a value cannot end its field or its line.
"""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from borealis_engine.contract.audit import FOR_ALL_ROLES, LogEvent, RecordKind
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.proxy import PROXY_ROLE
from borealis_engine.engines.postgres.audit.passwords import hide_in_failure, hide_in_message, hide_in_statement
from borealis_engine.engines.postgres.settings import STANDBY_NAME
from borealis_engine.engines.postgres.sql.proxy_role import LOGIN_STATE
from borealis_engine.engines.postgres.sql.session import AGENT

type Message = Mapping[str, Any]
TRUNCATED: Final = "truncated"  # a key that `parse_long_line` adds
_PLACE: Final = ',"func_name":"'  # begins the short fields that follow all texts
# The longest beginning of a line that ends within a string, between two of its characters
_HEAD: Final = re.compile(r'\{(?:"\w+":(?:"(?:[^"\\]|\\.)*+"|-?\d+),)*"\w+":"(?:[^"\\]|\\u\w{4}|\\[^u])*+')
_CSV: Final = r'("(?:[^"]|"")*+"?|[^,]*)'
# Number, class, command, type and name of the object, and statement (log_audit_event, pgaudit.c)
_AUDIT: Final = re.compile(rf"AUDIT: \w+,(\d+,\d+),(\w+),{_CSV},{_CSV},{_CSV},{_CSV}")
_AUTHENTICATED: Final = re.compile(r'(?s)connection authenticated: identity="(.*)" method=\S+ ')
_UNKNOWN: Final = "???"  # the command for a table that a statement reaches only through another, such as a partition
# pgaudit puts this in place of all text after the word "password". Before 17 that includes the query's later statements
_REDACTED: Final = " <REDACTED>"
_STRAY_BYTE: Final = re.compile("[\udc80-\udcff]")  # as `surrogateescape` decodes it
_TEMPORARY: Final = "create function pg_temp."  # `sql.hot_pages` does that every few seconds
_AGENTS: Final = (f" application_name={AGENT}", f" application_name={STANDBY_NAME}")


def parse_line(line: bytes) -> Message:
    """Parse one line of PostgreSQL's jsonlog. Raise ValueError if it is not a complete log message."""
    message = json.loads(_decode(line))
    if not isinstance(message, dict) or "timestamp" not in message:
        raise ValueError("it is not a log message")
    return message


def parse_long_line(head: bytes, tail: bytes) -> Message:
    """Parse a jsonlog line that was so long that only its beginning (`head`) and its end (`tail`) were kept.

    Raise ValueError if the line is not a well-formed log message.
    """
    begun = _HEAD.match(_decode(head))
    _, place, rest = tail.rpartition(_PLACE.encode())
    if begun is None or not place:
        raise ValueError("it is not a log message")
    return {**parse_line(f'{begun[0]}"'.encode() + place + rest), TRUNCATED: True}


def _decode(line: bytes) -> str:
    """Return the text of a line. A database logs in its own encoding: bytes that are not UTF-8 are spelt in hex."""
    text = line.decode(errors="surrogateescape")
    return text if text.isascii() else _STRAY_BYTE.sub(lambda byte: rf"\\x{ord(byte[0]) & 0xFF:02x}", text)


def describe_message(message: Message) -> LogEvent:
    """Convert a message to a server log event, formatted as with log_error_verbosity=verbose."""
    statement = message.get("statement", "")
    failed = message.get("internal_query", "") + statement
    parts = {
        message.get("error_severity"): f"{message.get('state_code', '00000')}: "
        + hide_in_message(message.get("message", ""), failed),
        "DETAIL": hide_in_message(message.get("detail", ""), failed),
        "HINT": hide_in_message(message.get("hint", ""), failed),
        "QUERY": hide_in_failure(message.get("internal_query", "")),
        "CONTEXT": hide_in_failure(message.get("context", "")),
        "LOCATION": f"{message.get('func_name')}, {message.get('file_name')}:{message.get('file_line_num')}",
        "STATEMENT": hide_in_failure(statement),
    }
    text = "\n".join(f"{label}:  " + part.replace("\n", "\n\t") for label, part in parts.items() if part)
    return _make_event(message, RecordKind.MESSAGE, text)


def _make_event(message: Message, kind: RecordKind, text: str, **more: Any) -> LogEvent:
    stamp = message["timestamp"]  # such as "2026-05-04 03:02:01.000 UTC"
    return LogEvent(
        time=f"{stamp[:10]}T{stamp[11:23]}Z",
        kind=kind,
        message=text,
        role=message.get("user", ""),
        client=message.get("remote_host", ""),
        database=message.get("dbname", ""),
        session=message.get("session_id", ""),
        truncated=TRUNCATED in message,
        **more,
    )


@dataclass(slots=True, kw_only=True)
class _Login:
    """The state of one connection, accumulated from its earlier log messages."""

    identity: str = ""
    refusal: str = ""  # why the agent has refused its token
    authorized: bool = False
    of_agent: bool = False  # only its changes of schemas and roles are recorded: it connects every few seconds
    statement: str = ""  # pgaudit's number of the last statement
    classes: set[str] = field(default_factory=set)  # the audit classes already recorded for that statement

    def note_class(self, statement: str, statement_class: str) -> bool:
        """Record that a statement was audited under a class, such as READ. Return False if it already was.

        This filters out duplicates, because pgaudit logs a statement once for each table that it uses.
        """
        if statement != self.statement:
            self.statement = statement
            self.classes = set()
        new = statement_class not in self.classes
        self.classes.add(statement_class)
        return new


class AuditParser:
    """Finds the events of the audit log in the messages of one server."""

    def __init__(self, take_identity: Callable[[str], str]) -> None:
        """Create a parser that turns one server's log messages into audit events.

        For a login with a token, PostgreSQL logs only a unique ticket that the agent has issued. `take_identity`
        returns the authenticated identity for such a ticket.
        """
        self._take_identity = take_identity
        self._logins: dict[int, _Login] = {}  # by process id, until the logout or the failure

    def parse(self, message: Message) -> list[LogEvent]:
        """Return the events of a message, for the audit log and for the server log."""
        match message.get("error_severity"), message.get("func_name"):
            case "LOG", "log_audit_event":
                return self._parse_statement(message, self._logins.get(message["pid"]) or _Login())
            case "LOG", "BackendInitialize" | "set_authn_id" | "PerformAuthentication" | "log_disconnections":
                return self._parse_session(message)
            case "LOG", "CheckLDAPAuth":
                refusal = message.get("detail", "").removeprefix("LDAP diagnostics: ")
                self._logins[message["pid"]] = _Login(refusal=refusal)
            case "FATAL", _ if "user" in message:
                return [*self._parse_failure(message), describe_message(message)]
        return [describe_message(message)]

    def _parse_session(self, message: Message) -> list[LogEvent]:
        """Return the login or logout event, if any, for a message of log_connections or log_disconnections.

        The authenticated identity is remembered for the connection's later events. The agent's sessions are ignored.
        """
        pid = message["pid"]
        text = message.get("message", "")
        kind = None
        login = self._logins.pop(pid, None) or _Login()
        if found := _AUTHENTICATED.match(text):
            self._logins[pid] = _Login(identity=self._take_identity(found[1]) or found[1])
        elif message["func_name"] == "PerformAuthentication":
            login.authorized = True
            login.of_agent = _is_local_superuser(message) and text.endswith(_AGENTS)
            self._logins[pid] = login
            kind = RecordKind.LOGIN
        elif message["func_name"] == "log_disconnections":
            kind = RecordKind.LOGOUT
        return [] if kind is None or login.of_agent else [_make_event(message, kind, text, identity=login.identity)]

    def _parse_statement(self, message: Message, login: _Login) -> list[LogEvent]:
        found = _AUDIT.match(message["message"])
        if found is None:  # of an unknown version of pgaudit
            return [replace(describe_message(message), kind=RecordKind.GAP)]
        number, kind, *about, statement = (_unquote(each) for each in found.groups())
        if kind in ("READ", "WRITE"):
            if not login.note_class(number, kind):
                return []
            del about[1:]  # the first table would appear to be the only one
        elif about[0] == _UNKNOWN and about[2]:
            return []
        if login.of_agent and (kind.lower() not in FOR_ALL_ROLES or statement.lstrip().startswith(_TEMPORARY)):
            return []
        if (message.get("user"), statement) == (PROXY_ROLE, LOGIN_STATE):  # each pod of the proxy runs it every second
            return []
        return [
            _make_event(
                {**message, TRUNCATED: True} if statement.endswith(_REDACTED) else message,
                RecordKind.STATEMENT,
                " ".join(filter(None, about)),
                statement_class=kind.lower(),
                statement=hide_in_statement(statement),
                identity=AGENT if login.of_agent else login.identity,
            )
        ]

    def _parse_failure(self, message: Message) -> list[LogEvent]:
        """Return a failed-login event if this FATAL error occurred during connection startup.

        A login can still fail after "connection authorized", when PostgreSQL checks the role and the database.
        """
        login = self._logins.get(message["pid"]) or _Login()
        if login.authorized and message.get("ps") != "startup":
            return []
        self._logins.pop(message["pid"], None)
        text = ": ".join(filter(None, (hide_in_message(message.get("message", ""), ""), login.refusal)))
        event = _make_event(message, RecordKind.LOGIN_FAILED, text, identity=login.identity)
        return [] if _is_local_superuser(message) else [event]


def _is_local_superuser(message: Message) -> bool:
    return message.get("user") == SUPERUSER and message.get("remote_host") == "[local]"


def _unquote(value: str) -> str:
    return value[1:].removesuffix('"').replace('""', '"') if value.startswith('"') else value
