"""Scripted scenarios that random faults almost never produce. Each tests an edge case of one protocol rule.

A and B are the first two instances. Times are seconds. Storage nodes honor a leader's lease for 0.8 seconds, and the
leader relies on it for 0.64 seconds.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from borealis_engine.contract.volume import Generation
from borealis_engine.testing.simulator.model.network import Link
from borealis_engine.testing.simulator.schedules.disk_scripts import DISKS
from borealis_engine.testing.simulator.schedules.retention_scripts import RETENTION
from borealis_engine.testing.simulator.schedules.scene import Scene
from borealis_engine.testing.simulator.schedules.staging import NEVER, calm, cut, replace_first
from borealis_engine.testing.simulator.schedules.unattended_scripts import UNATTENDED
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.journal import Entered


def _late_begin(scene: Scene) -> None:
    """Delay leader A's `BeginEpoch` message to two storage nodes until long after B has become their leader."""
    world = scene.world
    a, b = calm(scene)
    slow = {node.name for node in scene.nodes[4:]}

    def late(link: Link, message: m.Message) -> float:
        return 2.5 if isinstance(message, m.BeginEpoch) and link.client is a and link.server.name in slow else 0

    scene.network.late = late
    a.promote()
    world.at(0.5, a.crash)
    world.at(0.6, b.promote)


def _late_append(scene: Scene) -> None:
    """Delay writer A's last append until its successor B has begun an epoch at the same LSN, but written no WAL."""
    world = scene.world
    a, b = calm(scene)

    def late(link: Link, message: m.Message) -> float:
        if isinstance(message, m.Append) and world.now >= 1:
            return 3.0 if link.client is a else 3.5
        return 0

    def fall_silent() -> None:
        a.busy = b.busy = False

    def write_once_more() -> None:
        a.busy = True
        world.after(0.15, a.crash)

    scene.network.late = late
    a.promote()
    world.at(0.6, fall_silent)
    world.at(1.0, write_once_more)
    world.at(1.2, b.promote)
    world.at(NEVER, setattr, b, "busy", True)


def _late_answers(scene: Scene) -> None:
    """Delay the replies to writer A's heartbeats until A is cut off from the nodes, and have B start an election."""
    world = scene.world
    a, b = calm(scene)

    def late(link: Link, message: m.Message) -> float:
        if isinstance(message, m.Ack) and 1.0 <= world.now < 1.6:
            return 1.45
        return NEVER if isinstance(message, m.Append) and link.client is a and world.now >= 1.03 else 0

    scene.network.late = late
    a.promote()
    world.at(1.85, b.promote)


def _late_promise(scene: Scene) -> None:
    """Let candidate A get only three votes in each of two election rounds, one fewer than a quorum.

    A delayed fourth vote from the first round arrives during the second round, and must not be counted.
    """
    world = scene.world
    a, _ = calm(scene)
    nodes = scene.nodes
    later = cut(scene, a, [nodes[5]])

    def late(link: Link, message: m.Message) -> float:
        if isinstance(message, m.Promise) and link.server is nodes[3]:
            return 1.9
        slow = nodes[4:] if world.now < 0.9 else nodes[3:]
        return NEVER if isinstance(message, m.Prepare) and link.server in slow else 0

    scene.network.late = late
    a.promote()
    world.at(1.2, scene.network.blocked.difference_update, later)


def _torn_entry(scene: Scene) -> None:
    """Stage a power failure of two nodes while they truncate writer A's uncommitted log to follow the new leader B.

    The journal write is torn, and B crashes too. A third instance, C, then starts an election that involves those
    nodes.
    """
    world = scene.world
    a, b = calm(scene)
    c = scene.agents[2]
    nodes = scene.nodes
    b.busy = False
    for node in nodes[4:]:
        node.slow = 0.02
    apart = cut(scene, b, nodes[4:])
    cut(scene, c, nodes[:2])
    torn: set[str] = set()

    def watch() -> None:
        for node in nodes[4:]:
            records = node.disk.writing.records if node.disk.writing is not None else ()
            if node.name not in torn and any(isinstance(r, Entered) and r.end < node.disk.state.flush for r in records):
                torn.add(node.name)
                node.crash(torn=1)
                b.crash()
                world.after(0.1, node.start)
                world.after(0.2, c.promote)
        if len(torn) < 2:
            world.after(0.002, watch)

    a.promote()
    world.at(1.0, cut, scene, a, nodes[:4])
    world.at(1.5, a.crash)
    world.at(1.5, b.promote)
    world.at(2.3, scene.network.blocked.difference_update, apart)
    world.at(2.3, watch)
    world.at(NEVER, setattr, b, "busy", True)


def _longer_log(scene: Scene) -> None:
    """Stage an election in which the longest log is not the newest one.

    Candidate C reaches two nodes with a long uncommitted log from writer A, and two with writer B's newer epoch.
    """
    world = scene.world
    a, b = calm(scene)
    c = scene.agents[2]
    nodes = scene.nodes
    cut(scene, b, nodes[4:])
    cut(scene, c, nodes[:2])

    def write_little() -> None:
        b.busy = True
        world.after(0.05, b.crash)

    b.busy = False
    a.promote()
    world.at(1.0, cut, scene, a, nodes[:4])
    world.at(1.5, a.crash)
    world.at(1.5, b.promote)
    world.at(2.6, write_little)
    world.at(2.7, c.promote)


def _restart(scene: Scene) -> None:
    """All nodes restart within writer A's lease. Afterwards, most of them can reach only candidate B."""
    world = scene.world
    a, b = calm(scene)

    def power() -> None:
        cut(scene, a, scene.nodes[:4])
        for node in scene.nodes:
            node.crash()
            node.start()
        b.promote()

    a.promote()
    world.at(1.0, power)


def _old_generation(scene: Scene) -> None:
    """Let instance A start an election with an outdated configuration, until a node's refusal sends it the new one."""
    a, _ = calm(scene)
    a.config = replace(a.config, generation=Generation(0))
    a.promote()


def _other_image(scene: Scene) -> None:
    """Two nodes hold candidate A's initial page image, but B becomes the leader with a different one.

    They learn B's durable LSN long before they have B's page image, while readers subscribe to them.
    """
    world = scene.world
    a, b = calm(scene)
    nodes = scene.nodes
    apart = cut(scene, b, nodes[4:])
    scene.network.blocked |= {(f"reader-{i}", node.name) for i in range(2) for node in nodes[:4]}

    def late(link: Link, message: m.Message) -> float:
        if isinstance(message, m.PutImage) and link.client is a and link.server in nodes[:4]:
            return NEVER
        return 3.0 if isinstance(message, m.GetImage) else 0

    scene.network.late = late
    a.promote()
    world.at(0.8, a.crash)
    world.at(0.9, b.promote)
    world.at(2.4, scene.network.blocked.difference_update, apart)


# --- membership -----------------------------------------------------------------------------------------------------


def _late_joiner(scene: Scene) -> None:
    """Stage a member replacement in which the new node receives the log late.

    The replaced member is one of only four storage nodes that hold the log of the writer, A.
    """
    world = scene.world
    a, _ = calm(scene)

    def late(link: Link, message: m.Message) -> float:
        joiner = link.server.name == "node-6" and isinstance(message, m.Append) and bool(message.data)
        return world.now + 0.4 if joiner else 0

    scene.network.late = late
    cut(scene, a, scene.nodes[4:])
    a.promote()
    world.at(0.25, setattr, a, "busy", False)
    world.at(0.6, replace_first, scene)
    world.at(NEVER, setattr, a, "busy", True)


def _slow_joiner(scene: Scene) -> None:
    """The writer is idle, so a joining member appears caught up while its slow disk is still writing the log."""
    world = scene.world
    a, _ = calm(scene)

    def begin() -> None:
        replace_first(scene)
        scene.nodes[-1].slow = 0.2

    a.busy = False
    a.promote()
    world.at(0.6, begin)
    world.at(NEVER, setattr, a, "busy", True)


def _empty_joiner(scene: Scene) -> None:
    """Stage an election during a member replacement, while the new storage node is still empty.

    Candidate B can reach the new node, the node that is being replaced, and three others.
    """
    world = scene.world
    a, b = calm(scene)
    cut(scene, b, scene.nodes[4:])
    a.promote()
    world.at(1.0, a.crash)
    world.at(1.0, replace_first, scene)
    world.at(1.1, b.promote)


def _new_three(scene: Scene) -> None:
    """Stage an election during a member replacement, after the new storage node has caught up.

    Candidate B can reach the new node and three of the old nodes, but not the node that is being replaced.
    """
    world = scene.world
    a, b = calm(scene)
    cut(scene, b, [scene.nodes[0], *scene.nodes[4:6]])
    a.promote()
    world.at(1.0, lambda: replace_first(scene, away=NEVER))
    world.at(2.0, a.crash)
    world.at(2.1, b.promote)


def _two_generations(scene: Scene) -> None:
    """Stage two leaders with different configurations during a member replacement.

    Writer A never learns of the replacement, and continues with four members under the old configuration. Meanwhile B
    takes over under the joint configuration, which includes both the old and the new member.
    """
    world = scene.world
    a, b = calm(scene)

    def begin() -> None:
        scene.operator.replace(lost=False)
        for configure in (b.configure, scene.nodes[0].configure, scene.nodes[1].configure):
            world.at(1.1, configure, scene.operator.config)
        cut(scene, a, scene.nodes[:2])

    a.promote()
    world.at(1.0, begin)
    world.at(2.0, b.promote)
    world.at(2.2, a.crash)


def _lost_end(scene: Scene) -> None:
    """Stage the loss of the only storage node that has the end of writer A's log.

    The new leader B has already chosen to continue from that end, but no other node has copied it yet.
    """
    world = scene.world
    a, b = calm(scene)
    nodes = scene.nodes
    apart = cut(scene, b, nodes[4:])

    def late(link: Link, message: m.Message) -> float:
        pulled = isinstance(message, m.LogData) and link.client in [node.fetching for node in nodes]
        return 99 if pulled else 0

    def lose() -> None:
        scene.operator.replace(lost=True, old=nodes[0].id)

    scene.network.late = late
    a.promote()
    world.at(1.0, cut, scene, a, nodes[1:])
    world.at(1.1, a.crash)
    world.at(2.0, b.promote)
    world.at(2.2, scene.network.blocked.difference_update, apart)
    world.at(2.5, lose)


# --- encryption -----------------------------------------------------------------------------------------------------


def _clone(scene: Scene) -> None:
    """Stage a clone that reuses epochs 1 and 2 at the same LSNs as its source volume. Both volumes write briefly."""
    a, _ = calm(scene)
    of_clone, _ = calm(scene.clone())
    a.promote()
    scene.world.at(0.2, of_clone.promote)
    scene.world.at(0.8, of_clone.crash)


SCRIPTS: Final[dict[str, Callable[[Scene], None]]] = {
    "late begin": _late_begin,
    "late append": _late_append,
    "late answers": _late_answers,
    "late promise": _late_promise,
    "torn entry": _torn_entry,
    "longer log": _longer_log,
    "lost end": _lost_end,
    "restart": _restart,
    "old generation": _old_generation,
    "other image": _other_image,
    **DISKS,
    **RETENTION,
    "late joiner": _late_joiner,
    "slow joiner": _slow_joiner,
    "empty joiner": _empty_joiner,
    "new three": _new_three,
    "two generations": _two_generations,
    "clone": _clone,
    **UNATTENDED,
}
