"""Compares this region's master password with the one that another region has set in the database.

Invariant: each request is answered by a comparison made after that request. An older result, such as one from before a
promotion, could be outdated, and could lead the operator to set a password that is no longer in use.

See docs/design/regions.md#the-master-password.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from borealis_engine.contract.status import DatabaseSpec, PasswordCheck
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.volume.transport.tasks import start_task

log = logging.getLogger(__name__)
EVERY_S: Final = 5.0


class PasswordWatch:
    """Checks periodically whether the master password in the Secret matches the one in the database."""

    def __init__(self, on_change: Callable[[], None], is_needed: Callable[[], bool]) -> None:
        """Create the master password check. Once started, it repeats until `is_needed` returns False."""
        self.result = PasswordCheck()
        self._on_change = on_change
        self._is_needed = is_needed
        self._task: asyncio.Task[None] | None = None

    def restart(self, server: Server, spec: DatabaseSpec) -> None:
        """Discard the last result, and start checking the master password in `spec` against the database.

        The check runs only if `spec.inherited`, which means that another region has set the password.
        """
        self.end()
        if spec.inherited:
            self._report(PasswordCheck(digest=spec.digest))
            self._task = start_task(self._compare(server, spec), "the check of the master password")

    def end(self) -> None:
        """Stop checking the master password against the database, and discard the last result."""
        if self._task is not None:
            self._task.cancel()
        self._task = None
        self._report(PasswordCheck())

    async def _compare(self, server: Server, spec: DatabaseSpec) -> None:
        while True:
            try:
                matches = await server.has_password(spec.master_username, spec.master_password)
            except (ServerDied, StatementFailed) as error:
                log.warning("could not check the master password: %s", error)
                matches = None
            self._report(PasswordCheck(digest=spec.digest, matches=matches))
            await asyncio.sleep(EVERY_S)
            if not self._is_needed():
                self._report(PasswordCheck())
                return

    def _report(self, result: PasswordCheck) -> None:
        if result != self.result:
            self.result = result
            self._on_change()
