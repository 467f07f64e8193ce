"""Reads what PostgreSQL's logging collector writes, through named pipes in place of its files.

Only the collector writes whole messages with role, client and database. Standard error cannot be trusted: long messages
of different processes are interleaved there, and dblink prints any text that a remote server sends. Such unstructured
text is read from a separate pipe.

Invariant: memory is bounded. A process that logs faster than the agent reads is blocked; others are unaffected.
"""

import os
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from borealis_engine.contract.audit import LogEvent, RecordKind, render_time
from borealis_engine.engines.postgres.audit.messages import AuditParser, describe_message, parse_line, parse_long_line
from borealis_engine.engines.postgres.audit.parameters import JSON_FILE, LIBRARY, TEXT_FILE, choose_parameters
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.catalogue import Catalogue
from borealis_engine.engines.postgres.serverlog import ServerLog
from borealis_engine.engines.postgres.settings import render_arguments
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.service.host.account import Account, make_private, own
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.service.host.log_reader import LogReader

GIVEN_UP: Final = b',"func_name":"SyncRepWaitForLSN"'  # see `serverlog.GIVEN_UP`
HEAD: Final = 256 << 10  # bytes that are kept of the beginning of a long line
TAIL: Final = 2 << 10  # and of its end, which has the function that raised the message
DRAIN_S: Final = 0.25  # how long the collector may keep writing after the postmaster has exited
LAST_FUNCTION: Final = "UnlinkLockFiles"  # raises the last message of a postmaster, unless that is killed (miscinit.c)

CUT_OFF: Final = "PostgreSQL's log breaks off, as after a kill: the records of its last moment may be missing"
NO_LIBRARY: Final = (
    "PostgreSQL {major} has no pgaudit: use Borealis's engine image, or in local mode install the package "
    "postgresql-{major}-pgaudit and restart the instances"
)


def choose_audit_library(binaries: Binaries, setup: InstanceSetup) -> str:
    """Return the pgaudit library to preload, or an empty string if auditing is off or it is missing. This blocks.

    If it is missing, the server still runs, and the log sink is given the reason why only logins are recorded.
    """
    if setup.logs is None or setup.logs.export.audit is None:
        return ""
    missing = Catalogue(binaries, setup).find_missing(LIBRARY)
    setup.logs.note_unaudited(NO_LIBRARY.format(major=binaries.major) if missing else "")
    return "" if missing else LIBRARY


class JsonLog(LogReader):
    """Reads PostgreSQL's jsonlog output, and passes its audit and server log events to `sink` for export.

    The text of server log messages is also passed to the callback `on_text`.
    """

    def __init__(
        self, pipe: int, sink: LogSink, on_text: Callable[[str], object], on_given_up: Callable[[], object]
    ) -> None:
        super().__init__(pipe, GIVEN_UP, on_given_up)
        self._sink = sink
        self._on_text = on_text
        self._audit = AuditParser(sink.take_identity) if sink.export.audit else None
        self._rest = b""  # an unfinished line; of a long one, only its first HEAD and its last TAIL bytes
        self._open_ended = False  # the latest message was not the postmaster's final shutdown message

    def finish(self) -> None:
        """Read the rest of PostgreSQL's JSON log from the pipe.

        If the log does not end with the postmaster's final message, messages may have been lost. A gap event is then
        sent to the log sink, so that readers of the log can see the loss.
        """
        super().finish()
        if self._open_ended:
            self._sink.add([LogEvent(time=render_time(time.time()), kind=RecordKind.GAP, message=CUT_OFF)])

    def _pass_on(self, data: bytes) -> None:
        began = time.thread_time()
        *lines, rest = (self._rest + data).split(b"\n")
        self._rest = rest if len(rest) <= HEAD + TAIL else rest[: HEAD + 1] + rest[-TAIL:]
        events = [event for line in lines if line for event in self._parse(line)]
        self._sink.add(events)
        for event in events:
            if event.kind is RecordKind.MESSAGE:
                self._on_text(event.message)
        time.sleep(time.thread_time() - began)  # in a flood of messages, the event loop gets the GIL half of the time

    def _parse(self, line: bytes) -> list[LogEvent]:
        try:
            message = parse_line(line) if len(line) <= HEAD + TAIL else parse_long_line(line[:HEAD], line[-TAIL:])
            self._open_ended = message.get("func_name") != LAST_FUNCTION
            return self._audit.parse(message) if self._audit else [describe_message(message)]
        except Exception as error:  # noqa: BLE001 (a torn line, or a bug: PostgreSQL would hang without this thread)
            why = f"a message of PostgreSQL cannot be read: {type(error).__name__}"  # its text may have a password
            return [LogEvent(time=render_time(time.time()), kind=RecordKind.GAP, message=why)]


class Collector:
    """The named pipes to which one server's logging collector writes, and the threads that read them."""

    def __init__(
        self, sink: LogSink, run: Path, on_text: Callable[[str], object], on_given_up: Callable[[], object]
    ) -> None:
        """Prepare to read PostgreSQL's log from named pipes under the directory `run`, and to send it to `sink`.

        `on_text` receives the text of the server log. `on_given_up` is called when the log shows that a backend has
        stopped waiting for its commit to become durable.
        """
        self._sink = sink
        self._folder = run / "log"
        self._on_text = on_text
        self._on_given_up = on_given_up
        self._writers = ExitStack()  # the agent's own write ends, which keep the readers from seeing EOF
        self._readers: dict[int, LogReader] = {}  # by pipe, from `open` until `close`

    @property
    def arguments(self) -> list[str]:
        """Return the logging options to append to the `postgres` command line."""
        return render_arguments({**choose_parameters(self._sink.export), "log_directory": str(self._folder)})

    def open(self, account: Account | None) -> None:
        """Create the named pipes for PostgreSQL's log, and begin to read them. Raise ServerDied on failure.

        `account` is the operating system user that runs the server, or None if that is the agent's user.
        """
        try:
            make_private(self._folder, account)
            self._start(JSON_FILE, lambda pipe: JsonLog(pipe, self._sink, self._on_text, self._on_given_up))
            self._start(TEXT_FILE, lambda pipe: ServerLog(pipe, self.pass_on_text, lambda: None))
            own(self._folder, account)
        except (OSError, RuntimeError) as error:  # the latter: no thread can be created
            raise ServerDied(f"PostgreSQL's log cannot be read: {error}") from error

    def pass_on_text(self, text: str) -> None:
        """Forward unstructured output, such as what PostgreSQL writes before the logging collector starts."""
        self._sink.add([LogEvent(time=render_time(time.time()), kind=RecordKind.MESSAGE, message=text)])
        self._on_text(text)

    def close(self) -> None:
        """Read the rest of the server log until PostgreSQL's logging collector exits, then close the pipes.

        This blocks for at most DRAIN_S seconds, and is idempotent.
        """
        self._writers.close()
        deadline = time.monotonic() + DRAIN_S
        while self._readers:
            pipe, reader = self._readers.popitem()
            reader.join(max(0.0, deadline - time.monotonic()))
            reader.finish()
            os.close(pipe)

    def _start(self, name: str, make: Callable[[int], LogReader]) -> None:
        path = self._folder / name
        path.unlink(missing_ok=True)
        os.mkfifo(path, 0o600)
        pipe = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        self._writers.callback(os.close, os.open(path, os.O_WRONLY))
        reader = make(pipe)
        reader.start()
        self._readers[pipe] = reader
