"""A search begins at a page image that the volume keeps, also while the members are removing older ones."""

from dataclasses import replace

import pytest
from borealis_engine.contract.volume import Epoch, Generation, Lsn, Member, MemberId, VolumeConfig
from borealis_engine.instance.agent.undo.search.pinning import pin_oldest
from borealis_engine.volume.core.messages import HeldImage, ImageList

IDS = tuple(MemberId(f"m{number}") for number in range(6))
CONFIG = VolumeConfig(
    cluster_uid="u",
    generation=Generation(1),
    revision=1,
    sealed=True,
    members=tuple(Member(id=each, name=each, zone="z", address="") for each in IDS),
)
OLD = HeldImage(
    manifest="old", epoch=Epoch(1), redo=Lsn(10), end=Lsn(20), made_at=0, replay_rate=1, complete=True, unused=0
)
NEW = replace(OLD, manifest="new", redo=Lsn(30), end=Lsn(40))
BOTH = ImageList(revision=1, images=(OLD, NEW), epoch=Epoch(1), floor=Lsn(0), retained=("new",))
REMOVED = replace(BOTH, images=(NEW,))
TRIMMED = replace(BOTH, floor=Lsn(30))
FETCHING = replace(BOTH, images=(), retained=("new", "old"))


@pytest.mark.parametrize(
    ("first", "later", "expected"),
    [
        pytest.param([BOTH] * 6, [BOTH] * 6, [OLD, NEW], id="kept"),
        pytest.param([BOTH] * 6, [REMOVED] * 6, [NEW], id="removed before the pin"),
        pytest.param([BOTH] * 6, [TRIMMED] * 6, [NEW], id="log trimmed before the pin"),
        pytest.param([BOTH] * 3 + [REMOVED] * 3, [BOTH] * 3 + [REMOVED] * 3, [NEW], id="removed by three"),
        pytest.param([BOTH] * 6, [BOTH] * 4 + [REMOVED] * 2, [OLD, NEW], id="removed by two"),
        pytest.param([BOTH] * 3, [BOTH] * 3, [OLD, NEW], id="three members are unreachable"),
        pytest.param([BOTH] * 6, [BOTH] * 3 + [FETCHING] * 3, [OLD, NEW], id="three members are new"),
    ],
)
async def test_the_oldest_image_is_pinned_and_still_kept(first, later, expected):
    pins = []

    async def list_images(using):
        pins.append(using)
        return dict(zip(IDS, later if using else first, strict=False))

    held, lists = await pin_oldest(list_images, CONFIG)
    assert held == expected
    assert pins[-1] == expected[0].manifest
    assert list(lists.values()) == later


async def test_a_volume_without_images_needs_no_pin():
    async def list_images(using):
        assert not using
        return dict.fromkeys(IDS, replace(BOTH, images=(), retained=()))

    held, _ = await pin_oldest(list_images, CONFIG)
    assert held == []
