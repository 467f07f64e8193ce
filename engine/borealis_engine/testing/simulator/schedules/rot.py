"""Random disk corruption, limited to what the volume promises to survive (docs/design/failures.md).

A run has at most one kind: corrupt data that other members can repair, members that are permanently lost, or one member
that loses synced writes. At all times, some live member has an intact copy of everything that is corrupt.
"""

from collections.abc import Callable
from random import Random
from typing import Final

from borealis_engine.testing.simulator.actors.disk import FOR_GOOD, DurablePart
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.schedules.scene import Scene
from borealis_engine.volume.core.member.watermark import Watermark

type Fault = Callable[[], None]

PLACE: Final = 400  # the maximum length of a corrupt log range, in bytes
READABLE: Final = 3  # members that keep a readable image
LOST: Final = 2  # how many members may be permanently lost at the same time
NOTICED_S: Final = 0.5  # seconds until a scrub finds the damage, at most


class Rot:
    """Generates the random disk corruption of one simulation run."""

    def __init__(self, scene: Scene, dice: Random, *, membership: bool) -> None:
        """Prepare the random disk corruption of the volume in `scene`.

        `membership` means that the run also replaces members. No repair may then depend on a single member's copy,
        because that member could be removed.
        """
        self._scene = scene
        self._world = scene.world
        # The newest log of `_whole` is never corrupted. `_liar` may lose synced writes.
        self._whole, self._liar = dice.sample(scene.nodes, 2)
        self._kinds: list[Fault] = dice.choice(
            [
                [],
                [self._image, self._configuration, self._configuration],
                [self._identity, self._promise, self._promise, self._empty],
                *([] if membership else [[self._forget]]),
                *([] if membership else [[self._log, self._log, self._image, self._misdirect, self._everywhere]] * 2),
            ]
        )

    def draw(self, dice: Random, seconds: float) -> list[tuple[float, Fault]]:
        """Return random disk faults for a run that lasts `seconds`, each with its simulation time."""
        count = dice.randint(1, 6) if self._kinds else 0
        return [(dice.uniform(0.3, seconds), dice.choice(self._kinds)) for _ in range(count)]

    def _members(self) -> list[SimulatedNode]:
        config = self._scene.operator.config
        ids = {member.id for member in config.everyone}
        return [node for node in self._scene.nodes if node.id in ids and not node.gone]

    def _any(self) -> SimulatedNode:
        return self._world.random.choice(self._members())

    def _rot(self, node: SimulatedNode, thing: DurablePart) -> None:
        self._world.note(node.name, "rots:", thing.value)
        node.disk.damaged.add(thing)
        self._world.after(NOTICED_S * self._world.random.random(), node.scrub)

    # --- what others repair ------------------------------------------------------------------------------------------

    def _image(self) -> None:
        node = self._any()
        sound = [n for n in self._members() if n.disk.images and not n.disk.damaged & {DurablePart.IMAGE, *FOR_GOOD}]
        if node.disk.images and len(sound) > READABLE:
            self._rot(node, DurablePart.IMAGE)

    def _configuration(self) -> None:
        self._rot(self._any(), DurablePart.CONFIGURATION)

    def _log(self) -> None:
        """Corrupt a range of one member's log, provided that another member has it and its surroundings intact.

        A damaged member can supply only log that it knows to be durable, so two damaged members could wait for each
        other forever. Log that not all members know to be durable therefore always stays intact on one designated
        member.
        """
        random = self._world.random
        members = self._members()
        node = random.choice(members)
        disk = node.disk
        whole = self._whole.disk
        recorded = min(Watermark(each.disk.state).here(each.disk.state) for each in members)
        known = recorded if node is self._whole else min(whole.state.flush, disk.oracle.end)
        first = disk.state.start
        last = min(disk.state.flush, known)
        if not first or last <= first or any(each.disk.state.start != first for each in (node, self._whole)):
            return
        start = random.randrange(random.choice((first, max(first, last - 2 * PLACE))), last)
        upto = min(last, start + random.randint(1, PLACE))
        others = [each for each in members if each is not node] if upto <= recorded else [self._whole]
        keeps = any(each.disk.is_whole(start - PLACE, upto + PLACE) for each in others)
        same = disk.written(start, upto) == whole.written(start, upto)
        if keeps and same and disk.is_whole(start, upto):
            self._world.note(node.name, "rots: log", start, upto)
            disk.holes.append((start, upto))
            self._world.after(NOTICED_S * random.random(), node.scrub)

    def _misdirect(self) -> None:
        """Corrupt two locations, as a misdirected write does."""
        self._log()
        self._world.random.choice([self._log, self._image])()

    def _everywhere(self) -> None:
        """Corrupt six random locations across the members. Sometimes all lose power before a scrub finds them."""
        for _ in range(6):
            self._world.random.choice([self._log, self._image, self._configuration])()
        if self._world.random.random() < 0.5:
            for node in self._scene.nodes:
                node.crash()
                self._world.after(0.3 * self._world.random.random(), node.start)

    # --- what nobody can repair --------------------------------------------------------------------------------------

    def _identity(self) -> None:
        if node := self._loser():
            self._rot(node, DurablePart.IDENTITY)

    def _promise(self) -> None:
        if node := self._loser():
            self._rot(node, DurablePart.PROMISE)

    def _empty(self) -> None:
        """Erase the disk of one of the six original members, whose pod is still allowed to format an empty disk."""
        node = self._loser()
        if node in self._scene.nodes[:6] and node in self._members():
            node.empty()

    def _loser(self) -> SimulatedNode | None:
        """Choose a member to lose permanently, or return None if too many are already lost."""
        node = self._any()
        members = self._scene.operator.config.everyone
        known = {each.id: each for each in self._scene.nodes}
        lost = [m for m in members if known[m.id].dead]
        return node if len(lost) < LOST else None

    def _forget(self) -> None:
        """Simulate a power failure in which a member's disk loses its latest writes, although they were synced."""
        self._liar.crash()
        self._liar.disk.forget()
        self._world.note(self._liar.name, "forgets", self._liar.disk.state.flush)
        self._world.after(self._world.random.choice((0.01, 0.3)), self._liar.start)
