"""Lists the pages that PostgreSQL has in its shared buffers, so that the next instance fetches them first.

The list is made by the function behind contrib's pg_buffercache. `cache.fetching.hot_pages` describes its format.
"""

import logging
from typing import Final

import psycopg

from borealis_engine.engines.postgres.sql.session import Session, SqlAddress, rows, session
from borealis_engine.instance.cache.fetching.hot_pages import MOST_EXTENTS, renew_hot_pages
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.volume.client.members import Members

log = logging.getLogger(__name__)
_FUNCTION: Final = """
    create function pg_temp.buffers() returns setof record
    language c as '$libdir/pg_buffercache', 'pg_buffercache_pages'
"""
# A segment of a relation has 131072 pages, an extent 1024. 1663 is the default tablespace.
_LIST: Final = """
    select string_agg(format('%%s %%s %%s', file, extent, groups), ';' order by heat desc) from (
        select format('base/%%s/%%s%%s%%s', database, node, (array['', '_fsm', '_vm'])[fork + 1],
                      '.' || nullif(page / 131072, 0)) as file,
               page %% 131072 / 1024 as extent,
               bit_or(set_bit(0::bit(128), 127 - (page %% 1024 / 8)::int, 1)) as groups,
               sum(usage) as heat
        from pg_temp.buffers() as buffer(id int, node oid, tablespace oid, database oid, fork int2, page int8,
                                         dirty bool, usage int2, pins int4)
        where tablespace = 1663 and fork < 3
        group by 1, 2 order by heat desc limit %s
    ) as hottest
"""


async def list_hot_pages(connection: Session) -> str:
    """Return the serialized list of the pages in shared buffers.

    This works only on the writer, because it creates a temporary function in a transaction that is rolled back.
    """
    async with connection.transaction(force_rollback=True):
        await connection.execute(_FUNCTION)
        [(found,)] = await rows(connection, _LIST, (MOST_EXTENTS,))
    return str(found or "")


class BufferWatch:
    """Lists the pages in the writer's shared buffers, but only if they have changed since the last listing.

    Making the list writes WAL, which would needlessly wake all pods of an idle cluster.
    """

    def __init__(self, sql_address: SqlAddress) -> None:
        self._sql_address = sql_address
        self._listed_at: object = None  # PostgreSQL's count of allocated buffers at the last list

    async def list_if_changed(self) -> str | None:
        """Return the list of pages in shared buffers, or None if it is unchanged or could not be made."""
        try:
            async with session(self._sql_address) as connection:
                [(allocated,)] = await rows(connection, "select buffers_alloc from pg_stat_bgwriter")
                if allocated == self._listed_at:
                    return None
                found = await list_hot_pages(connection)
                self._listed_at = allocated
                return found
        except (ServerDied, psycopg.Error) as error:
            log.info("could not list the pages in shared buffers for prewarming: %s", error)
            return None


async def keep_hot_pages(sql_address: SqlAddress, volume: Members) -> None:
    """Periodically store the list of the writer's buffered pages on the volume, until cancelled."""
    await renew_hot_pages(BufferWatch(sql_address).list_if_changed, volume)
