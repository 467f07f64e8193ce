"""Contains errors, so that a failed request or a memory shortage does not take down the whole storage node."""

import logging
import time
from collections.abc import Callable
from typing import Final

from borealis_engine.service.accept_limiter import Drop
from borealis_engine.volume.transport.stream import Stream

log = logging.getLogger(__name__)

WANT_S: Final = 0.1  # before a write that found no memory is tried again


def isolate_connection(work: Callable[[], None], stream: Stream | None, dropped: Callable[[Drop], None]) -> None:
    """Run `work` for one connection. An unexpected error closes only that connection.

    `dropped` is then called with the reason for closing it.
    """
    try:
        work()
    except Exception:
        log.exception("closing a connection after an internal error in its request")
        dropped(Drop.FAILED)
        if stream is not None:
            stream.close("internal error")


def isolate_task(work: Callable[[], None], failed: Callable[[Exception], None]) -> None:
    """Run background `work` in the calling thread. Log any error, and pass it to `failed`."""
    try:
        work()
    except Exception as error:
        log.exception("a background task of the storage node failed")
        failed(error)


def retry_without_memory(write: Callable[[], None], spoiled: Callable[[], str]) -> None:
    """Call `write` to write the journal, and retry for as long as it raises MemoryError.

    The connection that sent the data is blocked meanwhile. If `spoiled` reports that the journal has failed, the data
    may have been partly written, so the MemoryError is raised instead.
    """
    told = False
    while True:
        try:
            return write()
        except MemoryError:
            if spoiled():
                raise
            if not told:
                log.exception("could not write the journal, will retry: out of memory")
            told = True
            time.sleep(WANT_S)
