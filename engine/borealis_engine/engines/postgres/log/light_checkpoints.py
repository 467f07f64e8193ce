"""Controls light checkpoints, which skip writing dirty buffers (`preload/light_checkpoints.c`).

See docs/design/images.md#light-checkpoints.
"""

import ctypes
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from borealis_engine.service.host.shared_table import create_table

VARIABLE: Final = "BOREALIS_CHECKPOINTS"  # names the table's file to the library
MAGIC: Final = b"borealis-light-1"


class _CheckpointTable(ctypes.Structure):
    """Mirrors the shared memory struct in `preload/light_checkpoints.c`."""

    _fields_ = (
        ("magic", ctypes.c_char * len(MAGIC)),
        ("is_available", ctypes.c_uint64),
        ("is_wanted", ctypes.c_uint64),
    )


class LightCheckpoints:
    """The shared memory through which the agent requests checkpoints that write no buffers.

    Restartpoints and the checkpoint at promotion skip writing dirty buffers even without a request.
    """

    def __init__(self, folder: Path) -> None:
        """Create the shared memory file in `folder`, which PostgreSQL must be able to access, or raise AttachFailed."""
        self._file = folder / "checkpoints"
        content = _CheckpointTable(magic=MAGIC, is_wanted=True)
        self._table = _CheckpointTable.from_buffer(create_table(self._file, bytes(content)))

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variable that gives the preloaded library the path of the shared memory file."""
        return {VARIABLE: str(self._file)}

    @property
    def is_available(self) -> bool:
        """Whether PostgreSQL has loaded the preloaded library, which implements light checkpoints."""
        return bool(self._table.is_available)

    def request(self) -> None:
        """Make the next checkpoint skip writing dirty buffers."""
        self._table.is_wanted = True
