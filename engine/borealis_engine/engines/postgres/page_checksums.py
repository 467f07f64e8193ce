"""Verifies PostgreSQL's data checksums on the pages that go into a page image.

A page corrupted on an instance's disk must not replace a good one on the volume. PostgreSQL writes a checksum
into each page of a relation (storage/checksum_impl.h): 32 sums in the manner of FNV-1a, one for each column of 32-bit
words, folded into one, mixed with the block number, and reduced to 1..65535. New pages have none, and are all zeros.
"""

import ctypes
from functools import cache
from typing import Final

from borealis_engine.engines.postgres.preload import LIBRARY
from borealis_engine.volume.proto.pages import PAGE

_SEEDS: Final = (
    0x5B1F36E9, 0xB8525960, 0x02AB50AA, 0x1DE66D2A, 0x79FF467A, 0x9BB9F8A3, 0x217E7CD2, 0x83E13D2C,
    0xF8D4474F, 0xE39EB970, 0x42C6AE16, 0x993216FA, 0x7B093B5D, 0x98DAFF3C, 0xF718902A, 0x0B1C9CDB,
    0xE58F764B, 0x187636BC, 0x5D7B3BB1, 0xE73DE7DE, 0x92BEC979, 0xCCA6C0B2, 0x304A0979, 0x85AA43D4,
    0x783125BB, 0x6CA8EAA2, 0xE407EAC6, 0x4B5CFC3E, 0x9FBF8C76, 0x15CA20BE, 0xF2CA9FD3, 0x959BD756,
)  # fmt: skip
_PRIME: Final = 16777619
_MASK: Final = 0xFFFFFFFF


def find_wrong_checksum(pages: bytes, first: int) -> int | None:
    """Return the index of the first of `pages` with a wrong checksum, or None. `first` is the first block number."""
    count = len(pages) // PAGE
    library = _library()
    if library is not None:
        index = int(library.borealis_find_damaged(pages, count, first, _seeds()))
        return None if index < 0 else index
    for index in range(count):
        page = pages[index * PAGE : (index + 1) * PAGE]
        if page[14:16] == b"\0\0":
            if any(page):
                return index
        elif sum_page(page, first + index) != int.from_bytes(page[8:10], "little"):
            return index
    return None


def sum_page(page: bytes, number: int) -> int:
    """Compute a page's checksum, given its block number in the relation. This takes about a millisecond."""
    words = memoryview(page[:8] + b"\0\0" + page[10:]).cast("I")
    folded = 0
    for lane, seed in enumerate(_SEEDS):
        total = seed
        for word in (*words[lane :: len(_SEEDS)], 0, 0):
            total ^= word
            total = total * _PRIME & _MASK ^ total >> 17
        folded ^= total
    return (folded ^ number) % 65535 + 1


@cache
def _library() -> ctypes.CDLL | None:
    """Load the C library that computes page checksums, or return None if it is not built.

    It is normally used with LD_PRELOAD, but loading it this way does not intercept this process's libc calls.
    """
    try:
        library = ctypes.CDLL(str(LIBRARY))
        library.borealis_find_damaged.restype = ctypes.c_long
    except OSError, AttributeError:
        return None
    library.borealis_find_damaged.argtypes = (ctypes.c_char_p, ctypes.c_long, ctypes.c_uint32, ctypes.c_void_p)
    return library


@cache
def _seeds() -> ctypes.Array[ctypes.c_uint32]:
    return (ctypes.c_uint32 * len(_SEEDS))(*_SEEDS)
