"""Repairs pages that are damaged on an instance's disk, for any SQL engine.

If the storage nodes have a copy of the page, the local page is evicted, so that it is fetched again. Otherwise the
instance discards its data directory, and restarts with a new one.

Invariant: a reported page is acted on only if its checksum really is wrong. If the new directory has the same damage,
the instance does not restart again, and reports a fault in its status.

See docs/design/cache.md#damaged-pages.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from crc32c import crc32c

from borealis_engine.contract.formats import JsonValue
from borealis_engine.instance.agent.monitoring.counters import Counters
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.settings.kept_settings import keep_value, read_kept_value
from borealis_engine.instance.cache.fetching.lazy_files import COMPLETE, LazyFiles
from borealis_engine.instance.cache.fetching.page_runs import split_range
from borealis_engine.instance.sql_engine.damage import MOST, DamagedPage, Harm
from borealis_engine.service.grid import sleep_on_grid
from borealis_engine.service.rest import sleep_or_rest, stir
from borealis_engine.volume.client.errors import VolumeError
from borealis_engine.volume.proto.manifest import ManifestMalformed
from borealis_engine.volume.proto.pages import PAGE

log = logging.getLogger(__name__)
REPAIR: Final = "the repair of damaged pages"  # a key of an instance's `faults`
KEPT: Final = "damage.json"
LOOK_S: Final = 1.0
REREAD_S: Final = 0.05  # a read beside the server's write may return parts of two versions
PAUSE_S: Final = 60.0  # between the first two replacements; it doubles with each further one
LONGEST_PAUSE_S: Final = 86400.0
OF_VOLUME: Final = "the volume has the same damage: rebuild the index, or restore the table from a backup"
UNLOGGED: Final = "its relation is unlogged, so there is no copy: truncate or drop the table"
RECURRING: Final = "this disk has had damage before, so the next restart is delayed: check the node's disk and memory"


@dataclass(frozen=True, slots=True, kw_only=True)
class DamagedContent:
    """Identifies a damaged page's content by its CRC, and records whether that content came from the page image."""

    checksum: int  # the CRC-32C of its bytes
    is_in_image: bool = False  # those bytes come from the page image


type Findings = Mapping[DamagedPage, DamagedContent]


@dataclass(frozen=True, slots=True, kw_only=True)
class Replacements(JsonValue):
    """The record of data directories that an instance has discarded as damaged. It survives container restarts."""

    count: int = 0
    at: float = 0.0  # of the last one, in seconds since 1970
    pages: tuple[str, ...] = ()  # the damage of the last one; see `identify`

    def add(self, pages: Collection[str], now: float) -> Replacements:
        """Return a copy that counts one more data directory as discarded, because of the damaged `pages`.

        The count starts over if the previous directory was discarded long ago.
        """
        earlier = self.count if now - self.at < 2 * LONGEST_PAUSE_S else 0
        return Replacements(count=earlier + 1, at=now, pages=tuple(pages))


def identify(page: DamagedPage, finding: DamagedContent) -> str:
    """Return a key of a damaged page's path, offset and CRC, to recognize the same damage in a new data directory."""
    return f"{page.path}@{page.offset}:{finding.checksum:08x}"


def find_blocker(findings: Findings, before: Replacements, now: float) -> str:
    """Return why a data directory with damaged pages should not be replaced now, or an empty string. No I/O.

    `findings` are the damaged pages. `before` records the directories that this instance has already discarded.
    """
    logged = {identify(page, finding): finding for page, finding in findings.items() if page.harm is Harm.LOGGED}
    if not logged:
        return UNLOGGED
    if logged.keys() & before.pages or all(finding.is_in_image for finding in logged.values()):
        return OF_VOLUME
    pause = min(PAUSE_S * 2.0 ** min(before.count - 1, 16), LONGEST_PAUSE_S)
    return RECURRING if before.count and now - before.at < pause else ""


class DamageRepair:
    """Repairs damaged pages in an instance's data directory, by fetching them again or by replacing the directory."""

    def __init__(self, run: Path, counters: Counters, on_change: Callable[[], None]) -> None:
        self.fault = ""  # why damage could not be repaired; empty if there is none
        self.end_writer: Callable[[str], None] = lambda reason: None  # ends a leadership, if there is one
        self._counted = set[DamagedPage]()  # of the present directory, while their damage lasts
        self._file = run / KEPT
        self._counters = counters
        self._on_change = on_change
        self._replacements = read_kept_value(self._file, Replacements) or Replacements()

    async def watch(self, replica: Replica) -> None:
        """Verify and repair the pages that the replica's server reports as corrupt, until cancelled."""
        lasting: Findings = {}
        try:
            while True:
                await sleep_or_rest(LOOK_S)
                suspects = [*lasting, *replica.server.damage.take().difference(lasting)][:MOST]
                if suspects:
                    stir()
                    lasting = await self._repair(replica, suspects)
                    await self._escalate(replica, lasting)
        finally:
            self.fault = ""

    async def note_end(self, replica: Replica) -> None:
        """Log and count the damaged pages that a stopped server reported last, before its directory is deleted."""
        if suspects := replica.server.damage.take():
            for page in await asyncio.to_thread(_confirm_damage, replica, COMPLETE, suspects):
                self._count(page)
        self._counted.clear()

    def _count(self, page: DamagedPage) -> None:
        if page not in self._counted:
            self._counted.add(page)
            self._counters.damaged_pages += 1
            log.error("%s", _describe(page))

    async def _repair(self, replica: Replica, suspects: Collection[DamagedPage]) -> Findings:
        """Evict the damaged pages so that they are fetched again, and return those that are still damaged."""
        assert replica.directory is not None
        confirm = partial(_confirm_damage, replica, replica.directory.lazy_files())
        damaged = await asyncio.to_thread(confirm, suspects)
        for page in damaged.keys() - self._counted:
            self._count(page)
            if replica.cache is not None:
                await replica.cache.discard(page.path, page.offset // PAGE, page.size // PAGE)
        lasting = await asyncio.to_thread(confirm, damaged) if damaged else {}
        for page in damaged.keys() - lasting.keys():
            log.info("%s on the local disk; repaired it by fetching the page from the storage nodes", _describe(page))
        self._counted.intersection_update(lasting)
        return {page: finding for page, finding in lasting.items() if page.harm is not Harm.NONE}

    async def _escalate(self, replica: Replica, lasting: Findings) -> None:
        """Handle damaged pages that fetching them again did not repair.

        If a new data directory may help, restart the instance; this call then does not return. Otherwise report the
        damage in the status.
        """
        if not lasting:
            self._report("")
            return
        first = next((page for page in lasting if page.harm is Harm.LOGGED), next(iter(lasting)))
        if blocker := find_blocker(lasting, self._replacements, time.time()):
            self._report(f"has stopped: {_describe(first)}, and {blocker}")
            return
        if not await replica.only_copy.may_discard(_describe(first)):
            return
        self._replacements = self._replacements.add([identify(*each) for each in lasting.items()], time.time())
        keep_value(self._file, self._replacements)
        reason = f"{_describe(first)}, so the instance restarts from a page image"
        log.warning("%s", reason)
        while True:  # a promotion may be under way
            replica.records.gone = reason
            self.end_writer(reason)
            await sleep_on_grid(LOOK_S)

    def _report(self, fault: str) -> None:
        if fault != self.fault:
            self.fault = fault
            self._on_change()


def _describe(page: DamagedPage) -> str:
    return f"page {page.offset // page.size} of file {page.path} is damaged"


def _confirm_damage(replica: Replica, files: LazyFiles, suspects: Collection[DamagedPage]) -> Findings:
    """Return the pages that have a wrong checksum in two reads. This blocks."""
    first = {page: _read_page(replica.data, files, page) for page in suspects}
    rules = replica.engine.files
    damaged = [page for page, data in first.items() if rules.find_damaged(page.path, page.offset, data) is not None]
    time.sleep(REREAD_S)
    return {
        page: DamagedContent(checksum=crc32c(first[page]), is_in_image=_is_in_image(replica.data, files, page))
        for page in damaged
        if _read_page(replica.data, files, page) == first[page]
    }


def _locate(page: DamagedPage) -> tuple[int, int]:
    """Return the number of the extent that contains a damaged page, and a bitmap of the page's 8 KiB blocks in it.

    An InnoDB page spans more than one block.
    """
    (place,) = split_range(page.offset // PAGE, page.size // PAGE).items()
    return place


def _read_page(data: Path, files: LazyFiles, page: DamagedPage) -> bytes:
    """Return a page as the server would read it; empty if the file is gone or the page cannot be fetched now."""
    try:
        return b"".join(part for _, part in files.read(data / page.path, *_locate(page)))
    except OSError, VolumeError, ManifestMalformed:
        return b""


def _is_in_image(data: Path, files: LazyFiles, page: DamagedPage) -> bool:
    extent, parts = _locate(page)
    try:
        return files.find_unchanged((data / page.path).stat().st_ino, extent) & parts == parts
    except FileNotFoundError:
        return False
