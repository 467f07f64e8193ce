"""Two volumes of real storage nodes with a gateway each: what a secondary gets, and what it never gets."""

import asyncio
import errno
import os
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from borealis_engine.contract.names import ROLE_INSTANCE
from borealis_engine.contract.regions import GatewayStatus, Mandate, PeerStatus, RelayState, Tip
from borealis_engine.instance.agent.writer import recovery_point
from borealis_engine.instance.agent.writer.recovery_point import RecoveryPoint
from borealis_engine.instance.directory.comparison import compare
from borealis_engine.instance.images.blob_writer import BlobWriter
from borealis_engine.instance.images.image_choice import newest_usable
from borealis_engine.instance.images.testing import TOY
from borealis_engine.offsite.regions import log_stream, received_image, relay
from borealis_engine.offsite.regions.errors import LinkBroken
from borealis_engine.offsite.regions.received_image import ReceivedImage
from borealis_engine.offsite.regions.relay_leader import RelayLeader
from borealis_engine.service.host.disk_space import DiskSpace
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client import publication
from borealis_engine.volume.client.log import leadership
from borealis_engine.volume.core.lineage import find_tip
from borealis_engine.volume.proto.manifest import Manifest, parse_manifest
from borealis_engine.volume.proto.pages import EXTENT, PAGE
from borealis_engine.volume.transport.control_server import Surface, serve_control
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

from .doubles import DEADLINE_S, LOG, QUORUM, START, Link, Region, join

pytestmark = pytest.mark.slow  # four to eight storage nodes for each test


@pytest.fixture(autouse=True)
def short_patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """One zone is not started, and each publication of an image would wait for it."""
    monkeypatch.setattr(publication, "PATIENCE_S", 0.5)


@pytest.fixture
async def eu(tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[Region]:
    """The parameter says whether it is encrypted."""
    region = Region(tmp_path, "eu", encrypted=getattr(request, "param", False))
    async with region.storing():
        yield region


@pytest.fixture
async def us(tmp_path: Path, eu: Region) -> AsyncIterator[Region]:
    region = Region(tmp_path, "us", encrypted=True)
    async with region.storing():
        await join(eu, region)
        yield region


async def read_newest(region: Region) -> Manifest:
    own = region.gateway.own
    held = newest_usable((await own.images.list_images()).values(), own.history)
    assert held is not None
    return parse_manifest(await own.images.read_blob(held.manifest))


async def find_differences(region: Region, data: Path) -> tuple[str, ...]:
    images = region.gateway.own.images
    return await compare(await read_newest(region), data, TOY, images.read, keys=images.keys)


@pytest.mark.parametrize("eu", [True], ids=["encrypted"], indirect=True)
async def test_the_log_is_the_same_over_new_writers_and_new_gateways(eu: Region, us: Region) -> None:
    async with eu.running():
        async with eu.writing() as writer, us.running():
            status = await us.follows(await writer.commit())
            assert status.seeded
            await us.follows(await writer.commit(6 << 20))  # longer than a frame, and than what a cutter holds
            whole = writer.end
            await writer.commit(5000, unsent=1000)  # the next election cuts it off
        async with us.running():
            await us.shows(lambda seen: seen.tip.end == whole)
            for _ in range(2):
                async with eu.writing() as writer:
                    status = await us.follows(await writer.commit(3000))
                    # While the writer leads: a member without readers hears of the last D only by a heartbeat
                    assert await us.read_log(START, writer.end) == await eu.read_log(START, writer.end)
    history = writer.leadership.elected.result().history
    assert status.tip == find_tip(history, writer.end)
    relayed = us.gateway.own.history
    for entry in history:
        first = next(each for each in relayed if each.timeline == entry.timeline)
        assert (first.start, first.salt) == (entry.start, entry.salt)
        assert first.key_id not in ("", entry.key_id)


@pytest.mark.parametrize("eu", [True], ids=["encrypted"], indirect=True)
@pytest.mark.long
async def test_the_copy_of_an_image_goes_on_after_a_break_and_a_full_disk(
    eu: Region, us: Region, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = {"empty": b"", "odd": os.urandom(PAGE + 5), "tables/a": os.urandom(EXTENT + 3 * PAGE)}
    files |= {"tables/b": os.urandom(2 << 20), "tables/deep/zeros": bytes(4 * PAGE)}
    link = Link(eu, break_after=EXTENT + (1 << 20))
    written = list[Any]()
    add_extent = ReceivedImage.add_extent
    full = True

    def add_unless_full(image: ReceivedImage, content: bytes) -> None:
        place = image.next_place
        with monkeypatch.context() as patched:
            if full and place.path.endswith("zeros"):
                patched.setattr(received_image, "LEAST_FREE", 1 << 62)
            add_extent(image, content)
        written.append(place)

    monkeypatch.setattr(ReceivedImage, "add_extent", add_unless_full)
    monkeypatch.setattr(relay, "LATER_S", 0.2)
    await us.change(peers=(link.peer,))
    async with link.open(), eu.running(), eu.writing() as writer:
        redo = await writer.commit(LOG.alignment + 5000)  # so the image's log begins inside a record
        await writer.commit()
        data = await writer.publish(files, redo=redo)
        async with us.running():
            await us.shows(lambda seen: "enlarge spec.instance.scratch" in seen.message)
            full = False
            assert (await us.follows(await writer.commit())).seeded
            assert link.broken
            assert len(written) == len(set(written)) == 5
            assert await find_differences(us, data) == ()
            ours = await read_newest(us)
            theirs = await read_newest(eu)
            assert ours.encryption is not None
            assert not ours.blobs.keys() & theirs.blobs.keys()
            await eventually(lambda: not list(us.scratch.iterdir()))
            first = theirs.point.log_start
            assert us.gateway.own.history[0].start == first > START
            assert await us.read_log(first, writer.end) == await eu.read_log(first, writer.end)


@pytest.mark.parametrize("fails", [False, True], ids=["at once", "after a failed write"])
@pytest.mark.long
async def test_a_secondary_is_seeded_through_a_disk_that_is_smaller_than_the_database(
    eu: Region, us: Region, monkeypatch: pytest.MonkeyPatch, fails: bool
) -> None:
    files = {f"tables/{number}": os.urandom(3 << 20) for number in range(16)} | {"tables/long": os.urandom(3 * EXTENT)}
    size = 40 << 20
    used = list[int]()
    measure = DiskSpace.of
    write = BlobWriter.write

    def measure_small(folder: Path) -> DiskSpace:
        if not folder.is_relative_to(us.scratch):
            return measure(folder)
        used.append(sum(path.stat().st_size for path in us.scratch.rglob("*") if path.is_file()))
        return DiskSpace(size=size, free=size - used[-1])

    def fail_once(blobs: BlobWriter, data: bytes) -> Any:
        if len(used) < 20:
            return write(blobs, data)
        monkeypatch.setattr(BlobWriter, "write", write)
        blobs._file.write(data[:100])
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(DiskSpace, "of", measure_small)
    monkeypatch.setattr(relay, "LATER_S", 0.2)
    async with eu.running(), eu.writing() as writer:
        data = await writer.publish(files, redo=await writer.commit())
        if fails:
            monkeypatch.setattr(BlobWriter, "write", fail_once)
        async with us.running():
            assert (await us.follows(writer.end)).seeded
            assert BlobWriter.write is write
            assert await find_differences(us, data) == ()
            assert 0 < max(used) <= size // 4 + EXTENT


async def test_an_image_of_a_lost_primary_is_not_published_with_the_log_of_another(
    eu: Region, us: Region, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask = type(us.gateway.links).ask_for_image
    offers = list[Any]()

    async def ask_for_image(links: Any, peer: Any) -> Any:
        """Return an image of another history first."""
        offers.append(offer := await ask(links, peer))
        return replace(offer, tip=replace(offer.tip, salt="ab" * 16)) if len(offers) == 1 else offer

    monkeypatch.setattr(type(us.gateway.links), "ask_for_image", ask_for_image)
    async with eu.running(), eu.writing() as writer:
        data = await writer.publish({"tables/a": os.urandom(PAGE)}, redo=await writer.commit())
        async with us.running():
            await us.follows(writer.end)
            assert len(offers) == 2
            assert await us.read_log(START, writer.end) == await eu.read_log(START, writer.end)
            assert await find_differences(us, data) == ()


@pytest.mark.parametrize("eu", [True], ids=["encrypted"], indirect=True)
async def test_a_log_that_is_no_prefix_gets_no_byte(eu: Region, us: Region) -> None:
    taken = Mandate(failovers=1, term=2, primary="us")
    async with eu.running(), eu.writing() as writer:
        async with us.running():
            await us.follows(await writer.commit())
        lonely = await writer.commit(500)
    await us.change(mandate=taken, seeded=True)
    await eu.change(mandate=taken)
    async with us.running(), us.writing() as writer, eu.running():
        await writer.commit(5000)
        status = await eu.shows(lambda seen: seen.state is RelayState.DIVERGED)
        seen = await us.shows(lambda seen: seen.peers[0].report and seen.peers[0].report.state is RelayState.DIVERGED)
        assert us.gateway.own.find_reached(status.tip) == seen.peers[0].reached == 0
        assert max([(await eu.nodes.status(number)).flush_lsn for number in QUORUM]) == lonely


async def test_commits_wait_for_a_secondary_and_pass_again_within_a_record(
    eu: Region, us: Region, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A hold that begins within a record must end although no secondary can get that record's beginning."""
    monkeypatch.setattr(recovery_point, "IDLE_S", 0.05)
    async with eu.running() as gateway, eu.writing() as writer:
        members = gateway.own.members
        surface = Surface(
            status=lambda: gateway.status, configure=gateway.configure, configuration=lambda: members.config,
            ready=lambda: True,
        )  # fmt: skip
        await writer.commit()
        await writer.commit(5000, unsent=1000)
        bound = RecoveryPoint(writer.leadership, members, lambda: None)
        keeping = start_task(bound.run(), "the bound")
        async with serve_control(surface, eu.changes, eu.nodes.tls(ROLE_INSTANCE), host=eu.host):
            await eu.change(max_rpo=0.3, gateway=eu.host)
            await eventually(lambda: "spec.global.maxRpo" in bound.held)
            assert writer.leadership.capacity == 0
            report = replace(gateway._report(), state=RelayState.FOLLOWING)
            ahead = PeerStatus(name="us", report=report, reached=2 * writer.end)
            bound._record_positions(GatewayStatus(tip=Tip(timeline=1, end=ahead.reached), peers=(ahead,)))
            assert not bound._reached, "the election has cut off what that gateway knows"
            async with us.running():
                await eventually(lambda: not bound.held, lambda: gateway.gateway_status)
                await us.shows(lambda seen: (seen.lag_s, seen.lag_bytes) == (0, 0))
                await us.follows(await writer.commit())
            await writer.commit()
            await eventually(lambda: bound.held)
            await eu.change(max_rpo=0.0)
            await eventually(lambda: not bound.held)
            await writer.commit()
        await stop_tasks(keeping)


async def test_log_is_served_beside_a_zone_that_hangs_and_not_without_any_node(
    eu: Region, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await eu.nodes.start(1, 4)
    await join(eu, us := Region(tmp_path, "us"))
    async with eu.running() as gateway, eu.writing() as writer, asyncio.timeout(DEADLINE_S):
        await writer.commit()
        await eventually(lambda: gateway.ready)
        async with eu.nodes.frozen(1, 4):
            while True:  # a busy machine may miss the gateway's time limit
                pieces = us.gateway.links.follow_log(eu.peer, START)
                with suppress(LinkBroken):
                    await anext(pieces)
                    break
            await eu.nodes.kill(*QUORUM)
            monkeypatch.setattr(log_stream, "DEAF_S", 0.1)
            with pytest.raises(LinkBroken, match="has ended the connection"):
                async for _ in pieces:
                    pass


async def test_a_relay_leads_again_after_one_that_has_announced_no_durable_log(
    eu: Region, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with eu.writing() as writer:
        end = await writer.commit()
    send = leadership.Members.send

    def begin_only(members: Any, member: Any, message: Any) -> bool:
        return type(message).__name__ == "Append" or send(members, member, message)

    with monkeypatch.context() as patch:
        patch.setattr(leadership.Members, "send", begin_only)
        patch.setattr(leadership.Members, "send_appends", lambda *_: None)
        await eu.change(mandate=Mandate(term=2, primary="us"))
        async with eu.running():
            for number in QUORUM:
                await eu.nodes.shows(number, lambda status: status.epoch > writer.leadership.epoch)
    async with eu.running():
        assert (await eu.shows(lambda seen: seen.elected_under)).tip.end == end


async def test_a_resignation_that_is_cancelled_leaves_no_connection(eu: Region) -> None:
    async with eu.writing() as writer:
        await writer.commit()
    await eu.change(mandate=Mandate(term=2, primary="us"))
    async with aclosing(eu.gateway.own.images):
        leader: RelayLeader = eu.gateway._relay.leader
        assert await leader.elect()
        last = leader.leadership
        assert last is not None
        resigning = asyncio.create_task(leader.resign())
        await eventually(last.ended.done)
        await stop_tasks(resigning)
        await leader.resign()
    assert not last.members.connected
