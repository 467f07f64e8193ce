"""Carries the state of scheduled events over a failover.

On a replica every event is REPLICA_SIDE_DISABLED, whether the writer runs it or not. So the writer notes the enabled
ones in a table, and its successor enables those.
"""

import asyncio
import logging
from typing import Final

from borealis_engine.host.errors import ServerDied, StatementFailed
from borealis_engine.mysql.sql.schema import EVENTS
from borealis_engine.mysql.sql.session import Sessions, quote_name

log = logging.getLogger(__name__)
EVERY_S: Final = 1.0
_THERE: Final = "select event_schema, event_name, status, definer from information_schema.events"


async def keep_events(sessions: Sessions) -> None:
    """Enable the events that the last writer ran, and note each change from then on, until cancelled."""
    taken_over = False
    while True:
        try:
            await _look(sessions, enable=not taken_over)
            taken_over = True
        except (ServerDied, StatementFailed) as error:
            log.warning("the state of scheduled events is not kept now: %s", error)
        await asyncio.sleep(EVERY_S)


async def _look(sessions: Sessions, *, enable: bool) -> None:
    there = {(database, name): rest for database, name, *rest in await sessions.rows(_THERE)}
    noted = set(await sessions.rows(f"select db, name from {EVENTS}"))
    dormant = {event for event, (status, _) in there.items() if enable and status.endswith("SIDE_DISABLED")} & noted
    enabled = {event for event, (status, _) in there.items() if status == "ENABLED"} | dormant
    if enabled == noted and not dormant:
        return
    async with sessions.open(logged=True) as session:
        for event in dormant:
            user, _, host = there[event][1].rpartition("@")  # without it, the agent would become the definer
            await session.rows(
                f"alter definer = {quote_name(user)}@{quote_name(host)} event {quote_name(*event)} enable"
            )
        for event in enabled - noted:
            await session.rows(f"insert into {EVENTS} values (%s, %s)", event)
        for event in noted - enabled:
            await session.rows(f"delete from {EVENTS} where db = %s and name = %s", event)
