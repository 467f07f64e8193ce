"""What an instance reports of the outside consumers of its log: logical decoding, and readers of the binlog."""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.formats import JsonValue

BINLOG_RETENTION: Final = "spec.binlogRetention"
NEAR_LIMIT: Final = 0.75  # of a slot's limit
REPORTED_S: Final = 3600.0  # seconds for which the status names a slot that Borealis has dropped


@dataclass(frozen=True, slots=True, kw_only=True)
class SlotStatus(JsonValue):
    """A user's replication slot on the writer. Sizes are in bytes of WAL."""

    name: str
    database: str = ""  # empty for a physical slot
    plugin: str = ""
    active: bool = False  # a consumer is connected
    lag: int = 0  # that the consumer has not confirmed
    retained: int = 0
    limit: int = 0  # the agent drops the slot if it retains more
    invalidated: str = ""  # why it cannot be read any more; empty if it can
    dropped: str = ""  # why the agent has dropped it lately; empty if it exists
    lacks_plugin: bool = False  # the server no longer allows its output plugin, so no consumer can read it

    @property
    def is_logical_and_valid(self) -> bool:
        """Whether a consumer of logical decoding can continue with this slot."""
        return bool(self.database) and not (self.invalidated or self.dropped)

    @property
    def is_near_limit(self) -> bool:
        """Whether the slot is about to be dropped."""
        return self.retained > NEAR_LIMIT * self.limit


@dataclass(frozen=True, slots=True, kw_only=True)
class Consumers(JsonValue):
    """The consumers as one server knows them."""

    needed_lsn: int = 0  # they may ask for the volume's log from here on; 0: for none
    slots: tuple[SlotStatus, ...] = ()
    stored: tuple[str, ...] = ()  # of a replica: the valid logical slots that its promotion would load
