"""Checks parameters before PostgreSQL runs with them: which ones exist, and which values they accept.

The checks run PostgreSQL itself, so results and error messages match the installed version. Invariant: a
configuration file contains only parameters that PostgreSQL accepts, and none that Borealis sets itself.
"""

import re
import shutil
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from borealis_engine.contract.settings import OWN, SLOT_LIMIT, WAL_LEVEL, parse_size
from borealis_engine.engines.postgres.audit.parameters import explain_reserved
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.extensions.descriptions import find_installation
from borealis_engine.engines.postgres.extensions.parameters import split_libraries
from borealis_engine.engines.postgres.limits import BOUNDS
from borealis_engine.engines.postgres.postmaster import LAUNCHER
from borealis_engine.engines.postgres.settings import BUFFERS, NAME, render_arguments
from borealis_engine.instance.sql_engine.parameters import find_text_problem, suggest_name
from borealis_engine.instance.sql_engine.setup import LEAST_BUFFERS, MIB, InstanceSetup
from borealis_engine.instance.sql_engine.values import Vetted
from borealis_engine.service.host.account import make_private
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.host.installed import ask_once
from borealis_engine.service.host.memory import memory
from borealis_engine.service.paths import exists

UNFIT: Final[Mapping[str, str]] = {  # parameters with which nobody could connect, or no reader could follow
    "pre_auth_delay": "it is for developers of PostgreSQL and delays every connection",
    "post_auth_delay": "it is for developers of PostgreSQL and delays every connection",
    "db_user_namespace": "it changes the names by which users log in",
    "postgis.enable_outdb_rasters": "it would let users read the server's files",
    "dynamic_library_path": "readers could not follow: PostgreSQL finds its own libraries by it",
    **dict.fromkeys(("ssl_sni", "hosts_file"), "the operator issues the server's certificate"),
    "wal_sender_shutdown_timeout": "a writer could stop before the volume has its WAL",
}
WAL_LEVELS: Final = ("replica", "logical")  # readers can replay these levels only
LIBRARIES: Final = ("shared_preload_libraries", "session_preload_libraries", "local_preload_libraries")
_COMPLAINT: Final = re.compile(r"\b(?:FATAL|ERROR|HINT|DETAIL): {2}(.*)$", re.M)


class Catalogue:
    """Validates parameters against the installed PostgreSQL. The methods run `postgres`, and block."""

    def __init__(self, binaries: Binaries, setup: InstanceSetup) -> None:
        self._binaries = binaries
        self._setup = setup

    def vet(self, parameters: Mapping[str, str]) -> Vetted:
        """Divide parameters into those that PostgreSQL accepts and those that it, or Borealis, refuses."""
        refused = {name: why for name, value in parameters.items() if (why := self._explain_refusal(name, value))}
        rest = {name: value for name, value in parameters.items() if name not in refused}
        if rest:
            with self._scratch() as scratch:
                if self._complaint(scratch, rest):
                    each = {name: self._complaint(scratch, {name: value}) for name, value in rest.items()}
                    refused |= {name: self._explain(name, why) for name, why in each.items() if why}
        return Vetted(accepted={n: v for n, v in rest.items() if n not in refused}, refused=refused)

    def _explain_refusal(self, name: str, value: str) -> str:
        """Return why Borealis refuses a parameter, or an empty string."""
        if name in OWN:
            return f"it is Borealis's own: {OWN[name]}"
        if name in UNFIT:
            return UNFIT[name]
        if self._setup.logs is not None and (why := explain_reserved(name, self._setup.logs.export)):
            return why
        if not NAME.fullmatch(name):
            return (
                "it is not a valid parameter name: use lower case, digits, underscores, and one dot for an extension's"
            )
        if why := object_to_value(name, value):
            return why
        missing = self.find_missing(value) if name in LIBRARIES else ""
        return f"this engine image has no library {missing}" if missing else ""

    def find_missing(self, libraries: str) -> str:
        """Return the first library in the comma-separated list `libraries` that is not installed.

        Return an empty string if all are installed, or if PostgreSQL's library directory cannot be found.
        """
        installation = find_installation(self._binaries)
        names = (name for name in split_libraries(libraries) if name and "/" not in name)
        missing = (n for n in names if not (installation.has_library(n) or installation.has_library(f"plugins/{n}")))
        return next(missing, "") if exists(installation.libraries) else ""

    def _complaint(self, scratch: Path, parameters: Mapping[str, str]) -> str:
        """Have `postgres -C` parse only these parameters. Return its error message, or an empty string."""
        try:
            self._ask("-D", str(scratch), "-c", "log_line_prefix=", *render_arguments(parameters), "-C", "port")
        except CommandFailed as error:
            return complaint(str(error))
        return ""

    def _explain(self, name: str, why: str) -> str:
        if "unrecognized configuration parameter" not in why:
            return why
        return explain_unknown(name, list_parameters(self._binaries), self._binaries.major)

    def _ask(self, *arguments: str) -> str:
        return LAUNCHER.run([self._binaries.path("postgres"), *arguments], self._setup.account, cwd=self._setup.data)

    @contextmanager
    def _scratch(self) -> Iterator[Path]:
        scratch = self._setup.fresh("vet")
        make_private(scratch, self._setup.account)
        try:
            (scratch / "postgresql.conf").touch(mode=0o644)
            yield scratch
        finally:
            shutil.rmtree(scratch, ignore_errors=True)


def list_parameters(binaries: Binaries) -> frozenset[str]:
    """Return the names of PostgreSQL's parameters, in lower case. The first call blocks."""
    return ask_once(binaries.directory / "postgres", _ask_names) or frozenset()


def _ask_names(postgres: Path) -> frozenset[str]:
    text = LAUNCHER.run([str(postgres), "--describe-config"], None, cwd=Path("/"))
    return frozenset(line.split("\t")[0].lower() for line in text.splitlines() if line)


def complaint(text: str) -> str:
    """Return the messages of PostgreSQL's errors in `text`, or all of `text` if it contains none."""
    words = _COMPLAINT.findall(text)
    return ". ".join(word.rstrip(".") for word in words) or text


def explain_unknown(name: str, names: Collection[str], major: int) -> str:
    """Return the message for an unknown parameter, with the most similar known name if there is one."""
    return f"PostgreSQL {major} has no such parameter{suggest_name(name, set(names) - set(OWN))}"


def object_to_value(name: str, value: str) -> str:
    """Return why Borealis refuses a value that PostgreSQL might accept, or an empty string."""
    if why := find_text_problem(value):
        return why
    if name == WAL_LEVEL and value.lower() not in WAL_LEVELS:
        return f"Borealis knows {' and '.join(WAL_LEVELS)} only: readers and storage nodes need complete WAL"
    if name in BOUNDS:
        low, high, why = BOUNDS[name]
        if not (value.isascii() and value.isdecimal() and low <= int(value) <= high):
            return f"it must be a number from {low} to {high}: {why}"
    most = memory() * 3 // 4
    if name == BUFFERS and not LEAST_BUFFERS <= parse_size(value, "8kB") <= most:
        return f"it must be a size from {LEAST_BUFFERS // MIB}MB to {most // MIB}MB, three quarters of the memory"
    if name == SLOT_LIMIT and not parse_size(value):
        return "it must be a size above 0, such as 4GB: without a bound a forgotten slot fills the instance's disk"
    return ""
