"""A simulated materializer: a reader that makes page images. It may crash, or pause for long at any step."""

from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.volume import Lsn, MemberId
from borealis_engine.testing.simulator.actors.reader import SimulatedReader
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model import wal
from borealis_engine.testing.simulator.model.network import Link
from borealis_engine.testing.simulator.model.page_image import SimulatedImage
from borealis_engine.testing.simulator.model.setting import Setting
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.history import epoch_of, held
from borealis_engine.volume.core.quorum import elects, sixes

PATIENCE_S: Final = 0.2  # seconds that nodes have to store an image
# The durations, in seconds, for which the materializer may pause between two steps
FREEZES: Final[Sequence[float]] = (0.0, 0.0, 0.0, 0.3, 1.5)


class SimulatedMaker(SimulatedReader):
    """One simulated materializer, which makes page images periodically and restarts after each crash."""

    def __init__(self, *, name: str, setting: Setting, nodes: dict[MemberId, SimulatedNode]) -> None:
        self.idle = False  # whether it makes no images for now
        self.freezes = FREEZES
        self.pause = setting.world.random.choice((0.1, 0.3, 0.8))  # seconds between two images
        self._redo = wal.BASE  # end of the record at which it made its last restartpoint
        self._stored: dict[str, set[MemberId]] = {}  # by image: the nodes that have it
        super().__init__(name=name, setting=setting, nodes=nodes)
        self._world.after(self.pause, self._capture)

    def die(self) -> None:
        """Simulate a crash that loses the data directory and all unpublished page images."""
        self._stored.clear()
        self.reattach()

    def _freeze(self) -> float:
        return self._world.random.choice(self.freezes) * self._world.random.random()

    def _capture(self) -> None:
        """Make a page image of the current state, if replay has advanced since the last restartpoint."""
        redo = self._redo
        end = self.replayed
        if self.history and redo < end and not self.idle:
            owner = epoch_of(held(self.history, Lsn(end - 1)))
            image = str(SimulatedImage(epoch=owner, redo=redo, end=end, maker=self.name))
            self._stored[image] = set()
            self._world.after(self._freeze(), self._publish, image, False)
        self._redo = end
        self._world.after(self.pause, self._capture)

    def _publish(self, image: str, complete: bool) -> None:
        """Upload a page image to all reachable storage nodes or, with `complete`, mark it as complete on them."""
        if image not in self._stored:
            return
        for member in self._config.everyone:
            link = self._network.connect(self, self._nodes[member.id])
            if link is not None:
                self._ask(link, m.Publish(manifest=image, complete=complete))
                self._world.after(PATIENCE_S, link.close)
        if not complete:
            self._world.after(PATIENCE_S + self._freeze(), self._complete, image)

    def _complete(self, image: str) -> None:
        """Mark a page image as complete if four nodes have stored it, and otherwise abandon it."""
        if elects(sixes(self._config), self._stored.get(image, ())):
            self._publish(image, True)
        self._stored.pop(image, None)

    def answer(self, link: Link, envelope: m.Envelope) -> None:
        """Process a storage node's message: streamed log, or the response to the upload of a page image."""
        message = envelope.message
        if not isinstance(message, m.Published):
            super().answer(link, envelope)
        elif message.manifest in self._stored:
            self._stored[message.manifest].add(link.server.id)
