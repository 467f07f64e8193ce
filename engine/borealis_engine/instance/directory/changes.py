"""Finds what changed in a data directory since the last page image, from modification times and per-page write marks.

A file with a new modification time is copied whole, unless the marks show which pages were written. So without the
preloaded library, which sets the marks, images are still correct but larger. For a file whose pages are fetched on
demand, only the marks count, because fetching and evicting pages also changes its modification time.
"""

import time
from collections.abc import Mapping
from typing import Final

from borealis_engine.instance.cache.fetching.missing_pages import ALL
from borealis_engine.instance.directory.file_listing import FileTimes
from borealis_engine.instance.directory.write_notes import WrittenPages
from borealis_engine.volume.proto.pages import EXTENT_PAGES, PAGE
from borealis_engine.volume.proto.tree import count_extents

type ChangedPages = Mapping[int, int]  # as bits, by the number of their extent
TICK_NS: Final = 20_000_000  # the longest tick of the clock that dates files
_COARSE: Final = 5  # CLOCK_REALTIME_COARSE (linux/time.h), which dates files


def find_changes(
    before: Mapping[str, FileTimes], now: Mapping[str, FileTimes], written: WrittenPages | None
) -> dict[str, ChangedPages]:
    """Return the changed pages of each file, by path, between the directory listings `before` and `now`.

    `written` records which pages the server wrote. If it is None, all pages of a modified file count as changed.
    """
    found = {path: _compare(before.get(path), times, written) for path, times in now.items()}
    return {path: changed for path, changed in found.items() if changed is not None}


def find_different(before: Mapping[str, FileTimes], now: Mapping[str, FileTimes]) -> set[str]:
    """Return the paths of the files that two listings show to have changed."""
    differing = {path for path, _ in before.items() ^ now.items()}
    return {path for path in differing if not (path in before and path in now and _looks_same(before[path], now[path]))}


def _looks_same(before: FileTimes, now: FileTimes) -> bool:
    has_times = before.has_time and now.has_time
    return before == now if has_times else (before.inode, before.size) == (now.inode, now.size)


def _compare(before: FileTimes | None, now: FileTimes, written: WrittenPages | None) -> ChangedPages | None:
    if before is None or before.inode != now.inode:
        return _find_from(0, now.size)
    if written is None or not written.knows(now.inode):
        has_evidence = (before.has_time and now.has_time) or (written is not None and not written.full)
        return None if has_evidence and _looks_same(before, now) else _find_from(0, now.size)
    marked = written.of(now.inode)
    if marked is None:
        return _find_from(0, now.size)
    added = _find_from(before.size // PAGE, now.size) if now.size > before.size else {}  # perhaps without a write
    return {extent: marked.get(extent, 0) | added.get(extent, 0) for extent in marked.keys() | added.keys()}


def _find_from(page: int, size: int) -> ChangedPages:
    """Return the bitmaps, by extent, of all pages from `page` to the end of a file of `size` bytes."""
    first = page // EXTENT_PAGES
    return dict.fromkeys(range(first, count_extents(size)), ALL) | {first: ALL & -1 << page % EXTENT_PAGES}


def settle(files: Mapping[str, FileTimes]) -> dict[str, FileTimes]:
    """Wait until the clock has passed the newest file's timestamp, and return the file times to compare with later.

    Without the wait, a write within the same clock tick would leave a timestamp unchanged, and go unnoticed. Files
    dated in the future are left out, so that they count as changed: after the clock was set back, a write could produce
    the same timestamp again.
    """
    newest = max((times.changed_ns for times in files.values()), default=0)
    while 0 <= newest - time.clock_gettime_ns(_COARSE) < TICK_NS:
        time.sleep(TICK_NS / 20e9)
    now = time.clock_gettime_ns(_COARSE)
    return {path: times for path, times in files.items() if times.changed_ns < now}
