"""What a new volume gets from a backup."""

import hashlib
import shutil
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.engines.postgres.engine import PostgresEngine
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.instance.sql_engine.setup import InstanceSetup, LocalSettings
from borealis_engine.offsite.backup import origin as origin_module
from borealis_engine.offsite.backup.origin import BackupOrigin
from borealis_engine.offsite.backup.store.contents import Contents, Mark
from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.offsite.backup.store.object_store import ObjectInfo, ObjectStore
from borealis_engine.offsite.backup.verification import Verifier
from borealis_engine.testing.backups import SIZE, FakeBackup, blob_name, make_ring
from borealis_engine.volume.client.errors import BlobUnavailable, ImageNotMade, LogGone
from borealis_engine.volume.core.messages import EpochStart
from borealis_engine.volume.core.point import Point
from borealis_engine.volume.proto.backup import BLOBS, BackupImage, LogSpan, ObjectMalformed, join_spans, render_log
from borealis_engine.volume.proto.manifest import ImagePoint, Manifest, Piece, render_manifest
from crc32c import crc32c

BLOB = b"pages" * 100
POINT = ImagePoint(
    system_identifier=1, major="17", alignment=SIZE, epoch=Epoch(1), redo=Lsn(SIZE), end=Lsn(SIZE + 1), size=0,
    made_at=1.0, replay_rate=1.0,
)  # fmt: skip


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


@pytest.fixture
async def backup(tmp_path: Path) -> FakeBackup:
    """Return a backup with one image, of one blob."""
    made = FakeBackup(tmp_path)
    await made.begin()
    manifest = render_manifest(Manifest(point=POINT, tree=(), blobs={digest(BLOB): len(BLOB)}))
    for blob in (BLOB, manifest):
        await made.contents.store.put(f"shop/uid/{BLOBS}/copier/{digest(blob)}", blob)
    blobs = {digest(blob): "copier" for blob in (BLOB, manifest)}
    image = BackupImage(
        name=digest(manifest), initial=False, log_start=POINT.log_start, end=POINT.end, epoch=Epoch(1),
        alignment=SIZE, made_at=1.0, blobs=blobs,
    )  # fmt: skip
    await made.contents.put_history((EpochStart(epoch=Epoch(1), start=Lsn(0)),))
    await made.contents.put_image(image)
    await put_log(made.contents, SIZE, 2 * SIZE)
    return made


async def put_log(contents: Contents, start: int, end: int) -> None:
    span = LogSpan(start=Lsn(start), end=Lsn(end))
    await contents.put_log(span, render_log(span.start, bytes(end - start), complete_at=2.0))


def open_origin(backup: FakeBackup, point: str = "latest", *, uid: str = "") -> BackupOrigin:
    place = BackupPlace(url=backup.url, cluster="shop", master_username="app", uid=uid)
    return BackupOrigin(Point.parse(point), place, None, own="another")


def damage(backup: FakeBackup, name: str) -> None:
    """Change a byte of a blob."""
    [path] = backup.folder.rglob(name)
    data = bytearray(path.read_bytes())
    data[-1] ^= 1
    path.write_bytes(data)


async def test_a_plain_backup_does_not_pass_for_an_encrypted_one(backup: FakeBackup) -> None:
    place = BackupPlace(url=backup.url, cluster="shop", master_username="app")
    assert await open_origin(backup).find_key_ring() is None
    with pytest.raises(ImageNotMade, match="the backup should be encrypted, but is not"):
        await BackupOrigin(Point(), place, None, own="another", encrypted=True).find_key_ring()


async def test_an_encrypted_backup_has_no_plain_image_and_does_not_turn_plain(backup: FakeBackup) -> None:
    await backup.begin(make_ring())
    origin = open_origin(backup)
    with pytest.raises(ImageNotMade, match=f"{BLOBS}/copier/.* should be encrypted, but is not"):
        await origin.choose_image(await origin.find_log())
    await backup.begin()
    with pytest.raises(ImageNotMade, match="the backup should be encrypted, but is not"):
        await origin.find_log()


async def test_the_latest_point_is_refused_if_the_last_log_objects_are_lost(backup: FakeBackup) -> None:
    await backup.contents.put_mark(Mark(end=Lsn(3 * SIZE), at=3.0))
    remaining = format_lsn(Lsn(2 * SIZE))
    with pytest.raises(ImageNotMade, match=f"has lost its last commits.* spec.source.lsn {remaining}"):
        await open_origin(backup).find_log()
    assert (await open_origin(backup, remaining).find_log()).end == 2 * SIZE
    await put_log(backup.contents, 2 * SIZE, 3 * SIZE)
    assert (await open_origin(backup).find_log()).end == 3 * SIZE


async def test_damaged_pages_are_refused(backup: FakeBackup) -> None:
    origin = open_origin(backup)
    image = await origin.choose_image(await origin.find_log())
    assert isinstance(image, LaterImage)
    piece = Piece(blob=digest(BLOB), offset=5, size=len(BLOB) - 5, crc=crc32c(BLOB[5:]))
    assert await image.read(piece) == BLOB[5:]
    damage(backup, digest(BLOB))
    with pytest.raises(BlobUnavailable, match=f"{digest(BLOB)} is damaged; put a good version .*spec.source.time"):
        await image.read(piece)


async def test_a_restoration_outlives_a_store_that_is_away(backup: FakeBackup, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(origin_module, "AGAIN_S", 0.01)
    origin = open_origin(backup)
    image = await origin.choose_image(await origin.find_log())
    assert isinstance(image, LaterImage)
    real = ObjectStore.get_range
    asked = list[str]()

    async def get_range(store: ObjectStore, name: str, offset: int, size: int) -> bytes:
        asked.append(name)
        if len(asked) < 3:
            raise StoreFailed("it does not answer")
        return await real(store, name, offset, size)

    monkeypatch.setattr(ObjectStore, "get_range", get_range)
    assert await image.read(Piece(blob=digest(BLOB), offset=0, size=len(BLOB), crc=crc32c(BLOB))) == BLOB
    [path] = backup.folder.rglob(digest(BLOB))
    path.unlink()
    with pytest.raises(BlobUnavailable, match="has no"):
        await image.read(Piece(blob=digest(BLOB), offset=0, size=1, crc=0))


async def test_a_damaged_part_of_the_log_is_named(backup: FakeBackup) -> None:
    origin = open_origin(backup)
    log = await origin.find_log()
    damage(backup, f"{SIZE:016X}-{2 * SIZE:016X}")
    with pytest.raises(LogGone, match=f"shop/uid/log/{SIZE:016X}-.* is damaged"):
        async for _ in log.follow_log(log.order()[0], Lsn(SIZE)):
            pass


async def test_a_damaged_manifest_is_refused(backup: FakeBackup) -> None:
    origin = open_origin(backup)
    log = await origin.find_log()
    [image] = backup.contents.images.values()
    damage(backup, image.name)
    with pytest.raises(ImageNotMade, match=image.name):
        await origin.choose_image(log)


async def test_a_point_is_restored_from_the_newest_image_that_is_whole(tmp_path: Path) -> None:
    backup = FakeBackup(tmp_path)
    await backup.begin()
    await backup.contents.put_history((EpochStart(epoch=Epoch(1), start=Lsn(0)),))
    await backup.blob(0, age=1)
    for number in range(3):
        await backup.image(number, age=0.5)
    assert (await choose(backup, "latest"), await choose(backup, f"0/{SIZE:X}")) == (2, 1)
    [lost] = backup.folder.rglob(blob_name(3))
    lost.unlink()
    assert await choose(backup, "latest") == 1


async def choose(backup: FakeBackup, point: str) -> int:
    """Return the number of the image with which a restoration begins."""
    origin = open_origin(backup, point)
    log = await origin.find_log()
    assert log.end == (origin.point.lsn or backup.contents.end)
    assert origin.chosen is not None
    return origin.chosen[1].image.log_start // SIZE


async def test_the_last_commits_are_not_dropped_silently_after_a_gap(tmp_path: Path) -> None:
    backup = FakeBackup(tmp_path)
    await backup.begin()
    await backup.contents.put_history((EpochStart(epoch=Epoch(1), start=Lsn(0)),))
    await backup.blob(0, age=1)
    await backup.image(0, age=1)
    assert backup.contents.earliest
    await put_log(backup.contents, 5 * SIZE, 6 * SIZE)
    assert not backup.contents.earliest, "the last log cannot be restored"
    with pytest.raises(ImageNotMade, match=r"no whole image yet: name a time in spec.source. It has 20"):
        await open_origin(backup).find_log()
    await put_log(backup.contents, SIZE, 2 * SIZE)  # by another maker, which still has that log
    assert backup.contents.earliest
    await backup.blob(5, age=0)
    await backup.image(5, age=0)
    assert await choose(backup, "latest") == 5
    with pytest.raises(ImageNotMade, match=r"not reach the point. It has 20\S+ to \S+ .* and 20\S+ to 20"):
        await open_origin(backup, f"0/{4 * SIZE:X}").find_log()


@pytest.mark.parametrize("point", ["latest", f"0/{SIZE + 1:X}", "1970-01-01T00:00:02Z"])
async def test_a_name_that_two_clusters_had_is_refused(backup: FakeBackup, point: str) -> None:
    await open_origin(backup, point).find_log()
    shutil.copytree(backup.folder / "shop" / "uid", backup.folder / "shop" / "uid2")
    (backup.folder / "shop" / "uid2" / "namespace").write_text("drill")
    with pytest.raises(ImageNotMade, match=r"2 clusters named 'shop'.* Name one in spec.source.backup.uid") as error:
        await open_origin(backup, point).find_log()
    assert "uid uid2 in namespace drill, 1970-01-01T00:00:01Z to 1970-01-01T00:00:02Z" in str(error.value)
    assert "uid uid in an unknown namespace" in str(error.value)


async def test_the_new_clusters_own_backup_makes_no_name_ambiguous(backup: FakeBackup) -> None:
    shutil.copytree(backup.folder / "shop" / "uid", backup.folder / "shop" / "another")
    origin = open_origin(backup)
    await origin.find_log()
    assert origin.chosen is not None
    assert origin.chosen[0].uid == "uid"


async def test_log_that_goes_during_a_restore_is_named(backup: FakeBackup) -> None:
    await put_log(backup.contents, 2 * SIZE, 3 * SIZE)
    log = await open_origin(backup).find_log()
    await backup.contents.log.delete([LogSpan(start=Lsn(2 * SIZE), end=Lsn(3 * SIZE))])
    with pytest.raises(LogGone, match=f"has none at 0/{2 * SIZE:X}"):
        async for _ in log.follow_log(log.order()[0], Lsn(SIZE)):
            pass


async def test_a_uid_chooses_among_the_clusters_of_one_name(backup: FakeBackup) -> None:
    shutil.copytree(backup.folder / "shop" / "uid", backup.folder / "shop" / "uid2")
    for uid in ("uid", "uid2"):
        origin = open_origin(backup, uid=uid)
        await origin.find_log()
        assert origin.chosen is not None
        assert origin.chosen[0].folder == f"shop/{uid}/"
    with pytest.raises(ImageNotMade, match=r"with uid uid3: look at spec.source.backup; borealis-storage backup ls"):
        await open_origin(backup, uid="uid3").find_log()


async def test_the_log_of_another_volume_is_not_mixed_in(backup: FakeBackup) -> None:
    first = EpochStart(epoch=Epoch(1), start=Lsn(0))
    await backup.contents.require_volume((first, EpochStart(epoch=Epoch(2), start=Lsn(5 * SIZE))))
    with pytest.raises(
        ObjectMalformed, match=r"of an older volume of this cluster: name another folder in spec.backup"
    ):
        await backup.contents.require_volume((replace(first, image="another"),))


async def test_parts_that_are_merged_during_a_listing_are_found(backup: FakeBackup) -> None:
    contents = backup.contents
    for start in range(2, 6):
        await put_log(contents, start * SIZE, (start + 1) * SIZE)

    class Merging(ObjectStore):
        """Merges parts 3 and 4 once the first half of the names has been listed."""

        async def scan(self, folder: str, **bounds: str) -> AsyncIterator[Sequence[ObjectInfo]]:
            listed = [each async for page in super().scan(folder, **bounds) for each in page]
            small = [LogSpan(start=Lsn(each * SIZE), end=Lsn((each + 1) * SIZE)) for each in (3, 4)]
            if folder.endswith("/log") and small[0] in await contents.log.list(0):
                await put_log(contents, 3 * SIZE, 5 * SIZE)
                await contents.log.delete(small)
                listed = [each for each in listed if not each.name.endswith(small[1].name)]
            yield listed

    again = Contents(Merging(backup.url, None), contents.folder)
    await again.read()
    [found] = again.find_restorable()
    assert found.end == contents.end


async def test_a_long_backup_is_read_quickly(tmp_path: Path) -> None:
    """A week with 100 GB of log a day. It took minutes, in which the process did nothing else."""
    contents = FakeBackup(tmp_path).contents
    contents.log.stretches = join_spans(LogSpan(start=Lsn(n * SIZE), end=Lsn((n + 1) * SIZE)) for n in range(80_000))
    for start in range(0, 80_000 * SIZE, 100 * SIZE):
        image = BackupImage(
            name=f"{start:064}", initial=False, log_start=Lsn(start), end=Lsn(start + 1), epoch=Epoch(1),
            alignment=SIZE, made_at=1.0, blobs={},
        )  # fmt: skip
        contents.images[image.object_name] = image
    began = time.monotonic()
    assert {each.end for each in contents.find_restorable()} == {80_000 * SIZE}
    assert time.monotonic() - began < 10


@pytest.mark.parametrize(
    ("name", "major", "words"),
    [
        ("postgresql", 18, ""),
        ("other", 17, "of PostgreSQL 17: make a DBCluster with that spec.engine and spec.engineVersion"),
    ],
    ids=["major", "engine"],
)
async def test_a_restore_that_cannot_work_does_not_begin(backup: FakeBackup, name: str, major: int, words: str) -> None:
    engine = PostgresEngine(Mock(major=major))
    engine.name = name
    local = LocalSettings(name="maker", addresses=(), port=5432, sockets="")
    setup = InstanceSetup(data=backup.folder, run=backup.folder, place=local, account=None)
    place = BackupPlace(url=backup.url, cluster="shop", master_username="app", uid="uid", verify_schedule="0 0 * * *")
    verifier = Verifier(place, None, engine, setup)
    await verifier.verify_if_due()
    assert words in verifier.last.fault
    assert bool(verifier.last.ended_at) == bool(words), "after an upgrade, it waits for an image of the new version"


@pytest.mark.parametrize("writable", [True, False])
async def test_pages_are_borrowed_only_from_a_store_that_takes_the_loan(backup: FakeBackup, writable: bool) -> None:
    if not writable:
        (backup.folder / "shop/uid/loans").touch()
    place = BackupPlace(url=backup.url, cluster="shop", master_username="app")
    origin = BackupOrigin(Point(), place, None, own="another", borrows=True)
    await origin.choose_image(await origin.find_log())
    assert origin.shares_blobs == writable
