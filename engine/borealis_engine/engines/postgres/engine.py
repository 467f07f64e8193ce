"""PostgreSQL's implementation of `SqlEngine`. The protocol documents the methods; this module mostly delegates them."""

from collections.abc import Mapping
from pathlib import Path

from borealis_engine.contract.engines import POSTGRESQL
from borealis_engine.contract.settings import ClassSize, Settings
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.catalogue import Catalogue, list_parameters
from borealis_engine.engines.postgres.extensions.descriptions import find_installation
from borealis_engine.engines.postgres.extensions.parameters import PLUGINS, add_parameters
from borealis_engine.engines.postgres.formats.wal_format import WalFormat
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.engines.postgres.initdb import make_image
from borealis_engine.engines.postgres.ldap import answer_ldap, has_ldap
from borealis_engine.engines.postgres.preload import LIBRARY
from borealis_engine.engines.postgres.relocation import relocate
from borealis_engine.engines.postgres.server import PostgresServer
from borealis_engine.engines.postgres.settings import PostgresConfiguration, choose_defaults
from borealis_engine.engines.postgres.sql.active_sessions import hide_literals
from borealis_engine.engines.postgres.trial import find_culprits
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.instance.sql_engine.setup import InstanceSetup, ServerConfiguration
from borealis_engine.instance.sql_engine.values import Vetted
from borealis_engine.volume.client.log.log_format import LogFormat, Relocation
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.proto.image import Image


class PostgresEngine:
    """The `SqlEngine` for one installed major version of PostgreSQL."""

    has_topology = True

    def __init__(self, binaries: Binaries) -> None:
        self.name = POSTGRESQL.name
        self.title = POSTGRESQL.title
        self.major = str(binaries.major)
        self.version = binaries.version
        self.program = binaries.path("postgres")
        self.library = LIBRARY
        self.log = WalFormat()
        self.files = FILES
        self.answer_token_checks = answer_ldap
        self._binaries = binaries

    def create(self, setup: InstanceSetup, parameters: Mapping[str, str]) -> Image:
        """Create the initial page image with initdb, which takes a second or two. `parameters` is not needed."""
        return make_image(self._binaries, setup.fresh("initdb"), setup.account)

    def choose_defaults(self, size: ClassSize, memory: int) -> Mapping[str, str]:
        """Return an instance class's defaults for connections, workers, and planner and maintenance memory."""
        return choose_defaults(size, memory)

    def add_extension_parameters(self, parameters: Mapping[str, str], settings: Settings) -> dict[str, str]:
        """Return `parameters` with the preload libraries and settings that the configured extensions need."""
        lists_plugins = PLUGINS in list_parameters(self._binaries)
        return add_parameters(find_installation(self._binaries), parameters, settings, lists_plugins=lists_plugins)

    def vet(self, setup: InstanceSetup, parameters: Mapping[str, str]) -> Vetted:
        """Validate the parameters by passing them to `postgres -C`."""
        return Catalogue(self._binaries, setup).vet(parameters)

    def try_parameters(self, setup: InstanceSetup, parameters: Mapping[str, str], *, alone: bool) -> Mapping[str, str]:
        """Return the parameters that prevent PostgreSQL from starting, by trying them on a scratch database.

        Each is mapped to the reason. Unless `alone` is set, the instance's own server is running and needs its memory.
        """
        return find_culprits(self._binaries, setup, parameters, alone=alone)

    def hide_literals(self, statement: bytes) -> str:
        """Return the statement with its literals masked, following PostgreSQL's lexical rules."""
        return hide_literals(statement)

    def find_token_blocker(self) -> str:
        """Return why token authentication is unavailable (a build without LDAP), or an empty string."""
        remedy = "use an engine image whose PostgreSQL has it, such as Debian's"
        return "" if has_ldap(self.program) else f"{self.program} was built without LDAP, which tokens need; {remedy}"

    def working_space(self, setup: InstanceSetup, configuration: ServerConfiguration) -> int:
        """Return the disk space in bytes to reserve for flushing shared buffers, and for WAL between checkpoints."""
        return PostgresConfiguration(place=setup.place).with_choices(configuration).working_space

    def make_server(
        self,
        setup: InstanceSetup,
        configuration: ServerConfiguration,
        *,
        data: Path,
        image: StartingImage,
        records: RecordStream,
    ) -> PostgresServer:
        """Return a hot standby whose primary is the agent's feed."""
        return PostgresServer(self._binaries, setup, configuration, data=data, image=image, records=records)

    def relocate(
        self, data: Path, start: Lsn, epoch: Epoch, *, system_identifier: int, log: LogFormat, lowest: Lsn
    ) -> Relocation:
        """Rewrite a cleanly shut down data directory so that its WAL continues at `start`, on timeline `epoch`.

        The new WAL consists of one checkpoint record. It ends above `lowest`, the LSN that the shutdown returned.
        """
        major = self._binaries.major
        return relocate(data, start, epoch, system_identifier=system_identifier, major=major, log=log, lowest=lowest)
