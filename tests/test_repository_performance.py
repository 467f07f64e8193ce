"""The performance page shows the figures of the results, and the benchmarks calculate correctly."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from pathlib import Path

import pytest
from borealis_engine.testing.waiting import eventually_sync
from borealis_local.ledger.book import Attempt, Outcome

from benchmarks import (
    attach,
    bulk,
    chart,
    failover,
    gray,
    history,
    hydrated,
    loaded_lag,
    machine,
    members,
    pages,
    pgbench,
    picture,
    reading,
    regions,
    repair,
    results,
    settings,
    stages,
    sustained,
    tpcb,
    usage,
)  # fmt: skip
from benchmarks.attach import NewReader
from benchmarks.history import DiskWatch, History
from benchmarks.loaded_lag import LoadedLag
from benchmarks.members import Member, MemberReport
from benchmarks.pages import Round
from benchmarks.pgbench import PgBenchResult
from benchmarks.processes import BenchmarkFailed
from benchmarks.reading import FillingTurn, Reading
from benchmarks.repair import CommitSlice, LoadedReturn, MemberReturn, RepairTimes
from benchmarks.rounds import order, percentile, ratio
from benchmarks.sustained import Turn
from benchmarks.tpcb import Sample

WANTED = (
    "tpcb.c1.vs_any4", "tpcb.c16.vs_any4", "tpcb.c1.vs_fsync", "tpcb.c16.vs_fsync", "failover.sigkill.median_s",
    "failover.sigkill.max_s", "reader.ready_s", "lag.p50_ms", "lag.p99_ms", "machine.cores", "machine.fdatasync.p50_us",
    "tpcb.c1.borealis.tps", "tpcb.c16.any4.latency_ms",
)  # fmt: skip
REPORT = """\
pgbench (15.1)
number of transactions actually processed: 1234
number of failed transactions: 0 (0.000%)
latency average = 2.431 ms
initial connection time = 9.018 ms
tps = 411.279845 (without initial connection time)
"""


def test_the_page_is_made_from_the_results() -> None:
    page = results.PAGE.read_text()
    assert results.render_page(page, results.read()) == page
    assert picture.render_filling(results.read()) == results.PICTURE.read_text()
    assert chart.render_ratios(results.read()) == results.CHART.read_text()


def test_a_run_of_some_parts_replaces_their_figures_and_whole_series() -> None:
    earlier = {"run.date": "then", "reader.ready_s": 4, "reader.ready_s.0.1gb": 1, "filling.present.9s": 1}
    run = {"run.date": "now", "run.rounds": 2, "run.mode": "quick", "machine.cores": 2, "machine.processor": "x"}
    figures = {"reader.ready_s.4gb": 2, "filling.present.3s": 1}
    merged = dict(results.merge(earlier, run | figures, ["attach"]))
    note = str(merged.pop("run.attach"))
    assert "measured on now" in note
    assert "quick run" in note
    assert merged == {"run.date": "then", "reader.ready_s": 4, **figures}


def test_a_size_that_the_disk_cannot_hold_is_left_out_and_named() -> None:
    said: list[str] = []
    assert attach.choose_sizes([1, 16], 40 * attach.GB, said.append) == [1]
    assert said == ["16 GB are left out: they need 82 GB of disk, --directory has 40"]


def test_another_figure_makes_another_page() -> None:
    page, found = results.PAGE.read_text(), dict(results.read())
    found["lag.p50_ms"] = 98765.0
    assert "98765" in results.render_page(page, found)


def test_a_ratio_within_the_noise_is_not_published() -> None:
    found = {**results.read(), "insights.tps_ratio": 1.1357, "insights.tps_ratio.min": 0.9, "insights.tps_ratio.max": 2}
    page = results.render_page(results.PAGE.read_text(), found)
    assert ("1.1357" in page, "no measurable difference (0.9 to 2)" in page) == (False, True)
    assert ">1.14<" not in chart.render_ratios(found)
    assert ">1.14<" in chart.render_ratios({**found, "insights.tps_ratio.min": 1.01})


def test_the_results_are_one_flat_object_with_what_was_promised() -> None:
    found = results.read()
    assert [key for key in WANTED if key not in found] == []
    assert all(isinstance(value, str | int | float) for value in found.values())


def test_a_page_without_its_marks_is_refused() -> None:
    with pytest.raises(ValueError, match="begin results"):
        results.render_page("# Performance\n", results.read())


def test_the_median_is_that_of_the_ratios_and_not_of_the_figures() -> None:
    slow_then_fast = [10.0, 100.0, 1000.0]
    assert ratio([20.0, 150.0, 3000.0], slow_then_fast) == 2.0


def test_each_round_begins_with_another_configuration() -> None:
    assert [order("abc", number) for number in range(4)] == [list("abc"), list("bca"), list("cab"), list("abc")]


def test_rounds_become_ratios_and_medians() -> None:
    def rates(*each: float) -> list[Sample]:
        return [Sample(measured=PgBenchResult(tps=tps, latency_ms=1000 / tps, transactions=1)) for tps in each]

    summary = tpcb.summarise({1: {"borealis": rates(30, 60), "any4": rates(20, 30), "fsync": rates(60, 60)}})
    assert summary["tpcb.c1.vs_any4"] == 1.75
    assert (summary["tpcb.c1.vs_any4.min"], summary["tpcb.c1.vs_any4.max"]) == (1.5, 2.0)
    assert summary["tpcb.c1.vs_fsync"] == 0.75
    assert summary["tpcb.c1.borealis.tps"] == 45


def samples(used: dict[str, float], *latencies: float) -> list[Sample]:
    measured = PgBenchResult(tps=1, latency_ms=1, transactions=len(latencies), latencies=latencies)
    return [Sample(measured=measured, used=used)]


def test_latencies_are_pooled_and_their_ratio_is_told() -> None:
    found = {16: {"borealis": samples({}, 1, 2, 3, 9), "any4": samples({}, 1, 1, 1, 3)}, 64: {"any4": samples({}, 1)}}
    figures = tpcb.latencies(found)
    assert (figures["latency.c16.borealis.p50_ms"], figures["latency.c16.borealis.p999_ms"]) == (3, 9)
    assert figures["latency.c16.p99_ratio"] == 3
    assert not any("c64" in key for key in figures)


def test_processor_time_is_told_for_a_thousand_commits() -> None:
    figures = tpcb.processor({1: {"borealis": samples({"postgres": 0.5, "log writer": 0.25}, *[1.0] * 500)}})
    assert figures == {
        "cpu.c1.borealis.postgres_s": 1.0, "cpu.c1.borealis.log_writer_s": 0.5, "cpu.c1.borealis.all_s": 1.5,
    }  # fmt: skip


def test_pgbenchs_log_is_read() -> None:
    assert pgbench.parse_log(["0 1 2431 0 1700 5\n1 1 100 0 1700 6\n", "2 1 7 0 1700 7\n"]) == (2.431, 0.1, 0.007)
    with pytest.raises(BenchmarkFailed):
        percentile([], 0.99)


@pytest.mark.parametrize(
    ("command", "group"),
    [
        ("/v/bin/python /v/bin/borealis-storage", "storage nodes"),
        ("/v/bin/python -I -S /x/shim.py borealis-storage", ""),
        ("/v/bin/python /v/bin/borealis-agent", "log writer"),
        ("postgres: bench-instance-0: walsender borealis [local] streaming", "walsenders"),
        ("postgres: bench app 127.0.0.1(5) COMMIT", "postgres"),
        ("/usr/lib/postgresql/15/bin/postgres -D /d", "postgres"),
        ("/usr/lib/postgresql/15/bin/pg_receivewal --slot copy0", "receivers"),
        ("pgbench --client=4", ""),
        ("/v/bin/python /v/bin/borealis-operator", ""),
    ],
)
def test_processes_are_told_apart(command: str, group: str) -> None:
    assert usage.group(command) == group


def test_the_time_of_a_backend_that_ended_is_its_postmasters() -> None:
    stat = "7 (a) b) S 3 " + " ".join(["0"] * 9) + " 100 50 30 20 0"
    process = usage.parse(7, stat, "postgres -D x")
    assert (process.pid, process.parent) == (7, 3)
    assert usage.totals([process])["postgres"] == pytest.approx(200 * usage.TICK_S)
    agent = usage.parse(8, stat, "borealis-agent")
    assert usage.totals([agent])["log writer"] == pytest.approx(150 * usage.TICK_S)


METRICS = """\
borealis_storage_state{state="catching-up"} 0.0
borealis_storage_state{state="current"} 1.0
borealis_storage_flush_lsn 1.6777216e+07
borealis_storage_durable_lsn 12.0
"""


def test_a_members_standing_is_read_from_its_metrics() -> None:
    assert members.parse(METRICS) == MemberReport(current=True, flush=1 << 24, durable=12)
    assert not members.parse(METRICS.replace("} 1.0", "} 0.0")).current


@pytest.fixture
def sleeper() -> Iterator[Member]:
    process = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    yield Member(name="m", pid=process.pid, address="", node="")
    process.kill()
    process.communicate()


def state(member: Member) -> str:
    return Path(f"/proc/{member.pid}/stat").read_text().rpartition(")")[2].split()[0]


def await_state(member: Member, *, stopped: bool) -> None:
    eventually_sync(lambda: (state(member) == "T") is stopped, lambda: state(member))


def held_up_and_failed(ail: Callable[[Sequence[Member]], AbstractContextManager[None]], member: Member) -> None:
    with ail([member]):
        await_state(member, stopped=True)
        raise BenchmarkFailed("meanwhile")


@pytest.mark.parametrize("ail", [members.frozen, members.delayed])
def test_a_member_that_was_held_up_goes_on_whatever_happens(
    sleeper: Member, ail: Callable[[Sequence[Member]], AbstractContextManager[None]]
) -> None:
    with pytest.raises(BenchmarkFailed):
        held_up_and_failed(ail, sleeper)
    await_state(sleeper, stopped=False)


def test_ailing_rounds_become_ratios_to_the_healthy_ones() -> None:
    rounds = {"healthy": [2.0, 4.0], "delayed": [3.0, 4.0], "frozen": [2.0, 6.0]}
    figures = gray.summarise({**rounds, **{f"{case}.p50": [1.0, 1.0] for case in rounds}})
    assert figures["gray.commit_p99_ratio"] == 1.25
    assert figures["gray.frozen_p99_ratio"] == 1.25
    assert figures["gray.healthy.p99_ms"] == 3


def test_a_repair_becomes_rates_and_ratios() -> None:
    idle = MemberReturn(megabytes=100, seconds=2, away_s=3, answered_at=1)
    loaded = MemberReturn(megabytes=25, seconds=2.5, away_s=4, answered_at=1)
    figures = repair.summarise(
        RepairTimes(
            idle=[idle] * 3,
            copied_mb_s=[200, 50, 100],
            loaded=[LoadedReturn(back=loaded, healthy_ms=4, starting_ms=20, during_ms=during) for during in (8, 4, 12)],
        )
    )
    assert (figures["repair.vs_copy"], figures["repair.mb_s"], figures["repair.commit_p99_ratio"]) == (0.5, 50, 2)
    assert (figures["repair.vs_copy.min"], figures["repair.vs_copy.max"], figures["repair.copy_mb_s"]) == (0.25, 1, 100)
    assert (figures["repair.loaded.mb_s"], figures["repair.until_current_s"]) == (10, 3)
    assert (figures["repair.commit_p99_ratio.max"], figures["repair.start_p99_ratio"]) == (3, 5)


def test_commits_of_a_members_start_are_told_apart_from_those_of_its_repair() -> None:
    slices = [CommitSlice(began=began, taken=(began,) * 3) for began in (10.0, 11.0, 12.0, 13.0)]
    starting, during = repair.split(slices, 11.5)
    assert (repair.p99(starting), repair.p99(during)) == (11, 13)
    assert [each.began for each in during] == [12, 13]
    assert repair.split(slices[:1], 10.5) == (slices[:1], slices[:1])  # nothing began afterwards


def test_as_much_journal_is_copied_as_was_missing(tmp_path: Path) -> None:
    for number in range(5):
        (tmp_path / f"{number}.log").write_bytes(bytes(100))
        os.utime(tmp_path / f"{number}.log", (number, number))
    assert [path.name for path in repair.newest(tmp_path, 150)] == ["4.log", "3.log"]
    with pytest.raises(BenchmarkFailed):
        repair.newest(tmp_path / "none", 1)


def test_a_copy_is_compared_round_by_round() -> None:
    figures = bulk.summarise({"borealis": [50.0, 40.0], "any4": [100.0, 50.0]})
    assert (figures["copy.vs_any4"], figures["copy.vs_any4.min"], figures["copy.vs_any4.max"]) == (0.65, 0.5, 0.8)


def turn(tps: float, transactions: int, wal_bytes: int, longest_ms: float) -> Turn:
    return Turn(tps=tps, transactions=transactions, wal_bytes=wal_bytes, longest_ms=longest_ms)


def test_turns_of_the_long_run_become_ratios_and_log_a_transaction() -> None:
    ours, theirs = [turn(120, 100, 60_000, 80), turn(130, 300, 140_000, 70)], [turn(100, 10, 50_000, 90)] * 2
    figures = sustained.summarise({"borealis": ours, "any4": theirs, "any4tls": [turn(60, 5, 50_000, 300)] * 2})
    assert (figures["sustained.c16.vs_any4"], figures["sustained.c16.vs_any4.max"]) == (1.25, 1.3)
    assert (figures["sustained.c16.vs_any4tls.min"], figures["sustained.c16.borealis.tps"]) == (2, 125)
    assert (figures["sustained.c16.wal_bytes"], figures["sustained.c16.max_ms"]) == (500, 80)
    assert (figures["sustained.c16.any4.wal_bytes"], figures["sustained.c16.any4tls.max_ms"]) == (5000, 300)


def page_round(tps: float, written: int, used: float) -> Round:
    return Round(tps=tps, p99_ms=1000 / tps, commits=500, log_bytes=1000, written_bytes=written, materializer_s=used)


def test_what_pages_cost_is_the_difference_to_rounds_without_the_materializer() -> None:
    rounds = {"with": [page_round(90, 9000, 1.0), page_round(80, 7500, 2.0)], "without": [page_round(100, 6500, 0)] * 2}
    figures = pages.summarise(rounds)
    assert (figures["pages.tps_ratio"], figures["pages.tps_ratio.min"]) == (0.85, 0.8)
    assert (figures["log.written_per_wal"], figures["pages.written_per_wal"]) == (6.5, 1.75)
    assert figures["pages.materializer_s"] == 3


def test_a_history_that_fills_disks_or_slows_attachments_falls_short() -> None:
    good = History(log_bytes=2 * history.GB, most_used=history.CLAIM // 2, most_log=1 << 29, attach_s=[3.0, 4.0])
    assert good.shortcomings() == []
    assert history.summarise(good)["history.most_used"] == 0.5
    bad = History(log_bytes=2 * history.GB, most_used=history.CLAIM, most_log=history.CLAIM, attach_s=[11.0])
    assert bad.shortcomings() == ["a claim was 100% full", "2048 MiB of log were kept", "an attachment took 11.0 s"]


def test_the_files_of_the_fullest_disk_are_measured(tmp_path: Path) -> None:
    for name, size in (("a/journal/1.log", 1 << 20), ("a/blobs/x", 1 << 20), ("b/journal/1.log", 3 << 20)):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(b"x" * size)
    watch = DiskWatch([tmp_path / "a", tmp_path / "b"])
    watch.start()
    eventually_sync(lambda: watch.most_log)
    watch.stop()
    assert 3 << 20 <= watch.most_log <= watch.most_used < 4 << 20


def test_every_part_that_was_measured_is_on_the_page() -> None:
    found = {key: value for key, value in results.read().items() if not key.endswith("gb")}
    reader = NewReader(ready_s=3.5, process_s=3, fetched_mb=40, indexed_ms=7)
    for size in (16, 4):
        found |= attach.summarise_readers(size, [reader]) | attach.summarise_failovers(size, [2.125])
        found |= attach.name_by_size(size, {"reader.native_s": 9.25})
    found |= hydrated.summarise({"tpcb": {"attached": [96.5], "native": [100]}})
    turns = [FillingTurn(at_s=3, tps=50, missing=9), FillingTurn(at_s=6, tps=90, missing=0)]
    use = Reading(cold_mb_s=98.5, native_mb_s=200, tps=[56.25], native_tps=[100], filling=turns)
    found |= reading.summarise(4, use)
    spread = {"": 0.8765, ".min": 0.5, ".max": 0.9}
    for number, script in enumerate(("tpcb", "simple")):
        found |= {f"{script}.c64.vs_any4{what}": value + number for what, value in spread.items()}
        found |= {f"{script}.c64.borealis.{what}": 640 + number for what in ("tps", "latency_ms")}
    found |= {"latency.c1.borealis.p999_ms": 77.125, "latency.c1.borealis.p50_ms": 1, "cpu.c1.any4.all_s": 1.625}
    found |= {"cpu.c1.any4.receivers_s": 0.375, "copy.borealis.mb_s": 55.5, "gray.commit_p99_ratio": 1.0625}
    found |= sustained.summarise({"borealis": [turn(1431, 1, 532, 73)], "any4tls": [turn(1000, 1, 9413, 294)]})
    page = results.render_page(results.PAGE.read_text(), found)
    for figure in (
        "0.8765",
        "1.8765",
        "77.125",
        "1.625",
        "0.375",
        "55.5",
        "98.5",
        "2.12",
        "1.0625",
        "641",
        "532",
        "9413",
        "294",
        "1.431",
        "| 4 | 3.5 | 3.5 | 3 | 40 | 7 | 9.25 | 2.12 | 2.12 |\n| 16 |",
        "0.965",
        "**0.562** (0.562 to 0.562)",
    ):
        assert figure in page, figure


def test_the_lag_under_load_has_a_row_for_each_rate() -> None:
    cases = {"native": 1.0, "readers1": 2.0, "readers5": 3.0}
    lags = {(rate, case): [lag, lag + 0.5, 99.0] for rate in (500, 2000) for case, lag in cases.items()}
    found = LoadedLag(rates={500: 500, 2000: 720}, p50_ms=lags, p99_ms=lags)
    found.writer_s |= {"readers0": [1.0, 1.0], "readers5": [1.25, 1.5]}
    found.storage_s |= {"readers0": [1.0, 1.0], "readers5": [1.0, 1.0]}
    figures = loaded_lag.summarise(found)
    assert (figures["lag.2000tps.p50_ms"], figures["lag.native.500tps.p99_ms"]) == (2.5, 1.5)
    assert (figures["lag.500tps.p99_vs_native"], figures["lag.readers5.500tps.p99_vs_native"]) == (1.67, 2.33)
    assert (figures["lag.writer_processor_ratio"], figures["lag.commit_processor_ratio"]) == (1.375, 1.188)
    page = results.render_page(results.PAGE.read_text(), {**results.read(), **figures})
    assert "| 500 (500) | 2.5 | 2.5 | 3.5 | 3.5 | 1.5 | 1.5 |\n| 720 (2000) |" in page


def test_a_report_of_pgbench_is_read() -> None:
    assert pgbench.parse(REPORT) == PgBenchResult(tps=411.279845, latency_ms=2.431, transactions=1234)


@pytest.mark.parametrize("said", [REPORT.replace("failed transactions: 0", "failed transactions: 7"), "nothing"])
def test_a_report_that_is_no_measurement_is_refused(said: str) -> None:
    with pytest.raises(BenchmarkFailed):
        pgbench.parse(said)


@pytest.mark.parametrize(
    ("since", "until", "longest"),
    [(1.0, 9.0, 3.0), (2.1, 9.0, 3.0), (5.1, 9.0, 1.0), (20.0, 30.0, 0.0)],
    ids=["all", "the gap that it lies in", "behind it", "after the end"],
)
def test_a_gap_is_the_time_between_commits_around_a_kill(since: float, until: float, longest: float) -> None:
    assert failover.longest([1.0, 2.0, 5.0, 6.0], since, until) == longest


def test_the_gap_of_the_last_kill_is_read_from_the_end_of_the_book(tmp_path: Path) -> None:
    lines = [Attempt(id=end, outcome=Outcome.ACKED, start=end, end=end).to_line() for end in (1, 9, 10, 13, 14)]
    (book := tmp_path / "book").write_text("\n".join(['{"run": "r"}', *lines, '{"id": 15, "outc']))
    assert failover.gaps(book, [2.0, 11.0]) == [8, 3]
    assert failover.gaps(book, [2.0], offset=20) == [3]  # within the first attempt


def test_settings_that_differ_are_found_and_an_unknown_reason_is_said() -> None:
    found = settings.differences({"a": {"fsync": "on", "x": "1", "y": "1"}, "b": {"fsync": "off", "x": "2", "y": "1"}})
    assert set(found) == {"settings.fsync", "settings.x"}
    assert found["settings.x"].endswith("no reason is known")


def test_a_busy_machine_is_told_of() -> None:
    said: list[str] = []
    machine.warn_if_busy(0.02, said.append)
    assert said == []
    machine.warn_if_busy(0.5, said.append)
    assert "50%" in said[0]


def test_a_commit_is_followed_to_its_fourth_member() -> None:
    own = {"read": 0, "offered": 10, "sent": 60, "durable": 900, "released": 910}
    own |= {"heard": 500, **{f"heard{n}": 100 * n + 400 for n in range(1, 7)}}
    member = {"write": 130}
    copies = [{**member, "synced": 200 + n, "acked": 300 + n} for n in range(6)]
    path = stages.trace_piece(own, copies)
    assert path is not None
    assert (path["synced"], path["acked"], path["heard"]) == (203, 303, 800)
    assert stages.trace_piece(own, copies[:3]) is None


def test_the_lag_of_a_region_is_that_of_each_row_from_its_commit() -> None:
    figures = regions.summarise_lag([1.0, 2.0, 3.0], [1.05, 2.2, 3.1])
    assert [figures[f"global.lag.{what}"] for what in ("p50_ms", "p99_ms", "probes")] == [100, 200, 3]
