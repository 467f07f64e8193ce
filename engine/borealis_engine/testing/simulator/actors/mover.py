"""Simulates the operator's switchover and failover between regions: the real `decide_move`, fed with stale statuses.

It also asks an instance to run for election while its region is the primary, and occasionally resends the volume
configuration.
"""

from dataclasses import replace
from typing import Final

from borealis_engine.contract.mandates import Move, MoveKind, MoveRequest, decide_move
from borealis_engine.contract.regions import GatewayStatus, GlobalConfig
from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.gateway import SimulatedGateway
from borealis_engine.testing.simulator.actors.operator import SimulatedOperator
from borealis_engine.testing.simulator.model.clockwork import Clockwork
from borealis_engine.testing.simulator.model.region_oracle import GlobalOracle

LOOK_S: Final = 0.06  # seconds between polls of the gateway
SLOW_PACE: Final = 5.0  # a switchover is abandoned after 6 simulated seconds, which is enough without faults
PUSHES_AGAIN: Final = 0.15


class SimulatedMover:
    """Reconciles the `spec.global` of one simulated region."""

    def __init__(
        self,
        *,
        world: Clockwork,
        operator: SimulatedOperator,
        gateway: SimulatedGateway,
        instances: list[SimulatedAgent],
        whole: GlobalOracle,
    ) -> None:
        self.request: MoveRequest | None = None  # what the spec says
        self.instances = instances  # those that it may promote
        self.pace = world.random.choice((SLOW_PACE, 20.0))  # how much faster its clock runs than simulation time
        self.pushes_again = PUSHES_AGAIN  # the fraction of polls after which it pushes the configuration
        self._world = world
        self._operator = operator
        self._gateway = gateway
        self._whole = whole
        self._now = 0.0
        world.after(LOOK_S * world.random.random(), self._look)

    @property
    def regions(self) -> GlobalConfig:
        """The region's stored global database configuration."""
        assert self._operator.config.regions is not None
        return self._operator.config.regions

    def _look(self) -> None:
        world = self._world
        random = self._world.random
        world.after(LOOK_S, self._look)
        self._now += self.pace * LOOK_S
        if self._operator.away:
            return
        world.after(random.choice((0.01, 0.05, 0.5)) * random.random(), self._decide, self._gateway.read_status())
        if random.random() < self.pushes_again:
            self._operator.announce()
        if self.regions.writes and self.instances and not any(each.proposer for each in self.instances):
            instance = random.choice(self.instances)
            instance.configure(self._operator.config)
            instance.promote()

    def _decide(self, seen: GatewayStatus | None) -> None:
        if self._operator.away:
            return
        known = self.regions
        step = decide_move(known, self.request, seen, generation=self._operator.config.generation, now=self._now)
        if isinstance(step, Move):
            self._world.note(known.region, step.kind.value, step.message)
            self._whole.stored(known.mandate, step.config.mandate, adopted=step.kind is MoveKind.ADOPTED)
            self._operator.assign(step.config)
        elif seen is not None and seen.seeded and not known.seeded:
            self._operator.assign(replace(known, seeded=True))
