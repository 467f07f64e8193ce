"""Notices changes of roles and databases that PostgreSQL applies only to new sessions.

A new client of the proxy is given a pooled server connection. Unless that connection is reopened, the client misses
`ALTER ROLE ... SET`, connects although CONNECT was revoked, or acts as an earlier role of the same name.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final, NamedTuple

import psycopg

from borealis_engine.engines.postgres.sql.proxy_role import LOGIN_STATE
from borealis_engine.engines.postgres.sql.session import Session, rows

log = logging.getLogger(__name__)
LOOK_S: Final = 1.0
type State = list[tuple[object, ...]]  # a result of LOGIN_STATE
type BackendRoles = Mapping[int, str]  # the present name of each backend's role, by process ID
_BACKEND_ROLES: Final = "select pid, namesend(usename) from pg_stat_activity where usename is not null"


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


def find_renamed_pools(pools: Mapping[int, Pool], roles: BackendRoles) -> set[Pool]:
    """Return the pools with a backend whose role has another name by now. `pools` is keyed by process ID."""
    return {pool for pid, pool in pools.items() if roles.get(pid, pool.role) != pool.role}


class LoginWatch:
    """Polls the writer's roles and settings, and passes the pools affected by a change to `on_stale`.

    Between two polls, a role can be created, used and renamed. It then looks like any new role, and only its backends
    show which pool it has left. So after each change, `on_backends` receives the roles of all backends.
    """

    def __init__(
        self, on_stale: Callable[[Collection[Pool]], None], on_backends: Callable[[BackendRoles], None]
    ) -> None:
        self._on_stale = on_stale
        self._on_backends = on_backends
        self._known: State = []  # outlasts `run`, because a pool may open and change a role before the next first poll

    async def run(self, connect: Callable[[], Awaitable[Session]]) -> None:
        """Poll until cancelled. A later call also reports what has changed in between."""
        failing = False
        while True:
            try:
                async with await connect() as session:
                    while True:
                        began = time.monotonic()
                        await self._poll(session)
                        failing = False
                        await asyncio.sleep(max(LOOK_S, time.monotonic() - began))  # there may be 100,000 roles
            except psycopg.Error as error:
                if not failing:
                    log.info("could not check the writer for changed roles and settings, will retry: %s", error)
                failing = True
                await asyncio.sleep(LOOK_S)

    async def _poll(self, session: Session) -> None:
        found = await rows(session, LOGIN_STATE)
        if found != self._known:
            self._on_stale(await asyncio.to_thread(_compare_states, self._known, found))
            self._on_backends(await _read_backend_roles(session))
            self._known = found


async def _read_backend_roles(session: Session) -> BackendRoles:
    return {int(str(pid)): _decode(role) for pid, role in await rows(session, _BACKEND_ROLES)}


def _compare_states(before: State, after: State) -> set[Pool]:
    """Compare two snapshots of the writer's roles and settings, and return filters for the pools that are now stale.

    New roles make no pool stale, because some applications log in with a new role each time.
    """
    added = {row for row in set(after).difference(before) if row[0] != "role"}
    removed = {row for row in set(before).difference(after) if row[0] != "barred"}
    return {Pool(_decode(role), _decode(database)) for _, role, database, _ in added | removed}


def _decode(name: object) -> str:
    return name.decode(errors="replace") if isinstance(name, bytes) else ""
