"""Purges old binlog files and limits the slow query log. Only external consumers read old binlog files."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from borealis_engine.engines.mysql.settings import BINLOG
from borealis_engine.engines.mysql.sql.session import MysqlRefusal, Sessions
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.service.rest import is_resting, sleep_or_rest

log = logging.getLogger(__name__)
EVERY_S: Final = 2.0
SOONEST_S: Final = 0.1  # the delay after the binlog index has changed; it then doubles up to EVERY_S
SLOW_LOG: Final = "mysql/slow_log.CSV"
LONGEST_SLOW_LOG: Final = 64 << 20  # bytes
_BACKUP_LOCKED: Final = 4085  # while the redo log is turned on for an image; the next round purges


async def purge_logs(
    sessions: Sessions, data: Path, trim: Callable[[], str | None], show_retention: Callable[[], Awaitable[None]]
) -> None:
    """Periodically purge old binlog files and limit the slow query log, until cancelled.

    `trim` returns the name of the first binlog file to keep, or None if there is nothing to purge. `show_retention`
    updates the server variable that shows the retention period.
    """
    index = data / f"{BINLOG}.index"
    pause = EVERY_S
    listed_at = 0
    while True:
        await (sleep_or_rest(pause) if is_resting() else _await_change(index, listed_at, pause))
        pause = min(2 * pause, EVERY_S)
        try:
            if (changed_at := _read_change_time(index)) != listed_at:
                pause = SOONEST_S
                listed_at = changed_at
            await show_retention()
            if first := trim():
                await _purge_binlog(sessions, first)
            if _measure(data / SLOW_LOG) > LONGEST_SLOW_LOG:
                await _bound_slow_log(sessions)
        except (ServerDied, StatementFailed, OSError) as error:
            log.warning("could not purge old binlog files or the slow query log, will retry: %s", error)


async def _await_change(index: Path, listed_at: int, seconds: float) -> None:
    """Sleep for `seconds`, or until the binlog index has changed: a sudden load can fill many files in that time."""
    for _ in range(round(seconds / SOONEST_S)):
        await asyncio.sleep(SOONEST_S)
        if _read_change_time(index) != listed_at:
            return


def _read_change_time(index: Path) -> int:
    """Return when the binlog index was last written, or 0 while mysqld is replacing it."""
    with suppress(FileNotFoundError):
        return index.stat().st_mtime_ns
    return 0


async def _purge_binlog(sessions: Sessions, first: str) -> None:
    try:
        await sessions.rows("purge binary logs to %s", (first,))
    except MysqlRefusal as error:
        if error.code != _BACKUP_LOCKED:
            raise


async def _bound_slow_log(sessions: Sessions) -> None:
    """Truncate the table mysql.slow_log. On a read-only server, turn the slow query log off instead."""
    [(is_reader, logs)] = await sessions.rows("select @@global.super_read_only, @@global.slow_query_log")
    if not is_reader:
        await sessions.rows("truncate table mysql.slow_log")
    elif logs:
        log.warning(
            "disabled the slow query log until this instance restarts: it exceeds %d MiB", LONGEST_SLOW_LOG >> 20
        )
        await sessions.rows("set global slow_query_log = off")


def _measure(file: Path) -> int:
    with suppress(FileNotFoundError):
        return file.stat().st_size
    return 0
