"""The protocol by which a server and its agent hand over the events of the audit log and of the exported server log."""

from collections.abc import Sequence
from typing import Protocol

from borealis_engine.contract.audit import LogEvent, LogExport
from borealis_engine.contract.status import LogStatus


class LogSink(Protocol):
    """Receives the audit and server log events of all servers that one agent starts. Thread-safe."""

    @property
    def export(self) -> LogExport:
        """The settings that select which events are recorded. The sink discards any other event."""

    @property
    def status(self) -> LogStatus:
        """The status of recording and export, for the operator."""

    def add(self, events: Sequence[LogEvent]) -> None:
        """Record events. This may wait a second for standard output, so the event loop must not call it."""

    def note_action(self, action: str, message: str) -> None:
        """Record an administrative action on the cluster in the audit log. This does not block."""

    def note_identity(self, ticket: str, identity: str) -> None:
        """Remember whom a login token has authenticated. `ticket` is the unique name of the login in the server log."""

    def take_identity(self, ticket: str) -> str:
        """Return and forget the identity behind a token login, or an empty string if it is unknown.

        `ticket` is the unique name under which that login appears in the server log.
        """

    def note_unaudited(self, reason: str) -> None:
        """Report why the server cannot record statements, with the remedy; an empty string if it can."""
