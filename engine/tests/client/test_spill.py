"""Private blobs on real storage nodes: two copies that outlast restarts and losses, and never wrong bytes."""

import asyncio
import secrets
import shutil
import time
from collections import Counter
from contextlib import aclosing, suppress
from dataclasses import replace

import pytest
from borealis_engine.contract.names import ROLE_INSTANCE
from borealis_engine.storage.disk.spill import FOLDER
from borealis_engine.testing import StorageNodes, WriterDriver
from borealis_engine.testing.pages import fake_image
from borealis_engine.testing.spill import cut_piece, find_private_files
from borealis_engine.testing.waiting import SCALE, eventually
from borealis_engine.volume.client.errors import BlobAbsent, BlobUnavailable, SpillRefused
from borealis_engine.volume.client.images import ImageClient
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.spill import SpillClient
from borealis_engine.volume.client.spilling import copying, reading, renewal
from borealis_engine.volume.core.messages import GetSpill
from borealis_engine.volume.core.spill import order_hosts
from borealis_engine.volume.transport.dial import Conversation
from borealis_engine.volume.transport.tasks import describe_faults

pytestmark = pytest.mark.long

MIB = 1 << 20
ZONE = "zone-a"
NEAR = {0, 3}  # the members of that zone


@pytest.fixture(autouse=True)
def _pace(monkeypatch):
    """Renew often, and let no upload count as slow only because the machine is busy."""
    monkeypatch.setattr(renewal, "RENEW_S", 0.2)
    monkeypatch.setattr(copying, "SLOW_S", 20.0)
    monkeypatch.setattr(copying, "LONGEST_S", 1.0)


@pytest.fixture
async def nodes(tmp_path):
    async with StorageNodes(tmp_path) as running:
        yield running


@pytest.fixture
def members(nodes):
    return Members(tls=nodes.tls(ROLE_INSTANCE), identity="instance", config=nodes.config)


@pytest.fixture
async def client(members):
    client = SpillClient(members, zone=ZONE)
    yield client
    assert not describe_faults()
    await client.aclose()


async def put_blobs(client, count=6, size=MIB):
    blobs = [secrets.token_bytes(size + number) for number in range(count)]
    return dict(zip(await asyncio.gather(*map(client.put, blobs)), blobs, strict=True))


async def read_all(client, blobs):
    for blob in blobs.values():
        assert await client.read(cut_piece(blob, size=len(blob))) == blob


def count_copies(nodes, numbers=None):
    return Counter(name for number in numbers or nodes.processes for name in find_private_files(nodes.data(number)))


async def until_copies(nodes, blobs, numbers=None):
    await eventually(lambda: count_copies(nodes, numbers) == dict.fromkeys(blobs, 2), lambda: count_copies(nodes))


def damage(path, offset):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(bytes(4096))


async def test_blobs_lie_twice_in_the_zone_are_read_in_batches_and_are_freed(nodes, client, monkeypatch):
    blobs = await put_blobs(client, size=3 * MIB)
    assert count_copies(nodes, NEAR) == count_copies(nodes) == dict.fromkeys(blobs, 2)
    await read_all(client, blobs)
    status = await nodes.status(0)
    assert status.spilled_bytes == sum(map(len, blobs.values())) < status.bytes_used
    assert status.page_bytes == 0

    sent = []
    send = Conversation.send
    monkeypatch.setattr(Conversation, "send", lambda self, message: sent.append(message) or send(self, message))
    name, blob = blobs.popitem()
    offsets = range(0, 50 * 20_000, 20_000)
    parts = await asyncio.gather(*(client.read(cut_piece(blob, offset)) for offset in offsets))
    assert parts == [blob[offset : offset + 8192] for offset in offsets]
    assert len([message for message in sent if isinstance(message, GetSpill)]) == 1

    client.release(name)
    await until_copies(nodes, blobs)
    with pytest.raises(BlobAbsent, match="was released"):
        await client.read(cut_piece(blob))
    await client.aclose()
    await eventually(lambda: not count_copies(nodes))


async def test_a_later_process_continues_the_lease_after_all_nodes_have_restarted(nodes, members, client):
    blobs = await put_blobs(client)
    record = client.dump()
    await put_blobs(client, 1)  # the record lacks it, so nobody could release it
    await client.aclose(keep=True)
    await nodes.kill(*range(6))
    await nodes.start(*range(6), format_disk=False)

    with pytest.raises(ValueError, match="belongs to lease"):
        SpillClient(members, zone=ZONE).load(record)
    successor = SpillClient(members, zone=ZONE, lease=client.lease)
    try:
        successor.load(record)
        await read_all(successor, blobs)
        await until_copies(nodes, blobs, NEAR)
    finally:
        await successor.aclose()


async def test_blobs_are_copied_again_when_their_nodes_are_lost_one_after_the_other(nodes, client, monkeypatch):
    monkeypatch.setattr(renewal, "AWAY_S", 0.5)
    blobs = await put_blobs(client)
    for number in NEAR:
        await nodes.kill(number)
        await read_all(client, blobs)
        await until_copies(nodes, blobs)
    await nodes.start(*NEAR, format_disk=False)
    await until_copies(nodes, blobs)  # the copies that have come back are released
    await read_all(client, blobs)


async def test_blobs_leave_a_member_that_is_replaced_and_a_page_node_that_is_emptied(nodes, members, client):
    page_node = await nodes.add_page_node(6)
    members.configure(nodes.config)
    blobs = await put_blobs(client, 24, size=1000)
    assert count_copies(nodes, [6])

    emptied = replace(nodes.config, revision=nodes.config.revision + 1, page_nodes=(replace(page_node, weight=0),))
    await nodes.push(members.configure(emptied), *range(7))
    await eventually(lambda: not count_copies(nodes, [6]))
    await until_copies(nodes, blobs, NEAR)

    await nodes.kill(0)
    await nodes.push(members.configure(await nodes.join(9, replaces=0)), *range(1, 7))
    await until_copies(nodes, blobs, [3, 9])
    await nodes.kill(3)
    await read_all(client, blobs)


@pytest.mark.parametrize(
    "spoil", [lambda path: damage(path, 5000), lambda path: path.write_bytes(b"torn")], ids=["damaged", "torn"]
)
async def test_a_bad_copy_is_read_elsewhere_and_replaced(nodes, client, spoil):
    blobs = await put_blobs(client)
    for name in blobs:
        asked_first = nodes.config.members.index(order_hosts(name, nodes.config, zone=ZONE)[0])
        spoil(find_private_files(nodes.data(asked_first))[name])
    await read_all(client, blobs)

    def count_sound():
        files = [each for number in range(6) for each in find_private_files(nodes.data(number)).items()]
        with suppress(FileNotFoundError):  # it is being replaced
            return sum(path.read_bytes() == blobs[name] for name, path in files)

    await eventually(lambda: count_sound() == 2 * len(blobs), every=0.1)
    await until_copies(nodes, blobs)


async def test_a_blob_without_a_sound_copy_is_absent_and_one_on_unreachable_nodes_is_not(nodes, client, monkeypatch):
    monkeypatch.setattr(reading, "PATIENCE_S", 0.3)
    (damaged, first), (_, second) = (await put_blobs(client, 2)).items()
    for number in NEAR:
        damage(find_private_files(nodes.data(number))[damaged], 100)
    with pytest.raises(BlobAbsent, match="its copy is damaged"):
        await client.read(cut_piece(first))
    assert await client.read(cut_piece(first, 8192)) == first[8192:16384]

    await nodes.kill(*NEAR)
    with pytest.raises(BlobUnavailable) as raised:
        await client.read(cut_piece(second))
    assert not isinstance(raised.value, BlobAbsent)

    for number in NEAR:
        shutil.rmtree(nodes.data(number) / FOLDER)
    await nodes.start(*NEAR, format_disk=False)
    with pytest.raises(BlobAbsent, match="is lost"):
        await client.read(cut_piece(second))


async def test_a_blob_whose_nodes_stay_unreachable_is_lost(nodes, client, monkeypatch):
    monkeypatch.setattr(renewal, "AWAY_S", 0.5)
    [blob] = (await put_blobs(client, 1)).values()
    await nodes.kill(*NEAR)
    with pytest.raises(BlobAbsent, match="is unreachable"):
        await client.read(cut_piece(blob))


async def test_a_frozen_zone_delays_the_first_uploads_by_seconds_and_no_later_one(nodes, client, monkeypatch):
    monkeypatch.setattr(copying, "SLOW_S", 1.0)
    blobs = await put_blobs(client)
    async with nodes.frozen(*NEAR):
        async with asyncio.timeout(8 * SCALE):
            later = await put_blobs(client)
        began = time.monotonic()
        later |= await put_blobs(client, 1)
        assert time.monotonic() - began < 2 * SCALE
        await read_all(client, later)
        await eventually(lambda: all(count_copies(nodes, [1, 2, 4, 5])[name] >= 2 for name in later))
    await read_all(client, blobs)


async def test_full_nodes_give_up_second_copies_and_then_refuse(nodes, client):
    for number in range(6):
        await nodes.hold(number, (await nodes.status(number)).bytes_used + 160 * MIB + 9 * MIB)
    blobs = {}
    for _ in range(12):  # two blobs fit on each node
        blobs |= await put_blobs(client, 1, size=4 * MIB)
    with pytest.raises(SpillRefused, match="is for the log and for page images"):
        await put_blobs(client, 1, size=4 * MIB)
    assert count_copies(nodes) == dict.fromkeys(blobs, 1)
    await read_all(client, blobs)

    for number in range(6):
        await nodes.hold(number, 1 << 30)
    await until_copies(nodes, blobs)


async def fill_with_spilled_pages(nodes, client):
    """Leave each node 200 MiB of free space, and spill until all of them refuse."""
    for number in range(6):
        await nodes.hold(number, (await nodes.status(number)).bytes_used + 200 * MIB)
    with suppress(SpillRefused):
        while True:
            await client.put(secrets.token_bytes(8 * MIB))
    assert all([(await nodes.status(number)).spilled_bytes >= 24 * MIB for number in range(6)])


async def test_the_log_gets_all_the_space_that_it_would_have_without_spilled_pages(nodes, client):
    async with WriterDriver(nodes) as writer:
        await writer.wait_elected()
        await fill_with_spilled_pages(nodes, client)
        async with asyncio.timeout(90 * SCALE):
            for _ in range(136):  # all but the reserve, and more than spilled pages leave
                await writer.append(bytes(MIB))
        for number in range(6):
            status = await nodes.shows(number, lambda status: not status.spilled_bytes)
            assert (status.message, nodes.log(number).count("out of service")) == ("", 0)


async def test_an_image_fits_that_would_fit_without_spilled_pages(nodes, members, client, tmp_path):
    await fill_with_spilled_pages(nodes, client)
    for number in range(6):  # only spilled pages stand between the image and the space that is left for the log
        await nodes.hold(number, (await nodes.status(number)).bytes_used + 97 * MIB)
    image = fake_image(tmp_path, 40 * MIB)
    refusals = []
    async with aclosing(ImageClient(members, zone=ZONE)) as maker, asyncio.timeout(60 * SCALE):
        await maker.publish(image.manifest, image.fresh, on_full=lambda: refusals.append(1))
    assert not refusals


async def test_a_development_volume_has_one_copy_and_a_read_waits_for_its_restart(tmp_path):
    nodes = StorageNodes(tmp_path, count=1)
    nodes.config = replace(nodes.config, development=True)
    members = Members(tls=nodes.tls(ROLE_INSTANCE), identity="instance", config=nodes.config)
    async with nodes, aclosing(SpillClient(members, zone="zone-b")) as client:
        blobs = await put_blobs(client, 2, size=16 * MIB)
        assert count_copies(nodes) == dict.fromkeys(blobs, 1)
        await nodes.stop(0)
        await asyncio.gather(read_all(client, blobs), nodes.start(0, format_disk=False))


async def test_nodes_that_are_all_down_are_unavailable_and_not_refusing(nodes, client, monkeypatch):
    monkeypatch.setattr(copying, "PATIENCE_S", 0.3)
    await nodes.kill(*range(6))
    with pytest.raises(BlobUnavailable, match="no storage node is reachable"):
        await client.put(b"pages")
