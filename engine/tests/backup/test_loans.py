"""What a backup keeps for restored clusters, and how they read it."""

import io
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from borealis_engine.backup import object_store
from borealis_engine.backup.expiry import expire
from borealis_engine.backup.loans import BorrowedBackup, borrow
from borealis_engine.client.errors import BlobUnavailable, ImageNotMade
from borealis_engine.contract.volume import Epoch, Lsn, OriginBackup
from borealis_engine.core.messages import EpochStart
from borealis_engine.main.backup_commands import list_backups
from borealis_engine.proto.backup import BackupImage, ObjectMalformed
from borealis_engine.proto.manifest import Piece
from borealis_engine.testing.backups import FakeBackup, blob_name
from crc32c import crc32c

OLD = blob_name(0)  # only the oldest image has it, which is due to expire


async def make_backup(folder: Path) -> tuple[FakeBackup, BackupImage]:
    backup = FakeBackup(folder)
    await backup.begin()
    await backup.contents.put_history((EpochStart(epoch=Epoch(1), start=Lsn(0)),))
    await backup.blob(0, age=9)
    for number, age in enumerate((9, 8, 0)):
        await backup.image(number, age=age)
    return backup, next(iter(backup.contents.images.values()))


@pytest.fixture
async def lent(tmp_path: Path) -> FakeBackup:
    backup, image = await make_backup(tmp_path)
    await borrow(backup.contents, image, "new")
    return backup


def open_loan(backup: FakeBackup, borrower: str = "new") -> BorrowedBackup:
    return BorrowedBackup(OriginBackup(url=backup.url, cluster="shop", borrower=borrower), None)


async def survives(backup: FakeBackup) -> bool:
    await expire(backup.contents, days=7)
    return OLD in backup.names("blobs")


async def test_blobs_stay_until_the_last_loan_ends(lent: FakeBackup, capsys: pytest.CaptureFixture[str]) -> None:
    await borrow(lent.contents, next(iter(lent.contents.images.values())), "second")
    assert await survives(lent)
    await open_loan(lent).release()
    assert await survives(lent)
    await list_backups(lent.contents.store)
    assert capsys.readouterr().out.splitlines()[-1].startswith("second ")
    await open_loan(lent, "second").release()
    assert not await survives(lent)


@pytest.mark.parametrize(("age", "renewed", "stays"), [(34, False, True), (36, True, True), (36, False, False)])
async def test_a_loan_lapses_unless_it_is_renewed(lent: FakeBackup, age: int, renewed: bool, stays: bool) -> None:
    lent.set_age(f"loans/new/{lent.names('loans')[0]}", age)
    if renewed:
        await open_loan(lent).renew()
    assert await survives(lent) == stays


async def test_a_damaged_loan_stops_expiry(lent: FakeBackup) -> None:
    await lent.contents.store.put(f"shop/uid/loans/new/{lent.names('loans')[0]}", b"{")
    with pytest.raises(ObjectMalformed, match="loans/new"):
        await survives(lent)
    assert OLD in lent.names("blobs")


async def race(folder: Path, step: int) -> tuple[bool, bool]:
    """Borrow before one request of an expiry. Return whether that was granted, and whether the blob is there."""
    backup, image = await make_backup(folder)
    real, steps, granted = object_store._in_thread, count(), False

    async def request(*arguments: Any) -> object:
        nonlocal granted
        if next(steps) == step:
            with suppress(ImageNotMade):
                await borrow(backup.contents, image, "new")
                granted = True
        return await real(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(object_store, "_in_thread", request)
        there = await survives(backup)
    return granted, there


async def test_a_loan_during_an_expiry_is_heeded_or_refused(tmp_path_factory: pytest.TempPathFactory) -> None:
    found = {await race(tmp_path_factory.mktemp("race"), step) for step in range(3, 11)}
    assert found == {(True, True), (False, False)}


async def test_no_damaged_byte_is_handed_out(lent: FakeBackup) -> None:
    loan, piece = open_loan(lent), Piece(blob=OLD, offset=0, size=1, crc=crc32c(b"0"))
    assert (await loan.has(OLD), await loan.has(blob_name(3))) == (True, False)
    await loan.download(OLD, file := io.BytesIO())
    assert await loan.read(piece) == file.getvalue() == b"0"
    await lent.contents.store.put(f"shop/uid/blobs/copier/{OLD}", b"x")
    for reading in (loan.read(piece), loan.download(OLD, io.BytesIO())):
        with pytest.raises(BlobUnavailable, match=f"{OLD} is damaged; put a good version"):
            await reading


async def test_a_loan_that_was_deleted_is_named_and_written_again(lent: FakeBackup) -> None:
    await (writer := open_loan(lent)).renew()
    await open_loan(lent).release()
    with pytest.raises(BlobUnavailable, match="loans/new: put it back"):
        await open_loan(lent).has(OLD)
    await writer.renew()
    assert await open_loan(lent).has(OLD)
