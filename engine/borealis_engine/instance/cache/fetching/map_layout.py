"""The ctypes declarations for the shared memory that records which pages are on the local disk.

They mirror the structures and functions of the database server's LD_PRELOAD library (preload/missing_map.h).
"""

import ctypes
import struct
from collections.abc import Mapping
from enum import IntEnum
from functools import cache
from typing import Any, Final

from borealis_engine.instance.preload import LIBRARY
from borealis_engine.volume.proto.pages import EXTENT_PAGES

MAGIC: Final = b"borealis-pages-8"
TABLE_AT: Final = 4096 + 32768 * 16 + 16384 * 8  # offset of the hash table, behind head, processes and answers
EXTENT_BYTES: Final = 64 + 5 * EXTENT_PAGES // 8  # struct extent

# preload/page_question.h
QUESTION: Final = struct.Struct("=QIIII")  # inode, first page, number of pages, its kind, unused
# The kinds: pages that a process waits for, will wait for, could take as bytes, will overwrite in an omitted extent, or
# has to take as bytes because the disk is full
FETCH, EXPECT, READ, LIST, BYPASS = range(5)
ANSWER: Final = struct.Struct("=i")  # 0, the error of the call, or CONTENT
CONTENT: Final = 1 << 16  # the pages follow, and are still missing in the file

Bits: Final = ctypes.c_uint64 * (EXTENT_PAGES // 64)


class Bit(IntEnum):
    """A page's state bits in shared memory: a process has begun to write it to the local disk, or it is there."""

    CLAIMED = 0
    PRESENT = 1


class GrowthRefusal(IntEnum):
    """The files that the database server may not enlarge while space is short: none, temporary files, or all."""

    NOTHING = 0
    TEMPORARY = 1
    ALL = 2


def _numbers(names: str) -> list[tuple[str, Any]]:
    return [(name, ctypes.c_uint64) for name in names.split()]


class Head(ctypes.Structure):
    """The header of the shared memory that records which pages are on the local disk.

    It mirrors the fields of the C `struct map` that precede the table of processes.
    """

    _fields_ = (
        ("magic", ctypes.c_char * 16),
        *_numbers("device length chains phase evicts defers users ample reserve least refusal extents places removed"),
        *_numbers("unused descriptor missing touched collecting reads misses credit noticed_ns"),
        ("page_socket", ctypes.c_char * 128),
        ("space_socket", ctypes.c_char * 128),
        ("file_socket", ctypes.c_char * 128),
        ("data", ctypes.c_char * 1976),
        ("table_files", ctypes.c_ubyte * 512),
        ("temporary_files", ctypes.c_ubyte * 512),
        ("status_files", ctypes.c_ubyte * 512),
    )


class ExtentPages(ctypes.Structure):
    """A set of pages in one extent, as inode, extent number and bitmap (`struct pages`, preload/resident_pages.c)."""

    _fields_ = (*_numbers("inode number"), ("bits", Bits))


def render_bits(pages: int) -> ctypes.Array[ctypes.c_uint64]:
    """Convert an extent's page bitmap from an integer to the C array that the native libraries use."""
    return Bits.from_buffer_copy(pages.to_bytes(ctypes.sizeof(Bits), "little"))


def parse_bits(pages: ctypes.Array[ctypes.c_uint64]) -> int:
    """Convert an extent's page bitmap from a C array to an integer."""
    return int.from_bytes(bytes(pages), "little")


@cache
def load_library() -> ctypes.CDLL:
    """Load the preload library into the agent to call its functions. It intercepts no calls in this process."""
    library = ctypes.CDLL(str(LIBRARY))
    number = ctypes.c_uint64
    pointer = ctypes.c_void_p
    functions: Mapping[str, tuple[Any, ...]] = {
        "add": (number, number, number),
        "list": (number, number, number),
        "remove": (number,),
        "recycle": (),
        "read_bits": (number, number, number, pointer),
        "take_used": (number, number, pointer),
        "collect": (pointer, number),
        "drop_claims": (),
        "fill": (number, ctypes.c_int, number, number, ctypes.c_char_p),
        "evict": (pointer, pointer, number),
    }
    for name, arguments in functions.items():
        function = getattr(library, f"borealis_{name}")
        function.argtypes = (pointer, *arguments)
        function.restype = ctypes.c_long
    return library
