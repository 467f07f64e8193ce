"""Checks the user's parameters, and replaces each refused value with the last accepted one."""

import asyncio
import logging
from collections.abc import Mapping
from typing import Final

from borealis_engine.contract.settings import Settings
from borealis_engine.instance.sql_engine.engine import SqlEngine
from borealis_engine.instance.sql_engine.parameters import replace_refused
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.instance.sql_engine.values import Vetted
from borealis_engine.service.host.errors import CommandFailed
from borealis_engine.service.host.memory import memory, memory_limit

log = logging.getLogger(__name__)
type _Key = frozenset[tuple[str, str]]
REMEMBERED: Final = 4  # results; one vetting has a round for the engine's programs, and more for replaced values


class Vetting:
    """Validates one instance's parameters. Validation runs the engine's binaries, so its results are cached."""

    def __init__(self, engine: SqlEngine, setup: InstanceSetup) -> None:
        self.started_with: Mapping[str, str] = {}  # the server has started here with these, so they need no trial
        self._engine = engine
        self._setup = setup
        self._results: dict[_Key, Vetted] = {}  # the one that was used last comes last
        self._tried: set[_Key] = set()  # results that include a trial start
        self._lock = asyncio.Lock()

    def distrust(self) -> None:
        """Forget which parameter values have passed a real or trial server start, so that they are tested again.

        This is called after the server has failed to start.
        """
        self.started_with = {}
        self._tried.clear()

    async def vet(
        self,
        settings: Settings,
        *,
        on_trial: bool = False,
        alone: bool = False,
        refused: Mapping[str, str] | None = None,
    ) -> Vetted:
        """Validate the user's parameters, and return the accepted and the refused ones.

        A refused parameter that falls back to another value appears in both groups. The engine's programs check the
        values. With `on_trial`, a temporary server is also started with them. `alone` means that the instance's own
        server is not running, so no memory has to be left for it. `refused` names parameters that are known to be
        refused, with the reasons.
        """
        refused = dict(refused or {})
        async with self._lock:
            while True:
                parameters = await self._complete(replace_refused(settings, refused), settings)
                vetted = await self._check(parameters)
                unjudged = settings.parameters.keys() - refused.keys()
                if on_trial and unjudged.isdisjoint(vetted.refused):
                    vetted = await self._try(parameters, alone=alone)
                if unjudged.isdisjoint(vetted.refused):
                    return Vetted(accepted=vetted.accepted, refused={**vetted.refused, **refused})
                refused |= {name: why for name, why in vetted.refused.items() if name in unjudged}

    async def _complete(self, asked: Mapping[str, str], settings: Settings) -> Mapping[str, str]:
        """Return the user's parameters plus the instance class's defaults and the parameters that extensions need.

        The defaults use the memory that this pod really has. A DBInstance may have a different class than its cluster,
        and in local mode no memory limit is set.
        """
        size = settings.size
        defaults = self._engine.choose_defaults(size, memory_limit() or min(size.memory, memory())) if size else {}
        if not settings.extensions:
            return {**defaults, **asked}
        return await asyncio.to_thread(self._engine.add_extension_parameters, {**defaults, **asked}, settings)

    async def _check(self, parameters: Mapping[str, str]) -> Vetted:
        if not parameters:
            return Vetted()
        key = frozenset(parameters.items())
        if key in self._results:
            vetted = self._results.pop(key)
        else:
            vetted = await asyncio.to_thread(self._engine.vet, self._setup, parameters)
        self._results[key] = vetted
        for old in list(self._results)[:-REMEMBERED]:
            del self._results[old]
            self._tried.discard(old)
        return vetted

    async def _try(self, parameters: Mapping[str, str], *, alone: bool) -> Vetted:
        vetted = await self._check(parameters)
        key = frozenset(parameters.items())
        if key in self._tried or vetted.accepted in ({}, self.started_with):
            return vetted
        proven_first = dict(sorted(vetted.accepted.items(), key=lambda each: self.started_with.get(each[0]) != each[1]))
        try:
            culprits = await asyncio.to_thread(self._engine.try_parameters, self._setup, proven_first, alone=alone)
        except (CommandFailed, OSError) as error:
            log.warning("could not test the parameters with a trial start of the server: %s", error)
            culprits = {}
        accepted = {name: value for name, value in vetted.accepted.items() if name not in culprits}
        self._results[key] = Vetted(accepted=accepted, refused={**vetted.refused, **culprits})
        self._tried.add(key)
        return self._results[key]
