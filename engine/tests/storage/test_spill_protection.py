"""A storage node keeps a writer's spilled pages and page image, whatever else needs the space."""

import asyncio
import secrets
from contextlib import aclosing

import pytest
from borealis_engine.storage.disk.protections import PROTECTIONS, read_protections
from borealis_engine.storage.disk.spill import list_private_blobs, remove_private_blobs
from borealis_engine.storage.server.spill import keeper
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.spill import SpillClient
from borealis_engine.volume.client.spilling.requests import protect_spill, renew_spill
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.spill import LEASE_S, ORPHANED_S, choose_yield_mark
from borealis_engine.volume.transport.errors import RequestRefused

from .test_spill_leases import KIB, MIB, count_blobs, leave_free, let_pass, members, peer, put, site

__all__ = ["members", "peer", "site"]
WRITER = m.ProtectSpill(lease="writer", epoch=3, image="ff")


@pytest.fixture
async def spilled(site, peer):
    assert await protect_spill(peer, WRITER)
    for lease in ("writer", "writer", "reader"):
        await put(peer, lease)
    return site.shell.spill


async def run_short(site, spill):
    leave_free(site, choose_yield_mark, -MIB)
    await asyncio.to_thread(spill.yield_space, 0)


async def test_neither_a_lack_of_space_nor_silence_takes_them_before_a_later_epoch_has_log(site, peer, spilled):
    let_pass(site, LEASE_S + 1)
    spilled.note_logged(3)
    await run_short(site, spilled)
    assert (count_blobs(site), spilled.protected_bytes) == ({"writer": 2}, 200 * KIB)
    spilled.note_logged(4)
    await protect_spill(peer, WRITER)  # a late message
    await eventually(lambda: not count_blobs(site))
    assert not site.shell.pages.inventory.pinned


@pytest.mark.parametrize(("is_damaged", "kept"), [(False, {"writer"}), (True, {"writer", "reader"})])
async def test_the_protection_outlasts_a_restart_and_a_disk_that_is_too_full_to_open(site, spilled, is_damaged, kept):
    if is_damaged:
        site.disk.open(PROTECTIONS).truncate(5)
    assert keeper.SpillKeeper(site.shell, site.shell.store).leases.protections.keys() == kept
    remove_private_blobs(site.disk, protected={each.lease for each in read_protections(site.disk)})
    assert {blob.lease for blob in list_private_blobs(site.disk)} == kept


async def test_the_operator_frees_only_the_pages_of_a_silent_writer(site, peer, spilled):
    spilled.release_orphans()
    let_pass(site, ORPHANED_S + 1)
    assert spilled.orphaned_bytes == 200 * KIB
    spilled.release_orphans()
    assert count_blobs(site) == {"reader": 1}


async def test_the_writer_itself_ends_the_protection(site, peer, spilled):
    assert site.shell.pages.inventory.pinned == {"ff"}
    await renew_spill(peer, m.EndSpill(lease="writer"))
    assert (count_blobs(site), site.shell.pages.inventory.pinned) == ({"reader": 1}, set())


async def test_replay_keeps_its_allowance_beside_them_and_is_refused_beyond_it(site, peer, spilled, monkeypatch):
    monkeypatch.setattr(keeper, "choose_replay_allowance", lambda size: 150 * KIB)
    await run_short(site, spilled)
    await put(peer, "replay", for_replay=True)
    with pytest.raises(RequestRefused, match="full"):
        await put(peer, "replay", for_replay=True)
    await run_short(site, spilled)
    assert count_blobs(site) == {"writer": 2, "replay": 1}


@pytest.mark.parametrize("is_late", [False, True])
async def test_a_promotion_protects_what_a_reader_has_spilled_or_finds_it_gone(site, members, is_late):
    async with aclosing(SpillClient(members, zone="a")) as client:
        await client.put(secrets.token_bytes(KIB))
        if is_late:
            await run_short(site, site.shell.spill)
        await client.protect(3)
        assert client.is_whole != is_late
        await run_short(site, site.shell.spill)
        assert bool(count_blobs(site)) != is_late
