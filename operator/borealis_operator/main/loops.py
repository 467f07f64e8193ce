"""A second event loop, for work that must not wait behind the passes of the main one."""

import asyncio
import contextlib
import threading
from collections.abc import Coroutine, Iterator
from typing import Any


@contextlib.contextmanager
def open_loop(name: str) -> Iterator[asyncio.AbstractEventLoop]:
    """Yield an event loop that runs in its own thread until the block ends."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, name=name, daemon=True)
    thread.start()
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


async def run_in[T](loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine in another thread's event loop, and return its result. Cancelling this call cancels it too."""
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))
