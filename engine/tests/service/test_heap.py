"""An idle program returns the memory that its threads have freed."""

import asyncio
import gc
import platform
import subprocess
import sys
import weakref

import pytest
from borealis_engine.service import heap
from borealis_engine.testing.waiting import eventually

PROGRAM = """
import asyncio, threading
from borealis_engine.service import heap

def resident():
    return int(open("/proc/self/status").read().partition("RssAnon:")[2].split()[0]) >> 10

def work():
    block = b"x" * (8 << 20)
    meeting.wait()

async def rest():
    trimming = asyncio.create_task(heap.trim_heap_when_idle())
    await asyncio.sleep(10 * heap.LOOK_S)

heap.share_one_heap()
heap.LOOK_S, heap.IDLE_SHARE = 0.001, 1000
bytes(30 << 20)  # from now on, glibc takes smaller blocks from a heap, and keeps them there
before, meeting = resident(), threading.Barrier(4)
threads = [threading.Thread(target=work) for _ in range(4)]
for step in (threading.Thread.start, threading.Thread.join):
    for thread in threads:
        step(thread)
kept = resident() - before
asyncio.run(rest())
print(kept, resident() - before)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has these heaps")
def test_what_threads_have_freed_goes_back_to_the_kernel() -> None:
    output = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, check=True, timeout=60).stdout
    kept, left = map(int, output.split())
    assert kept > 24
    assert left < 4


async def test_a_requested_collection_frees_an_old_cycle(monkeypatch) -> None:
    monkeypatch.setattr(heap, "LOOK_S", 0.01)
    cycle = asyncio.Event()
    cycle.itself = cycle
    held = weakref.ref(cycle)
    gc.collect()  # moves it to the oldest generation
    del cycle
    heap.request_collection()
    trimming = asyncio.create_task(heap.trim_heap_when_idle())
    try:
        await eventually(lambda: held() is None, seconds=5)
    finally:
        trimming.cancel()
