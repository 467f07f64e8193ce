"""Checks which native libraries are loaded, and shares the writer's lease with the server's preloaded library."""

import logging
from collections.abc import Mapping
from pathlib import Path

from borealis_engine.instance import preload
from borealis_engine.instance.cache.fetching.missing_pages import is_available
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.service.host.shared_closing import SharedClosing
from borealis_engine.service.host.shared_lease import ClientRefusal, SharedLease
from borealis_engine.service.host.shared_pressure import SharedPressure
from borealis_engine.volume import fastpath
from borealis_engine.volume.client.log.leadership import Leadership

log = logging.getLogger(__name__)


class Libraries:
    """Creates the memory that the agent shares with the server's LD_PRELOAD libraries, and checks that they loaded.

    The dynamic linker skips a library that it cannot preload. So the only proof of loading is a flag that the library
    sets in the shared memory that holds the writer's lease.
    """

    def __init__(self, engine: SqlEngine, folder: Path) -> None:
        self.missing: tuple[str, ...] = ()  # file names, as of the last start of a server
        self._engine = engine
        self._folder = folder
        self._lease: SharedLease | None = None  # of the present server; None if no library is preloaded
        self.pressure: SharedPressure | None = None  # likewise
        self.closing: SharedClosing | None = None  # likewise

    def create_tables(self) -> Mapping[str, str]:
        """Create a new server's shared memory files for the writer's lease, for throttling and for closing sessions.

        Return the environment variables with which the server finds them.
        """
        if not is_available():
            return {}
        self._lease = SharedLease(self._folder, refusal=ClientRefusal.STARTING)
        self.pressure = SharedPressure(self._folder)
        self.closing = SharedClosing(self._folder)
        return {**self._lease.environment, **self.closing.environment, **self.pressure.environment}

    def check_loaded(self) -> None:
        """Once the server has started, record in `missing` which native libraries are not loaded, and log a warning."""
        loaded = {
            fastpath.FILE: fastpath.library() is not None,
            preload.LIBRARY: self._lease is not None,
            self._engine.library: self._lease is not None and self._lease.heeded,
        }
        self.missing = tuple(library.name for library, is_loaded in loaded.items() if not is_loaded)
        if self.missing:
            log.warning("running without native libraries %s: see condition TasksRunning", ", ".join(self.missing))

    def set_refusal(self, refusal: ClientRefusal) -> None:
        """Make the present server admit or refuse new clients. It refuses them until the first call."""
        if self._lease is not None:
            self._lease.set_refusal(refusal)

    def count_refused(self) -> int:
        """Return how many clients the present server has refused."""
        return self._lease.refused if self._lease else 0

    def share_lease(self, leadership: Leadership) -> bool:
        """Publish the writer's lease to the server, which then replies to clients only until the lease expires.

        Return False if the server has not loaded the preloaded library that enforces this.
        """
        if (shared := self._lease) is None or not shared.heeded:
            return False
        shared.extend(leadership.lease_until)
        leadership.ticker.on_tick = lambda: shared.extend(leadership.lease_until)
        return True
