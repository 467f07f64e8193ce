"""Reads PgBouncer's standard error, for the pod's log and for the audit log.

Invariant: no message of level DEBUG is passed on. Those contain password verifiers and the text of statements.
"""

import fcntl
import logging
import re
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from borealis_engine.contract.audit import LogEvent
from borealis_engine.engines.postgres.proxy.logins import LoginParser
from borealis_engine.service.host.log_reader import PIPE, LogReader

log = logging.getLogger(__name__)
TIME_ZONE: Final = {"TZ": "UTC"}  # PgBouncer's environment
BATCH_S: Final = 0.01  # pause after a short read, so that PgBouncer need not wake this thread for each message
SHORT: Final = 16 << 10  # bytes
_END: Final = re.compile(rb"\n(?=[^\t])")  # PgBouncer indents the further lines of a message
_MESSAGE: Final = re.compile(r"(?s)(\S+) (\S+) UTC \[\d+\] (\w+) (.*)")
_DEBUG: Final = re.compile(rb"\S+ \S+ \S+ \[\d+\] DEBUG ")


class PgBouncerLog(LogReader):
    """A thread that reads PgBouncer's log, and calls `on_login` for each login, failed login and logout."""

    def __init__(self, pipe: int, on_login: Callable[[LogEvent], object]) -> None:
        super().__init__(pipe, b"", lambda: None)
        self.verbose = False  # PgBouncer logs at level DEBUG, and therefore at each command of the supervisor
        self._on_login = on_login
        self._logins = LoginParser()
        self._rest = b""  # the last message, which may have further lines
        with suppress(OSError):  # a container may allow less
            fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, PIPE)

    def _pass_on(self, data: bytes) -> None:
        *messages, self._rest = _END.split(self._rest + data)
        if not self.verbose and self._rest.endswith(b"\n") and not _DEBUG.match(self._rest):
            messages.append(self._rest[:-1])
            self._rest = b""
        for message in filter(None, messages):
            if not _DEBUG.match(message) or message.endswith(b" logged in") or b" got var: " in message:
                self._take_message(message.decode(errors="replace").replace("\n\t", "\n"))
        if len(data) < SHORT:
            time.sleep(BATCH_S)

    def _take_message(self, message: str) -> None:
        if not (found := _MESSAGE.match(message)):
            log.info("PgBouncer: %s", message)
            return
        day, clock, level, text = found.groups()
        if event := self._logins.parse(f"{day}T{clock}Z", level, text):
            self._on_login(event)
        if level != "DEBUG":
            log.info("PgBouncer: %s %s", level, text)
