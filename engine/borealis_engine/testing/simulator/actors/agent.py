"""A simulated instance that can become the writer: the real Proposer, with simulated I/O and a fake PostgreSQL.

It campaigns when `promote` is called, writes while it leads, and starts over as a new identity when it is deposed or
crashes.
"""

from collections.abc import Callable
from functools import partial

from borealis_engine.contract.volume import Lsn, MemberId, VolumeConfig
from borealis_engine.testing.simulator.actors.library import Library
from borealis_engine.testing.simulator.actors.storage import SimulatedNode
from borealis_engine.testing.simulator.model import wal
from borealis_engine.testing.simulator.model.blob import pack
from borealis_engine.testing.simulator.model.clockwork import Clock
from borealis_engine.testing.simulator.model.network import Link
from borealis_engine.testing.simulator.model.setting import Setting
from borealis_engine.testing.simulator.model.violation import require
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.drain import Drain
from borealis_engine.volume.core.history_cut import Spared
from borealis_engine.volume.core.leading.proposer import Proposer
from borealis_engine.volume.core.lineage import WRITER
from borealis_engine.volume.core.retention import Retention

WINDOW = 8 * 1024  # bytes: small, so that members fall out of it


class SimulatedAgent:
    """One simulated instance, across all restarts of its process."""

    def __init__(
        self,
        *,
        name: str,
        setting: Setting,
        nodes: dict[MemberId, SimulatedNode],
    ) -> None:
        self.name = name
        self.leading = False
        self.owner = ""  # identity of its latest proposer
        self.proposer: Proposer | None = None  # None while it neither campaigns nor leads
        self.busy = True  # whether its clients write
        self.history: m.History = ()  # of its latest leadership
        self.config = setting.config  # the newest configuration that it knows
        self.office = WRITER  # the kind of leadership for its next campaign
        self._lease = setting.lease
        self._lends = setting.lends
        self._stamp = setting.stamp
        self._world = setting.world
        self._network = setting.network
        self._oracle = setting.oracle
        self._nodes = nodes
        self._links: dict[MemberId, Link] = {}
        self._members: dict[Link, MemberId] = {}
        self._sent: dict[Link, int] = {}  # end of the log sent on each connection since the last BeginEpoch
        self._unsent = b""  # WAL that PostgreSQL has written and the log writer has not taken
        self._written = 0  # end of PostgreSQL's WAL
        self._image: tuple[str, bytes] | None = None  # image 0, if this incarnation created it
        self._copied_image = b""  # the log of another region's image 0, with which a relay creates its volume
        self._life = 0  # the incarnation number; callbacks scheduled by an older incarnation do nothing
        self._announce_at = 0.0  # when to announce the durable LSN next, by this incarnation's clock
        self._library: Library | None = None  # the simulated native fast path, while it runs the leader
        self.durable = Lsn(0)  # the durable LSN, as its clients know it
        self.clock = Clock(setting.world)

    # --- lifecycle ----------------------------------------------------------------------

    @property
    def lease_until(self) -> float:
        """The simulation time at which this instance believes its lease expires; 0 if it is not the leader."""
        self._take_back()
        return self.clock.true(self.proposer.lease_until) if self.proposer is not None and self.leading else 0.0

    def promote(self) -> None:
        """Start an election for this instance, unless it is already a candidate or the leader."""
        if self.proposer is None:
            self._life += 1
            self.owner = f"{self.name}.{self._life}"
            self._world.note(self.name, "campaigns as", self.owner)
            self.clock = Clock(self._world)
            keys = self._oracle.keys
            backtracks = self._life % 3 == 0 and self.config.regions is None  # no simulated secondary rebuilds
            self.proposer = Proposer(
                config=self.config,
                owner=self.owner,
                lease=self._lease,
                scan=partial(wal.scan, may_pad=not keys.key_id),
                now=self.clock.now,
                window=WINDOW,
                backtrack=m.BacktrackMark(name=self.owner, at=0.0) if backtracks else None,
                salt=keys.draw_salt(),
                cipher=keys,
                office=self.office,
                spared=Spared(epochs=1, backtracks=1),
            )
            # As a writer that waits to resynchronize its replicas
            self.proposer.is_persistent = self._life % 4 == 1 and self.config.regions is None
            self._effects = Drain(self.proposer.effects, partial(_each, partial(self._do, self.proposer)))
            self._match_config()
            self._tick(self._life)

    def crash(self) -> None:
        """Kill the simulated process. The storage nodes notice later, or not at all."""
        if self.proposer is not None:
            self._world.note(self.name, "crash")
            self._end()

    def resign(self) -> None:
        """Resign the leadership, and stop the simulated process."""
        if self.proposer is not None:
            self._take_back()
            self._world.note(self.name, "resigns", self.proposer.epoch)
            self.leading = False
            self.proposer.resign(self.clock.now)
            self._drain()
            self._end()

    def _end(self) -> None:
        self.proposer = None
        self.leading = False
        self._unsent = b""
        self._image = None
        self._library = None
        self._life += 1
        for link in self._links.values():
            link.close()
        self._links = {}
        self._members = {}
        self._sent = {}

    def configure(self, config: VolumeConfig) -> None:
        """Adopt a newer configuration, as the agent does."""
        if config.version > self.config.version:
            self.config = config
            if self.proposer is not None:
                self._take_back()
                self.proposer.configure(config)
                self._match_config()
                self._drain()

    def retain(self, plan: Retention) -> None:
        """Tell the members which page images and log to keep, if this instance is the leader."""
        if self.proposer is not None and self.leading:
            self._take_back()
            self.proposer.retain(plan)
            self._drain()

    # --- connections ---------------------------------------------------------------------------------------

    def _match_config(self) -> None:
        """Connect to the members of the configuration, and to no others."""
        wanted = [member.id for member in self.config.everyone]
        for gone in [member for member in self._links if member not in wanted]:
            self._hang_up(gone)
        for member in wanted:
            self._connect(member, self._life)

    def _hang_up(self, member: MemberId) -> None:
        link = self._links.get(member)
        if link is not None:
            link.close()
            self.lost(link)

    def _connect(self, member: MemberId, life: int) -> None:
        if self.proposer is None or life != self._life or member in self._links:
            return
        if all(member != known.id for known in self.config.everyone):
            return
        link = self._network.connect(self, self._nodes[member])
        if link is None:
            self._world.after(0.05 + 0.1 * self._world.random.random(), self._connect, member, life)
            return
        self._take_back()
        self._links[member] = link
        self._members[link] = member
        self.proposer.connected(member, self.clock.now)
        self._drain()
        self._upload(member)

    def answer(self, link: Link, envelope: m.Envelope) -> None:
        """Process a member's answer."""
        if self.proposer is None or link not in self._members:
            return
        member = self._members[link]
        now = self.clock.now
        if self._library is not None and isinstance(envelope.message, m.Ack):
            if not self._library.acknowledged(member, envelope.message, envelope.generation, now):
                self._report_durable(self.proposer, self._library.durable)
                return
        else:
            self._take_back()
            self.proposer.receive(member, envelope, now)
        self._drain()

    def lost(self, link: Link) -> None:
        """Handle a broken connection, and schedule a reconnect."""
        member = self._members.pop(link, None)
        if member is not None and self.proposer is not None:
            del self._links[member]
            self._take_back()
            self.proposer.disconnected(member, self.clock.now)
            self._drain()
            self._world.after(0.01 + 0.1 * self._world.random.random(), self._connect, member, self._life)

    # --- effects ---------------------------------------------------------------------------

    def _tick(self, life: int) -> None:
        if self.proposer is None or life != self._life:
            return
        self._take_back()
        self.proposer.tick(self.clock.now)
        self._drain()
        if self.proposer is not None:
            self._world.at(self.clock.true(self.proposer.next_deadline()), self._tick, life)

    def _announce(self, life: int, due: float) -> None:
        if self.proposer is not None and life == self._life:
            self._take_back()
            if self.proposer.announce_at == due:
                self.proposer.announce()
            self._drain()

    def _drain(self) -> None:
        if (proposer := self.proposer) is None:
            return
        self._take_back()
        if not self._effects.run():
            return  # the outer call lends the leader, after all effects
        self._schedule_announcement(proposer.announce_at)
        if self._lends and self.proposer is proposer and self.leading and (lent := proposer.lend()) is not None:
            self._library = Library(lent, self._send)

    def _schedule_announcement(self, due: float | None) -> None:
        if due is not None and due != self._announce_at:
            self._announce_at = due
            self._world.at(self.clock.true(due), self._announce, self._life, due)

    def _take_back(self) -> None:
        """Take the leader's state back from the native fast path, as the real agent does before any other input."""
        library, self._library = self._library, None
        if library is not None and self.proposer is not None:
            self.proposer.take_back(library.progress, self.clock.now)

    def _do(self, proposer: Proposer, effect: fx.ProposerEffect) -> None:
        if self.proposer is not proposer:
            return
        match effect:
            case fx.SendTo(member=member, message=message):
                self._send(member, message)
            case fx.DurableAdvanced(lsn=lsn):
                self._report_durable(proposer, lsn)
            case fx.Elected(epoch=epoch, history=history, end=end):
                self._world.note(self.name, "elected", epoch, end)
                self._oracle.elected(epoch, history, end, now=self._world.now)
                self.leading = True
                self.history = history
                self._written = end
                self.durable = Lsn(0)
                self._work(self._life)
            case fx.NeedImage():
                self._world.after(0.2 * self._world.random.random(), self._make_image, self._life)
            case fx.Reconnect(member=member):
                self._hang_up(member)
            case fx.Fenced(reason=reason) | fx.LeaseLost(reason=reason):
                self._world.note(self.name, type(effect).__name__, reason)
                self.leading = False
                leave = self.resign if self._world.random.random() < 0.5 else self._end
                life = self._life
                soon = 0.01 * self._world.random.random()
                # PostgreSQL has stopped by then
                self._world.after(soon, lambda: leave() if life == self._life else None)
            case fx.Waiting(reason=reason):
                self._world.note(self.name, "waits:", reason)
            case fx.ConfigLearned(config=config):
                self.config = config
                self._match_config()

    def _report_durable(self, proposer: Proposer, lsn: Lsn) -> None:
        """Report a new durable LSN to the invariant checker, whether the state machine or the fast path advanced it."""
        if lsn > self.durable:
            self.durable = lsn
            self._oracle.durable(self.owner, proposer.epoch, lsn, proposer.config)
            if self._library is not None:
                self._schedule_announcement(self._library.announce_at)
            if self._world.random.random() < 0.3:  # otherwise more commits gather first
                self._pass_on()

    def _send(self, member: MemberId, message: m.Message) -> None:
        proposer = self.proposer
        if isinstance(message, m.BeginEpoch) and proposer is not None:
            self._oracle.began(self.owner, message.epoch, message.history, proposer.won_under)
        link = self._links.get(member)
        if link is not None:
            if type(message) is m.Append and message.data:
                at = self._sent.get(link, message.lsn)
                require(message.lsn == at, "log is sent in order", self.owner, member, message.lsn, at)
                self._sent[link] = message.lsn + len(message.data)
            elif type(message) is m.BeginEpoch:
                self._sent.pop(link, None)
            link.to_server(m.Envelope(self.config.generation, self.owner, member, message))

    # --- the fake PostgreSQL -------------------------------------------------------------------------------

    def _make_image(self, life: int) -> None:
        if self.proposer is None or life != self._life:
            return
        image = f"{self.owner}/{self.proposer.epoch}"
        log = self._copied_image or wal.write(self._world.random, -1 % 2**32, wal.BASE, 5)
        extent = fx.ImageExtent(start=wal.BASE, end=Lsn(wal.BASE + len(log)))
        self._oracle.image_made(image, log)
        keys = self._oracle.keys
        self.proposer.image_made(image, extent, self.clock.now, salt=keys.draw_salt(), key_id=keys.key_id)
        self._drain()
        self._image = (image, pack(extent))
        for member in list(self._links):
            self._upload(member)

    def _upload(self, member: MemberId) -> None:
        if self._image is not None:
            image, blob = self._image
            self._send(member, m.PutImage(image=image, size=len(blob), offset=0, data=blob))

    def _work(self, life: int) -> None:
        """Generate WAL records, and pass on as much as the log writer accepts. A chunk may end inside a record.

        The call repeats on a timer. `life` identifies the run of the simulated process that set the timer, so that a
        timer from before a restart does nothing.
        """
        if self.proposer is None or life != self._life or not self.leading:
            return
        random = self._world.random
        proposer = self.proposer
        if self.busy and len(self._unsent) < 4096:
            data = wal.write(random, proposer.epoch + self._stamp, self._written, random.randint(1, 4))
            self._oracle.wrote(proposer.epoch, self._written, data)
            self._written += len(data)
            self._unsent += data
        self._pass_on()
        pause = random.choice((0.002, 0.02, 0.1, 0.1))
        self._world.after(pause, self._work, life)

    def _pass_on(self) -> None:
        if (proposer := self.proposer) is None or not self._unsent:
            return
        library = self._library
        capacity = proposer.capacity if library is None else library.capacity
        size = min(capacity, len(self._unsent), self._world.random.choice((50, 400, 4000)))
        if size <= 0:
            return
        piece = self._unsent[:size]
        self._unsent = self._unsent[size:]
        if library is not None:
            lsn = Lsn(self._written - len(self._unsent) - size)
            library.append_wal(self._oracle.keys.crypt(self.history, lsn, piece), self.clock.now)
        else:
            proposer.append_wal(proposer.end, piece, self.clock.now)
            self._drain()


def _each(do: Callable[[fx.ProposerEffect], None], effects: list[fx.ProposerEffect]) -> None:
    for effect in effects:
        do(effect)
