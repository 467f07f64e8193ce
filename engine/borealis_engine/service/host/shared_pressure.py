"""The shared memory table through which the agent throttles its server's sessions (preload/pressure.c)."""

import ctypes
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from borealis_engine.service.host.shared_table import create_table

VARIABLE: Final = "BOREALIS_PRESSURE"  # names the table's file to the library
MAGIC: Final = b"borealis-press-1"
FILE: Final = "pressure"


class _PressureTable(ctypes.Structure):
    """The layout of the shared memory through which the agent throttles sessions. See `preload/pressure.c`."""

    _fields_ = (
        ("magic", ctypes.c_char * len(MAGIC)),
        ("rate", ctypes.c_uint64),
        ("next_turn", ctypes.c_int64),
        ("waited_ns", ctypes.c_uint64),
        ("is_short", ctypes.c_uint64),
    )


class SharedPressure:
    """The throttling state shared with one server. Initially there is no limit."""

    def __init__(self, folder: Path) -> None:
        """Create the shared memory file through which the agent throttles the database server's sessions.

        The server's OS user must have access to `folder`. Raise AttachFailed if the file cannot be created.
        """
        self._file = folder / FILE
        self._table = _PressureTable.from_buffer(create_table(self._file, bytes(_PressureTable(magic=MAGIC))))

    @property
    def environment(self) -> Mapping[str, str]:
        """Return the environment variables with which the server must be started."""
        return {VARIABLE: str(self._file)}

    @property
    def waited_s(self) -> float:
        """Return the total seconds for which sessions have been throttled."""
        return int(self._table.waited_ns) / 1e9

    def limit_log(self, rate: float | None) -> None:
        """Limit all sessions together to `rate` bytes of log per second. None lifts the limit."""
        self._table.rate = int(rate or 0)
        if rate is None:
            self._table.next_turn = 0

    def spare_pages(self, *, is_short: bool) -> None:
        """Tell the server whether the volume is short of space. If so, it skips page writes that only set hint bits."""
        self._table.is_short = is_short
