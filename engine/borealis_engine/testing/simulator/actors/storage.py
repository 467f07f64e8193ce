"""A simulated storage node: the real Node, whose effects are executed with simulated delays and crashes."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.volume import Generation, Member, MemberId, VolumeConfig
from borealis_engine.testing.simulator.actors.disk import FOR_GOOD, DurablePart, SimulatedDisk
from borealis_engine.testing.simulator.actors.fetching import Fetching
from borealis_engine.testing.simulator.actors.images import KnownImages
from borealis_engine.testing.simulator.actors.reads import Reads
from borealis_engine.testing.simulator.model.clockwork import Clock, Lifetime
from borealis_engine.testing.simulator.model.network import Link
from borealis_engine.testing.simulator.model.setting import Setting
from borealis_engine.testing.simulator.model.violation import Violation, require
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.drain import Drain
from borealis_engine.volume.core.journal import DurableState, Logged
from borealis_engine.volume.core.member.node import Node

RETRY_S: Final = 0.1  # seconds between attempts at a repair
_EXTENDED: Final = 0  # in place of a token, for a sync of the fast path


class SimulatedNode:
    """One simulated storage node and its disk, across all crashes and restarts."""

    def __init__(
        self,
        *,
        member: Member,
        setting: Setting,
    ) -> None:
        self.name = member.name
        self.zone = member.zone
        self.id = member.id
        self.up = self.gone = False  # `gone` means lost permanently, with its disk
        self.disk = SimulatedDisk(self.name, setting.oracle, member.disk_id or member.id)
        self.peers: dict[MemberId, SimulatedNode] = {}
        self.crashes = 0
        self.failed = False  # permanently out of service, because no other member can repair its corruption
        self._repairing = False
        self.forgets = False  # whether its remembered configuration is damaged
        self.ask_operator: Callable[[], None] = lambda: None
        self._given = setting.config
        self._lease = setting.lease
        self._world = setting.world
        self.random = setting.world.random
        self.links: dict[fx.Conn, Link] = {}
        self.life = Lifetime(setting.world)  # since the last start
        self._reads = Reads(self, self._answer, piecewise=setting.images)
        self.fetching = Fetching(self, setting.network)
        self._images = KnownImages(self, self.fetching.ask) if setting.images else None
        self.slow = setting.world.random.choice((0.0003, 0.0003, 0.002, 0.02))  # seconds for a sync
        self._extending: tuple[Link, m.Append, DurableState]
        self.start()

    # --- lifecycle ----------------------------------------------------------------------

    def start(self) -> None:
        """Start the process, from the state on the disk."""
        if not self.up and not self.gone:
            self.up = True
            self.life = Lifetime(self._world)
            unfit = self._find_fault()
            self.clock = Clock(self._world)
            self.node = Node(
                member=self.id,
                config=self.disk.config or self._given,
                durable=self.disk.state,
                images={} if DurablePart.IMAGE in self.disk.damaged else self.disk.images,
                lease=self._lease,
                now=self.clock.now,
                unfit=unfit,
                disk_id=self.disk.id,
            )
            if self.disk.holes and not self.failed and not self.forgets:
                self.node.serving.salvage(self.disk.state)
            self._effects = Drain(self.node.effects, partial(_each, self._do))
            self._timer = float("inf")
            if self._images is not None:
                self._images.start()
            self._drain()
            self._repairing = bool(self.node.unfit or self.disk.damaged)
            if self._repairing:
                self.life.soon(self._repair)

    def _find_fault(self) -> str:
        """Return the disk corruption that keeps the node out of service at startup, or "" if there is none."""
        self.failed = bool(self.disk.damaged & FOR_GOOD)
        self.forgets = DurablePart.CONFIGURATION in self.disk.damaged
        if self.failed:
            return "identity, promise or history is damaged"
        if self.forgets:
            self.ask_operator()
            return "the configuration is damaged"
        return "the journal is damaged" if self.disk.holes else ""

    def crash(self, torn: int | None = None) -> None:
        """Simulate a power failure.

        Of the records being written, the first `torn` ones have reached the disk, or a random number of them.
        """
        if self.up:
            self._world.note(self.name, "crash", self.disk.state.promised, self.disk.state.flush)
            self.up = False
            self.life.end()
            self.crashes += 1
            self.disk.crash(self._world.random, torn)
            for link in list(self.links.values()):
                link.hang_up()
            self.fetching.stop()
            self.links = {}
            self._reads.forget()

    def empty(self) -> None:
        """Simulate a power failure after which the node finds its disk empty, and reformats it.

        This models a pod that is still allowed to format its disk, because it was created before the volume's initial
        setup had finished.
        """
        self.crash()
        self.disk.empty()
        members = tuple(replace(member, disk_id="") for member in self._given.members)
        self._given = replace(self._given, generation=Generation(0), revision=0, sealed=False, members=members)
        self.start()

    def configure(self, config: VolumeConfig) -> None:
        """Store a newer configuration durably, then adopt it."""
        if config.version > self.node.config.version and not self.forgets:
            self.disk.remember(config)
            self.input(self.node.configure, config)

    def hear_operator(self, config: VolumeConfig) -> None:
        """Adopt the operator's configuration. If the node's stored one is corrupt, restart with the new one."""
        if not self.forgets:
            self.configure(config)
        elif config.version >= self._given.version:
            self.disk.remember(config)
            self._reset()

    # --- damage ------------------------------------------------------------------------------------------------

    @property
    def dead(self) -> bool:
        """Whether this member is permanently lost, and has to be replaced."""
        return self.gone or self.disk.emptied or bool(self.disk.damaged & FOR_GOOD)

    def scrub(self) -> None:
        """Find damaged data, as a running node does, and start its repair."""
        if not self.up or self.node.unfit:
            return
        if DurablePart.PROMISE in self.disk.damaged:
            self.failed = True
            self.input(self.node.failed, "promise or history is damaged")
        elif DurablePart.IMAGE in self.disk.damaged:
            for image in self.disk.images:
                self.node.transfers.image_lost(image)
        if not self._repairing:
            self._repair()

    def _repair(self) -> None:
        """Request intact copies of damaged data from random members, until everything is repaired.

        Then restart the node if the damage had kept it out of service.
        """
        disk = self.disk
        if self.failed or self.forgets or self.node.retired or self.node.reformatted:
            return
        if self.node.unfit and not disk.holes:
            self._reset()
            return
        peers = [id for id in self.peers if id != self.id]
        if disk.holes:
            self.fetching.repair(self._world.random.choice(disk.holes), self._world.random.choice(peers))
        if DurablePart.IMAGE in disk.damaged and not self.node.unfit:
            for image in disk.images:
                self.fetching.obtain(image, self._world.random.choice(peers))
        self._repairing = bool(disk.holes) or DurablePart.IMAGE in disk.damaged
        if self._repairing:
            self.life.after(RETRY_S, self._repair)

    def _reset(self) -> None:
        self.crash()
        self.start()

    @property
    def current(self) -> bool:
        """Whether the node's status would report that it has caught up with the leader."""
        fit = self.up and not self.node.unfit and (self._images is None or self._images.learnt)
        return fit and bool(self.node.durable.history) and not self.node.catching_up

    @property
    def generation(self) -> Generation:
        """The generation of this node's configuration; 0 if the stored configuration is corrupt."""
        return Generation(0) if self.forgets else self.node.config.generation

    # --- as a server ---------------------------------------------------------------------------------------

    def accept(self, link: Link) -> None:
        """Accept a connection."""
        self.links[link.conn] = link

    def request(self, link: Link, envelope: m.Envelope) -> None:
        """Process a message, unless the node is down or the connection is closed."""
        if self.up and link.conn in self.links:
            self._receive(link, envelope)
            self._drain()

    def _receive(self, link: Link, envelope: m.Envelope) -> None:
        """Pass a message to the node's state machine. Log appends try the fast path first, as on a real node."""
        node = self.node
        generation, _, recipient, append = envelope
        known = generation == node.config.generation and recipient == self.id
        waiting = node.backlog
        if type(append) is m.Append and append.data and known:
            epoch, stream, lsn, durable, data, beat = append
            after = node.fast_path.extend(link.conn, epoch, stream, lsn, durable, beat, len(data), self.clock.now)
            if after is not None:
                self._extending = (link, append, after)
                self._persist(fx.Persist(_EXTENDED, (Logged(lsn, data),)))
                return
        node.receive(link.conn, envelope, self.clock.now)
        require(known or node.backlog == waiting, "log of another generation is not taken", self.name, generation)

    def _extended(self) -> None:
        """Acknowledge an append that took the fast path, now that it is synced.

        Raise Violation if the node state that the fast path computed differs from the state on the disk.
        """
        link, append, after = self._extending
        if after != self.disk.state:
            raise Violation(f"the fast path leads where `Node.receive` does: {self.name} {after} {self.disk.state}")
        if self.node.extended(link.conn) and link.conn in self.links:
            flush = self.node.durable.flush
            self._answer(link, m.Ack(append.epoch, flush, append.beat, self.node.feeding))

    def hung_up(self, link: Link) -> None:
        """Forget a closed connection."""
        if self.links.pop(link.conn, None) is not None:
            self._reads.forget(link.conn)
            self.input(self.node.closed, link.conn)

    def _answer(self, link: Link, message: m.Message) -> None:
        link.to_client(m.Envelope(self.node.config.generation, self.id, "", message))

    # --- effects ---------------------------------------------------------------------------

    def input(self, give: Callable[..., None], *args: object) -> None:
        """Call `give(*args)` to pass an event to the node's state machine, then execute the actions that it requests.

        Do nothing if the simulated node is down.
        """
        if self.up:
            give(*args)
            self._drain()

    def _drain(self) -> None:
        self._effects.run()
        due = self.node.next_deadline()
        if due is not None and (at := self.clock.true(due) + 1e-6) < self._timer:
            self._timer = at
            self.life.at(self._timer, self._tick)

    def _tick(self) -> None:
        self._timer = float("inf")
        self.input(self.node.tick, self.clock.now)

    def _do(self, effect: fx.NodeEffect) -> None:  # noqa: PLR0912 - one case for each effect
        match effect:
            case fx.Send(conn=conn, message=message):
                if conn in self.links:
                    self._answer(self.links[conn], message)
            case fx.Persist():
                self._persist(effect)
            case fx.Readable():
                self._reads.wake()
            case fx.Close(conn=conn):
                self.links[conn].hang_up()
            case fx.Pull() | fx.LoadImage() | fx.PullImage() | fx.StoreImage() | fx.CancelPull():
                self.fetching.start_transfer(effect)
            case fx.ServeLog() | fx.ServeFeed() | fx.ServeImage():
                self._reads.start(effect)
            case fx.Truncated(end=end):
                self._reads.truncated(end)
            case fx.OutOfService(reason=reason):
                if not (self.node.retired or self.failed or self.disk.emptied):
                    raise Violation(f"nodes stay in service: {self.name} {reason}")
                self._reads.hang_up()
            case fx.Adopt(config=config):
                if self._world.random.random() < 0.5:
                    self.configure(config)
                else:
                    self.life.soon(self.configure, config)
            case fx.AnswerPages(conn=conn, request=m.Publish() | m.ListImages() as request):
                if self._images is not None and conn in self.links:
                    self._answer(self.links[conn], self._images.answer(request))
            case fx.KeepImages(retain=retain):
                if self._images is not None:
                    self._images.follow(retain)

    def _persist(self, persist: fx.Persist) -> None:
        assert self.disk.writing is None, "one sync at a time"
        self.disk.writing = persist
        random = self._world.random
        stall = 0.5 if random.random() < 0.002 else 0.0
        self.life.after(self.slow * 2 * random.random() + stall, self._synced, persist)

    def _synced(self, persist: fx.Persist) -> None:
        self.disk.sync()
        if persist.token == _EXTENDED:
            self.input(self._extended)
        else:
            self.input(self.node.persisted, persist.token)


def _each(do: Callable[[fx.NodeEffect], None], effects: list[fx.NodeEffect]) -> None:
    for effect in effects:
        do(effect)
