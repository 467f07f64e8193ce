"""Supervises background tasks, so that none fails or hangs unnoticed.

Start a task that nobody awaits with `start_task`, or with `Tasks` if its failure should stop its owner. Wrap a step
that could block indefinitely in `expect_within`. `describe_faults` returns the failed tasks and the overdue steps for
the process's status.

See docs/design/monitoring.md#task-failures.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any, Final

from borealis_engine.service.backoff import Backoff

log = logging.getLogger(__name__)
STEP_S: Final = 600.0  # seconds after which a step of background work counts as hanging
LONGEST: Final = 300  # characters of a fault

# Both belong to the process, as its loggers do, and any thread may change them. A name is a noun phrase for users
_ended: dict[str, str] = {}  # why work has ended, by its name; cleared when it is started again or stopped
_steps: dict[object, tuple[str, float]] = {}  # steps in progress: the name, and when each is late (monotonic clock)


def describe_faults() -> dict[str, str]:
    """Return the name of each background task of this process that has failed or is stuck, with the reason."""
    now = time.monotonic()
    return {name: "makes no progress" for name, late_at in _steps.copy().values() if now > late_at} | _ended


def describe_error(error: BaseException) -> str:
    """Return the type and the text of an unexpected error, or of the first one in a group."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return f"{type(error).__name__}: {error}".removesuffix(": ")[:LONGEST]


def report_end(name: str, error: BaseException) -> None:
    """Log that a background task has failed with `error`, and record that for the process's status."""
    log.error("%s stopped because of an unexpected error", name, exc_info=error)
    _ended[name] = f"has ended with {describe_error(error)}"


def start_task[T](work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
    """Start a background task. It is reported as a fault unless it returns or is cancelled on purpose."""
    _ended.pop(name, None)
    task = asyncio.create_task(work, name=name)
    task.add_done_callback(_note_end)
    return task


def _note_end(task: asyncio.Task[Any]) -> None:
    if (error := _find_error(task)) is not None:
        report_end(task.get_name(), error)


def _find_error(task: asyncio.Task[Any]) -> BaseException | None:
    """Return the exception of a finished task, or None. A cancellation that nobody requested counts as an error."""
    if task.cancelled():
        return None if task.cancelling() else asyncio.CancelledError("it awaited something that was cancelled")
    return task.exception()


async def stop_tasks(*tasks: asyncio.Task[Any]) -> None:
    """Cancel tasks from `start_task`, wait for them, and clear their recorded faults."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    for task in tasks:
        _ended.pop(task.get_name(), None)


async def race(*tasks: asyncio.Task[Any]) -> set[asyncio.Task[Any]]:
    """Wait until a task ends, then stop all of them. Return those that had ended, without raising their errors."""
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await stop_tasks(*tasks)
    return done


async def await_event(event: asyncio.Event, *ends: asyncio.Future[Any]) -> None:
    """Wait until `event` is set or one of `ends` is done. Unlike `race`, this leaves `ends` running."""
    waiting = asyncio.create_task(event.wait())
    try:
        await asyncio.wait({waiting, *ends}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        waiting.cancel()


def watch_job(job: Future[None], name: str) -> None:
    """Report a fault if a thread pool job raises. The next successful job of the same name clears it."""

    def note(job: Future[None]) -> None:
        if not job.cancelled() and (error := job.exception()) is not None:
            report_end(name, error)
        else:
            _ended.pop(name, None)

    job.add_done_callback(note)


@contextmanager
def expect_within(name: str, seconds: float = STEP_S) -> Iterator[Callable[[float], None]]:
    """Report a fault while the block takes longer than `seconds`. The block continues, because it may just be slow.

    The block receives a function that records progress by setting a new deadline, in seconds from now.
    """

    def allow(seconds: float) -> None:
        _steps[allow] = name, time.monotonic() + seconds

    allow(seconds)
    try:
        yield allow
    finally:
        del _steps[allow]


async def keep_trying(
    work: Callable[[], Coroutine[Any, Any, None]], failed: Callable[[BaseException], None], pause_s: float
) -> None:
    """Call `work` repeatedly until cancelled. `failed` gets every error, including a native library's panic."""
    backoff = Backoff(pause_s)
    while True:
        attempt = asyncio.create_task(work())  # so that nothing it raises can pass for the cancellation of this task
        try:
            await asyncio.wait([attempt])
            error = _find_error(attempt)
        finally:
            await stop_tasks(attempt)
        if error is None:
            backoff.reset()
        else:
            failed(error)
        await backoff.wait()


class Tasks:
    """A group of background tasks whose exceptions are logged and reported to their owner."""

    def __init__(self, failed: Callable[[str], None]) -> None:
        """Create an empty task group. If a task raises, `failed` is called with the exception's type and message."""
        self._failed = failed
        self._tasks: set[asyncio.Task[None]] = set()  # those that run; asyncio itself keeps weak references only

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task, and return it so that the owner can cancel it."""
        task = asyncio.create_task(work, name=getattr(work, "__qualname__", None))
        self._tasks.add(task)
        task.add_done_callback(self._done)
        return task

    async def aclose(self) -> None:
        """Cancel all tasks and wait for them to finish."""
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if (error := _find_error(task)) is not None:
            log.error("a background task failed with an unexpected error", exc_info=error)
            self._failed(describe_error(error))
