"""Blobs and known images on a disk that tears, fills up and fails."""

import hashlib
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.storage.disk.blobs import STEP, Blobs, file_of
from borealis_engine.storage.disk.disk import RealDisk
from borealis_engine.storage.disk.errors import BlobUnknown, DiskCorrupt, DiskFailed, DiskFull, Exhausted
from borealis_engine.storage.disk.testing import FakeDisk, PowerCut
from borealis_engine.volume.proto.manifest import ImagePoint, Manifest, render_manifest
from hypothesis import given, settings
from hypothesis import strategies as st


def name_of(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def manifest_of(*blobs: bytes, number: int = 1) -> bytes:
    point = ImagePoint(
        system_identifier=1,
        major="17",
        alignment=1 << 24,
        epoch=Epoch(1),
        redo=Lsn(number << 24),
        end=Lsn((number << 24) + 100),
        size=sum(map(len, blobs)),
        made_at=1000.0 + number,
        replay_rate=1e8,
    )
    return render_manifest(Manifest(point=point, tree=(), blobs={name_of(data): len(data) for data in blobs}))


def store(blobs: Blobs, data: bytes, step: int = 1 << 20) -> str:
    """Upload a blob in pieces of `step` bytes and return its name."""
    upload = blobs.begin(name_of(data), len(data))
    try:
        for at in range(0, len(data), step):
            upload.add(at, data[at : at + step])
        upload.finish()
    finally:
        upload.abandon()
    return upload.blob


def test_a_blob_is_read_in_parts_and_verified_as_a_whole() -> None:
    disk = FakeDisk()
    data = random.Random(1).randbytes(3 * STEP + 77)
    disk.now = 500.0
    blob = store(Blobs(disk, clock=lambda: 500.0), data, 99_999)
    for blobs in (Blobs(disk), Blobs(disk.crash(random.Random(2)))):
        assert blobs.read(blob) == data
        assert blobs.read(blob, STEP - 5, 10) == data[STEP - 5 : STEP + 5]
        assert blobs.read(blob, len(data)) == b""
        assert (blobs.names(), blobs.size(blob), blobs.bytes_used) == ({blob}, len(data), len(data))
        assert (blobs.has(blob), blobs.stored_at(blob), sum(blobs.check(blob))) == (True, 500.0, len(data))
        for offset, size in ((-1, 3), (len(data), 1), (0, len(data) + 1)):
            with pytest.raises(BlobUnknown):
                blobs.read(blob, offset, size)


def test_wrong_uploads_of_blobs_leave_nothing() -> None:
    disk = FakeDisk()
    data = bytes(5000)
    blobs = Blobs(disk)
    for name in ("../identity.json", name_of(data).upper(), name_of(data)[:-1]):
        with pytest.raises(BlobUnknown, match="not the name"):
            blobs.begin(name, 10)
    upload = blobs.begin(name_of(data), len(data))
    upload.add(0, data[:1000])
    for offset, size in ((900, 10), (1001, 10), (1000, 4001)):
        with pytest.raises(BlobUnknown, match="where 1000 belongs"):
            upload.add(offset, bytes(size))
    with pytest.raises(BlobUnknown):
        upload.finish()
    upload.add(1000, b"x" * 4000)
    with pytest.raises(BlobUnknown):
        upload.finish()
    upload.abandon()
    upload.abandon()
    assert (blobs.names(), disk.used()) == (set(), 0)


def test_a_full_disk_or_a_failed_one_gives_no_blob_its_name() -> None:
    disk = FakeDisk()
    data = random.Random(1).randbytes(20_000)
    blobs = Blobs(disk)
    disk.capacity = 10_000
    with pytest.raises(DiskFull):
        store(blobs, data)
    assert disk.used() == 0
    disk.capacity = 1 << 30
    disk.exhausted = True
    with pytest.raises(Exhausted):
        store(blobs, data)
    disk.exhausted = False
    disk.fail_syncs = True
    with pytest.raises(DiskFailed):
        store(blobs, data)
    disk.fail_syncs = False
    assert (blobs.has(name_of(data)), disk.used()) == (False, 0)
    assert blobs.read(store(blobs, data)) == data


def test_a_damaged_blob_is_told_and_may_be_stored_again() -> None:
    disk = FakeDisk()
    data = bytes(9000)
    blobs = Blobs(disk)
    blob = store(blobs, data)
    disk.damage(file_of(blob, 9000), 700)
    with pytest.raises(DiskCorrupt, match="damaged"):
        list(blobs.check(blob))
    store(blobs, data)
    assert (sum(blobs.check(blob)), blobs.bytes_used) == (9000, 9000)
    disk.spoil(file_of(blob, 9000), 700)
    for read in (lambda: list(blobs.check(blob)), lambda: blobs.read(blob)):
        with pytest.raises(DiskCorrupt, match="cannot be read"):
            read()


def test_a_dropped_blob_is_unknown_and_a_lost_file_is_damage() -> None:
    disk = FakeDisk()
    blobs = Blobs(disk)
    dropped = store(blobs, b"a" * 100)
    lost = store(blobs, b"b" * 100)
    steps = blobs.check(dropped)
    blobs.drop(dropped)
    disk.remove(file_of(lost, 100))
    for read in (lambda: list(steps), lambda: blobs.read(dropped), lambda: blobs.size(dropped)):
        with pytest.raises(BlobUnknown):
            read()
    with pytest.raises(DiskCorrupt):
        blobs.read(lost)
    blobs.drop(lost)
    blobs.drop(lost)
    assert (blobs.names(), blobs.bytes_used) == (set(), 0)


def test_an_image_is_known_once_published_and_stays_complete() -> None:
    disk = FakeDisk()
    data = b"pages" * 99
    blobs = Blobs(disk, clock=lambda: 77.0)
    manifest = manifest_of(data)
    with pytest.raises(BlobUnknown, match="not here"):
        blobs.publish(name_of(manifest), complete=False)
    with pytest.raises(BlobUnknown, match="not a manifest"):
        blobs.publish(store(blobs, data), complete=True)
    image = store(blobs, manifest)
    assert not blobs.publish(image, complete=False).complete
    assert blobs.publish(image, complete=True).complete
    assert blobs.publish(image, complete=False).complete
    for known in (blobs, Blobs(disk.crash(random.Random(0)))):
        assert {name: (each.complete, each.stored_at) for name, each in known.images.items()} == {image: (True, 77.0)}
        assert (set(known.references.list_named()), known.images[image].size) == ({name_of(data)}, len(data))
    with pytest.raises(ValueError, match="still known"):
        blobs.drop(image)
    blobs.forget(image)
    blobs.forget(image)
    blobs.drop(image)
    assert Blobs(disk.crash(random.Random(0))).images == {}


@pytest.mark.parametrize("harm", ["damaged", "lost"])
def test_an_image_whose_manifest_cannot_be_read_is_remembered_until_it_is_stored_again(harm: str) -> None:
    """Otherwise the blobs that it needs would look like garbage."""
    disk = FakeDisk()
    manifest = manifest_of(b"x")
    blobs = Blobs(disk)
    image = store(blobs, manifest)
    blobs.publish(image, complete=True)
    if harm == "damaged":
        disk.damage(file_of(image, len(manifest)), 40)
    else:
        disk.remove(file_of(image, len(manifest)))
    blobs = Blobs(disk)
    assert (blobs.images, list(blobs.unreadable)) == ({}, [image])
    store(blobs, manifest)
    assert (blobs.images[image].complete, blobs.unreadable) == (True, {})


def test_a_damaged_note_leaves_the_image_known_and_not_complete() -> None:
    disk = FakeDisk()
    blobs = Blobs(disk)
    image = store(blobs, manifest_of(b"x"))
    blobs.publish(image, complete=True)
    disk.damage(f"published/{image}", 3)
    blobs = Blobs(disk)
    assert not blobs.images[image].complete
    blobs.publish(image, complete=True)
    assert Blobs(disk).images[image].complete


POOL = [random.Random(seed).randbytes(900 * seed + 1) for seed in range(5)]
MANIFESTS = [manifest_of(*POOL[:number], number=number) for number in range(1, 4)]


@dataclass(slots=True)
class Model:
    """The blobs that are surely here, those that may have come back, and the images with whether each is complete."""

    blobs: set[str] = field(default_factory=set)
    dropped: set[str] = field(default_factory=set)
    images: dict[str, bool] = field(default_factory=dict)

    def copy(self) -> Model:
        return Model(set(self.blobs), set(self.dropped), dict(self.images))


def change(blobs: Blobs, model: Model, chance: random.Random) -> Callable[[], object]:
    """Apply one random change to the model and return the same change of the disk."""
    data = chance.choice(POOL + MANIFESTS)
    name = name_of(data)
    kind = chance.choice(["store", "store", "drop", "publish", "publish", "forget"])
    if kind == "store":
        model.blobs.add(name)
        return lambda: store(blobs, data, chance.choice([100, 5000]))
    if kind == "drop" and name not in model.images:
        model.blobs.discard(name)
        model.dropped.add(name)
        return lambda: blobs.drop(name)
    if kind == "publish" and data in MANIFESTS and name in model.blobs:
        complete = chance.random() < 0.5
        model.images[name] = model.images.get(name, False) or complete
        return lambda: blobs.publish(name, complete=complete)
    model.images.pop(name, None)
    return lambda: blobs.forget(name)


@settings(max_examples=60)
@given(seed=st.integers(0, 2**32), cuts=st.lists(st.integers(0, 60), min_size=1, max_size=5))
def test_blobs_and_images_survive_any_crash_as_they_were_acknowledged(seed: int, cuts: list[int]) -> None:
    chance = random.Random(seed)
    disk = FakeDisk()
    model = Model()
    blobs = Blobs(disk)
    for cut in cuts:
        disk.cut_after = disk.operations + cut
        trying = model
        try:
            while True:
                trying = model.copy()
                change(blobs, trying, chance)()
                model = trying
        except PowerCut:
            pass
        disk.cut_after = None
        if chance.random() < 0.5:  # else the process was killed, and not the power
            disk = disk.crash(chance)
        reported = Blobs(disk)
        blobs = Blobs(disk := disk.crash(chance))
        assert reported.names() <= blobs.names()  # a dropped blob may come back
        assert reported.images == blobs.images
        found = {name: image.complete for name, image in blobs.images.items()}
        assert found in (model.images, trying.images)
        assert not blobs.unreadable
        assert model.blobs & trying.blobs <= blobs.names() <= model.blobs | trying.blobs | model.dropped
        assert sum(sum(blobs.check(name)) for name in blobs.names()) == blobs.bytes_used == disk.used() - notes(disk)
        model = Model(blobs.names(), model.dropped | trying.dropped, found)


def notes(disk: FakeDisk) -> int:
    return sum(disk.open(f"published/{name}").size() for name in disk.list("published"))


def test_blobs_on_a_real_disk(tmp_path: Path) -> None:
    data = random.Random(3).randbytes(2 * STEP + 4097)
    blobs = Blobs(RealDisk(tmp_path))
    blob = store(blobs, data, 300_001)
    image = store(blobs, manifest_of(data))
    blobs.publish(image, complete=True)
    (tmp_path / "blobs" / f"{blob}.9.new").write_bytes(b"unfinished")
    blobs = Blobs(RealDisk(tmp_path))
    assert (blobs.read(blob), list(blobs.images), blobs.names()) == (data, [image], {blob, image})
    assert sum(blobs.check(blob)) == len(data)
    assert [path.name for path in (tmp_path / "blobs").iterdir() if path.is_file()] == []
