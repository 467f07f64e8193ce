"""Postpones a new writer's nonessential background tasks, such as statistics collection.

This is done after earlier writers have failed, in case one of those tasks caused the failures.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import closing
from typing import Any

log = logging.getLogger(__name__)


class OptionalTasks:
    """Controls when the writer's nonessential background tasks, such as statistics collection, may start.

    They start immediately, except between calls of `suspend` and `resume`. A writer suspends them after earlier writers
    have failed, in case one of the tasks was the cause.
    """

    def __init__(self, on_change: Callable[[], None] = lambda: None) -> None:
        self._on_change = on_change
        self._allowed = asyncio.Event()
        self._allowed.set()

    @property
    def is_suspended(self) -> bool:
        """Return whether the writer's nonessential background tasks are suspended."""
        return not self._allowed.is_set()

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
        """Wrap the writer's nonessential background task `work`, so that after `suspend` it starts only at `resume`."""
        if not self.is_suspended:
            return work

        async def run() -> None:
            with closing(work):  # it may never begin
                await self._allowed.wait()
                await work

        run.__qualname__ = getattr(work, "__qualname__", run.__qualname__)  # a task's faults are reported by this name
        return run()
