"""The entry point of a restore on PostgreSQL. Only one restore per database runs at a time."""

from collections.abc import Callable
from pathlib import Path
from typing import Final

from borealis_manage.errors import NotFound
from borealis_manage.importing.postgres.servers import Database, column
from borealis_manage.restoring.names import find_tables, name_staging
from borealis_manage.restoring.postgres.clone import PastServer
from borealis_manage.restoring.postgres.databases import drop_staging, restore_database
from borealis_manage.restoring.postgres.sessions import enter
from borealis_manage.restoring.postgres.tables import restore_tables
from borealis_manage.restoring.retries import OTHER_RESTORE, retry_while_blocked
from borealis_manage.restoring.selection import require_other_name
from borealis_manage.restoring.values import RestoreRequest, RestoreResult, WriterAddress

# pg_dump writes literals by the first setting. The others let the server notice soon that the job's pod is gone
_OPTIONS: Final = (
    "-c standard_conforming_strings=on -c client_connection_check_interval=1s "
    "-c tcp_keepalives_idle=20 -c tcp_keepalives_interval=5"
)


def describe_server(label: str, writer: WriterAddress, password: str, authorities: Path) -> Database:
    """Return the connection parameters for a writer, with TLS verification.

    `label` names the server in messages, and `authorities` is the file with the trusted CA certificates.
    """
    parameters = {
        "host": writer.certified,
        "hostaddr": writer.address,
        "port": str(writer.port),
        "user": writer.user,
        "password": password,
        "dbname": "postgres",
        "sslmode": "verify-full",
        "sslrootcert": str(authorities),
        "application_name": "borealis restore",
        "keepalives_interval": "5",
        "options": _OPTIONS,
    }
    return Database(label=label, parameters=parameters)


def restore(past: Database, live: Database, request: RestoreRequest, show: Callable[[str], None]) -> RestoreResult:
    """Restore the requested tables or database from `past` into `live`. This modifies `past`, a disposable clone."""
    with past.session() as past_home, live.session() as home:
        clone = PastServer(past, past_home)
        paths = find_tables(request, clone.list_databases(), clone.list_tables)
        require_other_name(request, paths)
        database = paths[0][0]
        staging = name_staging(database)
        lock = "select 1 where pg_try_advisory_lock(hashtextextended(%s, 0))"
        retry_while_blocked(lambda: column(home, lock, staging), OTHER_RESTORE, show)
        drop_staging(home, staging)
        if not request.tables:
            return restore_database(clone, live, home, request, show)
        if not column(home, "select 1 from pg_database where datname = %s", database):
            raise NotFound(f"database {database} no longer exists", remedy="use `borealis database restore`")
        with enter(live, home, database) as target:
            return restore_tables(clone, target, paths, request, show)
