"""Random faults for a global database, within and between regions, mixed with frequent switchover requests."""

from random import Random
from typing import Final

from borealis_engine.testing.simulator.schedules.atlas import Atlas, SimulatedRegion
from borealis_engine.testing.simulator.schedules.faults import draw_kinds
from borealis_engine.testing.simulator.schedules.mishaps import Mishaps
from borealis_engine.testing.simulator.schedules.plan import FAULTS_S
from borealis_engine.testing.simulator.schedules.rot import Fault

STRETCH: Final = 3  # faults last so many times as long as in one region: a switchover takes three elections
SEEDED_S: Final = 1.2  # seconds after which a secondary follows, if no fault comes between


class RegionFaults:
    """Generates the random faults and switchover requests of a multi-region run. Every third seed adds failovers."""

    def __init__(self, atlas: Atlas, mishaps: list[Mishaps]) -> None:
        self._atlas = atlas
        self._mishaps = mishaps
        self._world = atlas.world
        self._random = atlas.world.random
        self._leaving = atlas.primary  # the region that was last asked to hand over

    def draw(self, seed: int) -> list[tuple[float, Fault]]:
        """Return random faults and switchover requests with their times.

        Half of the faults closely follow a request.
        """
        dice = Random(f"regions {seed}")
        end = STRETCH * FAULTS_S
        kinds: list[Fault] = [self._gateway, self._cut, self._old_request] * 3
        for can in self._mishaps:
            kinds += [*draw_kinds(can, dice), can.operator_away, can.hand_over, can.rival]
            kinds += [can.lose, can.drain] if seed % 2 else []
        drawn: list[tuple[float, Fault]] = [(dice.uniform(0.1, end), dice.choice(kinds)) for _ in range(6)]
        at = SEEDED_S * dice.uniform(0.7, 1.2)
        while at < end:
            drawn.append((at, self._switchover))
            drawn += [(at + dice.uniform(0, 0.8), dice.choice(kinds)) for _ in range(dice.randint(0, 3))]
            if dice.random() < 0.25:
                drawn.append((at + dice.uniform(0.05, 0.6), self._take_back))
            at += dice.uniform(0.8, 3.0)
        if seed % 3 == 2:
            drawn += [(dice.uniform(SEEDED_S, end), self._failover) for _ in range(dice.randint(1, 2))]
        return drawn

    def _switchover(self) -> None:
        """Request a switchover to a random secondary region.

        The request is always set in the primary's spec, and in each secondary's spec with a probability of one half.
        """
        self._leaving = self._atlas.primary
        request = self._atlas.ask(self._leaving, self._random.choice(self._atlas.secondaries))
        for region in self._atlas.secondaries:
            if self._random.random() < 0.5:
                region.mover.request = request

    def _take_back(self) -> None:
        self._atlas.ask(self._leaving, self._leaving)

    def _old_request(self) -> None:
        """Repeat an earlier switchover or failover request in a random region, as reapplying an old manifest would."""
        if self._atlas.asked:
            self._random.choice(self._atlas.regions).mover.request = self._random.choice(self._atlas.asked)

    def _failover(self) -> None:
        """Request a failover to a random secondary, after cutting the primary region off for a random time."""
        region = self._random.choice(self._atlas.secondaries)
        self._cut_off(self._atlas.primary)
        self._atlas.ask(region, region, allows_loss=True)

    def _gateway(self) -> None:
        self._random.choice(self._atlas.regions).gateway.crash(self._mishaps[0].pause())

    def _cut(self) -> None:
        self._cut_off(self._random.choice(self._atlas.regions))

    def _cut_off(self, region: SimulatedRegion) -> None:
        self._atlas.distance.cut_until[region.name] = self._world.now + self._mishaps[0].pause()
