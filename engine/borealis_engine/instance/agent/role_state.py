"""The role of an instance as its status shows it.

Invariant: the status names a role only once the instance has it, and every change is reported to the operator.
"""

import logging
import time
from collections.abc import Callable
from typing import Final

from borealis_engine.contract.progress import ProgressText
from borealis_engine.contract.status import Role
from borealis_engine.service.host.shared_lease import ClientRefusal

log = logging.getLogger(__name__)
REPORT_S: Final = 0.5  # minimum interval between progress updates while attaching


class RoleState:
    """An instance's role, readiness and status message. Only the methods change the fields."""

    def __init__(self, on_change: Callable[[], None], on_ready: Callable[[], None]) -> None:
        """Create the role state of a starting instance.

        `on_change` is called after every change. When the instance becomes ready, `on_ready` is called first.
        """
        self.role = Role.STARTING
        self.message = ""  # why the instance is in this role
        self.fit = False  # the instance does its role's work
        self.served = False  # this incarnation did useful work, so the next one starts without a backoff
        self.draining = False  # SIGTERM was received; never reset
        self.paused = False  # the agent holds new connections until its server can serve them
        self.has_endpoint = False  # the writer endpoint may lead to this instance
        self.set_refusal: Callable[[ClientRefusal], None] = lambda _: None  # called before the status changes
        self._on_change = on_change
        self._on_ready = on_ready
        self._progress = ProgressText(0.0)  # of the current step
        self._reported_at = 0.0  # when the progress was last reported

    @property
    def refuses_clients(self) -> bool:
        """Return whether the instance is a former writer that clients of the writer endpoint may still reach."""
        return self.has_endpoint and self.role is not Role.WRITER

    @property
    def ready(self) -> bool:
        """Return whether the instance is ready for new clients."""
        return self.fit and self.takes_connections

    @property
    def takes_connections(self) -> bool:
        """Return whether Kubernetes is to send clients here."""
        admits = self.fit and not self.refuses_clients
        return (admits or self.paused) and not self.draining

    def become(self, role: Role, message: str, *, ready: bool = False) -> None:
        """Enter a role, or stay in it with another message or readiness."""
        if role is not self.role:
            log.info("instance state changed to %s", role.value, extra={"role": role.value})
        self.role = role
        self.fit = ready
        self.message = message
        if ready:
            self.served = True
            self._update_refusal()
            self._on_ready()
        self._on_change()

    def set_endpoint(self, *, leads_here: bool) -> None:
        """Record whether the writer endpoint may lead to this instance."""
        self.has_endpoint = leads_here
        if self.fit:
            self._update_refusal()
        self._on_change()

    def _update_refusal(self) -> None:
        self.set_refusal(ClientRefusal.FORMER_WRITER if self.refuses_clients else ClientRefusal.NONE)

    def begin_incarnation(self) -> None:
        """Reset `served`, the flag that the current server has done useful work, before a new server starts."""
        self.served = False

    def mark_served(self) -> None:
        """Record that the current server has done useful work, even if it never became ready.

        The instance then restarts without a backoff delay when that server stops.
        """
        self.served = True

    def begin_draining(self) -> None:
        """Report the instance as not ready from now on, because it is shutting down."""
        self.draining = True
        log.info("draining connections before shutdown")
        self._on_change()

    def begin_step(self) -> None:
        """Reset the timer from which the remaining time is estimated, because a new startup step begins."""
        self._progress = ProgressText(time.monotonic())

    def tell_progress(self, step: str, done: int, size: int) -> None:
        """Show a startup step's progress, `done` of `size` bytes, in the status message. Updates are rate-limited."""
        now = time.monotonic()
        if self.role is Role.ATTACHING and now - self._reported_at >= REPORT_S:
            self._reported_at = now
            self.become(Role.ATTACHING, f"{step}: {self._progress.describe(done, size, now)}")
