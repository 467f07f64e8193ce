"""One replica of the volume: a data directory, the log that it follows, and its server, from creation to deletion.

Invariant: each object has one directory and starts its server once. After `stop` no process runs and the directory is
deleted, unless it is a `KeptDirectory`.
"""

import asyncio
import logging
import shutil
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.disk.only_copy import OnlyCopy
from borealis_engine.instance.cache.fetching.page_faults import PageFaults
from borealis_engine.instance.cache.fetching.wrapped_calls import require_wrapped
from borealis_engine.instance.cache.page_cache import PageCache
from borealis_engine.instance.directory.changed_files import ChangedFiles
from borealis_engine.instance.directory.data_directory import DataDirectory, KeptDirectory
from borealis_engine.instance.images.extraction import OnProgress
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.server import WhileClosed
from borealis_engine.instance.sql_engine.setup import InstanceSetup, Purpose, ServerConfiguration
from borealis_engine.service.heap import request_collection
from borealis_engine.service.host.account import make_private
from borealis_engine.service.host.directories import discard, make_empty
from borealis_engine.service.host.errors import AttachFailed, ServerDied
from borealis_engine.volume.client.log.log_source import LogSource
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.engine_tag import explain_mismatch

DEFAULT: Final = ServerConfiguration()
server_log = logging.getLogger("postgres")  # the name is the same for every engine: users filter their logs by it


def _log_text(text: str) -> None:
    server_log.info("%s", text)


async def _keep_waiting(reason: str) -> None:
    """Do nothing. This is the default callback for a starting server that still refuses connections for `reason`."""


class Replica:
    """A server that replays the volume's log until it is stopped or promoted."""

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        image: StartingImage,
        source: LogSource,
        *,
        history: History,
        durable: Lsn,
        configuration: ServerConfiguration = DEFAULT,
        on_progress: OnProgress = lambda done, size: None,
        kept: KeptDirectory | None = None,
    ) -> None:
        """Prepare a replica that starts from the page image `image`, and replays the log from `source`.

        `on_progress` is called with the bytes done and the total while the image is extracted. `kept` takes the place
        of a new data directory.
        """
        self.engine = engine
        self.setup = setup
        self.image = image
        self.data = kept.path if kept else setup.fresh("data")
        self._kept = kept
        self.records = RecordStream(
            source, engine.log.with_alignment(image.alignment), history=history, durable=durable
        )
        self.server = engine.make_server(setup, configuration, data=self.data, image=image, records=self.records)
        self.directory: DataDirectory | None = None  # None until `lay_out`
        self.changes: ChangedFiles | None = None  # None until `note_changes`
        self.only_copy = OnlyCopy()
        self._has_clients = configuration.purpose is Purpose.CLIENTS
        self._on_progress = on_progress
        self._stack = AsyncExitStack()  # closes the cache, and deletes the notes of changes

    @property
    def cache(self) -> PageCache | None:
        """Return the data directory's disk cache, or None before `lay_out` has created the directory.

        It is also None without Borealis's LD_PRELOAD library, which is needed to fetch pages on demand.
        """
        return self.directory.cache if self.directory else None

    @property
    def faults(self) -> PageFaults | None:
        """Return the service that fetches missing pages, or None if there is no cache."""
        return self.directory.faults if self.directory else None

    async def lay_out(self) -> DataDirectory:
        """Create the data directory from the page image.

        Raise AttachFailed if the image is of another engine or version, or the directory cannot be written.
        """
        engine = self.engine
        if mismatch := explain_mismatch(self.image, engine.name, engine.major):
            raise AttachFailed(mismatch)
        try:
            directory = await self._extract()
            await asyncio.to_thread(self.server.complete_directory)
        except OSError as error:
            raise AttachFailed(f"the data directory cannot be written: {error}") from error
        self.directory = directory
        if directory.cache is not None:
            self._stack.push_async_callback(directory.cache.aclose)
            directory.cache.restrict_eviction(self.server.find_evictable)
        return directory

    async def _extract(self) -> DataDirectory:
        setup = self.setup
        rules = self.engine.files
        if self._kept is not None:
            await self._kept.fill(self.image, rules)
            return DataDirectory(path=self.data, image=self.image, rules=rules)
        await asyncio.to_thread(make_empty, self.data, setup.account)
        return await DataDirectory.extract(
            self.image,
            self.data,
            rules,
            sockets=setup.run,
            working_space=self.server.working_space,
            store=setup.open_spill(None),
            on_progress=self._on_progress,
        )

    async def note_changes(self) -> Mapping[str, str]:
        """Start tracking the server's writes to the data directory, which `lay_out` must have created.

        Return the environment variables that the server needs to report its writes.
        """
        assert self.directory is not None
        scratch = self.setup.fresh("changes")
        self._stack.push_async_callback(asyncio.to_thread, partial(shutil.rmtree, scratch, ignore_errors=True))
        try:
            make_private(scratch, self.setup.account)
            self.changes = await ChangedFiles.follow(self.directory, scratch)
        except OSError as error:
            raise AttachFailed(f"the data directory cannot be written: {error}") from error
        return self.changes.notes.environment

    async def start(
        self,
        on_text: Callable[[str], object] = _log_text,
        *,
        environment: Mapping[str, str] | None = None,
        while_closed: WhileClosed = _keep_waiting,
    ) -> None:
        """Create the data directory if necessary, start the server, and wait until it accepts connections.

        `on_text` receives the lines of the server's log. `while_closed` is called repeatedly, with the reason, while
        the server replays the log but refuses connections. Errors are those of `Server.start`.
        """
        directory = self.directory or await self.lay_out()
        program = self.engine.program
        serving = directory.serve_pages(
            program,
            self.setup.account,
            halt=self.server.stop,
            is_writer=self._is_writer,
            may_discard=self.only_copy.may_discard,
        )
        for_pages = await self._stack.enter_async_context(serving)
        variables = {**(environment or {}), **for_pages}
        if variables:  # all of them are for preloaded libraries
            require_wrapped(program)
        await self.server.start(variables, on_text, while_closed)

    def require_following(self) -> None:
        """Raise ServerDied if the server has exited, and AttachFailed if it can never follow the volume again."""
        if not self.server.process.alive:
            raise ServerDied(self.describe_end())
        if self.records.gone:
            raise AttachFailed(self.records.gone)

    def describe_end(self) -> str:
        """Return a message with the server's exit status. The server must have exited."""
        return f"{self.engine.title} ended with {self.server.process.died.result()}"

    async def aclose(self) -> None:
        """Stop the server immediately, and close its cache and write tracking. A second call does nothing."""
        await self.server.aclose()
        await self._stack.aclose()
        request_collection()

    async def stop(self) -> None:
        """Stop the server as `aclose` does, and delete the data directory. A second call does nothing."""
        await self.aclose()
        if self._kept is None:
            await asyncio.to_thread(discard, self.data)

    def _is_writer(self) -> bool:
        return self._has_clients and self.server.promotion.begun
