"""Lets open transactions end and logical slot consumers catch up before a major upgrade, or in a dry run of it.

The new version cannot decode the old version's WAL. So a slot continues without a gap only if its consumer has
confirmed every commit that the volume has. To establish that, the writer commits a marker message once all older
transactions have ended, and waits for the consumers to confirm it. The writer then suspends WAL appends to the volume,
and checks that no user has been assigned a transaction ID since the marker.
"""

import asyncio
import time
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import replace
from typing import Final

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.engines.postgres.configuration_file import ConfigurationFile
from borealis_engine.engines.postgres.slots.lasting import LastingSlots
from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, parse_integer, rows, session
from borealis_engine.engines.postgres.upgrade.confirmation import LOOK_S, SLOTS, Confirmation
from borealis_engine.service.host.errors import ConsumersBehind
from borealis_engine.volume.client.log.leadership import Leadership

PATIENCE_S: Final = 75.0  # of a rehearsal; by default, Kafka Connect commits its offsets every 60 s
_OPEN: Final = f"""
    select from pg_stat_activity
    where backend_type = 'client backend' and usename <> '{SUPERUSER}' and xact_start <= %s::timestamptz
"""
_MARK: Final = """
    select pg_current_xact_id()::text, pg_snapshot_xmin(pg_current_snapshot())::text,
        pg_logical_emit_message(true, 'borealis', 'upgrade')::text
"""
_OLDER: Final = """
    select format('process %%s of %%s in database %%s', pid, usename, datname) from pg_stat_activity
    where age(backend_xid) > age(%s::xid8::xid) order by pid
"""
_STILL_WRITING: Final = (
    "transactions keep writing although the database is read-only, so the consumers of replication slots cannot "
    "catch up: stop scheduled jobs, disable subscriptions, and end long or prepared transactions"
)


async def await_transactions(sql_address: SqlAddress, seconds: float) -> None:
    """Wait up to `seconds` for the currently open client transactions to end."""
    async with session(sql_address) as connection:
        [(now,)] = await rows(connection, "select now()::text")
        until = asyncio.get_running_loop().time() + seconds
        while await rows(connection, _OPEN, (now,)) and asyncio.get_running_loop().time() < until:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)


async def rehearse_drain(sql_address: SqlAddress) -> float:
    """Measure how many seconds the logical slots' consumers take to confirm a commit, without stopping writes.

    This is a dry run of `drain_slots`, which commits two marker messages. Waiting for the first lets the consumers
    catch up. The second is committed right after they have reported, so waiting for it measures a full reporting
    interval. Raise ConsumersBehind if the real drain would fail.
    """
    async with session(sql_address) as connection:
        if not await rows(connection, f"select {SLOTS}"):
            return 0.0
        [(marked, _, lsn)] = await rows(connection, _MARK)
        await _await_older_transactions(connection, str(marked))
        confirmation = Confirmation(sql_address)
        await _await_catching_up(connection, confirmation, str(lsn))
        began = time.monotonic()
        [(_, _, lsn)] = await rows(connection, _MARK)
        if not await confirmation.await_lsn(connection, str(lsn), PATIENCE_S):
            raise ConsumersBehind(confirmation.explain_delay(PATIENCE_S))
        return time.monotonic() - began


async def _await_older_transactions(connection: Session, xid: str) -> None:
    until = time.monotonic() + PATIENCE_S
    while older := [str(each) for (each,) in await rows(connection, _OLDER, (xid,))]:
        if time.monotonic() > until:
            raise ConsumersBehind(
                f"the transaction of {older[0]} has written, and has not ended within {PATIENCE_S:.0f} s, so the "
                "consumers of replication slots cannot confirm the last commit; end it"
            )
        await asyncio.sleep(5 * LOOK_S)


async def _await_catching_up(connection: Session, confirmation: Confirmation, lsn: str) -> None:
    """Wait until all logical slot consumers confirm `lsn`. Raise ConsumersBehind if one stalls for too long."""
    await confirmation.await_lsn(connection, lsn, 0)
    while before := confirmation.behind:
        await confirmation.await_lsn(connection, lsn, PATIENCE_S)
        if before.items() & confirmation.behind.items():
            raise ConsumersBehind(confirmation.explain_delay(PATIENCE_S))


async def drain_slots(
    sql_address: SqlAddress,
    file: ConfigurationFile,
    slots: LastingSlots | None,
    leadership: Leadership,
    seconds: float,
) -> None:
    """Wait until each logical slot has confirmed all commits, and return with appends to the volume suspended.

    Raise ConsumersBehind after `seconds`. Appends and the configuration are then restored.
    """
    confirmation = Confirmation(sql_address)
    drain = _Drain(slots, leadership, confirmation)
    is_drained = False
    try:
        async with session(sql_address) as connection:
            leadership.hold_log(held=True)  # so that no slot can be created after this check
            if not (is_drained := not await rows(connection, f"select {SLOTS}")):
                leadership.hold_log(held=False)
                await file.change(lambda current: replace(current, draining=True))
                with suppress(TimeoutError):
                    async with asyncio.timeout(seconds):
                        while not (is_drained := await drain.try_once(connection)):  # noqa: ASYNC110
                            await asyncio.sleep(5 * LOOK_S)
    finally:
        if not is_drained and not leadership.ended.done():
            leadership.hold_log(held=False)
            await file.change(lambda current: replace(current, draining=False))
    if is_drained:
        return
    is_consumers_fault = confirmation.behind and not drain.has_met_writes
    raise ConsumersBehind(confirmation.explain_delay(seconds) if is_consumers_fault else _STILL_WRITING)


class _Drain:
    """Tries, before a major upgrade, to get all logical slot consumers to confirm the writer's final commit."""

    def __init__(self, slots: LastingSlots | None, leadership: Leadership, confirmation: Confirmation) -> None:
        self.has_met_writes = False  # the consumers have confirmed a mark, but a user has written after it
        self._slots = slots
        self._leadership = leadership
        self._confirmation = confirmation

    async def try_once(self, connection: Session) -> bool:
        """Commit a marker message, wait for all slot consumers to confirm it, and check that it was the last write.

        If so, return True, and leave WAL appends to the volume suspended. Return False if an older transaction was
        still open, or a user has written since the marker.
        """
        async with self._without_saves() as saves:
            [(marked, oldest, lsn)] = await rows(connection, _MARK)
        if oldest != marked:
            return False
        own_before = saves + self._confirmation.messages
        await self._confirmation.await_lsn(connection, str(lsn))
        async with self._without_saves() as saves, connection.transaction(force_rollback=True):
            self._leadership.hold_log(held=True)
            [(latest,)] = await rows(connection, "select pg_current_xact_id()::text")
        own = saves + self._confirmation.messages - own_before
        is_quiet = parse_integer(latest) == parse_integer(marked) + 1 + own
        self._leadership.hold_log(held=is_quiet)
        self.has_met_writes = not is_quiet
        return is_quiet

    def _without_saves(self) -> AbstractAsyncContextManager[int]:
        return self._slots.unchanged() if self._slots else nullcontext(0)
