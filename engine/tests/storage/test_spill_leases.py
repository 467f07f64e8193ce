"""One storage node's private blobs: when leases expire, which blobs yield their space first, and bad requests."""

import asyncio
import hashlib
import secrets
from contextlib import aclosing
from dataclasses import replace

import pytest
from borealis_engine.contract.names import ROLE_INSTANCE, ROLE_STORAGE
from borealis_engine.storage.disk.disk import RealDisk
from borealis_engine.storage.disk.errors import DiskFull
from borealis_engine.storage.disk.inspection import inspect_disk
from borealis_engine.storage.disk.spill import FOLDER, PrivateBlob, PrivateBlobs
from borealis_engine.storage.disk.testing import FakeDisk
from borealis_engine.storage.server import node as storage_node
from borealis_engine.storage.server.space import LOG_STAYS_OFF, PAGES_STAY_OFF
from borealis_engine.storage.server.spill import keeper
from borealis_engine.storage.server.spill.log_rate import LogRate
from borealis_engine.testing import make_certificates
from borealis_engine.testing.in_process import CLUSTER, InProcessNode
from borealis_engine.testing.spill import cut_piece, find_private_files
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.connections import Connections
from borealis_engine.volume.client.errors import BlobAbsent
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.client.spill import SpillClient
from borealis_engine.volume.client.spilling import renewal
from borealis_engine.volume.client.spilling.requests import (
    converse_about_spill,
    get_spill,
    list_spill,
    put_spill,
    renew_spill,
)
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.space_limit import choose_reserve
from borealis_engine.volume.core.spill import ABANDONED_S, LEASE_S, choose_refusal_mark, choose_yield_mark
from borealis_engine.volume.transport.errors import RequestRefused

KIB = 1 << 10
MIB = 1 << 20


@pytest.fixture
async def site(tmp_path):
    site = InProcessNode(make_certificates(tmp_path, cluster_uid=CLUSTER), FakeDisk())
    async with site.serving():
        yield site


@pytest.fixture
def members(site):
    return Members(tls=site.tls(ROLE_INSTANCE), identity="instance", config=site.config)


@pytest.fixture
async def peer(site, members):
    connections = Connections(members)
    async with converse_about_spill(connections, site.member) as conversation:
        yield conversation
    connections.close()


async def put(peer, lease, size=100 * KIB, *, spare=False, for_replay=False):
    data = secrets.token_bytes(size)
    name = hashlib.sha256(data).hexdigest()
    await put_spill(peer, m.BeginSpill(lease=lease, blob=name, size=size, spare=spare, for_replay=for_replay), data)
    return name


def count_blobs(site):
    blobs = site.shell.store.spill
    return {lease: len(blobs.list_blobs(lease)) for lease in blobs.list_leases()}


def let_pass(site, seconds):
    last, base, most = site.clock.read
    site.clock.read = (last, base + seconds, most)


def leave_free(site, choose_mark, more):
    """Make the node's claim so large that `more` bytes are free above a mark."""
    site.shell.space.claim = site.shell.store.bytes_used + choose_mark(0, 0) + more


async def test_a_lease_outlasts_minutes_of_silence_and_then_expires(site, peer):
    for lease in ("silent", "renewed"):
        await put(peer, lease)
    let_pass(site, LEASE_S - 60)
    site.shell.spill.beat()
    before = await renew_spill(peer, m.RenewSpill(lease="renewed"))
    assert count_blobs(site) == {"silent": 1, "renewed": 1}
    let_pass(site, 61)
    await eventually(lambda: site.shell.spill.stamp != before)
    assert (count_blobs(site), len(site.disk.list(FOLDER))) == ({"renewed": 1}, 1)


async def test_a_client_is_idle_until_it_spills_then_renews_and_notices_a_loss(site, members, monkeypatch):
    monkeypatch.setattr(renewal, "RENEW_S", 0.01)
    tasks = asyncio.all_tasks()
    blob = secrets.token_bytes(100 * KIB)
    await SpillClient(members, zone="a").aclose()
    async with aclosing(SpillClient(members, zone="a")) as client:
        assert asyncio.all_tasks() == tasks
        members.configure(replace(site.config, revision=2, spill_limit=7))
        assert client.limit == 7
        name = await client.put(blob)
        for _ in range(3):
            let_pass(site, LEASE_S * 0.6)
            await eventually(lambda: not site.shell.spill._list_silent(60))
        assert await client.read(cut_piece(blob)) == blob[:8192]
        leave_free(site, choose_yield_mark, -1)
        await eventually(lambda: client.dump().count(name) == 1)  # no copy is listed any more
        with pytest.raises(BlobAbsent, match="no storage node has a copy"):
            await client.read(cut_piece(blob))


async def test_abandoned_leases_yield_first_then_spare_copies_and_then_the_largest_lease(site, peer):
    await put(peer, "abandoned")
    let_pass(site, ABANDONED_S + 1)
    for lease, spare in [("large", False)] * 3 + [("small", False), ("small", True)]:
        await put(peer, lease, spare=spare)
    for left in ({"large": 3, "small": 2}, {"large": 3, "small": 1}, {"small": 1}, {}):
        leave_free(site, choose_yield_mark, -1)
        await asyncio.to_thread(site.shell.spill.yield_space, 0)
        await eventually(lambda left=left: count_blobs(site) == left, lambda: count_blobs(site))
    assert site.shell.store.spill.bytes_used == 0


async def test_replay_spills_on_a_full_node_and_yields_only_beyond_its_allowance(site, peer, monkeypatch):
    await put(peer, "promoted", for_replay=True)
    await put(peer, "promoted")
    leave_free(site, choose_yield_mark, -MIB)
    for lease in ("large", "large", "small"):
        await put(peer, lease, for_replay=True)
    with pytest.raises(RequestRefused, match="full"):
        await put(peer, "small")
    await asyncio.to_thread(site.shell.spill.yield_space, 0)
    assert count_blobs(site) == {"large": 2, "small": 1}
    monkeypatch.setattr(keeper, "choose_replay_allowance", lambda size: 250 * KIB)
    await asyncio.to_thread(site.shell.spill.yield_space, 0)
    assert count_blobs(site) == {"small": 1}
    leave_free(site, lambda *_: int(LOG_STAYS_OFF * choose_reserve(0)), 0)  # the rest is for images and elections
    with pytest.raises(RequestRefused, match="full"):
        await put(peer, "small", for_replay=True)


async def test_a_copy_whose_twin_is_lost_is_no_longer_displaced(site, peer):
    name = await put(peer, "a", spare=True)
    await renew_spill(peer, m.RenewSpill(lease="a", needed=(name,)))
    leave_free(site, choose_refusal_mark, 0)
    with pytest.raises(RequestRefused, match="full"):
        await put(peer, "b")
    assert site.shell.spill.headroom == choose_refusal_mark(0, 0)
    await renew_spill(peer, m.RenewSpill(lease="a", spare=(name,)))
    with pytest.raises(RequestRefused, match="full"):
        await put(peer, "b", spare=True)
    await put(peer, "b")
    assert count_blobs(site) == {"b": 1}


@pytest.mark.parametrize("size", [256 * MIB, 1 << 30, 16 << 30, 100 << 30, 64 << 40])
def test_private_blobs_are_gone_before_an_image_is_refused_or_the_volume_is_read_only(size):
    assert (
        choose_refusal_mark(size, 0)
        > choose_yield_mark(size, 0)
        > max(PAGES_STAY_OFF * choose_reserve(size), size / 20)
    )
    # See `agent.writer.free_space`
    assert choose_yield_mark(size, 100e6) - choose_yield_mark(size, 0) > 1.5 * 1.5 * 100e6


def test_the_rate_of_the_log_is_the_fastest_recent_one_and_not_that_of_catching_up():
    rate = LogRate()
    for now, flush, is_current in [(0, 0, False), (1, 10**12, True), (2, 10**12 + 500, True), (3, 10**12 + 600, True)]:
        rate.observe(now, flush, is_current=is_current)
    assert rate.fastest == 500
    rate.observe(32.5, 10**12 + 600, is_current=True)
    assert rate.fastest == 100


async def test_a_long_list_comes_in_parts(site, peer, monkeypatch):
    monkeypatch.setattr(m, "MAX_SPILL_NAMES", 2)
    names = {await put(peer, "a", 10) for _ in range(5)}
    await put(peer, "b", 10)
    assert await list_spill(peer, "a") == names


async def test_bad_requests_are_refused_and_an_unfinished_upload_leaves_nothing(site, peer):
    name = await put(peer, "a")
    blobs = site.shell.store.spill
    with pytest.raises(RequestRefused, match="not the name of a private blob"):
        await put(peer, "no lease")
    for lease, ranges in [("b", ((0, 1),)), ("a", ((100 * KIB, 1),)), ("a", ((0, 100 * KIB),) * 11)]:
        with pytest.raises(RequestRefused, match="unknown"):
            await get_spill(peer, m.GetSpill(lease=lease, blob=name, ranges=ranges))
    await peer.send(m.BeginSpill(lease="a", blob="0" * 64, size=MIB, spare=False))
    await peer.receive()
    await peer.send(m.PutSpill(data=b"the beginning"))
    assert blobs.bytes_used == 100 * KIB + MIB
    peer.close()
    await eventually(lambda: blobs.bytes_used == 100 * KIB and len(site.disk.list(FOLDER)) == 1)
    assert not site.node.unfit


async def test_images_know_nothing_of_private_blobs_and_an_inspection_calls_a_torn_one_no_damage(site, peer):
    for lease in "aab":
        await put(peer, lease)
    assert site.shell.store.blobs.names() == set()
    site.disk.open(f"{FOLDER}/{site.disk.list(FOLDER)[0]}").truncate(5)
    report = inspect_disk(site.disk, digests=True)
    assert (report.spill.leases, report.spill.blobs, report.spill.size, report.pages.blobs) == (2, 3, 300 * KIB, 0)
    assert [finding.damage for finding in report.findings if finding.file.startswith(FOLDER)] == [False]
    site.disk.create(f"{FOLDER}/a.unfinished.new").close()
    assert (PrivateBlobs(site.disk).bytes_used, len(site.disk.list(FOLDER))) == (300 * KIB, 3)


async def test_a_disk_that_is_too_full_to_be_opened_gives_up_its_private_blobs(site, tmp_path, monkeypatch):
    def fail(*_, **__):
        raise DiskFull("the journal: no space")

    data = tmp_path / "data"
    PrivateBlobs(RealDisk(data)).begin(PrivateBlob(lease="a", name="0" * 64, size=1)).add(b"x")
    assert find_private_files(data)
    monkeypatch.setattr(storage_node, "open_store", fail)
    settings = storage_node.StorageSettings(
        name="node", member=site.member.id, config=site.config, data=data, allow_format=False, lease_s=1.0, host=""
    )
    assert not storage_node.StorageNode(settings, site.tls(ROLE_STORAGE)).fit
    assert not find_private_files(data)
