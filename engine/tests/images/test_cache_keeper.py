"""On a small disk, writes of pages wait for the spill, and the log keeps its reserve."""

import asyncio
import errno
import math
import time
from collections import defaultdict
from itertools import pairwise

import pytest
from borealis_engine.instance.cache import cache_keeper
from borealis_engine.instance.cache.fetching.missing_pages import MissingPages
from borealis_engine.instance.cache.space_limits import SpaceLimits
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.errors import BlobUnavailable, SpillRefused
from borealis_engine.volume.core.space_limit import MIB
from borealis_engine.volume.transport.tasks import stop_tasks

from ..small_disk import mount_small_disk
from .caches import FIRST, lay_out, needs_library

pytestmark = [needs_library, pytest.mark.long]
DISK = 96  # MiB
FILL = """
def block(number): return number.to_bytes(8) * (1 << 17)
def fill(file, megabytes):
    for number in range(megabytes): assert os.write(file, block(number)) == 1 << 20
def check(file, megabytes):
    for number in range(megabytes): assert os.pread(file, 1 << 20, number << 20) == block(number)
def attempt(file, megabytes):
    try: fill(file, megabytes)
    except OSError as error: return errno.errorcode[error.errno]
    return "done"
"""


@pytest.fixture
async def cached(tmp_path):
    with mount_small_disk(tmp_path / "disk", DISK * MIB) as disk:
        cached = await lay_out(tmp_path, on=disk)
        (cached.path / "journal").mkdir()
        cached.is_writer = True
        async with cached.serve(is_writer=lambda: cached.is_writer), asyncio.timeout(180):
            yield cached


def find_free(cached):
    return DiskSpace.of(cached.path).free


def find_limits(cached):
    return SpaceLimits.of(DiskSpace.of(cached.path))


async def test_data_that_fits_is_neither_spilled_nor_tracked(cached):
    await cached.faults.fill()
    assert await cached.faults.leave_image()
    await cached.run(FILL + "fill(opened('tables/new'), 10)")
    assert (cached.cache.usage.evicted_pages, cached.store.blobs, cached.faults.files.by_inode) == (0, {}, {})


@pytest.mark.parametrize(
    "file",
    ["opened('tables/new')", "opened('sort.tmp')", "os.open('.', os.O_TMPFILE | os.O_RDWR)"],
    ids=["table", "temporary", "nameless"],
)
async def test_a_file_of_three_times_the_disk_is_written_and_read(cached, file):
    await cached.run(FILL + f"file = {file}; fill(file, {3 * DISK}); check(file, {3 * DISK})")
    assert cached.cache.usage.spilled_pages * 8192 > 2 * DISK * MIB
    await cached.assert_complete()
    await cached.run("for name in ('tables/new', 'sort.tmp'): os.close(opened(name)); os.unlink(name)")
    await eventually(lambda: not cached.store.blobs, seconds=60)


async def test_an_eviction_that_a_slow_call_prevents_is_counted_and_repeated(cached, monkeypatch):
    def fail_once(pages, extents):
        patch.undo()
        raise OSError(errno.EBUSY, "a call is slow")

    with monkeypatch.context() as patch:
        patch.setattr(MissingPages, "evict", fail_once)
        await cached.run(FILL + f"file = opened('tables/new'); fill(file, {DISK}); check(file, {DISK})")
    assert cached.cache.usage.failed_evictions


async def test_many_small_files_are_spilled(cached):
    script = f"""
for number in range({DISK} * 32):
    file = opened(f'tables/{{number}}.rows'); os.write(file, number.to_bytes(8) * 8192); os.close(file)
for number in range(0, {DISK} * 32, 7): assert read(f'tables/{{number}}.rows', 7) == number.to_bytes(8) * 1024
"""
    await cached.run(script)


async def test_a_file_is_extended_by_more_than_the_disk_at_once(cached):
    script = f"file = opened('tables/new'); os.posix_fallocate(file, 0, {2 * DISK} << 20); fill(file, {2 * DISK})"
    await cached.run(FILL + f"{script}; check(file, {2 * DISK})")


async def test_pages_make_way_for_a_log_that_is_larger_than_the_reserve(cached):
    await cached.run(FILL + f"fill(opened('tables/new'), {DISK}); fill(opened('journal/1'), {DISK * 3 // 4})")
    await cached.run(FILL + f"os.unlink('journal/1'); check(opened('tables/new'), {DISK})")


async def test_while_the_storage_nodes_are_unreachable_pages_wait_and_the_log_goes_on(cached):
    cached.store.failure = BlobUnavailable("away")
    loading = asyncio.create_task(cached.run(FILL + f"print(attempt(opened('tables/new'), {2 * DISK}))"))
    await eventually(lambda: find_free(cached) < find_limits(cached).reserve + MIB, seconds=60)
    await cached.run(FILL + f"fill(opened('journal/1'), 8); read({FIRST!r}, 0)")
    assert not loading.done()
    cached.store.failure = None
    assert await loading == "done"
    assert cached.cache.usage.waited_s > 0


async def test_without_space_on_the_storage_nodes_only_the_growth_of_files_fails(cached, monkeypatch):
    monkeypatch.setattr(cache_keeper, "REFUSED_S", 0.5)
    cached.store.failure = SpillRefused("the storage nodes are full")
    assert await cached.run(FILL + f"print(attempt(opened('sort.tmp'), {2 * DISK}))") == "ENOSPC"
    await cached.run(FILL + f"fill(opened('journal/1'), 8); write({FIRST!r}, 0, 7); read({FIRST!r}, 500)")
    assert "the storage nodes are full" in cached.cache.usage.refusal
    await cached.run("os.unlink('sort.tmp')")
    await eventually(lambda: not cached.cache.usage.refusal, seconds=60)
    assert await cached.run(FILL + "print(attempt(opened('sort.tmp'), 8))") == "done"


async def test_slow_uploads_that_are_refused_leave_most_of_the_time_to_clean_pages(cached, monkeypatch):
    attempts = defaultdict(list)  # when each upload began and ended, by round

    async def refuse_slowly(blob, **options):
        times = attempts[cached.cache._keeper._rounds]
        times.append(time.monotonic())
        await asyncio.sleep(0.5)
        times.append(time.monotonic())
        raise SpillRefused("the storage nodes are full")

    monkeypatch.setattr(cache_keeper, "REFUSED_S", 0.5)
    monkeypatch.setattr(cached.store, "put", refuse_slowly)
    assert await cached.run(FILL + f"print(attempt(opened('sort.tmp'), {2 * DISK}))") == "ENOSPC"
    await eventually(lambda: len(attempts) >= 3, seconds=60)
    assert min(later[0] - earlier[-1] for earlier, later in pairwise(attempts.values())) >= 1.5


async def test_a_refusal_is_reported_without_interruption_while_reads_evict_clean_pages(cached, monkeypatch):
    monkeypatch.setattr(cache_keeper, "REFUSED_S", 0.5)
    cached.store.failure = SpillRefused("the storage nodes are full")
    assert await cached.run(FILL + f"print(attempt(opened('sort.tmp'), {2 * DISK}))") == "ENOSPC"
    await cached.run(FILL + "fill(opened('journal/1'), 4)")
    await eventually(lambda: cached.cache.usage.refusal, seconds=60)  # once the keeper has measured the disk again
    evicted = cached.cache.usage.evicted_pages
    reading = asyncio.create_task(cached.run(f"read({FIRST!r}, 500)"))
    refusals = {cached.cache.usage.refusal}
    while cached.cache.usage.evicted_pages == evicted or not reading.done():
        await asyncio.sleep(0)
        refusals.add(cached.cache.usage.refusal)
    await reading
    assert refusals == {"changed pages cannot be spilled: the storage nodes are full"}


async def test_the_cause_of_a_failed_write_is_kept_until_pages_are_spilled_again(cached, monkeypatch):
    """A server that aborts may delete files before the agent asks for the cause."""
    monkeypatch.setattr(cache_keeper, "REFUSED_S", 0.5)
    cached.store.failure = SpillRefused("the storage nodes are full")
    assert await cached.run(FILL + f"print(attempt(opened('sort.tmp'), {2 * DISK}))") == "ENOSPC"
    await cached.run("os.unlink('sort.tmp')")
    await eventually(lambda: not cached.cache.usage.refusal, seconds=60)
    assert "the storage nodes are full" in cached.cache.usage.last_refusal
    cached.store.failure = None
    monkeypatch.setattr(cache_keeper, "REFUSED_S", math.inf)
    await cached.run(FILL + f"fill(opened('tables/new'), {DISK})")
    assert not cached.cache.usage.last_refusal


@pytest.mark.parametrize(
    ("is_writer", "name", "result"),
    [
        (True, "sort.tmp", "ENOSPC"),
        (True, "tables/new", "ENOSPC"),
        (False, "sort.tmp", "ENOSPC"),
        (False, "tables/new", "done"),
        (True, "commits.status", "done"),
    ],
    ids=["sort", "insert", "sort on a reader", "replay", "status of transactions"],
)
async def test_at_the_limit_only_the_process_fails_that_goes_on_enlarging_files(cached, is_writer, name, result):
    cached.is_writer = is_writer
    cached.store.limit = 1
    assert await cached.run(FILL + f"print(attempt(opened({name!r}), {3 * DISK}))") == result
    assert "spec.storage.spillLimit" in cached.cache.usage.refusal
    await cached.run(FILL + f"fill(opened('tables/small'), 2); fill(opened('journal/1'), 20); write({FIRST!r}, 0, 7)")
    cached.store.limit = 1 << 40
    await eventually(lambda: not cached.cache.usage.refusal, seconds=60)


async def test_at_the_limit_one_large_extension_does_not_fail_the_next_small_write(cached):
    """InnoDB extends its undo tablespace by 16 MiB or more, in the session that happens to need the next page."""
    cached.store.limit = 1
    assert await cached.run(FILL + f"print(attempt(opened('tables/new'), {3 * DISK}))") == "ENOSPC"
    extend = "os.posix_fallocate(undo := opened('tables/undo'), os.fstat(undo).st_size, 16 << 20)\n"
    insert = "print(attempt(opened('tables/small', os.O_APPEND), 1))"
    assert await cached.run(FILL + extend + insert) == "done"
    assert await cached.run(FILL + 2 * extend + insert) == "ENOSPC"


async def test_pages_go_when_another_pod_fills_the_disk(cached, monkeypatch):
    monkeypatch.setattr(cache_keeper, "REST_S", 0.1)
    await cached.run(FILL + "fill(opened('tables/new'), 40)")
    await asyncio.to_thread((cached.path.parent / "other").write_bytes, bytes(30 * MIB))
    await eventually(lambda: find_free(cached) >= find_limits(cached).ample, seconds=60)


async def test_no_page_goes_while_no_process_has_loaded_the_library(cached):
    await asyncio.to_thread((cached.path / "tables/new").write_bytes, b"x" * (DISK - 8) * MIB)
    with pytest.raises(OSError, match="fill the disk"):
        await cached.cache.make_space(MIB)
    assert cached.cache.usage.evicted_pages == 0


async def test_the_pages_of_an_idle_server_make_way_for_a_second_one_on_its_disk(cached, tmp_path, monkeypatch):
    """A backtrack and the verification of a backup run such a server."""
    monkeypatch.setattr(cache_keeper, "REST_S", 3600.0)
    monkeypatch.setattr(cache_keeper, "WATCH_S", 3600.0)
    await cached.run(FILL + f"fill(opened('tables/new'), {DISK})")
    for folder in (tmp_path / "second", cached.path.with_name("second")):
        folder.mkdir()
    second = await lay_out(tmp_path / "second", on=cached.path.with_name("second"))
    (second.path / "journal").mkdir()
    async with second.serve():
        script = "fill(opened('journal/log'), 30); print(attempt(opened('tables/new'), 20))"
        assert await second.run(FILL + script) == "done"
    await cached.run(FILL + f"check(opened('tables/new'), {DISK})")


async def test_concurrent_scans_leave_the_reserve_to_the_log(cached):
    scans = 12
    await cached.run(FILL + f"for number in range({scans}): fill(opened(f'tables/{{number}}.rows'), 32)")
    scan = """
file = opened('tables/{}.rows')
for page in range(32 << 7): assert os.pread(file, PAGE, page * PAGE) == (page >> 7).to_bytes(8) * 1024
"""
    scanning = asyncio.gather(*(cached.run(scan.format(number)) for number in range(scans)))
    least_free = find_free(cached)
    while not scanning.done():
        least_free = min(least_free, find_free(cached))
        await asyncio.sleep(0.002)
    await scanning
    assert least_free >= find_limits(cached).least // 2


async def test_a_fetch_that_waits_for_space_does_not_keep_its_extent_on_the_disk(cached, monkeypatch):
    """Otherwise the scans of many sessions would wait for each other for ever."""
    await cached.run(f"read({FIRST!r}, 500)")
    is_waiting = asyncio.Event()

    async def await_space(size):
        is_waiting.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(cached.faults, "await_space", await_space)
    fetching = asyncio.create_task(cached.faults._try(cached.file(), 0, 1024))
    await is_waiting.wait()
    async with asyncio.timeout(10):
        while not cached.missing() >> 500 & 1:
            await cached.evict()
    await stop_tasks(fetching)


async def test_an_old_refusal_does_not_shorten_the_wait_for_claims_that_grow(cached, monkeypatch):
    monkeypatch.setattr(cache_keeper, "REFUSED_S", 0.5)
    monkeypatch.setattr(cache_keeper, "FORGOTTEN_S", 0.0)
    monkeypatch.setattr(cache_keeper, "REST_S", 0.1)
    cached.store.failure = SpillRefused("the storage nodes are full")
    assert await cached.run(FILL + f"print(attempt(opened('sort.tmp'), {2 * DISK}))") == "ENOSPC"
    await cached.run("os.unlink('sort.tmp')")
    await eventually(lambda: cached.cache._keeper._refused_since == math.inf, seconds=60)


async def test_a_process_that_writes_little_does_not_wait_behind_a_load(cached):
    cached.store.failure = BlobUnavailable("away")
    loading = asyncio.create_task(cached.run(FILL + f"fill(opened('tables/new'), {DISK})"))
    await eventually(lambda: find_free(cached) < find_limits(cached).reserve + MIB, seconds=60)
    for turn in range(4):
        await cached.run(f"for page in range(50): write({FIRST!r}, 50 * {turn} + page, 7)")
    assert find_free(cached) < find_limits(cached).reserve
    cached.store.failure = None
    await loading


async def test_once_nothing_can_be_freed_a_write_that_fits_waits_for_no_round(cached, monkeypatch):
    monkeypatch.setattr(cache_keeper, "REFUSED_S", 0.5)
    cached.store.failure = SpillRefused("the storage nodes are full")
    assert await cached.run(FILL + f"print(attempt(opened('tables/new'), {2 * DISK}))") == "ENOSPC"
    await cached.run(FILL + "fill(opened('journal/1'), 8)")
    before = cached.cache._keeper._rounds
    await cached.run("for page in range(500): write('tables/new', page, 7)")
    assert cached.cache._keeper._rounds - before < 500


async def test_during_a_shutdown_a_write_waits_until_the_volume_has_space(cached, monkeypatch):
    monkeypatch.setattr(cache_keeper, "REFUSED_S", 0.5)
    cached.store.failure = SpillRefused("the storage nodes are full")
    problems = set()
    cached.faults.guard.begin_shutdown(problems.add)
    writing = asyncio.create_task(cached.run(FILL + f"print(attempt(opened('tables/new'), {DISK}))"))
    await eventually(lambda: problems or writing.done(), seconds=60)
    cached.store.failure = None
    assert (await writing, problems) == ("done", {cache_keeper.NO_SPACE})
