"""Recreates the logical slots in an upgraded database, at the LSN where its WAL will continue.

The slots' consumers have already confirmed all of the old WAL (see the module `draining`). The new server creates a
slot with each old name, and a decoding snapshot. Slot and snapshot are then stored with the LSN of the checkpoint at
which the upgraded WAL begins. Decoding loads a snapshot at a shutdown checkpoint (SnapBuildSerializationPoint,
snapbuild.c), so it sees even the first transaction after the checkpoint.

A slot's restart_lsn stays in its old segment. Filler WAL (`formats.bridge`) leads from there to the checkpoint.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import psycopg

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres.formats.bridge import find_bridge_start
from borealis_engine.engines.postgres.slots.lasting import SLOTS
from borealis_engine.engines.postgres.slots.state_file import SlotState
from borealis_engine.engines.postgres.slots.store import StoredSlot, put_slot
from borealis_engine.engines.postgres.sql.session import OWN_AGAIN, SqlAddress, rows, session
from borealis_engine.service.host.errors import CommandFailed, UpgradeBlocked


async def create_slots(sql_address: SqlAddress, data: Path, old: Mapping[str, StoredSlot]) -> dict[str, StoredSlot]:
    """Recreate the old server's logical replication slots on the upgraded server, and return their state by name.

    Each slot's decoding snapshot is taken now, so the catalogs that logical decoding reads must not change afterwards.
    """
    async with session(sql_address) as connection:
        databases = {oid: str(name) for oid, name in await rows(connection, "select oid, datname from pg_database")}
    created = dict[str, StoredSlot]()
    for name, slot in old.items():
        if slot.state.database not in databases:
            continue
        async with session(sql_address, databases[slot.state.database]) as connection:
            await connection.execute(OWN_AGAIN)
            try:
                given = (name, slot.state.plugin, slot.state.is_two_phase)
                await connection.execute("select pg_create_logical_replication_slot(%s, %s, false, %s)", given)
            except psycopg.Error as error:
                if connection.closed:
                    raise
                why = error.diag.message_primary
                raise UpgradeBlocked(f"replication slot {name} cannot be recreated: {why}; drop the slot") from error
            await connection.execute("checkpoint")  # logs the running transactions, at which decoding saves a snapshot
            await connection.execute("select pg_replication_slot_advance(%s, pg_current_wal_flush_lsn())", (name,))
        state, snapshot = _read_files(data, name)
        created[name] = replace(slot, state=state, snapshot=snapshot, major=sql_address.major)
    return created


def _read_files(data: Path, name: str) -> tuple[SlotState, bytes]:
    files = (data / "pg_logical" / "snapshots").glob("*.snap")
    newest = max(files, key=lambda file: [int(part, 16) for part in file.stem.split("-")], default=None)
    if newest is None:
        raise CommandFailed(f"PostgreSQL has saved no snapshot for replication slot {name}")
    return SlotState((data / SLOTS / name / "state").read_bytes()), newest.read_bytes()


async def store_slots(
    sql_address: SqlAddress,
    old: Mapping[str, StoredSlot],
    created: Mapping[str, StoredSlot],
    *,
    at: Lsn,
    epoch: Epoch,
    segment_size: int,
) -> None:
    """Persist the recreated logical slots, positioned at the upgrade's checkpoint LSN `at`, for the next writer.

    A slot that was invalidated before the upgrade stays invalidated.
    """
    async with session(sql_address) as connection:
        for name, slot in created.items():
            if restart_lsn := old[name].state.restart_lsn:
                state = slot.state.move(at, restart_lsn=find_bridge_start(restart_lsn, segment_size))
                moved = replace(slot, state=state, landing=at)
            else:
                moved = replace(slot, state=slot.state.invalidate(), snapshot=b"", landing=0)
            await put_slot(connection, name, replace(moved, timeline=epoch))
