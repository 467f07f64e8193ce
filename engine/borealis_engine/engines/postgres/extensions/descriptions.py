"""Reads the files that describe extensions. docs/guides/extensions.md has their format.

The agent runs an extension's script as the superuser, so it creates only those that are described: by Borealis, or by
a file that the author of a container image has placed beside the extension's control file.
"""

import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import cattrs

from borealis_engine.contract.extensions import PLAIN, SCHEMA
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.postmaster import LAUNCHER
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.host.installed import ask_once
from borealis_engine.service.paths import exists

SUFFIX: Final = ".borealis.toml"
_PARSER: Final = cattrs.Converter(forbid_extra_keys=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Description:
    """Instructions for installing one extension, as read from its `.borealis.toml` file.

    In SQL statements, the placeholder `{master}` stands for the master user. In parameter values, `{database}` stands
    for the database in which the extension is created.
    """

    schema: str = SCHEMA  # in which it is created; empty: its control file decides
    library: str = ""  # for shared_preload_libraries
    replay: bool = False  # it has a resource manager, so every server of this image preloads `library`
    output_plugin: bool = False  # it is only a library for logical decoding, and nothing is created
    parameters: Mapping[str, str] = field(default_factory=dict)  # defaults; the user's parameters take precedence
    without_jobs: Mapping[str, str] = field(default_factory=dict)  # parameters that keep it from running jobs
    hardened: bool = False  # its scripts are safe in a schema to which users can write
    recreate: bool = False  # it has no data and no update scripts
    minimum_version: str = ""
    setup: list[str] = field(default_factory=list)  # statements that the superuser runs after a creation or an update
    is_set_up: str = ""  # a query; `setup` also runs whenever it does not return true
    fault: str = ""  # why the file cannot be read


@dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """The directories in which a PostgreSQL installation keeps extension scripts and libraries."""

    scripts: Path
    libraries: Path

    def has_library(self, name: str) -> bool:
        """Return whether PostgreSQL would find a library."""
        return exists(self.libraries / f"{name}.so")

    def read_descriptions(self) -> dict[str, Description]:
        """Return the installation instructions of all known extensions, installed or not, by extension name.

        A description file supplied by the container image overrides the one that ships with Borealis.
        """
        files = (file for folder in (Path(__file__).parent, self.scripts) for file in folder.glob(f"*{SUFFIX}"))
        return dict.fromkeys(PLAIN, Description(hardened=True)) | {f.name.removesuffix(SUFFIX): _read(f) for f in files}


def find_installation(binaries: Binaries) -> Installation:
    """Return the directories that hold PostgreSQL's extension scripts and libraries.

    They are read from pg_config and cached. Without pg_config, the default layout of `make install` is assumed.
    """
    program = binaries.directory / "pg_config"
    prefix = binaries.directory.parent
    found = ask_once(program, _ask_folders) if exists(program) else None
    return found or Installation(scripts=prefix / "share" / "extension", libraries=prefix / "lib")


def _ask_folders(pg_config: Path) -> Installation | None:
    try:
        share, libraries = LAUNCHER.run([str(pg_config), "--sharedir", "--pkglibdir"], None, cwd=Path("/")).splitlines()
    except CommandFailed:
        return None
    return Installation(scripts=Path(share) / "extension", libraries=Path(libraries))


def _read(file: Path) -> Description:
    try:
        return _PARSER.structure(tomllib.loads(file.read_text()), Description)
    except cattrs.BaseValidationError as error:
        return Description(fault=f"{file}: {'; '.join(cattrs.transform_error(error))}")
    except (OSError, ValueError) as error:
        return Description(fault=f"{file}: {error}")
