"""Feeds that the native library sends: a reader gets what Python would send, and no commit waits for it."""

import asyncio
import random
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.storage.disk.disk import RealDisk
from borealis_engine.storage.server import bulk_reads
from borealis_engine.testing import make_certificates
from borealis_engine.testing.driver import WAL_END
from borealis_engine.testing.in_process import CLUSTER, InProcessNode, prepare
from borealis_engine.volume import fastpath
from borealis_engine.volume.core.messages import (
    Append,
    BeginEpoch,
    EpochBegun,
    EpochStart,
    Feed,
    History,
    Message,
    Reason,
    Subscribe,
)
from borealis_engine.volume.fastpath import layout
from borealis_engine.volume.proto.frames import encode
from borealis_engine.volume.transport.dial import Conversation, converse
from borealis_engine.volume.transport.errors import Disconnected, RequestRefused
from borealis_engine.volume.transport.wire_stream import WireStream

from .test_node_lender import EPOCH, Owner

pytestmark = pytest.mark.slow

DEADLINE_S = 30.0
LIBRARY = pytest.mark.parametrize("site", ["library"], indirect=True)


@pytest.fixture(params=["library", "python"])
async def site(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[InProcessNode]:
    """A node with the native library or without. It is never silent for so long that it would repeat itself."""
    if request.param == "python":
        monkeypatch.setattr(fastpath, "library", lambda: None)
    elif fastpath.library() is None:
        pytest.skip("the native library is not built here")
    monkeypatch.setattr(bulk_reads, "FEED_SILENCE_S", 2 * DEADLINE_S)
    (tmp_path / "data").mkdir()
    site = InProcessNode(make_certificates(tmp_path / "tls", cluster_uid=CLUSTER), RealDisk(tmp_path / "data"))
    async with site.serving():
        yield site
        site.shell.fail(Exception("the test is over"))  # ends the feeds


@pytest.fixture
async def stack(site: InProcessNode) -> AsyncIterator[AsyncExitStack]:
    async with AsyncExitStack() as stack:
        yield stack


class Reader:
    """Follows the log from WAL_END on."""

    def __init__(self, conversation: Conversation) -> None:
        self.conversation = conversation
        self.log = b""
        self.history: History = ()

    @classmethod
    async def subscribed(cls, site: InProcessNode, stack: AsyncExitStack, *, batched: bool = False) -> Reader:
        reader = cls(await stack.enter_async_context(converse(site.endpoint(), site.member)))
        await reader.conversation.send(Subscribe(start=WAL_END, batched=batched))
        await reader.receive()
        return reader

    async def receive(self) -> Feed:
        feed = await self.conversation.receive(DEADLINE_S)
        assert isinstance(feed, Feed)
        assert feed.lsn == WAL_END + len(self.log)
        assert not feed.data or feed.lsn + len(feed.data) <= feed.durable
        self.log, self.history = self.log + feed.data, feed.history or self.history
        return feed

    async def reach(self, durable: int) -> None:
        """Receive the log below D, which is the highest that the node was told."""
        while WAL_END + len(self.log) < durable:
            assert (await self.receive()).durable <= durable

    async def drain(self) -> None:
        while True:
            await self.receive()


def alone(owner: Owner, durable: int, *, epoch: int = EPOCH, stream: int = 1) -> Append:
    return Append(epoch=Epoch(epoch), stream=stream, lsn=owner.end, durable=Lsn(durable), data=b"", beat=0)


async def hold_back(owner: Owner, data: bytes, durable: Lsn) -> None:
    """Append while D stands still, and wait for the ack."""
    owner.beat += 1
    await owner.conversation.send(alone(owner, durable)._replace(data=data, beat=owner.beat))
    owner.end, owner.written = Lsn(owner.end + len(data)), owner.written + data
    await owner.settled()


async def commit(owner: Owner, data: bytes, *readers: Reader, short: int = 0) -> None:
    """Append, announce D up to `short` bytes before the end, and wait for the readers."""
    await owner.append(data)
    await owner.settled()
    await owner.conversation.send(alone(owner, owner.end - short))
    for reader in readers:
        await reader.reach(owner.end - short)


async def steady(site: InProcessNode, stack: AsyncExitStack) -> tuple[Owner, Reader]:
    """Return a leader and a reader, after enough commits to have both on the fast path."""
    owner = await Owner.elected(site, stack)
    reader = await Reader.subscribed(site, stack)
    for _ in range(10):
        await commit(owner, b"steady", reader)
    return owner, reader


@pytest.mark.long
async def test_readers_get_the_log_below_d_and_no_more(site: InProcessNode, stack: AsyncExitStack) -> None:
    dice = random.Random(2)
    owner, first = await steady(site, stack)
    second = await Reader.subscribed(site, stack)
    for _ in range(80):
        for _ in range(dice.choice((0, 0, 1, 5))):
            await owner.append(dice.randbytes(dice.choice((1, 300, 9000))))
        size = dice.choice((1, 300, 9000, 40_000, layout.TAIL_PIECE + 1, 5 * layout.TAIL_PIECE))
        await commit(owner, dice.randbytes(size), first, second, short=dice.choice((0, dice.randrange(size))))
    assert len(owner.written) > 2 * layout.TAIL_LOG
    assert owner.written.startswith(first.log)
    assert first.log == second.log
    with site.shell.lock:
        assert site.node.readable == WAL_END + len(first.log)


@LIBRARY
@pytest.mark.long
async def test_log_that_the_ring_has_overwritten_comes_from_the_disk(
    site: InProcessNode, stack: AsyncExitStack
) -> None:
    owner, reader = await steady(site, stack)
    dice = random.Random(4)
    for _ in range(5):  # Python takes an append at times, and the ring then begins anew
        durable = owner.end
        for _ in range(8):
            await hold_back(owner, dice.randbytes(layout.TAIL_LOG // 8 + 100), durable)
        for announced in (durable + 100, owner.end):
            await owner.conversation.send(alone(owner, announced))
            await reader.reach(announced)
    assert reader.log == owner.written


@LIBRARY
@pytest.mark.parametrize("after", [b"", b"by the library"])
async def test_log_that_python_has_appended_comes_from_the_disk(
    site: InProcessNode, stack: AsyncExitStack, after: bytes
) -> None:
    owner, reader = await steady(site, stack)
    assert site.shell.lender is not None
    for _ in range(3):
        durable = owner.end
        with site.shell.lender.withheld():
            await hold_back(owner, b"by Python", durable)
        if after:
            await hold_back(owner, after, durable)
        await owner.conversation.send(alone(owner, owner.end))
        await reader.reach(owner.end)
        await commit(owner, b"lent again", reader)
    assert reader.log == owner.written


@LIBRARY
async def test_python_sees_few_commits(
    site: InProcessNode, stack: AsyncExitStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner, reader = await steady(site, stack)
    seen = list[object]()
    send = WireStream.send_bulk
    receive = site.node.receive

    def count_sent(self: WireStream, message: Message) -> None:
        seen.append(message)
        send(self, message)

    monkeypatch.setattr(WireStream, "send_bulk", count_sent)
    monkeypatch.setattr(site.node, "receive", lambda *given: (seen.append(given), receive(*given)))
    for _ in range(100):
        await commit(owner, b"x" * 100, reader)
    assert len(seen) < 60, "of 100 announcements and 100 feeds"


@LIBRARY
async def test_the_library_sends_bulk_to_a_batched_feed(
    site: InProcessNode, stack: AsyncExitStack, monkeypatch
) -> None:
    owner = await Owner.elected(site, stack)
    reader = await Reader.subscribed(site, stack, batched=True)
    by_python = list[Feed]()
    send = WireStream.send_bulk
    monkeypatch.setattr(WireStream, "send_bulk", lambda self, feed: (by_python.append(feed), send(self, feed)))
    for seed in range(8):
        await commit(owner, random.Random(seed).randbytes(layout.TAIL_PIECE + 9), reader)
    assert reader.log == owner.written
    assert sum(len(feed.data) for feed in by_python) < len(owner.written) / 2
    assert not site.node.feeding, "the leader need not tell it of each D"


async def test_a_frozen_reader_delays_no_ack_and_misses_nothing(site: InProcessNode, stack: AsyncExitStack) -> None:
    dice = random.Random(3)
    owner, frozen = await steady(site, stack)
    for stream in site.shell._streams.values():
        stream._sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
        stream._sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 0)  # however long the test takes
    other = await Reader.subscribed(site, stack)
    for _ in range(60):  # its conversation stops reading after a few
        await commit(owner, dice.randbytes(30_000), other)
    await frozen.reach(owner.end)
    assert frozen.log == other.log == owner.written


async def test_log_that_an_election_cut_off_is_never_fed(site: InProcessNode, stack: AsyncExitStack) -> None:
    owner, reader = await steady(site, stack)
    kept = owner.written
    end = owner.end
    await owner.append(b"on too few members")
    await owner.settled()
    assert (await prepare(owner.conversation, 3)).granted
    history = (*reader.history, EpochStart(epoch=Epoch(3), start=end))
    await owner.conversation.send(BeginEpoch(epoch=Epoch(3), history=history, donor=""))
    assert await owner.heard() == EpochBegun(epoch=Epoch(3), flush=end)
    await owner.conversation.send(Append(epoch=Epoch(3), stream=1, lsn=end, durable=end, data=b"new", beat=1))
    await owner.heard()
    await owner.conversation.send(alone(owner, end + 3, epoch=3))
    await reader.reach(end + 3)
    assert (reader.log, reader.history) == (kept + b"new", history)


async def test_a_reader_is_told_of_an_epoch_that_cuts_nothing_off(site: InProcessNode, stack: AsyncExitStack) -> None:
    owner, reader = await steady(site, stack)
    assert (await prepare(owner.conversation, 3)).granted
    history = (*reader.history, EpochStart(epoch=Epoch(3), start=owner.end))
    await owner.conversation.send(BeginEpoch(epoch=Epoch(3), history=history, donor=""))
    assert await owner.heard() == EpochBegun(epoch=Epoch(3), flush=owner.end)
    await owner.conversation.send(alone(owner, owner.end, epoch=3))
    assert (await reader.receive()).history == history


async def test_a_reader_that_has_more_than_a_truncation_leaves_is_dropped(
    site: InProcessNode, stack: AsyncExitStack
) -> None:
    owner, reader = await steady(site, stack)
    with site.shell.lock:
        site.shell.bulk_reads.truncated(Lsn(owner.end - 1))
    with pytest.raises(Disconnected, match=r"closed|reset"):
        await reader.drain()


async def test_no_feed_outlives_the_service(site: InProcessNode, stack: AsyncExitStack) -> None:
    _, reader = await steady(site, stack)
    site.shell.fail(OSError("the disk has failed"))
    with pytest.raises(Disconnected, match=r"closed|reset"):
        await reader.drain()


async def test_only_the_leader_moves_d_and_only_within_the_log(site: InProcessNode, stack: AsyncExitStack) -> None:
    owner, reader = await steady(site, stack)
    for epoch, stream, reason in ((1, 1, Reason.EPOCH), (3, 1, Reason.GAP), (2, 0, Reason.STALE)):
        await commit(owner, b"lent again", reader)
        await commit(owner, b"held back", reader, short=4)
        await owner.conversation.send(alone(owner, owner.end, epoch=epoch, stream=stream))
        with pytest.raises(RequestRefused) as refused:
            await owner.heard()
        assert refused.value.refused.reason is reason
    await commit(owner, b"lent again", reader, short=4)
    await owner.conversation.send(alone(owner, owner.end + 100))
    await reader.reach(owner.end)
    assert reader.log == owner.written


@pytest.mark.parametrize("fault", ["a changed bit", "another generation", "another member"])
@pytest.mark.sampled
async def test_d_in_a_bad_frame_is_not_believed(site: InProcessNode, stack: AsyncExitStack, fault: str) -> None:
    owner, reader = await steady(site, stack)
    await commit(owner, b"held back", reader, short=4)
    generation = 1 + (fault == "another generation")
    member = "other" if fault == "another member" else site.member.id
    frame = bytearray(b"".join(encode(alone(owner, owner.end), generation, "candidate", member)))
    frame[12] ^= fault == "a changed bit"  # in the sender's name, which only the checksum covers
    owner.conversation._channel.transport.write(bytes(frame))  # type: ignore[union-attr]
    with pytest.raises(Disconnected if fault == "a changed bit" else RequestRefused, match=r"closed|reset|generation"):
        await owner.heard()
    with site.shell.lock:
        assert site.node.readable == owner.end - 4


@LIBRARY
async def test_a_silent_feed_says_that_the_node_lives(
    site: InProcessNode, stack: AsyncExitStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bulk_reads, "FEED_SILENCE_S", 0.05)
    owner, reader = await steady(site, stack)
    async with asyncio.timeout(DEADLINE_S):
        for _ in range(3):
            assert await reader.receive() == Feed(lsn=owner.end, durable=owner.end, data=b"", history=None)
