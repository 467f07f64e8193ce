"""One attachment to the volume: a data directory, its feed and its PostgreSQL, from creation to deletion.

Invariant: each object has one directory and starts PostgreSQL once. After `stop` no process runs and the directory is
deleted.
"""

import asyncio
import logging
import os
import secrets
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.client.log_source import LogSource
from borealis_engine.contract.names import ENV_DATA_DIR, ENV_RUN_DIR
from borealis_engine.contract.volume import Lsn
from borealis_engine.core.messages import History
from borealis_engine.postgres import directory
from borealis_engine.postgres.account import Account, make_private, own, own_name, require_reachable
from borealis_engine.postgres.binaries import Binaries
from borealis_engine.postgres.errors import AttachFailed, CommandFailed, DiskTooSmall, PlaceUnusable, ServerDied
from borealis_engine.postgres.feed import FeedServer, System
from borealis_engine.postgres.memory import shortage
from borealis_engine.postgres.missing_pages import MissingPages
from borealis_engine.postgres.page_faults import PageFaults
from borealis_engine.postgres.process import STOP_GRACE_S, Server, end_all_in, is_ready
from borealis_engine.postgres.replication import Slots
from borealis_engine.postgres.servertls import install
from borealis_engine.postgres.settings import FEED_PORT, LocalSettings, ServerConfiguration, command_line
from borealis_engine.postgres.sql import SqlAddress, persist, reload, session
from borealis_engine.postgres.starting_image import LaterImage, OnProgress, StartingImage
from borealis_engine.postgres.wrapped_calls import require_wrapped
from borealis_engine.postgres.write_notes import LIBRARY
from borealis_engine.proto.manifest import ManifestMalformed
from borealis_engine.proto.tree import FileTree

log = logging.getLogger(__name__)
START_S: Final = 60.0  # seconds without progress after which a PostgreSQL that accepts no session counts as dead
CLOSED_S: Final = 1.0  # seconds for which a consistent PostgreSQL admits no session before that means something
POLL_S: Final = 0.02
SOCKET_PATH_LIMIT: Final = 107  # sun_path of sockaddr_un, without the final zero


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """The directories, programs and settings of an instance on this machine."""

    data: Path  # BOREALIS_DATA_DIR; each attachment creates a directory in it
    run: Path  # BOREALIS_RUN_DIR; holds the unix sockets
    place: LocalSettings
    binaries: Binaries
    account: Account | None
    server_tls: Path | None = None  # BOREALIS_SERVER_TLS_DIR; holds the certificate for clients

    def prepare(self) -> None:
        """Check and create the directories.

        Kill processes and delete data that an earlier process of this instance left.
        """
        longest = self.run / f".s.PGSQL.{FEED_PORT}.lock"
        if len(os.fsencode(longest)) > SOCKET_PATH_LIMIT:
            raise PlaceUnusable(f"{ENV_RUN_DIR}={self.run} is too long for a unix socket; choose a shorter path")
        own_name()
        self.data.mkdir(parents=True, exist_ok=True)
        directory.spread(self.data)
        end_all_in(self.data)
        for old in self.data.iterdir():
            shutil.rmtree(old, ignore_errors=True)
        make_private(self.run, self.account)
        self.clear_sockets()
        require_reachable(self.data / "any", self.account, ENV_DATA_DIR)
        require_reachable(self.run / "any", self.account, ENV_RUN_DIR)

    def clear_sockets(self) -> None:
        """Remove the sockets and lock files of a killed server.

        Their process ids may belong to other processes by now.
        """
        for socket in self.run.glob(".s.PGSQL.*"):
            socket.unlink(missing_ok=True)

    def fresh(self, kind: str = "pg") -> Path:
        """Return the path of a new, unused directory. Nothing is created."""
        return self.data / f"{kind}-{secrets.token_hex(4)}"

    @property
    def sql_address(self) -> SqlAddress:
        """Return the address of PostgreSQL's private socket."""
        return SqlAddress(sockets=str(self.run), port=self.place.port, major=self.binaries.major)


class Attached:
    """A standby that replays the volume's log until it is stopped or promoted."""

    def __init__(
        self, site: Site, image: StartingImage, source: LogSource, *, history: History, durable: Lsn,
        configuration: ServerConfiguration | None = None, on_progress: OnProgress = lambda done, size: None,
        variables: Mapping[str, str] | None = None,
    ) -> None:  # fmt: skip
        """`on_progress` is called while the image is written. `variables` are for PostgreSQL's environment."""
        system = System(
            identifier=image.system_identifier, version=site.binaries.version, segment_size=image.segment_size
        )
        self.site, self.image = site, image
        self.configuration = configuration or ServerConfiguration(place=site.place)
        self.data = site.fresh()
        self.variables = variables  # `start` reads them
        self._on_progress = on_progress
        self.promoted = False  # PostgreSQL was told to leave recovery, which cannot be undone; `promotion` sets it
        # Called again and again while PostgreSQL is consistent, but admits no session: see `_answering`
        self.while_closed: Callable[[], Awaitable[None]] = _wait_on
        self.feed = FeedServer(source, system, history=history, durable=durable)
        self.slots = Slots(site.sql_address, lambda: self.configuration)
        self.faults: PageFaults | None = None  # fetches missing pages; `start` creates it if there are any
        # Bounds the replication slots while PostgreSQL runs; `stop` cancels it
        self._watch: asyncio.Task[None] | None = None
        self._server: Server | None = None  # None until `start`
        self._stack = AsyncExitStack()  # closes the feed, and ends the fetching of pages

    @property
    def server(self) -> Server:
        """Return the running PostgreSQL, or raise ServerDied if it was not started."""
        if self._server is None:
            raise ServerDied("PostgreSQL was not started")
        return self._server

    async def start(
        self, on_text: Callable[[str], object], on_given_up: Callable[[], object] = lambda: None
    ) -> None:  # fmt: skip
        """Create the directory unless `lay_out` has, start the feed and PostgreSQL, and wait for the first session.

        Raise ServerDied if none is admitted.

        `on_text` and `on_given_up` are those of `Server.start`.
        """
        if not self.data.exists():
            await self.lay_out()
        if not directory.startable(self.data):
            raise AttachFailed(f"{self.data} is no standby's directory; it would open read-write")
        site, arguments = self.site, command_line(self.site.binaries.major)
        if self.configuration.parameters:
            await asyncio.to_thread(self._require_memory, arguments)
        await self._stack.enter_async_context(self.feed.serve(site.run))
        if isinstance(self.image, LaterImage) and self.image.later is not None:
            await self._serve_pages(self.image, self.image.later)
        if "LD_PRELOAD" in (self.variables or {}):
            require_wrapped(site.binaries.path("postgres"))
        self._server = Server.start(
            site.binaries.path("postgres"), self.data, site.account, on_text, on_given_up,
            arguments=arguments, variables=self.variables,
        )  # fmt: skip
        await self._answering()
        self._watch = asyncio.create_task(self.slots.keep_bounded())

    async def _serve_pages(self, image: LaterImage, later: FileTree) -> None:
        """Have PostgreSQL ask for the pages that are not there yet."""
        postgres, account = self.site.binaries.path("postgres"), self.site.account
        try:
            make = partial(MissingPages, self.data, later.files, sockets=self.site.run, evicts=image.outgrows_disk)
            missing = await asyncio.to_thread(make)
        except OSError as error:
            raise AttachFailed(f"the data directory cannot be written: {error}") from error
        self.faults = PageFaults(missing, later, image.read)
        if not await asyncio.to_thread(missing.is_heeded, postgres, account):
            if missing.evicts:
                raise DiskTooSmall(
                    f"the database is larger than the disk, and PostgreSQL cannot load {LIBRARY} here: "
                    "enlarge the disk of the instances (spec.instance.scratch)"
                )
            log.warning("PostgreSQL cannot load %s here, so it starts once all pages are there", LIBRARY)
            try:
                await self.faults.fill()
            except (ManifestMalformed, OSError) as error:
                raise AttachFailed(f"the pages of the image cannot be written: {error}") from error
            return
        self.variables = {**(self.variables or {}), **missing.environment}
        await self._stack.enter_async_context(self.faults.serve())

    async def adopt(self, configuration: ServerConfiguration) -> None:
        """Write a new configuration and wait until it is in force, except for parameters that need a restart."""
        self.configuration = configuration
        try:
            directory.configure(self.data, configuration, account=self.site.account)
        except OSError as error:
            raise ServerDied(f"the configuration cannot be written: {error}") from error
        await persist(self.site.sql_address, reload)

    async def leave(self, patience: float) -> None:
        """Begin a fast shutdown, which tells each client the reason. Wait at most `patience` seconds for its end."""
        if self._server is not None:
            await self._server.leave(patience)

    async def halt(self, grace: float = STOP_GRACE_S) -> None:
        """Stop PostgreSQL immediately, and with SIGKILL after `grace` seconds. A second call does nothing."""
        if self._server is not None:
            await self._server.stop(grace)

    async def stop(self) -> None:
        """Do what `aclose` does, and delete the directory. A second call does nothing."""
        await self.aclose()
        await asyncio.to_thread(directory.discard, self.data)

    async def aclose(self) -> None:
        """Stop PostgreSQL immediately, and close the feed. A second call does nothing."""
        if self._watch is not None:
            self._watch.cancel()
            await asyncio.gather(self._watch, return_exceptions=True)
        await self.halt()
        await self._stack.aclose()

    def _require_memory(self, arguments: Sequence[str]) -> None:
        """Raise ServerDied if the user's parameters need more memory than there is.

        A start would let the kernel kill the pod.
        """
        site = self.site
        command = [site.binaries.path("postgres"), "-D", str(self.data), *arguments]
        try:
            lacking = shortage(command, site.account, data=self.data, buffers=site.place.shared_buffers)
        except CommandFailed as error:
            raise ServerDied(str(error)) from error
        if lacking:
            raise ServerDied(lacking)

    async def lay_out(self) -> None:
        """Create the directory from the image.

        Raise AttachFailed if the image is of another major version, or the disk does not take it.
        """
        known, site = self.site.binaries.major, self.site
        if self.image.major != known:
            raise AttachFailed(f"the volume is of PostgreSQL {self.image.major}, the programs here of {known}")
        try:
            await asyncio.to_thread(directory.make_empty, self.data, site.account)
            await self.image.write_files(self.data, self._on_progress, self.configuration)
            await asyncio.to_thread(self._complete)
        except OSError as error:
            raise AttachFailed(f"the data directory cannot be written: {error}") from error

    def _complete(self) -> None:
        directory.complete(
            self.data,
            history=self.feed.history,
            durable=self.feed.durable,
            configuration=self.configuration,
            binaries=self.site.binaries,
        )
        if install(self.site.server_tls, self.data):
            self.configuration = replace(self.configuration, tls=True)
            directory.configure(self.data, self.configuration, account=None)
        own(self.data, self.site.account)

    def require_following(self) -> None:
        """Raise ServerDied if PostgreSQL has ended, and AttachFailed if it can never follow the volume again."""
        if not self.server.alive:
            raise ServerDied(f"PostgreSQL ended with {self.server.died.result()}")
        if self.feed.gone:
            raise AttachFailed(self.feed.gone)

    async def _answering(self) -> None:
        """Wait for the first session. PostgreSQL admits none before it has replayed the log up to the image's end.

        It may still admit none after that. The log then began while a transaction had more than 64 subtransactions
        (PGPROC_MAX_CACHED_SUBXIDS), and a standby knows what is visible only once that transaction has ended
        (ProcArrayApplyRecoveryInfo, procarray.c). If its writer is dead, this never happens before a promotion.
        """
        clock, feed = asyncio.get_running_loop().time, self.feed
        reached, since = (Lsn(0), Lsn(0), ""), clock()
        while clock() - since < START_S:
            self.require_following()
            if is_ready(self.data):  # PostgreSQL logs each session that it refuses
                with suppress(ServerDied):
                    async with session(self.site.sql_address):
                        return
            if (now := (feed.passed, feed.applied, self.server.replayed_segment)) != reached:
                reached, since = now, clock()
            elif feed.applied >= max(self.image.end, feed.whole) and clock() - since > CLOSED_S:
                await self.while_closed()
                since = clock() - CLOSED_S
            await asyncio.sleep(POLL_S)
        raise ServerDied(f"PostgreSQL admits no session, and has made no progress for {START_S:g} s")


async def _wait_on() -> None:
    """Do nothing: PostgreSQL admits sessions once the transaction has ended."""
