"""Deletes the logs that a server writes for itself. Only outside replicas read old files of the binlog."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from itertools import accumulate
from pathlib import Path
from typing import Final

from borealis_engine.host.errors import ServerDied, StatementFailed
from borealis_engine.mysql.settings import BINLOG
from borealis_engine.mysql.sql.session import Sessions

log = logging.getLogger(__name__)
EVERY_S: Final = 2.0
SLOW_LOG: Final = "mysql/slow_log.CSV"
LONGEST_SLOW_LOG: Final = 64 << 20  # bytes


async def purge_logs(sessions: Sessions, data: Path, kept: int, unread: Callable[[], int | None]) -> None:
    """Keep about `kept` bytes of binlog, until cancelled. `unread` returns the first file that the gate still needs."""
    while True:
        await asyncio.sleep(EVERY_S)
        try:
            if first := _choose_first(data, kept, unread()):
                await sessions.rows("purge binary logs to %s", (f"{BINLOG}.{first:06}",))
            if _measure(data / SLOW_LOG) > LONGEST_SLOW_LOG:
                await _bound_slow_log(sessions)
        except (ServerDied, StatementFailed) as error:
            log.warning("old logs are not deleted now: %s", error)


async def _bound_slow_log(sessions: Sessions) -> None:
    """Empty the slow log. A reader may not, and turns it off."""
    [(is_reader, logs)] = await sessions.rows("select @@global.super_read_only, @@global.slow_query_log")
    if not is_reader:
        await sessions.rows("truncate table mysql.slow_log")
    elif logs:
        log.warning("the slow log has %d MiB, and is off until this instance starts again", LONGEST_SLOW_LOG >> 20)
        await sessions.rows("set global slow_query_log = off")


def _choose_first(data: Path, kept: int, unread: int | None) -> int | None:
    """Return the number of the oldest file to keep, or None if there is nothing to delete."""
    sizes = {int(file.suffix[1:]): _measure(file) for file in data.glob(f"{BINLOG}.[0-9]*")}
    numbers = sorted(sizes, reverse=True)
    fitting = [n for n, total in zip(numbers, accumulate(sizes[n] for n in numbers), strict=True) if total <= kept]
    first = min([*numbers[:1], *fitting, *filter(None, [unread])], default=None)
    return first if first and numbers and first > numbers[-1] else None


def _measure(file: Path) -> int:
    with suppress(FileNotFoundError):
        return file.stat().st_size
    return 0
