"""The mailbox: shared memory through which commits notify the agent and wait for durability, bypassing the walsender.

`postgres/preload/mailbox.c` is PostgreSQL's end, and docs/design/commit-and-failover.md#the-mailbox has the reasons.
Both ends need atomic operations, so without the native libraries the walsender carries every commit.
"""

import asyncio
import ctypes
import os
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.service.host.shared_table import create_table
from borealis_engine.volume.fastpath import layout

VARIABLE: Final = "BOREALIS_MAILBOX"  # names the table's file to the preloaded library
MAGIC: Final = b"borealis-mail-01"
FILE: Final = "mailbox"
RINGS: Final = 4096  # bytes that one read drains from the doorbell FIFO


class Mailbox:
    """The agent's end of one PostgreSQL's shared-memory commit path. It is opened once, at promotion."""

    def __init__(self, library: ctypes.CDLL, folder: Path, data: Path) -> None:
        """Create the shared memory file and the FIFO through which backends notify the agent of commits.

        PostgreSQL's operating system user must have access to `folder`. Raise AttachFailed if the creation fails.
        """
        self._library = library
        self._file = folder / FILE
        self._doorbell = folder / f"{FILE}-doorbell"
        self._wal = data / "pg_wal"
        self._table = ctypes.c_char.from_buffer(create_table(self._file, MAGIC.ljust(layout.MAILBOX_SIZE, b"\0")))
        self._state = layout.MailboxState(table=ctypes.addressof(self._table), segment_fd=-1)
        self._descriptors = ExitStack()
        try:
            self._doorbell.unlink(missing_ok=True)
            os.mkfifo(self._doorbell)
            self._doorbell.chmod(0o666)
        except OSError as error:
            raise AttachFailed(f"{self._doorbell} cannot be created: {error}") from error

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variable that gives the preloaded library the path of the shared memory file."""
        return {VARIABLE: str(self._file)}

    @property
    def address(self) -> int:
        """The memory address of the mailbox's state struct, for the native fast path."""
        return ctypes.addressof(self._state)

    def open(self, timeline: Epoch, walsender: int) -> None:
        """Let backends report commits to the agent through shared memory, which is faster than the walsender.

        `walsender` is the process ID of the walsender that streams to the agent.
        """
        state = self._state
        with ExitStack() as stack:
            state.folder_fd = os.open(self._wal, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, state.folder_fd)
            state.doorbell_fd = os.open(self._doorbell, os.O_RDWR | os.O_NONBLOCK)
            stack.callback(os.close, state.doorbell_fd)
            stack.callback(self.stop_listening)
            self._descriptors = stack.pop_all()
        state.timeline = timeline
        self._library.mailbox_open(state, walsender)

    def close(self) -> None:
        """Close the file descriptors. The native fast path must not be using the mailbox."""
        self._descriptors.close()
        if self._state.segment_fd >= 0:
            os.close(self._state.segment_fd)
            self._state.segment_fd = -1

    def listen(self, on_commit: Callable[[], None]) -> None:
        """Have the event loop call `on_commit` when there is WAL to `collect`. Call this again after each callback."""
        asyncio.get_running_loop().add_reader(self._state.doorbell_fd, on_commit)
        if self._library.mailbox_expect(self._state, 1):
            with suppress(BlockingIOError):  # the FIFO is full, so a wakeup is already pending
                os.write(self._state.doorbell_fd, b"\0")

    def stop_listening(self) -> None:
        """Stop watching the FIFO through which backends signal new commits."""
        asyncio.get_running_loop().remove_reader(self._state.doorbell_fd)

    def collect(self, end: Lsn, most: int) -> tuple[bytes, int]:
        """Return up to `most` bytes of newly flushed WAL, and the number of new commits (at least 1).

        Reading starts at `end`, the end of the WAL that the agent already has.
        """
        with suppress(BlockingIOError):
            os.read(self._state.doorbell_fd, RINGS)
        buffer = ctypes.create_string_buffer(most)
        size = self._library.mailbox_collect(self._state, end, buffer, most)
        return ctypes.string_at(buffer, size), self._state.pieces

    def release(self, durable: Lsn) -> None:
        """Publish the durable LSN, and wake the backends whose commits it covers."""
        self._library.mailbox_release(self._state, durable)
