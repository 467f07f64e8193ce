"""The list of hot pages: those that the writer has in its buffers. The next instance fetches them first.

The list is text, the hottest extent first, with ";" between two extents. Each entry has the file's path, the extent's
number in that file, and 128 binary digits: one for each group of eight pages, the last group first. The SQL engine
makes the list.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Final

from borealis_engine.volume.client.hot_pages import recall_hot_pages, remember_hot_pages
from borealis_engine.volume.client.members import Members

FIRST_S: Final = 10.0  # seconds until a volume without a list gets its first one; doubled after each
EVERY_S: Final = 300.0  # seconds between two lists, at most
MOST_EXTENTS: Final = 4000  # per list; each takes up to 170 bytes
GROUPS = 128  # per extent
GROUP_PAGES = 8
_EXTENT: Final = re.compile(r"([^\s.]\S*) (\d{1,9}) ([01]{128})")


def parse_hot_pages(text: str) -> Iterator[tuple[str, int, int]]:
    """Yield the file, the number of the extent, and its hot pages as bits. Malformed entries are left out."""
    for entry in filter(None, map(_EXTENT.fullmatch, text.split(";"))):
        file, extent, groups = entry.groups()
        yield file, int(extent), int("".join(GROUP_PAGES * group for group in groups), 2)


def plan_hot_steps(hot: Iterable[tuple[str, int, int]], size: int) -> Iterator[dict[tuple[str, int], int]]:
    """Group the pages to prewarm into batches of about `size` pages, as bitmaps keyed by (path, extent number)."""
    step = dict[tuple[str, int], int]()
    count = 0
    for path, extent, pages in hot:
        for part in filter(None, (pages & ((1 << size) - 1) << first for first in range(0, pages.bit_length(), size))):
            step[path, extent] = step.get((path, extent), 0) | part
            count += part.bit_count()
            if count >= size:
                yield step
                step = {}
                count = 0
    yield step


async def renew_hot_pages(list_pages: Callable[[], Awaitable[str | None]], volume: Members) -> None:
    """Store the writer's hot page list on the volume periodically. If `list_pages` returns None, keep the old one."""
    pause = FIRST_S
    await asyncio.sleep(pause)
    if await recall_hot_pages(volume):  # the previous writer's list is better than a new instance's cold buffers
        pause = EVERY_S
        await asyncio.sleep(pause)
    while True:
        if (pages := await list_pages()) is not None:
            await remember_hot_pages(volume, pages)
        await asyncio.sleep(pause)
        pause = min(2 * pause, EVERY_S)
