"""The threads that read, write and evict pages.

They are separate from the event loop's default executor, which a capture may occupy fully while it waits for pages.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final

_THREADS: Final = ThreadPoolExecutor(8, "cache")


async def in_thread[*Arguments, T](work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
    """Call `work` in a thread. On cancellation, wait for it to finish, so that the caller's locks stay held."""
    working = asyncio.get_running_loop().run_in_executor(_THREADS, work, *arguments)
    try:
        return await asyncio.shield(working)
    finally:
        while not working.done():
            with suppress(asyncio.CancelledError):  # the first cancellation is on its way already
                await asyncio.wait([working])
