"""The simulated components of one volume, on which random faults and scripted scenarios act."""

from collections.abc import Callable
from dataclasses import dataclass

from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.keeper import SimulatedKeeper
from borealis_engine.testing.simulator.actors.maker import SimulatedMaker
from borealis_engine.testing.simulator.actors.operator import SimulatedOperator
from borealis_engine.testing.simulator.actors.reader import SimulatedReader
from borealis_engine.testing.simulator.actors.snapshots import SimulatedSnapshots
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model.clockwork import Clockwork
from borealis_engine.testing.simulator.model.network import Network
from borealis_engine.testing.simulator.model.setting import Setting


@dataclass(frozen=True, slots=True, kw_only=True)
class Scene:
    """All simulated components of one volume, and the network between them."""

    world: Clockwork
    network: Network
    nodes: list[SimulatedNode]
    agents: list[SimulatedAgent]
    operator: SimulatedOperator
    readers: list[SimulatedReader]
    keepers: list[SimulatedKeeper]  # of the instances, in their order; none if the schedule makes no images
    makers: list[SimulatedMaker]  # none if the schedule makes no images
    snapshots: SimulatedSnapshots
    clone: Callable[[], Scene]  # makes another volume with the same data key, and returns its actors
    setting: Setting

    @property
    def leading(self) -> bool:
        """Whether the volume has an established leader."""
        return any(agent.leading for agent in self.agents)

    @property
    def members(self) -> list[SimulatedNode]:
        """The storage nodes that are able to follow the current leader.

        A node is excluded if it has voted in a later epoch, or for a different candidate in the leader's epoch. Such a
        node rejects the leader until the next election, even if the candidate that it voted for has crashed.
        """
        ids = {member.id for member in self.operator.config.members}
        nodes = [node for node in self.nodes if node.id in ids]
        for agent in self.agents:
            if agent.leading and agent.proposer is not None:
                mine = (agent.proposer.epoch, agent.owner)
                states = [(node, node.disk.state) for node in nodes]
                return [n for n, s in states if s.promised < mine[0] or (s.promised, s.owner) == mine]
        return nodes

    @property
    def ends(self) -> list[int]:
        """Where the log of each member ends, and how far each reader has replayed."""
        return [*(n.disk.state.flush for n in self.members), *(reader.replayed for reader in self.readers)]

    @property
    def settled(self) -> bool:
        """Whether six members follow one leader, and they and the readers have exactly the acknowledged log."""
        epochs = {node.disk.state.epoch for node in self.members}
        end = self.setting.oracle.end
        return self.operator.settled and self.leading and len(epochs) == 1 and set(self.ends) == {end}
