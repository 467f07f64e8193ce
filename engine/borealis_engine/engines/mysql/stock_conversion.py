"""MySQL's `StockConversion`.

Invariant: the stock server can replicate from the cluster that it came from. So no transaction with a GTID is committed
here, and the tables and accounts stay to which the cluster's binlog refers. None of these accounts can log in.
"""

import asyncio
import os
import secrets
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from borealis_engine.contract.monitoring import MONITOR_ROLE
from borealis_engine.contract.mysql_names import quote_name, render_xid
from borealis_engine.engines.mysql import creation, settings
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.history import cuts
from borealis_engine.engines.mysql.plugin.tokens import TOKEN_PLUGIN
from borealis_engine.engines.mysql.series import SERIES
from borealis_engine.engines.mysql.server import MysqlServer
from borealis_engine.engines.mysql.sql.events import restore_events
from borealis_engine.engines.mysql.sql.schema import AGENT_ACCOUNT
from borealis_engine.engines.mysql.sql.session import AGENT_HOST, Session
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.instance.sql_engine.stock_conversion import StockDirectory, choose_superuser, describe_prepared
from borealis_engine.service.host.account import Account

USUAL_NAMES: Final = ("root", "superuser", "mysql_superuser")
OPTION_FILE: Final = "my.cnf"
HEAD: Final = "# Written by `borealis export`. All other options have MySQL's defaults.\n[mysqld]\n"
# Users' grants and programs depend on these, and so does replication from the cluster
KEPT: Final = (
    "character_set_server",
    "partial_revokes",
    "gtid_mode",
    "enforce_gtid_consistency",
    "log_bin_trust_function_creators",
    "disabled_storage_engines",
)
# With these, any user can start the server. Paths are relative to the data directory
PRIVATE: Final[Mapping[str, str]] = {
    "bind_address": "127.0.0.1",
    "socket": "mysql.sock",
    "pid_file": settings.PID_FILE,
    "log_error": "error.log",
    "secure_file_priv": "NULL",
    "mysqlx": "OFF",
}
NO_EVENTS: Final[Mapping[str, str]] = {"event_scheduler": "OFF"}  # a replica of the cluster would diverge
EVENTS_HELD: Final = (
    f"scheduled events do not run: remove event_scheduler from {OPTION_FILE} when this server takes over"
)
_OWN_OBJECTS: Final = """
    select routine_type, routine_name from information_schema.routines where routine_schema = 'mysql'
    union all select 'VIEW', table_name from information_schema.views where table_schema = 'mysql'
"""
_BY_TOKEN: Final = "select user, host from mysql.user where lower(plugin) = lower(%s) order by 1, 2"


class MysqlStockConversion:
    """Prepares a data directory for the stock server of one installed release series."""

    def __init__(self, binaries: MysqlBinaries) -> None:
        self._binaries = binaries

    async def convert(self, server: Server, data: Path, *, superuser: str, password: str) -> StockDirectory:
        """Clean the schema `mysql`, rename the agent's account, shut the server down, and write its option file."""
        assert isinstance(server, MysqlServer)
        warnings = await restore_events(server.sessions)
        async with server.sessions.open() as session:
            accounts = await session.rows("select user, host from mysql.user")
            # A usual name must not hide a user's account of another host from local clients
            taken = {_to_text(user) for user, host in accounts if host == AGENT_HOST or not superuser}
            has_events = bool(await session.rows("select 1 from information_schema.events where status = 'ENABLED'"))
            superuser = choose_superuser(superuser, USUAL_NAMES, taken)
            if prepared := await session.rows("xa recover convert xid"):
                warnings.append(describe_prepared([render_xid(kind, size, data) for kind, size, _, data in prepared]))
            await _drop_own_objects(session)
            without_password = await _replace_token_logins(session)
            await session.rows(f"alter user {AGENT_ACCOUNT} identified by %s with max_user_connections 0", (password,))
            # No account has this name, but a major upgrade leaves a proxy privilege for root, which blocks the renaming
            await session.rows("drop user if exists %s@%s", (superuser, AGENT_HOST))
            await session.rows(f"rename user {AGENT_ACCOUNT} to %s@%s", (superuser, AGENT_HOST))
        await server.shut_down(is_current=True)
        await server.aclose()
        await asyncio.to_thread(self._make_stock, data, NO_EVENTS if has_events else {})
        if has_events:
            warnings.append(EVENTS_HELD)
        return StockDirectory(
            superuser=superuser,
            without_password=tuple(without_password),
            extensions=SERIES[self._binaries.major].components,
            warnings=tuple(warnings),
        )

    def render_start(self, data: Path, account: Account | None) -> list[str]:
        """Return a call of mysqld that reads no option file other than the directory's."""
        owner = account.name if account else "root"
        as_owner = [f"--user={owner}"] if os.geteuid() == 0 else []
        places = [f"--defaults-file={data / OPTION_FILE}", f"--datadir={data}"]
        return [self._binaries.path("mysqld"), *places, *as_owner, "--daemonize"]

    def _make_stock(self, data: Path, more: Mapping[str, str]) -> None:
        own = {**settings.FORMAT, **settings.REPLICATION}
        options = {
            **creation.read_creation_options(data),
            **{name: own[name] for name in KEPT},
            **SERIES[self._binaries.major].options,
            **PRIVATE,
            **more,
            "server_id": str(2 + secrets.randbelow((1 << 32) - 2)),
        }
        (data / OPTION_FILE).write_text(HEAD + "".join(f"{name} = {value}\n" for name, value in options.items()))
        shutil.rmtree(data / settings.TEMPORARY)
        for pattern in (f"{settings.BINLOG}.*", f"{settings.RELAY_LOG}.*", creation.FILE, cuts.FILE):
            for file in data.glob(pattern):
                file.unlink()


async def _drop_own_objects(session: Session) -> None:
    """Drop the replication channel and Borealis's programs, and lock its last login. No user can write `mysql`."""
    await session.rows("reset replica all")
    for kind, name in await session.rows(_OWN_OBJECTS):
        await session.rows(f"drop {kind} mysql.{quote_name(name)}")
    await session.rows(f"alter user if exists '{MONITOR_ROLE}'@'{AGENT_HOST}' account lock")


async def _replace_token_logins(session: Session) -> list[str]:
    """Set an unknown password for each account of the token plugin, and return these accounts."""
    accounts = [(_to_text(user), _to_text(host)) for user, host in await session.rows(_BY_TOKEN, (TOKEN_PLUGIN,))]
    for account in accounts:
        statement = "alter user %s@%s identified with caching_sha2_password by %s"
        await session.rows(statement, (*account, secrets.token_urlsafe()))
    return [f"'{user}'@'{host}'" for user, host in accounts]


def _to_text(name: str | bytes) -> str:
    return name.decode() if isinstance(name, bytes) else name
