"""The PostgreSQL driver and SQL statements for the agent's tests. This implements `testing.dialect.Dialect`."""

import psycopg
from psycopg import errors
from psycopg.rows import TupleRow

from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.status import DatabaseSpec


class PostgresDialect:
    """Talks to PostgreSQL through psycopg."""

    error: type[Exception] = psycopg.Error
    connection_error: type[Exception] = psycopg.OperationalError
    shutdown_error: type[Exception] = errors.AdminShutdown
    read_only_error: type[Exception] = errors.ReadOnlySqlTransaction
    cancelled_error: type[Exception] = errors.QueryCanceled
    io_error: type[Exception] = errors.IoError

    clock = "select to_json(clock_timestamp()) #>> '{}'"
    flushed_lsn = "select pg_current_wal_flush_lsn()::text"
    session = "select pg_backend_pid()"
    waits_for_volume = "select 1 from pg_stat_activity where pid = %s and wait_event = 'SyncRep'"
    cancel = "select pg_cancel_backend(%s)"
    terminate = "select pg_terminate_backend(%s)"
    terminates_at_once = False
    write_filler = "select pg_logical_emit_message(true, 'filler', repeat('x', 4000000))"
    tidy = "vacuum"
    long_sleep = "select pg_sleep(60)"

    shutdown_words = "terminating connection due to administrator command"
    paused = "recovery has paused"

    async def connect(self, address: str, spec: DatabaseSpec, **options: str) -> psycopg.AsyncConnection[TupleRow]:
        """Connect over TCP as the master user; `options` are libpq's."""
        conninfo = psycopg.conninfo.make_conninfo(
            hostaddr=address,
            port=POSTGRESQL.port,
            user=spec.master_username,
            password=spec.master_password,
            dbname=spec.database_name or POSTGRESQL.default_database,
            connect_timeout=5,
            **options,
        )
        return await psycopg.AsyncConnection.connect(conninfo, autocommit=True)

    def prepare(self, name: str, statement: str) -> tuple[str, ...]:
        """Return the statements of a prepared transaction."""
        return "begin", statement, f"prepare transaction '{name}'"

    def finish_prepared(self, name: str, verb: str) -> str:
        """Return COMMIT PREPARED or ROLLBACK PREPARED."""
        return f"{verb} prepared '{name}'"

    def series(self, first: int, last: int) -> str:
        """Return a FROM clause item that yields the integers from `first` to `last` in a column named `i`."""
        return f"generate_series({first}, {last}) i"

    def checksum(self, column: str) -> str:
        """Return the sum of the column's hashes."""
        return f"sum(hashtext({column}))"
