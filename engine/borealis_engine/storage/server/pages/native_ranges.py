"""Lets the C library serve a connection's page reads (`GetRanges`) after Python has validated and served one.

Invariant: this permission expires after a short time (TERMS_S), and Python then validates the next request. So a node
that goes out of service, or whose configuration changes, soon refuses reads on this path too.
"""

import ctypes
import os
import time
from pathlib import Path
from typing import Final

from borealis_engine.volume.fastpath.page_layout import BLOB_SLOTS, RangeTerms
from borealis_engine.volume.transport.wire import identity
from borealis_engine.volume.transport.wire_stream import WireStream

TERMS_S: Final = 1.0


class NativeRanges:
    """Lets the native library serve page reads from one disk, and caches blob sizes for it. It is thread-safe."""

    def __init__(self, folder: Path) -> None:
        self._folder = ctypes.create_string_buffer(os.fsencode(folder))
        self._sizes = (ctypes.c_uint64 * BLOB_SLOTS)()

    def permit(self, stream: WireStream, blob: str, size: int, *, member: str, generation: int) -> None:
        """Allow the C library to serve further page reads on `stream` for a short time, bypassing Python.

        Also cache the `size` of the blob that was just read, which the library needs to read from that blob.

        The permission is for requests to this node's ID, `member`, under the volume configuration's `generation`.
        """
        self._sizes[int(blob[:4], 16) % BLOB_SLOTS] = size
        stream.range_terms = RangeTerms(
            folder=ctypes.addressof(self._folder),
            sizes=ctypes.addressof(self._sizes),
            until=time.monotonic() + TERMS_S,
            generation=generation,
            member=identity(member),
        )
