"""Applies a configuration to a running mysqld with SET GLOBAL.

Invariant: users can write only after `allow_writing`, and not while the configuration is read-only.
"""

import asyncio
import logging
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from borealis_engine.contract.mysql_parameters import (
    AT_CREATION,
    COMPARE_SECONDS,
    DEFAULT_COMPARE_S,
    LARGEST_TRANSACTION,
)
from borealis_engine.engines.mysql.creation import find_conflicts
from borealis_engine.engines.mysql.settings import (
    BUFFER_POOL,
    MAPPED_TABLES,
    NO_OPTIONS,
    TRANSACTION_LIMIT,
    parse_number,
)
from borealis_engine.engines.mysql.sql.aurora import show_topology
from borealis_engine.engines.mysql.sql.session import LOCK_TIMEOUT, MysqlRefusal, Sessions
from borealis_engine.instance.sql_engine.setup import ServerConfiguration
from borealis_engine.instance.sql_engine.values import ParameterReport
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.host.errors import ServerDied

log = logging.getLogger(__name__)
AGAIN_S: Final = 1.0
_NEEDS_RESTART: Final = (1193, 1229, 1238)  # errors: only a startup option, only a session variable, read-only
_AT_START: Final = ("replica_parallel_workers", BUFFER_POOL)  # one is read once; the other would block all sessions
_DECIMAL: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?")


class Variables:
    """The global variables of one server."""

    def __init__(self, sessions: Sessions, configuration: ServerConfiguration, defaults: Mapping[str, str]) -> None:
        """Start tracking the global variables of a mysqld that is started with `configuration`.

        `defaults` has the values to which variables revert when the user's setting is removed.
        """
        self.configuration = configuration  # the most recently requested one
        self.created: Mapping[str, str] = {}  # the options that the database has stored; set before the start
        self._sessions = sessions
        self._defaults = defaults
        self._in_force = {name: value for name, value in configuration.parameters.items() if name not in NO_OPTIONS}
        self._report = ParameterReport(refused={}, pending=())
        self._writer = False
        self._read_only = True  # the server's current `read_only`
        self._shown_s = 0  # `binlog_expire_logs_seconds`, once it is set
        self._lock = asyncio.Lock()

    @property
    def report(self) -> ParameterReport:
        """Return the parameters that the last `apply` rejected, or that need a restart."""
        return self._report

    @property
    def compare_s(self) -> int:
        """Return the interval in seconds at which all tables on the replicas are compared with the writer's."""
        return int(self.configuration.parameters.get(COMPARE_SECONDS, DEFAULT_COMPARE_S))

    async def apply(self, configuration: ServerConfiguration) -> None:
        """Set the global variables that differ from the configuration currently in effect."""
        async with self._lock:
            self.configuration = configuration
            await self._set_parameters()
            await self._sessions.rows(
                "set global require_secure_transport = %s", (configuration.admission.tls_required,)
            )
            await self._set_read_only()
            await show_topology(self._sessions, configuration.topology, is_writer=self._writer)

    async def allow_writing(self) -> None:
        """Let users write, unless the configuration is read-only."""
        async with self._lock:
            self._writer = True
            await self._set_parameters()
            await self._set_read_only()
            await show_topology(self._sessions, self.configuration.topology, is_writer=True)

    async def suspend_commits(self) -> None:
        """Wait for the commits in progress, and reject all later ones, including the agent's."""
        await self._sessions.rows("set global super_read_only = on")

    async def resume_commits(self) -> None:
        """Undo `suspend_commits`, which has also turned `read_only` on."""
        async with self._lock:
            await self._sessions.rows("set global super_read_only = off")
            await self._sessions.rows("set global read_only = %s", (self._read_only,))

    async def show_retention(self) -> None:
        """Expose the binlog retention period in `binlog_expire_logs_seconds`. mysqld's automatic purge is off.

        If retention is off, the value is one second, because 0 would mean forever.
        """
        if (seconds := max(1, int(self.configuration.binlog_retention()))) != self._shown_s:
            await self._sessions.rows(f"set global binlog_expire_logs_seconds = {seconds}")
            if self._shown_s == 1:  # the volume may have dropped the beginning of the present file
                await self._sessions.rows("flush binary logs")
            self._shown_s = seconds

    async def keep_read_only(self) -> None:
        """Keep retrying to set `read_only` while running statements block it, until cancelled."""
        while True:
            await sleep_on_grid(AGAIN_S)
            async with self._lock:
                with suppress(ServerDied):  # the leadership ends for that reason
                    await self._set_read_only()

    async def _set_parameters(self) -> None:
        """Apply the changed parameters with SET GLOBAL, and record which are rejected or need a restart.

        A rejected parameter reverts to its default, which is the value that a newly started instance would have.
        """
        wanted = {TRANSACTION_LIMIT: str(LARGEST_TRANSACTION), **self.configuration.parameters}
        refused = find_conflicts(wanted, self.created)
        pending = list[str]()
        for name in sorted({*wanted, *self._in_force} - {COMPARE_SECONDS, MAPPED_TABLES, *AT_CREATION}):
            if wanted.get(name) == self._in_force.get(name) or (name == TRANSACTION_LIMIT and not self._writer):
                continue
            try:
                pending += [] if await self._set(name, wanted.get(name)) else [name]
            except MysqlRefusal as error:
                refused[name] = error.reason
                with suppress(MysqlRefusal):
                    await self._set(name, None)
        self._report = ParameterReport(refused=refused, pending=tuple(pending))

    async def _set(self, name: str, value: str | None) -> bool:
        """Set a global variable, or reset it to its default if `value` is None. Return False if it needs a restart."""
        if name in _AT_START:
            return False
        given = {**self._defaults, **self.created}.get(name) if value is None else value
        try:
            if given is None and name == "collation_server":  # its own default would bring its character set
                await self._sessions.rows("set global character_set_server = @@global.character_set_server")
            elif given is None:
                await self._sessions.rows(f"set global {name} = default")
            elif (number := parse_number(given)) is not None or _DECIMAL.fullmatch(given):
                await self._sessions.rows(f"set global {name} = {given if number is None else number}")
            else:
                await self._sessions.rows(f"set global {name} = %s", (_as_switch(given),))
        except MysqlRefusal as error:
            if error.code in _NEEDS_RESTART:
                return False
            raise
        self._in_force.pop(name, None)
        self._in_force |= {} if value is None else {name: value}
        return True

    async def _set_read_only(self) -> None:
        wanted = self.configuration.read_only or self.configuration.write_protected or not self._writer
        if wanted == self._read_only:
            return
        try:
            await self._sessions.rows("set global read_only = %s", (wanted,))
            self._read_only = wanted
        except MysqlRefusal as error:
            if error.code != LOCK_TIMEOUT:
                raise
            log.warning("could not make MySQL read-only yet, will retry: waiting for running write statements")


def _as_switch(value: str) -> str:
    """Translate "true" and "false", which only command-line options accept, to ON and OFF for SET."""
    return {"true": "ON", "false": "OFF"}.get(value.lower(), value)
