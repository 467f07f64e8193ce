"""Failure detection on a simulated reader: the real Elector, which starts a campaign when the writer is lost."""

from borealis_engine.contract.status import Turn
from borealis_engine.contract.volume import Epoch, MemberId
from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.reader import SimulatedReader
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model.clockwork import Clock
from borealis_engine.testing.simulator.model.network import Link, Network
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.leading.elector import Elector


class SimulatedElector:
    """Promotes `agent` when the simulated writer fails. `reader` supplies the replay position of that agent."""

    def __init__(
        self,
        agent: SimulatedAgent,
        reader: SimulatedReader,
        *,
        turn: Turn,
        lease: float,
        network: Network,
        nodes: list[SimulatedNode],
    ) -> None:
        self.name = agent.name
        self.agent = agent
        self.turn = turn
        self.lag_s = 0.0
        self.stopped_until = 0.0  # its process is suspended until this simulation time
        self.stood = 0  # how often it has made its instance campaign
        self._reader = reader
        self._network = network
        self._world = network.world
        self._nodes = {node.id: node for node in nodes}
        self._clock = Clock(self._world)
        self._core = Elector(lease=lease, now=self._clock.now)
        self._links: dict[MemberId, Link] = {}
        self._world.after(self._world.random.random() * self._core.interval, self._look)

    def answer(self, link: Link, envelope: m.Envelope) -> None:
        """Process a storage node's answer to a pre-vote, and start an election if one is due."""
        if self._world.now < self.stopped_until:
            self._world.at(self.stopped_until, self.answer, link, envelope)
        elif isinstance(envelope.message, m.PreVoteReply) and self.agent.proposer is None:
            self._ask(self._core.receive(self.agent.config, link.server.id, envelope.message, self._clock.now))
            if self._core.decide(self.turn, lag_s=self.lag_s):
                self._world.note(self.name, "stands")
                self.stood += 1
                self.agent.promote()

    def lost(self, link: Link) -> None:
        """Forget a broken connection."""
        self._links.pop(link.server.id, None)

    def _look(self) -> None:
        if self._world.now >= self.stopped_until and self.agent.proposer is None:
            self._ask(self._core.look(self.agent.config, (0, self._reader.replayed), self._clock.now))
        self._world.at(max(self._world.now + self._core.interval, self.stopped_until), self._look)

    def _ask(self, members: list[MemberId]) -> None:
        question = m.PreVote(epoch=Epoch(0), owner="")
        for member in members:
            if link := self._links.get(member) or self._network.connect(self, self._nodes[member]):
                self._links[member] = link
                link.to_server(m.Envelope(self.agent.config.generation, self.name, member, question))
