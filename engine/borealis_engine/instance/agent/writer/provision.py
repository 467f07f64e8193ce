"""Applies the operator's specification of roles and databases to the writer, and reverts any drift from it.

Invariant: the digest in the status belongs to a specification that was applied since this instance became the writer.
Every EVERY_S seconds a check reverts changes to the master user, or reports the problem in `fault`. The databases and
roles of Database and DatabaseRole objects, and then extensions, are created in the background, so that nothing waits
for them. Every EXTENSIONS_EVERY_S seconds they are repaired, and `declared` and `extensions` report on them.
`collations` lists the outdated collations, and `keyless` the tables without a primary key.

Every SQL change produces log, so without new log the check runs only every IDLE_S, in case a password has expired.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from borealis_engine.contract.status import DatabaseSpec
from borealis_engine.instance.agent.writer.optional_tasks import OptionalTasks
from borealis_engine.instance.sql_engine.writer import Provisioner
from borealis_engine.service.host.errors import ServerDied, SpecInvalid, StatementFailed
from borealis_engine.service.rest import is_resting, sleep_or_rest
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.transport.tasks import start_task

log = logging.getLogger(__name__)
EVERY_S: Final = 5.0
IDLE_S: Final = 30.0
EXTENSIONS_EVERY_S: Final = 60.0
EXTENSIONS_IDLE_S: Final = 300.0  # the interval while there is no new log


class Provision:
    """Creates and maintains, on the writer, the roles, databases and extensions that the operator specifies.

    Call `end` when the instance stops being the writer.
    """

    def __init__(
        self,
        on_change: Callable[[], None],
        log_end: Callable[[], object] = object,
        optional: OptionalTasks | None = None,
        history: Callable[[], History] = tuple,
    ) -> None:
        """Prepare to apply the operator's specification of roles, databases and extensions.

        `log_end` returns a value that changes whenever the durable log grows, so that checks for drift can be skipped
        while nothing is written. The default returns a new value each time, so no check is skipped.

        `optional` delays the start of the checks while the writer's nonessential background tasks are suspended.
        `history` returns the volume's epoch history.
        """
        self.digest = ""  # digest of the applied specification; empty until then
        # Why the Secret's password does not work, or a new specification cannot be applied; empty if all is well
        self.fault = ""
        self.extensions: Mapping[str, str] = {}  # extension -> why it is not usable; empty if it is
        self.declared: Mapping[str, str] = {}  # see `InstanceStatus.declared`
        self.collations: tuple[str, ...] = ()  # the outdated ones, each with its remedy
        self.keyless: tuple[str, ...] = ()
        self._on_change = on_change
        self._log_end = log_end
        self._history = history
        self._optional = optional or OptionalTasks()
        self._applying = asyncio.Lock()  # held by whatever changes the master user
        self._watches: list[asyncio.Task[None]] = []

    async def apply(self, provisioner: Provisioner, spec: DatabaseSpec, leading: Callable[[], bool]) -> bool:
        """Apply the operator's specification of roles and databases, and start the periodic checks for drift.

        Return False if `leading` reports that this instance is no longer the writer. Raise SpecInvalid, with the
        reason, if the server rejects the specification.
        """
        async with self._applying:
            if not leading():
                return False
            if self.digest == spec.digest:
                return True
            self._stop_watch()
            self.digest = ""  # if this fails halfway, a return to the previous specification must apply it again
            try:
                await provisioner.apply_spec(spec)
            except SpecInvalid as error:
                self._report_fault(str(error))
                raise
            if not leading():
                return False
            log.info("applied the operator's specification of roles and databases")
            self.digest = spec.digest
            self.fault = ""
            self._on_change()
            watches = {
                "the maintenance of the master user and extensions": self._keep(provisioner, spec),
                "the check of collations": provisioner.watch_collations(spec, self._note_collations),
                "the search for tables without a key": provisioner.watch_keyless(self._note_keyless),
            }
            self._watches = [start_task(self._optional.defer(work), name) for name, work in watches.items()]
            return True

    def end(self) -> None:
        """Stop the checks of roles and databases, and clear their results: this instance is no longer the writer."""
        self._stop_watch()
        self.digest = ""
        self.fault = ""
        self.extensions = {}
        self.collations = ()
        self.keyless = ()
        self.declared = {}

    def _stop_watch(self) -> None:
        while self._watches:
            self._watches.pop().cancel()

    async def _keep(self, provisioner: Provisioner, spec: DatabaseSpec) -> None:
        """Periodically reapply the databases, roles, extensions and master password in `spec`, until cancelled."""
        loop = asyncio.get_running_loop()
        made_at = -EXTENSIONS_EVERY_S
        checked_at = loop.time()
        # The ends of the log before the last checks. One check may miss a commit that is durable, but not yet visible
        checked = deque[object](maxlen=2)
        made_end = None  # the log's end when extensions were last repaired while idle, with no client in the way
        while True:
            is_unchanged = is_resting() and self._log_end() == made_end
            interval = EXTENSIONS_IDLE_S if is_unchanged else EXTENSIONS_EVERY_S
            if loop.time() - made_at >= interval:
                made_at = loop.time()
                made_end = self._log_end() if is_resting() else None
                await self._declare(provisioner, spec)
                await self._extend(provisioner, spec)
            await sleep_or_rest(EVERY_S)
            end = self._log_end()
            if list(checked) != [end, end] or loop.time() - checked_at >= IDLE_S - EVERY_S / 2:
                checked_at = loop.time()
                checked.append(end if await self._check_master(provisioner, spec) else None)

    async def _check_master(self, provisioner: Provisioner, spec: DatabaseSpec) -> bool:
        """Revert any SQL change to the master user's password or access. Return False if that could not be done."""
        try:
            async with self._applying:
                await provisioner.keep_master(spec)
        except SpecInvalid as error:
            self._report_fault(str(error))
            return False
        except (ServerDied, StatementFailed) as error:
            log.warning("could not check whether the master user can log in: %s", error)
            return False
        self._report_fault("")
        return True

    async def _declare(self, provisioner: Provisioner, spec: DatabaseSpec) -> None:
        """Apply the Database and DatabaseRole objects in `spec`, and record each one's error, if any, in `declared`."""
        rewound_at = max((entry.backtrack.at for entry in self._history() if entry.backtrack), default=0.0)
        databases = tuple(replace(each, is_rewound=0 < each.declared_at < rewound_at) for each in spec.databases)
        roles = tuple(replace(each, is_rewound=0 < each.declared_at < rewound_at) for each in spec.roles)
        spec = replace(spec, databases=databases, roles=roles)
        try:
            found = await provisioner.keep_declared(spec) if spec.databases or spec.roles else {}
        except (ServerDied, StatementFailed) as error:
            log.warning("could not apply the declared databases and roles: %s", error)
            found = {}
        if found != self.declared:
            self.declared = found
            self._on_change()

    async def _extend(self, provisioner: Provisioner, spec: DatabaseSpec) -> None:
        """Create the missing extensions and store the result."""
        try:
            found = await provisioner.ensure_extensions(spec)
        except (ServerDied, StatementFailed) as error:
            log.warning("could not check whether the requested extensions are installed: %s", error)
            return
        for place, why in found.items():
            if why and self.extensions.get(place) != why:
                log.warning("could not set up extension %s: %s", place, why)
        if found != self.extensions:
            self.extensions = found
            self._on_change()

    def _note_collations(self, found: tuple[str, ...]) -> None:
        if found != self.collations:
            self.collations = found
            for finding in found:
                log.warning("%s", finding)
            self._on_change()

    def _note_keyless(self, found: tuple[str, ...]) -> None:
        if found != self.keyless:
            self.keyless = found
            self._on_change()

    def _report_fault(self, fault: str) -> None:
        if fault != self.fault:
            self.fault = fault
            if fault:
                log.warning("%s", fault)
            self._on_change()
