"""Collects an agent's audit log and server log records: numbers them, and queues them for export.

Audit records are also printed to standard output.
"""

import json
import secrets
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Any, Final

from borealis_engine.contract.audit import LogEvent, LogExport, LogName, RecordKind, render_time
from borealis_engine.contract.status import LogStatus
from borealis_engine.offsite.audit.backlog import LIMIT, Backlog
from borealis_engine.offsite.audit.layout import render_record
from borealis_engine.volume.transport.tasks import watch_job

TICKETS: Final = 10_000  # maximum number of token identities waiting for the server to log their login
SERVER_KINDS: Final = (RecordKind.MESSAGE, RecordKind.STARTED, RecordKind.STOPPED, RecordKind.GAP)


class LogTrail:
    """Collects the audit log and server log records of one agent process. Implements `LogSink`."""

    def __init__(
        self,
        export: LogExport,
        *,
        cluster: str,
        instance: str,
        print_lines: Callable[[str], object],
        limit: int = LIMIT,
    ) -> None:
        """Create an upload queue for each log that `export` enables.

        `print_lines` writes to standard output. `limit` is the maximum size of each queue in bytes.
        """
        self.export = export
        self.cluster = cluster
        self.instance = instance
        self.run = secrets.token_hex(6)
        self.began = time.time()
        self.status = LogStatus(proxy_logins=export.audit is not None)
        kept = limit if export.url else 0
        self.backlogs = {log: Backlog(log, self.run, partial(self._render, log), kept) for log in export.retention_days}
        self._print_lines = print_lines
        self._adding = threading.Lock()  # keeps the printed lines in the order of their sequence numbers
        self._identities: dict[str, str] = {}  # by ticket, the oldest first
        self._noting = threading.Lock()  # guards `_identities` and `status`; nothing waits while it is held
        self._thread = ThreadPoolExecutor(1, "audit")  # adds the events of the event loop, in order

    def add(self, events: Sequence[LogEvent]) -> None:
        """Queue events for export, each in the logs (audit, server) to which it belongs."""
        audit = self.backlogs.get(LogName.AUDIT)
        server = self.backlogs.get(LogName.SERVER)
        with self._adding:
            if server is not None:
                for event in events:
                    if event.kind in SERVER_KINDS and not event.proxy:
                        server.add(event)
            if audit is not None and (lines := [audit.add(event) for event in events if self._is_audited(event)]):
                self._print_lines("\n".join(lines))

    def add_soon(self, kind: RecordKind, message: str, action: str = "") -> Future[None]:
        """Add an event that the agent itself generates. A worker thread adds it, so the event loop does not block."""
        event = LogEvent(time=render_time(time.time()), kind=kind, message=message, action=action)
        job = self._thread.submit(self.add, [event])
        watch_job(job, "the audit log")
        return job

    def note_action(self, action: str, message: str) -> None:
        """Record an action of the operator in the audit log."""
        self.add_soon(RecordKind.OPERATOR, message, action)

    def note_identity(self, ticket: str, identity: str) -> None:
        """Remember the external identity behind a token login, until the login appears in the server's log.

        `ticket` identifies the login. When too many entries are pending, the oldest is evicted, since its client must
        have disconnected without completing the login.
        """
        with self._noting:
            self._identities[ticket] = identity
            if len(self._identities) > TICKETS:
                del self._identities[next(iter(self._identities))]

    def take_identity(self, ticket: str) -> str:
        """Remove and return the external identity that authenticated a token login; empty if none is stored.

        `ticket` identifies the login, as in the earlier call of `note_identity`.
        """
        with self._noting:
            return self._identities.pop(ticket, "")

    def note_unaudited(self, reason: str) -> None:
        """Report in the status why statements cannot be audited, and add a gap record to the audit log."""
        if self.report(unaudited=reason) and reason:
            self.add_soon(RecordKind.GAP, f"statements are not recorded: {reason}")

    def report(self, **fields: Any) -> bool:
        """Update fields of the instance's audit and log export status (`LogStatus`). Return whether it changed."""
        with self._noting:
            before, self.status = self.status, replace(self.status, **fields)
            return self.status != before

    def _is_audited(self, event: LogEvent) -> bool:
        if event.kind is RecordKind.STATEMENT:
            return self.export.audit is not None and self.export.audit.covers(event.statement_class, event.role)
        return event.kind is not RecordKind.MESSAGE

    def _render(self, log: str, event: LogEvent, sequence: int) -> str:
        where = {"log": log, "cluster": self.cluster, "instance": self.instance, "run": self.run}
        return json.dumps(render_record(event, **where, sequence=sequence), separators=(",", ":"))
