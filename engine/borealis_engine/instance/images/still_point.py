"""The log position at which a replica is paused, so that its files can be copied into a page image."""

from dataclasses import dataclass

from borealis_engine.contract.volume import Lsn


@dataclass(frozen=True, slots=True, kw_only=True)
class StillPoint:
    """The log positions of a quiesced replica. Its files plus the log from `redo` give the database as of `end`."""

    redo: Lsn  # where the next replay begins
    end: Lsn  # the end of the last record that was replayed
    committed_at: float  # the last replayed commit, by the writer's clock, in seconds since 1970; 0 if there is none
