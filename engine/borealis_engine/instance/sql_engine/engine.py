"""The interface to an installed SQL engine: the operations that do not require a running database server."""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from borealis_engine.contract.settings import ClassSize, Settings
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.images.file_rules import FileRules
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.instance.logins.attempts import CheckToken
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.instance.sql_engine.setup import InstanceSetup, ServerConfiguration
from borealis_engine.instance.sql_engine.values import Vetted
from borealis_engine.volume.client.log.log_format import LogFormat, Relocation
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.proto.image import Image


class SqlEngine(Protocol):
    """The installed binaries of one engine version. Methods that run a binary block, so call them in a thread."""

    @property
    def name(self) -> str:
        """The engine's name in `spec.engine`, in images and in backups, such as `postgresql`."""

    @property
    def title(self) -> str:
        """The engine's name in messages, such as `PostgreSQL`."""

    @property
    def major(self) -> str:
        """The version of the data files, such as `17`. A page image can only be opened by the same major version."""

    @property
    def version(self) -> str:
        """The full version for the status, such as `17.2`."""

    @property
    def program(self) -> str:
        """The path of the database server's executable, `postgres` or `mysqld`."""

    @property
    def library(self) -> Path:
        """The server's LD_PRELOAD library, which delays commits until durable and enforces the leader lease."""

    @property
    def log(self) -> LogFormat:
        """The engine's transaction log format, with the segment size (`alignment`) that a new volume gets."""

    @property
    def files(self) -> FileRules:
        """The rules for which files belong in a page image, and which may be fetched on demand."""

    @property
    def has_topology(self) -> bool:
        """Whether client drivers can query this engine's servers for the names of the cluster's writer and readers."""

    def create(self, setup: InstanceSetup, parameters: Mapping[str, str]) -> Image:
        """Return the initial page image: an empty, cleanly shut down database and its first log. Leave no files behind.

        `parameters` are the user's, not yet validated. Those that can only be set at creation are stored in the image.
        """

    def choose_defaults(self, size: ClassSize, memory: int) -> Mapping[str, str]:
        """Return the default parameters for this instance class, on an instance with `memory` bytes of RAM."""

    def add_extension_parameters(self, parameters: Mapping[str, str], settings: Settings) -> dict[str, str]:
        """Return `parameters` plus the parameters that the extensions in `settings` require."""

    def vet(self, setup: InstanceSetup, parameters: Mapping[str, str]) -> Vetted:
        """Validate the names and values of parameters without starting a server.

        Reject parameters that the engine does not know, that Borealis sets itself, or that would break replication.
        """

    def try_parameters(self, setup: InstanceSetup, parameters: Mapping[str, str], *, alone: bool) -> Mapping[str, str]:
        """Start a throwaway server, and return the parameters that keep it from starting, each with the reason.

        Of two conflicting parameters the first is kept. `alone` means that the instance's own server is not running;
        otherwise the trial must leave enough memory for that server. Raise CommandFailed or OSError if the trial is
        inconclusive.
        """

    def hide_literals(self, statement: bytes) -> str:
        """Return the text of a running statement without its literals and comments, which may hold sensitive data."""

    def find_token_blocker(self) -> str:
        """Return why these binaries do not support token authentication, with the remedy; empty if they do."""

    async def answer_token_checks(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, check: CheckToken
    ) -> None:
        """Serve one connection on which the database server asks the agent to verify clients' login tokens.

        The server connects to `Admission.check_port`, and `check` verifies each token. This runs in an event loop
        outside the agent's main thread. Raise ValueError or EOFError for a malformed request.
        """

    def working_space(self, setup: InstanceSetup, configuration: ServerConfiguration) -> int:
        """Return the disk space in bytes that a new server needs for its log and caches, in addition to its pages."""

    def make_server(
        self,
        setup: InstanceSetup,
        configuration: ServerConfiguration,
        *,
        data: Path,
        image: StartingImage,
        records: RecordStream,
    ) -> Server:
        """Return a server for the directory `data`, which will hold `image`. It replays `records` and no other log.

        This creates no file and starts no process.
        """

    def relocate(
        self, data: Path, start: Lsn, epoch: Epoch, *, system_identifier: int, log: LogFormat, lowest: Lsn
    ) -> Relocation:
        """Rewrite the files that `Server.shut_down` has left, so that their log continues at `start` in `epoch`.

        This is how a clone or a backtrack starts. It may be called again for another position. The new log consists
        of one record, which ends above `lowest`, the LSN that `Server.shut_down` returned.
        """
