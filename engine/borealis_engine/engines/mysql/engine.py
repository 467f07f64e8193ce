"""MySQL's implementation of `SqlEngine`. The protocol documents the methods; this module mostly delegates them."""

from collections.abc import Mapping
from pathlib import Path

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.settings import ClassSize, Settings
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.mysql import plugin, preload
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.catalogue import MysqlCatalogue
from borealis_engine.engines.mysql.formats.binlog_format import BinlogFormat, render_origin
from borealis_engine.engines.mysql.image_files import FILES
from borealis_engine.engines.mysql.initialize import make_image
from borealis_engine.engines.mysql.plugin.host import answer_token_checks
from borealis_engine.engines.mysql.server import MysqlServer
from borealis_engine.engines.mysql.settings import choose_class_defaults, measure_working_space
from borealis_engine.engines.mysql.sql.active_sessions import hide_literals
from borealis_engine.instance.images.starting_image import StartingImage
from borealis_engine.instance.sql_engine.setup import InstanceSetup, ServerConfiguration
from borealis_engine.instance.sql_engine.values import Vetted
from borealis_engine.service.host.errors import BinariesMissing
from borealis_engine.service.paths import exists
from borealis_engine.volume.client.log.log_format import LogFormat, Relocation
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.proto.image import Image


class MysqlEngine:
    """The `SqlEngine` for one installed release series of MySQL, such as 8.4."""

    has_topology = True

    def __init__(self, binaries: MysqlBinaries) -> None:
        """Wrap one MySQL installation. Raise BinariesMissing if Borealis's native libraries are not built.

        Without those libraries, commits would not wait until they are durable on the volume.
        """
        if missing := [each.name for each in (preload.LIBRARY, plugin.LIBRARY) if not exists(each)]:
            raise BinariesMissing(
                f"MySQL needs {' and '.join(missing)}, which this installation of Borealis lacks: install a C compiler "
                "(apt-get install gcc libc6-dev libssl-dev libzstd-dev), then Borealis again"
            )
        self.name = MYSQL.name
        self.title = MYSQL.title
        self.major = binaries.major
        self.version = binaries.version
        self.program = binaries.path("mysqld")
        self.library = preload.LIBRARY
        self.log = BinlogFormat()
        self.files = FILES
        self.answer_token_checks = answer_token_checks
        self._binaries = binaries

    def create(self, setup: InstanceSetup, parameters: Mapping[str, str]) -> Image:
        """Create the initial page image with `mysqld --initialize`, which takes several seconds."""
        return make_image(self._binaries, setup, parameters)

    def choose_defaults(self, size: ClassSize, memory: int) -> Mapping[str, str]:
        """Return an instance class's defaults for the connection limit, applier workers and buffer pool size."""
        return choose_class_defaults(size, memory)

    def add_extension_parameters(self, parameters: Mapping[str, str], settings: Settings) -> dict[str, str]:
        """Return the parameters unchanged: MySQL has no extensions."""
        return dict(parameters)

    def vet(self, setup: InstanceSetup, parameters: Mapping[str, str]) -> Vetted:
        """Validate the parameters by passing them to `mysqld --help`."""
        return MysqlCatalogue(self._binaries, setup).vet(parameters)

    def try_parameters(self, setup: InstanceSetup, parameters: Mapping[str, str], *, alone: bool) -> Mapping[str, str]:
        """Return the parameters that prevent mysqld from starting, by trying them on a small scratch database.

        `alone` (no other server is running in the pod) makes no difference for MySQL.
        """
        return MysqlCatalogue(self._binaries, setup).find_culprits(parameters)

    def hide_literals(self, statement: bytes) -> str:
        """Return the statement with its literals masked, following MySQL's lexical rules."""
        return hide_literals(statement)

    def find_token_blocker(self) -> str:
        """Return an empty string: token authentication is always available, since every server loads the plugin."""
        return ""

    def working_space(self, setup: InstanceSetup, configuration: ServerConfiguration) -> int:
        """Return the bytes of disk to reserve for flushing the buffer pool, and for the binlog and the relay log."""
        return measure_working_space(setup.place, configuration)

    def make_server(
        self,
        setup: InstanceSetup,
        configuration: ServerConfiguration,
        *,
        data: Path,
        image: StartingImage,
        records: RecordStream,
    ) -> MysqlServer:
        """Return a server that starts as a replica, with the agent's feed as its replication source."""
        return MysqlServer(self._binaries, setup, configuration, data=data, image=image, records=records)

    def relocate(
        self, data: Path, start: Lsn, epoch: Epoch, *, system_identifier: int, log: LogFormat, lowest: Lsn
    ) -> Relocation:
        """Return the first record of a new log that begins at the LSN `start`, as for a clone or a backtrack.

        The data directory needs no change, because MySQL's files do not store the volume's LSNs. For the same reason
        `lowest`, the bound on the LSNs in data pages, is ignored.
        """
        origin = render_origin(start, epoch, system_identifier)
        return Relocation(log=origin, redo=start, end=Lsn(start + len(origin)), changed=())
