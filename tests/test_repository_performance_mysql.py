"""MySQL's benchmarks calculate correctly, and the performance page shows their figures or their absence."""

import struct

import pytest

from benchmarks import limits, results, usage
from benchmarks.mysql import lag, large, plan, sysbench, tables, throughput
from benchmarks.mysql.receiver import BinlogStream
from benchmarks.mysql.server import count_gtids
from benchmarks.mysql.sysbench import SysbenchResult
from benchmarks.mysql.throughput import SideTurn
from benchmarks.processes import BenchmarkFailed
from benchmarks.usage import Process

REPORT = """\
SQL statistics:
    transactions:                        1234   (411.28 per sec.)
    queries:                             7404   (2467.68 per sec.)
    ignored errors:                      0      (0.00 per sec.)

Latency (ms):
         min:                                    2.11
         avg:                                   38.75
"""


def test_a_report_of_sysbench_is_read() -> None:
    assert sysbench.parse(REPORT) == SysbenchResult(tps=411.28, latency_ms=38.75, transactions=1234)


@pytest.mark.parametrize("said", [REPORT.replace("1234 ", "0 "), "nothing"])
def test_a_report_without_transactions_is_refused(said: str) -> None:
    with pytest.raises(BenchmarkFailed):
        sysbench.parse(said)


@pytest.mark.parametrize(("gtids", "count"), [("", 0), ("a-1:7", 1), ("a-1:1-5:7,\nb-2:11-20", 16)])
def test_gtids_are_counted(gtids: str, count: int) -> None:
    assert count_gtids(gtids) == count


def packet(payload: bytes) -> bytes:
    return struct.pack("<I", len(payload)) + payload


def event(kind: int, end: int, body: bytes = b"", *, wanted: bool = False) -> bytes:
    head = struct.pack("<IBIIIH", 0, kind, 1, 23 + len(body), end, 0)
    return packet(bytes([0, 0xEF, wanted]) + head + body + b"CRC.")


def ack(end: int) -> bytes:
    return packet(b"\xef" + struct.pack("<Q", end) + b"binlog.000002")


def test_a_receiver_confirms_the_last_whole_event_that_asks_for_it() -> None:
    rotate = event(4, 0, bytes(8) + b"binlog.000002")
    data = rotate + event(16, 300, wanted=True) + event(16, 700, wanted=True) + event(33, 800)
    assert BinlogStream().receive_data(data + event(16, 900, wanted=True)[:-1]) == ack(700)
    stream = BinlogStream()
    assert [sent for byte in data if (sent := stream.receive_data(bytes([byte])))] == [ack(300), ack(700)]


def test_a_receiver_ends_with_the_error_of_its_source() -> None:
    with pytest.raises(ValueError, match="binlog is purged"):
        BinlogStream().receive_data(packet(b"\xff\xd4\x04binlog is purged"))


def test_a_process_counts_once_and_for_its_nearest_root() -> None:
    parents = {2: 1, 3: 2, 4: 3, 5: 1, 6: 5}
    processes = [Process(pid=pid, parent=parent, command="", own_s=pid, reaped_s=10) for pid, parent in parents.items()]
    found = usage.totals_by_root({2: "agent", 3: "mysqld", 5: "replicas"}, processes * 2)
    assert found == {"agent": 12, "mysqld": 27, "replicas": 31}


def turns(*rates: float, behind: int = 0, catch_up_s: float = 0) -> list[SideTurn]:
    """Return turns of two seconds."""
    measured = [SysbenchResult(tps=tps, latency_ms=8, transactions=round(2 * tps)) for tps in rates]
    return [SideTurn(measured=each, used={"mysqld": 0.5}, behind=behind, catch_up_s=catch_up_s) for each in measured]


def test_work_that_replicas_put_off_lowers_only_the_applied_ratio() -> None:
    found = {"readers": turns(400, 600, behind=900, catch_up_s=2), "replicas": turns(200, 200)}
    figures = throughput.summarise_replicas(found)
    assert (figures["mysql.c16.vs_replicas"], figures["mysql.c16.applied.vs_replicas"]) == (2.5, 1.25)
    assert (figures["mysql.c16.readers.behind"], figures["mysql.c16.replicas.catch_up_s"]) == (900, 0)
    assert figures["mysql.cpu.readers.mysqld_s"] == 0.5


def test_a_figure_beyond_its_limit_is_named() -> None:
    found = {"mysql.c16.vs_semisync4": 1.2, "mysql.c16.vs_replicas": 1.0, "mysql.transaction.reader_mib": 301}
    assert limits.find_shortcomings(tables.LIMITS, {**found, "mysql.failover.lost": 0}) == [
        "mysql.c16.vs_semisync4 is 1.2, and should be at least 1.4",
        "mysql.transaction.reader_mib is 301, and should be at most 300",
    ]


def test_the_page_shows_what_was_measured_and_names_the_parts_that_were_not() -> None:
    page = results.PAGE.read_text()
    without = {key: value for key, value in results.read().items() if "mysql" not in key}
    assert all(f"Part `{part}`, not measured." in results.render_page(page, without) for part in plan.PARTS)
    writes = {"borealis": turns(300), "held": turns(450), "semisync4": turns(250)}
    figures = {
        **throughput.summarise_receivers(writes, {"borealis": turns(110), "semisync4": turns(100)}),
        **lag.summarise("mysql.lag", [0.002, 0.004, 0.015], 498.7),
        **large.summarise(4, 4_100_000_000, [3, 9, 5], [6, 7]),
        "mysql.failover.median_s": 1.25,
        "mysql.insights.idle_with_ms": 7.5,
    }
    shown = results.render_page(page, without | figures)
    assert not any(f"Part `{part}`, not measured." in shown for part in plan.PARTS)
    for text in (
        "against four of six receivers | **1.2** (1.2 to 1.2) |",
        "| the same with the materializer held | **1.8** (1.8 to 1.8) |",
        "| Borealis | 300 | 8 | 110 | 8 |",
        "| oltp_update_non_index | 499 | 4 | 15 | 3 |",
        "| 4 | 5 | 9 | 6.5 | 7 | 4.1 |",
        "median, s | 1.25 |",
    ):
        assert text in shown, text
