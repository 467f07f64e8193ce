"""Lists the pages in a writer's buffer pool, from InnoDB's dump file, so that new instances fetch them first."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from borealis_engine.engines.mysql.image_files import FILES
from borealis_engine.engines.mysql.settings import HOT_PAGES
from borealis_engine.engines.mysql.sql.session import Row, Sessions
from borealis_engine.instance.cache.fetching.hot_pages import GROUP_PAGES, GROUPS, MOST_EXTENTS
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.service.paths import exists
from borealis_engine.volume.proto.pages import PAGE

log = logging.getLogger(__name__)
DUMP_S: Final = 30.0
POLL_S: Final = 0.2
_FILES: Final = """
    select space, path, page_size from information_schema.innodb_datafiles
    join information_schema.innodb_tablespaces using (space)
"""


async def list_hot_pages(sessions: Sessions, data: Path) -> str | None:
    """Return the serialized list of pages in the buffer pool, or None if InnoDB fails to dump it."""
    dump = data / HOT_PAGES
    try:
        dump.unlink(missing_ok=True)
        await sessions.rows("set global innodb_buffer_pool_dump_pct = 100, innodb_buffer_pool_dump_now = on")
        async with asyncio.timeout(DUMP_S):
            while not exists(dump):  # noqa: ASYNC110 (InnoDB renames the file when it is complete)
                await asyncio.sleep(POLL_S)
        return await asyncio.to_thread(_render, dump, await sessions.rows(_FILES))
    except (ServerDied, StatementFailed, OSError) as error:
        log.warning("could not list the buffer pool's pages for prewarming: %s", str(error) or "the dump timed out")
        return None


def _render(dump: Path, tablespaces: Sequence[Row]) -> str:
    files = {int(space): (path.removeprefix("./"), size) for space, path, size in tablespaces}
    lazy = {space: file for space, file in files.items() if FILES.may_lack_pages(file[0])}
    groups = defaultdict[tuple[str, int], int](int)
    with dump.open() as lines:
        for space, page in (map(int, line.split(",")) for line in lines):
            if space in lazy:
                path, size = lazy[space]
                extent, group = divmod(page * size // (GROUP_PAGES * PAGE), GROUPS)
                groups[path, extent] |= 1 << group
    hottest = sorted(groups, key=lambda each: -groups[each].bit_count())[:MOST_EXTENTS]
    return ";".join(f"{path} {extent} {groups[path, extent]:0{GROUPS}b}" for path, extent in hottest)
