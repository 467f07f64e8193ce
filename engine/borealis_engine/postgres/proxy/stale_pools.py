"""Notices changes of roles and databases that PostgreSQL applies only to new sessions.

A new client of the proxy gets an old server connection. Unless that is renewed, the client misses `ALTER ROLE ... SET`,
passes a revoked CONNECT, or works as the role that had its name before.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from typing import Final, NamedTuple

import psycopg

from borealis_engine.postgres.sql.proxy_role import LOGIN_STATE
from borealis_engine.postgres.sql.session import Session, rows

log = logging.getLogger(__name__)
LOOK_S: Final = 1.0


class Pool(NamedTuple):
    """The server connections of a role in a database. In a pattern, an empty name stands for any."""

    role: str
    database: str


def find_stale_databases(pools: Collection[Pool], patterns: Collection[Pool]) -> set[str]:
    """Return the databases of the pools that match a pattern. PgBouncer renews no less than a database."""
    return {
        database
        for role, database in pools
        if any(Pool(name, place) in patterns for name in (role, "") for place in (database, ""))
    }


async def watch_login_state(
    connect: Callable[[], Awaitable[Session]], on_stale: Callable[[Collection[Pool]], None]
) -> None:
    """Call `on_stale` with the patterns of the pools that each change at one writer affects, until cancelled."""
    known: set[tuple[object, ...]] | None = None
    failing = False
    while True:
        try:
            async with await connect() as session:
                while True:
                    found, failing = set(await rows(session, LOGIN_STATE)), False
                    if known is not None and (patterns := _compare_states(known, found)):
                        on_stale(patterns)
                    known = found
                    await asyncio.sleep(LOOK_S)
        except psycopg.Error as error:
            if not failing:
                log.info("cannot watch for changes of roles: %s", error)
            failing = True
            await asyncio.sleep(LOOK_S)


def _compare_states(before: set[tuple[object, ...]], after: set[tuple[object, ...]]) -> set[Pool]:
    """Return the patterns that two results of LOGIN_STATE differ in.

    A single new role changes nothing. Among other changes, it may have the name of one that was created and renamed
    between the two results.
    """
    added, removed = after - before, {row for row in before - after if row[0] != "barred"}
    if not removed and [row[0] for row in added] == ["role"]:
        return set()
    return {Pool(_decode(role), _decode(database)) for _, role, database, _ in added | removed}


def _decode(name: object) -> str:
    return name.decode(errors="replace") if isinstance(name, bytes) else ""
