"""A thread that works on the disk in the background: at a low rate, and with less priority than commits.

Invariant: it holds no lock while it waits, and waits after each step for at least as long as the step took. So commits
find the disk, the CPU and the interpreter free.
"""

import asyncio
import logging
import threading
import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Final

from borealis_engine.volume.transport.tasks import STEP_S, expect_within, report_end

log = logging.getLogger(__name__)

SHORTEST_S: Final = 0.01  # seconds; shorter pauses add up until they reach it
BUSY_S: Final = 0.05  # how long an append in progress is waited for
LOOK_S: Final = 0.002


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """Throttling of background work: bytes per second, pauses between rounds and between retries, and duty cycle."""

    rate: int = 8 << 20
    rest_s: float = 3600.0
    retry_s: float = 5.0
    share: float = 0.05

    def find_pause(self, size: int, spent: float, least_rate: float) -> float:
        """Return the seconds to wait after `size` bytes took `spent` seconds.

        The pause is shortened to reach `least_rate` bytes per second, but the work never takes more than half the time.
        """
        pause = max(size / self.rate, spent / self.share)
        return min(pause, max(spent, size / least_rate - spent)) if least_rate else pause


PACE: Final = Pace()


class Stopped(Exception):
    """Raised in a background thread when it has been asked to stop."""


class Background:
    """A throttled background thread.

    It runs until its work returns or raises Stopped. `failed` is called with any other exception.
    """

    def __init__(self, name: str, pace: Pace, *, busy: Callable[[], bool], failed: Callable[[Exception], None]) -> None:
        self.pace = pace
        self._busy = busy
        self._failed = failed
        self._name = name
        self._stop = threading.Event()
        self._wake = threading.Event()
        self._thread: threading.Thread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._owed = 0.0
        self._since = time.monotonic()
        self._allow: Callable[[float], None] = lambda seconds: None  # until the next step; set while the thread runs

    def start(self, work: Callable[[], None]) -> None:
        """Start the thread that runs `work`. This requires a running event loop."""
        self._loop = asyncio.get_running_loop()
        self._thread = threading.Thread(target=self._run, args=(work,), name=self._name, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stop the thread and wait for it. Do not call this on the event loop, which the thread may be waiting for."""
        self._stop.set()
        self._wake.set()
        if self._thread is not None:
            self._thread.join()

    def wake(self) -> None:
        """Wake the thread if it is sleeping in `rest`."""
        self._wake.set()

    def _run(self, work: Callable[[], None]) -> None:
        name = f"thread {self._name!r}"
        try:
            with expect_within(name) as self._allow:
                work()
        except Stopped:
            pass
        except Exception as error:
            log.exception("the storage node's background task '%s' failed", self._name)
            self._failed(error)
        except BaseException as error:  # noqa: BLE001 - the panic of a library
            report_end(name, error)

    # --- in the thread ----------------------------------------------------------------------------------------------

    def pause(self, size: int, *, least_rate: float = 0.0) -> None:
        """Sleep to keep the rate limit after `size` bytes of work. Raise Stopped if the thread should stop.

        The sleep is shortened if the work would otherwise be slower than `least_rate` bytes per second.
        """
        self._owed += self.pace.find_pause(size, time.monotonic() - self._since, least_rate)
        self._allow(self._owed + STEP_S)
        if self._owed >= SHORTEST_S:
            if self._stop.wait(self._owed):
                raise Stopped
            self._owed = 0.0
            deadline = time.monotonic() + BUSY_S
            while self._busy() and time.monotonic() < deadline:
                if self._stop.wait(LOOK_S):
                    raise Stopped
        self.begin_step()

    def begin_step(self) -> None:
        """Restart the work timer, so that the next `pause` does not count the time spent until now."""
        self._since = time.monotonic()

    def rest(self, seconds: float) -> None:
        """Sleep for `seconds`, or until `wake` is called. Raise Stopped if the thread should stop."""
        self._allow(seconds + STEP_S)
        self._wake.wait(seconds)
        if self._stop.is_set():
            raise Stopped
        self._wake.clear()
        self.begin_step()

    def ask[T](self, question: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the event loop and return its result. After `stop`, cancel it and raise Stopped."""
        if self._loop is None:
            raise RuntimeError("not started")
        future = asyncio.run_coroutine_threadsafe(question, self._loop)
        done = threading.Event()
        future.add_done_callback(lambda _: done.set())
        while not done.wait(0.1):
            if self._stop.is_set():
                future.cancel()
                raise Stopped
        return future.result()
