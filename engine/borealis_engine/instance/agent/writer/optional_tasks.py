"""Postpones a new writer's nonessential background tasks, such as statistics collection.

This is done after earlier writers have failed, in case one of those tasks caused the failures. It is also done
briefly after each promotion of a serving reader, while all clients log in at once.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from contextlib import closing
from typing import Any, Final

log = logging.getLogger(__name__)
LOGINS_S: Final = 1.0


class OptionalTasks:
    """Controls when the writer's nonessential background tasks, such as statistics collection, may start.

    They start immediately, except just after `yield_to_logins`, and between calls of `suspend` and `resume`. A
    writer suspends them after earlier writers have failed, in case one of the tasks was the cause.
    """

    def __init__(self, on_change: Callable[[], None] = lambda: None) -> None:
        self._on_change = on_change
        self._allowed = asyncio.Event()
        self._allowed.set()
        self._not_before = 0.0  # monotonic

    @property
    def is_suspended(self) -> bool:
        """Return whether the writer's nonessential background tasks are suspended."""
        return not self._allowed.is_set()

    def yield_to_logins(self) -> None:
        """Start no nonessential task for LOGINS_S. Each opens sessions, which compete with those of the clients."""
        self._not_before = time.monotonic() + LOGINS_S

    def suspend(self) -> None:
        """Make nonessential background tasks that have not started yet wait until `resume` is called."""
        log.warning(
            "the writer's optional tasks are suspended (statistics collection, for example), "
            "in case one of them made the earlier writers fail; clients are still served"
        )
        self._allowed.clear()

    def resume(self) -> None:
        """Start the writer's nonessential background tasks that were suspended."""
        if self.is_suspended:
            log.info("resumed the writer's optional background tasks, such as statistics collection")
            self._allowed.set()
            self._on_change()

    def defer(self, work: Coroutine[Any, Any, None]) -> Coroutine[Any, Any, None]:
        """Wrap the writer's nonessential background task `work`, so that it starts only when it may."""
        if not self.is_suspended and time.monotonic() >= self._not_before:
            return work

        async def run() -> None:
            with closing(work):  # it may never begin
                await asyncio.sleep(self._not_before - time.monotonic())
                await self._allowed.wait()
                await work

        run.__qualname__ = getattr(work, "__qualname__", run.__qualname__)  # a task's faults are reported by this name
        return run()
