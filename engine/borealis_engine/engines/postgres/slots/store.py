"""Stores logical replication slots as rows in the database (`sql.records`), so that the WAL replicates them."""

import json
import logging
from base64 import b64decode, b64encode
from dataclasses import asdict, dataclass
from typing import Final

from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.slots.state_file import SlotState
from borealis_engine.engines.postgres.sql.records import (
    CatalogRecord,
    Subject,
    delete_records,
    put_record,
    read_records,
    render_query,
)
from borealis_engine.engines.postgres.sql.session import Session

log = logging.getLogger(__name__)
STORED: Final = f"from {render_query(Subject.SLOT)} stored"


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredSlot:
    """The persisted state of a logical replication slot, from which a new writer can recreate the slot.

    It does not include the WAL or the files in pg_logical/mappings, which the slot also needs.
    """

    state: SlotState
    # The file pg_logical/snapshots/<restart_lsn>.snap; empty if there is none. Without it, decoding would skip the
    # transactions that overlap restart_lsn
    snapshot: bytes = b""
    major: int  # of the PostgreSQL that wrote both
    timeline: int  # the last one whose writer has kept the rows of the catalogs for this slot
    origin: int = 0  # the LSN at which the log of its cluster begins; a clone has another one
    failovers: int = 0  # between regions, before it was stored
    lost: str = ""  # why Borealis has invalidated it
    landing: int = 0  # the checkpoint of a major upgrade, while restart_lsn lies before it (`formats.bridge`); else 0

    @property
    def needed_lsn(self) -> Lsn:
        """The oldest LSN that the volume must retain for this slot; 0 if the slot needs no WAL.

        The slot's stored logical decoding snapshot was taken at that LSN.
        """
        restart_lsn = self.state.restart_lsn
        return Lsn(max(restart_lsn, self.landing)) if restart_lsn else restart_lsn


async def read_slots(connection: Session) -> dict[str, StoredSlot]:
    """Return the persisted logical slots by name. An unreadable slot is logged and treated as nonexistent."""
    found = dict[str, StoredSlot]()
    for _, name, label, _ in await read_records(connection, Subject.SLOT):
        try:
            raw = json.loads(label)
            found[name] = StoredSlot(
                state=SlotState(b64decode(raw["state"])),
                snapshot=b64decode(raw["snapshot"]),
                major=raw["major"],
                timeline=raw["timeline"],
                origin=raw["origin"],
                failovers=raw["failovers"],
                lost=raw["lost"],
                landing=raw.get("landing", 0),
            )
        except (KeyError, TypeError, ValueError) as error:
            log.warning("could not read the stored state of replication slot %s, ignoring it: %r", name, error)
    return found


async def put_slot(connection: Session, name: str, slot: StoredSlot) -> None:
    """Add or replace a slot."""
    files = {"state": b64encode(slot.state.content).decode(), "snapshot": b64encode(slot.snapshot).decode()}
    fields = {key: value for key, value in asdict(slot).items() if key != "landing" or value}
    label = json.dumps({**fields, **files})
    await put_record(connection, CatalogRecord(Subject.SLOT, name, label))


async def delete_slots(connection: Session, name: str | None = None) -> None:
    """Delete one slot, or all."""
    await delete_records(connection, Subject.SLOT, name)
