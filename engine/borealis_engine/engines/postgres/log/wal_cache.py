"""Keeps pg_wal within a share of the disk, as a cache of the volume's WAL.

The preloaded library evicts segments and holds the WAL receiver back (`preload/wal_cache.c`). This module chooses the
share, and fetches the segments that PostgreSQL reads again.

Invariant: `RecordStream.needed_from` covers the WAL that a standby will read and may not have on its disk.

See docs/design/cache.md#wal.
"""

import ctypes
import logging
import os
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.formats.checkpoint import find_redo
from borealis_engine.engines.postgres.log.segments import Segments
from borealis_engine.engines.postgres.relocation import CONTROL
from borealis_engine.engines.postgres.serverlog import FullDisk
from borealis_engine.instance.preload.library_requests import serve_requests
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.host.shared_table import create_table
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.errors import LogGone
from borealis_engine.volume.client.log.record_stream import RecordStream

log = logging.getLogger(__name__)
VARIABLE: Final = "BOREALIS_WAL"  # names the table's file to the library
MAGIC: Final = b"borealis-wal-001"
SHARE: Final = 1 / 8  # of the disk
LEAST: Final = 48 * MIB
MARGIN: Final = 2  # segments; as in the library
LOOK_S: Final = 1.0
FULL: Final = "the server restarts, because its disk has no space for WAL"


def choose_share(disk: DiskSpace, used: int) -> int:
    """Return the size limit for pg_wal in bytes, given its current size `used`.

    The limit is a fixed share of the disk, reduced to half of the space available to pg_wal if that is less. It never
    falls below a minimum.
    """
    return max(LEAST, min(int(disk.size * SHARE), (used + disk.spare) // 2))


class _WalTable(ctypes.Structure):
    """Mirrors the shared memory struct in `preload/wal_cache.c`, which documents the fields."""

    _fields_ = (
        ("magic", ctypes.c_char * len(MAGIC)),
        ("share", ctypes.c_uint64),
        ("used", ctypes.c_uint64),
        ("newest", ctypes.c_uint64),
        ("replayed", ctypes.c_uint64),
        ("evicted", ctypes.c_uint64),
        ("held", ctypes.c_uint64),
        ("socket", ctypes.c_char * 108),
    )


class WalCache:
    """Limits the size of one server's pg_wal by evicting segments, which can be fetched from the volume again.

    This requires Borealis's preloaded C library. Without it, PostgreSQL retains WAL as usual.
    """

    def __init__(
        self, data: Path, folder: Path, records: RecordStream, segments: Segments, halt: Callable[[], None]
    ) -> None:
        """Create the shared memory file that passes pg_wal's size limit to PostgreSQL, or raise AttachFailed.

        The file is in `folder`, which PostgreSQL must be able to access. `halt` is called to stop the server if it
        needs WAL that the volume has removed.
        """
        self.full_disk = FullDisk()
        self._data = data
        self._records = records
        self._segments = segments
        self._halt = halt
        self._socket = folder / "wal"
        self._file = folder / "wal-table"
        share = choose_share(DiskSpace.of(data), used=0)
        content = _WalTable(magic=MAGIC, share=share, socket=os.fsencode(self._socket))
        self._table = _WalTable.from_buffer(create_table(self._file, bytes(content)))

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variable that gives the preloaded library the path of the shared memory file."""
        return {VARIABLE: str(self._file)}

    def serve(self) -> AbstractAsyncContextManager[None]:
        """Serve the preloaded library's requests for missing WAL segments while the context is active."""
        return serve_requests(self._socket, {"fetch": self._segments.provide, "need": self._provide_needed})

    async def run(self) -> None:
        """Periodically update pg_wal's size limit and the oldest LSN that the volume must keep, until cancelled."""
        while True:
            await sleep_or_rest(LOOK_S)
            table = self._table
            records = self._records
            table.share = choose_share(DiskSpace.of(self._data), table.used)
            records.is_held = table.held == table.newest and table.held > table.replayed + MARGIN
            records.needed_from = self._find_needed()
            if self.full_disk.has_lasted(time.monotonic()):
                records.gone = FULL

    def _find_needed(self) -> Lsn:
        """Return the LSN from which the volume must keep WAL for this server, or 0 if the local pg_wal suffices.

        PostgreSQL rereads the records of prepared transactions until a restartpoint has passed them
        (XlogReadTwoPhaseData, twophase.c). So the result is the last restartpoint's redo LSN, if later WAL has been
        evicted from pg_wal or soon may be. That LSN also covers the WAL that a paused WAL receiver has yet to fetch.
        """
        table = self._table
        records = self._records
        if not table.used:  # the library is not loaded
            return Lsn(0)
        redo = find_redo((self._data / CONTROL).read_bytes())
        is_evicted = table.evicted >= redo // records.log.alignment and records.passed > redo
        return redo if is_evicted or records.is_held or records.passed - redo > table.share // 2 else Lsn(0)

    async def _provide_needed(self, name: str) -> None:
        try:
            await self._segments.provide(name)
        except CommandFailed as error:
            if isinstance(error.__cause__, LogGone):
                self._records.gone = f"the volume has removed WAL that this instance needs: {error}"
                log.warning("restarting the database server: %s", self._records.gone)
                self._halt()
            raise
