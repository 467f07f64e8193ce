"""Restores WAL segments from the volume into pg_wal on demand.

PostgreSQL may need a segment that was evicted to save disk space, or, for a replication slot, one that was written
before this server started.
"""

import asyncio
import os
from collections.abc import Callable
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Lsn, format_lsn
from borealis_engine.engines.postgres import directory
from borealis_engine.engines.postgres.formats import wal
from borealis_engine.engines.postgres.formats.bridge import begins_segment, link_landing, render_bridge_page
from borealis_engine.engines.postgres.sql.session import SqlAddress, session, sql_errors
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.volume.client.errors import VolumeError
from borealis_engine.volume.client.log.record_stream import RecordStream

FETCH_S: Final = 60.0  # seconds for one segment
_FILL_PAGE: Final = f"""
    select pg_logical_emit_message(true, 'borealis', repeat(' ', {wal.PAGE}))
    where pg_current_wal_flush_lsn() < %s::pg_lsn
"""


class Segments:
    """Restores WAL segments from the volume into one server's pg_wal, where they can be evicted like any other."""

    def __init__(self, sql_address: SqlAddress, records: RecordStream, data: Path, account: Account | None) -> None:
        # Returns the checkpoint before which segments are a bridge (`formats.bridge`), or 0
        self.find_landing: Callable[[], Lsn] = lambda: Lsn(0)
        self._sql_address = sql_address
        self._records = records
        self._folder = data / directory.WAL_DIRECTORY
        self._account = account

    async def provide(self, name: str) -> None:
        """Restore the WAL segment file `name` into pg_wal.

        The volume has one history, so the timeline in the name does not matter. Raise CommandFailed if the volume does
        not have the segment, and OSError if the disk is full.
        """
        size = self._records.log.alignment
        start = Lsn((int(name[8:16], 16) << 32) + int(name[16:], 16) * size)
        landing = self.find_landing()
        bridge_end = Lsn(landing - landing % size)
        if start + size == bridge_end:
            await self._link_present(bridge_end)
        if start < bridge_end:
            content = render_bridge_page(start, major=self._sql_address.major, segment_size=size)
        else:
            content = await self._fetch(name, start)
        if start == bridge_end:
            linked = link_landing(content)
            content = linked + content[len(linked) :]
        # Two consumers may ask for one segment, so this does not yield
        directory.put_file(self._folder / name, content, self._account)
        os.truncate(self._folder / name, size)

    async def _fetch(self, name: str, start: Lsn) -> bytes:
        size = self._records.log.alignment
        content = bytearray()
        records = self._records.fork()
        records.whole = Lsn(start + size)  # otherwise each segment of a long record would be read up to that one's end
        try:
            async with asyncio.timeout(FETCH_S), aclosing(records.pieces(start)) as pieces:
                async for piece in pieces:
                    content += piece.data[: size - len(content)]
                    if len(content) == size:
                        break
        except (VolumeError, TimeoutError) as error:
            raise CommandFailed(f"WAL segment {name} cannot be read from the volume: {error!r}") from error
        return bytes(content)

    async def _link_present(self, start: Lsn) -> None:
        """Patch the WAL segment at `start`, which has a major upgrade's checkpoint, for logical decoding.

        Decoding requires a valid xl_prev in the checkpoint record. `link_landing` adds it, in each timeline's copy of
        the segment in pg_wal. The checkpoint's WAL page is filled up first, because PostgreSQL rewrites a partly filled
        page from its buffers, which would undo the patch.
        """
        with sql_errors():
            async with session(self._sql_address) as connection:
                await connection.execute(_FILL_PAGE.encode(), (format_lsn(Lsn(start + wal.PAGE)),))
        high, low = divmod(start, 1 << 32)
        for path in self._folder.glob(f"????????{high:08X}{low // self._records.log.alignment:08X}"):
            with suppress(FileNotFoundError), path.open("r+b", buffering=0) as file:
                page = file.read(wal.PAGE)
                if begins_segment(page, start):
                    os.pwrite(file.fileno(), link_landing(page), 0)
