"""Keeps the script of an extension, which the superuser runs, from calling a user's code.

A script finds functions and operators by a search path with its schema. A user who may create objects there could add
one whose arguments fit a call better than those of the intended one.
"""

import asyncio
import re
from collections.abc import Collection
from pathlib import Path
from typing import Final

from borealis_engine.postgres.sql.session import Session, rows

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
_OF_USERS: Final = """
    select kind, name, description from (
        select 'function', proname, oid::regprocedure::text, pronamespace, proowner from pg_proc
        union all select 'operator', oprname, oid::regoperator::text, oprnamespace, oprowner from pg_operator
    ) object (kind, name, description, namespace, owner)
    where namespace in (select oid from pg_namespace where nspname = any(%s))
        and owner not in (select oid from pg_roles where rolsuper)
    order by description
"""
_CALL: Final = re.compile(rb'(\w+)"?\s*\(')


async def find_planted(connection: Session, scripts: Path, name: str, schemas: Collection[str]) -> str:
    """Return why a script cannot run safely, or an empty string. That holds until the end of the transaction."""
    await connection.execute(_LOCK)
    for _ in range(int(WAIT_S / POLL_S)):
        [(_, is_open)] = await rows(connection, _OLDER)
        if not is_open:
            break
        await asyncio.sleep(POLL_S)
    else:
        return "it waits for the end of the open transactions that have written to this database"
    found = await rows(connection, _OF_USERS, (list(schemas),))
    called = await asyncio.to_thread(_list_calls, scripts, name) if found else set()
    for kind, plain, description in found:
        if kind == "operator" or str(plain).lower().encode() in called:
            return f"its script could call {kind} {description} as the superuser: move that to another schema meanwhile"
    return ""


def _list_calls(scripts: Path, name: str) -> set[bytes]:
    files = {file.resolve() for file in scripts.glob(f"{name}--*.sql")}
    return {word.lower() for file in files for word in set(_CALL.findall(file.read_bytes()))}
