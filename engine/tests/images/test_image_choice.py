"""From which image an instance attaches, how it is protected meanwhile, and what the status says of it."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

import pytest
from borealis_engine.contract.progress import ProgressText
from borealis_engine.contract.volume import Epoch, Lsn, MemberId
from borealis_engine.instance.images.image_choice import ImageChoice, newest_usable
from borealis_engine.instance.images.starting_image import InitialImage, LaterImage
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client import images as module
from borealis_engine.volume.client.errors import BlobUnavailable
from borealis_engine.volume.core.messages import EpochStart, HeldImage, History, ImageList
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.image import Image, ImageDescription, parse_head, render_head
from borealis_engine.volume.proto.manifest import ImagePoint, Manifest, Piece, render_manifest

HISTORY: History = (
    EpochStart(epoch=Epoch(1), start=Lsn(100), image="zero"),
    EpochStart(epoch=Epoch(2), start=Lsn(200)),
    EpochStart(epoch=Epoch(5), start=Lsn(900)),
)
POINT = ImagePoint(
    system_identifier=7, major="15", alignment=100, epoch=Epoch(2), redo=Lsn(250), end=Lsn(300), size=0, made_at=0.0,
    replay_rate=1.0,
)  # fmt: skip


def image(name: str, end: int, *, epoch: int = 2, complete: bool = True) -> HeldImage:
    return HeldImage(
        manifest=name, epoch=Epoch(epoch), redo=Lsn(end - 10), end=Lsn(end), made_at=0.0, replay_rate=1.0,
        complete=complete, unused=99.0,
    )  # fmt: skip


def listed(*images: HeldImage) -> ImageList:
    return ImageList(images=images, epoch=Epoch(5), floor=Lsn(0), retained=(), revision=1)


@pytest.mark.parametrize(
    ("images", "chosen"),
    [
        ([], None),
        ([image("old", 300), image("new", 400)], "new"),
        ([image("old", 300), image("new", 400, complete=False)], "old"),
        ([image("old", 300), image("cut off", 901)], "old"),
        ([image("old", 300), image("burnt", 950, epoch=4)], "old"),
        ([image("old", 300), image("of the last epoch", 901, epoch=5)], "of the last epoch"),
    ],
    ids=["none", "newest", "incomplete", "beyond its epoch's end", "of an epoch that wrote nothing", "last epoch"],
)
def test_the_newest_complete_image_of_this_history_is_chosen(images: list[HeldImage], chosen: str | None) -> None:
    found = newest_usable([listed(), listed(*images)], HISTORY)
    assert (found and found.manifest) == chosen


def test_no_image_is_chosen_whose_log_was_dropped() -> None:
    """A slow maker may complete an image when the log that it needs is gone already."""
    late = replace(image("late", 400), redo=Lsn(210))
    other = image("other", 350)
    followed = replace(listed(), floor=Lsn(300))
    assert newest_usable([listed(late)], HISTORY) == late
    assert newest_usable([listed(late), followed], HISTORY) is None
    assert newest_usable([listed(late, other)], HISTORY) == other, "replay begins later"


class Images:
    """A volume with images. Its blobs are manifests."""

    keys = locate = None

    def __init__(self, *images: HeldImage) -> None:
        self.images = images
        self.used = list[str]()
        self.blobs = dict[str, bytes]()
        for each in images:
            manifest = Manifest(point=replace(POINT, end=each.end), tree=(), blobs={})
            self.blobs[each.manifest] = render_manifest(manifest)

    async def list_images(
        self, *, using: str = "", reading: str = "", enough: int = 1
    ) -> dict[MemberId, ImageList]:  # fmt: skip
        self.used.append(using or reading)
        return {MemberId("m"): listed(*self.images)}

    async def read(self, piece: Piece) -> bytes:
        raise BlobUnavailable(piece.blob)

    async def read_blob(self, name: str) -> bytes:
        if name not in self.blobs:
            raise BlobUnavailable(name)
        return self.blobs[name]


async def initial(digest: str) -> Image:
    raise LookupError(digest)


def zero(image: Image) -> Callable[[str], Awaitable[Image]]:
    async def fetch(digest: str) -> Image:
        assert digest == "zero"
        return image

    return fetch


async def test_the_chosen_image_is_in_use_until_the_instance_is_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "HOLD_S", 0.001)
    images = Images(image("old", 300), image("new", 400))
    choice = ImageChoice(images, initial, lazily=False)
    chosen = await choice.choose(HISTORY, set())
    assert isinstance(chosen, LaterImage)
    assert (chosen.name, chosen.log_start, chosen.manifest.point.end) == ("new", 200, 400)
    await eventually(lambda: images.used.count("new") >= 3, seconds=10, every=0.001)
    choice.release()
    await asyncio.sleep(0.01)
    before = len(images.used)
    await asyncio.sleep(0.02)
    assert len(images.used) == before


@pytest.mark.parametrize("pages_first", [True, False])
async def test_an_image_is_kept_until_its_pages_are_here_and_its_log_is_replayed(
    monkeypatch: pytest.MonkeyPatch, pages_first: bool
) -> None:
    monkeypatch.setattr(module, "HOLD_S", 0.001)
    images = Images(image("new", 400))
    choice = ImageChoice(images, initial, lazily=True)
    chosen = await choice.choose(HISTORY, set())
    assert isinstance(chosen, LaterImage)
    release_log = partial(choice.release_log, needs_pages=not pages_first)
    steps = (choice.release_pages, release_log) if pages_first else (release_log, choice.release_pages)
    for step in steps:
        images.used.clear()
        await eventually(lambda: images.used.count("new") >= 3, seconds=10, every=0.001)
        step()
    before = len(images.used)
    await asyncio.sleep(0.02)
    assert len(images.used) == before


async def test_an_image_that_cannot_be_read_makes_room_for_the_one_before_and_at_last_for_image_0(
    image0: Image,
) -> None:
    choice = ImageChoice(Images(image("old", 300), image("new", 400)), zero(image0), lazily=False)
    unreadable = set[str]()
    for name in ("new", "old"):
        chosen = await choice.choose(HISTORY, unreadable)
        assert chosen.name == name
        unreadable.add(name)
    assert isinstance(await choice.choose(HISTORY, unreadable), InitialImage)
    choice.release()


async def test_a_manifest_that_is_gone_or_of_an_unknown_format_makes_room_too(image0: Image) -> None:
    images = Images(image("old", 300), image("new", 400), image("newest", 500))
    images.blobs["new"] = b"something else"
    del images.blobs["newest"]
    choice = ImageChoice(images, zero(image0), lazily=False)
    unreadable = set[str]()
    assert (await choice.choose(HISTORY, unreadable)).name == "old"
    assert unreadable == {"new", "newest"}
    choice.release()


async def test_an_encrypted_volume_starts_from_no_plain_image(image0):
    images = Images(image("plain", 300))
    unreadable = set()
    images.keys = KeyRing.generate()
    with pytest.raises(AttachFailed, match="it is plain, and the volume is encrypted"):
        await ImageChoice(images, zero(image0), lazily=False).choose(HISTORY, unreadable)
    assert unreadable == {"plain"}


@pytest.fixture
def image0() -> Image:
    """Return an image 0 of which only the description is looked at."""
    description = ImageDescription(system_identifier=7, major="15", alignment=100, log_start=Lsn(100), log_end=Lsn(120))
    blob = render_head(description)
    return Image(digest="zero", blob=blob, head=parse_head(blob))


def test_the_status_says_how_far_an_attachment_is_and_how_long_it_takes() -> None:
    gib = 1 << 30
    text = ProgressText(now=10.0)
    assert text.describe(gib, 5 * gib, 10.5) == "1.0 of 5.0 GiB"
    assert text.describe(2 * gib, 5 * gib, 20.0) == "2.0 of 5.0 GiB, 30 s left"
    assert text.describe(5 * gib, 5 * gib, 50.0) == "5.0 of 5.0 GiB, 0 s left"
    assert ProgressText(now=0.0).describe(0, 0, 9.0) == "0.0 of 0.0 bytes"


async def test_releasing_the_log_again_does_not_restart_the_pin() -> None:
    """A server that admits no session yet has it released every 10 ms. Each restart abandons a request to each node."""
    images = Images(image("new", 400))
    choice = ImageChoice(images, initial, lazily=True)
    await choice.choose(HISTORY, set())
    await eventually(lambda: "new" in images.used)
    images.used.clear()
    for _ in range(20):
        choice.release_log(needs_pages=True)
        await asyncio.sleep(0)
    choice.release()
    assert images.used == ["new"]


async def list_pinned(images: Images) -> set[str]:
    images.used.clear()
    await eventually(lambda: len(images.used) >= 20, every=0.001)
    return set(images.used)


async def test_both_images_are_pinned_until_a_directory_is_based_on_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "HOLD_S", 0.001)
    images = Images(image("old", 300), image("new", 400))
    choice = ImageChoice(images, initial, lazily=True)
    await choice.choose(HISTORY, {"new"})
    choice.release_log(needs_pages=True)
    manifest = Manifest(point=POINT, tree=(), blobs={})
    with pytest.raises(BlobUnavailable, match="dropped"):
        await choice.moving_to(LaterImage("dropped", manifest, images.read)).__aenter__()
    with suppress(OSError):
        async with choice.moving_to(LaterImage("new", manifest, images.read)):
            raise OSError
    assert await list_pinned(images) == {"old"}
    async with choice.moving_to(LaterImage("new", manifest, images.read)):
        assert await list_pinned(images) == {"old", "new"}
    assert await list_pinned(images) == {"new"}
    choice.release()
