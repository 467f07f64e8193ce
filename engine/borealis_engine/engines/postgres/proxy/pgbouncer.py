"""Runs PgBouncer as a child process, writes its configuration, and controls it through its admin console.

If a pool's attempt to connect to the writer fails, or PAUSE interrupts the attempt, PgBouncer disconnects each of the
pool's clients that begins a transaction, until an attempt succeeds (check_fast_fail, objects.c). So a planned pause
waits until no server connection is being opened, and after any pause the pools reconnect in advance.
"""

import asyncio
import logging
import os
import re
import signal
import ssl
import time
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, Final

import psycopg
from psycopg.rows import DictRow, dict_row

from borealis_engine.contract.audit import LogEvent
from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.proxy import PROXY_ROLE, ProxySettings
from borealis_engine.engines.postgres.proxy.configuration import IDLE_S, INI, render_files
from borealis_engine.engines.postgres.proxy.pgbouncer_log import TIME_ZONE, PgBouncerLog
from borealis_engine.engines.postgres.proxy.route import Target
from borealis_engine.engines.postgres.proxy.stale_pools import Pool, find_stale_databases
from borealis_engine.engines.postgres.sql.proxy_role import DATABASE
from borealis_engine.engines.postgres.sql.session import AnyTextLoader
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.host.account import Account, is_reachable
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.path_aliases import name_socket_folder
from borealis_engine.service.host.process import Launcher, ServerProcess, end_all_in

log = logging.getLogger(__name__)
LAUNCHER: Final = Launcher()
START_S: Final = 30.0
POLL_S: Final = 0.002
LOGINS_S: Final = 0.25  # how long a planned pause waits for server logins in progress to finish
RENEW_S: Final = 1.0  # the same before a RECONNECT or a RELOAD
NAMED: Final = 3  # if more databases need a RECONNECT, all are reconnected
# For this long after a pause, each pool with clients logs in eagerly. Without a limit, a failing one would flood the
# log
WARM_S: Final = 3.0
# After a stale plan, each transaction begins without prepared statements for so long. That covers IDLE_S, and the third
# of a second in which PgBouncer looks at its idle connections.
DISCARD_S: Final = 1.0
# A startup packet for a role that is always rejected
_KNOCK: Final = f"\0\3\0\0user\0{SUPERUSER}\0database\0{DATABASE}\0\0".encode()
type Console = psycopg.AsyncConnection[DictRow]


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyPlace:
    """The executable, working directory, listen address and OS user with which PgBouncer runs."""

    program: Path
    folder: Path  # its working directory, which belongs to `account`
    address: str  # at which it listens
    account: Account | None

    def write_files(self, settings: ProxySettings, writer: Target) -> None:
        """Rewrite PgBouncer's configuration files so that they point at `writer`."""
        roots = _read_system_roots() if settings.system_roots else ""
        files = render_files(
            settings, listen=self.address, writer=writer.address, system_roots=roots, audited=writer.audited
        )
        for name, text in files.items():
            draft = self.folder / f"{name}.new"
            draft.touch(mode=0o600)
            draft.write_text(text)
            if self.account is not None:
                os.chown(draft, self.account.uid, self.account.gid)
            draft.replace(self.folder / name)


@dataclass(frozen=True, slots=True, kw_only=True)
class PoolUsage:
    """Connection counts, summed over all of PgBouncer's pools."""

    clients: int = 0  # with the waiting ones
    waiting: int = 0
    idle: int = 0  # connections to the writer
    logins: int = 0  # connections to the writer that are being made
    busy: int = 0  # connections to the writer that are in a transaction
    busy_pools: tuple[str, ...] = ()  # `role in database`


class PgBouncer:
    """A running PgBouncer. Its methods raise psycopg.Error if the process has exited."""

    def __init__(
        self, place: ProxyPlace, process: ServerProcess, console: Console, output: PgBouncerLog, settings: ProxySettings
    ) -> None:
        self.paused = False
        self._place = place
        self._process = process
        self._console = console
        self._output = output
        self._configured = (settings, Target())
        self._discard_until: float | None = None  # set by `discard_statements`, reset by `end_discarding`
        self._warm_until: float | None = None  # set by `resume`, reset by `continue_warming`

    async def configure(self, settings: ProxySettings, writer: Target) -> None:
        """Apply the settings and the writer's address, if they have changed."""
        if (settings, writer) != self._configured:
            self._place.write_files(settings, writer)
            self._output.verbose = writer.audited
            await self.reload()
            self._configured = (settings, writer)

    async def reload(self) -> None:
        """Reload PgBouncer's configuration files, without disconnecting clients. PgBouncer may be paused afterwards.

        RELOAD frees the TLS settings that a handshake with the writer still uses (sbuf_tls_setup, sbuf.c), which can
        crash PgBouncer. So the logins in progress finish first, or a pause interrupts them.
        """
        if not self.paused:
            await self._console.execute("SET default_pool_size = 1")  # no pool grows until the RELOAD resets this
            if not await self._await_logins(RENEW_S):
                await self.pause(planned=False)
        await self._console.execute("RELOAD")

    async def pause(self, *, planned: bool) -> None:
        """Block new transactions. Open ones continue, and all other connections to the writer are closed.

        If the pause is `planned`, first wait briefly for server connections that are still logging in.
        """
        if planned:
            await self._await_logins(LOGINS_S)
        self._process.signal(signal.SIGUSR1)  # the command PAUSE would block the console while a transaction is open
        while {"key": "paused", "value": "yes"} not in await self._show("STATE"):  # noqa: ASYNC110 - no event
            await asyncio.sleep(POLL_S)
        self.paused = True

    async def resume(self) -> None:
        """Resume PgBouncer, even if the pause is still waiting for a transaction, and warm up the pools."""
        self.paused = False
        self._warm_until = time.monotonic() + WARM_S
        await self._console.execute("RESUME")
        await self._console.execute("SET min_pool_size = 1")
        await self._knock()

    async def continue_warming(self) -> None:
        """Open server connections in advance until the warm-up period after PgBouncer's last resume is over."""
        if self._warm_until is None:
            return
        if time.monotonic() > self._warm_until:
            self._warm_until = None
            await self._console.execute("SET min_pool_size = 0")
        elif not self.paused and not await self._has_lookup_connection():
            await self._knock()  # PgBouncer refuses the first one if the pause has just interrupted a login

    async def _has_lookup_connection(self) -> bool:
        return any(server["user"] == PROXY_ROLE for server in await self._show("SERVERS"))

    async def _knock(self) -> None:
        """Cause a lookup of a verifier. The pool for lookups has no clients of its own, so only that opens it."""
        sockets = name_socket_folder(self._place.folder)
        _, knock = await asyncio.open_unix_connection(sockets / f".s.PGSQL.{POSTGRESQL.port}")
        knock.write((4 + len(_KNOCK)).to_bytes(4) + _KNOCK)
        knock.close()

    async def discard_statements(self) -> None:
        """Have each server connection discard its prepared statements before its next transaction."""
        await self._console.execute("SET server_check_delay = 0")
        self._discard_until = time.monotonic() + DISCARD_S

    async def end_discarding(self) -> None:
        """Stop discarding the prepared statements of server connections, DISCARD_S seconds after that was requested."""
        if self._discard_until is not None and time.monotonic() > self._discard_until:
            self._discard_until = None
            await self._console.execute(f"SET server_check_delay = '{IDLE_S}'".encode())

    async def renew_pools(self, patterns: Collection[Pool]) -> None:
        """Make PgBouncer reconnect to the writer for the pools whose role and database match one of `patterns`.

        A server connection that is in use is replaced when its transaction ends.
        """
        pools = [Pool(pool["user"], pool["database"]) for pool in await self._list_pools()]
        if not (databases := find_stale_databases(pools, patterns)):
            return
        log.info(
            "roles or settings have changed: reopening the pooled connections to databases %s",
            ", ".join(sorted(databases)),
        )
        await self._console.execute("SET default_pool_size = 1")  # no pool grows: RECONNECT would interrupt its login
        plain = all(re.fullmatch(r"[\w .@-]+", name) for name in databases)  # else the console may not know the name
        for command in (
            [f'RECONNECT "{name}"' for name in databases] if plain and len(databases) <= NAMED else ["RECONNECT"]
        ):
            await self._await_logins(RENEW_S)
            await self._console.execute(command.encode())
        await self._console.execute(f"SET default_pool_size = {self._configured[0].pool_size}".encode())

    async def list_backends(self) -> dict[int, Pool]:
        """Return the pool of each server connection, by the process ID of its backend."""
        return {int(each["remote_pid"]): Pool(each["user"], each["database"]) for each in await self._show("SERVERS")}

    async def end_transactions(self) -> int:
        """Disconnect the clients that are in a transaction, and return their number.

        An unreachable writer never answers these clients, so they would occupy pooled connections until TCP times out.
        """
        linked = [client["id"] for client in await self._show("CLIENTS") if client["link"]]
        for client in linked:
            with suppress(psycopg.errors.ProtocolViolation):  # it has left meanwhile
                await self._console.execute(f"KILL_CLIENT {client}".encode())
        return len(linked)

    async def read_usage(self) -> PoolUsage:
        """Count PgBouncer's client and server connections by state, excluding connections to its admin console."""
        pools = await self._list_pools()

        def count(*columns: str) -> int:
            return sum(int(pool[column]) for pool in pools for column in columns)

        return PoolUsage(
            clients=count("cl_active", "cl_waiting"),
            waiting=count("cl_waiting"),
            idle=count("sv_idle", "sv_used", "sv_tested"),
            logins=count("sv_login"),
            busy=count("sv_active"),
            busy_pools=tuple(f"{pool['user']} in {pool['database']}" for pool in pools if pool["sv_active"]),
        )

    async def _await_logins(self, seconds: float) -> bool:
        """Wait until no connection to the writer is being opened. Return False if `seconds` pass first."""
        deadline = time.monotonic() + seconds
        while (await self.read_usage()).logins:
            if time.monotonic() >= deadline:
                return False
            await asyncio.sleep(POLL_S)
        return True

    async def _list_pools(self) -> list[dict[str, Any]]:
        return [pool for pool in await self._show("POOLS") if pool["database"] != "pgbouncer"]

    async def _show(self, what: str) -> list[dict[str, Any]]:
        return await (await self._console.execute(f"SHOW {what}".encode())).fetchall()


@asynccontextmanager
async def run_pgbouncer(
    place: ProxyPlace, settings: ProxySettings, on_login: Callable[[LogEvent], None]
) -> AsyncIterator[PgBouncer]:
    """Run PgBouncer, initially without a writer, while the context is active. Raise ServerDied if it fails to start."""
    end_all_in(place.folder)  # a PgBouncer that has switched users itself survives the death of its supervisor
    place.write_files(settings, Target())
    # In a checkout that its user may not enter, it has to change its user by itself
    account = place.account
    user = ["--user", account.name] if account and not is_reachable(place.program, account) else []
    child = LAUNCHER.spawn(
        [str(place.program), *user, INI], None if user else account, place.folder, variables=TIME_ZONE
    )
    assert child.stderr is not None
    loop = asyncio.get_running_loop()
    output = PgBouncerLog(child.stderr.fileno(), lambda event: loop.call_soon_threadsafe(on_login, event))
    output.start()
    process = ServerProcess(child, place.folder, LAUNCHER, output.finish)
    try:
        async with await _open_console(place, process, settings.password) as console:
            console.adapters.register_loader("text", AnyTextLoader)
            yield PgBouncer(place, process, console, output, settings)
    finally:
        await process.stop()


async def _open_console(place: ProxyPlace, process: ServerProcess, password: str) -> Console:
    loop = asyncio.get_running_loop()
    deadline = loop.time() + START_S
    sockets = str(name_socket_folder(place.folder))
    backoff = Backoff(10 * POLL_S)
    while True:
        try:
            return await psycopg.AsyncConnection.connect(
                host=sockets,
                port=POSTGRESQL.port,
                dbname="pgbouncer",
                user=PROXY_ROLE,
                password=password,
                client_encoding="UTF8",
                autocommit=True,
                prepare_threshold=None,
                row_factory=dict_row,
            )
        except psycopg.OperationalError as error:
            if not process.alive or loop.time() > deadline:
                raise ServerDied(f"PgBouncer does not start; its log says why ({error})") from error
            await backoff.wait()


@cache
def _read_system_roots() -> str:
    bundle = ssl.get_default_verify_paths().cafile
    return Path(bundle).read_text() if bundle else ""
