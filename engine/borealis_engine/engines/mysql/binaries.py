"""Locates MySQL's server programs: in MYSQL_BIN if set, otherwise where `tools/prepare mysql` installs them or on PATH.

An existing MySQL installation is left alone: only its programs are run, and they read none of its option files.
"""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from borealis_engine.contract.engines import MYSQL
from borealis_engine.contract.names import ENV_ENGINE_VERSION, ENV_MYSQL_BIN
from borealis_engine.service.host.errors import BinariesMissing
from borealis_engine.service.host.installed import ask_once
from borealis_engine.service.paths import exists

PREPARED: Final = Path(__file__).parents[4] / ".programs" / "mysql" / "bin"  # in a checkout
_VERSION: Final = re.compile(r"\bVer ((\d+\.\d+)\.\d+)(?!\S*MariaDB)")


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlBinaries:
    """An installation of MySQL: the directory that contains mysqld, and its version."""

    directory: Path
    major: str  # the series, such as 8.4
    version: str

    def path(self, program: str) -> str:
        """Return the path of a program. Packages put mysqld into sbin, and the others into bin."""
        here = self.directory / program
        beside = self.directory.with_name("bin") / program
        return str(beside if exists(beside) and not exists(here) else here)


def find_mysql(environment: Mapping[str, str]) -> MysqlBinaries:
    """Locate MySQL of the major version in BOREALIS_ENGINE_VERSION or, if that is unset, of any supported version.

    Raise BinariesMissing if there are none; the message names MYSQL_BIN and the versions that were found.
    """
    requested = environment.get(ENV_ENGINE_VERSION)
    wanted = (requested,) if requested else MYSQL.versions
    seen = list[str]()
    for found in filter(None, map(_inspect, _candidates(environment))):
        if found.major in wanted:
            return found
        seen.append(f"{found.version} in {found.directory}")
    raise BinariesMissing(
        f"no server programs of MySQL {' or '.join(wanted)} found (found: {', '.join(seen) or 'none'}); run "
        f"`tools/prepare mysql` in a checkout, or set {ENV_MYSQL_BIN} to the directory that holds mysqld"
    )


def _inspect(directory: Path) -> MysqlBinaries | None:
    program = directory / "mysqld"
    return ask_once(program, _ask_version) if os.access(program, os.X_OK) else None


def _ask_version(program: Path) -> MysqlBinaries | None:
    asked = subprocess.run(
        [program, "--no-defaults", "--version"], capture_output=True, text=True, check=False, timeout=60
    )
    match = _VERSION.search(asked.stdout)
    return match and MysqlBinaries(directory=program.parent.absolute(), major=match[2], version=match[1])


def _candidates(environment: Mapping[str, str]) -> Iterator[Path]:
    if explicit := environment.get(ENV_MYSQL_BIN):
        folders = [explicit] if os.path.isdir(explicit) else explicit.split(os.pathsep)
        yield from map(Path, filter(None, folders))
        return
    yield PREPARED
    if mysqld := shutil.which("mysqld", path=f"{environment.get('PATH', '')}:/usr/sbin"):
        yield Path(mysqld).resolve().parent
