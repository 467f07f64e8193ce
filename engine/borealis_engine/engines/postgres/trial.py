"""Trial starts: whether PostgreSQL starts with given parameters, tested on a temporary database.

Only a start reveals some faults: too little memory, libraries and ciphers that do not load, values that exclude each
other. Invariant: a trial uses nothing of the instance but disk space and a socket name of its own. No client can
connect to it, and its memory is checked before it starts.
"""

import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from borealis_engine.engines.postgres import directory
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.catalogue import complaint
from borealis_engine.engines.postgres.initdb import run_initdb
from borealis_engine.engines.postgres.postmaster import START_S, try_start
from borealis_engine.engines.postgres.settings import BUFFERS, FEED_PORT, PostgresConfiguration, command_line
from borealis_engine.engines.postgres.shared_memory import explain_shortage, measure_shared_memory
from borealis_engine.instance.sql_engine.parameters import part
from borealis_engine.instance.sql_engine.server_certificate import ServerCertificate
from borealis_engine.instance.sql_engine.setup import MIB, InstanceSetup
from borealis_engine.service.host.account import make_private, own
from borealis_engine.service.host.errors import CommandFailed

TRIAL_PORT: Final = FEED_PORT + 1  # part of the socket's name, beside PostgreSQL's own and the feed's
TRIAL_S: Final = 120.0  # seconds for all starts together
FEW_BUFFERS: Final = 1 * MIB  # bytes of shared_buffers of a trial beside the running instance
PLAINLY: Final = ("-c", "log_error_verbosity=default")  # messages without source locations


def find_culprits(
    binaries: Binaries, setup: InstanceSetup, parameters: Mapping[str, str], *, alone: bool
) -> dict[str, str]:
    """Return the parameters that keep PostgreSQL from starting, each with its error message. This blocks.

    `alone` means that the instance's own PostgreSQL is not running, so the trial server may use the full
    shared_buffers. Raise CommandFailed if the trial is inconclusive: there is no disk space for a scratch database,
    PostgreSQL fails even without the parameters, or the trial times out.
    """
    with _database(binaries, setup) as data:
        attempt = _Attempt(binaries, setup, data, setup.place.shared_buffers if alone else FEW_BUFFERS)
        if wrong := attempt({}):
            raise CommandFailed(f"PostgreSQL does not start on trial: {wrong}")
        return part({name: value for name, value in parameters.items() if name != BUFFERS}, attempt)


class _Attempt:
    """Starts PostgreSQL repeatedly in one directory."""

    def __init__(self, binaries: Binaries, setup: InstanceSetup, data: Path, buffers: int) -> None:
        self._binaries = binaries
        self._setup = setup
        self._data = data
        self._deadline = time.monotonic() + TRIAL_S
        place = replace(setup.place, addresses=(), port=TRIAL_PORT, sockets=str(setup.run), shared_buffers=buffers)
        self._plain = PostgresConfiguration(
            place=place, major=binaries.major, tls=ServerCertificate(setup.server_tls, data).install()
        )
        own(data, setup.account)

    def __call__(self, parameters: Mapping[str, str]) -> str:
        """Start a trial PostgreSQL with `parameters` as its only user settings.

        Return its error message, or an empty string if it starts.
        """
        binaries = self._binaries
        setup = self._setup
        data = self._data
        directory.configure(data, replace(self._plain, parameters=parameters), account=setup.account)
        command = [binaries.path("postgres"), "-D", str(data), *command_line(binaries.major), *PLAINLY]
        if (left := self._deadline - time.monotonic()) <= 0:
            raise CommandFailed(
                f"could not determine within {TRIAL_S:g} s which parameters prevent PostgreSQL from starting"
            )
        try:
            size = measure_shared_memory(command, setup.account, data=data)
        except CommandFailed as error:
            return complaint(str(error))
        if lacking := explain_shortage(size, buffers=self._plain.place.shared_buffers):
            return lacking
        output = try_start(command, setup.account, data=data, timeout=min(START_S, left))
        return "" if output is None else complaint(output)


@contextmanager
def _database(binaries: Binaries, setup: InstanceSetup) -> Iterator[Path]:
    scratch = setup.fresh("trial")
    make_private(scratch, setup.account)
    data = scratch / "data"
    try:
        run_initdb(binaries, data, setup.account)
        (data / "pg_hba.conf").write_text("local all all reject\n")
        yield data
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
