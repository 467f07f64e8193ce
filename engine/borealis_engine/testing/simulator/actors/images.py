"""Tracks the page images on one simulated storage node."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Final, Protocol

from borealis_engine.contract.volume import MemberId
from borealis_engine.testing.simulator.actors.disk import SimulatedDisk
from borealis_engine.testing.simulator.model.clockwork import Clock, Lifetime
from borealis_engine.testing.simulator.model.page_image import SimulatedImage
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.attachable import find_attachable
from borealis_engine.volume.core.journal import NOBODY, NOWHERE
from borealis_engine.volume.core.member.node import Node

SPEED: Final = 50.0  # retention's clock runs this many times faster, because a simulation run is short
LEARN_S: Final = 0.3  # seconds between polls of another node's page images


class ImagesNode(Protocol):
    """The interface of a simulated storage node that `KnownImages` needs to track the node's page images."""

    id: MemberId
    node: Node
    disk: SimulatedDisk
    clock: Clock
    life: Lifetime
    random: Random

    @property
    def peers(self) -> Mapping[MemberId, object]:
        """All members by id, this one included."""


class KnownImages:
    """Publishes, lists and drops the page images of one simulated node. Their state is stored on its disk."""

    def __init__(
        self, node: ImagesNode, ask: Callable[[MemberId, m.Message, Callable[[m.Message], None]], None]
    ) -> None:
        """Track the page images of the simulated storage node `node`.

        `ask(donor, request, take)` sends a request to another node, and calls `take` with the answer.
        """
        self._node = node
        self._ask = ask
        self._used: dict[str, float] = {}  # when an instance last said that it attaches; lost with the process
        self._followed: m.Retain | None = None  # the last one of this process
        self.learnt = False  # whether the node has seen another one's list since its start

    def start(self) -> None:
        """After a node starts, tell its state machine of the page images on disk, and poll other nodes for theirs."""
        self._used = {}
        self._followed = None
        self.learnt = False
        self._tell_core()
        self._node.life.after(LEARN_S * self._node.random.random(), self._learn)

    def answer(self, request: m.Publish | m.ListImages) -> m.Message:
        """Handle a request to register a page image on this simulated node, or to list its page images."""
        match request:
            case m.Publish(manifest=manifest, complete=complete):
                if self._is_outdated(manifest):
                    return self._refusal(f"image {manifest} is older than those that the volume keeps")
                self._know(manifest, complete=complete)
                return m.Published(manifest=manifest, missing=0)
            case m.ListImages(using=using):  # simulated instances have all pages before they start
                if using:
                    self._used[using] = self._node.clock.now
                return self._list()

    def _refusal(self, why: str) -> m.Refused:
        node = self._node.node
        generation = node.config.generation
        promised = node.durable.promised
        return m.Refused(reason=m.Reason.STALE, promised=promised, generation=generation, config="", message=why)

    def _list(self) -> m.ImageList:
        now = self._node.clock.now
        told = self._followed
        dropped = self._node.node.durable.floor
        images = [
            m.HeldImage(
                manifest=name,
                epoch=image.epoch,
                redo=image.redo,
                end=image.end,
                made_at=0,
                replay_rate=1,
                complete=complete,
                unused=SPEED * (now - self._used.get(name, float("-inf"))),
            )
            for name, complete in self._node.disk.images_known.items()
            for image in [SimulatedImage.parse(name)]
        ]
        return m.ImageList(
            revision=self._node.node.config.revision,
            images=tuple(images),
            epoch=told.epoch if told else NOBODY,
            floor=max(told.floor, dropped) if told else dropped,
            retained=told.images if told else (),
        )

    def follow(self, retain: m.Retain) -> None:
        """Drop the page images that the retention plan no longer keeps."""
        self._followed = retain
        for name in [name for name in self._node.disk.images_known if self._is_outdated(name)]:
            self._node.disk.drop_image(name)

    def _is_outdated(self, name: str) -> bool:
        """Return whether a page image is older than the newest retained image that this node knows to be complete."""
        kept = self._followed.images if self._followed else ()
        here = self._node.disk.images_known
        newest = max((SimulatedImage.parse(each).redo for each in kept if here.get(each)), default=NOWHERE)
        return name not in kept and SimulatedImage.parse(name).redo < newest

    def _know(self, name: str, *, complete: bool) -> None:
        self._node.disk.know_image(name, complete=complete)
        self._tell_core()

    def _tell_core(self) -> None:
        known = [SimulatedImage.parse(name) for name, complete in self._node.disk.images_known.items() if complete]
        if known:
            start = max(image.log_start for image in known)
            now = self._node.clock.now
            self._node.node.transfers.image_complete(start, now)

    # --- images that other nodes know -------------------------------------------------------------------------------

    def _learn(self) -> None:
        """Request the list of page images from a random other node."""
        shell = self._node
        shell.life.after(LEARN_S, self._learn)
        if others := [id for id in shell.peers if id != shell.id]:
            self._ask(shell.random.choice(others), m.ListImages(), self._learnt_from)

    def _learnt_from(self, message: m.Message) -> None:
        """Adopt the complete page images from another node's list."""
        if isinstance(message, m.ImageList):
            self.learnt = True
            for image in find_attachable([message]):
                if not self._is_outdated(image.manifest):
                    self._know(image.manifest, complete=True)
