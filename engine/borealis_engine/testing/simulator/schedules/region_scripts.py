"""Scripted scenarios with two regions, for orders of events that random faults almost never produce."""

from collections.abc import Callable
from typing import Final

from borealis_engine.testing.simulator.actors.mover import SLOW_PACE
from borealis_engine.testing.simulator.schedules.atlas import Atlas, SimulatedRegion
from borealis_engine.testing.simulator.schedules.staging import calm


def _calm(atlas: Atlas) -> tuple[SimulatedRegion, SimulatedRegion]:
    """Make disks and all networks fast, and return the primary and the secondary."""
    atlas.distance.delay = 0.005
    atlas.distance.mishandled = 0.0
    for region in atlas.regions:
        calm(region.scene)
        region.mover.pace = SLOW_PACE
    return atlas.regions[0], atlas.regions[1]


def _sleeper(atlas: Atlas) -> None:
    """Stage an election by an instance that has missed a switchover, and believes that its region is the primary.

    The region's gateway, which should lead the volume now that the region is a secondary, is down at that time.
    """
    world = atlas.world
    eu, us = _calm(atlas)
    sleeper = eu.mover.instances.pop()
    first = sleeper.config

    def stop_writers() -> None:
        for instance in eu.mover.instances:
            instance.resign()

    def wake() -> None:
        eu.gateway.crash(2.0)
        eu.mover.pushes_again = 0.0
        sleeper.config = first
        sleeper.promote()

    world.at(2.5, atlas.ask, eu, us)
    world.at(3.2, stop_writers)
    world.at(5.5, wake)


def _twin_timelines(atlas: Atlas) -> None:
    """Stage a failover after which both regions write under the same timeline number.

    The old primary has the shorter log.
    """
    world = atlas.world
    eu, us = _calm(atlas)

    def draw_level() -> None:
        theirs = max(each.history[-1].epoch for each in us.scene.agents if each.history)
        for instance in eu.mover.instances:
            if instance.leading and instance.history[-1].epoch < theirs:
                instance.resign()
            elif instance.leading and instance.durable > instance.history[-1].start:
                instance.busy = False

    def fail_over() -> None:
        atlas.distance.cut_until[eu.name] = 7.0
        atlas.ask(us, us, allows_loss=True)

    def quieten(*, busy: bool) -> None:
        for instance in eu.mover.instances:
            instance.busy = busy

    world.at(2.5, lambda: quieten(busy=False))
    world.at(2.8, fail_over)
    world.at(4.0, lambda: quieten(busy=True))
    for step in range(100):
        world.at(4.0 + 0.02 * step, draw_level)


def _seeded_twice(atlas: Atlas) -> None:
    """Restart a secondary's gateway after it has copied the primary's page image, but before the operator knows.

    The restarted gateway then tries to initialize a volume that already has log.
    """
    _, us = _calm(atlas)
    us.scene.operator.crash(4.0)
    atlas.world.at(2.0, us.gateway.crash, 0.1)


REGION_SCRIPTS: Final[dict[str, Callable[[Atlas], None]]] = {
    "sleeper": _sleeper,
    "twin timelines": _twin_timelines,
    "seeded twice": _seeded_twice,
}
