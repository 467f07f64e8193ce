"""Scripted scenarios of disk corruption that random faults almost never produce.

A and B are the first two instances.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.volume import Generation
from borealis_engine.testing.simulator.actors.disk import DurablePart
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.schedules.scene import Scene
from borealis_engine.testing.simulator.schedules.staging import NEVER, calm, cut, replace_first


def _unreadable_images(scene: Scene) -> None:
    """Stage a power failure of all storage nodes while writer A's latest commits are on only four of them.

    Two of those four restart with an unreadable initial page image, and the other two restart only after instance B has
    begun an election.
    """
    world = scene.world
    a, b = calm(scene)
    nodes = scene.nodes
    # These pairs would fetch the image from each other.
    apart = {(one.name, other.name) for one in nodes[:2] for other in nodes[4:]}

    def power() -> None:
        for node in nodes:
            node.crash()
        for node in nodes[:2]:
            node.disk.damaged.add(DurablePart.IMAGE)
        for node in (*nodes[:2], *nodes[4:]):
            node.start()

    scene.network.blocked |= apart
    a.promote()
    world.at(0.6, cut, scene, a, nodes[4:])
    world.at(1.2, a.crash)
    world.at(1.2, power)
    world.at(1.3, b.promote)
    world.at(2.8, scene.network.blocked.difference_update, apart)
    for node in nodes[2:4]:
        world.at(3.0, node.start)


def _forgotten_log(scene: Scene) -> None:
    """Stage an election after four members have silently lost log that writer A committed.

    That is more damage than the volume promises to survive. A fifth member still knows of the lost commits, and refuses
    to accept candidate B as the leader.
    """
    world = scene.world
    a, b = calm(scene)
    nodes = scene.nodes

    def power() -> None:
        cut(scene, a, nodes[:4])
        for node in nodes[:4]:
            node.crash()
            node.disk.forget()
            node.start()

    cut(scene, a, nodes[5:])
    a.promote()
    world.at(1.5, power)
    world.at(2.1, a.crash)
    world.at(2.32, b.promote)


def _lost_for_good(scene: Scene, lose: Callable[[SimulatedNode], None]) -> None:
    """Stage an election after two of the four members that voted for writer A have lost the record of that vote.

    Candidate B can reach those two members, and the two that did not vote for A.
    """
    world = scene.world
    a, b = calm(scene)
    nodes = scene.nodes

    def power() -> None:
        cut(scene, a, nodes[2:4])
        for node in nodes[2:4]:
            lose(node)

    cut(scene, a, nodes[4:])
    cut(scene, b, nodes[:2])
    scene.operator.crash(NEVER)
    a.promote()
    world.at(0.6, power)
    world.at(1.5, b.promote)


def _damage(part: DurablePart, node: SimulatedNode) -> None:
    node.crash()
    node.disk.damaged.add(part)
    node.start()


def _damaged_promises(scene: Scene) -> None:
    """Corrupt the election votes that two members have stored. No peer can repair a vote, and none may be guessed."""
    _lost_for_good(scene, partial(_damage, DurablePart.PROMISE))


def _damaged_identities(scene: Scene) -> None:
    """Corrupt the identity of two disks, which must never be mistaken for empty ones."""
    _lost_for_good(scene, partial(_damage, DurablePart.IDENTITY))


def _emptied_disks(scene: Scene) -> None:
    """Erase two disks, which their pods then reformat. They must no longer count towards any quorum."""
    _lost_for_good(scene, SimulatedNode.empty)


def _damaged_log(scene: Scene) -> None:
    """A member that is far behind fetches log from other members, each of which has a different corrupt range."""
    world = scene.world
    a, _ = calm(scene)
    nodes = scene.nodes
    apart = cut(scene, a, nodes[5:])

    def rot() -> None:
        for at, node in enumerate(nodes[1:5]):
            start = node.disk.state.start + at * 2000
            node.disk.holes.append((start, start + 1900))

    a.promote()
    world.at(1.9, rot)
    world.at(2.0, scene.network.blocked.difference_update, apart)


def _log_damaged_everywhere(scene: Scene) -> None:
    """All six nodes lose power, and each restarts with a different corrupt range. Then instance B is promoted."""
    world = scene.world
    a, b = calm(scene)
    nodes = scene.nodes

    def power() -> None:
        for node in nodes:
            node.crash()
        for at, node in enumerate(nodes):
            start = node.disk.state.start + at * 500
            node.disk.holes.append((start, start + 400))
            node.start()

    a.promote()
    world.at(2.5, a.crash)
    world.at(2.5, power)
    world.at(3.0, b.promote)


def _damaged_configurations(scene: Scene) -> None:
    """Stage an election by a candidate, B, that still has the configuration from before a member replacement.

    B can reach only the replaced member and three other members, whose stored configurations are all corrupt.
    """
    world = scene.world
    a, b = calm(scene)
    nodes = scene.nodes
    first = scene.operator.config

    def power() -> None:
        scene.operator.crash(NEVER)
        cut(scene, b, nodes[4:])
        for node in nodes[:4]:
            node.crash()
            node.disk.damaged.add(DurablePart.CONFIGURATION)
            node.start()
        b.config = first

    a.promote()
    world.at(0.6, replace_first, scene)
    world.at(2.0, a.crash)
    world.at(2.0, power)
    world.at(2.5, b.promote)


def _later_generation(scene: Scene) -> None:
    """Stage an election of instance B while one member has a configuration generation that was never issued."""
    world = scene.world
    a, b = calm(scene)
    mad = scene.nodes[5]

    def go_mad() -> None:
        mad.crash()
        mad.disk.config = replace(scene.operator.config, generation=Generation(6))
        mad.start()

    a.promote()
    world.at(1.0, go_mad)
    world.at(1.6, a.crash)
    world.at(1.7, b.promote)


DISKS: Final[dict[str, Callable[[Scene], None]]] = {
    "unreadable images": _unreadable_images,
    "forgotten log": _forgotten_log,
    "damaged log": _damaged_log,
    "log damaged everywhere": _log_damaged_everywhere,
    "damaged promises": _damaged_promises,
    "damaged identities": _damaged_identities,
    "emptied disks": _emptied_disks,
    "damaged configurations": _damaged_configurations,
    "later generation": _later_generation,
}
