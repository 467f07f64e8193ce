"""Building blocks for the scripted scenarios."""

from typing import Final

from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.reader import SimulatedReader
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.schedules.scene import Scene

NEVER: Final = 3.9  # seconds: just before the faults end


def calm(scene: Scene) -> tuple[SimulatedAgent, SimulatedAgent]:
    """Make disks and network fast, and return the first two instances.

    From then on, an instance starts an election only when the scenario promotes it.
    """
    scene.network.delay = 0.001
    scene.network.repeats = False
    for node in scene.nodes:
        node.slow = 0.0003
    return scene.agents[0], scene.agents[1]


def cut(scene: Scene, one: SimulatedAgent | SimulatedReader, nodes: list[SimulatedNode]) -> set[tuple[str, str]]:
    """Partition the simulated network between `one` and the storage nodes `nodes`.

    Return the pairs of names that were disconnected, so that the scenario can reconnect them.
    """
    pairs = {(one.name, node.name) for node in nodes}
    scene.network.blocked |= pairs
    return pairs


def replace_first(scene: Scene, *, away: float = 0.0) -> None:
    """Start replacing the first storage node, which keeps running, and distribute the new configuration.

    Then take the operator down for `away` seconds.
    """
    scene.operator.replace(lost=False, old=scene.nodes[0].id)
    scene.operator.announce()
    scene.operator.crash(away)
