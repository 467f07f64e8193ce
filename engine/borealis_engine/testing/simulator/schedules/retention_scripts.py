"""Scripted scenarios for page images and log retention that random faults almost never produce.

A and B are the first two instances. Images are made from the start on, each 0.1 s.
"""

from collections.abc import Callable
from typing import Final

from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.model.network import Link
from borealis_engine.testing.simulator.schedules.scene import Scene
from borealis_engine.testing.simulator.schedules.staging import NEVER, calm, cut, replace_first
from borealis_engine.volume.core import messages as m


def _begin(scene: Scene) -> tuple[SimulatedAgent, SimulatedAgent]:
    """Start a scenario with one materializer that never hangs. Return two instances, of which the first is promoted."""
    a, b = calm(scene)
    scene.makers[1].idle = True
    scene.makers[0].freezes = (0.0,)
    scene.makers[0].pause = 0.1
    a.promote()
    return a, b


def _rest(scene: Scene) -> None:
    """Stop making page images and advancing the retention floor."""
    for maker in scene.makers:
        maker.idle = True
    for keeper in scene.keepers:
        keeper.idle = True


def _old_member(scene: Scene) -> None:
    """Simulate a storage node that misses all log of the first writer, and returns under the second one.

    The node returns before the second writer has decided which log and page images the volume retains.
    """
    world = scene.world
    a, b = _begin(scene)
    apart = cut(scene, a, scene.nodes[5:]) | cut(scene, b, scene.nodes[5:])
    world.at(0.5, scene.nodes[5].crash)
    world.at(2.0, _rest, scene)
    world.at(2.2, a.resign)
    world.at(2.3, b.promote)
    world.at(2.8, scene.nodes[5].start)
    world.at(2.8, scene.network.blocked.difference_update, apart)


def _take_turns(scene: Scene, a: SimulatedAgent, b: SimulatedAgent) -> None:
    """Alternate the leadership between instances A and B, while retention drops the log of their first epochs."""
    for at, old, new in ((0.9, a, b), (1.8, b, a), (2.3, a, b), (2.8, b, a), (3.3, a, b)):
        scene.world.at(at, old.resign)
        scene.world.at(at + 0.05, new.promote)


def _member_from_before_the_cut(scene: Scene) -> None:
    """Stage the return of a crashed storage node with uncommitted log from a long-past epoch.

    No other node has that log, and its epoch was pruned from the epoch history while the node was down.
    """
    world = scene.world
    a, b = _begin(scene)
    others = {(a.name, node.name) for node in scene.nodes[:5]}
    world.at(0.3, scene.network.blocked.update, others)
    world.at(0.85, scene.nodes[5].crash)
    world.at(1.0, scene.network.blocked.difference_update, others)
    _take_turns(scene, a, b)
    world.at(3.6, scene.nodes[5].start)


def _log_from_before_the_cut(scene: Scene) -> None:
    """Stage a storage node that still holds log of epochs which the leader prunes from the epoch history.

    The node is kept from learning of any page image, so it cannot drop its old log in the usual way.
    """
    node = scene.nodes[5]

    def late(link: Link, message: m.Message) -> float:
        return 10 if isinstance(message, m.ImageList) and link.client is node.fetching else 0

    _take_turns(scene, *_begin(scene))
    cut(scene, scene.makers[0], [node])
    scene.network.late = late


def _slow_catch_up(scene: Scene) -> None:
    """Stage a storage node that catches up so slowly that the other nodes drop the log that it needs."""
    world = scene.world
    a, _ = _begin(scene)
    apart = cut(scene, a, scene.nodes[5:])
    _rest(scene)
    for one in (scene.makers[0], scene.keepers[0]):
        world.at(1.5, setattr, one, "idle", False)

    def late(link: Link, message: m.Message) -> float:
        pulled = isinstance(message, m.LogData) and link.client.name == scene.nodes[5].name
        return world.now + 0.3 if pulled else 0

    scene.network.late = late
    world.at(1.4, scene.network.blocked.difference_update, apart)


def _new_member(scene: Scene) -> None:
    """Replace one of the only four storage nodes that hold writer A's log, after writer B has taken over.

    The new node has to fetch all log that the volume still retains.
    """
    world = scene.world
    a, b = _begin(scene)
    cut(scene, a, scene.nodes[4:])
    world.at(1.0, _rest, scene)
    world.at(2.0, a.resign)
    world.at(2.0, cut, scene, b, scene.nodes[4:])
    world.at(2.1, b.promote)
    world.at(2.6, replace_first, scene)


def _unknown_pin(scene: Scene) -> None:
    """A Snapshot is pinned under writer A. Writer B takes over with an older configuration that lacks the pin."""
    world = scene.world
    a, b = _begin(scene)
    first: VolumeConfig = b.config

    def take_over() -> None:
        scene.operator.crash(NEVER)
        b.config = first
        b.promote()

    world.at(1.0, scene.snapshots.take)
    world.at(1.5, a.resign)
    world.at(1.6, take_over)


def _late_pin(scene: Scene) -> None:
    """A Snapshot's pin is not distributed for one second, during which newer page images are made."""
    world = scene.world
    _ = _begin(scene)
    scene.operator.reach = (0.0,)
    world.at(1.0, scene.snapshots.take)
    world.at(2.0, setattr, scene.operator, "reach", (1.0,))
    world.at(2.0, scene.operator.announce)


def _late_readers(scene: Scene) -> None:
    """Stage readers that start at the beginning of a long log, most of which retention drops before they read it."""
    world = scene.world
    a, _ = _begin(scene)
    apart = set[tuple[str, str]]()
    for reader in scene.readers:
        apart |= cut(scene, reader, scene.nodes)
    scene.keepers[0].idle = True
    world.at(2.5, scene.network.blocked.difference_update, apart)
    world.at(2.7, setattr, scene.keepers[0], "idle", False)
    world.at(3.0, a.resign)


def _silent_members(scene: Scene) -> None:
    """Stage a new writer, B, that plans retention while it can see only two copies of a Snapshot's page image.

    Four members have the pinned image, but two of them are down. The members cannot exchange their image lists in this
    scenario, so they learn of page images only from the materializer.
    """
    world = scene.world
    a, b = _begin(scene)
    nodes = scene.nodes

    def late(link: Link, message: m.Message) -> float:
        return 10 if isinstance(message, m.ImageList) and link.client in [node.fetching for node in nodes] else 0

    def take_over() -> None:
        for node in nodes[2:4]:
            node.crash()
        b.promote()

    scene.network.late = late
    cut(scene, a, nodes[4:])
    for node in nodes[4:]:
        world.at(0.5, node.crash)
        world.at(1.7, node.start)
    world.at(1.2, _rest, scene)
    world.at(1.7, scene.snapshots.take)
    world.at(2.3, a.resign)
    world.at(2.4, take_over)
    for one in (scene.makers[0], scene.keepers[1]):
        world.at(2.7, setattr, one, "idle", False)


def _damaged_old_log(scene: Scene) -> None:
    """Restart a storage node with damaged log that cannot be repaired, because all other nodes have dropped it."""
    world = scene.world
    _ = _begin(scene)
    node = scene.nodes[5]

    def rot() -> None:
        node.crash()
        start = node.disk.state.start
        node.disk.holes.append((start + 100, start + 200))

    world.at(0.8, rot)
    world.at(3.0, node.start)


RETENTION: Final[dict[str, Callable[[Scene], None]]] = {
    "old member": _old_member,
    "member from before the cut": _member_from_before_the_cut,
    "log from before the cut": _log_from_before_the_cut,
    "slow catch-up": _slow_catch_up,
    "new member": _new_member,
    "unknown pin": _unknown_pin,
    "late pin": _late_pin,
    "late readers": _late_readers,
    "silent members": _silent_members,
    "damaged old log": _damaged_old_log,
}
