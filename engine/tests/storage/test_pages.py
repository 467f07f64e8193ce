"""Six real storage nodes keep pages: what is published lies on its places, and stays for as long as it is needed."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
from borealis_engine.contract.names import ROLE_INSTANCE
from borealis_engine.contract.volume import Lsn, Member
from borealis_engine.storage.disk.blobs import file_of, stored_blobs
from borealis_engine.storage.disk.disk import ReadOnlyDisk
from borealis_engine.testing import StorageNodes, WriterDriver
from borealis_engine.testing.pages import SEGMENT, FakeImage, fake_image
from borealis_engine.volume.client import connections, hedging, publication
from borealis_engine.volume.client.errors import BlobUnavailable, ImageVoid
from borealis_engine.volume.client.images import READS, ImageClient, order_sources
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.page_requests import get_ranges, put_blob
from borealis_engine.volume.core.messages import MAX_RANGES, GetBlob, GetRanges, Message
from borealis_engine.volume.core.placement import places
from borealis_engine.volume.core.retention import Retention
from borealis_engine.volume.proto import bodies
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.transport.dial import Conversation, converse, dial
from borealis_engine.volume.transport.errors import NetError
from crc32c import crc32c

from tests.suites import FULL

pytestmark = pytest.mark.long

MIB = 1 << 20
DEADLINE_S = 60.0
SEND = Conversation.send


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[StorageNodes]:
    async with StorageNodes(tmp_path) as running:
        yield running


@pytest.fixture
async def client(nodes: StorageNodes) -> AsyncIterator[ImageClient]:
    members = Members(tls=nodes.tls(ROLE_INSTANCE), identity="maker", config=nodes.config)
    client = ImageClient(members, zone="zone-a")
    yield client
    await client.aclose()


def files(nodes: StorageNodes, number: int) -> set[str]:
    """Return the names of the blobs on a node's disk."""
    return set(stored_blobs(ReadOnlyDisk(nodes.data(number))))


def file(nodes: StorageNodes, number: int, blob: str) -> Path:
    """Return the file of a blob on a node's disk."""
    return nodes.data(number) / file_of(blob, stored_blobs(ReadOnlyDisk(nodes.data(number)))[blob])


async def test_an_image_is_published_read_and_lies_on_its_places(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path
) -> None:
    image = fake_image(tmp_path, 3 * MIB + 7, 100, 5 * MIB)
    async with asyncio.timeout(30):
        assert await client.publish(image.manifest, image.fresh) == image.name
    for number, member in enumerate(nodes.config.members):
        belong = {blob for blob in image.blobs if member in places(blob, nodes.config)}
        assert files(nodes, number) == belong | {image.name}
        status = await nodes.status(number)
        assert [(each.name, each.complete) for each in status.images] == [(image.name, True)]
    for piece, path in zip(image.pieces, image.fresh.values(), strict=True):
        assert await client.read(piece) == path.read_bytes()[piece.offset : piece.offset + piece.size]
        assert await client.read_blob(piece.blob) == path.read_bytes()
    lists = await client.list_images()
    assert len(lists) == 6
    assert all([each.manifest for each in known.images] == [image.name] for known in lists.values())


async def test_small_pieces_share_a_request_and_come_alone_if_that_fails(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    image = fake_image(tmp_path, 4 * MIB)
    sent = Counter[type]()
    [(blob, path)] = image.fresh.items()
    await client.publish(image.manifest, image.fresh)
    content = path.read_bytes()

    async def send(conversation: Conversation, message: Message) -> None:
        sent[type(message)] += 1
        await SEND(conversation, message)

    async def read(count: int, size: int) -> tuple[int, int]:
        """Read pieces at once. Return how many requests had several of them, and how many had one."""
        sent.clear()
        parts = {at: content[at : at + size] for at in range(0, 2 * size * count, 2 * size)}
        pieces = [Piece(blob=blob, offset=at, size=size, crc=crc32c(part)) for at, part in parts.items()]
        assert await asyncio.gather(*map(client.read, pieces)) == list(parts.values())
        return sent[GetRanges], sent[GetBlob]

    monkeypatch.setattr(Conversation, "send", send)
    monkeypatch.setattr(hedging, "SILENCE_S", DEADLINE_S)
    assert await read(MAX_RANGES + 2, 100) == await read(32, MIB // 16) == (2, 0)
    nearest = nodes.config.members.index(order_sources(blob, nodes.config, zone="zone-a")[0])
    with file(nodes, nearest, blob).open("r+b") as damaged:
        damaged.write(b"rot")
    assert 0 < (await read(100, 100))[1] < 10
    monkeypatch.setitem(bodies.LAYOUTS, 31, bodies.LAYOUTS[bodies.TYPES[GetRanges]])
    monkeypatch.setitem(bodies.TYPES, GetRanges, 31)  # no node knows it, as if all were of an older release
    assert (await read(100, 100))[1] >= 100
    monkeypatch.undo()
    endpoint = Members(tls=nodes.tls(ROLE_INSTANCE), identity="greedy", config=nodes.config).endpoint
    holder = next(each for each in places(blob, nodes.config) if each.zone != "zone-a")
    monkeypatch.setattr(bodies.m, "MAX_RANGES", MAX_RANGES + 1)  # only for this client; the nodes are other processes
    for ranges in (((0, MIB), (0, 1)), ((0, 1),) * (MAX_RANGES + 1), ((4 * MIB, 1),)):
        async with converse(endpoint, holder) as conversation:
            with pytest.raises(NetError):
                await get_ranges(conversation, GetRanges(blob=blob, ranges=ranges))


async def converged(nodes: StorageNodes, *images: FakeImage, numbers: Iterable[int] = range(6)) -> None:
    """Wait until nodes hold the images, their blobs that belong there, and nothing else."""
    try:
        async with asyncio.timeout(DEADLINE_S):
            for number in numbers:
                while files(nodes, number) != wanted(nodes, number, images):  # noqa: ASYNC110 - nobody tells
                    await asyncio.sleep(0.05)
    except TimeoutError as error:
        missing = {n: len(wanted(nodes, n, images) - files(nodes, n)) for n in numbers}
        more = {n: len(files(nodes, n) - wanted(nodes, n, images)) for n in numbers}
        raise TimeoutError(f"missing {missing}, too many {more}") from error


def wanted(nodes: StorageNodes, number: int, images: Iterable[FakeImage]) -> set[str]:
    member = nodes.known(number)
    blobs = {blob for image in images for blob in image.blobs}
    return {blob for blob in blobs if member in places(blob, nodes.config)} | {image.name for image in images}


async def test_a_publisher_may_die_at_any_step_and_the_next_one_goes_on(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each round one publisher gets one message further; the image that counts at last is whole, and the only one."""
    image = fake_image(tmp_path, 2 * MIB, 300_000)
    send = Conversation.send
    sent = 0
    limit = 0

    async def send_some(conversation: Conversation, message: Message) -> None:
        nonlocal sent
        sent += 1
        if sent > limit:
            await asyncio.Event().wait()  # as a process that stands still, until it is killed
        await send(conversation, message)

    monkeypatch.setattr(Conversation, "send", send_some)
    published = False
    while not published:
        limit = limit + 1
        sent = 0
        publishing = asyncio.create_task(client.publish(image.manifest, image.fresh))
        await asyncio.wait({publishing}, timeout=0.3 if limit < 60 else 10)
        published = publishing.done()
        publishing.cancel()
        await asyncio.gather(publishing, return_exceptions=True)
    assert publishing.result() == image.name
    assert limit > 20
    monkeypatch.undo()
    await converged(nodes, image)


async def test_a_publication_goes_on_without_a_zone_that_dies_or_stands_still_and_the_zone_catches_up(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(publication, "PATIENCE_S", 2.0)
    image = fake_image(tmp_path, 2 * MIB, 2 * MIB, 500_000, 1000)
    await nodes.kill(1)
    async with nodes.frozen(4):  # the other one of zone b
        async with asyncio.timeout(DEADLINE_S):
            await client.publish(image.manifest, image.fresh)
        monkeypatch.setattr(publication, "PATIENCE_S", 1e9)  # it is known now that nobody is there
        second = fake_image(tmp_path, 70_000, redo=2 * SEGMENT, base=image.blobs)
        async with asyncio.timeout(DEADLINE_S):
            await client.publish(second.manifest, second.fresh)
        await converged(nodes, image, second, numbers=(0, 2, 3, 5))
    await nodes.start(1, format_disk=False)
    await converged(nodes, image, second)
    for number in range(6):
        await nodes.shows(
            number, lambda status: len(status.images) == 2 and all(each.complete for each in status.images)
        )


async def test_a_node_that_is_marked_as_away_holds_up_no_publication(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(publication, "PATIENCE_S", 1e9)
    image = fake_image(tmp_path, 100_000, 100_000)
    await nodes.kill(1)
    client.open_stream().mark_away({nodes.config.members[1].id})
    async with asyncio.timeout(DEADLINE_S):
        await client.publish(image.manifest, image.fresh)
    await nodes.start(1, format_disk=False)
    await converged(nodes, image)


async def test_one_zone_is_not_enough(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(publication, "PATIENCE_S", 1.0)
    image = fake_image(tmp_path, 100_000, 100_000)
    await nodes.kill(1, 2)  # one of zone b and one of zone c
    publishing = asyncio.create_task(client.publish(image.manifest, image.fresh))
    await asyncio.wait({publishing}, timeout=publication.PATIENCE_S + 1)
    assert not publishing.done()
    for number in (0, 3, 4, 5):
        assert not any(each.complete for each in (await nodes.status(number)).images)
    await nodes.start(2, format_disk=False)
    async with asyncio.timeout(DEADLINE_S):
        await publishing
    await nodes.start(1, format_disk=False)
    await converged(nodes, image)


async def test_a_full_node_holds_up_no_image_and_fetches_it_once_there_is_room(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It begins to take each blob, and refuses it, again and again. Without images no node would ever drop log."""
    monkeypatch.setattr(publication, "PATIENCE_S", 2.0)
    image = fake_image(tmp_path, *[2 * MIB] * 4)
    await nodes.hold(0, 1)
    async with asyncio.timeout(DEADLINE_S):
        await client.publish(image.manifest, image.fresh)
        monkeypatch.setattr(publication, "PATIENCE_S", 1e9)  # the next publication knows that it need not wait
        second = fake_image(tmp_path, *[2 * MIB] * 4, redo=2 * SEGMENT, base=image.blobs)
        await client.publish(second.manifest, second.fresh)
    await converged(nodes, image, second, numbers=range(1, 6))
    await nodes.hold(0, 1 << 40)
    await converged(nodes, image, second)


async def test_a_full_node_learns_of_new_images_and_drops_what_they_replace(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise it would be full for ever."""
    monkeypatch.setattr(publication, "PATIENCE_S", 2.0)
    old, new = (fake_image(tmp_path, *[MIB] * 4, redo=n * SEGMENT) for n in (1, 2))
    async with asyncio.timeout(DEADLINE_S), WriterDriver(nodes) as driver:
        await driver.wait_elected()
        await client.publish(old.manifest, old.fresh)
        await nodes.hold(0, (await nodes.status(0)).bytes_used + 16 * MIB)
        await client.publish(new.manifest, new.fresh)
        driver.retain(Retention(revision=1, images=(new.name,)))
        await nodes.shows(0, lambda status: [image.name for image in status.images] == [new.name])
        while files(nodes, 0) & old.blobs.keys():  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0.05)


async def test_disks_full_of_log_take_an_image_and_then_log_again(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path
) -> None:
    """The materializer was away for long. Without its image no log would ever go."""
    async with WriterDriver(nodes) as driver:
        await driver.wait_elected()
        for number in range(6):
            await nodes.hold(number, 160 * MIB)
        while await driver.append(bytes(MIB)) < 70 * MIB:
            pass
        appending = [asyncio.ensure_future(driver.append(bytes(MIB))) for _ in range(80)]
        for number in range(6):
            await nodes.shows(number, lambda status: "no space for log" in status.message)
        assert not appending[-1].done()
        floor = Lsn(driver.proposer.durable // SEGMENT * SEGMENT)
        image = fake_image(tmp_path, *[2 * MIB] * 4, redo=floor)
        async with asyncio.timeout(DEADLINE_S):
            await client.publish(image.manifest, image.fresh)
        driver.retain(Retention(revision=1, floor=floor, images=(image.name,)))
        await asyncio.gather(*appending)


async def test_blobs_that_only_one_zone_still_has_reach_the_others(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path
) -> None:
    """An image builds on an older one, which the volume drops at that moment because another maker was faster."""
    base = fake_image(tmp_path, 100_000)
    ((blob, path),) = base.fresh.items()
    members = Members(tls=nodes.tls(ROLE_INSTANCE), identity="other", config=nodes.config)
    async with converse(members.endpoint, places(blob, nodes.config)[0]) as conversation:

        async def read(offset: int) -> bytes:
            return path.read_bytes()[offset:]

        await put_blob(conversation, blob, 100_000, read)
    image = fake_image(tmp_path, 1000, base=base.blobs)
    async with asyncio.timeout(DEADLINE_S):
        await client.publish(image.manifest, image.fresh)
    await converged(nodes, image)


async def test_bursts_of_reads_use_the_same_connections(
    client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Replay asks in bursts, and a TLS handshake costs more than a page."""
    image = fake_image(tmp_path, 50_000)
    dialed = list[object]()

    async def note(*arguments: Any) -> None:
        dialed.append(arguments)
        await dial(*arguments)

    await client.publish(image.manifest, image.fresh)
    monkeypatch.setattr(connections, "dial", note)
    for _ in range(40):
        await asyncio.gather(*(client.read(image.pieces[0]) for _ in range(READS)))
    assert len(dialed) < 40  # some more than READS if a node was slow, and another one was asked


async def test_reading_goes_on_when_nodes_die_or_stand_still(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first pieces that are read at once ask who is gone, and no later ones do."""
    image = fake_image(tmp_path, *[50_000] * 12)
    asked = Counter[str]()
    get = client._get

    async def note(member: Member, *question: Any) -> bytes:
        asked[member.name] += 1
        return await get(member, *question)

    monkeypatch.setattr(client, "_get", note)
    gone = [nodes.known(number).name for number in (0, 3)]
    await client.publish(image.manifest, image.fresh)
    await nodes.kill(0)
    async with nodes.frozen(3):  # the other one of the own zone
        data = await asyncio.gather(*map(client.read, image.pieces))
        assert all(0 < asked[name] <= READS for name in gone)
        asked.clear()
        assert await asyncio.gather(*map(client.read, image.pieces)) == data
        assert not any(asked[name] for name in gone)
    await nodes.start(0, format_disk=False)
    with pytest.raises(BlobUnavailable, match="unknown"):
        await client.read_blob("0" * 64)


async def test_two_publishers_at_once_do_no_harm(nodes: StorageNodes, client: ImageClient, tmp_path: Path) -> None:
    members = Members(tls=nodes.tls(ROLE_INSTANCE), identity="other", config=nodes.config)
    other = ImageClient(members, zone="zone-b")
    one, two = (fake_image(tmp_path, 400_000, 400_000, redo=SEGMENT) for _ in range(2))
    async with asyncio.timeout(DEADLINE_S):
        await asyncio.gather(
            client.publish(one.manifest, one.fresh),
            other.publish(two.manifest, two.fresh),
            other.publish(one.manifest, one.fresh),
        )
    await other.aclose()
    await converged(nodes, one, two)


async def test_what_the_leader_does_not_retain_goes_and_nothing_else(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path
) -> None:
    """Images go with their blobs, and log below the floor with its files."""
    floor = Lsn(6 * SEGMENT)  # beyond the first file of the journal
    async with WriterDriver(nodes) as driver:
        await driver.wait_elected()
        while await driver.append(bytes(MIB)) < floor:
            pass
        old = fake_image(tmp_path, *[100_000] * 6)
        shared = dict(list(old.blobs.items())[:3])
        new = fake_image(tmp_path, 200_000, redo=floor, base=shared)
        for image in (old, new):
            await client.publish(image.manifest, image.fresh)
        driver.retain(Retention(revision=1, floor=floor, images=(old.name, new.name)))
        for number in range(6):
            await nodes.shows(number, lambda status: status.log_start == floor and status.bytes_used < 64 * MIB)
        await converged(nodes, old, new)
        driver.retain(Retention(revision=1, floor=floor, images=(new.name,)))
        await converged(nodes, new)


async def test_nodes_may_die_or_stand_still_at_any_step_of_a_publication(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In each round it begins some messages later, in another zone. Every image counts, and all is whole at last."""
    monkeypatch.setattr(publication, "PATIENCE_S", 1.0)
    images = list[FakeImage]()
    for step in range(0, 36, 4) if FULL else (0, 12, 16, 20):  # both faults, and each zone
        image = fake_image(
            tmp_path, 300_000, 300_000, redo=(1 + step) * SEGMENT, base=images[-1].blobs if images else None
        )
        zone = (step // 4 % 3, step // 4 % 3 + 3)
        counter = Countdown(step)
        monkeypatch.setattr(Conversation, "send", counter.send)
        publishing = asyncio.create_task(client.publish(image.manifest, image.fresh))
        await asyncio.wait(
            {publishing, asyncio.create_task(counter.reached.wait())}, return_when=asyncio.FIRST_COMPLETED
        )
        async with asyncio.timeout(DEADLINE_S), AsyncExitStack() as trouble:
            if step % 8:
                await trouble.enter_async_context(nodes.frozen(*zone))
            else:
                await nodes.kill(*zone)
            assert await publishing == image.name
        images.append(image)
        if not step % 8:
            await nodes.start(*zone, format_disk=False)
    monkeypatch.undo()
    await converged(nodes, *images)


class Countdown:
    """Sends messages as Conversation does, and notes when so many were sent."""

    def __init__(self, count: int) -> None:
        self._left = count
        self._send = SEND
        self.reached = asyncio.Event()

    @property
    def send(self) -> Callable[[Conversation, Message], Awaitable[None]]:
        async def send(conversation: Conversation, message: Message) -> None:
            self._left -= 1
            if self._left < 0:
                self.reached.set()
            await self._send(conversation, message)

        return send


async def test_an_image_whose_base_is_gone_or_outdated_is_given_up(
    nodes: StorageNodes, client: ImageClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its maker has to learn that no waiting helps. A node that is silent may hold what the others lack."""
    monkeypatch.setattr(publication, "STUCK_S", 1.0)
    lost, old, new = (fake_image(tmp_path, 1000, redo=n * SEGMENT) for n in (1, 1, 2))
    image = fake_image(tmp_path, 1000, base=lost.blobs)
    async with nodes.frozen(5):
        publishing = asyncio.create_task(client.publish(image.manifest, image.fresh))
        await asyncio.wait({publishing}, timeout=5)
        assert not publishing.done()
    async with asyncio.timeout(DEADLINE_S):
        with pytest.raises(ImageVoid, match="no storage node has blob"):
            await publishing
    async with WriterDriver(nodes) as driver:
        await driver.wait_elected()
        await client.publish(new.manifest, new.fresh)
        driver.retain(Retention(revision=1, images=(new.name,)))
        await nodes.shows(0, lambda status: [each.name for each in status.images] == [new.name])
        with pytest.raises(ImageVoid, match="older than those"):
            await client.publish(old.manifest, old.fresh)
