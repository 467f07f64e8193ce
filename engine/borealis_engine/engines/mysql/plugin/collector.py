"""Reads the plugin's reports from a named pipe, in a thread, and hands their events to the audit log.

Invariants:
- Memory is bounded. A session that reports faster than the agent reads is blocked; other sessions are unaffected.
- Killing mysqld loses no record: a statement begins only when its report is in the pipe.
"""

import asyncio
import fcntl
import os
import secrets
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from borealis_engine.contract.audit import LogEvent, RecordKind, render_time
from borealis_engine.engines.mysql.plugin.frames import split_frames
from borealis_engine.engines.mysql.plugin.records import TLS_REQUIRED, ReportParser, parse_report
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.log_reader import PIPE, LogReader

CUT_OFF: Final = "MySQL has ended in the middle of a record"


class ReportReader(LogReader):
    """Reads the audit reports of one mysqld's plugin from the pipe."""

    def __init__(self, pipe: int, sink: LogSink | None, on_plaintext: Callable[[int], None]) -> None:
        super().__init__(pipe, b"", lambda: None)
        self._sink = sink
        self._on_plaintext = on_plaintext
        self._rest = b""  # an unfinished frame
        self._parser: ReportParser | None = None  # None without an audit log
        if sink and (rules := sink.export.audit):
            self._parser = ReportParser(secrets.token_hex(4), sink.take_identity, reads="read" in rules.classes)
        with suppress(OSError):  # a container may allow less
            fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, PIPE)

    def finish(self) -> None:
        """Read the remaining audit reports after mysqld has exited.

        Record a logout for each session that was still open, and a gap in the audit log if the last report is cut off.
        """
        super().finish()
        if self._parser:
            torn = [_make_gap(CUT_OFF)] if len(self._rest) > 1 else []  # `LogReader` ends with a line break
            self._add([*torn, *self._parser.end_sessions(render_time(time.time()))])

    def _pass_on(self, data: bytes) -> None:
        began = time.thread_time()
        frames, self._rest = split_frames(self._rest + data)
        self._add([event for frame in frames for event in self._parse(frame)])
        time.sleep(time.thread_time() - began)  # under a flood of reports, the event loop gets the GIL half of the time

    def _add(self, events: list[LogEvent]) -> None:
        if self._sink and events:
            self._sink.add(events)

    def _parse(self, frame: bytes) -> list[LogEvent]:
        try:
            report = parse_report(frame)
            if report.kind == "login" and report.error == TLS_REQUIRED:
                self._on_plaintext(1)
            return self._parser.parse(report) if self._parser else []
        except Exception as error:  # noqa: BLE001 (a bug: audited sessions would hang without this thread)
            why = f"a report of MySQL cannot be read: {type(error).__name__}"  # its text may have a password
            return [_make_gap(why)]


def _make_gap(message: str) -> LogEvent:
    return LogEvent(time=render_time(time.time()), kind=RecordKind.GAP, message=message)


@asynccontextmanager
async def collecting_reports(
    path: Path, sink: LogSink | None, on_plaintext: Callable[[int], None]
) -> AsyncIterator[None]:
    """Read the audit reports of mysqld's plugin from the named pipe `path` while the context is active.

    The pipe is drained on exit. `on_plaintext` is called with 1 for each login that was refused for not using TLS.
    """
    pipe = os.open(path, os.O_RDWR)  # also for writing, or the reader would see EOF before mysqld has started
    reader = ReportReader(pipe, sink, on_plaintext)
    try:
        reader.start()
    except RuntimeError as error:  # no thread can be created
        os.close(pipe)
        raise ServerDied(f"MySQL's reports cannot be read: {error}") from error

    def finish() -> None:  # runs to completion even if the caller is cancelled
        reader.finish()
        os.close(pipe)

    try:
        yield
    finally:
        await asyncio.to_thread(finish)
