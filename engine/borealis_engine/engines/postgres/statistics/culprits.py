"""Finds the sessions, transactions and slots that hold back vacuum, block other sessions, or use up connections.

A role or database name is stored in the encoding of the database from which it was created, which may differ from this
session's. So names are fetched as raw bytes, with `namesend` and `textsend`.
"""

from dataclasses import replace
from typing import Any, Final

from borealis_engine.contract.dangers import CulpritKind
from borealis_engine.contract.names import SUPERUSER
from borealis_engine.engines.postgres.settings import STANDBY_NAME
from borealis_engine.engines.postgres.sql.session import Params, Session, rows
from borealis_engine.instance.sql_engine.statistics import ClientGroup, Culprit, LimitUse

MOST_HOPS: Final = 16  # along a chain of waits; each call of pg_blocking_pids stops the lock manager for a moment
# These three have the columns that `_read_culprits` expects
_SESSIONS: Final = f"""
    select case when usename <> '{SUPERUSER}' then '{CulpritKind.SESSION}'
            when backend_type = 'startup' then '{CulpritKind.REPLAY}' else '{CulpritKind.PROCESS}' end,
        textsend(case when usename <> '{SUPERUSER}' then pid::text
            when backend_type = 'startup' then backend_type else backend_type || ' process' end),
        namesend(usename), namesend(datname), application_name, host(client_addr), state,
        extract(epoch from now() - xact_start)::float8, greatest(age(backend_xid), age(backend_xmin)) as xid_age,
        null::text
    from pg_stat_activity
"""
_PREPARED: Final = f"""
    select '{CulpritKind.PREPARED}', textsend(gid), namesend(owner), namesend(database), null, null, null,
        extract(epoch from now() - prepared)::float8, age(transaction) as xid_age,
        null::text
    from pg_prepared_xacts
"""
_SLOTS: Final = f"""
    select case slot_name when '{STANDBY_NAME}' then '{CulpritKind.READER}' else '{CulpritKind.SLOT}' end,
        namesend(slot_name), null, namesend(database), null, null, case when not active then 'no consumer' end, null,
        greatest(age(xmin), age(catalog_xmin)) as xid_age,
        case when not active then coalesce(confirmed_flush_lsn, restart_lsn)::text end
    from pg_replication_slots
"""
# Vacuum ignores the snapshot of another vacuum
_HOLDERS: Final = f"""
    ({_SESSIONS} where usename <> '{SUPERUSER}' and leader_pid is null
        and coalesce(backend_xid, backend_xmin) is not null
        and pid not in (select pid from pg_stat_get_progress_info('VACUUM'))
        and (not pg_is_in_recovery() or current_setting('hot_standby_feedback')::bool)
        order by xid_age desc, xact_start limit 3)
    union all ({_PREPARED} order by xid_age desc limit 3)
    union all ({_SLOTS} where wal_status <> 'lost' and (slot_name <> '{STANDBY_NAME}' or xmin is not null)
        order by xid_age desc nulls last limit 100)
"""
_NEXT_BLOCKER: Final = """
    select pid, coalesce(wait_event_type = 'Lock', false) as waits
    from unnest(pg_blocking_pids(%s)) pid left join pg_stat_activity using (pid)
    order by waits, xact_start nulls first limit 1
"""
# The locks of a prepared transaction have no process, and one of them is on its own ID
_PREPARED_BLOCKER: Final = f"""
    with locks as materialized (
        select *, (locktype, database, relation, page, tuple, transactionid, classid, objid)::text as tag
        from pg_locks where pid is null or (pid = %s and not granted)
    )
    {_PREPARED} where transaction in (
        select own.transactionid from locks wanted join locks held using (tag)
            join locks own on own.virtualtransaction = held.virtualtransaction
        where not wanted.granted and held.granted and own.granted
    ) order by prepared limit 1
"""
_LARGEST_GROUP: Final = f"""
    select namesend(usename), namesend(datname), application_name,
        case when count(distinct client_addr) = 1 then host(min(client_addr)) end,
        count(*), count(*) filter (where starts_with(state, 'idle'))
    from pg_stat_activity where backend_type = 'client backend' and usename <> '{SUPERUSER}'
    group by usename, datname, application_name order by count(*) desc limit 1
"""
_LIMIT_USES: Final = f"""
    with clients as (
        select usesysid, datid from pg_stat_activity where client_port is not null and usename <> '{SUPERUSER}'
    )
    select namesend(rolname), true, count(*), rolconnlimit from clients join pg_authid on oid = usesysid
    where rolconnlimit > 0 group by rolname, rolconnlimit
    union all select namesend(datname), false, count(*), datconnlimit from clients join pg_database on oid = datid
    where datconnlimit > 0 group by datname, datconnlimit
"""
_MOST_LOCKS: Final = """
    select pid, array_agg(transactionid::text) filter (where locktype = 'transactionid') from pg_locks
    group by pid, virtualtransaction order by count(*) desc limit 1
"""


async def list_holders(connection: Session) -> list[Culprit]:
    """Return what holds back vacuum: the oldest sessions and prepared transactions, slots, and readers' feedback."""
    return await _read_culprits(connection, _HOLDERS)


async def find_session(connection: Session, pid: int) -> Culprit | None:
    """Describe the session with this process ID, or return None if it has exited."""
    return next(iter(await _read_culprits(connection, f"{_SESSIONS} where pid = %s", (pid,))), None)


async def find_blocker(connection: Session, waiter: int) -> Culprit | None:
    """Return the root blocker of the process `waiter`, or None if its wait has ended."""
    for _ in range(MOST_HOPS):
        found: list[Any] = await rows(connection, _NEXT_BLOCKER, (waiter,))
        if not found:
            return None
        [(holder, waits)] = found
        if not holder:
            return next(iter(await _read_culprits(connection, _PREPARED_BLOCKER, (waiter,))), None)
        if not waits:
            return await find_session(connection, holder)
        waiter = holder
    last = await find_session(connection, waiter)
    return last and replace(last, is_certain=False)


async def find_largest_group(connection: Session) -> ClientGroup | None:
    """Return the user, database and application with the most sessions; None if there is no client."""
    found: list[Any] = await rows(connection, _LARGEST_GROUP)
    if not found:
        return None
    [(user, database, application, client, count, idle)] = found
    culprit = Culprit(
        kind=CulpritKind.USER,
        name=decode_name(user),
        database=decode_name(database),
        application=application,
        client=client or "",
    )
    return ClientGroup(culprit, count, idle)


async def list_limit_uses(connection: Session) -> list[LimitUse]:
    """Return the connections of roles and databases with a limit. A limit of 0 shuts clients out on purpose."""
    found: list[Any] = await rows(connection, _LIMIT_USES)
    return [LimitUse(decode_name(name), is_role, count, limit) for name, is_role, count, limit in found]


async def find_lock_user(connection: Session) -> Culprit | None:
    """Return the session or prepared transaction with the most locks, or None if it has just ended."""
    found: list[Any] = await rows(connection, _MOST_LOCKS)
    [(pid, xids)] = found
    if pid:
        return await find_session(connection, pid)
    return next(iter(await _read_culprits(connection, f"{_PREPARED} where transaction::text = any(%s)", (xids,))), None)


def decode_name(name: object) -> str:
    """Decode the result of `namesend` or `textsend`, escaping invalid UTF-8. NULL becomes an empty string."""
    return name.decode(errors="backslashreplace") if isinstance(name, bytes) else ""


async def _read_culprits(connection: Session, query: str, given: Params | None = None) -> list[Culprit]:
    found: list[Any] = await rows(connection, query, given)
    return [
        Culprit(
            kind=CulpritKind(kind),
            name=decode_name(name),
            user=decode_name(user),
            database=decode_name(database),
            application=application or "",
            client=client or "",
            state=state or "",
            seconds=seconds,
            xid_age=xid_age or 0,
            position=position or "",
        )
        for kind, name, user, database, application, client, state, seconds, xid_age, position in found
    ]
