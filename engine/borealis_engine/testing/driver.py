"""A writer without PostgreSQL: core.proposer.Proposer over real connections, for tests and measurements of the volume.

Its log is arbitrary bytes, and every byte counts as the end of a record. An empty volume gets a page image that
contains only a little log.
"""

import asyncio
import hashlib
import secrets
from collections import deque
from types import TracebackType
from typing import Self

from borealis_engine.contract.names import ROLE_INSTANCE
from borealis_engine.contract.volume import Lsn, MemberId, VolumeConfig
from borealis_engine.testing.nodes import StorageNodes
from borealis_engine.volume.client.creation import Creation
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core.drain import Drain
from borealis_engine.volume.core.leading.proposer import WINDOW, Proposer
from borealis_engine.volume.core.messages import Envelope
from borealis_engine.volume.core.retention import Retention
from borealis_engine.volume.core.tail import LogEnd
from borealis_engine.volume.encryption.log import draw_salt
from borealis_engine.volume.proto.image import Image, ImageDescription, parse_head, render_head
from borealis_engine.volume.transport.tasks import Tasks

WAL_START = Lsn(16 << 20)
WAL_END = Lsn(WAL_START + 1000)
DEADLINE_S = 30.0
_PIECE = 1 << 20


class WriterDriver:
    """A test writer that starts an election when its `async with` block is entered.

    It does not resign when the block ends, so to the storage nodes it looks like a writer that was killed.
    """

    def __init__(self, nodes: StorageNodes, *, window: int = WINDOW) -> None:
        """Create a test writer for `nodes`, which keeps `window` bytes of log in memory for lagging members."""
        self.owner = secrets.token_hex(8)
        loop = asyncio.get_running_loop()
        self.members = Members(tls=nodes.tls(ROLE_INSTANCE), identity=self.owner, config=nodes.config, listener=self)
        self._loop = loop
        self.proposer = Proposer(
            config=nodes.config, owner=self.owner, lease=nodes.lease_s, scan=_every_byte, now=loop.time(), window=window
        )
        self._drain = Drain(self.proposer.effects, self._carry_out)
        self.elected: asyncio.Future[fx.Elected] = loop.create_future()
        self.over: asyncio.Future[fx.Fenced | fx.LeaseLost] = loop.create_future()
        self.refused = asyncio.Event()  # set when an election round fails
        self.waits = ""  # the reason for that failure
        self._commits: deque[tuple[Lsn, asyncio.Future[None]]] = deque()
        self._buffer = bytearray()
        self._timer: asyncio.TimerHandle | None = None
        self._due = 0.0  # when the timer is due
        self.ended: asyncio.Future[None] = loop.create_future()  # set at the end of the block
        self.tasks = Tasks(self.end)
        self._creation = Creation(_image, self.members, self)
        self._closed = False
        self._frozen = False

    async def __aenter__(self) -> Self:
        self.members.start()
        self._after()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        self.ended.cancel()
        await self.tasks.aclose()
        await self.members.aclose()

    async def wait_elected(self) -> fx.Elected:
        """Wait until this writer is elected. Raise TimeoutError after DEADLINE_S."""
        async with asyncio.timeout(DEADLINE_S):
            return await asyncio.shield(self.elected)

    async def waits_for(self, what: str) -> str:
        """Wait until an election round fails with `what` in its reason. Raise TimeoutError after DEADLINE_S."""
        async with asyncio.timeout(DEADLINE_S):
            while what not in self.waits:
                self.refused.clear()
                await self.refused.wait()
        return self.waits

    async def append(self, data: bytes) -> Lsn:
        """Append data, wait until it is durable, and return its end LSN. Raise TimeoutError after DEADLINE_S."""
        if not self._buffer:
            self._loop.call_soon(self._flush)
        self._buffer += data
        end = Lsn(self.proposer.end + len(self._buffer))
        done: asyncio.Future[None] = self._loop.create_future()
        self._commits.append((end, done))
        async with asyncio.timeout(DEADLINE_S):
            await done
        return end

    async def append_when_elected(self, data: bytes) -> Lsn:
        """Wait for the election, then append."""
        await self.wait_elected()
        return await self.append(data)

    def resign(self) -> None:
        """Resign the leadership, so that another writer can be elected without waiting for the lease to expire."""
        self.proposer.resign(self._loop.time())
        self._after()

    def retain(self, plan: Retention) -> None:
        """Send a retention plan, which lets the members drop older log and page images."""
        self.proposer.retain(plan)
        self._after()

    def freeze(self) -> None:
        """Stop sending and receiving messages until `thaw`, like a suspended process."""
        self._frozen = True

    def thaw(self) -> None:
        """Resume after `freeze`. The messages that arrived in the meantime are lost."""
        self._frozen = False
        self._after()

    # --- events from the members ----------------------------------------------------------------------------------

    def connected(self, member: MemberId) -> None:
        """Notify the protocol state machine that the connection to a storage node is open."""
        self.proposer.connected(member, self._loop.time())
        self._after()

    def disconnected(self, member: MemberId) -> None:
        """Notify the protocol state machine that the connection to a storage node has closed."""
        self.proposer.disconnected(member, self._loop.time())
        self._after()

    def received(self, member: MemberId, envelope: Envelope) -> None:
        """Pass a storage node's message to the protocol state machine, unless `freeze` has suspended this writer."""
        if not self._frozen:
            self.proposer.receive(member, envelope, self._loop.time())
            self._after()

    def configured(self, config: VolumeConfig) -> None:
        """Pass a newer volume configuration to the protocol state machine."""
        self.proposer.configure(config)

    # --- the writer's effects ----------------------------------------------------------------------------------------

    def _flush(self) -> None:
        self._offer()
        self._after()

    def _offer(self) -> None:
        """Pass as much buffered log to the proposer as it can accept."""
        while self._buffer and (capacity := min(_PIECE, self.proposer.capacity)):
            piece = bytes(self._buffer[:capacity])
            del self._buffer[:capacity]
            self.proposer.append_wal(self.proposer.end, piece, self._loop.time())

    def _after(self) -> None:
        if self._closed or self._frozen:
            return
        self._drain.run()
        due = self.proposer.next_deadline()
        if self._timer is None or due < self._due:
            if self._timer is not None:
                self._timer.cancel()
            self._due = due
            self._timer = self._loop.call_at(max(due, self._loop.time() + 0.001), self._tick)

    def _tick(self) -> None:
        self._timer = None
        if self._frozen:
            return
        self.proposer.tick(self._loop.time())
        self._after()

    def _carry_out(self, effects: list[fx.ProposerEffect]) -> None:
        for effect in effects:
            self._do(effect)
        self._offer()

    def _do(self, effect: fx.ProposerEffect) -> None:
        match effect:
            case fx.SendTo(member=member, message=message):
                self.members.send(member, message)
            case fx.Reconnect(member=member, reason=reason):
                self.members.disconnect(member, reason)
            case fx.Waiting(reason=reason):
                self.waits = reason
                self.refused.set()
            case fx.NeedImage():
                self.tasks.spawn(self._creation.run())
            case fx.Elected():
                if not self.elected.done():
                    self.elected.set_result(effect)
            case fx.DurableAdvanced(lsn=lsn):
                self._acknowledge(lsn)
            case fx.Fenced() | fx.LeaseLost():
                if not self.over.done():
                    self.over.set_result(effect)
            case fx.ConfigLearned(config=config):
                self.members.configure(config)

    def _acknowledge(self, lsn: Lsn) -> None:
        while self._commits and self._commits[0][0] <= lsn:
            _, done = self._commits.popleft()
            if not done.done():
                done.set_result(None)

    # --- client.creation.Creator ----------------------------------------------------------------------------------

    def end(self, reason: str) -> None:
        """Handle an internal error: if the election is still pending, make `wait_elected` raise RuntimeError."""
        if not self.elected.done():
            self.elected.set_exception(RuntimeError(reason))

    def image_made(self, digest: str, extent: fx.ImageExtent, *, salt: str = "", key_id: str = "") -> None:
        """Notify the proposer that the initial page image has been created."""
        self.proposer.image_made(digest, extent, self._loop.time(), salt=salt, key_id=key_id)
        self._after()

    def image_stored(self, member: MemberId) -> None:
        """Notify the proposer that a member has stored the initial page image durably."""
        self.proposer.image_stored(member, self._loop.time())
        self._after()


async def _image() -> Image:
    digest, blob = make_image()
    return Image(digest=digest, blob=blob, head=parse_head(blob))


def make_image(key_id: str = "") -> tuple[str, bytes]:
    """Return the digest and the bytes of a dummy initial page image, which contains no database.

    With `key_id`, the header declares the embedded log to be encrypted with that data key, although it is only zeros.
    """
    description = ImageDescription(
        system_identifier=secrets.randbits(63),
        major="15",
        alignment=16 << 20,
        log_start=WAL_START,
        log_end=WAL_END,
        salt=draw_salt() if key_id else "",
        key_id=key_id,
    )
    blob = render_head(description) + bytes(WAL_END - WAL_START) + secrets.token_bytes(3 << 20)
    return hashlib.sha256(blob).hexdigest(), blob


def _every_byte(start: Lsn, tail: bytes) -> LogEnd | None:
    return LogEnd(end=Lsn(start + len(tail)))
