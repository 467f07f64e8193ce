"""MySQL's log without a server: its pages, the binlog that the gate reads, and the packets that the feed sends."""

import asyncio
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.formats import binlog, dump
from borealis_engine.engines.mysql.formats.binlog_format import BinlogFormat
from borealis_engine.engines.mysql.formats.records import HEAD, PAGE, Framer, Kind, LogMalformed, RecordParser
from borealis_engine.engines.mysql.log import applier, binlog_tail, marks
from borealis_engine.engines.mysql.log.binlog_tail import BinlogTail
from borealis_engine.engines.mysql.log.feed import BinlogFeed
from borealis_engine.engines.mysql.log.gate import REQUEST, Gate
from borealis_engine.engines.mysql.testing.binlog import event, transaction, write_binlog
from borealis_engine.service.host.errors import ServerDied
from borealis_engine.volume.client.log.latency import Latency
from hypothesis import given, settings
from hypothesis import strategies as st

START = Lsn(4 << 20)
# Sizes that put the end of a record, or its successor's head, at the end of a page
SIZES = st.lists(st.integers(1, 40) | st.integers(PAGE - 40, PAGE) | st.integers(1, 3 * PAGE), min_size=1, max_size=8)


def frame(bodies, kind=Kind.TRANSACTION):
    framer = Framer(START)
    ends = []
    for body in bodies:
        framer.add_record(kind, body)
        ends.append(framer.end)
    return bytes(framer.out), ends


def read_bodies(log, step=1 << 30):
    parser = RecordParser(START)
    bodies = []
    for at in range(0, len(log), step):
        for part in parser.parse(log[at : at + step]):
            bodies += [b""] if part.first else []
            bodies[-1] += part.data
    return bodies


@settings(max_examples=60)
@given(SIZES, st.integers(300, 2 * PAGE), st.data())
def test_records_are_found_from_any_page_up_to_any_byte(sizes, step, data):
    bodies = [bytes([0xB1]) * size for size in sizes]
    log, ends = frame(bodies)
    assert read_bodies(log, step) == bodies
    start = data.draw(st.integers(0, (len(log) - 1) // PAGE)) * PAGE
    near_an_end = st.sampled_from(ends).flatmap(lambda end: st.integers(end - START - 9, end - START + 17))
    cut = min(len(log), max(start + HEAD, data.draw(near_an_end)))
    found = BinlogFormat().find_end(Lsn(START + start), log[start:cut])
    assert (found and found.end) == max((end for end in (START, *ends) if start <= end - START <= cut), default=None)


def test_a_page_that_does_not_continue_the_log_is_refused():
    log, _ = frame([bytes(3 * PAGE)])
    with pytest.raises(LogMalformed, match="does not continue"):
        RecordParser(START).receive_data(log[:PAGE] + log[2 * PAGE :])


@pytest.mark.parametrize(("until_us", "count"), [(9, 0), (10, 1), (29, 2), (30, 3)])
def test_a_time_is_found_to_the_microsecond(until_us, count):
    log, ends = frame([transaction(1, PAGE - 40, at=10), transaction(2, at=20), transaction(3, at=30)])
    scan = BinlogFormat().scan_commits(START, datetime.fromtimestamp(until_us / 1e6, UTC))
    for at in range(0, len(log), 37):
        scan.receive_data(log[at : at + 37])
    assert (scan.end, scan.found) == ([START, *ends][count], count < 3)


def read_all(tail, framer):
    while not tail.read(framer):
        pass
    return read_bodies(bytes(framer.out))


def test_only_whole_transactions_are_taken_from_the_binlog_through_its_files(tmp_path, monkeypatch):
    monkeypatch.setattr(binlog_tail, "STEP", 512)
    wanted = [transaction(1), transaction(2, 2000), transaction(3), transaction(4)]
    ends = [write_binlog(tmp_path, 1, *wanted[:count]) for count in (1, 2)]
    write_binlog(tmp_path, 1, *wanted[:2], event(binlog.ROTATE, b"next"))
    tail = BinlogTail(tmp_path, 1, binlog.FIRST_EVENT)
    framer = Framer(START)
    for size in range(binlog.FIRST_EVENT, ends[1] + 1):
        tail.extend(1, size)
        assert read_all(tail, framer) == wanted[: sum(end <= size for end in ends)]
    write_binlog(tmp_path, 2, event(35, bytes(2000)), event(binlog.ROTATE, b"next"))
    tail.extend(3, write_binlog(tmp_path, 3, *wanted[2:]))
    assert read_all(tail, framer) == wanted
    tail.close()


def test_a_file_that_ends_within_an_announced_transaction_is_refused(tmp_path):
    size = write_binlog(tmp_path, 1, transaction(1, 2000)[:1000])
    tail = BinlogTail(tmp_path, 1, binlog.FIRST_EVENT)
    framer = Framer(START)
    tail.extend(1, size, is_early=True)
    read_all(tail, framer)
    assert (framer.left, framer.whole) == (1000, START)
    tail.extend(2, write_binlog(tmp_path, 2))
    with pytest.raises(ServerDied, match="ends within a transaction"):
        read_all(tail, framer)
    tail.close()


@pytest.mark.parametrize("second", [transaction(3), transaction(1), transaction(2, server=bytes(16)), event(2, b"x")])
def test_a_binlog_that_replicas_could_not_follow_is_refused(tmp_path, second):
    size = write_binlog(tmp_path, 1, transaction(1), second)
    tail = BinlogTail(tmp_path, 1, binlog.FIRST_EVENT)
    tail.extend(1, size)
    with pytest.raises(ServerDied, match="binlog"):
        read_all(tail, Framer(START))
    tail.close()


async def test_a_sync_is_answered_only_when_all_of_its_transactions_are_durable(tmp_path):
    wanted = [transaction(1), transaction(2, 3 << 20)]
    appended = bytearray()
    answers = []
    more = asyncio.Event()
    leadership = SimpleNamespace(
        ended=asyncio.get_running_loop().create_future(), capacity=1 << 19, take_back=lambda: None,
        append_wal=lambda lsn, data: (appended.extend(data), more.set()),
    )  # fmt: skip
    size = write_binlog(tmp_path, 1, *wanted)
    gate = Gate(leadership, BinlogTail(tmp_path, 1, binlog.FIRST_EVENT), START, Latency())
    gate.connection_made(SimpleNamespace(write=answers.append, is_closing=lambda: False, abort=lambda: None))
    gate.data_received(REQUEST.pack(1, size))
    log, [_, end] = frame(wanted)
    async with asyncio.timeout(60):
        while appended != log:
            gate.note_durable(Lsn(START + len(appended)))
            more.clear()
            await more.wait()
    gate.note_durable(Lsn(end - 1))
    assert not answers
    gate.note_durable(end)
    gate.note_durable(end)
    assert len(answers) == 1
    leadership.ended.set_result(None)
    gate.close()


@pytest.mark.parametrize("size", [30, 98, 99, 100, 199, 250])
@pytest.mark.parametrize("step", [1, 7, 1000])
def test_events_become_packets_wherever_they_are_cut(monkeypatch, size, step):
    monkeypatch.setattr(dump, "LONGEST_PACKET", 100)
    source = dump.DumpSource("8.4.2", "secret", b"n" * dump.NONCE)
    events = [event(30, bytes(size - 19)), event(16, b"x")]
    source.data_to_send()
    stream = b"".join(events)
    for at in range(0, len(stream), step):
        source.send_events(stream[at : at + step])
    sent = source.data_to_send()
    messages = [b""]
    sequence = 1
    while sent:
        length = int.from_bytes(sent[:3], "little")
        assert sent[3] == sequence
        messages[-1] += sent[4 : 4 + length]
        messages += [b""] if length < 100 else []
        sent = sent[4 + length :]
        sequence = sequence + 1
    assert messages == [*(b"\0" + each for each in events), b""]


def test_the_feed_serves_nobody_without_its_password():
    login = bytes(32) + b"feed\0\x20" + bytes(32)
    with pytest.raises(dump.DumpRefused, match="password"):
        dump.DumpSource("8.4.2", "secret", b"n" * dump.NONCE).receive_data(bytes([len(login), 0, 0, 1]) + login, 0)


def test_a_position_counts_as_applied_only_with_its_transaction(monkeypatch):
    monkeypatch.setattr(marks, "MANY", 3)
    progress = marks.Marks(Lsn(5))
    gtids = [binlog.parse_gtid(transaction(n, at=n * 10**6)) for n in range(1, 7)]
    uuid = str(gtids[0]).partition(":")[0]
    progress.note_sent(Lsn(8), None)
    assert progress.applied == 8
    for gtid in gtids:
        progress.note_sent(Lsn(gtid.number * 10), gtid)
    progress.note_sent(Lsn(65), None)
    for executed, applied in (("", 8), (f"{uuid}:1,\nf{uuid[1:]}:1-9", 10), (f"{uuid}:1-5", 20), (f"{uuid}:1-6", 65)):
        progress.observe(executed)
        assert progress.applied == applied
    assert progress.committed_at == 6


@pytest.mark.parametrize(("error", "remedy"), [(1032, "DELETE of a row"), (1114, "spec.instance.scratch")])
async def test_a_full_disk_is_not_blamed_on_the_transaction(monkeypatch, error, remedy):
    async def rows(query):
        return [("",)] if "gtid_executed" in query else [(error, "a:1")]

    async def reapply(applied, failed):
        return "DELETE of a row"

    monkeypatch.setattr(applier, "STALL_S", -1)
    watched = applier.Applier(SimpleNamespace(rows=rows), Lsn(5), SimpleNamespace(reapply=reapply))
    watched.marks.note_sent(Lsn(10), binlog.parse_gtid(transaction(1)))
    await watched.look()
    await watched.look()  # takes the result of the attempt
    assert remedy in watched.error


@pytest.mark.parametrize(
    ("looks", "all_ended_at"),
    [
        pytest.param({0: "blocker", 11: "blocker", 11.1: "unknown", 14: "unknown"}, [14], id="a second wait"),
        pytest.param({0: "blocker", 11: "unknown", 11.1: "idle"}, [], id="the blocker leaves between two queries"),
        pytest.param({0: "blocker", 11: "blocker", 14: "unknown", 14.1: "idle"}, [], id="replay resumes slowly"),
        pytest.param({0: "blocker", 11: "unknown", 12: "blocker", 14: "unknown"}, [], id="a blocker in between"),
        pytest.param({0: "blocker", 11: "unknown", 12: "idle", 13: "blocker", 24: "unknown"}, [], id="a later wait"),
        pytest.param({0: "unknown", 11: "unknown", 12: "unknown", 13.1: "unknown"}, [13.1], id="never identified"),
    ],
)
async def test_all_sessions_are_ended_only_if_a_wait_stays_without_a_known_blocker(monkeypatch, looks, all_ended_at):
    ended = []

    async def rows(query):
        return [("Waiting for table metadata lock",)] if query == applier._STATES and looks[now] != "idle" else []

    async def end_blockers(sessions, reason, *, or_all):
        if or_all and looks[now] == "unknown":
            ended.append(now)
        return or_all or looks[now] == "blocker"

    watched = applier.Applier(SimpleNamespace(rows=rows), Lsn(5), None)
    monkeypatch.setattr(applier, "end_blockers", end_blockers)
    monkeypatch.setattr(applier, "time", SimpleNamespace(monotonic=lambda: now))
    for now in looks:
        await watched._examine(now)
    assert ended == all_ended_at


async def test_a_feed_whose_server_dies_while_it_reconnects_stays_disconnected():
    sessions = AsyncMock(rows=AsyncMock(side_effect=ServerDied("MySQL has exited")))
    records = SimpleNamespace(gone="")
    feed = BinlogFeed(records, sessions, start=START, version="8.4.2", window=PAGE, reapplier=None, comparison=None)
    with pytest.raises(ServerDied, match="has exited"):
        async with feed.interrupted():
            pass
    with pytest.raises(ServerDied, match="not connected"):
        await feed._send(frame([transaction(1)])[0])
