"""Writes and syncs a storage node's journal directly in the calling thread, usually the one that received the log."""

import threading
import time
from collections.abc import Callable
from functools import partial

from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.server.fault_isolation import retry_without_memory
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.preallocation import Preallocation
from borealis_engine.storage.server.space import Space
from borealis_engine.volume.core.effects import Conn


class JournalWriter:
    """Performs the journal writes and syncs that a storage node's state machine requests, one at a time."""

    def __init__(
        self, store: Store | None, *, metrics: StorageMetrics, space: Space, fail: Callable[[Exception], None]
    ) -> None:
        self._store = store
        self._metrics = metrics
        self._fail = fail
        self._preallocation = Preallocation(fail, space)
        # The connection whose thread is doing disk I/O, that thread, and since when; None between two syncs.
        self._syncing: tuple[Conn, int, float] | None = None

    @property
    def syncing(self) -> bool:
        """Whether the thread of a connection is writing or syncing the journal."""
        return self._syncing is not None

    def hanging(self, seconds: float) -> tuple[Conn, int] | None:
        """Return the connection and the thread that have been blocked on disk I/O for more than `seconds`, or None."""
        syncing = self._syncing
        if syncing is None or time.monotonic() - syncing[2] <= seconds:
            return None
        return syncing[:2]

    def sync[**P](
        self, conn: Conn | None, size: int, write: Callable[P, None], *args: P.args, **named: P.kwargs
    ) -> bool:
        """Call `write`, which writes and syncs `size` bytes of log, and record its duration in the metrics.

        If it fails, take the node out of service and return False. `conn` is the connection that the calling thread
        serves, or None for a background thread.
        """
        began = time.monotonic()
        self._syncing = (conn, threading.get_ident(), began) if conn is not None else None
        try:
            journal = self._store.journal if self._store else None
            retry_without_memory(partial(write, *args, **named), lambda: journal.failed if journal else "no disk")
        except Exception as error:  # noqa: BLE001 - whatever it was, what the disk holds is not known any more
            self._fail(error)
            return False
        finally:
            self._syncing = None
        self._metrics.synced(size, time.monotonic() - began)
        return True

    def fill_ahead(self) -> None:
        """Start preallocating journal space in the background if little is left."""
        if self._store:
            self._preallocation.ahead(self._store.journal)

    def close(self) -> None:
        """Stop the preallocation thread and close the journal. Call this after the last sync."""
        self._preallocation.stop()
        if self._store is not None:
            self._store.journal.close()
