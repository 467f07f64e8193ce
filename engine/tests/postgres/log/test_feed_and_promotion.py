"""A stock PostgreSQL on the feed: it attaches, replays, is promoted to the epoch's number, and readers follow it."""

import asyncio
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import aclosing
from dataclasses import replace
from pathlib import Path

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.engines.postgres import directory
from borealis_engine.engines.postgres.formats.wal import find_end
from borealis_engine.engines.postgres.log.logwriter import LogWriter, connect_log_writer
from borealis_engine.engines.postgres.sql.session import RecoveryState, read_recovery, session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.engines.postgres.writer import commit_epoch
from borealis_engine.instance.agent.replay.following import Following
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.sql_engine.setup import MIB
from borealis_engine.service.host.account import Account
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.core.messages import EpochStart

pytestmark = pytest.mark.postgres
type Attach = Callable[[int], Replica]


class Leadership:
    """A log writer over a MemoryVolume. While `frozen`, D stays where it is."""

    def __init__(self, volume: MemoryVolume) -> None:
        self.volume = volume
        self.frozen = False
        self.capacity = 1 << 20
        self.writer: LogWriter | None = None

    def take_back(self) -> None:
        """Do nothing: no fast path is in use."""

    def append_wal(self, lsn: Lsn, data: bytes) -> None:
        assert lsn == self.volume.end
        self.volume.append(data, durable=not self.frozen)
        if self.writer and not self.frozen:
            self.writer.note_durable(self.volume.durable)


async def crown(replica: Replica, volume: MemoryVolume, epoch: int, *, may_pad: bool = True) -> Leadership:
    """Make `attached` the writer of `epoch`, as an election would."""
    segment = replica.image.alignment
    found = find_end(volume.start, bytes(volume.log), segment, may_pad=may_pad)
    assert found
    volume.append(bytes(found.padding), durable=False)
    volume.begin(Epoch(epoch), found.end)
    await replica.server.promotion.replay_to(found.end)
    await replica.server.promotion.end_recovery(Epoch(epoch), found.end)
    leadership = Leadership(volume)
    leadership.writer = await connect_log_writer(
        replica.server.sql_address, leadership, start=found.end, timeline=Epoch(epoch)
    )
    await commit_epoch(replica.server.sql_address, 1, None)
    return leadership


async def run(replica: Replica, *statements: str) -> list[tuple[object, ...]]:
    async with session(replace(replica.server.sql_address, plain=True)) as connection:
        for statement in statements:
            cursor = await connection.execute(statement)
        return await cursor.fetchall() if cursor.description else []


async def at(replica: Replica) -> RecoveryState:
    async with session(replica.server.sql_address) as connection:
        return await read_recovery(connection)


async def count(replica: Replica) -> int:
    return int(str((await run(replica, "select count(*) from t"))[0][0]))


async def test_first_writer_then_failover_over_burnt_epochs_and_a_reader_that_follows(
    attach: Attach, volume: MemoryVolume
) -> None:
    lines: list[str] = []
    a, b, c = (attach(n) for n in (1, 2, 3))
    for each in (a, b, c):
        await each.start(lines.append)
    leadership = await crown(a, volume, 2)
    await run(a, "create table t(i int)", "insert into t select generate_series(1, 1000)")
    await eventually(lambda: seen(c, 1000), seconds=120)

    leadership.frozen = True  # no quorum: this commit is never acknowledged, and no reader may see it
    hanging = asyncio.create_task(run(a, "insert into t values (0)"))
    unfed = volume.end
    await eventually(lambda: grown(volume, unfed), seconds=120)
    await a.stop()
    await asyncio.gather(hanging, return_exceptions=True)
    assert isinstance(hanging.exception(), Exception)

    pid = c.server.process.pid
    del volume.log[volume.durable - volume.start :]  # the tail was on too few nodes
    await crown(b, volume, 7)
    assert (await run(b, "select count(*) from t"))[0] == (1000,)
    assert (await run(b, "select substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)"))[0] == ("00000007",)
    await run(b, "insert into t select generate_series(1, 5)")
    await eventually(lambda: seen(c, 1005), seconds=120)
    assert c.server.process.alive
    assert c.server.process.pid == pid
    assert (await at(c)).timeline == 7

    d = attach(4)  # a new instance follows the newest timeline at once
    await d.start(lines.append)
    await eventually(lambda: seen(d, 1005), seconds=120)
    await b.stop()
    await crown(d, volume, 9)
    await run(d, "insert into t values (1)")
    await eventually(lambda: seen(c, 1006), seconds=120)


async def test_a_reader_whose_timeline_was_cut_out_learns_that_it_cannot_follow(
    attach: Attach, volume: MemoryVolume
) -> None:
    writer = attach(1)
    reader = attach(2)
    for each in (writer, reader):
        await each.start(lambda _: None)
    await crown(writer, volume, 2)
    await run(writer, "create table t as select 1 i")
    await eventually(lambda: seen(reader, 1), seconds=120)
    await writer.stop()
    first, second = volume.history
    volume.history = (replace(first, gap_from=second.start), EpochStart(epoch=Epoch(9), start=Lsn(volume.end - 200)))
    volume.interrupt()
    assert "has removed the WAL" in await eventually(lambda: reader.records.gone, seconds=30)


async def test_a_starting_postgresql_is_asked_for_no_session_that_it_would_refuse(attach: Attach) -> None:
    lines: list[str] = []
    replica = attach(1)
    await replica.start(lines.append)
    cannot_connect_now = "57P03"
    assert cannot_connect_now not in "".join(lines)


async def test_a_writer_dies_among_the_zeros_of_a_switch_that_nobody_may_pad(
    attach: Attach, volume: MemoryVolume
) -> None:
    """Such is an encrypted volume. D lies behind the switch's record, and the election cuts that record off."""
    a, b, c = (attach(n) for n in (1, 2, 3))
    await asyncio.gather(*(each.start([].append) for each in (a, b, c)))
    leadership = await crown(a, volume, 2)
    await run(a, "create table t(i int)", "insert into t values (1)")
    leadership.frozen = True
    committed = volume.durable
    await run(a, "select pg_switch_wal()")

    async def has_all_zeros() -> bool:
        leadership.writer.note_durable(volume.end)  # else group commit holds them back; D of the volume stays
        return await switched(volume, a)

    await eventually(has_all_zeros, seconds=120)
    await a.stop()
    cut = Lsn(volume.end - 20_000)
    del volume.log[cut - volume.start :]
    volume.set_durable(cut)

    async def scanned() -> bool:
        return b.records.scanned == c.records.scanned == cut

    await eventually(scanned, seconds=120)
    await crown(b, volume, 3, may_pad=False)
    assert committed <= volume.history[-1].start < cut
    await run(b, "insert into t values (2)")

    async def follows() -> bool:
        return await run(c, "select i from t order by i") == [(1,), (2,)]

    await eventually(follows, seconds=120)


@pytest.mark.long
async def test_promotion_after_a_segment_switch_and_inside_a_long_record(attach: Attach, volume: MemoryVolume) -> None:
    lines: list[str] = []
    a, b, c = (attach(n) for n in (1, 2, 3))
    for each in (a, b, c):
        await each.start(lines.append)
    leadership = await crown(a, volume, 2)
    await run(a, "create table t(i int)", "insert into t values (1)")
    await run(a, "select pg_switch_wal()")
    await eventually(lambda: switched(volume, a), seconds=120)
    segment = a.image.alignment
    leadership.frozen = True
    await a.stop()
    cut = volume.end - 20_000  # only a part of the zeros behind the switch is kept
    del volume.log[cut - volume.start :]
    volume.durable = min(volume.durable, Lsn(cut))
    leadership = await crown(b, volume, 3)
    assert volume.history[-1].start % segment == 0
    await run(b, "insert into t values (2)")

    before = volume.end
    long = f"select pg_logical_emit_message(false, 'x', repeat('x', {3 * segment}))"
    await run(b, long, "insert into t values (3)")
    assert volume.end > before + 3 * segment
    await b.stop()
    cut = before + 2 * segment + 5000
    del volume.log[cut - volume.start :]
    volume.set_durable(Lsn(cut))
    assert (await at(c)).replay >= before  # acknowledged log had been passed on already, so c is ahead
    d = attach(4)
    await d.start(lines.append)
    await crown(d, volume, 5)
    assert volume.history[-1].start <= before + 8192
    assert await count(d) == 2


async def seen(replica: Replica, rows: int) -> bool:
    try:
        return await count(replica) == rows
    except Exception:  # noqa: BLE001 (the table is not there yet)
        return False


async def grown(volume: MemoryVolume, before: Lsn) -> bool:
    return volume.end > before


async def switched(volume: MemoryVolume, replica: Replica) -> bool:
    return volume.end % replica.image.alignment == 0


@pytest.mark.long
async def test_a_long_record_reaches_a_reader_in_pieces_and_its_candidate_after_the_writer_s_death(
    attach: Attach, volume: MemoryVolume
) -> None:
    """PostgreSQL writes records of up to 1 GB. Here one has 80 MiB, and half of another one follows."""
    lines: list[str] = []
    a = attach(1)
    b = attach(2)
    for each in (a, b):
        await each.start(lines.append)
    leadership = await crown(a, volume, 2)
    await run(a, "create table t(i int)", "insert into t values (1)")
    await eventually(lambda: seen(b, 1), seconds=120)
    before = volume.end
    await run(a, f"select pg_logical_emit_message(true, 'x', repeat('x', {80 * MIB}))", "insert into t values (2)")
    assert volume.end > before + 80 * MIB
    await eventually(lambda: seen(b, 2), seconds=120)

    leadership.frozen = True
    whole = volume.end
    half = asyncio.create_task(run(a, f"select pg_logical_emit_message(true, 'x', repeat('x', {80 * MIB}))"))
    await eventually(lambda: grown(volume, Lsn(whole + 60 * MIB)), seconds=120)
    await a.stop()
    await asyncio.gather(half, return_exceptions=True)
    cut = whole + 40 * MIB
    del volume.log[cut - volume.start :]
    volume.set_durable(Lsn(cut))  # D lies inside the record
    c = attach(3)
    await c.start(lines.append)
    following = Following()
    following.begin(c.records)
    async with aclosing(c.server.observe_replay()) as looks:
        async with asyncio.timeout(60):
            while not following.caught_up:
                following.observe(await anext(looks), c.records, time.monotonic())
                assert not following.caught_up or following.progress.replay >= c.records.whole > before + 80 * MIB
                await asyncio.sleep(0.02)
    assert c.records.scanned == cut
    assert c.records.passed == c.records.whole
    await crown(b, volume, 3)
    await run(b, "insert into t values (3)")
    await eventually(lambda: seen(c, 3), seconds=120)


@pytest.mark.long
async def test_a_promotion_after_10000_epochs_makes_the_files_of_the_numbers_burnt_since_alone(
    attach: Attach, volume: MemoryVolume, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The work once grew with the number of all epochs: it took 3 s after 1,000, with a lease of 3.2 s."""
    looked_at: list[int] = []
    write = directory.write_histories

    def count(data: Path, files: Iterable[tuple[str, bytes]], *, account: Account | None) -> None:
        assert threading.current_thread() is not threading.main_thread()
        listed = list(files)
        looked_at.append(len(listed))
        write(data, listed, account=account)

    a = attach(1)
    await a.start(lambda line: None)
    await crown(a, volume, 10_000)
    await run(a, "create table t(i int)", "insert into t values (1)")
    b = attach(2)
    await b.start(lambda line: None)
    await eventually(lambda: seen(b, 1), seconds=120)
    await a.stop()
    monkeypatch.setattr(directory, "write_histories", count)
    await crown(b, volume, 10_003)
    assert looked_at == [2]
    assert (await run(b, "select substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)"))[0] == (f"{10_003:08X}",)


async def test_an_instance_whose_log_was_given_up_attaches_again(attach: Attach, volume: MemoryVolume) -> None:
    """It once asked the storage nodes for ever."""
    a = attach(1)
    b = attach(2)
    late = attach(3)
    for each in (a, b):
        await each.start(lambda line: None)
    await crown(a, volume, 2)
    await run(a, "create table t(i int)", "insert into t values (1)")
    await eventually(lambda: seen(b, 1), seconds=120)
    volume.floor = volume.end
    with pytest.raises(AttachFailed, match="given up"):
        await start_and_follow(late)
    b.require_following()  # what it needs is there


async def start_and_follow(replica: Replica) -> None:
    """Follow until AttachFailed. `start` raises it if the feed asks for more log before the first session."""

    async def gave_up() -> bool:
        replica.require_following()
        return False

    await replica.start(lambda line: None)
    await eventually(gave_up, seconds=120)
