"""Recognizes important messages in PostgreSQL's server log, and masks passwords in it.

One such message says that a backend has stopped waiting for the synchronous standby. The module `guard` then checks
that the backend's commit becomes durable.

Invariant: user-supplied text in the log is not mistaken for that message. PostgreSQL begins each continuation line of a
message with a tab, and only its own code names the function in a LOCATION line (log_error_verbosity=verbose). The
necessary logging parameters are fixed on PostgreSQL's command line (`settings.DISPOSABLE`).

There is one exception. All server processes log to one pipe, and while it is full, a message of more than 4 KiB can be
interleaved with another message. A fragment may then look like a line of PostgreSQL's own, or may split such a line. A
forged message is harmless, because it only causes one more durability check.
"""

import re
import time
from collections.abc import Callable
from typing import Final

from borealis_engine.service.host.log_reader import TextLog

# The two warnings of SyncRepWaitForLSN (replication/syncrep.c, PostgreSQL 15 to 19) are about given-up waits.
GIVEN_UP: Final = b"\nLOCATION:  SyncRepWaitForLSN, syncrep.c:"
# "cached plan must not change result type". A user who forges it only has the proxy prepare its statements again.
STALE_PLAN: Final = "LOCATION:  RevalidateCachedQuery, plancache.c:"
# rm_redo_error_callback (xlogrecovery.c), and RmgrNotFound (rmgr.c) for a record of an extension that is not loaded
_REDO: Final = re.compile(r"CONTEXT:  (WAL redo at \S+ for [\w/]+)|FATAL:  \w+: (resource manager with ID \d+ not \w+)")
_FATAL: Final = re.compile(r"(?:FATAL|PANIC):  (\w{5}): ")
_OF_THE_MACHINE: Final = ("53", "57", "58030")  # SQLSTATEs: insufficient resources, a shutdown, an I/O error
_STARTUP_ENDED: Final = re.compile(r"LOG:  \w+: startup process \(PID \d+\) (exited with exit code 1|.* signal 6:)")
# A PANIC, and the postmaster's message about a child whose end stops the server (LogChildExit, postmaster.c)
_CRASH: Final = re.compile(r"PANIC:  |LOG:  \w+: .* \(PID \d+\) was terminated by signal ")
_NO_SPACE: Final = re.compile(r'(?m)^FATAL:  53100: could not \w+ (to )?file "pg_wal/')  # XLogFileInit, xlog.c
# A timeout or a cancellation, with its further lines (ProcessInterrupts, postgres.c). NOWAIT has another text
_TIMEOUT: Final = re.compile(
    r"(?m)^(?:ERROR:  \w+: canceling statement due to (?:statement timeout|lock timeout|user request)"
    r"|FATAL:  \w+: terminating connection due to transaction timeout).*"
    r"(?:\n(?:\t|(?:QUERY|CONTEXT|LOCATION|STATEMENT):).*)*"
)
_ADVISORY_LOCK: Final = re.compile(r"(?i)pg_advisory_(xact_)?lock")
FULL_S: Final = 10.0  # seconds for which the WAL receiver may keep failing for lack of space
RETRY_S: Final = 2.0  # it tries far more often
_PASSWORD: Final = re.compile(
    r"""(?xi)
    ( password \s+ (?=e?'|\$\w*\$) | password \s*=\s*  # what stays: in SQL, in a connection string, in a URI
    | postgres(?:ql)?://[^\s:/@]*: (?=[^\s/@]*@) | (?=SCRAM-SHA-256\$) )
    (?: e'(?:[^'\\\n]|''|\\.|\n\t)*'?  # PostgreSQL indents the further lines of a statement
      | ''(?:[^'\n]+)''                # in a connection string that is a literal itself
      | '(?:[^'\n]|''|\n\t)*'?
      | (\$\w*\$) (?:.*?\2|.*)
      | (?<=:) [^\s/@]*
      | (?: \\[ ] | [^\s'"] | ['"](?=\w) )+ )
    """
)


def may_have_password(text: str) -> bool:
    """Return whether a text might contain a password. This check is far faster than the full search."""
    lower = text.lower()
    return "password" in lower or "scram-sha-256$" in lower or "://" in lower


def hide_passwords(text: str) -> str:
    """Mask passwords and verifiers in a log excerpt. PostgreSQL logs the text of failed statements."""
    return _PASSWORD.sub(r"\1[hidden]", text) if may_have_password(text) else text


def count_timeouts(text: str) -> int:
    """Count the statements in a log excerpt that have timed out or were cancelled, except for advisory locks."""
    if " due to " not in text:
        return 0
    return sum(not _ADVISORY_LOCK.search(message) for message in _TIMEOUT.findall(text))


class RedoFailure:
    """Finds in the server log the WAL record at which the startup process failed. The result contains no row data."""

    def __init__(self) -> None:
        self.reason = ""  # empty unless the startup process has exited at a record
        self._record = self._code = ""  # the last record that the log has named, and the last fatal error's SQLSTATE

    def read(self, text: str) -> None:
        """Scan the next lines of the server log for a replay failure."""
        if not any(word in text for word in ("FATAL:", "PANIC:", "WAL redo", "startup process")):
            return
        for line in text.splitlines():
            if fatal := _FATAL.match(line):
                self._code = fatal[1]
            if (redo := _REDO.match(line)) and self._code and not self._code.startswith(_OF_THE_MACHINE):
                self._record = redo[1] or redo[2]
            if self._record and _STARTUP_ENDED.match(line):
                self.reason = f"PostgreSQL cannot replay the WAL ({self._record}): see the log of its pod"


class CrashReport:
    """Finds PostgreSQL's first message about a crash."""

    def __init__(self) -> None:
        self.text = ""  # empty unless a process has crashed, or the startup process has failed
        self._fatal = ""  # the last FATAL error. Most of them only end a session

    def read(self, text: str) -> None:
        """Scan the next lines of the server log for a crash."""
        if self.text or not any(word in text for word in ("FATAL:", "PANIC:", " (PID ")):
            return
        for line in text.splitlines():
            if line.startswith("FATAL:  "):
                self._fatal = line
            elif _CRASH.match(line):
                self.text = self.text or line
            elif _STARTUP_ENDED.match(line):
                self.text = self.text or self._fatal


class FullDisk:
    """Detects that the WAL receiver keeps failing for lack of disk space. PostgreSQL would retry forever."""

    def __init__(self) -> None:
        self._first = self._last = float("-inf")  # monotonic times of the latest series of failures

    def read(self, text: str) -> None:
        """Scan the next lines of the server log for disk-full errors in pg_wal."""
        if "53100" in text and _NO_SPACE.search(text):
            now = time.monotonic()
            if now - self._last > RETRY_S:
                self._first = now
            self._last = now

    def has_lasted(self, now: float) -> bool:
        """Return whether the disk-full errors are still occurring, and began more than FULL_S seconds ago."""
        return now - self._last <= RETRY_S and self._last - self._first > FULL_S


class ServerLog(TextLog):
    """Reads PostgreSQL's log of plain text, and hides the passwords in it."""

    def __init__(self, pipe: int, on_text: Callable[[str], object], on_given_up: Callable[[], object]) -> None:
        super().__init__(pipe, lambda text: on_text(hide_passwords(text)), GIVEN_UP, on_given_up)
