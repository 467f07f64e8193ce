"""A writer over six real storage nodes, with a PostgreSQL that the test plays: the native library handles the commits.

The test talks to the log writer without running the event loop. So only the native library can have sent the answers.
"""

import asyncio
import os
import random
import select
import socket
import struct
import time
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from pathlib import Path

import pytest
from borealis_engine.contract.names import ROLE_INSTANCE
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.postgres.formats.pgwire import (
    Inbox,
    packet,
    parse_reply,
    render_keepalive,
    render_xlog_data,
)
from borealis_engine.engines.postgres.formats.wal_format import WalFormat
from borealis_engine.engines.postgres.log.logwriter import LogWriter
from borealis_engine.testing import StorageNodes
from borealis_engine.testing.driver import WAL_END, make_image
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume import fastpath
from borealis_engine.volume.client.creation import open_image
from borealis_engine.volume.client.errors import LeadershipEnded
from borealis_engine.volume.client.log import ticker
from borealis_engine.volume.client.log.latency import Latency
from borealis_engine.volume.client.log.leadership import Leadership
from borealis_engine.volume.client.log.sparing import Sparing
from borealis_engine.volume.core.leading.peer import PeerStage
from borealis_engine.volume.core.messages import Append, Subscribe
from borealis_engine.volume.encryption.log import LogCipher
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.transport.channel import Channel
from borealis_engine.volume.transport.dial import converse

pytestmark = [
    pytest.mark.skipif(fastpath.library() is None, reason="the native library is not built here"),
    pytest.mark.long,
]
ENCRYPTED = pytest.mark.parametrize("leading", [KeyRing.generate()], ids=["encrypted"], indirect=True)
DEADLINE_S = 20.0
STATUS_S = 0.02


class PostgreSQL:
    """The walsender's end of the log writer's connection."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.end = WAL_END
        self.durable = WAL_END
        self.log = bytearray()
        self._inbox = Inbox()
        self._greeted = False
        sock.settimeout(DEADLINE_S)

    def greet(self) -> None:
        self.sock.sendall(packet(b"R", bytes(4)) + packet(b"Z", b"I") + packet(b"W", b"\0\0\0"))

    def wal(self, size: int) -> bytes:
        """Return WAL as a message that counts as sent."""
        data = os.urandom(size).hex()[:size].encode()  # it compresses to a half
        sent = render_xlog_data(self.end, self.end, data, time.time())
        self.end, self.log = Lsn(self.end + size), self.log + data
        return sent

    def hear(self) -> None:
        """Read the log writer's reports. D must never fall, and never exceed what was sent."""
        data = self.sock.recv(1 << 16)
        assert data, "the log writer has ended"
        self._inbox.receive_data(data)
        if not self._greeted:
            self._greeted = self._inbox.startup() is not None
        for each in self._inbox.packets():
            if each.kind == b"d" and (status := parse_reply(each.body)) is not None:
                assert status.flush <= self.end
                assert (status.write, status.apply) == (status.flush, status.flush)
                self.durable = max(self.durable, status.flush)

    def commit(self, size: int) -> None:
        """Send WAL and wait until all of it is durable."""
        self.sock.sendall(self.wal(size))
        while self.durable < self.end:
            self.hear()


class Leading:
    """An elected leader with a log writer."""

    def __init__(self, nodes: StorageNodes, owner: Leadership, writer: LogWriter, postgres: PostgreSQL) -> None:
        self.nodes = nodes
        self.owner = owner
        self.writer = writer
        self.postgres = postgres
        self.latency = writer._latency

    async def lent(self) -> None:
        lender = self.owner._lender
        assert lender is not None
        await self.until(lambda: lender.lent)

    async def until(self, condition: Callable[[], bool]) -> None:
        await eventually(condition, seconds=DEADLINE_S, every=STATUS_S)

    async def nothing_is_reported(self) -> None:
        """Send WAL and check that D stays where it is."""
        await self.lent()
        before = self.postgres.durable
        self.postgres.sock.sendall(self.postgres.wal(300))
        self.postgres.sock.settimeout(0.3)
        with suppress(TimeoutError):
            while True:
                self.postgres.hear()
        self.postgres.sock.settimeout(DEADLINE_S)
        assert self.owner.durable == self.postgres.durable == before

    async def held(self, number: int) -> bytes:
        """Return the part of the sent log that a member holds, up to D, decrypted."""
        members = self.owner.members
        id = self.nodes.known(number).id
        log = await members.read_log_bytes(id, start=WAL_END, upto=self.postgres.durable, epoch=self.owner.epoch)
        assert (self.postgres.log[:32] in log) == (members.keys is None)
        return LogCipher(members.keys).crypt(self.owner.elected.result().history, WAL_END, log)


@pytest.fixture
async def leading(
    tmp_path: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Leading]:
    """The parameter is the key ring. The leader is lent however long the log stands still."""
    monkeypatch.setattr(ticker, "STILL_S", float("inf"))
    keys = getattr(request, "param", None)
    digest, blob = make_image(LogCipher(keys).key_id)

    async def image() -> Image:
        return open_image(blob, digest)

    async with StorageNodes(tmp_path, lease_s=8.0) as nodes:
        config = nodes.config
        tls = nodes.tls(ROLE_INSTANCE)
        owner = Leadership(config=config, tls=tls, lease=8.0, log=WalFormat(16 << 20), make_image=image, keys=keys)
        owner.start()
        ours, theirs = socket.socketpair()
        try:
            async with asyncio.timeout(DEADLINE_S):
                elected = await owner.elected
                await in_step(owner, nodes)
                writer = LogWriter(owner, start=elected.end, timeline=elected.epoch, latency=Latency())
                await asyncio.get_running_loop().create_unix_connection(lambda: writer, sock=theirs)
            owner.attach(writer)
            postgres = PostgreSQL(ours)
            postgres.greet()
            yield Leading(nodes, owner, writer, postgres)
            writer.close()
        finally:
            await owner.aclose(resign=False)
            ours.close()


async def in_step(owner: Leadership, nodes: StorageNodes) -> None:
    """Wait until nothing but acks is to come from any member. Whatever else comes needs the event loop."""
    while not _is_in_step(owner, nodes):  # noqa: ASYNC110 (there is no event to wait for)
        await asyncio.sleep(STATUS_S)


def _is_in_step(owner: Leadership, nodes: StorageNodes) -> bool:
    owner.take_back()
    return owner._core.config == nodes.config and all(
        peer.stage is PeerStage.STREAMING and peer.upto is not None and not peer.beats
        for peer in owner._core._peers.values()
    )


async def test_commits_need_no_event_loop(leading: Leading) -> None:
    await leading.lent()
    for number in range(300):
        leading.postgres.commit(1 + 37 * number)
    assert leading.owner._core.durable < leading.postgres.durable, "Python has not been told yet"
    assert leading.owner.durable == leading.postgres.end
    assert sum(leading.latency.counts) == 300
    assert leading.latency.bytes == len(leading.postgres.log)
    await leading.until(lambda: all(each.behind == 0 for each in leading.owner.member_health))
    for number in range(6):
        assert await leading.held(number) == leading.postgres.log


def count_sent(owner: Leadership, member: str) -> int:
    """Return `tcpi_bytes_sent` less `tcpi_bytes_retrans` of the connection to a member."""
    sock = owner.members.transport(member).get_extra_info("socket")
    sent, again = struct.unpack_from("QQ", sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 216), 200)
    return sent - again


@pytest.mark.parametrize("way", ["lent", "python", "short of CPUs"])
async def test_bulk_is_compressed_for_each_member_that_knows_how(leading: Leading, monkeypatch, way: str) -> None:
    owner = leading.owner
    postgres = leading.postgres
    ids = [leading.nodes.known(number).id for number in range(6)]
    monkeypatch.setattr(Channel, "version", property(lambda self: 7 if self.peer == ids[0] else 8))
    monkeypatch.setattr(Sparing, "choose", lambda self, leader: ids[5:])
    monkeypatch.setattr(leading.writer._group_commit, "_cpu_pressure", lambda: way == "short of CPUs")
    await leading.lent()
    if way == "python":
        monkeypatch.setattr(owner._lender, "lend", lambda: None)
    owner.take_back()
    for size in (300, 100_000, 128 << 10) * 10:
        await asyncio.to_thread(postgres.commit, size)
    await leading.until(lambda: all(each.behind == 0 for each in owner.member_health))
    older, *others = (count_sent(owner, id) / len(postgres.log) for id in ids)
    assert all((share < 0.65) == (way != "short of CPUs") for share in others)
    assert older > 1
    for number in range(6):
        assert await leading.held(number) == postgres.log


async def test_a_leader_whose_log_stands_still_is_lent_again_after_a_commit(
    leading: Leading, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner = leading.owner
    lender = leading.owner._lender
    assert lender is not None
    await leading.lent()
    monkeypatch.setattr(ticker, "STILL_S", 0.0)
    owner.take_back()
    await asyncio.sleep(0)  # it would be lent in this turn of the loop
    assert not lender.lent
    grew_at = owner.ticker._grew_at
    await asyncio.to_thread(leading.postgres.commit, 300)
    await leading.until(lambda: owner.ticker._grew_at > grew_at)
    monkeypatch.setattr(ticker, "STILL_S", DEADLINE_S)
    await leading.lent()


@ENCRYPTED
async def test_two_frozen_members_cost_no_commit_and_catch_up(leading: Leading) -> None:
    async with leading.nodes.frozen(1, 4):
        await leading.lent()  # these commits block the event loop, so nothing may be awaited in between
        for _ in range(40):
            leading.postgres.commit(300)
        for _ in range(200):  # more than one lending keeps, and than may be under way to one member
            await asyncio.to_thread(leading.postgres.commit, 128 * 1024)
        behind = [each.behind for each in leading.owner.member_health]
        assert sorted(behind)[:4] == [0, 0, 0, 0]
        assert behind[1] == behind[4] == len(leading.postgres.log)
    await leading.until(lambda: all(each.behind == 0 for each in leading.owner.member_health))
    for number in (1, 4):
        assert await leading.held(number) == leading.postgres.log


@ENCRYPTED
async def test_spares_get_all_log_and_stand_in_for_frozen_members(leading: Leading, monkeypatch) -> None:
    nodes = leading.nodes
    owner = leading.owner
    postgres = leading.postgres
    monkeypatch.setattr(Sparing, "choose", lambda self, leader: [nodes.known(number).id for number in (4, 5)])
    owner.take_back()
    await leading.lent()
    for number in range(100):
        postgres.commit(1 + 37 * number)
    owner.take_back()
    assert [peer.late > 50 for peer in owner._lender._state.peers[4:6]] == [True, True]
    assert {peer.next for peer in owner._lender._state.peers[:6]} == {postgres.end}
    async with nodes.frozen(0, 3):
        await leading.lent()
        for _ in range(10):
            postgres.commit(300)
    await leading.until(lambda: all(each.behind == 0 for each in owner.member_health))
    for number in range(6):
        assert await leading.held(number) == postgres.log


async def test_a_reader_at_a_spare_hears_of_the_last_commit(leading: Leading, monkeypatch) -> None:
    """The leader is not taken back meanwhile, so the library alone can have sent the log and D."""
    owner = leading.owner
    postgres = leading.postgres
    member = leading.nodes.known(5)
    monkeypatch.setattr(Sparing, "choose", lambda self, leader: [member.id])
    async with converse(owner.members._endpoint, member) as reader:
        await reader.send(Subscribe(start=WAL_END))
        await reader.receive()
        owner.take_back()
        await leading.lent()
        with monkeypatch.context() as lent:
            lent.setattr(owner, "take_back", lambda: None)
            lent.setattr(owner, "_input", lambda give: None)
            for _ in range(50):
                postgres.commit(100)
            fed = b""
            async with asyncio.timeout(DEADLINE_S):
                while len(fed) < len(postgres.log):
                    fed += (await reader.receive()).data
        assert fed == postgres.log


async def test_the_ack_of_a_spare_for_log_that_it_was_not_sent_is_refused(leading: Leading, monkeypatch) -> None:
    """The spare gets the log behind the leader's back. Its ack is there when the library sends that log to the rest."""
    owner = leading.owner
    spare = leading.nodes.known(5).id
    data = bytes(300)
    describe = leading.writer.describe
    peer = owner._core._peers[spare]

    def describe_with_waiting_log(state):
        _, rest = describe(state)
        state.end = state.end + len(data)
        state.pieces_waiting = 1
        return data, rest

    await leading.lent()
    async with asyncio.timeout(DEADLINE_S):
        await in_step(owner, leading.nodes)
    append = Append(epoch=owner.epoch, stream=peer.stream, lsn=peer.next, durable=peer.next, data=data, beat=0)
    owner.members.send(spare, append)
    assert select.select([owner.members.transport(spare).fileno], [], [], DEADLINE_S)[0]
    monkeypatch.setattr(Sparing, "choose", lambda self, leader: [spare])
    monkeypatch.setattr(leading.writer, "describe", describe_with_waiting_log)
    owner._lender.lend()
    assert select.select([owner._lender._notify_fd], [], [], DEADLINE_S)[0]
    owner.take_back()
    with pytest.raises(LeadershipEnded, match="acked log that it was not sent"):
        owner.ended.result()


async def test_without_four_nothing_is_reported(leading: Leading) -> None:
    await leading.lent()
    async with leading.nodes.frozen(0, 2, 5):
        await leading.nothing_is_reported()
        assert leading.postgres.durable == WAL_END
        assert sorted(each.behind or 0 for each in leading.owner.member_health) == [0, 0, 0, 300, 300, 300]
    await leading.until(lambda: leading.owner.durable == leading.postgres.end)


@ENCRYPTED
async def test_commits_need_no_event_loop_while_a_member_is_replaced(leading: Leading) -> None:
    """Four of the old six and four of the new six confirm each commit. The native library counts both quorums."""
    nodes = leading.nodes
    owner = leading.owner
    postgres = leading.postgres
    await nodes.push(await nodes.join(6, replaces=2), *range(6))
    async with asyncio.timeout(DEADLINE_S):
        await in_step(owner, nodes)
    await leading.lent()
    for number in range(100):
        postgres.commit(1 + 37 * number)
    assert owner._core.durable < postgres.durable, "Python has not been told yet"
    assert owner.durable == postgres.end
    async with nodes.frozen(0, 1, 6):  # four of the old six are left, but only three of the new
        await leading.nothing_is_reported()
    await leading.until(lambda: owner.durable == postgres.end)
    await nodes.push(nodes.joined(), *range(7))
    async with asyncio.timeout(DEADLINE_S):
        await in_step(owner, nodes)
    await leading.lent()
    postgres.commit(300)
    for number in (0, 1, 3, 4, 5, 6):
        assert await leading.held(number) == postgres.log


async def test_whatever_is_torn_or_strange_comes_out_right(leading: Leading) -> None:
    """Messages arrive in parts with others between them.

    The leader is taken back at any time. Members fail and return.
    """
    dice = random.Random(5)
    postgres = leading.postgres
    postgres.sock.setblocking(False)
    unsent = bytearray()
    sent = 0
    async with asyncio.timeout(3 * DEADLINE_S):
        while sent < 600 or unsent or postgres.durable < postgres.end:
            if sent < 600 and len(unsent) < 1 << 20:
                sent += 1
                unsent += postgres.wal(dice.choice((1, 40, 700, 9000, 131072)))
                if dice.random() < 0.1:
                    unsent += render_keepalive(postgres.end, time.time(), reply=dice.random() < 0.5)
                if dice.random() < 0.03:
                    unsent += packet(b"N", b"SNOTICE\0Mwell\0\0")
            if dice.random() < 0.02:
                line = dice.choice(list(leading.owner.members._lines.values()))
                if line.channel is not None:
                    line.channel.close("for a test")
            if dice.random() < 0.2:
                leading.owner.take_back()
            if unsent:
                with suppress(BlockingIOError):
                    del unsent[: postgres.sock.send(unsent[: dice.randrange(1, 200_000)])]
            with suppress(BlockingIOError):
                postgres.hear()
            await asyncio.sleep(dice.choice((0, 0, 0.001)))
    assert not leading.owner.ended.done()
    await leading.until(lambda: all(each.behind == 0 for each in leading.owner.member_health))
    for number in range(6):
        assert await leading.held(number) == postgres.log
    await leading.lent()


async def test_the_end_of_postgresql_ends_the_log_writer(leading: Leading) -> None:
    await leading.lent()
    leading.postgres.commit(100)
    leading.postgres.sock.close()
    await leading.until(leading.writer.ended.done)
    assert leading.owner.durable == leading.postgres.end


async def test_log_that_is_held_waits_and_then_passes(leading: Leading) -> None:
    owner = leading.owner
    postgres = leading.postgres
    await leading.lent()
    postgres.commit(100)
    owner.hold_log(held=True)
    postgres.sock.sendall(postgres.wal(300))
    await leading.until(lambda: len(leading.writer._waiting) == 300)
    assert owner.durable == postgres.end - 300
    owner.hold_log(held=False)
    await leading.until(lambda: owner.durable == postgres.end)
    await leading.lent()
    postgres.commit(100)
    assert await leading.held(0) == postgres.log
