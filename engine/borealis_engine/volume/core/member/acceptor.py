"""A storage node's answers to candidates and to the leader: pre-votes, promises, epochs, appends and acks.

Invariants: a promise is durable before it is answered, and is never broken; appends are contiguous; an ack covers only
durable bytes of the promised epoch.
"""

from collections.abc import Callable, Mapping

from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.journal import NOWHERE, Logged, Promised, Resigned
from borealis_engine.volume.core.member.catchup import CatchUp
from borealis_engine.volume.core.member.catchup_plan import claim, objection
from borealis_engine.volume.core.member.lease import Lease
from borealis_engine.volume.core.member.node_fastpath import NodeFastPath
from borealis_engine.volume.core.member.pipeline import Pipeline
from borealis_engine.volume.core.member.serving import Refuse, Serving
from borealis_engine.volume.core.member.trimming import Trimming
from borealis_engine.volume.core.member.watermark import Watermark
from borealis_engine.volume.core.space_limit import SpaceLimit


class Acceptor:
    """Handles a storage node's votes and log appends, as a Paxos acceptor. Times are seconds on the node's clock."""

    def __init__(
        self,
        *,
        pipe: Pipeline,
        mark: Watermark,
        lease: Lease,
        space_limit: SpaceLimit,
        trimming: Trimming,
        catch_up: CatchUp,
        serving: Serving,
        images: Mapping[str, fx.ImageExtent],
        emit: Callable[[fx.NodeEffect], None],
        refuse: Refuse,
    ) -> None:
        self._pipe = pipe
        self._mark = mark
        self._lease = lease
        self._space_limit = space_limit
        self._catch_up = catch_up
        self._serving = serving
        self._images = images
        self._trimming = trimming
        self._emit = emit
        self._refuse = refuse
        self.objection = ""  # why the node last refused an epoch that would have voided acknowledged log; or empty
        self._stream = 0  # newest of the leader's connections; reset by each promise
        self._beats: dict[fx.Conn, int] = {}  # newest beat with data, by connection; reset by each promise
        self.acking: set[fx.Conn] = set()  # connections to ack after the next sync; `Node` resets it as that starts
        # The durable LSN that the leader announced when the local log, including queued records, first reached it. None
        # while the log does not reach the announced LSN, and after each promise.
        self.in_step: Lsn | None = None
        self._fast_path = NodeFastPath(pipe=pipe, mark=mark, lease=lease, beats=self._beats)

    @property
    def fast_path(self) -> NodeFastPath:
        """The object that handles the leader's ordinary log appends with fewer checks than other messages need."""
        return self._fast_path

    @property
    def position(self) -> m.Position:
        """The node's log range, epoch history and known durable LSN, as it reports them to election candidates."""
        return claim(self._pipe.held, known=(self._mark.epoch, self._mark.lsn), image_here=self.has_image)

    @property
    def has_image(self) -> bool:
        """Whether the node is believed to have a readable copy of the volume's initial page image."""
        return any(entry.image in self._images for entry in self._pipe.held.history[:1])

    def closed(self, conn: fx.Conn) -> None:
        """Forget a closed connection."""
        self._beats.pop(conn, None)

    def answers(self, conn: fx.Conn) -> bool:
        """Return whether appends on `conn` may be acknowledged: it is open, and this node voted in no later epoch."""
        return conn in self._beats

    def pre_vote(self, conn: fx.Conn, pre_vote: m.PreVote, now: float) -> None:
        """Tell a candidate whether this node would vote for it in the requested epoch. The answer is not binding."""
        reply = self._lease.answer(pre_vote, self._pipe.seen, self.position, now)
        self._emit(fx.Send(conn=conn, message=reply))

    def lease_left(self, now: float) -> float:
        """Return the seconds that are left of the leader's lease."""
        return self._lease.seconds_left(self._pipe.seen, now)

    def choose_hold(self, now: float) -> float:
        """Return for how many seconds to delay the answer to a reader that asks whether the leader is still alive.

        Readers send that question as a long poll.
        """
        return self._lease.choose_hold(self._pipe.seen, now)

    def prepare(self, conn: fx.Conn, prepare: m.Prepare, now: float) -> None:
        """Grant or refuse a candidate's request for a binding vote (a promise) in an epoch.

        A granted vote is sent only after it, and all earlier journal records, have been synced. A repeated request gets
        the same answer.
        """
        state = self._pipe.seen
        again = (prepare.epoch, prepare.owner) == (state.promised, state.owner) and not state.resigned
        if not again:
            if prepare.epoch <= state.promised or not self._lease.admits(prepare.owner, state, now):
                self._promise(conn, prepare.epoch, granted=False)
                return
            self._catch_up.cancel()
            self._lease.remember_promise(state)
            self._pipe.add(Promised(epoch=prepare.epoch, owner=prepare.owner))
            self._stream = 0
            self.in_step = None
            self._space_limit.owner = None
            self._beats.clear()
        self._lease.heard_at = now
        self._pipe.then(lambda: self._promise(conn, prepare.epoch, granted=True))

    def resign(self, resign: m.Resign) -> None:
        """Process the leader's resignation, so that other candidates need not wait for its lease."""
        if record := self._lease.resign(resign, self._pipe.seen, joining=self._catch_up.active):
            self._pipe.add(record)
            self.in_step = self.in_step if isinstance(record, Resigned) else None

    def _promise(self, conn: fx.Conn, epoch: Epoch, *, granted: bool) -> None:
        """Send a candidate the node's vote or refusal, together with the node's current log position."""
        promised = self._pipe.seen.promised
        promise = m.Promise(
            epoch=epoch, granted=granted and promised == epoch, promised=promised, position=self.position
        )
        self._emit(fx.Send(conn=conn, message=promise))

    def begin_epoch(self, conn: fx.Conn, begin: m.BeginEpoch, now: float) -> None:
        """Enter the leader's epoch, or refuse if that would discard acknowledged log or exceed the disk."""
        if self._is_owner(conn, begin.epoch) and self._is_newest(conn, begin.stream):
            if why := objection(begin, self._pipe.seen, self._mark.lsn):
                self.objection = why
                self._refuse(conn, m.Reason.UNKNOWN, why)
                return
            start = begin.history[-1].start
            first = max(begin.floor, begin.history[0].start)
            if self._space_limit.refuses(start, begin.upto, first=first):
                self._refuse(conn, m.Reason.FULL, f"no space for log up to {max(start, begin.upto)}")
                return
            self._lease.heard_at = now
            self._catch_up.begin(conn, begin, now)

    def _is_owner(self, conn: fx.Conn, epoch: Epoch) -> bool:
        """Return whether `epoch` is the one that this node last voted in. If not, send a refusal on `conn`."""
        state = self._pipe.seen
        if epoch < state.promised or (epoch == state.promised and state.resigned):
            self._refuse(conn, m.Reason.EPOCH, f"epoch {state.promised} is promised")
        elif epoch > state.promised:
            self._refuse(conn, m.Reason.GAP, f"epoch {epoch} was never promised here")
        else:
            return True
        return False

    def _is_newest(self, conn: fx.Conn, stream: int) -> bool:
        """Return whether a message came on the leader's newest connection. If not, send a refusal on `conn`.

        `stream` is the connection's sequence number, which increases whenever the leader reconnects.
        """
        if stream < self._stream:
            self._refuse(conn, m.Reason.STALE, f"stream {stream} is older than {self._stream}")
            return False
        self._stream = stream
        return True

    def append(self, conn: fx.Conn, append: m.Append, now: float) -> None:
        """Process the leader's log, heartbeat or durable LSN. Refuse other senders and older connections."""
        if not self._is_owner(conn, append.epoch) or not self._is_newest(conn, append.stream):
            return
        self._lease.heard_at = now
        self._space_limit.owner = conn
        if append.data and not self._store(conn, append):
            return
        self._mark.announce(append.epoch, append.durable, self._pipe.held, now)
        if self._pipe.seen.epoch != append.epoch or append.durable > self._pipe.seen.flush:
            self.in_step = None
        elif self.in_step is None:
            self.in_step = append.durable
        if not append.data and append.beat:
            self._ack(conn, append.beat)
        if self.in_step is not None and self._mark.epoch == append.epoch:
            self._fast_path.grant(conn, append.epoch, append.stream, self._space_limit.upto)

    def retain(self, conn: fx.Conn, retain: m.Retain) -> None:
        """Apply the leader's retention decision. Refuse other senders and older connections."""
        if self._is_owner(conn, retain.epoch) and self._is_newest(conn, retain.stream):
            self._emit(fx.KeepImages(retain=retain))
            self._trimming.retain(retain.floor)

    def _store(self, conn: fx.Conn, append: m.Append) -> bool:
        """Queue log bytes that continue the log, and ack them once they are durable.

        Return False if they were refused.
        """
        state = self._pipe.seen
        if self._catch_up.active or state.epoch != append.epoch or append.lsn > state.flush:
            self._refuse(conn, m.Reason.GAP, f"append at {append.lsn}, log of {state.epoch} ends at {state.flush}")
            return False
        if append.lsn < state.flush:
            self._refuse(conn, m.Reason.STALE, f"append at {append.lsn}, the log ends at {state.flush}")
            return False
        if append.lsn + len(append.data) > self._space_limit.upto:
            self._space_limit.announce_limit(always=True)
            self._refuse(conn, m.Reason.FULL, f"append at {append.lsn}, there is space up to {self._space_limit.upto}")
            return False
        self._pipe.add(Logged(lsn=append.lsn, data=append.data))
        self._beats[conn] = append.beat
        if conn not in self.acking:
            self.acking.add(conn)
            self._pipe.then(lambda: self.ack_synced(conn))
        return True

    def ack_synced(self, conn: fx.Conn) -> None:
        """Acknowledge, with one message, all log appends from `conn` that have just been synced to disk.

        Send nothing if `conn` is closed, or if the node has since voted in another epoch.
        """
        beat = self._beats.get(conn)
        if beat is not None:
            self._ack(conn, beat)

    def _ack(self, conn: fx.Conn, beat: int) -> None:
        """Acknowledge message number `beat` with the LSN up to which this node has synced the leader's log.

        That LSN is 0 until the node has durably entered the leader's epoch.
        """
        held = self._pipe.held
        promised = self._pipe.seen.promised
        flush = held.flush if held.epoch == promised else NOWHERE
        ack = m.Ack(epoch=promised, flush=flush, beat=beat, feeding=bool(self._serving.feeds))
        self._emit(fx.Send(conn=conn, message=ack))
