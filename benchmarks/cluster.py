"""A cluster of PostgreSQL in local mode."""

from borealis_engine.contract.engines import POSTGRESQL
from borealis_manage.operations.access import Login

from benchmarks.local_cluster import LocalCluster
from benchmarks.pgbench import Database


class Cluster(LocalCluster[Database]):
    """A cluster whose clients are psycopg and pgbench."""

    engine = POSTGRESQL

    def describe(self, login: Login) -> Database:
        """Return a login as libpq takes it."""
        return Database(host=login.host, port=login.port, user=login.user, name=login.database, password=login.password)

    def flushed(self) -> int:
        """Return the end of the log that PostgreSQL has flushed, in bytes."""
        with self.database.connect() as connection:
            row = connection.execute("SELECT (pg_current_wal_flush_lsn() - '0/0'::pg_lsn)::bigint").fetchone()
        return int(str(row[0])) if row is not None else 0
