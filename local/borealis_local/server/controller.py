"""The reconciliation loop of local mode's controllers, which runs a pass after each relevant change to an object.

Passes never overlap. Each re-examines all objects, so several changes may share one pass. A failed pass is logged and
retried.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from borealis_local.machinery.resources import Group
from borealis_local.server.store import Change, Store

log = logging.getLogger(__name__)
SETTLE_S = 0.01  # waited after a change, so that a burst of changes needs one pass only
RETRY_S = 1.0


async def run_controller(
    store: Store, sync: Callable[[], Awaitable[float | None]], *, name: str, matters: Callable[[Change], bool]
) -> None:
    """Run `sync` now, after each change that `matters`, and after the seconds that `sync` returned; never return."""
    kick = asyncio.Event()

    def changed(change: Change) -> None:
        if matters(change):
            kick.set()

    with store.subscribed(changed):
        while True:
            kick.clear()
            delay = await _pass(sync, name)
            try:
                async with asyncio.timeout(delay):
                    await kick.wait()
            except TimeoutError:
                continue
            await asyncio.sleep(SETTLE_S)


async def _pass(sync: Callable[[], Awaitable[float | None]], name: str) -> float | None:
    try:
        return await sync()
    except Exception:
        log.exception("controller %s failed to reconcile, will retry", name)
        return RETRY_S


def changes_in(groups: frozenset[Group]) -> Callable[[Change], bool]:
    """Return a predicate that matches changes to objects of these kinds."""
    return lambda change: change.key.group in groups
