"""Rewrites and reloads one server's configuration files, and reports which parameters have taken effect."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.engines.postgres import directory
from borealis_engine.engines.postgres.settings import PostgresConfiguration
from borealis_engine.engines.postgres.sql.session import SqlAddress, persist, reload, rows, session
from borealis_engine.instance.sql_engine.values import ParameterReport
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import ServerDied

SESSION_LIBRARIES: Final = ("session_preload_libraries", "local_preload_libraries")
_PENDING: Final = """
    select name from pg_settings s where pending_restart and (
        source = 'configuration file'
        or exists (select from pg_file_settings f where lower(f.name) = lower(s.name))
    ) order by name
"""  # pending_restart stays set for a parameter that was added and removed between two starts
_FAULTS: Final = "select name, error from pg_file_settings where error is not null and name is not null"


class ConfigurationFile:
    """Writes and reloads the configuration files of the PostgreSQL server whose data directory is `data`."""

    def __init__(
        self, configuration: PostgresConfiguration, data: Path, account: Account | None, sql_address: SqlAddress
    ) -> None:
        self.current = configuration  # as written last
        self._data = data
        self._account = account
        self._sql_address = sql_address
        self._reloading = asyncio.Lock()  # a reload must not mistake the completion of an earlier one for its own

    def enable_tls(self) -> None:
        """Enable TLS with the certificate in the data directory. Call this before the server starts."""
        self.current = replace(self.current, tls=True)

    def enable_huge_pages(self) -> None:
        """Make huge pages the default, and write the file. Call this before the server starts."""
        self.current = replace(self.current, huge_pages=True)
        directory.configure(self._data, self.current, account=self._account)

    async def change(self, edit: Callable[[PostgresConfiguration], PostgresConfiguration]) -> None:
        """Apply `edit` to the configuration, write the files, and wait until PostgreSQL has reloaded them."""
        async with self._reloading:
            self.current = edit(self.current)
            try:
                directory.configure(self._data, self.current, account=self._account)
                directory.write_access(self._data, self.current.admission, account=self._account)
            except OSError as error:
                raise ServerDied(f"the configuration cannot be written: {error}") from error
            await persist(self._sql_address, reload)

    async def review(self) -> ParameterReport:
        """Report which of the user's parameters PostgreSQL refuses, and which ones need a restart."""
        removed = await self._remove_broken_libraries()
        waiting = await persist(self._sql_address, lambda connection: rows(connection, _PENDING))
        pending = tuple(str(row[0]).lower() for row in waiting)
        found = await persist(self._sql_address, lambda connection: rows(connection, _FAULTS))
        faults = {str(name): str(error) for name, error in found}
        late = {name: why for name, why in faults.items() if name in self.current.parameters and name not in pending}
        return ParameterReport(refused={**removed, **late}, pending=pending)

    async def _remove_broken_libraries(self) -> Mapping[str, str]:
        """Remove preloaded libraries that no session can load, since with them no client could connect."""
        names = [name for name in SESSION_LIBRARIES if name in self.current.parameters]
        if not names:
            return {}
        try:
            async with session(replace(self._sql_address, plain=True)):
                return {}
        except ServerDied as error:
            why = str(error).rpartition("FATAL: ")[2].strip()
        kept = {name: value for name, value in self.current.parameters.items() if name not in names}
        await self.change(lambda current: replace(current, parameters=kept))
        return dict.fromkeys(names, why)
