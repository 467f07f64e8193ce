"""Preserves the enabled or disabled state of scheduled events across a failover.

On a replica every event is REPLICA_SIDE_DISABLED, whether the writer runs it or not. So the writer records the enabled
ones in a table, and its successor enables those and disables the others.

Invariant: an event keeps its definer and its character set, and a failure to enable one does not affect the others.
"""

import asyncio
import logging
from collections.abc import Sequence
from typing import Final, NamedTuple

from borealis_engine.contract.mysql_names import quote_name
from borealis_engine.engines.mysql.sql.schema import EVENTS
from borealis_engine.engines.mysql.sql.session import MysqlRefusal, Row, Session, Sessions
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.service.rest import sleep_or_rest

log = logging.getLogger(__name__)
EVERY_S: Final = 1.0
_THERE: Final = """
    select event_schema, event_name, status, definer, character_set_client, collation_connection,
           options like '%READ ONLY=1%'
    from information_schema.events join information_schema.schemata_extensions on schema_name = event_schema
"""
type Name = tuple[str, str]  # of the database, and of the event


class Event(NamedTuple):
    """A scheduled event's attributes from information_schema."""

    status: str
    definer: str
    charset: str
    collation: str
    read_only: bool  # its database is read-only, so MySQL neither runs nor alters the event


class _Plan(NamedTuple):
    """The changes that one reconciliation of the scheduled events must make."""

    dormant: set[Name]
    restored: list[tuple[Name, Event, str]]  # each with the state that the previous writer recorded
    added: set[Name]  # to the table of enabled events
    removed: set[Name]


async def keep_events(sessions: Sessions) -> None:
    """Enable the scheduled events that the previous writer ran, then record every change of state, until cancelled."""
    keeper = _Keeper(sessions)
    while True:
        try:
            await keeper.reconcile()
        except (ServerDied, StatementFailed) as error:
            log.warning("could not restore or record the state of scheduled events, will retry: %s", error)
        await sleep_or_rest(EVERY_S)


async def restore_events(sessions: Sessions) -> list[str]:
    """Restore the state that each event had on the writer, without logging. Return a message for each failure."""
    there = await sessions.rows(_THERE)
    noted = await sessions.rows(f"select db, name from {EVENTS}")
    plan = await asyncio.to_thread(_plan_changes, there, noted, None)
    reasons = dict.fromkeys(plan.dormant, "its database is read-only")
    for name, event, state in plan.restored:
        try:
            async with sessions.open_once() as session:
                await _set_state(session, name, event, state)
            del reasons[name]
        except MysqlRefusal as error:
            reasons[name] = error.reason
    failed = sorted(reasons.keys() & set(noted))
    return [f"the event {'.'.join(name)} could not be enabled again: {reasons[name]}" for name in failed]


class _Keeper:
    """Reconciles scheduled events with the table of enabled events, during one leadership."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions
        self._dormant: set[Name] | None = None  # events whose state is not restored yet; None before the first poll
        self._refused = set[Name]()  # events whose error has already been logged

    async def reconcile(self) -> None:
        sessions = self._sessions
        there = await sessions.rows(_THERE)
        noted = await sessions.rows(f"select db, name from {EVENTS}")
        plan = await asyncio.to_thread(_plan_changes, there, noted, self._dormant)
        self._dormant = plan.dormant
        for name, event, state in plan.restored:
            await self._restore(name, event, state)
        if plan.added or plan.removed:
            async with sessions.open(logged=True) as session:
                for name in plan.added:
                    await session.rows(f"insert into {EVENTS} values (%s, %s)", name)
                for name in plan.removed:
                    await session.rows(f"delete from {EVENTS} where db = %s and name = %s", name)

    async def _restore(self, name: Name, event: Event, state: str) -> None:
        try:
            async with self._sessions.open_once(logged=True) as session:
                await _set_state(session, name, event, state)
        except MysqlRefusal as error:
            if name not in self._refused:
                log.warning("could not %s scheduled event %s.%s, will retry: %s", state, *name, error)
            self._refused.add(name)


def _plan_changes(events: Sequence[Row], enabled_rows: Sequence[Row], was_dormant: set[Name] | None) -> _Plan:
    """Decide which scheduled events to enable or disable, and how to update Borealis's table of enabled events.

    `events` are the server's events, and `enabled_rows` the rows of that table. `was_dormant` names the events whose
    state was still to be restored at the last poll, and is None for the first poll after a promotion. There may be very
    many events, so the caller runs this in a thread.
    """
    there = {(database, name): Event(*rest) for database, name, *rest in events}
    noted = {(database, name) for database, name in enabled_rows}
    replicated = {name for name, event in there.items() if event.status.endswith("SIDE_DISABLED")}
    dormant = replicated if was_dormant is None else replicated & was_dormant
    alterable = (name for name in sorted(dormant) if not there[name].read_only)
    enabled = {name for name, event in there.items() if event.status == "ENABLED"} | dormant & noted
    return _Plan(
        dormant=dormant,
        restored=[(name, there[name], "enable" if name in noted else "disable") for name in alterable],
        added=enabled - noted,
        removed=noted - enabled,
    )


async def _set_state(session: Session, name: Name, event: Event, state: str) -> None:
    """Enable or disable an event. ALTER EVENT also gives it the session's account and character set.

    The statement is therefore sent in the event's own character set. That may be unable to represent the database's
    name, so the database is selected first. If it cannot represent the event's name or definer, raise MysqlRefusal.
    """
    user, _, host = event.definer.rpartition("@")
    statement = f"alter definer = {quote_name(user)}@{quote_name(host)} event {quote_name(name[1])} {state}"
    converted = f"convert(%s using {quote_name(event.charset)})"
    [(encoded, decoded)] = await session.rows(
        f"select cast({converted} as binary), convert({converted} using utf8mb4)", (statement, statement)
    )
    if decoded != statement:
        raise MysqlRefusal(0, f"its character set {event.charset} lacks a character of its name or of its definer")
    await session.rows(f"use {quote_name(name[0])}")
    await session.rows("set character_set_client = %s, collation_connection = %s", (event.charset, event.collation))
    await session.rows(encoded.decode(errors="surrogateescape"))  # the driver sends these bytes again
