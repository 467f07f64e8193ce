"""Connections to the source and target databases. Passwords never appear in a command line or a message."""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final

import psycopg
from psycopg import sql
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from borealis_manage.errors import InvalidArgument, OperationFailed
from borealis_manage.importing.importer import APPLICATION, ServerUnreachable, explain_no_connection
from borealis_manage.phrases import Argument

type Session = psycopg.Connection[tuple[Any, ...]]
_DEFAULTS: Final = {"application_name": APPLICATION, "connect_timeout": "10", "keepalives_idle": "20"}
# These replace the settings of role and database. Both servers must also print equal values alike.
SETTINGS: Final = """
    set search_path = ''; set row_security = off; set default_transaction_read_only = off; set synchronous_commit = on;
    set statement_timeout = 0; set lock_timeout = '10s'; set client_encoding = 'UTF8';
    set standard_conforming_strings = on; set timezone = 'UTC'; set datestyle = 'ISO'; set intervalstyle = 'postgres';
    set extra_float_digits = 3; set bytea_output = 'hex'; set lc_monetary = 'C';
    set idle_in_transaction_session_timeout = 0; set xmloption = content; set array_nulls = on;
    select set_config(name, '0', false) from pg_settings where name in ('idle_session_timeout', 'transaction_timeout');
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Database:
    """The connection parameters of the source or target database."""

    label: str  # "source" or "target"
    parameters: Mapping[str, str] = field(repr=False)  # libpq's

    @property
    def conninfo(self) -> str:
        """The connection string without secrets, for a command line."""
        public = {key: value for key, value in self.parameters.items() if not key.endswith("password")}
        return make_conninfo("", **(_DEFAULTS | public))

    @property
    def environment(self) -> dict[str, str]:
        """The environment, including PGPASSWORD, for a program that connects with `conninfo`."""
        password = self.parameters.get("password")
        return {**os.environ, **({"PGPASSWORD": password} if password else {})}

    @contextmanager
    def session(self) -> Iterator[Session]:
        """Open a session in autocommit mode. Errors of the driver become CommandError or ServerUnreachable."""
        try:
            opened = psycopg.connect(make_conninfo("", **{**_DEFAULTS, **self.parameters}), autocommit=True)
        except psycopg.Error as error:
            raise explain_no_connection(self.label, explain(error)) from None
        with opened:
            try:
                opened.execute(SETTINGS)
                yield opened
            except psycopg.Error as error:
                if opened.broken or error.sqlstate is None or error.sqlstate.startswith("57P"):
                    raise ServerUnreachable(
                        f"a connection was lost ({explain(error)})", remedy="run the command again"
                    ) from None
                raise OperationFailed(
                    f"PostgreSQL says: {explain(error)}",
                    remedy="repair that, and run this again",
                    reason="StatementRefused",
                ) from None


def parse_uri(text: str, argument: Argument) -> dict[str, str]:
    """Parse a URI or connection string. The error for a malformed one does not quote it, to protect the password."""
    wrong = InvalidArgument(
        (argument, " is malformed"),
        field=argument,
        remedy="write postgresql://USER@HOST:PORT/DATABASE, and percent-encode signs",
    )
    try:
        found = {key: str(value) for key, value in conninfo_to_dict(text).items()}
    except psycopg.Error:
        raise wrong from None
    # A bare @ or / in a password moves a part of it into fields that messages quote
    if "@" in found.get("host", "") + found.get("port", "") + found.get("dbname", ""):
        raise wrong
    return found


def explain(error: psycopg.Error) -> str:
    """Return an error as one line, without the statement."""
    return " ".join((error.diag.message_primary or str(error)).split())


def attempt(session: Session, statement: str, note: str) -> Iterator[str]:
    """Run a statement. If the server rejects it, yield the warning text `note` followed by the server's error."""
    try:
        session.execute(statement)
    except psycopg.Error as error:
        if session.broken:
            raise
        yield f"{note} ({explain(error)})"


def column(session: Session, query: str, *values: object) -> list[Any]:
    """Return the first column of all rows."""
    return [row[0] for row in session.execute(query, values or None)]


def render(template: str, *names: str) -> str:
    """Return a statement with a quoted identifier for each `{}`."""
    return sql.SQL(template).format(*map(sql.Identifier, names)).as_string()


def render_block(code: str) -> str:
    """Return a statement that runs a block of PL/pgSQL."""
    return f"do {sql.quote(code)};"


def major_of(session: Session) -> int:
    """Return the server's major version."""
    return session.info.server_version // 10000
