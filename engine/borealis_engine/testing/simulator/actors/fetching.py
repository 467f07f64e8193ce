"""A simulated storage node's downloads from its peers: page images, and log from several peers in parallel."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Final, Protocol

from borealis_engine.contract.volume import Epoch, Lsn, MemberId
from borealis_engine.testing.simulator.actors.disk import DurablePart, SimulatedDisk
from borealis_engine.testing.simulator.model.blob import unpack
from borealis_engine.testing.simulator.model.clockwork import Clock, Lifetime
from borealis_engine.testing.simulator.model.network import Link, Network, ServerEnd
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.effects import CancelPull, ImageExtent, LoadImage, Pull, PullImage, StoreImage
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.member.node import Node
from borealis_engine.volume.core.sourcing import Ask, Sourcing, donors

PIECE: Final = 1024  # bytes of log requested from one donor at a time
AHEAD: Final = 4096
_LOST: Final = m.ImageStored(image="")  # stands for an answer that never came
_IMAGE: Final = 0  # in place of a token, for a transfer that is no pull


class FetchingNode(Protocol):
    """The part of a simulated node that its transfers use."""

    name: str
    id: MemberId
    node: Node
    disk: SimulatedDisk
    clock: Clock
    life: Lifetime
    random: Random

    @property
    def peers(self) -> Mapping[MemberId, ServerEnd]:
        """All members by id, this one included."""

    def input(self, give: Callable[..., None], *args: object) -> None:
        """Call `give(*args)` to pass an event to the node's state machine, then execute the actions that it requests.

        Do nothing if the simulated node is down.
        """

    def scrub(self) -> None:
        """Find damaged data, and start its repair."""


class Fetching:
    """One node's transfers in progress, and its outgoing connections to peers."""

    def __init__(self, node: FetchingNode, network: Network) -> None:
        self.name = node.name
        self._node = node
        self._network = network
        self._calls: dict[Link, tuple[int, Callable[[m.Message], None]]] = {}
        self._pulls: dict[int, tuple[Pull, Sourcing]] = {}

    def stop(self) -> None:
        """Drop all transfers, because the node crashes."""
        for link in list(self._calls):
            link.close()
        self._calls = {}
        self._pulls = {}

    def start_transfer(self, effect: Pull | LoadImage | PullImage | StoreImage | CancelPull) -> None:
        """Start the transfer that the node asks for, or cancel one."""
        shell = self._node
        match effect:
            case Pull(token=token, donor=donor, start=start, upto=upto):
                asked = donors(shell.node.config, shell.id, donor)
                sourcing = Sourcing(start=start, upto=upto, donors=asked, piece=PIECE, ahead=AHEAD)
                self._pulls[token] = (effect, sourcing)
                self._go_on(token)
            case LoadImage(token=token, image=image, start=start, upto=upto):
                shell.life.soon(self._load_image, token, image, start, upto)
            case PullImage(image=image, donor=donor):
                if not self._call(_IMAGE, donor, m.GetImage(image=image), lambda a: self._image_pulled(image, a)):
                    shell.node.transfers.image_failed(image, shell.clock.now)
            case StoreImage(piece=piece):
                shell.life.soon(self._store_image, piece.image, unpack(piece.data))
            case CancelPull(token=token):
                self._drop(token)

    def _call(self, token: int, donor: MemberId, request: m.Message, take: Callable[[m.Message], None]) -> bool:
        link = self._network.connect(self, self._node.peers[donor])
        if link is None:
            return False
        self._calls[link] = (token, take)
        generation = self._node.node.config.generation
        link.to_server(m.Envelope(generation=generation, sender=self._node.id, recipient=donor, message=request))
        return True

    def ask(self, donor: MemberId, request: m.Message, take: Callable[[m.Message], None]) -> None:
        """Send a request to another node, if it can be reached, and call `take` with the answer."""
        self._call(_IMAGE, donor, request, take)

    def answer(self, link: Link, envelope: m.Envelope) -> None:
        """Process a peer's answer."""
        self._node.input(self._answered, link, envelope.message)

    def _answered(self, link: Link, message: m.Message) -> None:
        if link not in self._calls:
            return
        take = self._calls[link][1]
        if not isinstance(message, m.LogData) or message.last:
            del self._calls[link]
            link.close()
        take(message)

    def lost(self, link: Link) -> None:
        """Handle a broken connection to a peer."""
        self._node.input(self._lost, link)

    def _lost(self, link: Link) -> None:
        if link in self._calls:
            self._calls.pop(link)[1](_LOST)

    def _drop(self, token: int) -> None:
        self._pulls.pop(token, None)
        for link in [link for link, (used, _) in self._calls.items() if used == token]:
            del self._calls[link]
            link.close()

    # --- log ------------------------------------------------------------------------------------------------------

    def _go_on(self, token: int) -> None:
        """Send the next requests of a log transfer.

        Finish it when all bytes have arrived, or no peer is left to ask.
        """
        while token in self._pulls:
            pull, sourcing = self._pulls[token]
            if sourcing.done or sourcing.hopeless:
                self._drop(token)
                if not sourcing.done:
                    self._node.node.transfers.pull_failed(token, self._node.clock.now)
                return
            asks = sourcing.asks()
            if not asks:
                return
            for ask in asks:
                self._ask(token, pull, sourcing, ask)

    def _ask(self, token: int, pull: Pull, sourcing: Sourcing, ask: Ask) -> None:
        read = m.Read(epoch=pull.epoch, start=ask.start, upto=ask.upto)
        if not self._call(token, ask.donor, read, lambda a: self._pulled(token, sourcing, ask.donor, a)):
            sourcing.ended(ask.donor, failed=True)

    def _pulled(self, token: int, sourcing: Sourcing, donor: MemberId, answer: m.Message) -> None:
        shell = self._node
        if not isinstance(answer, m.LogData):
            sourcing.ended(donor, failed=True)
        else:
            at = sourcing.at
            ready = sourcing.arrived(donor, answer.lsn, answer.data)
            if ready:
                shell.node.transfers.pulled(token, at, ready, shell.clock.now)
            if not answer.last:
                return
            sourcing.ended(donor)
        self._go_on(token)

    def repair(self, hole: tuple[int, int], donor: MemberId) -> None:
        """Fetch an intact copy of the locally corrupt LSN range `hole` from the storage node `donor`.

        One of two kinds of request is chosen at random. The first asks for log below the durable LSN, which is the same
        on every member and verified by a checksum. The second asks for log of this node's own epoch.
        """
        shell = self._node
        got = bytearray()
        start = Lsn(hole[0])
        upto = Lsn(hole[1])

        def keep_piece(answer: m.Message) -> None:
            if isinstance(answer, m.LogData):
                got.extend(answer.data)
                if answer.last and len(got) == upto - start:
                    shell.disk.repair(hole, bytes(got))

        epoch = shell.random.choice((NOBODY, shell.disk.state.epoch))
        self._call(_IMAGE, donor, m.Read(epoch=epoch, start=start, upto=upto), keep_piece)

    def _load_image(self, token: int, image: str, start: Lsn, upto: Lsn) -> None:
        shell = self._node
        if DurablePart.IMAGE in shell.disk.damaged:
            shell.input(shell.node.transfers.pull_failed, token, shell.clock.now)
            shell.scrub()
            return
        prefix = (m.EpochStart(epoch=Epoch(1), start=shell.disk.images[image].start, image=image),)
        log = shell.disk.oracle.content(prefix, start, upto)
        shell.input(shell.node.transfers.pulled, token, start, log, shell.clock.now)

    # --- images ---------------------------------------------------------------------------------------------------

    def obtain(self, image: str, donor: MemberId) -> None:
        """Fetch a damaged image again."""
        self._call(_IMAGE, donor, m.GetImage(image=image), lambda a: self._image_pulled(image, a))

    def _image_pulled(self, image: str, answer: m.Message) -> None:
        if isinstance(answer, m.ImageData):
            self._node.life.soon(self._store_image, image, unpack(answer.data))
        else:
            self._node.node.transfers.image_failed(image, self._node.clock.now)

    def _store_image(self, image: str, extent: ImageExtent) -> None:
        shell = self._node
        shell.disk.images[image] = extent
        shell.disk.damaged.discard(DurablePart.IMAGE)
        shell.input(shell.node.transfers.image_arrived, image, extent, shell.clock.now)
