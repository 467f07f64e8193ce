"""The file in which PostgreSQL 15 to 19 keeps a replication slot (ReplicationSlotOnDisk, replication/slot.c). Pure."""

import struct
from dataclasses import dataclass
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.volume import Lsn

MAGIC: Final = 0x1051CA1
_HEAD: Final = struct.Struct("=II4xI")  # magic, checksum, length of the rest
_CHECKED_FROM: Final = 8
# Behind the name: database, persistency, two horizons, restart_lsn, and the cause of an invalidation (in 15 its LSN)
_FIELDS: Final = struct.Struct("=IIIIQQ")
_FIELDS_AT: Final = _HEAD.size + 64
# Behind those: confirmed_flush, two_phase_at, whether it decodes prepared transactions, and the output plugin
_DECODING: Final = struct.Struct("=QQ?64s")
_DECODING_AT: Final = _FIELDS_AT + _FIELDS.size
# ReplicationSlotPersistency. A slot that is being created has the value in between
_PERSISTENT = 0
_TEMPORARY = 2
_WAL_REMOVED: Final = 1  # ReplicationSlotInvalidationCause


@dataclass(frozen=True, slots=True)
class SlotState:
    """The content of a replication slot's state file, with a verified checksum."""

    content: bytes

    def __post_init__(self) -> None:
        """Raise ValueError for a file at which PostgreSQL would panic."""
        content = self.content
        if len(content) < _FIELDS_AT + _FIELDS.size:
            raise ValueError(f"the state of a slot has only {len(content)} bytes")
        if _HEAD.unpack_from(content) != (MAGIC, crc32c(content[_CHECKED_FROM:]), len(content) - _HEAD.size):
            raise ValueError("the state of a slot is damaged")

    @property
    def is_lasting(self) -> bool:
        """Whether the slot is logical, and is not dropped at the end of its session."""
        database, persistency, *_ = self._fields
        return bool(database) and persistency != _TEMPORARY

    @property
    def is_created(self) -> bool:
        """Whether the slot's creation has completed, so that it is marked as persistent."""
        return self._fields[1] == _PERSISTENT

    @property
    def restart_lsn(self) -> Lsn:
        """The LSN at which decoding restarts; 0 if the slot was invalidated, or has no position yet."""
        *_, restart_lsn, invalidated = self._fields
        return Lsn(0 if invalidated else restart_lsn)

    @property
    def database(self) -> int:
        """The OID of the slot's database."""
        return self._fields[0]

    @property
    def plugin(self) -> str:
        """The name of the slot's output plugin."""
        return bytes(_DECODING.unpack_from(self.content, _DECODING_AT)[3]).partition(b"\0")[0].decode(errors="replace")

    @property
    def is_two_phase(self) -> bool:
        """Whether the slot decodes prepared transactions at PREPARE."""
        return bool(_DECODING.unpack_from(self.content, _DECODING_AT)[2])

    def invalidate(self) -> SlotState:
        """Return a copy that is marked as having lost its WAL. It retains nothing, and consumers get an error."""
        content = bytearray(self.content)
        _FIELDS.pack_into(content, _FIELDS_AT, *self._fields[:2], 0, 0, 0, _WAL_REMOVED)
        return _seal(content)

    def move(self, lsn: Lsn, *, restart_lsn: Lsn) -> SlotState:
        """Return a copy with the given `restart_lsn`, and with `confirmed_flush` set to `lsn`."""
        content = bytearray(self.content)
        _FIELDS.pack_into(content, _FIELDS_AT, *self._fields[:4], restart_lsn, 0)
        struct.pack_into("=QQ", content, _DECODING_AT, lsn, lsn if self.is_two_phase else 0)
        return _seal(content)

    @property
    def _fields(self) -> tuple[int, ...]:
        return _FIELDS.unpack_from(self.content, _FIELDS_AT)


def _seal(content: bytearray) -> SlotState:
    struct.pack_into("=II", content, 0, MAGIC, crc32c(content[_CHECKED_FROM:]))
    return SlotState(bytes(content))
