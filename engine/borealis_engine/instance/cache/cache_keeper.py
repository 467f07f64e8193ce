"""Keeps space free on the disk of a data directory, and makes writes and fetches wait for it.

Invariant: a waiting write or fetch continues once there is space, or once none can be freed. Only then can it fail.

A pod may run a second database server on the same disk, as during a backtrack. Each data directory has its own
`CacheKeeper`, which then frees space for both servers.
"""

import asyncio
import errno
import logging
import math
import os
import time
from collections import defaultdict
from collections.abc import Callable
from typing import Final

from borealis_engine.instance.cache.eviction import Eviction
from borealis_engine.instance.cache.fetching.map_layout import GrowthRefusal
from borealis_engine.instance.cache.fetching.page_faults import PageFaults
from borealis_engine.instance.cache.file_tracking import FileTracking
from borealis_engine.instance.cache.space_limits import SpaceLimits, choose_least_cache
from borealis_engine.instance.cache.space_requests import SpaceReason, SpaceRequest
from borealis_engine.instance.cache.spilled_pages import BLOB_PAGES, SpilledPages
from borealis_engine.service.backoff import Backoff
from borealis_engine.service.grid import Nap, until_next
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.volume.client.errors import BlobUnavailable, SpillRefused
from borealis_engine.volume.core.space_limit import MIB
from borealis_engine.volume.proto.manifest import ManifestMalformed
from borealis_engine.volume.proto.pages import PAGE

log = logging.getLogger(__name__)
REST_S: Final = 5.0  # seconds between two checks of an idle disk, which other pods may fill
WATCH_S: Final = 1.0  # likewise while spilled pages or a deleted file may be freed
AGAIN_S: Final = 0.02  # first pause after a round that has freed nothing
REFUSED_S: Final = 30.0  # seconds for which writes wait while the storage nodes refuse pages: their claims may grow
FORGOTTEN_S: Final = 120.0  # the REFUSED_S period starts over after this long without a refusal
REFUSED_PAUSE_FACTOR: Final = 3  # uploads pause for this many times as long as the refused ones took
LONGEST_REFUSED_PAUSE_S: Final = 5.0
ROUND_PAGES: Final = 4 * BLOB_PAGES  # the most pages that one round frees
GRANT: Final = MIB  # bytes that the server may write without asking again, once nothing can be freed
AT_LIMIT: Final = "the spilled pages have reached their limit (spec.storage.spillLimit)"
UNSPILLABLE: Final = "files that cannot be spilled fill the disk (spec.instance.scratch.size)"
NO_SPACE: Final = (
    "the storage nodes have no space for the changed pages; raise spec.storage.maxSize, or enlarge the claims"
)
_running: Final = defaultdict[int, set["CacheKeeper"]](set)  # the keepers of this process, by device


class CacheKeeper:
    """Evicts and spills the pages of one data directory in the background, to keep disk space free."""

    def __init__(self, faults: PageFaults, spilled: SpilledPages, eviction: Eviction, tracking: FileTracking) -> None:
        self.waited_s = 0.0  # total time that the server's writes have waited for space
        self._faults = faults
        self._head = faults.map.head
        self._device = faults.map.data.stat().st_dev
        self._spilled = spilled
        self._eviction = eviction
        self._tracking = tracking
        self._sharers: set[CacheKeeper] = {self}  # while it runs, all running keepers of its disk
        self._nap = Nap()
        self._is_requested = False  # a round was requested since the last one began
        self._round_ended = asyncio.Event()  # replaced after each round
        self._rounds = 0.0  # completed rounds; infinite once the keeper has stopped
        self._demands: list[int] = []  # the bytes beyond the reserve for which each caller waits
        self._is_exhausted = False  # the last round has found that no more space can be freed
        self.last_refusal = ""  # why a write has failed, even if the server has freed space since; reset by an upload
        self.failed_rounds = 0  # of eviction
        self._spill_error = ""  # why the last upload has failed
        self._refused_since = math.inf  # by the monotonic clock
        self._spill_backoff = Backoff(0.1)
        self._spill_at = 0.0  # no upload before this time
        self._urgent_at = 0.0  # likewise for `_avert_crash`
        self._seen_credit = 0  # at the last survey; it changes with each write
        self._measure_disk()

    @property
    def refusal(self) -> str:
        """Return why statements cannot enlarge files now; empty if they can."""
        if self._head.refusal != GrowthRefusal.NOTHING:
            return AT_LIMIT
        is_stuck = self._is_exhausted or self._is_spilling_refused  # evicting what was just read lets no file grow
        if is_stuck and self._disk.free < self._limits.own_reserve:
            return self._spill_error or UNSPILLABLE
        return ""

    @property
    def spare(self) -> int:
        """Return the free disk space in bytes that cached pages may still use, as of the last measurement."""
        return max(0, self._disk.free - self._limits.reserve)

    async def run(self) -> None:
        """Free space until cancelled."""
        backoff = Backoff(AGAIN_S)
        self._sharers = _running[self._device]
        self._sharers.add(self)
        try:
            while True:
                self._is_requested = False
                evicted = self._eviction.evicted
                spilled = self._spilled.size
                async with self._faults.files.lock:
                    is_short = await self._run_round()
                self._end_round()
                if self._eviction.evicted > evicted or self._spilled.size < spilled:
                    backoff.reset()
                    await asyncio.sleep(0)
                elif is_short:
                    await self._pause(backoff)
                elif self._is_requested:
                    await asyncio.sleep(0)
                else:
                    is_watching = self._spilled.size or self._tracking.awaits_closing
                    await self._nap.sleep(until_next(WATCH_S if is_watching else REST_S))
        finally:
            self._sharers.remove(self)
            self._sharers = {self}
            self._is_exhausted = True
            self._rounds = math.inf
            self._end_round()

    async def await_space(self, size: int) -> int:
        """Wait until the agent can write `size` bytes to the disk. Return the bytes then available for fetched pages.

        Raise OSError if the disk stays full.
        """
        has_space = await self._wait(size, lambda: self._limits.fetches, lowest=self._limits.least)
        if not has_space and self._disk.free < self._limits.least + size:
            raise OSError(errno.ENOSPC, self.refusal or os.strerror(errno.ENOSPC), str(self._faults.map.data))
        return max(0, self._disk.free - self._limits.fetches)

    async def admit(self, request: SpaceRequest) -> bool:
        """Handle a server's request for disk space. Return whether its write may proceed."""
        if request.descriptor is not None:
            self._tracking.offer(request.inode, request.descriptor)
        if request.reason is SpaceReason.HAS_DELETED:
            self._tracking.note_deletion(request.inode)
        self._request_round()
        if request.reason in (SpaceReason.WRITES, SpaceReason.HAS_DELETED):
            return True
        began = time.monotonic()
        try:
            return await self._admit_write(request)
        finally:
            self.waited_s += time.monotonic() - began

    async def _admit_write(self, request: SpaceRequest) -> bool:
        """Wait for disk space for one of the server's writes, and return whether the write may proceed.

        As the disk fills up, writes that enlarge a file are the first to be refused. Log writes are never refused.
        """
        if request.reason is SpaceReason.WAITS_FOR_RESERVE:
            may_help = self._can_free_space or request.descriptor is not None  # that file may bring pages to spill
            if may_help or self._faults.guard.is_armed:
                await self._wait(request.size, lambda: self._limits.least, lowest=self._limits.least)
            return True
        lowest = self._limits.own_reserve if request.reason is SpaceReason.WAITS_TO_ENLARGE else self._limits.least // 2
        if await self._wait(request.size, lambda: self._limits.reserve, lowest=lowest, fails_only_statement=True):
            return True
        if self._disk.free < lowest + request.size:
            self.last_refusal = self._spill_error or UNSPILLABLE
            return False
        if self._disk.free > self._limits.own_reserve + 2 * GRANT:
            self._head.credit = GRANT
        return True

    async def _wait(
        self, size: int, level: Callable[[], int], *, lowest: int, fails_only_statement: bool = False
    ) -> bool:
        """Wait until the disk has `level()` + `size` bytes free. Return False if eviction cannot free that much.

        If fewer than `lowest` + `size` bytes are free, a False result makes the caller's write fail. In that case,
        False is returned only after one more full eviction pass has been tried, and only if `CrashGuard` agrees.
        """
        self._measure_disk()
        if self._disk.free < self._limits.ample + size:
            self._request_round()
        self._demands.append(size)
        fresh = self._rounds + 2  # the first round that begins after this call
        try:
            while self._disk.free < level() + size:
                is_harmless = self._disk.free >= lowest + size
                if not self._can_free_space and is_harmless:
                    return False
                is_futile = not self._can_free_space and self._rounds >= fresh
                if is_futile and not await self._must_wait(fails_only_statement=fails_only_statement):
                    return False
                for keeper in self._sharers:
                    keeper._request_round()
                await self._round_ended.wait()
            return True
        finally:
            self._demands.remove(size)

    async def _must_wait(self, *, fails_only_statement: bool) -> bool:
        if self._refused_since == math.inf:  # a larger volume would not help
            return False
        must_wait = await self._faults.guard.must_wait(NO_SPACE, fails_only_statement=fails_only_statement)
        return must_wait and self._rounds < math.inf

    @property
    def _is_spilling_refused(self) -> bool:
        """Whether the storage nodes have refused pages for longer than writes wait for them."""
        return time.monotonic() - self._refused_since > REFUSED_S

    @property
    def _can_free_space(self) -> bool:
        return not all(keeper._is_exhausted for keeper in self._sharers)

    @property
    def _largest_demand(self) -> int:
        return max((size for keeper in self._sharers for size in keeper._demands), default=0)

    def _request_round(self) -> None:
        self._is_requested = True
        self._nap.wake()

    def _end_round(self) -> None:
        self._rounds += 1
        self._round_ended.set()
        self._round_ended = asyncio.Event()

    async def _pause(self, backoff: Backoff) -> None:
        """Sleep after an eviction pass that freed no space.

        A new request for space ends the sleep early, because it may name a file whose pages can be evicted.
        """
        await asyncio.sleep(AGAIN_S)
        if not self._is_requested:
            await self._nap.sleep(backoff.next_pause())

    def _measure_disk(self) -> None:
        """Measure the free disk space, and pass the resulting write limits to the server's LD_PRELOAD library."""
        self._disk = DiskSpace.of(self._faults.map.data)
        self._limits = SpaceLimits.of(self._disk)
        self._head.ample = self._limits.ample
        self._head.reserve = self._limits.reserve
        self._head.least = self._limits.least
        self._faults.budget.size = self._limits.least  # which all writes of the server leave free

    async def _run_round(self) -> bool:
        """Run one round of eviction, spilling and compaction. Return whether space was short."""
        began = time.monotonic()
        self._measure_disk()
        lack = self._limits.ample + self._largest_demand - self._disk.free
        try:
            await self._tracking.update()
            if not self._head.users:  # a server without the library would read holes as zeros
                self._is_exhausted = True
            elif lack > 0:
                await self._free_space(lack)
            else:
                self._is_exhausted = False
                await self._clean_up()
            if self._spilled.has_garbage and time.monotonic() >= self._spill_at:
                await self._spilled.compact()
        except (SpillRefused, BlobUnavailable, ManifestMalformed) as error:
            self._note_failed_upload(error, took_s=time.monotonic() - began)
        except OSError as error:
            self.failed_rounds += 1
            if error.errno != errno.EBUSY:  # a process of the server is slow
                self._note_exhausted(f"pages cannot be evicted: {error}")
        self._measure_disk()
        self._apply_limit()
        self._faults.note_full(
            is_full=self._faults.evicts and self._disk.free < 2 * self._limits.ample - self._limits.reserve
        )
        return lack > 0

    async def _clean_up(self) -> None:
        """Release the remote copies of pages that the server has since overwritten, and update the cache's size."""
        if time.monotonic() - self._spill_at > FORGOTTEN_S:
            self._refused_since = math.inf
        if self._spilled.size:
            await self._eviction.collect()
        activity = self._head.credit + self._head.missing
        if activity != self._seen_credit and self._tracking.is_survey_due(least_s=REST_S, share=0.01):
            self._seen_credit = activity
            await self._tracking.survey(tracks=False)

    async def _free_space(self, lack: int) -> None:
        eviction = self._eviction
        await eviction.collect()
        least = choose_least_cache(self._disk) // PAGE
        has_just_run_out = eviction.resident <= least and not self._is_exhausted
        if has_just_run_out or self._tracking.is_survey_due(least_s=WATCH_S, share=0.1):
            await self._tracking.survey(tracks=True)
            await eviction.collect()
        keeps = least if self._disk.free >= self._limits.own_reserve + self._largest_demand else 0
        if eviction.resident <= keeps:
            self._is_exhausted = True
            return
        if not self._faults.evicts:
            log.info("the database does not fit on the local disk, so the least recently used pages will be evicted")
            self._head.evicts = True
        if await self._avert_crash():
            self._is_exhausted = False
            return
        count = min(max(lack // PAGE, BLOB_PAGES), ROUND_PAGES, eviction.resident - keeps)
        may_spill = time.monotonic() >= self._spill_at
        chosen = await eviction.choose(count, may_spill=may_spill)
        evicted = eviction.evicted
        written = self._spilled.written
        try:
            await eviction.free(chosen)
        finally:
            if self._spilled.written > written:
                self._note_upload()
            self._is_exhausted = eviction.evicted == evicted and self._is_spilling_refused

    async def _avert_crash(self) -> bool:
        """Spill a few pages into the space that the storage nodes keep for the log. Return whether that has helped.

        The disk stays too full for files to grow. So a large statement still fails, but its rollback can complete.
        """
        is_critical = self._disk.free < self._limits.critical + self._largest_demand
        may_spill = self._refused_since < math.inf and time.monotonic() >= self._urgent_at
        if not (is_critical and may_spill and self._faults.guard.is_armed):
            return False
        evicted = self._eviction.evicted
        self._spilled.is_urgent = True
        try:
            await self._eviction.free(await self._eviction.choose(BLOB_PAGES, may_spill=True))
        except SpillRefused:  # the ordinary uploads report it
            self._urgent_at = time.monotonic() + WATCH_S
        finally:
            self._spilled.is_urgent = False
        return self._eviction.evicted > evicted

    def _note_upload(self) -> None:
        if self._spill_error:
            log.info("resumed spilling changed pages to the storage nodes")
        self._spill_error = ""
        self.last_refusal = ""
        self._refused_since = math.inf
        self._spill_backoff.reset()

    def _note_failed_upload(self, error: Exception, *, took_s: float) -> None:
        """Delay the next upload. A refusal comes only after the pages were packed, and no page is evicted meanwhile."""
        if not self._spill_error:
            log.warning("could not spill changed pages to the storage nodes, will retry: %s", error)
        self._spill_error = f"changed pages cannot be spilled: {error}"
        pause_s = self._spill_backoff.next_pause()
        if isinstance(error, SpillRefused):
            self._refused_since = min(self._refused_since, time.monotonic())
            pause_s = max(pause_s, min(REFUSED_PAUSE_FACTOR * took_s, LONGEST_REFUSED_PAUSE_S))
        self._spill_at = time.monotonic() + pause_s

    def _note_exhausted(self, reason: str) -> None:
        if reason != self._spill_error:
            log.error("%s", reason)
        self._spill_error = reason
        self._spill_at = time.monotonic() + self._spill_backoff.next_pause()
        self._is_exhausted = True

    def _apply_limit(self) -> None:
        """Make the preloaded library refuse file growth while the spill limit is exceeded. Replay is exempt."""
        refusal = GrowthRefusal.NOTHING
        if self._spilled.size and self._spilled.size >= self._spilled.store.limit:
            refusal = GrowthRefusal.ALL if self._spilled.is_writer() else GrowthRefusal.TEMPORARY
        if refusal != GrowthRefusal.NOTHING and self._head.refusal == GrowthRefusal.NOTHING:
            log.warning("%s, so statements that keep enlarging files will fail", AT_LIMIT)
        self._head.refusal = refusal
