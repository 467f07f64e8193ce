"""Watches the replication slots of one PostgreSQL: it reports them, and limits the WAL that they keep.

PostgreSQL's own limit would also apply to the log writer's slot, which must never be invalidated. So the agent itself
drops the others.

Invariants: slots exist on the writer only. No slot keeps more WAL than `choose_limit` allows for long.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import psycopg

from borealis_engine.contract.consumers import REPORTED_S, Consumers, SlotStatus
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.volume import Lsn, Pin, parse_lsn
from borealis_engine.engines.postgres.extensions.parameters import PLUGINS, split_libraries
from borealis_engine.engines.postgres.settings import STANDBY_NAME, PostgresConfiguration
from borealis_engine.engines.postgres.slots.lasting import Inheritance, LastingSlots
from borealis_engine.engines.postgres.slots.store import STORED
from borealis_engine.engines.postgres.sql.session import (
    Session,
    SqlAddress,
    again_and_again,
    parse_integer,
    rows,
    session,
)
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.service.rest import sleep_or_rest

log = logging.getLogger(__name__)
EVERY_S: Final = 2.0  # seconds
TRIES: Final = 10  # attempts to create the log writer's slot while users create slots of their own
HARMLESS: Final = 256 * MIB  # to drop a slot that keeps less WAL would not help a full volume
_END_FORBIDDEN: Final = """
    select pg_terminate_backend(r.pid) from pg_stat_replication r join pg_authid a on a.oid = r.usesysid
    where not a.rolsuper and (not a.rolreplication or (
        r.state in ('catchup', 'streaming', 'backup')
        and not exists (select from pg_replication_slots s where s.active_pid = r.pid and s.slot_type = 'logical')
    ))
"""  # sessions of roles that may no longer replicate, and physical replication
_GLANCE: Final = f"""
    select pg_is_in_recovery(), pg_last_wal_replay_lsn()::text, exists (select {STORED}),
        exists (select from pg_replication_slots where slot_name <> '{STANDBY_NAME}' or pg_is_in_recovery())
            or exists (select from pg_stat_replication where usename is distinct from '{SUPERUSER}')
"""  # the last one: whether there is a slot or a walsender beside the log writer's; most clusters never have one
# PostgreSQL 19 has temporary slots that need neither wal_level nor max_replication_slots, as for REPACK. They are not
# reported, because the operator would raise those parameters for them.
_OF_USERS: Final = f"""
    select slot_name, coalesce(database, ''), coalesce(plugin, ''), active, wal_status = 'lost',
        coalesce(greatest(now - confirmed_flush_lsn, 0), 0)::bigint,
        temporary and slot_type = 'logical' and (plugin = 'pgrepack' or current_setting('wal_level') <> 'logical'),
        coalesce(now - restart_lsn, 0)::bigint
    from pg_replication_slots, pg_current_wal_insert_lsn() now where slot_name <> '{STANDBY_NAME}' order by 1
"""
_OLDEST_TEMPORARY: Final = """
    select slot_name, restart_lsn::text from pg_replication_slots s
    where temporary and slot_type = 'logical' and restart_lsn is not null order by s.restart_lsn limit 1
"""
_FREE: Final = """
    select pg_terminate_backend(active_pid, 2000) from pg_replication_slots
    where slot_name = %s and active_pid is not null
"""
_DROP: Final = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = %s"


def choose_limit(wanted: int, *, kept: int, free: int | None) -> int:
    """Return how much WAL a slot may retain: `wanted`, capped at three quarters of the space available for it.

    `kept` is the most that a slot keeps now, and `free` the volume's free space, if that is known.
    """
    return wanted if free is None else min(wanted, max(HARMLESS, (kept + free) * 3 // 4))


class Slots:
    """The replication slots of one PostgreSQL. `keep_bounded` watches them until cancelled."""

    def __init__(self, sql_address: SqlAddress, configuration: Callable[[], PostgresConfiguration]) -> None:
        self.lasting: LastingSlots | None = None  # None unless PostgreSQL has the preloaded library
        self._sql_address = sql_address
        self._configuration = configuration
        self._lock = asyncio.Lock()  # keeps the watch and a promotion apart
        self._connection: Session | None = None  # the session that `keep_bounded` used last
        self._replayed: Lsn | None = None  # the replay LSN at the last poll; None before the first one
        self._free: Callable[[], int | None] = lambda: None
        self._seen: tuple[SlotStatus, ...] = ()
        self._dropped: dict[str, tuple[str, float]] = {}  # by the agent: why, and when

    @property
    def standing_session(self) -> Session | None:
        """Return the session that polls the replication slots, if open. Other tasks may run short queries in it."""
        return None if self._connection is None or self._connection.closed else self._connection

    @property
    def consumers(self) -> Consumers | None:
        """Return the slots and the WAL that they need; None before the first poll."""
        if self._replayed is None and not (self.lasting and self.lasting.stored):
            return None
        pin = self.lasting and self.lasting.pin
        since = time.monotonic() - REPORTED_S
        dropped = (SlotStatus(name=name, dropped=why) for name, (why, at) in self._dropped.items() if at > since)
        stored = self.lasting.list_inherited() if self.lasting else ()
        return Consumers(needed_lsn=pin.lsn if pin else 0, slots=(*self._seen, *dropped), stored=stored)

    async def keep_bounded(self) -> None:
        """Periodically drop the replication slots that retain too much WAL, until cancelled. Reconnect if needed."""

        async def look(connection: Session) -> None:
            self._connection = connection
            await self.drop_excess(connection)
            await sleep_or_rest(EVERY_S)

        await again_and_again(self._sql_address, look, EVERY_S)

    async def drop_excess(self, connection: Session) -> None:
        """Terminate users' physical replication sessions, and drop slots that retain too much WAL.

        On a reader drop every slot, except during a promotion.
        """
        async with self._lock:
            [(in_recovery, replayed, has_rows, any_others)] = await rows(connection, _GLANCE)
            if (lasting := self.lasting) and not lasting.is_loaded:
                await lasting.read(connection, self._replayed or Lsn(0), has_rows=bool(has_rows))
            elif lasting and lasting.stored and not in_recovery:
                await lasting.forget_missing(connection)
            self._replayed = parse_lsn(str(replayed or "0/0"))
            if not any_others:
                self._seen = ()
                if lasting:
                    lasting.unstored = None
                return
            await connection.execute(_END_FORBIDDEN)
            if not in_recovery:
                await self._bound(connection)
                if lasting:
                    lasting.unstored = await _find_temporary_pin(connection)
            elif not self._configuration().urgent:
                await _drop_all(connection)

    async def reserve(self, connection: Session) -> None:
        """Create the log writer's slot on a standby before its promotion. Raise psycopg.Error if users prevent it.

        Users' slots are dropped first, because one may have the same name or use up max_replication_slots. The call
        gives up after TRIES attempts.
        """
        async with self._lock:
            for left in reversed(range(TRIES)):
                await _drop_all(connection)
                try:
                    await _create_own(connection)
                    return
                except psycopg.errors.DuplicateObject, psycopg.errors.ConfigurationLimitExceeded:
                    if not left:
                        raise

    async def release(self, connection: Session) -> None:
        """Drop the log writer's slot, because the standby is not promoted."""
        async with self._lock:
            await connection.execute(_DROP, (STANDBY_NAME,))

    async def read_stored(self, connection: Session) -> None:
        """Read the logical slots that the previous writer has persisted. Replay must have reached the WAL's end."""
        async with self._lock:
            if self.lasting is not None:
                await self.lasting.read(connection, self._replayed or Lsn(0))

    async def take_over(self, inheritance: Inheritance, free: Callable[[], int | None], *, is_promoted: bool) -> None:
        """Load the persisted logical slots into a server that is becoming the writer. This cannot be undone.

        `read_stored` must have read the slots. `inheritance` describes the WAL that the server takes over. `free`
        returns how many more bytes of WAL the volume can store.

        If `is_promoted`, the server has already left recovery, and must not have any slot yet. This call would drop
        such a slot, and thereby release the catalog_xmin that keeps vacuum from removing catalog rows needed for
        decoding.
        """
        self._free = free
        lasting = self.lasting
        async with self._lock:
            if is_promoted or (lasting and lasting.stored):
                async with session(self._sql_address) as connection:
                    await _drop_all(connection)
                    for name, why in (await lasting.load(connection, inheritance) if lasting else {}).items():
                        self._note_dropped(name, why)
                    await _create_own(connection)
            if lasting is not None:
                lasting.begin(inheritance)

    async def _bound(self, connection: Session) -> None:
        found = await rows(connection, _OF_USERS)
        seen = list[SlotStatus]()
        kept = {name: parse_integer(behind) - self._measure_bridge(str(name)) for name, *_, behind in found}
        limit = choose_limit(self._configuration().slot_limit, kept=max(kept.values(), default=0), free=self._free())
        [(allowed,)] = await rows(connection, "select current_setting(%s, true)", (PLUGINS,))
        for name, database, plugin, active, is_lost, lag, is_unreported, _ in found:
            stored = self.lasting and self.lasting.stored.get(str(name))
            slot = SlotStatus(
                name=str(name),
                database=str(database),
                plugin=str(plugin),
                active=bool(active),
                lag=0 if is_lost else parse_integer(lag),
                retained=0 if is_lost else max(kept[name], 0),
                limit=limit,
                lacks_plugin=bool(plugin) and allowed is not None and plugin not in split_libraries(str(allowed)),
                invalidated=((stored and stored.lost) or "PostgreSQL has invalidated it") if is_lost else "",
            )
            self._dropped.pop(slot.name, None)
            if slot.retained > limit and await _drop(connection, slot.name):
                self._note_dropped(slot.name, f"it kept more than {limit // MIB} MB of WAL")
            elif not is_unreported:
                seen.append(slot)
        self._seen = tuple(seen)

    def _measure_bridge(self, name: str) -> int:
        """Return the distance in bytes from a slot's restart_lsn to a later major upgrade's checkpoint, or 0.

        The volume stores no WAL for the slot in that range, so the range does not count as WAL that the slot retains.
        """
        stored = self.lasting.stored.get(name) if self.lasting else None
        return stored.needed_lsn - stored.state.restart_lsn if stored else 0

    def _note_dropped(self, name: str, why: str) -> None:
        log.warning("replication slot %s is dropped: %s; see docs/guides/replication.md", name, why)
        self._dropped[name] = why, time.monotonic()


async def _find_temporary_pin(connection: Session) -> Pin | None:
    """Return the oldest LSN that a temporary replication slot needs, or None if there is no such slot.

    The volume must retain WAL from there on, because the writer may evict its local copy from pg_wal.
    """
    found = await rows(connection, _OLDEST_TEMPORARY)
    return next((Pin(name=f"replication slot {name}", lsn=parse_lsn(str(lsn))) for name, lsn in found), None)


async def _create_own(connection: Session) -> None:
    await connection.execute("select pg_create_physical_replication_slot(%s, true)", (STANDBY_NAME,))


async def _drop_all(connection: Session) -> None:
    for (name,) in await rows(connection, "select slot_name from pg_replication_slots"):
        if await _drop(connection, str(name)) and name != STANDBY_NAME:
            log.warning(
                "replication slot %s is dropped: only the writer can have slots; see docs/guides/replication.md", name
            )


async def _drop(connection: Session, name: str) -> bool:
    """Drop a slot, even if it is in use. Return False if a client has immediately reacquired it."""
    await connection.execute(_FREE, (name,))
    with suppress(psycopg.errors.ObjectInUse, psycopg.errors.UndefinedObject):
        await connection.execute(_DROP, (name,))
        return True
    return False
