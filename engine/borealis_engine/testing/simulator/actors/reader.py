"""A simulated reader. It subscribes to any node and replays whole records up to the durable LSN, as an agent does.

It starts from page image 0. If the log at its position has been dropped, it attaches again from a newer page image.
"""

from borealis_engine.contract.volume import Lsn, MemberId, VolumeConfig
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model import wal
from borealis_engine.testing.simulator.model.network import Link
from borealis_engine.testing.simulator.model.setting import Setting
from borealis_engine.testing.simulator.model.violation import require
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.attachable import by_age, find_attachable


class SimulatedReader:
    """One simulated reader, which runs for the whole simulation."""

    def __init__(
        self,
        *,
        name: str,
        setting: Setting,
        nodes: dict[MemberId, SimulatedNode],
    ) -> None:
        self.name = name
        self.replayed = wal.BASE  # end of the last record that it has replayed
        self._config = setting.config
        self._world = setting.world
        self._nodes = nodes
        self._network = setting.network
        self._oracle = setting.oracle
        self.history: m.History = ()  # the last one that a feed has named
        self._attaching = False  # whether it needs an image before it can replay on
        self._link: Link | None = None
        self._pending = b""  # bytes above `replayed`
        self._image = ""  # of the volume; empty until a feed has named it
        self._epoch = 0  # the newest epoch that a feed has named
        self._connect()

    def _connect(self) -> None:
        node = self._nodes[self._world.random.choice(self._config.members).id]
        self._link = self._network.connect(self, node)
        self._pending = b""
        if self._link is None:
            self._again()
        else:
            self._world.after(0.5, self._look, self._link, self.replayed)
            self._ask(self._link, m.ListImages() if self._attaching else m.Subscribe(start=self.replayed))

    def _ask(self, link: Link, message: m.Message) -> None:
        to = link.server.id
        link.to_server(m.Envelope(generation=self._config.generation, sender=self.name, recipient=to, message=message))

    def _look(self, link: Link, replayed: int) -> None:
        """Reconnect to any storage node if replay is still at the LSN `replayed`, where it was 0.5 s ago.

        The storage node at the other end of `link` may be lagging.
        """
        if link is self._link:
            if self.replayed == replayed:
                link.close()
                self.lost(link)
            else:
                self._world.after(0.5, self._look, link, self.replayed)

    def _again(self) -> None:
        self._world.after(0.1 + 0.2 * self._world.random.random(), self._connect)

    def configure(self, config: VolumeConfig) -> None:
        """Adopt a newer configuration."""
        if config.version > self._config.version:
            self._config = config

    def answer(self, link: Link, envelope: m.Envelope) -> None:
        """Process a storage node's message: log data, a list of page images, or a refusal."""
        if link is not self._link:
            return
        message = envelope.message
        if isinstance(message, m.Refused) and message.config:
            self.configure(VolumeConfig.from_json(message.config))
        if isinstance(message, m.Refused) and message.reason is m.Reason.GONE:
            self._attaching = True
        if isinstance(message, m.ImageList):
            self._attach(link, message)
        if not isinstance(message, m.Feed) or (message.history and message.history[-1].epoch < self._epoch):
            link.close()  # refused, or behind what is known here
            self.lost(link)
            return
        if message.history:
            self._epoch = message.history[-1].epoch
            self.history = message.history
            image = message.history[0].image
            require(self._image in ("", image), "a reader sees one image", self.name)
            self._image = image
        require(message.lsn == self.replayed + len(self._pending), "a feed is contiguous", self.name, message.lsn)
        self._oracle.keys.check_readable(self.name, self.history, message.lsn, message.data)
        self._pending += message.data
        self._replay(message.durable)

    def reattach(self) -> None:
        """Discard the simulated data directory, and attach again from a page image."""
        self._attaching = True
        self.replayed = wal.BASE
        if self._link is not None:
            self._link.close()
            self.lost(self._link)

    def _attach(self, link: Link, known: m.ImageList) -> None:
        """Start replay from the newest complete page image in `known`, or from the initial image if it lists none."""
        newest = max(find_attachable([known]), key=by_age, default=None)
        if newest is not None:
            self._ask(link, m.ListImages(using=newest.manifest))
        self.replayed = wal.BASE if newest is None else newest.redo
        self._attaching = False

    def _replay(self, durable: Lsn) -> None:
        upto = min(durable, self.replayed + len(self._pending))
        whole = [end for end in wal.ends(self.replayed, self._pending) if end <= upto]
        if whole:
            size = whole[-1] - self.replayed
            self._oracle.replayed(self.name, self.replayed, self._pending[:size])
            self.replayed = Lsn(whole[-1])
            self._pending = self._pending[size:]

    def lost(self, link: Link) -> None:
        """Handle a broken connection: subscribe again later, from the last replayed record."""
        if link is self._link:
            self._link = None
            self._again()
