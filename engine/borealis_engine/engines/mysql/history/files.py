"""The files of one server's binlog. The newest ones are on its disk; older ones are *stubs* until they expire.

A stub contains only the header of its file, and is marked with the sticky bit. When mysqld opens a stub for a consumer
(an external replication client), the preloaded library substitutes a full copy, which the agent builds from the volume.

Invariant: no consumer reads a stub, or a file that lacks a transaction. If the volume cannot supply it, the consumer
gets an error.
"""

import asyncio
import os
import stat
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import BinaryIO, Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats.binlog_file import FileBuilder, measure_head, render_head
from borealis_engine.engines.mysql.formats.gtid_set import GtidSet
from borealis_engine.engines.mysql.formats.records import PAGE, LogMalformed
from borealis_engine.engines.mysql.history.cuts import (
    Cut,
    add_cut,
    drop_expired,
    find_binlog_start,
    read_cuts,
    write_cuts,
)
from borealis_engine.engines.mysql.settings import BINLOG
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.paths import exists
from borealis_engine.volume.client.errors import VolumeError
from borealis_engine.volume.client.log.cutter import RecordPiece
from borealis_engine.volume.client.log.record_stream import RecordStream

SILENCE_S: Final = 60.0  # timeout in seconds for each read from the volume
LONG_AGO: Final = 1.0  # the `closed_at` of a file that was closed while retention was off
HEAD_BYTES: Final = 1024  # see `measure_head`


@dataclass(slots=True, kw_only=True)
class _File:
    """One file in mysqld's binlog index."""

    start: Lsn  # the end of a record at or before its first transaction
    closed_at: float | None = None  # seconds since 1970; None while mysqld writes to it
    is_stub: bool = False
    is_own: bool = True  # mysqld has written it, and it was never a stub


class BinlogFiles:
    """Manages the binlog files of one mysqld. `retention` returns the binlog retention period in seconds."""

    def __init__(
        self, data: Path, account: Account | None, records: RecordStream, start: Lsn, retention: Callable[[], float]
    ) -> None:
        """Prepare to manage the binlog files in `data`, for a server whose page image ends at the LSN `start`."""
        self._data = data
        self._account = account
        self._records = records
        self._retention = retention
        self._files: dict[int, _File] = {}  # by number, the oldest first
        self.cuts: list[Cut] = []  # empty on a server with clients
        self._has_clients = False  # `lay_out` sets it
        self._position = start  # all transactions below this LSN are in `_files`
        self._building = asyncio.Lock()

    @property
    def needed_lsn(self) -> Lsn:
        """Return the oldest LSN that the volume must keep to rebuild these files, or 0 if retention is off."""
        if not (retention := self._retention()):
            return Lsn(0)
        oldest = time.time() - retention
        if self.cuts:
            return drop_expired(self.cuts, oldest)[0].lsn
        return next((f.start for f in self._files.values() if not f.closed_at or f.closed_at > oldest), self._position)

    def lay_out(self, *, has_clients: bool) -> Path:
        """Before mysqld starts, create header-only placeholders for the binlog files that the volume retains.

        Return the path of the first binlog file that mysqld itself will write. A server that serves no clients
        (`has_clients` is False), such as the materializer, gets no placeholders.
        """
        cuts, description = read_cuts(self._data, start=find_binlog_start(self._records.history), end=self._position)
        self._has_clients = has_clients
        if not has_clients:
            self.cuts = cuts
        elif len(cuts) > 1 and cuts[-1].lsn == self._position:  # an older release may have made the image
            for number, (cut, following) in enumerate(pairwise(cuts), 1):
                self._files[number] = _File(start=cut.lsn, closed_at=following.at)
                self._make_stub(number, render_head(description, GtidSet.parse(cut.executed)))
            # mysqld takes the GTIDs of the image from the last file, which has no transaction
            self._files[len(cuts)] = _File(start=cuts[-1].lsn, closed_at=cuts[-1].at, is_own=False)
            with self._replacing(len(cuts)) as last:
                last.write(render_head(description, GtidSet.parse(cuts[-1].executed)))
            (self._data / f"{BINLOG}.index").write_text("".join(f"./{self._path(n).name}\n" for n in self._files))
        self._files[len(self._files) + 1] = _File(start=self._position)
        return self._path(len(self._files))

    def note_cut(self, lsn: Lsn, executed: str) -> None:
        """Record `lsn`, which must lie between two transactions, as a point at which a rebuilt binlog file may begin.

        `executed` is the server's GTID set at that LSN.
        """
        self.cuts = add_cut(self.cuts, Cut(lsn, executed, time.time()))

    def store_cuts(self, description: bytes) -> None:
        """Write the binlog file boundaries into the data directory, so that the next page image includes them."""
        self.cuts = drop_expired(self.cuts, time.time() - self._retention())
        write_cuts(self._data, self.cuts, description)

    def trim(self, position: Lsn, *, kept: int, held: int, unread: int | None) -> str | None:
        """Keep about `kept` bytes of binlog on disk. Return the file name for PURGE BINARY LOGS TO, or None.

        `position` is an LSN below which all transactions are in the binlog. `unread` is the number of the first file
        that the agent has not fully sent to the volume.

        mysqld does not purge the file that a replication client is reading, nor any later one. So that a slow client
        cannot fill the disk, expired files beyond `held` bytes are replaced by header-only placeholders (stubs).
        """
        self._find_files(position)
        newest = max(self._files)
        oldest = time.time() - self._retention()
        first = newest
        local = min(newest, unread or newest)
        remaining = kept - self._path(newest).stat().st_size
        for number, file in reversed(self._files.items()):
            if number < newest:
                remaining = remaining - self._path(number).stat().st_size if file.is_own else -1
            if number >= local or remaining >= 0:
                first = number
            elif (file.closed_at or 0.0) > oldest:
                first = number
                if not file.is_stub:
                    self._make_stub(number, self._read_head(number))
            else:
                break
        self._release_expired(first, held)
        return self._path(first).name if first > min(self._files) else None

    async def build(self, number: int) -> AsyncGenerator[bytes]:
        """Rebuild a binlog file from the volume and yield it in chunks. Raise CommandFailed if that is impossible."""
        if (file := self._files.get(number)) is None:
            raise CommandFailed(f"{self._path(number).name} was purged")
        builder = FileBuilder(self._read_head(number), self._read_head(number + 1), file.start)
        try:
            async with self._building, aclosing(self._records.fork().pieces(file.start)) as pieces:
                while not builder.is_complete:
                    data = await _read_log(pieces)
                    for at in range(0, len(data), PAGE):
                        builder.receive_data(data[at : at + PAGE])
                        yield bytes(builder.data_to_write())
                        await asyncio.sleep(0)  # commits pass through this event loop
        except (VolumeError, LogMalformed, TimeoutError) as error:
            raise CommandFailed(f"{self._path(number).name} cannot be built from the volume: {error!r}") from error
        yield bytes(builder.data_to_write())

    def _release_expired(self, first: int, held: int) -> None:
        """Replace binlog files below number `first` with header-only placeholders, sparing the newest `held` bytes."""
        for number in range(first - 1, min(self._files) - 1, -1):
            if self._files[number].is_own:
                held -= self._path(number).stat().st_size
                if held < 0:
                    self._make_stub(number, self._read_head(number))

    def _find_files(self, position: Lsn) -> None:
        """Update the list of binlog files with those that mysqld has purged or created since the last call.

        `position` is an LSN below which all transactions are in the binlog.
        """
        while len(self._files) > 1 and not exists(self._path(oldest := min(self._files))):
            del self._files[oldest]
        while exists(self._path((newest := max(self._files)) + 1)):
            self._files[newest].closed_at = time.time() if self._has_clients and self._retention() else LONG_AGO
            self._files[newest + 1] = _File(start=self._position)
        self._position = position

    def _read_head(self, number: int) -> bytes:
        with self._path(number).open("rb") as file:
            return os.pread(file.fileno(), measure_head(file.read(HEAD_BYTES)), 0)

    def _make_stub(self, number: int, head: bytes) -> None:
        with self._replacing(number, mode=stat.S_ISVTX) as target:
            target.write(head)
        self._files[number].is_stub = True
        self._files[number].is_own = False

    @contextmanager
    def _replacing(self, number: int, mode: int = 0) -> Iterator[BinaryIO]:
        """Yield a temporary file that then replaces binlog file `number`. Readers of the old file are unaffected."""
        path = self._path(number)
        existed = exists(self._path(number))
        partial = path.with_name(f"{BINLOG}.partial-{number}")
        try:
            with partial.open("wb") as target:
                yield target
            if self._account is not None:
                os.chown(partial, self._account.uid, self._account.gid)
            partial.chmod(0o600 | mode)
            if exists(path) or not existed:  # mysqld may have purged it meanwhile
                partial.rename(path)
        finally:
            partial.unlink(missing_ok=True)

    def _path(self, number: int) -> Path:
        return self._data / f"{BINLOG}.{number:06}"


async def _read_log(pieces: AsyncIterator[RecordPiece]) -> bytes:
    async with asyncio.timeout(SILENCE_S):
        while not (data := (await anext(pieces)).data):
            pass
    return data
