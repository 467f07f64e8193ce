"""PostgreSQL's `StockConversion`.

Invariant: users' objects, roles and privileges are unchanged, except that subscriptions are disabled.
"""

import asyncio
from contextlib import nullcontext
from pathlib import Path
from typing import Final

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.engines.postgres import recovery
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.extensions.descriptions import find_installation
from borealis_engine.engines.postgres.server import PostgresServer
from borealis_engine.engines.postgres.sql.collations import find_mismatches
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, rows, session, sql_errors
from borealis_engine.engines.postgres.statistics.culprits import decode_name
from borealis_engine.engines.postgres.stock import catalogs
from borealis_engine.engines.postgres.stock.files import make_stock
from borealis_engine.engines.postgres.stock.needs import Needs
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.instance.sql_engine.stock_conversion import StockDirectory, choose_superuser
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import ServerDied, SessionLost

USUAL_NAMES: Final = ("postgres", "superuser", "postgres_superuser")
# Nobody has ever connected to template0. A datconnlimit of -2 marks a database that is half dropped
_DATABASES: Final = """
    select oid, namesend(datname), datallowconn from pg_database
    where datname <> 'template0' and datconnlimit <> -2 order by datname
"""
_UNQUOTABLE: Final = frozenset('"$`\\')  # pg_ctl passes its paths to a shell, in double quotes
_WITHOUT_PASSWORD: Final = "select rolname from pg_authid where rolcanlogin and rolpassword is null"


class PostgresStockConversion:
    """Prepares a data directory for the stock server of one installed major version."""

    def __init__(self, binaries: Binaries) -> None:
        self._binaries = binaries

    async def convert(self, server: Server, data: Path, *, superuser: str, password: str) -> StockDirectory:
        """Clean the catalogs, rename the superuser, shut the server down, and write its configuration."""
        assert isinstance(server, PostgresServer)
        address = server.sql_address
        needs = Needs()
        with sql_errors():
            async with session(address) as connection:
                await connection.execute(catalogs.OWN_SESSION)
                taken = await _read_names(connection, "select rolname from pg_authid")
                superuser = choose_superuser(superuser, USUAL_NAMES, taken)
                await needs.survey_server(connection)
                await recovery.disable_subscriptions(address)
                await _clean_databases(connection, address, needs)
                await catalogs.clean_shared_catalogs(connection)
                await catalogs.rename_superuser(connection, superuser, password)
                without_password = await _read_names(connection, _WITHOUT_PASSWORD)
        await recovery.shut_down(server.process, data)
        await server.aclose()
        parameters = await asyncio.to_thread(needs.list_parameters, find_installation(self._binaries))
        await asyncio.to_thread(make_stock, data, parameters)
        return StockDirectory(
            superuser=superuser,
            without_password=tuple(sorted(without_password)),
            extensions=tuple(sorted(needs.extensions)),
            warnings=tuple(needs.warnings),
        )

    def render_start(self, data: Path, account: Account | None) -> list[str]:
        """Return a call of pg_ctl, which root makes as the owner of the files."""
        as_owner = ["runuser", "--user", account.name, "--"] if account else []
        start = [self._binaries.path("pg_ctl"), "start"]
        if _UNQUOTABLE.isdisjoint(str(data)):
            return [*as_owner, *start, "-D", str(data), "-l", str(data / "server.log")]
        return [*as_owner, "env", f"--chdir={data}", *start, "-D", ".", "-l", "server.log"]


async def _clean_databases(connection: Session, address: SqlAddress, needs: Needs) -> None:
    for oid, raw_name, is_open in await rows(connection, _DATABASES):
        database = decode_name(raw_name)
        is_reachable = bool(is_open) and database.encode() == raw_name
        try:
            async with nullcontext(database) if is_reachable else catalogs.admitting(connection, oid) as reached:
                await _clean_database(address, reached, database, needs)
        except SessionLost:
            raise
        except ServerDied as error:  # such as a locale that this machine does not have
            reason = " ".join(str(error).rpartition("FATAL:")[2].split())
            needs.warnings.append(
                f"database {database} cannot be opened here: {reason} It was exported, but not checked, and may still "
                f"have the extension {catalogs.AUDIT}"
            )


async def _clean_database(address: SqlAddress, reached: str, database: str, needs: Needs) -> None:
    """Clean the database that has the name `reached` at the moment, and the name `database` for the user."""
    async with session(address, reached) as connection:
        await connection.execute(catalogs.OWN_SESSION)
        kept = await catalogs.clean_database(connection)
        await needs.survey_database(connection, database)
        mismatches = await find_mismatches(connection, SUPERUSER)
    needs.warnings += (f"in database {database}, {mismatch}" for mismatch in mismatches)
    if kept:
        needs.warnings.append(
            f"in database {database}, your objects or prepared transactions may depend on {', '.join(kept)}, which "
            "pg_dump and pg_upgrade omit: remove those calls, or move the functions out of pg_catalog"
        )


async def _read_names(connection: Session, query: str) -> set[str]:
    return {str(name) for (name,) in await rows(connection, query)}
