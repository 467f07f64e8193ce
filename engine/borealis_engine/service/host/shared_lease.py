"""Shares the writer's leader lease with its database server, which stops answering clients when the lease expires.

The agent stops the server when it loses the leadership. But if both processes were frozen, the server may resume before
the agent does. So a library preloaded into the server (preload/lease.c) checks the lease before each response.

The same shared memory keeps clients out until the instance has caught up. A Service may still route to the pod from
before a restart, and the server itself would admit sessions as soon as its data is consistent. It also keeps
them out of a former writer (`agent.failover.writer_endpoint`).
"""

import struct
from collections.abc import Mapping
from enum import IntEnum
from pathlib import Path
from typing import Final

from borealis_engine.service.host.shared_table import create_table

VARIABLE: Final = "BOREALIS_LEASE"  # names the table's file to the library
MAGIC: Final = b"borealis-lease-3"
FILE: Final = "lease"
# Magic, processes that have loaded the library (not by fork), the lease's end in nanoseconds (0 if none is needed),
# the ClientRefusal, and the number of refused clients
_TABLE: Final = struct.Struct("=16sQqQQ")
_USERS_AT: Final = 16
_UNTIL_AT: Final = 24
_REFUSAL_AT: Final = 32
_REFUSED_AT: Final = 40


class ClientRefusal(IntEnum):
    """Why the server refuses clients. The numbers are those of preload/lease.h."""

    NONE = 0
    STARTING = 1
    FORMER_WRITER = 2


class SharedLease:
    """Shared memory that tells a writer's database server until when it may answer clients (its leader lease).

    The server of a reader has no such deadline.
    """

    def __init__(self, folder: Path, *, refusal: ClientRefusal = ClientRefusal.NONE) -> None:
        """Create the shared memory file that tells the database server until when it may answer clients.

        The server's OS user must have access to `folder`. Raise AttachFailed if the file cannot be created.
        """
        self._file = folder / FILE
        self._until = 0.0
        self._table = create_table(self._file, _TABLE.pack(MAGIC, 0, 0, refusal, 0))

    @property
    def environment(self) -> Mapping[str, str]:
        """Return the environment variable that tells the database server the path of the lease's shared memory file."""
        return {VARIABLE: str(self._file)}

    @property
    def heeded(self) -> bool:
        """Return whether the server has loaded the LD_PRELOAD library that enforces the writer's leader lease."""
        return bool(struct.unpack_from("=Q", self._table, _USERS_AT)[0])

    @property
    def refused(self) -> int:
        """Return how many clients the server has refused."""
        return int(struct.unpack_from("=Q", self._table, _REFUSED_AT)[0])

    def set_refusal(self, refusal: ClientRefusal) -> None:
        """Make the server admit or refuse new clients."""
        struct.pack_into("=Q", self._table, _REFUSAL_AT, refusal)

    def extend(self, until: float) -> None:
        """Extend the writer's lease: let the server answer clients until `until`, in monotonic seconds.

        The deadline is never moved back, so a server that is stopped after losing the leadership can still send its
        clients an error message.
        """
        if until > self._until:
            self._until = until
            struct.pack_into("=q", self._table, _UNTIL_AT, int(until * 1e9))
