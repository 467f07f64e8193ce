"""Reads the plugin's reports from a named pipe, in a thread, and hands their events to the audit log.

Invariants:
- Nothing grows. A session that reports faster than the agent reads waits; one that reports nothing does not.
- A kill of mysqld loses no record: a statement begins only when its report is in the pipe.
"""

import asyncio
import fcntl
import os
import secrets
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from borealis_engine.contract.audit import LogEvent, RecordKind, render_time
from borealis_engine.host.errors import ServerDied
from borealis_engine.mysql.plugin.frames import split_frames
from borealis_engine.mysql.plugin.records import TLS_REQUIRED, ReportParser, parse_report
from borealis_engine.sql_engine.log_sink import LogSink

PIPE: Final = 1 << 20  # bytes: the limit for unprivileged users (pipe(7))
READ: Final = 64 << 10
DRAIN_S: Final = 5.0  # for the rest in the pipe. Beyond that the thread goes on by itself
CUT_OFF: Final = "MySQL has ended in the middle of a record; its statement has not run"


class ReportReader(threading.Thread):
    """Reads a pipe until all its writers have closed it, and then closes it."""

    def __init__(self, pipe: int, sink: LogSink | None, on_plaintext: Callable[[int], None]) -> None:
        super().__init__(name="mysql-reports", daemon=True)
        self._pipe, self._sink, self._on_plaintext = pipe, sink, on_plaintext
        self._parser: ReportParser | None = None  # None without an audit log
        if sink and (rules := sink.export.audit):
            self._parser = ReportParser(secrets.token_hex(4), sink.take_identity, reads="read" in rules.classes)

    def run(self) -> None:
        """Read until the end of the pipe."""
        rest = b""
        with open(self._pipe, "rb", buffering=0) as pipe:
            while data := pipe.read(READ):
                began = time.thread_time()
                frames, rest = split_frames(rest + data)
                self._add([event for frame in frames for event in self._parse(frame)])
                time.sleep(
                    time.thread_time() - began
                )  # a flood leaves the interpreter to the event loop half of the time
        if self._parser:
            self._add([*([_make_gap(CUT_OFF)] if rest else []), *self._parser.end_sessions(render_time(time.time()))])

    def _add(self, events: list[LogEvent]) -> None:
        if self._sink and events:
            self._sink.add(events)

    def _parse(self, frame: bytes) -> list[LogEvent]:
        try:
            report = parse_report(frame)
            if report.kind == "login" and report.error == TLS_REQUIRED:
                self._on_plaintext(1)
            return self._parser.parse(report) if self._parser else []
        except Exception as error:  # noqa: BLE001 (a bug: without this thread mysqld would refuse all that is audited)
            return [
                _make_gap(f"a report of MySQL cannot be read: {type(error).__name__}")
            ]  # its text may have a password


def _make_gap(message: str) -> LogEvent:
    return LogEvent(time=render_time(time.time()), kind=RecordKind.GAP, message=message)


@asynccontextmanager
async def collecting_reports(
    path: Path, sink: LogSink | None, on_plaintext: Callable[[int], None]
) -> AsyncIterator[None]:
    """Read the named pipe during the block, and afterwards what is left in it."""
    pipe = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    own_end = os.open(path, os.O_WRONLY)  # without it the reader would see the end before mysqld has started
    os.set_blocking(pipe, True)
    with suppress(OSError):  # a container may allow less
        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, PIPE)
    reader = ReportReader(pipe, sink, on_plaintext)
    try:
        reader.start()
    except RuntimeError as error:  # no thread can be created
        os.close(pipe)
        os.close(own_end)
        raise ServerDied(f"MySQL's reports cannot be read: {error}") from error
    try:
        yield
    finally:
        os.close(own_end)
        await asyncio.to_thread(reader.join, DRAIN_S)
