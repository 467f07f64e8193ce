"""The faults of one volume: crashes of nodes, instances and zones, power failures, partitions and stalls."""

from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.schedules.scene import Scene


class Mishaps:
    """Injects faults into one simulated volume. No fault lasts beyond the time `until`."""

    def __init__(self, scene: Scene, until: float) -> None:
        self._world = scene.world
        self._network = scene.network
        self._until = until
        self._nodes = scene.nodes
        self._agents = scene.agents
        self._operator = scene.operator

    def lose(self) -> None:
        """Replace a node that is permanently lost."""
        self._operator.replace(lost=True)

    def drain(self) -> None:
        """Start a planned replacement of a storage node, without crashing that node or destroying its disk."""
        self._operator.replace(lost=False)

    def grow(self) -> None:
        """Start growing a development volume, which has fewer storage nodes, to the full six."""
        self._operator.grow()

    def give_up(self) -> None:
        """Make the simulated operator abandon the storage node replacement that is in progress."""
        self._operator.give_up()

    def operator_away(self) -> None:
        """Crash the operator."""
        self._operator.crash(self.pause())

    def joiner(self) -> None:
        """Let the newest node lose power."""
        self._down(self._nodes[-1:])

    def end(self) -> None:
        """End all faults: connections work again, and all nodes start."""
        self._world.note("faults", "end")
        self._network.blocked.clear()
        self._network.late = None
        for node in self._nodes:
            node.start()

    def pause(self) -> float:
        """Return a random duration for a fault, in seconds."""
        return min(self._world.random.choice((0.01, 0.3, 1.5)), self._until - self._world.now)

    def _choose(self, least: int, most: int) -> list[SimulatedNode]:
        return self._world.random.sample(self._nodes, min(len(self._nodes), self._world.random.randint(least, most)))

    def _down(self, nodes: list[SimulatedNode]) -> None:
        for node in nodes:
            node.crash()
            self._world.after(self.pause(), node.start)

    def node(self) -> None:
        """Let one node lose power."""
        self._down([self._world.random.choice(self._nodes)])

    def zone(self) -> None:
        """Let the nodes of one zone lose power."""
        zone = self._world.random.choice(self._nodes).zone
        self._down([n for n in self._nodes if n.zone == zone])

    def outage(self) -> None:
        """Let all nodes lose power."""
        self._down(self._nodes)

    def power(self) -> None:
        """Cut the power to all nodes and instances simultaneously. Only synced data survives."""
        for agent in self._agents:
            agent.crash()
        for node in self._nodes:
            node.crash(torn=0)
            self._world.after(self.pause(), node.start)

    def quick_restart(self) -> None:
        """Crash several nodes and restart them immediately. Everything that they acknowledged must be durable."""
        for node in self._choose(2, 5):
            node.crash()
            self._world.after(0.001, node.start)

    def agent(self) -> None:
        """Crash one instance."""
        agent = self._world.random.choice(self._agents)
        agent.crash()

    def hand_over(self) -> None:
        """Make the leader resign."""
        for agent in self._agents:
            if agent.leading:
                agent.resign()

    def rival(self) -> None:
        """Make one instance start an election, whether or not the volume has a leader."""
        self._world.random.choice(self._agents).promote()

    def _block(self, pairs: set[tuple[str, str]]) -> None:
        self._world.note("faults", "partition", sorted(pairs))
        self._network.blocked |= pairs
        self._world.after(self.pause(), self._network.blocked.difference_update, pairs)

    def partition(self) -> None:
        """Partition all nodes and instances into two random groups that cannot reach each other."""
        ends = [n.name for n in self._nodes] + [a.name for a in self._agents]
        side = {e for e in ends if self._world.random.random() < 0.5}
        self._block({(a, b) for a in ends for b in ends if (a in side) != (b in side)})

    def isolate(self) -> None:
        """Cut the network between one instance and some of the storage nodes."""
        agent = self._world.random.choice(self._agents)
        self._block({(agent.name, node.name) for node in self._choose(1, 6)})

    def freeze(self) -> None:
        """Delay the messages on some connections, possibly until after those connections have been abandoned."""
        for link in sorted(self._network.links, key=lambda link: link.conn):
            if self._world.random.random() < 0.3:
                link.frozen_until = self._world.now + self.pause()

    def freeze_owner(self) -> None:
        """Stall the leader's connections, and break some of them. Messages that are in flight still arrive later."""
        names = {agent.name for agent in self._agents if agent.leading}
        for link in sorted(self._network.links, key=lambda link: link.conn):
            if link.client.name in names and self._world.random.random() < 0.7:
                link.frozen_until = self._world.now + self.pause()
                if self._world.random.random() < 0.5:
                    link.close()
                    link.client.lost(link)
