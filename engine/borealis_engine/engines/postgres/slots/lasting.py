"""Stores each change of a logical slot before PostgreSQL acts on it, and loads the stored slots at a promotion.

Invariant: a slot is loaded as valid only if everything that decoding needs has been retained without interruption: its
WAL, its snapshot and mapping files in pg_logical, and old catalog rows. Any other slot is invalidated or left out, so
that its consumer gets an error instead of silently missing changes.
"""

import asyncio
import logging
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn, Pin
from borealis_engine.engines.postgres import directory
from borealis_engine.engines.postgres.slots.library import NOTHING, SlotLibrary
from borealis_engine.engines.postgres.slots.state_file import SlotState
from borealis_engine.engines.postgres.slots.store import StoredSlot, delete_slots, put_slot, read_slots
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, parse_integer, rows, session, sql_errors
from borealis_engine.engines.postgres.sql.transaction_ids import with_transaction_id
from borealis_engine.instance.preload.library_requests import serve_requests
from borealis_engine.service.host.account import Account, make_private
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.paths import exists
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.history import branch_start
from borealis_engine.volume.core.messages import History

log = logging.getLogger(__name__)
SLOTS: Final = "pg_replslot"
_SETTINGS: Final = "select current_setting('wal_level'), current_setting('max_replication_slots')::int"


@dataclass(frozen=True, slots=True, kw_only=True)
class Inheritance:
    """The state of the WAL that a new writer takes over, which determines whether stored slots are still valid."""

    history: History
    epoch: Epoch  # the new writer's epoch
    end: Lsn  # the end of its predecessor's WAL
    floor: Lsn  # the volume has no WAL below this LSN
    failovers: int = 0  # the number of regional failovers so far

    def explain_loss(self, slot: StoredSlot) -> str:
        """Return why a slot that has a restart_lsn must be invalidated on the new writer, or an empty string."""
        if slot.needed_lsn < branch_start(self.history):
            return "a backtrack or a recovery has changed the database without WAL for it"
        if slot.needed_lsn < self.floor:
            return "the volume no longer has its WAL"
        if slot.failovers < self.failovers:  # the consumer's position may lie in WAL that this region never received
            return "a regional failover may have lost commits that its consumer has received"
        if slot.timeline != next(entry.timeline for entry in reversed(self.history) if entry.start < self.end):
            return "a writer that does not keep slots, such as one of an older release, has served in between"
        return ""


def choose_slots(
    stored: Mapping[str, StoredSlot], inheritance: Inheritance, *, major: int, wal_level: str, places: int
) -> tuple[dict[str, StoredSlot], dict[str, str]]:
    """Decide which persisted logical slots a new writer loads. Return those, and the reason for each dropped slot.

    `inheritance` describes the WAL that the writer takes over. `places` is the maximum number of slots to load. A slot
    appears in neither result if its creation was interrupted, or if it belongs to the cluster from which this one was
    cloned or restored. Pure.
    """
    loaded = dict[str, StoredSlot]()
    dropped = dict[str, str]()
    for name, slot in sorted(stored.items(), key=lambda each: -each[1].state.restart_lsn):
        if not slot.state.is_created or slot.origin != inheritance.history[0].start:
            continue
        if slot.major != major:
            dropped[name] = f"it belongs to PostgreSQL {slot.major}"
        elif wal_level != "logical":
            dropped[name] = f"wal_level is {wal_level}"
        elif len(loaded) >= places:
            dropped[name] = "max_replication_slots is too low"
        elif slot.state.restart_lsn and (why := inheritance.explain_loss(slot)):
            loaded[name] = replace(slot, state=slot.state.invalidate(), snapshot=b"", lost=why)
        else:
            loaded[name] = slot
    return loaded, dropped


class LastingSlots:
    """Persists logical slots in the database. A replica only reads the stored slots; the writer also updates them."""

    def __init__(
        self, sql_address: SqlAddress, library: SlotLibrary, records: RecordStream, data: Path, account: Account | None
    ) -> None:
        self.library = library
        self.stored: dict[str, StoredSlot] = {}
        self.unstored: Pin | None = None  # the oldest WAL that a temporary logical slot needs; the watch sets it
        self._sql_address = sql_address
        self._data = data
        self._account = account
        self._records = records
        self._timeline = Epoch(0)  # the writer's own; 0 until `load`
        self._origin = self._failovers = 0
        self._has_rows = False  # as of the last `read`
        self._lock = asyncio.Lock()  # admits one change of the rows at a time
        self._saves = 0  # the number of saves, each of which was one transaction

    @property
    def is_loaded(self) -> bool:
        """Whether the stored slots have been loaded, which means that this server is, or is becoming, the writer."""
        return bool(self._timeline)

    @property
    def pin(self) -> Pin | None:
        """The oldest WAL that the volume must retain for a logical slot, or None if no slot needs WAL."""
        needs = ((slot.needed_lsn, name) for name, slot in self.stored.items() if slot.needed_lsn)
        lsn, name = min(needs, default=(Lsn(0), ""))
        return Pin(name=f"replication slot {name}", lsn=lsn) if lsn else None

    def find_landing(self) -> Lsn:
        """Return the LSN of the checkpoint written by a major upgrade, if a logical slot has yet to advance past it.

        Return 0 if no slot's restart_lsn precedes that checkpoint, or if the slots are not loaded.
        """
        return Lsn(max((slot.landing for slot in self.stored.values()), default=0) if self.is_loaded else 0)

    def list_inherited(self) -> tuple[str, ...]:
        """Return the names of the logical slots that would survive a failover to this replica. Empty on the writer."""
        history = self._records.history
        if self.is_loaded or not history:
            return ()
        own = {name: slot for name, slot in self.stored.items() if slot.origin == history[0].start}
        lowest = max(branch_start(history), 1)
        return tuple(sorted(name for name, slot in own.items() if slot.state.is_created and slot.needed_lsn >= lowest))

    def serve(self) -> AbstractAsyncContextManager[None]:
        """Handle PostgreSQL's requests to persist or drop a logical slot while the context is active.

        The requests come from the Borealis library that is preloaded into the server.
        """
        return serve_requests(self.library.socket, {"save": self._save, "drop": self._drop})

    async def read(self, connection: Session, replayed: Lsn, *, has_rows: bool = True) -> None:
        """Read the persisted logical slots on a replica, and keep checkpoints from deleting their pg_logical files.

        `replayed` is the replay LSN from before this call. Files from that LSN on are kept too, for slots that are
        created later. If `has_rows` is False, the caller has found that no slot is persisted, so no query is run.
        """
        self.stored = await read_slots(connection) if has_rows else {}
        self._has_rows = bool(self.stored)
        self.library.keep_from(min(replayed, self.pin.lsn) if self.pin else replayed)

    async def load(self, connection: Session, inheritance: Inheritance) -> dict[str, str]:
        """Load the stored slots into PostgreSQL at a promotion. Return those that are dropped, each with the reason.

        `read` must have run at the end of the WAL, and PostgreSQL must not have any slot yet.
        """
        [(wal_level, places)] = await rows(connection, _SETTINGS)
        self.stored, dropped = choose_slots(
            self.stored,
            inheritance,
            major=self._sql_address.major,
            wal_level=str(wal_level),
            places=parse_integer(places) - 1,
        )
        if self.pin:
            await self.library.hold_wal(connection)
        for name, slot in self.stored.items():
            self._write_files(name, slot)
        await self.library.load_files(connection)
        return dropped

    def begin(self, inheritance: Inheritance) -> None:
        """Start persisting every slot change, and allow users to create slots."""
        self._timeline = inheritance.epoch
        self._origin = inheritance.history[0].start
        self._failovers = inheritance.failovers
        self._protect_files()
        self.library.admit_users()

    async def adopt(self, connection: Session) -> None:
        """Record the new writer's timeline in the stored slots. Call this after promotion, before WAL is streamed.

        With that timing, the update reaches the volume together with the first WAL record of the new timeline.
        """
        if not (self.is_loaded and self._has_rows):
            return

        async def rewrite() -> None:
            await connection.execute("set local synchronous_commit = off")
            await delete_slots(connection)
            self.stored = {name: replace(slot, timeline=self._timeline) for name, slot in self.stored.items()}
            for name, slot in self.stored.items():
                await put_slot(connection, name, slot)

        async with self._lock:
            await with_transaction_id(connection, rewrite, atomic=True)

    async def forget_missing(self, connection: Session) -> None:
        """Delete stored slots that PostgreSQL has dropped without notifying the agent, as after a failed creation."""
        if self._lock.locked():  # that change may wait for the volume
            return
        async with self._lock:
            present = {name for (name,) in await rows(connection, "select slot_name from pg_replication_slots")}
            missing = [name for name in self.stored if name not in present]
            for name in missing:
                await self._delete(name)

    @asynccontextmanager
    async def unchanged(self) -> AsyncIterator[int]:
        """Block changes to the persisted logical slots while the context is active.

        Yield the number of times that a slot has been saved so far.
        """
        async with self._lock:
            yield self._saves

    async def _save(self, name: str) -> None:
        try:
            state = SlotState((self._data / SLOTS / name / "state.tmp").read_bytes())
        except ValueError as error:
            raise CommandFailed(f"replication slot {name}: {error}") from error
        if not state.is_lasting:
            return
        before = self.stored.get(name)
        landing = before.landing if before and 0 < state.restart_lsn < before.landing else 0
        file = self._name_snapshot(Lsn(landing or state.restart_lsn))
        slot = StoredSlot(
            state=state,
            snapshot=file.read_bytes() if exists(file) else b"",
            major=self._sql_address.major,
            timeline=self._timeline,
            origin=self._origin,
            failovers=self._failovers,
            lost=before.lost if before else "",
            landing=landing,
        )
        async with self._lock:
            self.stored.setdefault(name, slot)  # the volume keeps its WAL from now on
            with sql_errors():
                async with session(self._sql_address) as connection:
                    await with_transaction_id(connection, partial(put_slot, connection, name, slot))
            self.stored[name] = slot
            self._saves += 1
            self._protect_files()

    async def _drop(self, name: str) -> None:
        if name in self.stored:
            async with self._lock:
                await self._delete(name)

    async def _delete(self, name: str) -> None:
        with sql_errors():
            async with session(self._sql_address) as connection:
                await with_transaction_id(connection, partial(delete_slots, connection, name))
        self.stored.pop(name, None)
        self._protect_files()

    def _protect_files(self) -> None:
        self.library.keep_from(self.pin.lsn if self.pin else NOTHING)

    def _write_files(self, name: str, slot: StoredSlot) -> None:
        folder = self._data / SLOTS / name
        shutil.rmtree(folder, ignore_errors=True)
        make_private(folder, self._account)
        directory.put_file(folder / "state", slot.state.content, self._account)
        if slot.snapshot:
            directory.put_file(self._name_snapshot(slot.needed_lsn), slot.snapshot, self._account)

    def _name_snapshot(self, lsn: Lsn) -> Path:
        high, low = divmod(lsn, 1 << 32)
        return self._data / "pg_logical" / "snapshots" / f"{high:X}-{low:X}.snap"
