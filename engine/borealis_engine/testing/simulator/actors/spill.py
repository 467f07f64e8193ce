"""Spilled pages in their worst case: every disk is full, no replica replays, and no writer gives up its files.

Each storage node runs the real `SpillLeases`. This actor draws no random numbers, so it changes no schedule.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.volume import Epoch
from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model.setting import Setting
from borealis_engine.testing.simulator.model.violation import require
from borealis_engine.volume.core.history import find_logged_epoch
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.messages import ProtectSpill
from borealis_engine.volume.core.spill_leases import SpillLeases

LOOK_S: Final = 0.1
TERM_S: Final = 0.3  # of a lease that is not renewed
KEPT: Final = "a writer's spilled pages stay until a later epoch has log"
FREED: Final = "the spilled pages of earlier writers are freed"


class SpillDisk:
    """The spilled pages on one simulated storage node."""

    def __init__(self) -> None:
        self.epochs: dict[str, Epoch] = {}  # of the writer of each lease that has pages here
        self._stored: list[ProtectSpill] = []
        self._process: Node | None = None
        self._leases = SpillLeases((), (), now=0.0)

    def open(self, process: Node, now: float) -> None:
        """Load the leases from the disk if the node has restarted."""
        if process is not self._process:
            self._process = process
            self._leases = SpillLeases(self.epochs, self._stored, now=now)

    def spill(self, lease: str, epoch: Epoch, now: float) -> None:
        """Store pages of the writer of `epoch`."""
        self._leases.protect(ProtectSpill(lease=lease, epoch=epoch))
        self._stored = list(self._leases.protections.values())
        self._leases.renew(lease, now)
        self.epochs[lease] = epoch

    def free_space(self, process: Node, now: float) -> list[Epoch]:
        """Delete all that the node may delete, and return the epochs of its writers."""
        self._leases.note_logged(find_logged_epoch(process.feed_history, process.readable))
        deleted = [self._delete(lease) for lease in self._leases.list_expired(now - TERM_S)]
        while lease := self._leases.choose_revoked(dict.fromkeys(self.epochs, 1), allowance=0):
            deleted.append(self._delete(lease))
        return deleted

    def _delete(self, lease: str) -> Epoch:
        self._leases.end(lease)
        return self.epochs.pop(lease)


class SimulatedSpill:
    """Lets each leader spill to the nodes that it reaches, and checks what the nodes delete."""

    def __init__(self, setting: Setting, nodes: Sequence[SimulatedNode], agents: Sequence[SimulatedAgent]) -> None:
        self._setting = setting
        self._nodes = nodes
        self._agents = agents
        self._disks = defaultdict[SimulatedNode, SpillDisk](SpillDisk)
        self._tick()

    def check_final_state(self, members: Sequence[SimulatedNode]) -> None:
        """Check that the members which know the end of the log keep the pages of no earlier writer."""
        oracle = self._setting.oracle
        for node in members:
            if node.up and node.node.readable >= oracle.end:
                self._visit(node)
                epochs = self._disks[node].epochs.values()
                require(all(epoch >= oracle.logged for epoch in epochs), FREED, node.name, *epochs)

    def _tick(self) -> None:
        self._setting.world.after(LOOK_S, self._tick)
        for node in self._nodes:
            if node.up and not node.node.unfit:
                self._visit(node)

    def _visit(self, node: SimulatedNode) -> None:
        now = node.clock.now
        disk = self._disks[node]
        disk.open(node.node, now)
        for agent in self._agents:
            if agent.leading and (agent.name, node.name) not in self._setting.network.blocked:
                disk.spill(agent.owner, agent.history[-1].epoch, now)
        for epoch in disk.free_space(node.node, now):
            require(epoch < self._setting.oracle.logged, KEPT, node.name, epoch)
