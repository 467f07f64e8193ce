"""The operator's settings on this instance: which of the user's parameters are in force, which are refused, and why.

Invariant: no parameter keeps the database from running, and a bad one affects only itself. A parameter that the server
refuses, or with which a trial start fails, is left out and reported. If the server still does not start, it starts
without any.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeAlias

from borealis_engine.agent.admission import ClientLogins, require_well_formed
from borealis_engine.agent.kept_settings import keep_settings, read_kept_settings
from borealis_engine.agent.replica import Replica
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.topology import Topology
from borealis_engine.host.errors import CommandFailed, ServerDied, StartFailed
from borealis_engine.host.memory import memory, memory_limit
from borealis_engine.logins.attempts import LoginCounters
from borealis_engine.sql_engine.engine import SqlEngine
from borealis_engine.sql_engine.server import Server
from borealis_engine.sql_engine.setup import InstanceSetup, Purpose, ServerConfiguration
from borealis_engine.sql_engine.values import Vetted

log = logging.getLogger(__name__)
Make: TypeAlias = Callable[[ServerConfiguration], Awaitable[Replica]]
LONGEST: Final = 400  # characters of a reason, which is part of every status message


def parse_settings(text: str | bytes) -> Settings:
    """Parse Settings. Raise ValueError with the reason if they are malformed."""
    try:
        settings = Settings.from_json(text)
    except (AttributeError, TypeError) as error:
        raise ValueError(f"not an object with the fields of Settings: {error}") from error
    parameters = settings.parameters
    if not isinstance(parameters, dict) or not all(isinstance(each, str) for each in parameters.values()):
        raise ValueError("parameters must map names to strings")
    if not isinstance(settings.read_only, bool) or not isinstance(settings.digest, str):
        raise ValueError("read_only must be true or false, digest a string")
    if not isinstance(settings.insights, bool):
        raise ValueError("insights must be true or false")
    if settings.size and not all(isinstance(each, int) for each in (settings.size.cpu, settings.size.memory)):
        raise ValueError("size must have whole numbers")
    if not all(isinstance(name, str) for names in settings.extensions.values() for name in names):
        raise ValueError("extensions must map databases to lists of names")
    if settings.logins:
        require_well_formed(settings.logins)
    return settings


class Tuning:
    """The parameters that the user wants, and those in force here.

    `forget` resets what depends on a running server.
    """

    def __init__(
        self,
        engine: SqlEngine,
        setup: InstanceSetup,
        wanted: Settings,
        purpose: Purpose = Purpose.CLIENTS,
        counters: LoginCounters | None = None,
        on_topology: Callable[[], None] = lambda: None,
    ) -> None:
        """`wanted` are the settings of the pod's environment. Those that an earlier container has kept come first."""
        self._wanted = read_kept_settings(setup.run) or wanted  # the latest settings from the operator
        self.logins = ClientLogins(engine, counters or LoginCounters(), setup.logs)
        self._full = False  # the storage nodes have no space, so the server is read-only whatever the user wants
        self.topology, self._on_topology = Topology(), on_topology  # the latest from the operator
        self.in_force: Settings | None = None  # None while no server runs
        self.refused: Mapping[str, str] = {}  # name -> reason
        self.pending: tuple[str, ...] = ()  # names that need a restart of the server
        self._engine, self._setup, self._purpose = engine, setup, purpose
        # The parameters that were vetted last, and the result
        self._asked: tuple[Mapping[str, str], Vetted] = ({}, Vetted())
        self._tried = False  # whether that result includes a trial start
        self._good: Mapping[str, str] = {}  # parameters with which the server has started here
        self._lock = asyncio.Lock()  # guards the settings in force
        self._vetting = asyncio.Lock()  # admits one vetting at a time

    @property
    def wanted(self) -> Settings:
        """Return the latest settings from the operator."""
        return self._wanted

    @property
    def digest(self) -> str:
        """Return the digest of the settings in force, or an empty string."""
        return self.in_force.digest if self.in_force else ""

    def want(self, settings: Settings) -> None:
        """Take the operator's latest settings, which the next `start` or `apply` puts into force.

        Tokens are checked by them at once. If they lack the API server's keys, the known ones stay.
        """
        known, policy = self._wanted.logins, settings.logins
        if known and policy and policy.kubernetes is None:
            settings = replace(settings, logins=replace(policy, kubernetes=known.kubernetes))
        self._wanted = settings
        keep_settings(self._setup.run, settings)
        self.logins.enforce(settings.logins)

    def forget(self) -> None:
        """Note that the server has ended and no settings are in force."""
        self.in_force, self.refused, self.pending, self._full = None, {}, (), False

    async def start(self, make: Make, *, floor: Mapping[str, int] | None = None, leads: bool = False) -> Replica:
        """Start the server with the parameters, or with fewer if it does not start.

        `make` starts it with a configuration, and leaves nothing behind if it raises. The other arguments are part of
        that configuration.
        """
        async with self._lock:
            settings = self._wanted
            self.logins.enforce(settings.logins)
            vetted = await self._vet(settings)
            base = ServerConfiguration(purpose=self._purpose, floor=floor or {}, leads=leads)
            configuration = self._choose(base, settings, vetted)
            try:
                replica = await make(configuration)
            except StartFailed as error:
                if not vetted.accepted:
                    raise
                why = f"{self._engine.title} did not start with the parameters: {error.log_tail or error}"
                log.error("%s", why)
                replica, vetted = await self._start_with_less(make, configuration, settings, why)
            self._good = vetted.accepted
            await self._note_outcome(replica.server, settings, vetted)
        return replica

    async def _start_with_less(
        self, make: Make, configuration: ServerConfiguration, settings: Settings, why: str
    ) -> tuple[Replica, Vetted]:
        """Start again without the parameters that fail in a trial. If that fails too, start without any."""
        self._good, self._tried = {}, False  # they have just failed, so an earlier success or trial proves nothing
        tried = await self._vet(settings, on_trial=True, alone=True)
        if tried.accepted:
            with suppress(ServerDied):
                return await make(replace(configuration, parameters=tried.accepted)), tried
        replica = await make(replace(configuration, parameters={}))
        return replica, Vetted(refused=dict.fromkeys(tried.accepted, why) | dict(tried.refused))

    async def apply(self, server: Server) -> None:
        """Apply the wanted settings to a running server. Raise ServerDied if it does not answer.

        New parameters are first tested by a trial start, which takes seconds.
        """
        settings = self._wanted
        if settings == self.in_force:
            return
        vetted = await self._vet(settings, on_trial=True)  # without the lock, so that `restrict` does not have to wait
        async with self._lock:
            if not server.process.alive:
                raise ServerDied(f"{self._engine.title} has ended; the next one starts with the parameters")
            await server.configure(self._choose(server.configuration, settings, vetted))
            await self._note_outcome(server, settings, vetted)

    def _choose(self, base: ServerConfiguration, settings: Settings, vetted: Vetted) -> ServerConfiguration:
        """Return a configuration with all that the settings decide."""
        read_only, admission = settings.read_only or self._full, self.logins.admission(settings.logins)
        return replace(
            base, parameters=vetted.accepted, read_only=read_only, admission=admission, topology=self.topology
        )

    async def set_topology(self, topology: Topology, server: Callable[[], Server | None]) -> None:
        """Take the operator's topology, and give it to the server if one runs. Raise ServerDied if that fails."""
        async with self._lock:
            if self.in_force is not None and (running := server()) is not None:
                await running.configure(replace(running.configuration, topology=topology))
            self.topology = topology
        self._on_topology()

    async def restrict(self, server: Server, full: bool) -> None:
        """Make new transactions read-only because the storage nodes are `full`, or end that.

        The user's own read_only stays.
        """
        async with self._lock:
            self._full = full
            read_only = full or (self.in_force or self._wanted).read_only
            if server.configuration.read_only != read_only:
                await server.configure(replace(server.configuration, read_only=read_only))

    async def _vet(self, settings: Settings, *, on_trial: bool = False, alone: bool = False) -> Vetted:
        """Divide the parameters into accepted and refused ones, and remember the result.

        The engine's programs check them. With `on_trial` a trial start does too, unless one with the same parameters
        has succeeded.
        """
        parameters = {**self._choose_defaults(settings), **settings.parameters}
        async with self._vetting:
            if settings.extensions:
                parameters = await asyncio.to_thread(self._engine.add_extension_parameters, parameters, settings)
            if self._asked[0] != parameters:
                vetted = await asyncio.to_thread(self._engine.vet, self._setup, parameters)
                self._asked, self._tried = (parameters, vetted), False
            vetted = self._asked[1]
            if on_trial and not self._tried:
                if vetted.accepted and vetted.accepted != self._good:
                    vetted = await self._try(vetted, alone=alone)
                self._asked, self._tried = (parameters, vetted), True
            return vetted

    def _choose_defaults(self, settings: Settings) -> Mapping[str, str]:
        """A DBInstance may have another class than its cluster, and in local mode no class limits the memory."""
        size = settings.size
        return self._engine.choose_defaults(size, memory_limit() or min(size.memory, memory())) if size else {}

    async def _try(self, vetted: Vetted, *, alone: bool) -> Vetted:
        proven_first = dict(sorted(vetted.accepted.items(), key=lambda each: self._good.get(each[0]) != each[1]))
        try:
            culprits = await asyncio.to_thread(self._engine.try_parameters, self._setup, proven_first, alone=alone)
        except (CommandFailed, OSError) as error:
            log.warning("the parameters are not tried by a start: %s", error)
            return vetted
        accepted = {name: value for name, value in vetted.accepted.items() if name not in culprits}
        return Vetted(accepted=accepted, refused={**vetted.refused, **culprits})

    async def _note_outcome(self, server: Server, settings: Settings, vetted: Vetted) -> None:
        """Ask the server which parameters are refused or need a restart, and store that with the settings in force."""
        report = await server.review_parameters()
        self.refused = {name: why[:LONGEST] for name, why in {**vetted.refused, **report.refused}.items()}
        self.in_force, self.pending = settings, report.pending
        log.info(
            "parameters in force: %d, refused: %d, waiting for a restart: %d",
            len(vetted.accepted) - len(report.refused),
            len(self.refused),
            len(self.pending),
        )
        for name, why in self.refused.items():
            log.warning("parameter %s is refused: %s", name, why)
