"""Reports a MySQL replica's replay state as the engine-independent `ReplayProgress`."""

from collections.abc import AsyncGenerator

from borealis_engine.engines.mysql.log.feed import BinlogFeed
from borealis_engine.engines.mysql.mysqld import Mysqld
from borealis_engine.engines.mysql.sql.session import Sessions
from borealis_engine.instance.images.replay_rate import ReplayEffort
from borealis_engine.instance.sql_engine.values import ReplayProgress


async def observe_replay(
    sessions: Sessions, feed: BinlogFeed, process: Mysqld, *, measure: bool
) -> AsyncGenerator[ReplayProgress]:
    """Yield the current replay progress on each iteration. With `measure`, include CPU time and page reads."""
    applier = feed.applier
    comparison = feed.comparison
    while True:
        await applier.look()
        yield ReplayProgress(
            receive=feed.received,
            replay=applier.marks.applied,
            epoch=feed.epoch,
            connected=feed.connected,
            wait=applier.wait,
            effort=await _measure(sessions, process) if measure else None,
            repeated_s=applier.worked_s,
            error=applier.error,
            differing=feed.differing,
            compared_at=comparison.compared_at if comparison else 0,
        )


async def _measure(sessions: Sessions, process: Mysqld) -> ReplayEffort:
    """Return mysqld's CPU time and page reads. Run queue time is reported as 0: it cannot be summed over threads."""
    [(_, reads)] = await sessions.rows("show global status like 'Innodb_buffer_pool_reads'")
    return ReplayEffort(running=process.cpu_seconds, queued=0.0, reads=int(reads))
