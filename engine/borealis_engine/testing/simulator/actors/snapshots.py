"""Simulated Snapshots: read the durable LSN, pin it in the configuration, then confirm the pin.

See docs/design/images.md#retention.
"""

from typing import Final

from borealis_engine.contract.volume import Lsn, Pin
from borealis_engine.testing.simulator.actors.agent import SimulatedAgent
from borealis_engine.testing.simulator.actors.operator import SimulatedOperator
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model.page_image import SimulatedImage
from borealis_engine.testing.simulator.model.setting import Setting

LOOK_S: Final = 0.05  # seconds between polls of the members


class SimulatedSnapshots:
    """Creates and drops the retention pins of simulated Snapshots."""

    def __init__(
        self,
        *,
        setting: Setting,
        operator: SimulatedOperator,
        nodes: list[SimulatedNode],
        agents: list[SimulatedAgent],
    ) -> None:
        self._operator = operator
        self._nodes = nodes
        self._agents = agents
        self._world = setting.world
        self._oracle = setting.oracle
        self._count = 0

    def take(self) -> None:
        """Pin the current durable LSN, if there is a leader that knows it."""
        durable = max((agent.durable for agent in self._agents if agent.leading), default=Lsn(0))
        if durable:
            self._count += 1
            pin = Pin(name=f"Snapshot/{self._count}", lsn=durable)
            self._operator.revise((*self._pins, pin))
            self._watch(pin)

    def drop(self) -> None:
        """Remove the oldest Snapshot's retention pin, as if that Snapshot had been deleted."""
        if self._pins:
            self._oracle.retention.pins.pop(self._pins[0].name, None)
            self._operator.revise(self._pins[1:])

    @property
    def _pins(self) -> tuple[Pin, ...]:
        return self._operator.config.pins or ()

    def _watch(self, pin: Pin) -> None:
        """Poll until a write quorum of storage nodes knows a Snapshot's retention pin, and then confirm the pin.

        If a page image beyond the pinned LSN was completed meanwhile, the pinned log may already have been dropped. In
        that case, remove the pin and take the Snapshot again.
        """
        if pin not in self._pins:
            return
        config = self._operator.config
        ids = {member.id for member in config.members}
        members = [node for node in self._nodes if node.id in ids and node.up]
        aware = [node for node in members if pin in (node.node.config.pins or ())]
        if len(aware) < config.write_quorum:
            self._world.after(LOOK_S, self._watch, pin)
            return
        known = [name for node in members for name, complete in node.disk.images_known.items() if complete]
        if all(SimulatedImage.parse(name).end <= pin.lsn for name in known):
            self._oracle.retention.pins[pin.name] = pin.lsn
        else:
            self._operator.revise(tuple(each for each in self._pins if each != pin))
            self.take()
