"""Validates parameters before they are applied: their names, their values, and whether mysqld starts with them.

The checks run mysqld itself, so results and error messages match the installed version. Invariant: only the names that
`mysqld --help` lists are accepted, although mysqld also parses variants such as `skip_log_bin` and `loose_sync_binlog`.
"""

import re
import shutil
import subprocess
import time
from collections.abc import Mapping
from functools import cached_property
from pathlib import Path
from typing import Final

from borealis_engine.contract.mysql_parameters import (
    AT_CREATION,
    COMPARE_SECONDS,
    EARLY_LOCK_RELEASE,
    LARGEST_TRANSACTION,
    OWN,
    OWN_FAMILIES,
)
from borealis_engine.engines.mysql import settings
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.creation import explain_value
from borealis_engine.engines.mysql.initialize import initialized
from borealis_engine.engines.mysql.mysqld import LAUNCHER, find_complaint, render_command
from borealis_engine.engines.mysql.rules import preload
from borealis_engine.instance.sql_engine.parameters import find_text_problem, part, suggest_name
from borealis_engine.instance.sql_engine.setup import LEAST_BUFFERS, MIB, InstanceSetup, Purpose
from borealis_engine.instance.sql_engine.values import Vetted
from borealis_engine.service.host.account import make_private
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.host.memory import memory
from borealis_engine.service.host.process import reap

TRIAL_S: Final = 120.0  # timeout in seconds for all trial starts together
POLL_S: Final = 0.05
UNFIT: Final[Mapping[str, str]] = {
    "default_time_zone": f"set {settings.TIME_ZONE} instead",
    "transaction_read_only": "readers could not follow",
    **dict.fromkeys(
        ("help", "verbose", "validate_config", "gdb", "console"), "it is not a parameter of a running server"
    ),
}
BOUNDS: Final[Mapping[str, tuple[int, int, str]]] = {  # lowest and highest value, and why
    COMPARE_SECONDS: (0, 365 * 86400, "seconds; 0 means never"),
    settings.TRANSACTION_LIMIT: (MIB, LARGEST_TRANSACTION, "all commits wait while the volume takes one transaction"),
    "max_connections": (20, 100000, "the agent needs some"),
    "max_allowed_packet": (MIB, 1 << 30, "the agent reads long values"),
    "replica_parallel_workers": (1, 1024, "the agent asks the workers for their errors"),
}
_READY: Final = b"[MY-010931]"  # ready for connections
_LISTED: Final = re.compile(r"(?m)^([a-z][a-z0-9_-]*)(?: |$)")


class MysqlCatalogue:
    """Validates parameters against the installed mysqld. The methods run mysqld, and block until it has finished."""

    def __init__(self, binaries: MysqlBinaries, setup: InstanceSetup) -> None:
        self._binaries = binaries
        self._setup = setup

    def vet(self, parameters: Mapping[str, str]) -> Vetted:
        """Divide parameters into those that mysqld accepts and those that it, or Borealis, refuses."""
        refused = {name: why for name, value in parameters.items() if (why := self._explain_refusal(name, value))}
        refused |= part(_as_options({n: v for n, v in parameters.items() if n not in refused}), self._read_options)
        return Vetted(accepted={n: v for n, v in parameters.items() if n not in refused}, refused=refused)

    def find_culprits(self, parameters: Mapping[str, str]) -> dict[str, str]:
        """Return the parameters that prevent a trial server from starting. Raise CommandFailed if inconclusive."""
        if not (options := _as_options(parameters)):
            return {}
        deadline = time.monotonic() + TRIAL_S
        with initialized(self._binaries, self._setup, "", {}) as data:
            culprits = part(options, lambda some: self._try_start(data, some, deadline))
            if len(culprits) == len(options) and (wrong := self._try_start(data, {}, deadline)):
                raise CommandFailed(f"MySQL does not start on trial: {wrong}")
            return culprits

    @cached_property
    def _names(self) -> frozenset[str]:
        table = self._run_help({}).rpartition("\n----------")[2]
        return frozenset({name.replace("-", "_") for name in _LISTED.findall(table)} | {*settings.NO_OPTIONS})

    def _explain_refusal(self, name: str, value: str) -> str:
        """Return why Borealis refuses a parameter, or an empty string."""
        if why := explain_own(name) or UNFIT.get(name) or find_text_problem(value):
            return why
        if name in AT_CREATION:
            return explain_value(name, value)
        bounds = {**BOUNDS, settings.BUFFER_POOL: (LEAST_BUFFERS, memory() * 4 // 5, "sessions need memory too")}
        if name in bounds:
            low, high, why = bounds[name]
            number = settings.parse_number(value)
            whole = number is not None and (name != COMPARE_SECONDS or value.isdecimal())
            return "" if whole and low <= (number or 0) <= high else f"it must be a number from {low} to {high}: {why}"
        if name in self._names:
            return ""
        offered = (each for each in self._names if not explain_own(each))
        return f"MySQL {self._binaries.major} has no such parameter{suggest_name(name, offered)}"

    def _read_options(self, options: Mapping[str, str]) -> str:
        """Have mysqld parse the options, including InnoDB's. Return its error message, or an empty string."""
        try:
            self._run_help({**settings.DEFAULTS, **options})
        except CommandFailed as error:
            return find_complaint(str(error)).replace(f"{self._binaries.path('mysqld')}: ", "")
        return ""

    def _run_help(self, options: Mapping[str, str]) -> str:
        scratch = self._setup.fresh("vet")
        account = self._setup.account
        make_private(scratch, account)
        try:
            command = [*render_command(self._binaries, scratch, account, options), "--verbose", "--help"]
            return LAUNCHER.run(command, account, cwd=scratch)
        finally:
            shutil.rmtree(scratch, ignore_errors=True)

    def _try_start(self, original: Path, parameters: Mapping[str, str], deadline: float) -> str:
        """Start mysqld with `parameters`. Return its error message, or an empty string if it starts.

        The server runs in a copy of the data directory `original`, because killing it leaves the directory unusable.
        """
        setup = self._setup
        data = original.with_name("trial")
        place = setup.beside("trial").place
        options = {**settings.choose_options(place, Purpose.RECOVERY, parameters, {}), "socket": "trial.sock"}
        try:
            LAUNCHER.run(["cp", "-a", "--sparse=always", str(original), str(data)], None, cwd=original)
            make_private(data / settings.TEMPORARY, setup.account)
            command = render_command(self._binaries, data, setup.account, options)
            child = LAUNCHER.spawn(command, setup.account, data, variables=preload({}))
            try:
                return _await_start(child, deadline)
            finally:
                child.kill()
                child.communicate()
                reap(child)
        finally:
            shutil.rmtree(data, ignore_errors=True)


def explain_own(name: str) -> str:
    """Return why a parameter is managed by Borealis and cannot be set, or an empty string if users may set it."""
    families = (why for pattern, why in OWN_FAMILIES.items() if re.fullmatch(pattern, name))
    why = "" if name in (COMPARE_SECONDS, EARLY_LOCK_RELEASE) else OWN.get(name) or next(families, "")
    return why and f"it is Borealis's own: {why}"


def _as_options(parameters: Mapping[str, str]) -> dict[str, str]:
    untried = (*settings.NO_OPTIONS, settings.BUFFER_POOL)  # a trial server runs with little memory
    return {name: value for name, value in parameters.items() if name not in untried}


def _await_start(child: subprocess.Popen[bytes], deadline: float) -> str:
    """Wait until mysqld logs that it is ready. Return its error message if it exits, otherwise an empty string.

    The pid file is no proof of success: mysqld checks some options only after writing it.
    """
    while time.monotonic() < deadline:
        try:
            _, output = child.communicate(timeout=POLL_S)
        except subprocess.TimeoutExpired as running:
            if _READY in (running.stderr or b""):
                return ""
        else:
            return find_complaint(output.decode(errors="replace"))[-2000:] or f"it exited with {child.returncode}"
    raise CommandFailed(f"could not determine within {TRIAL_S:g} s which parameters prevent MySQL from starting")
