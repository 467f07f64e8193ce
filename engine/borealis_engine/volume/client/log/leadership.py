"""The I/O layer around `Proposer`: campaigns for and leads the volume over persistent connections to its members.

The state machine makes all decisions, and this module executes the resulting actions (effects) in order (`core.drain`).
Invariant: the effects of one input are executed before anything else happens. All times come from one monotonic clock.
"""

import asyncio
import logging
import secrets
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, assert_never

from borealis_engine.contract.volume import Epoch, Lsn, MemberId, VolumeConfig
from borealis_engine.volume.client.creation import Creation
from borealis_engine.volume.client.errors import Cause, LeadershipEnded
from borealis_engine.volume.client.log.alarm import Alarm
from borealis_engine.volume.client.log.leader_lender import LeaderLender
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.client.log.log_stream import LogStream
from borealis_engine.volume.client.log.ticker import Ticker
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core.drain import Drain
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.leading.fault_detection import MemberHealth
from borealis_engine.volume.core.leading.proposer import Proposer
from borealis_engine.volume.core.lineage import WRITER, LeaderKind, Office
from borealis_engine.volume.core.messages import Append, BacktrackMark, Envelope
from borealis_engine.volume.core.retention import Retention
from borealis_engine.volume.encryption.errors import KeyMissing
from borealis_engine.volume.encryption.log import LogCipher, draw_salt
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.transport.tasks import Tasks
from borealis_engine.volume.transport.tls import Tls

log = logging.getLogger(__name__)
REFUSED: Final = "internal error in the storage replication protocol"
FAREWELL_S: Final = 0.05  # for the resignation to leave our sockets
ADOPTION_S: Final = 0.5  # the same for a relay whose region has become the primary: members may still adopt that


class LeadershipState:
    """The properties of a candidate or leader, as of the last event that its state machine has processed."""

    _core: Proposer
    _held = False  # see `hold_log`

    @property
    def epoch(self) -> Epoch:
        """The epoch (election term) in which this instance is a candidate or the leader."""
        return self._core.epoch

    @property
    def horizon(self) -> Lsn | None:
        """The LSN up to which a write quorum has disk space; None if too few members have reported."""
        return self._core.horizon

    @property
    def capacity(self) -> int:
        """How many bytes of log may be appended now."""
        return 0 if self._held else self._core.capacity

    @property
    def floor(self) -> Lsn:
        """The retention floor: the highest LSN below which members may have dropped log.

        A new retention plan must not set a lower floor.
        """
        return self._core.floor

    @property
    def is_persistent(self) -> bool:
        """Whether the leadership outlasts its lease. The server itself must then refuse to answer meanwhile."""
        return self._core.is_persistent

    @is_persistent.setter
    def is_persistent(self, is_wanted: bool) -> None:
        self._core.is_persistent = is_wanted

    @property
    def outlasts_freezes(self) -> bool:
        """Whether the leadership `is_persistent` for one lease after this process was frozen."""
        return self._core.outlasts_freezes

    @outlasts_freezes.setter
    def outlasts_freezes(self, is_wanted: bool) -> None:
        self._core.outlasts_freezes = is_wanted


class Leadership(LeadershipState):
    """One attempt to be the writer, from the first pre-vote to the end of the leadership; it cannot be reused.

    `elected` gives the election's result; `ended` completes with LeadershipEnded when the leadership or the attempt is
    over."""

    def __init__(
        self,
        *,
        config: VolumeConfig,
        tls: Tls,
        lease: float,
        log: LogFormat,
        make_image: Callable[[], Awaitable[Image]],
        known: Epoch = NOBODY,
        backtrack: BacktrackMark | None = None,
        keys: KeyRing | None = None,
        eager: bool = False,
        office: Office = WRITER,
    ) -> None:
        """Prepare an attempt to become the volume's leader. `start` begins the election.

        `lease` is the duration of the leader's lease in seconds. `make_image` creates the initial page image if the
        volume is new. `known` is the epoch whose leader is presumed dead, or 0. `backtrack` marks the new epoch as one
        that rewinds the database. `eager` means that the current leader is about to resign. `office` says whether the
        new leader will write log, copy another region's log, or only fence the old leader.

        Raise KeyMissing if the volume is encrypted and `keys` is None, because the log would be written unencrypted.
        """
        if config.encrypted and keys is None:
            raise KeyMissing("the volume is encrypted, and the candidate has no key ring")
        self._loop = asyncio.get_running_loop()
        identity = secrets.token_hex(8)
        self.members = Members(tls=tls, identity=identity, config=config, listener=self, keys=keys)
        self._cipher = LogCipher(keys)
        self._office = office
        self._core = Proposer(
            config=config,
            owner=identity,
            lease=lease,
            scan=partial(log.find_end, may_pad=keys is None),
            now=self._loop.time(),
            known=known,
            backtrack=backtrack,
            salt=draw_salt(),
            cipher=self._cipher,
            eager=eager,
            office=office,
        )
        self._drain = Drain(self._core.effects, self._carry_out)
        self.elected: asyncio.Future[fx.Elected] = self._loop.create_future()
        self.ended: asyncio.Future[None] = self._loop.create_future()
        self.ended.add_done_callback(lambda ended: ended.exception())
        self.on_durable: Callable[[Lsn], None] = _nobody
        self.waiting = ""  # why the campaign has not succeeded yet
        self.tasks = Tasks(self.end)  # run beside the leadership; an error in one of them ends it
        self.creating = False  # this leadership creates the volume
        self.creation = Creation(make_image, self.members, self)
        self.ticker = Ticker(self._core, self._tick)
        # Sends the durable LSN to members that lack it
        self._announcer = Alarm(lambda: self._input(lambda now: self._core.announce()))
        self._closed = False
        self._lender: LeaderLender | None = None
        self._lend_timer: asyncio.Handle | None = None

    def start(self) -> None:
        """Start connecting to the storage nodes, and asking them to elect this instance as the leader."""
        self.members.start()
        self._tick()

    @property
    def durable(self) -> Lsn:
        """The current durable LSN, including the native library's progress; 0 until elected."""
        self.take_back()
        return self._core.durable

    @property
    def lease_until(self) -> float:
        """The event loop time at which the leader's lease expires, unless further acknowledgements extend it."""
        self.take_back()
        return self._core.lease_until

    @property
    def member_health(self) -> tuple[MemberHealth, ...]:
        """The current lag and responsiveness of each member."""
        self.take_back()
        return self._core.member_health(self._loop.time())

    def append_wal(self, lsn: Lsn, data: bytes) -> None:
        """Append log of this epoch. The log writer calls this while Python, not the native library, handles commits."""
        self._core.append_wal(lsn, data, self._loop.time())
        self._carry_on()

    def hold_log(self, *, held: bool) -> None:
        """Pause (`held`) or resume accepting log from the server. While paused, commits wait."""
        self.take_back()
        self._held = held
        if not held and not self._closed:
            self.on_durable(self._core.durable)  # the log writer then offers what has waited
            self._carry_on()

    def retain(self, plan: Retention) -> None:
        """Tell the storage nodes which page images to keep, and from which LSN (the floor) to keep log.

        Raise Misuse if the leadership is not established, or if the plan's floor is above the durable LSN.
        """
        if not self._closed:
            self.take_back()
            self._core.retain(plan)
            self._carry_on()

    def attach(self, writer: LogStream) -> None:
        """Attach the log writer, which supplies the database server's log and is notified of the durable LSN.

        Whenever possible, the C fast path performs both of those tasks on the log writer's behalf.
        """
        self.on_durable = writer.note_durable
        broadcast = self.members.broadcast
        if broadcast is not None and not self._closed:
            entry = self.elected.result().history[-1]
            self._lender = LeaderLender(
                broadcast.library,
                core=self._core,
                members=self.members,
                sender=broadcast.sender,
                writer=writer,
                key=self._cipher.derive_key(entry) if entry.key_id else None,
                needs_python=self.take_back,
            )

    def take_back(self) -> None:
        """Take the commit path back from the native library, which gets it again once the event loop is idle."""
        if self._lender is None or not self._lender.lent:
            return
        try:
            self._lender.take_back(self._loop.time())
        except Exception as error:
            log.exception(REFUSED)
            self.end(f"{REFUSED}: {error}")
        self._carry_on()

    def _lend(self) -> None:
        self._lend_timer = None
        if self._lender is not None and not self._lender.lent and not self.ended.done() and not self._held:
            self._lender.lend()
            if self._lender.lent:
                self._announcer.set(None)  # the library announces the durable LSN

    def configure(self, config: VolumeConfig) -> None:
        """Switch to the volume configuration `config` if it is newer than the current one."""
        self.take_back()
        self._core.configure(config)
        self.members.configure(config)
        if not self._closed:
            self._carry_on()

    def end(self, reason: str, cause: Cause = Cause.OTHER) -> None:
        """End the candidacy or the leadership: `ended` fails with the reason. A second call does nothing."""
        if not self.ended.done():
            self.ended.set_exception(LeadershipEnded(reason, cause))

    async def aclose(self, *, resign: bool) -> None:
        """End the leadership and close its connections. The database server must already have stopped.

        With `resign`, notify the storage nodes, so that the next candidate need not wait for the lease to expire.
        """
        if self._closed:
            return
        self.take_back()
        if self._lender is not None:
            self._lender.close()
            self._lender = None
        if resign:
            # A new replica would otherwise wait for an election to learn the durable LSN
            self._core.announce(to_all=True)
            self._core.resign(self._loop.time())
            self._carry_on()
            is_ousted = self._office.kind is LeaderKind.RELAY and not self.members.config.is_secondary
            await asyncio.sleep(ADOPTION_S if is_ousted else FAREWELL_S)
        self._closed = True
        self._announcer.close()
        self.ticker.close()
        await self.tasks.aclose()
        await self.members.aclose()

    # --- client.members.Listener ---------------------------------------------------------------------------------

    def connected(self, member: MemberId) -> None:
        """Pass a new connection to `member` on to the protocol core."""
        self._input(lambda now: self._core.connected(member, now))

    def disconnected(self, member: MemberId) -> None:
        """Pass the loss of the connection to `member` on to the protocol core."""
        self._input(lambda now: self._core.disconnected(member, now))

    def received(self, member: MemberId, envelope: Envelope) -> None:
        """Pass a member's message to the protocol core, and execute the resulting effects."""
        if self._closed:
            return
        self.take_back()
        try:
            self._core.receive(member, envelope, self._loop.time())
        except Exception as error:
            log.exception(REFUSED)
            self.end(f"{REFUSED}: {error}")
        self._carry_on()

    def configured(self, config: VolumeConfig) -> None:
        """Adopt a newer configuration that a storage node has reported."""
        self._input(lambda now: self._core.configure(config))

    # --- effects ----------------------------------------------------------------------------------------------

    def _input(self, give: Callable[[float], None]) -> None:
        if self._closed:
            return
        self.take_back()
        try:
            give(self._loop.time())
        except Exception as error:
            log.exception(REFUSED)
            self.end(f"{REFUSED}: {error}")
        self._carry_on()

    def _tick(self) -> None:
        self._input(self._core.tick)
        if not self._closed:
            self.ticker.schedule()

    def _carry_on(self) -> None:
        """Execute the actions that the state machine has requested.

        Then schedule the handover of commits to the C library, and the announcement of the durable LSN to the members.
        """
        self._drain.run()
        self.ticker.review()
        # Lending and taking back around each heartbeat would be most of an idle writer's work
        if self._lender is not None and self._lend_timer is None and not self.ticker.is_still:
            self._lend_timer = self._loop.call_soon(self._lend)
        announce_at = self._core.announce_at
        if announce_at != self._announcer.at:
            self._announcer.set(announce_at)

    def _carry_out(self, effects: list[fx.ProposerEffect]) -> None:
        if len(effects) > 1 and (same := _same_append(effects)):
            self.members.send_appends(same)
        else:
            for effect in effects:
                self._do(effect)

    def _do(self, effect: fx.ProposerEffect) -> None:  # noqa: PLR0912 - one case for each effect
        match effect:
            case fx.SendTo():
                self.members.send(effect.member, effect.message)
            case fx.DurableAdvanced():
                self.on_durable(effect.lsn)
            case fx.Reconnect():
                self.members.disconnect(effect.member, effect.reason)
            case fx.Waiting(reason=reason, outlived=outlived):
                if not self.waiting:
                    log.info("not yet elected leader by the storage nodes, will retry: %s", reason)
                self.waiting = reason
                if outlived:  # another leader lives: the operator was mistaken when it asked for this campaign
                    self.end(f"not elected: another owner lives; {reason}")
            case fx.NeedImage():
                self.creating = True
                self.tasks.spawn(self.creation.run())
            case fx.Elected():
                if not self.elected.done():
                    self.elected.set_result(effect)
            case fx.Fenced():
                self.end(f"fenced: {effect.reason}", Cause.FENCED)
            case fx.LeaseLost():
                self.end(f"lease lost: {effect.reason}", Cause.LEASE_LOST)
            case fx.ConfigLearned():
                self.members.configure(effect.config)
            case _:
                assert_never(effect)

    # --- client.creation.Creator ------------------------------------------------------------------------------

    def image_made(self, digest: str, extent: fx.ImageExtent, *, salt: str = "", key_id: str = "") -> None:
        """Notify the state machine that the initial page image has been created.

        `salt` and `key_id` identify the encryption key of the log that is embedded in the image.
        """
        self._input(lambda now: self._core.image_made(digest, extent, now, salt=salt, key_id=key_id))

    def image_stored(self, member: MemberId) -> None:
        """Report to the protocol core that a member has durably stored the initial page image."""
        self._input(lambda now: self._core.image_stored(member, now))


def _same_append(effects: list[fx.ProposerEffect]) -> list[tuple[MemberId, Append]]:
    """Return (member, append) pairs if `effects` only send the same log to several members, or else an empty list.

    Nearly every commit has this form, which allows sending to all members with one call.
    """
    appends = list[tuple[MemberId, Append]]()
    first = None
    for effect in effects:
        if type(effect) is not fx.SendTo or type(effect.message) is not Append:
            return []
        append = effect.message
        first = append if first is None else first
        if append.data is not first.data or append.lsn != first.lsn or append.durable != first.durable:
            return []
        appends.append((effect.member, append))
    return appends if first is not None and first.data else []


def _nobody(lsn: Lsn) -> None:
    """Ignore the durable LSN: no log writer is attached yet."""
