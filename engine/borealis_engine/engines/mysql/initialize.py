"""Creates the initial page image (image 0) with `mysqld --initialize`, the agent's account and the time zone tables.

Invariant: the database was shut down cleanly, so it needs no redo log, and no account can log in over TCP.
"""

import re
import secrets
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.mysql_parameters import AT_CREATION
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.creation import choose_creation_options, write_creation_options
from borealis_engine.engines.mysql.formats.binlog_format import BinlogFormat, render_origin
from borealis_engine.engines.mysql.image_files import FILES, drop_redo
from borealis_engine.engines.mysql.mysqld import LAUNCHER, find_complaint, render_command
from borealis_engine.engines.mysql.rules import preload
from borealis_engine.engines.mysql.series import SERIES
from borealis_engine.engines.mysql.settings import FORMAT
from borealis_engine.engines.mysql.sql.schema import FIRST_STATEMENTS
from borealis_engine.engines.mysql.time_zones import find_time_zones
from borealis_engine.instance.images.archive import pack
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.host.account import make_private, own
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.volume.proto.image import Image, ImageDescription, assemble_image

INITIALIZE_S: Final = 300.0
_SMALL: Final = {"innodb_buffer_pool_size": "32M", "innodb_log_buffer_size": "8M", "performance_schema": "OFF"}
_NEXT_ZONE: Final = re.compile(r"(?m)^(?=INSERT INTO time_zone \(|COMMIT;)")


def make_image(binaries: MysqlBinaries, setup: InstanceSetup, parameters: Mapping[str, str]) -> Image:
    """Create the initial page image, which takes several seconds. Raise CommandFailed on failure."""
    created = choose_creation_options(parameters)
    statements = FIRST_STATEMENTS + _render_components(binaries) + _render_time_zones(binaries, setup)
    with initialized(binaries, setup, statements, created) as data:
        write_creation_options(data, created)
        drop_redo(data)
        archive = pack(data, lambda path, _: "/" in path or bool(FILES.select("", {path})))
    identifier = secrets.randbits(63)
    alignment = BinlogFormat().alignment
    start = Lsn(alignment)  # 0 stands for an unknown position
    log = render_origin(start, Epoch(1), identifier)
    description = ImageDescription(
        system_identifier=identifier,
        engine=MYSQL.name,
        major=binaries.major,
        alignment=alignment,
        log_start=start,
        log_end=Lsn(start + len(log)),
    )
    return assemble_image(description, log + archive)


@contextmanager
def initialized(
    binaries: MysqlBinaries, setup: InstanceSetup, statements: str, created: Mapping[str, str]
) -> Iterator[Path]:
    """Yield a new data directory in which `statements` have run, and delete it afterwards. This blocks.

    `created` holds server parameters. Only those that must be set when a database is created are used.
    """
    scratch = setup.fresh("initialize")
    data = scratch / "data"
    script = scratch / "first.sql"
    try:
        make_private(scratch, setup.account)
        script.write_text(statements)
        own(scratch, setup.account)
        options = {**FORMAT, **_SMALL, "initialize_insecure": "ON", "init_file": str(script), "tmpdir": str(scratch)}
        options |= {name: value for name, value in created.items() if name in AT_CREATION}
        command = render_command(binaries, data, setup.account, options)
        try:
            LAUNCHER.run(command, setup.account, cwd=scratch, timeout=INITIALIZE_S, variables=preload({}))
        except CommandFailed as error:
            raise CommandFailed(f"MySQL cannot create a database: {find_complaint(str(error))}") from error
        yield data
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def _render_components(binaries: MysqlBinaries) -> str:
    """Return the SQL that registers the MySQL components needed by this major version, so that mysqld loads them."""
    return "".join(
        f"INSERT INTO mysql.component (component_group_id, component_urn) VALUES ({group}, 'file://{name}');\n"
        for group, name in enumerate(SERIES[binaries.major].components, 1)
    )


def _render_time_zones(binaries: MysqlBinaries, setup: InstanceSetup) -> str:
    """Return the statements that load this machine's time zones, without their copies in posix/ and right/."""
    folder = find_time_zones()
    if folder is None:
        raise CommandFailed("this machine has no time zones for a new MySQL database: install the package tzdata")
    text = LAUNCHER.run([binaries.path("mysql_tzinfo_to_sql"), str(folder)], None, cwd=setup.data)
    zones = (zone for zone in _NEXT_ZONE.split(text) if "('posix/" not in zone and "('right/" not in zone)
    return "USE mysql;\n" + "".join(zones)
