"""Runs a mysqld without clients and without replication in the directory that is being upgraded."""

import asyncio
import logging
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from borealis_engine.contract.mysql_parameters import AT_CREATION
from borealis_engine.engines.mysql import settings
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.creation import read_creation_options
from borealis_engine.engines.mysql.image_files import drop_redo
from borealis_engine.engines.mysql.mysqld import Mysqld, find_crash, find_errors, render_command
from borealis_engine.engines.mysql.plugin.host import PluginHost
from borealis_engine.engines.mysql.rules import preload
from borealis_engine.engines.mysql.server import SHUT_DOWN_S
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.sql_engine.major_upgrade import Conversion
from borealis_engine.instance.sql_engine.setup import InstanceSetup, Purpose
from borealis_engine.service.host.account import make_private
from borealis_engine.service.host.errors import ServerDied, UpgradeBlocked

log = logging.getLogger(__name__)
START_S: Final = 3600.0  # the first start rewrites the definition of every table
POLL_S: Final = 0.02
LONGEST_ERRORS: Final = 1200  # characters of mysqld's errors in a message
_ABORTED: Final = 1  # the exit status of a mysqld that refuses to start; that of a crash is 2
_READY: Final = "[MY-010931]"  # mysqld checks some options only after it has written its pid file


class _StartupLog:
    """Forwards mysqld's error log, and keeps what it says about the start."""

    def __init__(self) -> None:
        self.is_ready = False
        self.errors = ""

    def add(self, text: str) -> None:
        log.info("%s", text)
        self.is_ready |= _READY in text
        self.errors = f"{self.errors} {find_crash(text) or find_errors(text)}".strip()[:LONGEST_ERRORS]


@asynccontextmanager
async def run_standalone(
    binaries: MysqlBinaries, setup: InstanceSetup, conversion: Conversion, parameters: Mapping[str, str], *, remedy: str
) -> AsyncIterator[Sessions]:
    """Run mysqld without clients on the data directory being upgraded. Shut it down cleanly when the block ends.

    Raise UpgradeBlocked with mysqld's errors and the advice `remedy` if mysqld refuses to start, and ServerDied if it
    crashes or is killed.
    """
    data = conversion.old
    folder = setup.run / "mysql"
    await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
    make_private(folder, setup.account)
    sessions = Sessions(folder / "sql")
    plugin = PluginHost(binaries, setup, folder, sessions)
    created = {name: value for name, value in read_creation_options(data).items() if name in AT_CREATION}
    options = {
        **settings.choose_options(setup.place, Purpose.RECOVERY, parameters, created),
        **plugin.install(),
        "socket": str(sessions.socket),
        "super_read_only": "OFF",
    }
    command = render_command(binaries, data, setup.account, options)
    variables = preload({**conversion.environment, **plugin.environment})
    startup = _StartupLog()
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(plugin.serve())
        process = Mysqld.start(command, data, setup.account, variables, startup.add)
        stack.push_async_callback(process.stop)
        stack.push_async_callback(sessions.aclose)
        await _await_ready(process, startup, binaries.major, remedy)
        await plugin.require_loaded()
        yield sessions
        await sessions.aclose()
        await process.shut_down(SHUT_DOWN_S)
        if process.alive or process.died.result():
            raise ServerDied(f"MySQL {binaries.major} did not shut down cleanly")
    await asyncio.to_thread(drop_redo, data)


async def _await_ready(process: Mysqld, startup: _StartupLog, series: str, remedy: str) -> None:
    clock = asyncio.get_running_loop().time
    deadline = clock() + START_S
    while process.alive:
        if startup.is_ready:
            return
        if clock() > deadline:
            raise ServerDied(f"MySQL {series} did not start within {START_S:g} s")
        await asyncio.sleep(POLL_S)
    status = process.died.result()
    if status == _ABORTED and startup.errors:
        raise UpgradeBlocked(f"MySQL {series} does not start: {startup.errors.rstrip('.')}; {remedy}")
    raise ServerDied(f"MySQL {series} exited with status {status} during its start: {startup.errors or 'see its log'}")
