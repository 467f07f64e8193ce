"""The agent's side of one mysqld's plugin: the files, socket and pipe through which the two communicate.

plugins/    the plugin, beside links to mysqld's own
admission   the port for token checks, and the roles that log in by token; the plugin reads it at each login
ddl         the socket on which the plugin asks whether a statement that could make replicas diverge may run
reports     the pipe through which the plugin sends events for the audit log
"""

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from pathlib import Path
from typing import Final

from borealis_engine.contract.names import ENV_RUN_DIR, SUPERUSER
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.plugin import LIBRARY
from borealis_engine.engines.mysql.plugin.collector import collecting_reports
from borealis_engine.engines.mysql.plugin.commands import plan_duties
from borealis_engine.engines.mysql.plugin.gatekeeper import Gatekeeper
from borealis_engine.engines.mysql.plugin.refusals import GUARDED_VARIABLES
from borealis_engine.engines.mysql.plugin.tokens import TOKEN_PLUGIN, answer_token_checks, find_barred_roles
from borealis_engine.engines.mysql.plugin.vetting import ClusterTerms
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.sql_engine.setup import BY_PASSWORD, Admission, InstanceSetup
from borealis_engine.service.host.errors import BinariesMissing, PlaceUnusable, ServerDied
from borealis_engine.service.paths import exists, is_dir

__all__ = ["ClusterTerms", "PluginHost", "answer_token_checks"]

NAMES: Final = ("borealis", "aurora", TOKEN_PLUGIN)  # of the plugins in the library
OWN_PLUGINS: Final = ("lib/plugin", "lib64/mysql/plugin", "lib/mysql/plugin")  # beside the folder of mysqld
BACKLOG: Final = 512
_ACTIVE: Final = (
    "select plugin_name from information_schema.plugins where plugin_library = %s and plugin_status = 'ACTIVE'"
)


class PluginHost:
    """Installs the plugin for one mysqld, and serves the plugin's requests while the server runs."""

    def __init__(self, binaries: MysqlBinaries, setup: InstanceSetup, folder: Path, sessions: Sessions) -> None:
        """Prepare to install Borealis's plugin for one mysqld, with its files and sockets in `folder`.

        `folder` is private to this server. Its path must be short enough to hold a Unix socket.
        """
        self._binaries = binaries
        self._setup = setup
        self._folder = folder
        self._sessions = sessions
        self._admission = BY_PASSWORD

    @property
    def environment(self) -> Mapping[str, str]:
        """Return the environment variables that tell the plugin how to reach the agent and what to audit."""
        rules = self._setup.logs.export.audit if self._setup.logs else None
        return {
            "BOREALIS_PLUGIN_FOLDER": str(self._folder),
            "BOREALIS_PLUGIN_AGENT": SUPERUSER,
            "BOREALIS_PLUGIN_AUDIT": "on" if rules else "",
            "BOREALIS_PLUGIN_ROLES": _render_lines(rules.roles) if rules and rules.roles else "",
            "BOREALIS_PLUGIN_DUTIES": _render_lines([f"{name}={duty:d}" for name, duty in plan_duties(rules).items()]),
            "BOREALIS_PLUGIN_VARIABLES": _render_lines(GUARDED_VARIABLES),
        }

    def install(self) -> Mapping[str, str]:
        """Make the plugin loadable, and return the options by which mysqld loads it. This blocks."""
        if not exists(LIBRARY):
            raise BinariesMissing(f"{LIBRARY} is missing: install a C compiler, and then Borealis again")
        base = Path(self._binaries.path("mysqld")).resolve().parents[1]
        plugins = self._folder / "plugins"
        own = next((base / name for name in OWN_PLUGINS if is_dir(base / name)), None)
        with self._using_folder():
            plugins.mkdir(exist_ok=True)
            for library in (*(own.iterdir() if own else ()), LIBRARY):
                (plugins / library.name).unlink(missing_ok=True)
                (plugins / library.name).symlink_to(library)
            self._give(plugins)
        self._write(self._admission)
        return {"plugin_dir": str(plugins), "plugin_load": LIBRARY.name}

    def admit(self, admission: Admission) -> None:
        """Apply an authentication policy to all future logins."""
        if admission != self._admission:
            self._write(admission)
        self._admission = admission

    @asynccontextmanager
    async def serve(
        self, terms: ClusterTerms | None = None, on_definition: Callable[[int], Awaitable[None]] | None = None
    ) -> AsyncIterator[None]:
        """Serve the plugin's requests and read its reports. mysqld must start and exit within this context.

        The arguments are those of `Gatekeeper`.
        """
        gatekeeper = Gatekeeper(self._sessions, terms or ClusterTerms(), on_definition)
        pipe = self._folder / "reports"
        async with AsyncExitStack() as stack:
            with self._using_folder():
                listener = stack.enter_context(socket.socket(socket.AF_UNIX))
                await asyncio.to_thread(self._make_channels, listener, pipe)
                await stack.enter_async_context(collecting_reports(pipe, self._setup.logs, self._count_plaintext))
            stack.push_async_callback(gatekeeper.aclose)
            server = await asyncio.start_unix_server(gatekeeper.accept, sock=listener, backlog=BACKLOG)
            stack.callback(server.close)
            yield

    async def require_loaded(self) -> None:
        """Raise ServerDied unless the plugin is active.

        If a plugin fails to load, mysqld logs that and still starts.
        """
        if {name for (name,) in await self._sessions.rows(_ACTIVE, (LIBRARY.name,))} != set(NAMES):
            raise ServerDied(
                f"MySQL {self._binaries.version} has not loaded {LIBRARY}, and its log says why. Let the server's user "
                "read that file, and use the mysqld of Borealis's engine image or of `tools/prepare mysql`"
            )

    async def find_barred_roles(self, roles: Sequence[str]) -> Mapping[str, str]:
        """Return the roles that cannot log in by token, each with the SQL statement that would enable it."""
        return await find_barred_roles(self._sessions, roles)

    def _count_plaintext(self, connections: int) -> None:
        self._admission.on_plaintext(connections)

    def _write(self, admission: Admission) -> None:
        new = self._folder / "admission.new"
        with self._using_folder():
            new.write_text(f"{admission.check_port} {_render_lines(admission.token_roles)}")
            self._give(new)
            new.replace(self._folder / "admission")

    def _make_channels(self, listener: socket.socket, pipe: Path) -> None:
        address = self._folder / "ddl"
        for path in (address, pipe):
            path.unlink(missing_ok=True)
        listener.bind(str(address))
        os.mkfifo(pipe, 0o600)
        for path in (address, pipe):
            self._give(path)

    def _give(self, path: Path) -> None:
        if account := self._setup.account:
            os.chown(path, account.uid, account.gid)

    @contextmanager
    def _using_folder(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise PlaceUnusable(f"{ENV_RUN_DIR}: the files of MySQL's plugin cannot be made: {error}") from error


def _render_lines(names: Sequence[str]) -> str:
    """Format a list of names for the mysqld plugin, with a newline before and after each name.

    The plugin searches this format with `is_listed` in channel.c.
    """
    return "\n".join(("", *names, ""))
