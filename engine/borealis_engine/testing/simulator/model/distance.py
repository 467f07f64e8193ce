"""The simulated network between regions. Messages are delayed independently, so they can be reordered or lost."""

from collections.abc import Callable
from typing import Final

from borealis_engine.testing.simulator.model.clockwork import Clockwork

STRAY_S: Final = 2.0  # seconds by which a stray message is late at most


class Distance:
    """The simulated network between the gateways of all regions, which delays and loses messages."""

    def __init__(self, world: Clockwork) -> None:
        self._world = world
        self.delay = world.random.choice((0.005, 0.04))  # seconds, on average
        self.mishandled = world.random.choice((0.0, 0.02, 0.1))  # the share that is lost, and the share that strays
        self.cut_until: dict[str, float] = {}  # by region: it reaches no other one before this time

    def send(self, sender: str, recipient: str, deliver: Callable[..., None], *args: object) -> None:
        """Send a message by calling `deliver` after a random delay, unless it is lost or a region is cut off."""
        world = self._world
        luck = self._world.random.random()
        if luck < self.mishandled or any(world.now < self.cut_until.get(end, 0.0) for end in (sender, recipient)):
            return
        most = STRAY_S if luck < 2 * self.mishandled else 2 * self.delay
        world.after(most * world.random.random(), deliver, *args)
