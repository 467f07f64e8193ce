"""A scan gets whole extents, also in a parallel worker, and a reader of random pages gets chunks."""

import random

import pytest
from borealis_engine.instance.cache.fetching.read_ahead import ReadAhead
from borealis_engine.volume.proto.pages import CHUNK_PAGES, EXTENT_PAGES


@pytest.mark.parametrize("workers", [1, 3])
def test_a_scan_soon_gets_whole_extents(workers):
    ahead = ReadAhead()
    fetched = 0
    requests = 0
    for page in (page for page in range(20 * EXTENT_PAGES) if page // 128 % workers == 0):
        if page >= fetched:
            fetched = page + ahead.widen(1, page, 1)
            requests = requests + 1
    assert (ahead.is_scanning, fetched % EXTENT_PAGES, requests < 35) == (True, 0, True)


def test_random_reads_get_single_chunks():
    ahead = ReadAhead()
    dice = random.Random(1)
    assert {ahead.widen(1, dice.randrange(1 << 17), 1) for _ in range(200)} == {CHUNK_PAGES}
