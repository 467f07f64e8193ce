"""Hints become batches."""

import asyncio

from borealis_engine.instance.cache.fetching.prefetcher import BATCH, BATCHES, HINTS, Prefetcher
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.transport.tasks import stop_tasks


async def test_full_batches_overlap_and_the_waiting_hints_are_bounded():
    sizes = []
    answers = asyncio.Event()

    async def fetch(wanted):
        sizes.append(sum(pages.bit_count() for pages in wanted.values()))
        await answers.wait()

    prefetcher = Prefetcher(fetch)
    running = asyncio.create_task(prefetcher.run())
    try:
        prefetcher.expect("file", 0, BATCH + 1)
        await eventually(lambda: sizes)
        assert sizes == [BATCH]
        prefetcher.expect("file", 1000, 10**9)
        await eventually(lambda: len(sizes) > 1)
        assert sizes == [BATCH] * BATCHES
        answers.set()
        await eventually(lambda: sum(sizes) == BATCH + HINTS)
    finally:
        await stop_tasks(running)
