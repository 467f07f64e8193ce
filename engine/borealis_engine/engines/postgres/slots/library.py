"""The shared memory through which the agent controls the replication slot hooks in `preload/slots.c`."""

import ctypes
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.sql.session import Session, parse_integer, rows
from borealis_engine.service.host.errors import PromotionFailed
from borealis_engine.service.host.shared_table import create_table

VARIABLE: Final = "BOREALIS_SLOTS"  # names the table's file to the library
MAGIC: Final = b"borealis-slots-1"
NOTHING: Final = Lsn((1 << 64) - 1)  # as `keep_from`
_CONTROL_SIZE: Final = "select size from pg_shmem_allocations where name = 'XLOG Ctl'"
_IS_IDLE: Final = "select from pg_stat_activity where backend_type = 'checkpointer' and wait_event = 'CheckpointerMain'"


class _SlotsTable(ctypes.Structure):
    """Mirrors the shared memory struct in `preload/slot_table.h`, which documents the fields."""

    _fields_ = (
        ("magic", ctypes.c_char * len(MAGIC)),
        ("users", ctypes.c_uint64),
        ("loaded", ctypes.c_uint64),
        ("keep_from", ctypes.c_uint64),
        ("loader", ctypes.c_uint64),
        ("control_size", ctypes.c_uint64),
        ("last_removed", ctypes.c_uint64),
        ("socket", ctypes.c_char * 108),
    )


class SlotLibrary:
    """Controls the replication slot hooks that Borealis loads into one PostgreSQL server with LD_PRELOAD.

    Initially, the hooks keep checkpoints from deleting any file in pg_logical.
    """

    def __init__(self, folder: Path) -> None:
        """Create the shared memory file in `folder`, which PostgreSQL must be able to access, or raise AttachFailed."""
        self.socket = folder / "slots"
        self._file = folder / "slots-table"
        content = _SlotsTable(magic=MAGIC, socket=os.fsencode(self.socket))
        self._table = _SlotsTable.from_buffer(create_table(self._file, bytes(content)))

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variable that gives the preloaded library the path of the shared memory file."""
        return {VARIABLE: str(self._file)}

    @property
    def is_preloaded(self) -> bool:
        """Whether PostgreSQL has loaded Borealis's LD_PRELOAD library."""
        return bool(self._table.users)

    def keep_from(self, lsn: Lsn) -> None:
        """Keep the snapshot and mapping files in pg_logical from `lsn` on. Checkpoints may delete the older ones."""
        self._table.keep_from = lsn

    async def hold_wal(self, connection: Session) -> None:
        """Make PostgreSQL retain all WAL until `load_files` has loaded the replication slots. No slot may exist yet.

        A checkpoint decides at its start which WAL to remove, and at its end invalidates the slots that need that WAL.
        So a checkpoint in progress could invalidate the newly loaded slots, and this method waits for it to finish.
        """
        [(size,)] = await rows(connection, _CONTROL_SIZE)
        await self._take_step(connection, parse_integer(size))
        if not await rows(connection, _IS_IDLE):
            await connection.execute("checkpoint")

    async def load_files(self, connection: Session) -> None:
        """Make the running PostgreSQL load the replication slots in pg_replslot, as it does at startup.

        The server must not have any slot yet. A damaged slot file makes it panic.
        """
        await self._take_step(connection, 0)

    def admit_users(self) -> None:
        """Allow users to create replication slots. From now on, PostgreSQL asks the agent before it changes a slot."""
        self._table.loaded = 1

    async def _take_step(self, connection: Session, control_size: int) -> None:
        self._table.control_size = control_size
        self._table.loader = connection.info.backend_pid
        await connection.execute("select pg_ls_dir('pg_replslot')")
        if self._table.loader:
            self._table.loader = 0
            raise PromotionFailed("PostgreSQL has not loaded the replication slots: use Borealis's engine image")
