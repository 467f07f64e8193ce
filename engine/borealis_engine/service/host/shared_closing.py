"""Tells a database server which sessions to close between two transactions (`preload/closing.c`).

Only the server can do that without a race: a session that the agent has seen idle may be committing a moment later.
"""

import ctypes
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from borealis_engine.service.host.shared_table import create_table

VARIABLE: Final = "BOREALIS_CLOSING"  # names the table's file to the library
MAGIC: Final = b"borealis-close-1"
FILE: Final = "closing"
YOUNG_S: Final = 2.0  # a client that connects for one transaction has this long to log in and begin it


class _ClosingTable(ctypes.Structure):
    """The layout of the shared memory that tells a server which sessions to close. See `preload/closing.c`."""

    _fields_ = (
        ("magic", ctypes.c_char * len(MAGIC)),
        ("users", ctypes.c_uint32),
        ("young_ms", ctypes.c_uint32),
        ("closes_all", ctypes.c_uint32),
        ("closes_peer", ctypes.c_uint32),
        ("peer", ctypes.c_uint8 * 16),
        ("accepted_ms", ctypes.c_uint32 * 65536),
    )


class SharedClosing:
    """The shared memory table through which the agent asks one server to close sessions."""

    def __init__(self, folder: Path) -> None:
        """Create the shared memory file through which the agent asks the database server to close sessions.

        The server's OS user must have access to `folder`. Raise AttachFailed if the file cannot be created.
        """
        self._file = folder / FILE
        content = bytes(_ClosingTable(magic=MAGIC, young_ms=int(YOUNG_S * 1000)))
        self._table = _ClosingTable.from_buffer(create_table(self._file, content))

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables with which the server must be started."""
        return {VARIABLE: str(self._file)}

    @property
    def heeded(self) -> bool:
        """Whether the server has loaded Borealis's LD_PRELOAD library, and so obeys requests to close sessions."""
        return bool(self._table.users)

    def is_young(self, port: int) -> bool:
        """Return whether the session from this client port connected within the last YOUNG_S seconds.

        The server exempts such a session from the agent's requests to close sessions, so that the client has time to
        begin its first transaction.
        """
        age_ms = (time.monotonic_ns() // 1_000_000 - self._table.accepted_ms[port]) % (1 << 32)
        return bool(age_ms < self._table.young_ms)

    def close_all(self) -> None:
        """Make the server close every client session between transactions, from now until it exits."""
        self._table.closes_all = 1

    @contextmanager
    def closing_peer(self, address: str) -> Iterator[None]:
        """Make the server close the sessions from one IP address between transactions, while the block runs."""
        packed = ip_address(address).packed
        self._table.peer[: len(packed)] = packed
        self._table.closes_peer = len(packed)
        try:
            yield
        finally:
            self._table.closes_peer = 0
