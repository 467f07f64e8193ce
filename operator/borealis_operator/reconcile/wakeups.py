"""Wake a cluster's reconcile loop when something has changed. Several wakeups are coalesced into one pass."""

import asyncio
from collections.abc import Hashable


class Wakeups[K: Hashable]:
    """One wakeup flag per key, such as a cluster. Setting it wakes the reconcile loop that waits for that key."""

    def __init__(self) -> None:
        self._flags: dict[K, asyncio.Event] = {}

    def expect(self, key: K) -> None:
        """Register a key, so that its wakeups are remembered even while its loop is not waiting."""
        self._flags.setdefault(key, asyncio.Event())

    def expects(self, key: K) -> bool:
        """Return whether a reconcile loop is registered for the key."""
        return key in self._flags

    def wake(self, key: K) -> None:
        """Trigger a pass for the key. Does nothing if no loop is registered for it."""
        if flag := self._flags.get(key):
            flag.set()

    async def wait(self, key: K, *, timeout: float) -> None:
        """Return at the next wakeup, or after `timeout` seconds; a wakeup since the last wait counts."""
        flag = self._flags.setdefault(key, asyncio.Event())
        try:
            async with asyncio.timeout(timeout):
                await flag.wait()
        except TimeoutError:
            pass
        flag.clear()

    def forget(self, key: K) -> None:
        """Unregister a key and discard its pending wakeup."""
        self._flags.pop(key, None)
