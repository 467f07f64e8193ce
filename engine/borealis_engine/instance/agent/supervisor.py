"""Restarts an instance after each failure. Each run, called an incarnation, has one server and ends at any error.

Invariant: however a run stops, `Supervised.end` discards its server and data directory before the next run begins.
"""

import asyncio
import logging
from contextlib import suppress
from typing import Final, Protocol

from borealis_engine.instance.agent.attachment import Attachment
from borealis_engine.service.host.errors import InstanceError
from borealis_engine.volume.client.errors import Cause, VolumeError
from borealis_engine.volume.transport.tasks import await_event

log = logging.getLogger(__name__)
AGAIN_S: Final = 0.1  # seconds before the next incarnation; doubled after each one in a row that did not serve
# After this many such incarnations the process exits: a new one may work, and Kubernetes shows its restarts
MAX_FAILED_STARTS: Final = 6


class Supervised(Protocol):
    """The role that an instance plays: `Instance` serves clients, and `Materializer` makes images."""

    @property
    def attachment(self) -> Attachment:
        """The instance's replica of the volume, and its state."""

    async def serve(self) -> None:
        """Start a database server on the volume, and run it until an error requires a restart."""

    async def drain(self, serving: asyncio.Task[None]) -> None:
        """Let clients finish after SIGTERM. `serving` is the task that runs `serve`; it is cancelled afterwards."""

    async def end(self, reason: str, cause: Cause) -> None:
        """Stop the database server, discard its data directory, and reset the state that belongs to this run."""


class Supervisor:
    """Restarts the database server of an instance or a materializer whenever it fails."""

    def __init__(self, role: Supervised) -> None:
        self._role = role
        self._attachment = role.attachment

    async def run(self, stopping: asyncio.Event) -> bool:
        """Run until `stopping` is set, and return True; or return False if a new process is needed.

        No server process and no data directory is left behind.
        """
        unserved = 0
        while True:
            expected, cause = await self._run_once(stopping)
            unserved = 0 if self._attachment.state.served else unserved + 1
            if self._attachment.crashes.error or self._attachment.cache_report.ended_by:
                # A new process would fail in the same way, and report nothing meanwhile
                unserved = min(unserved, MAX_FAILED_STARTS - 1)
            is_planned = cause in (Cause.BACKTRACK, Cause.PAUSED)  # clients wait for the next incarnation
            if not stopping.is_set() and expected and unserved < MAX_FAILED_STARTS and not is_planned:
                with suppress(TimeoutError):
                    async with asyncio.timeout(AGAIN_S * 2**unserved):
                        await stopping.wait()
            if stopping.is_set() or not expected or unserved >= MAX_FAILED_STARTS:
                await self._attachment.wait_deleted()
                return stopping.is_set()

    async def _run_once(self, stopping: asyncio.Event) -> tuple[bool, Cause]:
        """Start a server, and run the instance until it stops. Return whether the stop was expected, and its cause."""
        self._attachment.state.begin_incarnation()
        serving = asyncio.create_task(self._role.serve(), name="the agent")
        try:
            await await_event(stopping, serving)
            if not serving.done():
                await self._role.drain(serving)
        finally:
            error = serving.exception() if serving.done() and not serving.cancelled() else None
            expected = error is None or isinstance(error, InstanceError | VolumeError)
            if not expected:
                log.error("the agent failed with an unexpected error and will exit", exc_info=error)
            serving.cancel()
            await asyncio.gather(serving, return_exceptions=True)
            cause = getattr(error, "cause", Cause.OTHER) if error else Cause.STOPPED
            await self._role.end(str(error) if error else "stopping", cause)
        return expected, cause
