"""Keeps the script of an extension, which the superuser runs, from calling a user's code.

The script runs with the extension's schema on its search path. A user who may create objects there could add a function
or operator whose argument types match a call better than those of the intended one.
"""

import asyncio
import re
from collections.abc import Collection
from functools import lru_cache
from pathlib import Path
from typing import Final

from borealis_engine.engines.postgres.sql.session import Session, rows

WAIT_S: Final = 2.0
POLL_S: Final = 0.05
_LOCK: Final = "lock table pg_proc, pg_operator, pg_namespace in share row exclusive mode"
# A statement releases its lock on a catalog before its transaction ends
_OLDER: Final = """
    select pg_stat_clear_snapshot(), exists (
        select from (
            select backend_xid from pg_stat_activity where datname = current_database()
            union all select transaction from pg_prepared_xacts where database = current_database()
        ) open (xid) where age(xid) > age(pg_current_xact_id()::xid)
    )
"""
# The first object of a user that a script could call. Without a list of names, that is any function
_CALLABLE: Final = """
    select kind, description from (
        select 'function', proname, oid::regprocedure::text, pronamespace, proowner from pg_proc
        union all select 'operator', oprname, oid::regoperator::text, oprnamespace, oprowner from pg_operator
    ) object (kind, name, description, namespace, owner)
    where namespace in (select oid from pg_namespace where nspname = any(%(schemas)s))
        and owner not in (select oid from pg_roles where rolsuper)
        and (kind = 'operator' or %(called)s::text[] is null or lower(name) in (select unnest(%(called)s::text[])))
    order by name, description limit 1
"""
# A regex search holds the GIL until it finds a match, so every word matches. PostGIS has words of many kilobytes
_WORD: Final = re.compile(rb'(\w++)("?\s*+\()?')


async def find_planted(connection: Session, scripts: Path, name: str, schemas: Collection[str]) -> str:
    """Return why an extension's script could run user code as the superuser, or an empty string if it is safe.

    The catalogs are locked, so the result stays valid until the end of the transaction.
    """
    wanted: dict[str, object] = {"schemas": list(schemas), "called": None}
    if await rows(connection, _CALLABLE, wanted):  # before the lock, for which users would wait meanwhile
        wanted["called"] = await asyncio.to_thread(_list_calls, scripts, name)
    await connection.execute(_LOCK)
    for _ in range(int(WAIT_S / POLL_S)):
        [(_, is_open)] = await rows(connection, _OLDER)
        if not is_open:
            break
        await asyncio.sleep(POLL_S)
    else:
        return "it waits for the end of the open transactions that have written to this database"
    for kind, description in await rows(connection, _CALLABLE, wanted):
        return f"its script could call {kind} {description} as the superuser: move that to another schema meanwhile"
    return ""


def _list_calls(scripts: Path, name: str) -> list[str]:
    """Return the names that the scripts of an extension may call, in lower case."""
    files = {file.resolve() for file in scripts.glob(f"{name}--*.sql")}
    return sorted({word for file in files for word in _read_calls(file, file.stat().st_mtime_ns)})


@lru_cache(maxsize=1024)
def _read_calls(file: Path, changed_ns: int) -> frozenset[str]:
    """Return the names of the functions that an extension's SQL script calls.

    The result is cached, because an extension that was refused as unsafe is retried every minute. The file's timestamp,
    `changed_ns`, serves only as part of the cache key.
    """
    return frozenset(word[1].decode().lower() for word in _WORD.finditer(file.read_bytes()) if word[2])
