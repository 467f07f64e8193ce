"""The interface for the steps by which a replica becomes writable.

`agent.failover.takeover` calls them in this order: `replay_to`, `connect_writer`, `end_recovery`, and then
`Writer.stream_log` and `Writer.prove_writable`. It cancels a step when the leadership ends. Point-in-time recovery
calls only `end_recovery`, and its server never sends log to a volume.
"""

from typing import Protocol

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.sql_engine.writer import Writer
from borealis_engine.volume.client.log.latency import Latency
from borealis_engine.volume.client.log.leadership import Leadership


class Promotion(Protocol):
    """The steps by which one replica becomes the writer.

    In their arguments, `epoch` is the new writer's epoch, and `end` is the LSN at which the earlier epochs' log ends.
    """

    @property
    def begun(self) -> bool:
        """Whether the server was told to leave recovery. That cannot be undone."""

    async def replay_to(self, end: Lsn) -> None:
        """Prepare for a promotion, and return when replay has reached exactly `end`. Cancel conflicting queries.

        Raise PromotionFailed if replay passes `end` or makes no progress. The server stays a replica.
        """

    async def stay_replica(self) -> None:
        """Abandon the promotion after a lost election: queries that conflict with replay may delay it again."""

    async def connect_writer(self, leadership: Leadership, epoch: Epoch, end: Lsn, latency: Latency) -> Writer:
        """Make every commit wait for the volume's acknowledgement. This is called before the server accepts writes.

        The server's log from the LSN `end` on will be appended to the volume through `leadership`. `latency` records
        how long each append takes to become durable. Raise PromotionFailed on failure.
        """

    async def end_recovery(self, epoch: Epoch, end: Lsn) -> None:
        """Open the server for writing. Raise PromotionFailed unless its new log begins exactly at `end`, in `epoch`.

        WritingUnsafe, from here or from `Writer.prove_writable`, makes the agent refuse all later promotions.
        """

    async def begin_without_session(self, epoch: Epoch, end: Lsn) -> None:
        """Start promoting a server that does not accept connections yet, so that the remaining steps can use SQL.

        This is called from the `while_closed` callback of `Server.start`, and does nothing until replay has reached
        `end`. An engine that never calls that callback does not need it.
        """
