"""Makes a read or write wait instead of fail, if the failure would crash a writer that may have the only copy.

The data directory of a crashed server is discarded. InnoDB aborts when it cannot read or flush a page, and no engine
survives a failed write during its shutdown.
"""

from collections.abc import Awaitable, Callable

type MayDiscard = Callable[[str], Awaitable[bool]]  # whether a problem may be cured by a new data directory now


async def always_discard(problem: str) -> bool:
    """Allow a new data directory for any problem. This is right for a server whose changes all come from the log."""
    return True


class CrashGuard:
    """Decides for one data directory whether a read or write may fail. Until `watch` is called, all may."""

    def __init__(self) -> None:
        self._is_fragile: Callable[[], bool] = lambda: False
        self._may_discard: MayDiscard = always_discard
        self._on_wait: Callable[[str], None] | None = None  # None until `begin_shutdown`

    @property
    def is_armed(self) -> bool:
        """Whether a failure would now crash a writer."""
        return self._on_wait is not None or self._is_fragile()

    def watch(self, is_fragile: Callable[[], bool], may_discard: MayDiscard) -> None:
        """Guard the server for as long as `is_fragile` says that it is a writer which a failure would crash."""
        self._is_fragile = is_fragile
        self._may_discard = may_discard

    def begin_shutdown(self, on_wait: Callable[[str], None]) -> None:
        """Let nothing fail any more. `on_wait` gets the problem for which a read or write waits."""
        self._on_wait = on_wait

    async def must_wait(self, problem: str, *, fails_only_statement: bool = False) -> bool:
        """Return whether a call that has met `problem` has to be tried again."""
        if self._on_wait is not None:
            self._on_wait(problem)
            return True
        return self._is_fragile() and not fails_only_statement and not await self._may_discard(problem)
