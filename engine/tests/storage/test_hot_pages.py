"""The list of hot pages on a storage node, and how instances exchange it. Whatever happens to it harms nothing else."""

import base64
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract.names import ROLE_INSTANCE, ROLE_STORAGE
from borealis_engine.instance.cache.fetching.hot_pages import MOST_EXTENTS
from borealis_engine.storage.disk.member import HOT_PAGES, HOT_PAGES_LIMIT
from borealis_engine.storage.disk.testing import FakeDisk
from borealis_engine.testing import make_certificates
from borealis_engine.testing.in_process import CLUSTER, InProcessNode, prepare
from borealis_engine.volume.client.hot_pages import recall_hot_pages, remember_hot_pages
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.core.messages import HotPages, Message, Reason
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.transport.dial import Conversation, converse
from borealis_engine.volume.transport.errors import Disconnected, RequestRefused


@pytest.fixture
async def peer(site: InProcessNode) -> AsyncIterator[Conversation]:
    async with converse(site.endpoint(), site.member) as conversation:
        yield conversation


async def exchange(peer: Conversation, pages: str = "") -> Message:
    await peer.send(HotPages(pages=pages))
    return await peer.receive()


async def test_the_last_list_is_kept_also_over_a_restart(site: InProcessNode, peer: Conversation) -> None:
    assert await exchange(peer) == HotPages()
    for pages in ("old", "new" * (HOT_PAGES_LIMIT // 3)):
        assert await exchange(peer, pages) == await exchange(peer) == HotPages(pages=pages)
    again = InProcessNode(site.folders, site.disk)
    async with again.serving(), converse(again.endpoint(), again.member) as other:
        assert await exchange(other) == HotPages(pages=pages)


async def test_a_damaged_list_counts_as_none_and_the_next_one_replaces_it(
    site: InProcessNode, peer: Conversation
) -> None:
    await exchange(peer, "pages")
    site.disk.damage(HOT_PAGES, 2, 1)
    assert await exchange(peer) == HotPages()
    assert await exchange(peer, "others") == HotPages(pages="others")


async def test_a_list_that_is_too_long_or_has_no_room_is_refused_and_the_node_serves_on(tmp_path: Path) -> None:
    site = InProcessNode(make_certificates(tmp_path, cluster_uid=CLUSTER), FakeDisk(capacity=40 << 20))
    async with site.serving(), converse(site.endpoint(), site.member) as peer:
        for pages in ("x" * (HOT_PAGES_LIMIT + 1), "x"):
            with pytest.raises(RequestRefused) as refusal:
                await exchange(peer, pages)
            assert refusal.value.refused.reason is Reason.FULL
        assert await exchange(peer) == HotPages()
        assert (await prepare(peer, 7)).granted


async def test_a_storage_node_may_not_send_one(site: InProcessNode, peer: Conversation) -> None:
    async with converse(site.endpoint(ROLE_STORAGE), site.member) as other:
        with pytest.raises(Disconnected):
            await exchange(other, "pages")
    assert await exchange(peer) == HotPages()


async def test_an_instance_passes_over_nodes_that_do_not_answer(site: InProcessNode) -> None:
    """All members but the last one have no address, as if they were gone."""
    first, *others = site.config.members
    config = replace(site.config, members=(*others, first))
    volume = Members(tls=site.tls(ROLE_INSTANCE), identity="instance", config=config)
    assert await recall_hot_pages(volume) == ""
    await remember_hot_pages(volume, "pages")
    assert await recall_hot_pages(volume) == "pages"


async def test_the_list_of_an_encrypted_volume_needs_its_key(site, peer):
    own, other = (
        Members(tls=site.tls(ROLE_INSTANCE), identity="instance", config=site.config, keys=KeyRing.generate())
        for _ in range(2)
    )
    await exchange(peer, "a plain list")
    assert await recall_hot_pages(own) == ""
    longest = ";".join([f"base/4000000000/4000000000_fsm.127 127 {'1' * 128}"] * MOST_EXTENTS)
    await remember_hot_pages(own, longest)
    assert b"base/4" not in base64.b64decode((await exchange(peer)).pages, validate=True)
    assert await recall_hot_pages(own) == longest
    assert await recall_hot_pages(other) == ""
