"""The performance history on storage nodes: its bounds, its copies, and its encryption."""

import base64
import time
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from borealis_engine.contract.insights import CHUNK_S, KEPT_S, STEP_S, ChunkName, Figure, HistoryChunk
from borealis_engine.contract.names import ROLE_GUEST, ROLE_INSTANCE
from borealis_engine.contract.versions import Level
from borealis_engine.instance.agent.monitoring.history.archive import OLDER, ChunkArchive
from borealis_engine.instance.agent.monitoring.history.chunks import RecentChunks
from borealis_engine.storage.disk import insights as store
from borealis_engine.storage.disk.insights import BLOCK, FOLDER, LARGEST, ChunkFiles
from borealis_engine.storage.disk.testing import FakeDisk
from borealis_engine.testing import in_process, make_certificates
from borealis_engine.volume.client import insights as client
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import ChunkData, ListChunks, ListImages
from borealis_engine.volume.encryption.ring import KeyRing, is_sealed
from borealis_engine.volume.transport.dial import converse
from borealis_engine.volume.transport.errors import Disconnected, RequestRefused

START = int(time.time()) // CHUNK_S * CHUNK_S - 2 * CHUNK_S
END = START + 3 * CHUNK_S
FIRST = ChunkName(0, 0, 0)


def test_a_disk_keeps_the_highest_version_also_over_a_restart():
    files = ChunkFiles(disk := FakeDisk())
    for version in (9, 10, 2):
        files.write(ChunkName(START, 7, version), f"version {version}", START)
    disk.create(f"{FOLDER}/{START}-7-11.new").close()
    again = ChunkFiles(disk)
    assert again.read(ChunkName(START, 7, 0)) == ((START, 7, 10), "version 10")
    assert (disk.list(FOLDER), again.bytes_used) == ([f"{START}-7-10"], BLOCK)


def test_the_oldest_chunks_go_by_age_and_by_size_but_not_for_one_wrong_clock(monkeypatch):
    monkeypatch.setattr(store, "MOST_BYTES", 3 * BLOCK)
    files = ChunkFiles(disk := FakeDisk())

    def write(day, now):
        files.write(ChunkName(day * KEPT_S, 7, 1), "text", now * KEPT_S)
        return sorted(ChunkName.parse(name).start // KEPT_S for name in disk.list(FOLDER))

    write(1, now=1)
    assert write(2, now=99) == [1, 2]
    assert write(3, now=3) == [2, 3]
    assert write(98, now=3) == [2, 3, 98]
    assert write(99, now=3) == [3, 98, 99]


async def test_bad_chunks_are_refused_and_a_clone_reads_none(site):
    async with converse(site.endpoint(), site.member) as own, converse(site.endpoint(ROLE_GUEST), site.member) as guest:
        for peer in (own, guest):
            await peer.send(ListImages())
            await peer.receive()
        for name, text in (("../identity.json", "x"), ("1-2-+3", "x"), ("1-2-3", "x" * (LARGEST + 1))):
            await own.send(ChunkData(name=name, text=text))
            with pytest.raises(RequestRefused):
                await own.receive()
        for peer in (own, guest):
            await peer.send(ListChunks(since=0, until=END))
        assert (await own.receive()).names == ()
        with pytest.raises(Disconnected):
            await guest.receive()


@pytest.fixture
async def nodes(tmp_path, monkeypatch):
    """Yield three members, of which the last has a full disk."""
    folders = make_certificates(tmp_path, cluster_uid=in_process.CLUSTER)
    made = []
    async with AsyncExitStack() as stack:
        for letter, disk in zip("abc", (FakeDisk(), FakeDisk(), FakeDisk(capacity=40 << 20)), strict=True):
            monkeypatch.setattr(in_process, "MEMBER", letter * 16)
            made.append(in_process.InProcessNode(folders, disk))
            await stack.enter_async_context(made[-1].serving())
        yield made


class Process:
    """The history of an agent that reaches only some members."""

    def __init__(self, nodes, *, keys=None, level=Level.SAFEGUARDS):
        members = (*(node.member for node in nodes), *nodes[0].config.members[len(nodes) :])
        config = replace(nodes[0].config, members=members, level=level)
        self.volume = Members(tls=nodes[0].tls(ROLE_INSTANCE), identity="instance", config=config, keys=keys)
        self.recent = RecentChunks("shop-instance-1-abcde")
        self.archive = ChunkArchive(self.volume, self.recent)

    async def record(self, *steps):
        for step in steps:
            self.recent.add_step(START + step * STEP_S, {Figure.CONNECTIONS: step}, None)
            await self.archive.store_recent()

    async def read(self, first=FIRST):
        self.page = await self.archive.read_page(START, END, first)
        chunks = (HistoryChunk.unpack(base64.b64decode(text)) for text in self.page.chunks.values())
        return [step for chunk in chunks for step in chunk.figures[Figure.CONNECTIONS] if step is not None]


async def test_a_lost_member_costs_one_step_and_repair_completes_the_copies(nodes):
    await Process(nodes).record(58, 59, 60, 61)
    assert sorted([await Process([node]).read() for node in nodes]) == [[], [58, 59, 60], [58, 59, 60, 61]]
    assert await Process(nodes).read() == await Process(nodes[::-1]).read() == [58, 59, 60, 61]
    nodes[0].disk.damage(f"{FOLDER}/{nodes[0].disk.list(FOLDER)[0]}", 2, 1)
    assert await Process(nodes).read() == [58, 59, 60, 61]
    await Process(nodes).archive.repair_if_due(END)
    assert [await Process([node]).read() for node in nodes[:2]] == [[58, 59, 60, 61]] * 2


async def test_a_long_history_comes_in_pages(nodes, monkeypatch):
    monkeypatch.setattr(client, "PAGE_BYTES", 1)
    await (process := Process(nodes)).record(1, 61)
    assert await process.read() == [1]
    assert (await process.read(ChunkName.parse(process.page.following)), process.page.following) == ([61], "")


async def test_what_an_older_release_or_a_full_disk_holds_back_is_stored_later(nodes):
    await (process := Process(nodes[:1], level=Level.MAJOR_UPGRADE)).record(1, 61)
    assert (process.archive.problem, await Process(nodes).read()) == (OLDER, [])
    process.volume.configure(replace(process.volume.config, level=Level.SAFEGUARDS, revision=2))
    nodes[0].shell.space.claim = 1
    await process.record(62)
    assert process.archive.problem not in ("", OLDER)
    nodes[0].shell.space.claim = 0
    await process.archive.store_last()
    assert await Process(nodes[:1]).read() == [1, 61, 62]


async def test_the_history_of_an_encrypted_volume_needs_its_key(nodes):
    keys = KeyRing()
    await (process := Process(nodes[:1], keys=keys)).record(1)
    assert nodes[0].disk.list(FOLDER) == []
    keys.inherit(KeyRing.generate())
    await process.record(2)
    _, text = ChunkFiles(nodes[0].disk).read(process.recent.open_name)
    assert is_sealed(base64.b64decode(text))
    await Process(nodes).record(3)  # a plain chunk is not believed
    assert await Process(nodes, keys=keys).read() == [1, 2]
    other = Process(nodes, keys=KeyRing.generate())
    assert (await other.read(), bool(other.page.problem)) == ([], True)
