"""A mysqld as its clients see it, stock or of Borealis, and how far it has come by its GTIDs."""

import re
from dataclasses import dataclass, field
from typing import Any, Final

import pymysql

from benchmarks.processes import COMMAND_S, BenchmarkFailed

type Session = pymysql.Connection[Any]
FOLLOW_S: Final = 600  # for which a replica may be behind


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """Address and credentials of a database."""

    host: str
    port: int
    user: str
    name: str
    password: str = field(default="", repr=False)

    def connect(self) -> Session:
        """Open a session in autocommit mode, over TLS if the server offers it."""
        return pymysql.connect(
            host=self.host,
            port=self.port,
            user=self.user,
            password=self.password,
            database=self.name,
            autocommit=True,
            connect_timeout=10,
            read_timeout=COMMAND_S,
        )

    def ask(self, *statements: str) -> Any:
        """Run statements in a session of their own, and return what `ask` returns for the last one."""
        with self.connect() as session:
            return [ask(session, statement) for statement in statements][-1]


def ask(session: Session, statement: str, *values: object) -> Any:
    """Run a statement, and return the first value of its result; None if it has no rows."""
    with session.cursor() as cursor:
        cursor.execute(statement, values or None)
        row = cursor.fetchone()
    return row[0] if row else None


def executed(session: Session) -> str:
    """Return the set of all GTIDs that a server has committed."""
    return str(ask(session, "SELECT @@global.gtid_executed"))


def count_commits(server: Server) -> int:
    """Return the number of transactions that a server has committed or replayed."""
    with server.connect() as session:
        spans = re.findall(r":(\d+)(?:-(\d+))?", executed(session))
    return sum(int(last or first) - int(first) + 1 for first, last in spans)


def await_gtids(replica: Session, gtids: str) -> None:
    """Wait until a replica has committed these transactions. The server waits, so nothing is polled."""
    if ask(replica, "SELECT WAIT_FOR_EXECUTED_GTID_SET(%s, %s)", gtids, FOLLOW_S) != 0:
        raise BenchmarkFailed(f"the replica at {replica.host}:{replica.port} does not follow within {FOLLOW_S} s")


def await_replay(writer: Server, *replicas: Server) -> None:
    """Wait until each replica has committed the writer's transactions of this moment."""
    with writer.connect() as session:
        gtids = executed(session)
    for replica in replicas:
        with replica.connect() as session:
            await_gtids(session, gtids)
