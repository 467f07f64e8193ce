"""The hot pages of a database: those that the writer has in its buffers. The next instance fetches them first.

The list is made by the function behind contrib's pg_buffercache. It names groups of eight pages, as images store them.
"""

import asyncio
import logging
import re
from collections.abc import Iterator
from typing import Final

import psycopg

from borealis_engine.client.connections import Volume
from borealis_engine.client.hot_pages import recall_hot_pages, remember_hot_pages
from borealis_engine.postgres.errors import ServerDied
from borealis_engine.postgres.sql import Session, SqlAddress, rows, session

log = logging.getLogger(__name__)
FIRST_S: Final = 10.0  # seconds until a volume without a list gets its first one; doubled after each
EVERY_S: Final = 300.0  # seconds between two lists, at most
EXTENTS: Final = 4000  # that a list names, at most; up to 170 bytes for each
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
_EXTENT: Final = re.compile(r"(base/\d+/\d+(?:_fsm|_vm)?(?:\.\d+)?) (\d{1,3}) ([01]{128})")


async def list_hot_pages(connection: Session) -> str:
    """Return the list. Only a writer can make it: the function exists during a transaction that is rolled back."""
    async with connection.transaction(force_rollback=True):
        await connection.execute(_FUNCTION)
        [(found,)] = await rows(connection, _LIST, (EXTENTS,))
    return str(found or "")


def parse_hot_pages(text: str) -> Iterator[tuple[str, int, int]]:
    """Yield the file, the number of the extent, and its hot pages as bits, the hottest extent first.

    What is malformed is left out.
    """
    for file, extent, groups in _EXTENT.findall(text):
        yield file, int(extent), int("".join(8 * group for group in groups), 2)


async def keep_hot_pages(sql_address: SqlAddress, volume: Volume) -> None:
    """Have the volume keep the writer's list, and renew it until cancelled."""
    pause = FIRST_S
    await asyncio.sleep(pause)
    if await recall_hot_pages(volume):  # it says more than the buffers of an instance that has just begun
        pause = EVERY_S
        await asyncio.sleep(pause)
    while True:
        try:
            async with session(sql_address) as connection:
                await remember_hot_pages(volume, await list_hot_pages(connection))
        except (ServerDied, psycopg.Error) as error:
            log.info("the hot pages are not known: %s", error)
        await asyncio.sleep(pause)
        pause = min(2 * pause, EVERY_S)
