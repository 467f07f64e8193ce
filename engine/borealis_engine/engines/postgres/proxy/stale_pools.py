"""Notices changes of roles and databases that PostgreSQL applies only to new sessions.

A new client of the proxy is given a pooled server connection. Unless that connection is reopened, the client misses
`ALTER ROLE ... SET`, connects although CONNECT was revoked, or acts as an earlier role of the same name.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection
from typing import Final, NamedTuple

import psycopg

from borealis_engine.engines.postgres.sql.proxy_role import LOGIN_STATE
from borealis_engine.engines.postgres.sql.session import Session, rows

log = logging.getLogger(__name__)
LOOK_S: Final = 1.0
type State = list[tuple[object, ...]]  # a result of LOGIN_STATE


class Pool(NamedTuple):
    """Identifies a PgBouncer pool by role and database. When it is used as a filter, an empty name matches any."""

    role: str
    database: str


def find_stale_databases(pools: Collection[Pool], patterns: Collection[Pool]) -> set[str]:
    """Return the databases of the pools that match a pattern. PgBouncer can only reconnect whole databases."""
    return {
        database
        for role, database in pools
        if any(Pool(name, place) in patterns for name in (role, "") for place in (database, ""))
    }


async def watch_login_state(
    connect: Callable[[], Awaitable[Session]], on_stale: Callable[[Collection[Pool]], None]
) -> None:
    """Poll the writer's roles and settings, and pass the pools affected by a change to `on_stale`, until cancelled."""
    known: State | None = None
    failing = False
    while True:
        try:
            async with await connect() as session:
                while True:
                    began = time.monotonic()
                    found = await rows(session, LOGIN_STATE)
                    failing = False
                    if known is not None and (patterns := await asyncio.to_thread(_compare_states, known, found)):
                        on_stale(patterns)
                    known = found
                    await asyncio.sleep(max(LOOK_S, time.monotonic() - began))  # there may be 100,000 roles
        except psycopg.Error as error:
            if not failing:
                log.info("could not check the writer for changed roles and settings, will retry: %s", error)
            failing = True
            await asyncio.sleep(LOOK_S)


def _compare_states(before: State, after: State) -> set[Pool]:
    """Compare two snapshots of the writer's roles and settings, and return filters for the pools that are now stale.

    If the only difference is one new role, no pool is stale. If there are other differences too, a new role's pools
    count as stale: another role may have had that name, and been renamed, between the two snapshots.
    """
    if before == after:
        return set()
    added = set(after).difference(before)
    removed = {row for row in set(before).difference(after) if row[0] != "barred"}
    if not removed and [row[0] for row in added] == ["role"]:
        return set()
    return {Pool(_decode(role), _decode(database)) for _, role, database, _ in added | removed}


def _decode(name: object) -> str:
    return name.decode(errors="replace") if isinstance(name, bytes) else ""
