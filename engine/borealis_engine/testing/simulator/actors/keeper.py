"""Retention on a simulated writer: it polls the members' page images, and tells them which images and log to keep."""

from dataclasses import replace
from typing import Final

from borealis_engine.contract.volume import MemberId
from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.images import SPEED
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model import wal
from borealis_engine.testing.simulator.model.network import Link
from borealis_engine.testing.simulator.model.setting import Setting
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.retention import Retention, plan_retention

LOOK_S: Final = 0.2  # seconds between two rounds
ANSWER_S: Final = 0.05  # seconds that nodes have to answer


class SimulatedKeeper:
    """Plans the retention of log and page images for one instance, while that instance is the leader."""

    def __init__(self, *, agent: SimulatedAgent, setting: Setting, nodes: dict[MemberId, SimulatedNode]) -> None:
        self.name = agent.name
        self.idle = False  # whether it plans nothing for now
        self._agent = agent
        self._nodes = nodes
        self._world = setting.world
        self._network = setting.network
        self._owner = ""  # the leadership to which the plan belongs
        self._plan = Retention()
        self._lists: dict[MemberId, m.ImageList] = {}
        self._world.after(LOOK_S * self._world.random.random(), self._look)

    def _look(self) -> None:
        """Request the list of page images from every member."""
        self._world.after(LOOK_S, self._look)
        agent = self._agent
        if not agent.leading or self.idle:
            return
        self._lists = {}
        for member in agent.config.everyone:
            link = self._network.connect(self, self._nodes[member.id])
            if link is not None:
                link.to_server(m.Envelope(agent.config.generation, agent.owner, member.id, m.ListImages()))
                self._world.after(ANSWER_S, link.close)
        self._world.after(ANSWER_S, self._decide, agent.owner)

    def answer(self, link: Link, envelope: m.Envelope) -> None:
        """Record a member's list of page images."""
        if isinstance(envelope.message, m.ImageList):
            self._lists[link.server.id] = envelope.message

    def lost(self, link: Link) -> None:
        """Ignore a broken connection. Its storage node is treated like one that did not answer."""

    def _decide(self, owner: str) -> None:
        agent = self._agent
        if agent.proposer is None or not agent.leading or agent.owner != owner:
            return
        if self._owner != owner:
            self._owner = owner
            self._plan = Retention()
        before = replace(self._plan, floor=max(self._plan.floor, agent.proposer.floor))
        self._plan = plan_retention(
            self._lists,
            agent.config,
            agent.history,
            before=before,
            alignment=wal.SEGMENT,
            now=SPEED * self._world.now,
        )
        agent.retain(self._plan)
