"""The database servers of the tours. `tools/prepare` pins those from conda-forge."""

import os
import subprocess

from borealis_engine.contract.names import ENV_MYSQL_BIN
from borealis_engine.engines.mysql.binaries import find_mysql
from borealis_engine.testing.programs import PROGRAMS, find_programs

from ..cluster.upgrading import with_versions

MYSQL_SERIES = os.environ.get("MYSQL_SERIES", "8.4")  # with which the tour begins
# Only Debian's suite unstable has this series, and it keeps no earlier release. The tour uses this one or none.
NEXT_MYSQL = "9.7.4"
NEXT_MYSQL_BIN = PROGRAMS / "mysql-9.7" / "bin"


def prepare_next_mysql() -> None:
    """Install the next series if it is missing. If Debian no longer has it, the script says so and it stays missing."""
    subprocess.run([PROGRAMS.parent / "tools/prepare", "mysql-9.7"], check=False)


def has_next_mysql() -> bool:
    return NEXT_MYSQL_BIN.exists() and find_mysql({ENV_MYSQL_BIN: str(NEXT_MYSQL_BIN)}).version == NEXT_MYSQL


def find_servers(engine: str) -> dict[str, str]:
    """Return the environment of a local mode that has the engine's default version and the next one."""
    if engine == "postgresql":
        return with_versions("17", "18")
    folders = [find_programs("mysql")]
    prepare_next_mysql()
    if has_next_mysql():
        folders.append(NEXT_MYSQL_BIN)
    return {ENV_MYSQL_BIN: os.pathsep.join(map(str, folders))}
