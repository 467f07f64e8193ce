"""The operator's settings on this instance: which of the user's parameters are in force, which are refused, and why.

Invariant: no parameter keeps the database from running, and a bad one affects only itself. A parameter that the server
refuses, or with which a trial start fails, is reported, and keeps its last accepted value. If the server still does not
start, it starts with fewer parameters, and at last without any.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from borealis_engine.contract.settings import SLOT_PARAMETERS, Settings, list_slot_needs
from borealis_engine.contract.topology import Topology
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.settings.admission import ClientLogins, require_well_formed
from borealis_engine.instance.agent.settings.kept_settings import keep_settings, read_kept_settings
from borealis_engine.instance.agent.settings.vetting import Vetting
from borealis_engine.instance.logins.attempts import LoginCounters
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.instance.sql_engine.setup import InstanceSetup, Purpose, ServerConfiguration
from borealis_engine.instance.sql_engine.values import Vetted
from borealis_engine.service.host.errors import ServerDied, StartFailed

log = logging.getLogger(__name__)
type Make = Callable[[ServerConfiguration], Awaitable[Replica]]
LONGEST: Final = 400  # characters of a reason, which is part of every status message


def parse_settings(text: str | bytes) -> Settings:
    """Parse Settings. Raise ValueError with the reason if they are malformed."""
    try:
        settings = Settings.from_json(text)
    except (AttributeError, TypeError) as error:
        raise ValueError(f"not an object with the fields of Settings: {error}") from error
    for parameters in (settings.parameters, settings.fallbacks):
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
    """Applies the user's parameters to this instance's server, and tracks which are in effect, refused or pending.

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
        """Start with the settings that an earlier container of this pod has saved, or else with `wanted`.

        `wanted` comes from the pod's environment, so it dates from the pod's creation.
        """
        self._wanted = read_kept_settings(setup.run) or wanted  # the latest settings from the operator
        self.logins = ClientLogins(engine, counters or LoginCounters(), setup.logs)
        self._full = False  # the storage nodes have no space, so the server is read-only whatever the user wants
        self.topology = Topology()  # the latest from the operator
        self._on_topology = on_topology
        self.in_force: Settings | None = None  # None while no server runs
        self.refused: Mapping[str, str] = {}  # name -> reason
        self.pending: tuple[str, ...] = ()  # names that need a restart of the server
        self._engine = engine
        self._setup = setup
        self._purpose = purpose
        self._vetting = Vetting(engine, setup)
        self._attempted: Mapping[str, str] = {}  # the parameters with which the last start began
        self._for_slots: Mapping[str, str] = {}  # see `protect_slots`; settings with another digest reset them
        self._lock = asyncio.Lock()  # guards the settings in force

    @property
    def wanted(self) -> Settings:
        """Return the latest settings from the operator."""
        return self._wanted

    @property
    def digest(self) -> str:
        """Return the hash of the settings that the running server uses; empty if none have been applied."""
        return self.in_force.digest if self.in_force else ""

    def want(self, settings: Settings) -> None:
        """Record the operator's latest settings, which the next `start` or `apply` puts into effect.

        The login policy in them applies to token checks immediately. If that policy lacks the Kubernetes API server's
        token signing keys, the previously known keys are kept.
        """
        known = self._wanted.logins
        policy = settings.logins
        if known and policy and policy.kubernetes is None:
            settings = replace(settings, logins=replace(policy, kubernetes=known.kubernetes))
        if settings.digest != self._wanted.digest:
            self._for_slots = {}
        self._wanted = settings
        keep_settings(self._setup.run, settings)
        self.logins.enforce(settings.logins)

    def protect_slots(self, server: Server) -> bool:
        """Return whether the server must restart before promotion, because its parameters would drop logical slots.

        If so, the next start overrides those parameters. The operator normally withholds such parameter changes, but it
        does not know the slots of a volume taken over from another DBCluster, nor a slot created a moment ago.
        """
        consumers = server.consumers
        needs = list_slot_needs(self._attempted, len(consumers.stored) if consumers else 0)
        self._for_slots = {**self._for_slots, **needs}
        return bool(needs)

    def forget(self) -> None:
        """Record that the server has stopped, so no settings are in effect."""
        self.in_force = None
        self.refused = {}
        self.pending = ()
        self._full = False

    async def start(self, make: Make, *, floor: Mapping[str, int] | None = None, leads: bool = False) -> Replica:
        """Start the server with the user's parameters. If it fails to start, retry with fewer of them.

        `make` starts a server with a given configuration, and cleans up if it raises. `floor` has the minimum values
        that replay requires for max_connections and similar settings. `leads` means that the server is being started to
        become the writer.
        """
        async with self._lock:
            settings = self._wanted
            self.logins.enforce(settings.logins)
            vetted = await self._vetting.vet(settings)
            base = ServerConfiguration(purpose=self._purpose, floor=floor or {}, leads=leads)
            configuration = self._choose(base, settings, vetted)
            self._attempted = configuration.parameters
            try:
                replica = await make(configuration)
            except StartFailed as error:
                if not vetted.accepted:
                    raise
                why = f"{self._engine.title} did not start with the parameters: {error.log_tail or error}"
                log.error("%s", why)
                replica, vetted = await self._start_with_less(make, configuration, settings, why)
            self._vetting.started_with = vetted.accepted
            await self._note_outcome(replica.server, settings, vetted)
        return replica

    async def _start_with_less(
        self, make: Make, configuration: ServerConfiguration, settings: Settings, why: str
    ) -> tuple[Replica, Vetted]:
        """Retry a failed server start, leaving out the user's parameters that also fail in a trial start.

        If that fails too, try the last accepted parameters, then only those that replication slots need, and finally no
        user parameters at all.
        """
        self._vetting.distrust()
        tried = await self._vetting.vet(settings, on_trial=True, alone=True)
        choices = [tried.accepted]
        if settings.fallbacks:
            choices.append((await self._vetting.vet(replace(settings, parameters=settings.fallbacks))).accepted)
        choices.append({name: value for name, value in tried.accepted.items() if name in SLOT_PARAMETERS})

        async def start_with(parameters: Mapping[str, str]) -> tuple[Replica, Vetted]:
            left_out = {name: why for name, value in tried.accepted.items() if parameters.get(name) != value}
            replica = await make(replace(configuration, parameters=parameters))
            return replica, Vetted(accepted=parameters, refused={**left_out, **tried.refused})

        for parameters in filter(None, choices):
            with suppress(ServerDied):
                return await start_with(parameters)
        return await start_with({})

    async def apply(self, server: Server) -> None:
        """Apply the wanted settings to a running server. Raise ServerDied if it does not answer.

        New parameters are first tested by a trial start, which takes seconds.
        """
        settings = self._wanted
        if settings == self.in_force:
            return
        # Without the lock, so that `restrict` does not have to wait
        vetted = await self._vetting.vet(settings, on_trial=True)
        async with self._lock:
            if not server.process.alive:
                raise ServerDied(f"{self._engine.title} has ended; the next one starts with the parameters")
            await server.configure(self._choose(server.configuration, settings, vetted))
            await self._note_outcome(server, settings, vetted)

    def _choose(self, base: ServerConfiguration, settings: Settings, vetted: Vetted) -> ServerConfiguration:
        """Return `base` updated with the settings and the accepted parameters."""
        read_only = settings.read_only or self._full
        admission = self.logins.admission(settings.logins)
        parameters = {**vetted.accepted, **self._for_slots}
        base = replace(base, write_protected=settings.write_protected)
        return replace(base, parameters=parameters, read_only=read_only, admission=admission, topology=self.topology)

    async def set_topology(self, topology: Topology, server: Callable[[], Server | None]) -> None:
        """Record the list of the cluster's serving instances, and pass it to the database server if one runs.

        Raise ServerDied if the server cannot be reconfigured.
        """
        async with self._lock:
            if self.in_force is not None and (running := server()) is not None:
                await running.configure(replace(running.configuration, topology=topology))
            self.topology = topology
        self._on_topology()

    async def restrict(self, server: Server, full: bool) -> None:
        """Make new transactions read-only if the storage nodes are `full`, or lift that restriction.

        The user's own read_only setting stays in effect.
        """
        async with self._lock:
            self._full = full
            read_only = full or (self.in_force or self._wanted).read_only
            if server.configuration.read_only != read_only:
                await server.configure(replace(server.configuration, read_only=read_only))

    async def _note_outcome(self, server: Server, settings: Settings, vetted: Vetted) -> None:
        """Ask the server which parameters are refused or need a restart, and store that with the settings in force."""
        report = await server.review_parameters()
        refused = {**report.refused, **vetted.refused}
        if any(settings.fallbacks.get(name) not in (None, vetted.accepted.get(name)) for name in report.refused):
            # Only the running server has noticed these
            vetted = await self._vetting.vet(settings, refused=refused)
            await server.configure(self._choose(server.configuration, settings, vetted))
            report = await server.review_parameters()
        in_force = {name: value for name, value in vetted.accepted.items() if name not in report.refused}
        self.refused = {
            name: why[:LONGEST] + _describe_fallback(name, settings, in_force)
            for name, why in {**report.refused, **refused}.items()
        }
        self.in_force = settings
        self.pending = report.pending
        log.info(
            "parameters in force: %d, refused: %d, waiting for a restart: %d",
            len(in_force),
            len(self.refused),
            len(self.pending),
        )
        for name, why in self.refused.items():
            log.warning("parameter %s is refused: %s", name, why)


def _describe_fallback(name: str, settings: Settings, in_force: Mapping[str, str]) -> str:
    if name not in settings.fallbacks or name not in in_force:
        return ""
    return f" (it remains {in_force[name][:LONGEST]})"
