"""The agent's own sessions on its PostgreSQL, as the superuser over the private unix socket.

Invariant: settings that users make for all sessions (timeouts, read-only, date formats, broken libraries) do not apply
here. So no parameter keeps the agent from its work.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final, Self

import psycopg
from psycopg.abc import Buffer
from psycopg.adapt import Loader

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.volume import Lsn, parse_lsn
from borealis_engine.engines.postgres.formats.majors import (
    OPTIONS_SINCE,
    SCRAM_ITERATIONS_SINCE,
    TRANSACTION_TIMEOUT_SINCE,
)
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.grid import until_next
from borealis_engine.service.host.errors import InstanceError, ServerDied, SessionLost, StatementFailed
from borealis_engine.volume.transport.tasks import expect_within

AGENT: Final = "borealis agent"  # application_name
RELOAD_S: Final = 10.0  # seconds until a new configuration must be in force
POLL_S: Final = 0.005
CONNECT_S: Final = 5  # seconds after which a server that admits no session counts as dead
PATIENT_CONNECT_S: Final = 120  # likewise if it may be slow: a new session may wait for many pages of a full cache
BATCH: Final = 1000  # rows that are converted in one turn of the event loop
_OWN_WAY: Final = {  # settings of the agent's sessions: value, and the first major version that knows it
    "statement_timeout": ("0", 15),
    "lock_timeout": ("0", 15),
    "idle_session_timeout": ("0", 15),
    "idle_in_transaction_session_timeout": ("0", 15),
    "transaction_timeout": ("0", TRANSACTION_TIMEOUT_SINCE),
    "default_transaction_read_only": ("off", 15),
    "default_transaction_isolation": (r"read\ committed", 15),
    "session_preload_libraries": ("", 15),
    "local_preload_libraries": ("", 15),
    "temp_file_limit": ("-1", 15),
    "session_replication_role": ("origin", 15),
    "deadlock_timeout": ("1s", 15),  # after it, autovacuum yields its lock
    "exit_on_error": ("off", 15),
    # The driver returns SQL_ASCII text as bytes, and does not know every other encoding
    "client_encoding": ("UTF8", 15),
    "datestyle": ("ISO", 15),  # the driver parses only this style
    "search_path": ("pg_catalog", 15),
    "scram_iterations": ("4096", SCRAM_ITERATIONS_SINCE),  # the driver hashes on the event loop, which blocks the agent
    "log_min_messages": ("warning", 15),  # the library notices a cancelled wait by its warning (`writer_rules`)
    "log_statement": ("none", 15),
    "log_duration": ("off", 15),
    "log_min_duration_statement": ("-1", 15),
    "log_min_duration_sample": ("-1", 15),
    "log_transaction_sample_rate": ("0", 15),
}
# For a session in a user's database, whose owner may have set a role for all sessions, or may hold locks for hours
OWN_AGAIN: Final = "set session authorization default; set role none; set lock_timeout = '2s'"
_PROGRESS = """
    select pg_is_in_recovery(), pg_last_wal_receive_lsn()::text, pg_last_wal_replay_lsn()::text,
           (select received_tli from pg_stat_wal_receiver)
"""

# SQLSTATEs of a session cancelled by replay (40001, or 40P01 for a buffer), of a terminated one, and of a connection
# that ended without one.
_LOST: Final = ("40001", "40P01", "57P01", None)
type Session = psycopg.AsyncConnection[tuple[object, ...]]
type Params = Sequence[object] | Mapping[str, object]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryState:
    """The progress of a standby. LSNs and the timeline are 0 while unknown."""

    in_recovery: bool
    receive: Lsn
    replay: Lsn
    timeline: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SqlAddress:
    """The address of PostgreSQL's private socket."""

    sockets: str
    port: int
    major: int  # PostgreSQL's major version
    plain: bool = False  # connect like a client, without the agent's own settings
    may_be_slow: Callable[[], bool] = lambda: False  # whether a session that has timed out gets PATIENT_CONNECT_S

    @property
    def options(self) -> str:
        """Return the settings of the agent's sessions, in the form of libpq's `options`."""
        if self.plain:
            return ""
        known = {name: value for name, (value, since) in _OWN_WAY.items() if self.major >= since}
        return " ".join(f"-c {name}={value}" for name, value in known.items())

    def conninfo(self, database: str = "postgres") -> str:
        """Return libpq's connection string."""
        return psycopg.conninfo.make_conninfo(
            host=self.sockets,
            port=self.port,
            user=SUPERUSER,
            dbname=database,
            connect_timeout=CONNECT_S,
            application_name=AGENT,
            options=self.options,
        )


class AnyTextLoader(Loader):
    """Decodes text leniently. The name of a database or role has the encoding of the session that has chosen it."""

    def load(self, data: Buffer) -> str:
        """Return the text, with an escape for each byte that is not valid UTF-8."""
        return bytes(data).decode(errors="backslashreplace")


class _WatchedCursor(psycopg.AsyncCursor[tuple[object, ...]]):
    """A cursor that reports an SQL statement which takes too long, naming the agent's task that runs it.

    The agent's sessions have no lock timeout, so a blocked statement would otherwise hang unnoticed.
    """

    async def execute(self, *given: Any, **named: Any) -> Self:
        task = asyncio.current_task()
        with expect_within(f"an SQL statement of {task.get_name() if task else 'the agent'}"):
            return await super().execute(*given, **named)


@asynccontextmanager
async def session(sql_address: SqlAddress, database: str = "postgres") -> AsyncIterator[Session]:
    """Open an autocommit session. A connection error becomes ServerDied, or SessionLost once the session was open."""
    died = ServerDied
    try:
        async with await _connect(sql_address, database) as connection:
            died = SessionLost
            connection.cursor_factory = _WatchedCursor
            if not sql_address.plain:
                connection.adapters.register_loader("name", AnyTextLoader)
            yield connection
    except (psycopg.OperationalError, psycopg.InterfaceError) as error:
        kind = died if error.sqlstate in _LOST else ServerDied
        raise kind(f"PostgreSQL does not answer: {str(error).strip()}") from error


async def _connect(sql_address: SqlAddress, database: str) -> Session:
    conninfo = sql_address.conninfo(database)
    try:
        return await psycopg.AsyncConnection.connect(conninfo, autocommit=True)
    except psycopg.errors.ConnectionTimeout:
        if not sql_address.may_be_slow():
            raise
    return await psycopg.AsyncConnection.connect(conninfo, autocommit=True, connect_timeout=PATIENT_CONNECT_S)


@contextmanager
def sql_errors(kind: type[InstanceError] = StatementFailed) -> Iterator[None]:
    """Re-raise any psycopg error inside the context as the exception class `kind`.

    Every method that the agent's engine-independent code calls needs this, since that code knows no driver's errors.
    """
    try:
        yield
    except psycopg.Error as error:
        raise kind(f"PostgreSQL refuses: {error}") from error


async def persist[T](sql_address: SqlAddress, work: Callable[[Session], Awaitable[T]]) -> T:
    """Call `work` with a session, and again with a new one whenever it is lost. So `work` must be safe to repeat.

    Replay may cancel any session of a standby, which does not mean that PostgreSQL has died. Raise ServerDied if no
    session can be opened.
    """
    backoff = Backoff(POLL_S)
    while True:
        with suppress(SessionLost):
            async with session(sql_address) as connection:
                return await work(connection)
        await backoff.wait()


async def rows(connection: Session, query: str, given: Params | None = None) -> list[tuple[object, ...]]:
    """Return all rows of a query. Other tasks run between two batches of a large result."""
    cursor = await connection.execute(query.encode(), given)
    found = await cursor.fetchmany(BATCH)
    while len(found) < cursor.rowcount:
        await asyncio.sleep(0)
        found += await cursor.fetchmany(BATCH)
    return found


def parse_integer(value: object) -> int:
    """Return a column of a row as an integer, whether the driver has delivered an int, a Decimal or text."""
    return int(str(value))


async def again_and_again(sql_address: SqlAddress, look: Callable[[Session], Awaitable[None]], every_s: float) -> None:
    """Call `look` with one session every `every_s` seconds, until cancelled. After an error a new session is opened."""
    backoff = Backoff(every_s)
    while True:
        with suppress(ServerDied, StatementFailed, psycopg.Error):
            async with session(sql_address) as connection:
                while True:
                    due = time.monotonic() + until_next(every_s)
                    await look(connection)
                    await asyncio.sleep(max(0.0, due - time.monotonic()))
        await backoff.wait()


async def read_recovery(connection: Session) -> RecoveryState:
    """Return how far a standby has received and replayed the WAL."""
    cursor = await connection.execute(_PROGRESS)
    row = await cursor.fetchone()
    assert row is not None
    in_recovery, receive, replay, timeline = row
    return RecoveryState(
        in_recovery=bool(in_recovery),
        receive=parse_lsn(str(receive)) if receive else Lsn(0),
        replay=parse_lsn(str(replay)) if replay else Lsn(0),
        timeline=parse_integer(timeline) if timeline else 0,
    )


async def reload(connection: Session) -> None:
    """Reload the configuration and wait until it takes effect. Raise ServerDied if that takes longer than RELOAD_S."""
    before = await _loaded_at(connection)
    await connection.execute("select pg_reload_conf()")
    try:
        async with asyncio.timeout(RELOAD_S):
            while await _loaded_at(connection) == before:  # noqa: ASYNC110 (PostgreSQL has no event for it)
                await asyncio.sleep(POLL_S)
    except TimeoutError as error:
        raise ServerDied(f"PostgreSQL has not read its configuration within {RELOAD_S:g} s") from error


async def _loaded_at(connection: Session) -> object:
    """Return this session's pg_conf_load_time(). Once it changes, the postmaster has reloaded its configuration too."""
    row = await (await connection.execute("select pg_conf_load_time()")).fetchone()
    return row


def has_grant_options(connection: Session) -> bool:
    """Return whether role memberships are per grantor and have INHERIT and SET options (PostgreSQL 16 and later)."""
    return connection.info.server_version // 10000 >= OPTIONS_SINCE
