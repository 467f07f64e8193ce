"""The log on its way into a backup, and up to when a restoration finds it complete."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres.formats.wal_format import WalFormat
from borealis_engine.engines.postgres.testing.memory import MemoryVolume
from borealis_engine.offsite.backup import log_copier
from borealis_engine.offsite.backup.log_copier import LogCopier
from borealis_engine.offsite.backup.store.contents import Contents
from borealis_engine.testing.backups import SIZE, FakeBackup
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.client.errors import LogGone
from borealis_engine.volume.client.log.cutter import RecordPiece
from borealis_engine.volume.client.log.record_stream import RecordStream
from borealis_engine.volume.core.messages import EpochStart, History

pytestmark = pytest.mark.long

DEADLINE_S = 10.0


class Feed(RecordStream):
    """A feed that has what the test puts into `log`. The storage node that it reads knows of nothing more."""

    def __init__(self) -> None:
        volume = MemoryVolume(image="", start=Lsn(0), log=b"")
        log = WalFormat(SIZE)
        super().__init__(volume, log, history=volume.history, durable=Lsn(0))
        self.log = bytearray()

    async def pieces(self, start: Lsn) -> AsyncGenerator[RecordPiece]:
        while True:
            data = bytes(self.log[start:])
            self.passed = self.whole = self.scanned = self.durable = Lsn(start + len(data))
            yield RecordPiece(lsn=start, data=data)
            start = self.passed
            await asyncio.sleep(0.01)


class Copying:
    """A copier at work on the log after image 0 of a backup, and the volume's end as the storage nodes tell it."""

    def __init__(self, backup: FakeBackup) -> None:
        self.feed = Feed()
        self.contents = backup.contents
        self.end = Lsn(0)
        self.told = 0.0
        self.answers = asyncio.Event()
        self.replayed = Lsn(1 << 62)
        self.answers.set()

    @asynccontextmanager
    async def at_work(self) -> AsyncIterator[None]:
        copier = LogCopier(self.contents, self.feed, Lsn(SIZE), replayed=lambda: self.replayed)
        tasks = [asyncio.create_task(copier.run(self._tell)), asyncio.create_task(copier.look_ahead(self._find_end))]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    def _tell(self, complete_at: float) -> None:
        self.told = complete_at

    async def _find_end(self) -> tuple[History, Lsn]:
        await self.answers.wait()
        return self.feed.history, self.end

    def commit(self, size: int = 10) -> None:
        """Have the volume and the feed grow."""
        self.feed.log += bytes(size)
        self.end = Lsn(len(self.feed.log))

    async def reaches_now(self) -> None:
        """Wait until the copier tells that all that is committed now is in the store."""
        now = time.time()
        await eventually(lambda: self.told > now, seconds=DEADLINE_S)

    async def find_completion(self) -> float:
        """Return up to when a restoration finds the backup complete."""
        again = Contents(self.contents.store, self.contents.folder)
        await again.read()
        return await again.find_completion(again.find_restorable()[-1])


@pytest.fixture
async def copying(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Copying:
    for name, value in {"WAIT_S": 0.05, "ASK_S": 0.05, "SKEW_S": 0.02, "MARK_S": 0.5}.items():
        monkeypatch.setattr(log_copier, name, value)
    backup = FakeBackup(tmp_path)
    await backup.blob(0, age=1)
    await backup.image(0, age=1)
    made = Copying(backup)
    made.commit(SIZE)
    return made


async def test_what_is_told_can_be_restored(copying: Copying) -> None:
    async with copying.at_work():
        for _ in range(2):
            copying.commit()
            for _ in range(2):
                await copying.reaches_now()
                told = copying.told
                assert await copying.find_completion() >= told
    [mark] = (Path(copying.contents.store.url.removeprefix("file://")) / copying.contents.folder / "marks").iterdir()
    assert mark.name == f"{copying.end:016X}"


async def test_the_end_of_the_log_is_marked_although_commits_never_pause(copying: Copying) -> None:
    pieces = copying.feed.pieces

    async def never_empty(start: Lsn) -> AsyncGenerator[RecordPiece]:
        copying.commit()
        async for piece in pieces(start):
            yield piece
            copying.commit()

    async def is_marked() -> bool:
        return await copying.contents.find_marked_end() > SIZE

    copying.feed.pieces = never_empty
    async with copying.at_work():
        await eventually(is_marked, seconds=DEADLINE_S)


async def test_nothing_is_told_while_nobody_knows_where_the_commits_end(copying: Copying) -> None:
    """The node that is read may be cut off from the writer together with the copier."""
    async with copying.at_work():
        await eventually(lambda: copying.told > 0, seconds=DEADLINE_S)
        copying.answers.clear()
        await asyncio.sleep(0.2)
        cut_off = time.time()
        await asyncio.sleep(1)
        assert 0 < copying.told < cut_off
        assert await copying.find_completion() < cut_off


async def test_log_that_is_not_replayed_is_copied_and_not_called_restorable(copying: Copying) -> None:
    async with copying.at_work():
        await copying.reaches_now()
        copying.replayed = copying.end
        copying.commit()
        committed = time.time()
        for _ in range(5):
            copying.commit()
            await eventually(lambda: copying.contents.end == copying.end, seconds=DEADLINE_S)
        assert max(copying.told, await copying.find_completion()) < committed
        copying.replayed = copying.end
        await copying.reaches_now()


async def test_an_end_that_an_election_has_cut_off_is_not_waited_for(copying: Copying) -> None:
    async with copying.at_work():
        await eventually(lambda: copying.told > 0, seconds=DEADLINE_S)
        copying.end = Lsn(copying.end + 5)  # a part of a record
        await asyncio.sleep(0.2)
        copying.end = Lsn(copying.end - 5)
        copying.feed.history = (*copying.feed.history, EpochStart(epoch=Epoch(2), start=copying.end))
        await copying.reaches_now()


async def test_log_is_copied_although_the_clock_is_set_back(copying: Copying, monkeypatch: pytest.MonkeyPatch) -> None:
    async with copying.at_work():
        await eventually(lambda: copying.told > 0, seconds=DEADLINE_S)
        copying.commit()
        real = time.time
        monkeypatch.setattr(time, "time", lambda: real() - 3600)
        await eventually(lambda: copying.contents.end == copying.end, seconds=DEADLINE_S)
        await eventually(lambda: copying.told < real() - 3000, seconds=DEADLINE_S)


async def test_a_clock_that_is_ahead_promises_nothing(copying: Copying, monkeypatch: pytest.MonkeyPatch) -> None:
    real = time.time
    monkeypatch.setattr(time, "time", lambda: real() + 3600)
    async with copying.at_work():
        await eventually(lambda: copying.told > real(), seconds=DEADLINE_S)
        for _ in range(2):  # by a part of the log, and by a mark
            assert real() - DEADLINE_S < await copying.find_completion() <= real()
            await copying.reaches_now()


async def test_no_log_is_stored_whose_epoch_the_volume_has_cut_out_meanwhile(copying: Copying) -> None:
    copying.commit(3 * SIZE)
    copying.feed.history = (EpochStart(epoch=1, start=0, gap_from=SIZE), EpochStart(epoch=99, start=2 * SIZE))
    copier = LogCopier(copying.contents, copying.feed, Lsn(SIZE), replayed=lambda: copying.replayed)
    with pytest.raises(LogGone, match="no longer has the epoch"):
        await asyncio.wait_for(copier.run(lambda _: None), DEADLINE_S)
    assert copying.contents.end == SIZE


async def test_log_is_collected_during_an_upload_and_is_not_restorable_by_it(copying, monkeypatch):
    monkeypatch.setattr(log_copier, "PART", 100)
    monkeypatch.setattr(log_copier, "LARGE_PART", 3000)
    sizes = []
    admitted = asyncio.Semaphore(0)
    put = copying.contents.put_log

    async def put_slowly(span, part):
        sizes.append(span.end - span.start)
        await admitted.acquire()
        await put(span, part)

    async def commit_endlessly(start):
        while True:
            copying.commit(100)
            yield RecordPiece(lsn=Lsn(copying.end - 100), data=bytes(100))
            await asyncio.sleep(0.01)

    monkeypatch.setattr(copying.contents, "put_log", put_slowly)
    monkeypatch.setattr(copying.feed, "pieces", commit_endlessly)
    async with copying.at_work():
        await eventually(lambda: copying.end > SIZE + 100, every=0.01)
        second_commit = time.time()
        await eventually(lambda: copying.end == SIZE + 3100)
        assert sizes == [100]
        admitted.release()
        await eventually(lambda: sizes == [100, 3000])
        assert max(copying.told, await copying.find_completion()) < second_commit
