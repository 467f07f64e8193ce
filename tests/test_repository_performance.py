"""The pages show the figures of the results, and the benchmarks calculate correctly."""

import os
from pathlib import Path
from subprocess import PIPE, Popen
from unittest import mock
from xml.etree import ElementTree

import pytest
from borealis_local.ledger.book import Attempt, Outcome

from benchmarks import chart, machine, members, pgbench, results, steady_state, tables, usage
from benchmarks.members import MemberReport
from benchmarks.mysql import sysbench
from benchmarks.parts import failover, idle
from benchmarks.pgbench import PgBenchResult
from benchmarks.pinning import pinned
from benchmarks.processes import BenchmarkFailed
from benchmarks.recovery.events import require_answers
from benchmarks.rounds import compare, is_noise, percentile
from benchmarks.run import SIZES
from benchmarks.sides import Side
from benchmarks.usage import Process

REPORT = """\
pgbench (15.1)
number of transactions actually processed: 1234
number of failed transactions: 0 (0.000%)
latency average = 2.431 ms
initial connection time = 9.018 ms
tps = 411.279845 (without initial connection time)
"""
SYSBENCH = """\
    transactions:                        1234   (411.28 per sec.)
         avg:                                   38.75
"""


def compare_rates(key, ours, theirs):
    sides = iter(ours), iter(theirs)
    return compare(key, *sides, lambda side: {"": next(side)}, len(ours), print)


def measure_anew(part, key, ours, theirs):
    """Return the results with another comparison, from the processor of the README's table."""
    found = results.read()
    return {**found, **compare_rates(key, ours, theirs), f"part.{part}": found["part.undo-peer"]}


def test_the_pages_are_made_from_the_results():
    assert [path for path, text in results.render_files(results.read()).items() if path.read_text() != text] == []
    assert len(results.PAGE.read_text().splitlines()) <= 200


def test_the_readme_shows_each_of_its_failovers_on_kubernetes():
    readme = results.README.read_text()
    assert [title for title in tables.HEADLINE_FAILOVERS.values() if f" s {title}" not in readme] == []


def test_another_figure_makes_other_pages():
    texts = results.render_files(measure_anew("sustained-large", "sustained.large", [777, 777], [100, 101, 100]))
    assert all("| 777 | 100 | **7.73** (7.73 to 7.73) |" in texts[path] for path in (results.PAGE, results.README))


def test_the_readme_has_the_figures_of_one_processor():
    found = measure_anew("sustained-large", "sustained.large", [777, 777], [100, 101, 100])
    texts = results.render_files({**found, "part.sustained-large": "2027-01-01, another, PostgreSQL 17.10, 2 rounds"})
    assert ["| 777 |" in texts[path] for path in (results.PAGE, results.README)] == [True, False]


def test_a_turn_is_compared_with_the_two_around_it_and_those_with_each_other():
    assert compare_rates("k", [30, 90, 50], [10, 20, 40, 10]) == {
        "k.ours": 50, "k.peer": 25, "k.ratio": 2, "k.ratio.min": 2, "k.ratio.max": 3, "k.control": 4,
    }  # fmt: skip


@pytest.mark.parametrize(
    ("ours", "theirs", "noise"),
    [
        ([130, 130], [100, 110, 100], False),
        ([80, 80], [100, 110, 100], False),
        ([112, 112], [100, 110, 100], True),
        ([98, 98], [100, 110, 100], True),
        ([200, 200, 90], [100, 100, 100, 100], True),
    ],
    ids=["faster", "slower", "within the control", "within it, slower", "the rounds disagree"],
)
def test_a_ratio_within_the_noise_is_not_published(ours, theirs, noise):
    found = compare_rates("reads", ours, theirs)
    assert is_noise(found, "reads") is noise
    block = tables.render_blocks({**results.read(), **found})["reads"]
    assert (tables.NOISE in block.splitlines()[2]) is noise


def test_a_round_is_repeated_if_the_peer_differs_from_itself():
    found = compare(
        "k", iter([200, 999, 100]), iter([100, 100, 50, 50]), lambda it: {"": next(it)}, 2, print, repeats=5
    )
    assert (found["k.ratio.min"], found["k.ratio.max"], found["k.control"]) == (2, 2, 1)


@pytest.mark.parametrize(
    ("rates", "kept"), [((60, 62, 10), [0, 1]), ((40, 60, 62, 10), [1, 2]), ((1, 2, 4, 8), [2, 3])]
)
def test_a_sustained_load_goes_on_while_the_peer_differs_from_itself(rates, kept):
    numbered = ({"": number} for number in range(len(rates)))
    ours, peer = steady_state.take_rounds(numbered, ({"": rate} for rate in rates), rounds=2, repeats=2)
    assert [window[""] for window in ours] == kept
    assert [window[""] for window in peer] == [rates[number] for number in kept]


def test_a_comparison_whose_control_stays_large_is_inconclusive():
    found = compare_rates("reads", [900, 900], [100, 116, 100])
    assert f"| {tables.INCONCLUSIVE} |" in tables.render_blocks({**results.read(), **found})["reads"].splitlines()[2]
    assert "<circle" not in chart.render_ratios(found)


@pytest.mark.parametrize(
    ("ours", "theirs", "shown"),
    [
        ([2, 2], [8, 12, 8], "**0.20**"),
        ([50, 50], [8, 12, 8], "**5.00**"),
        ([5, 5], [8, 12, 8], tables.INCONCLUSIVE),
        ([1, 1, 9], [8, 12, 8, 12], tables.INCONCLUSIVE),
        ([10, 10], [10, 11, 10], tables.NOISE),
    ],
    ids=["far faster", "far slower", "near the control", "one round is near", "within a small control"],
)
def test_the_ratio_of_an_event_is_published_if_it_lies_far_outside_a_large_control(ours, theirs, shown):
    texts = results.render_files(measure_anew("recovery-large", "recovery.large.clone", ours, theirs))
    assert shown in next(line for line in texts[results.RECOVERY_PAGE].splitlines() if line.startswith("| a clone |"))
    in_readme = [shown in line for line in texts[results.README].splitlines() if line.startswith("| a clone, s |")]
    assert in_readme == ([] if shown == tables.INCONCLUSIVE else [True])


def test_a_wrong_answer_after_an_event_fails_the_part():
    database = mock.Mock(ask=lambda _: ["7"])
    require_answers(database, {"SELECT mark": 7})
    with pytest.raises(BenchmarkFailed):
        require_answers(database, {"SELECT mark": 8})


def test_the_parts_are_grouped_by_processor_and_version():
    found = {
        "machine.cores": 2,
        "machine.memory_gib": 1,
        "part.a": "Monday, Z80, PostgreSQL 15.1",
        "part.b": "Monday, Z80, PostgreSQL 17.1, 3 rounds",
        "part.c": "Friday, Z80, 3 rounds, PostgreSQL 17.1",
        "part.d": "Friday, Z80, PostgreSQL 17.1, 5 rounds, **busy**",
    }
    assert tables.render_blocks(found)["machine"].splitlines()[4:] == [
        "| Z80 | 17.1 | `b`, `c` (3 rounds); `d` (5 rounds, **busy**) |",
        "| Z80 | 15.1 | `a` |",
    ]


def test_the_bound_stands_beside_a_rate():
    def bound(peer):
        return mock.patch.dict(peer, {"": 300})

    found = compare("pinned.c1", {"": 200}, {"": 100}, dict, 2, print, bound=bound)
    row = "| 200 | 100 | **2.00** (2.00 to 2.00) | 3.00 | 1.00 |"
    assert row in tables.render_blocks({**results.read(), **found})["pinned"]


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two cores")
def test_only_the_writer_and_its_clients_share_the_first_core():
    cores = os.sched_getaffinity(0)
    with Popen(["cat"], stdin=PIPE) as writer, Popen(["cat"], stdin=PIPE) as replica:
        pids = [writer.pid, replica.pid]
        with pinned(Side(writer=None, replicas=[], pids=pids, await_replay=print)):
            assert os.sched_getaffinity(0) == os.sched_getaffinity(writer.pid) == {min(cores)}
            assert os.sched_getaffinity(replica.pid) == cores - {min(cores)}
        assert [os.sched_getaffinity(pid) for pid in (0, *pids)] == [cores] * 3


def test_the_chart_places_a_ratio_and_its_spread_around_the_line_at_one():
    found = compare_rates("reads", [25, 100, 400], [100] * 4) | compare_rates("cold.reads", [400], [100] * 2)
    shapes = [each.attrib for each in ElementTree.fromstring(chart.render_ratios(found))]
    (dot,) = (each for each in shapes if "cx" in each)
    lines = [each["d"] for each in shapes if each.get("stroke") == chart.INK]
    (bar,) = (each["d"] for each in shapes if each.get("stroke") == chart.NOISE)
    assert {line.split()[0] for line in lines} == {f"M{(chart.LEFT + chart.RIGHT) // 2}"}
    assert int(dot["cx"]) == chart.RIGHT
    assert (bar.split()[0], bar.partition("H")[2]) == (f"M{chart.LEFT}", str(chart.RIGHT))


def test_the_processor_a_quick_run_and_a_busy_machine_are_noted_with_each_part():
    machine = {"machine.busy_before": 0.5, "machine.processor": "Z80", "machine.postgresql": "17.1"}
    (note,) = results.describe_part("lag", SIZES["quick"], machine, "today").values()
    assert ("not to be quoted" in note, "50%" in note, "Z80" in note) == (True, True, True)


@pytest.mark.parametrize(
    ("command", "group"),
    [
        ("/v/bin/python /v/bin/borealis-storage", "storage"),
        ("/v/bin/python -I -S /x/shim.py borealis-storage", ""),
        ("/v/bin/python /v/bin/borealis-materializer", "agents"),
        ("postgres: bench app 127.0.0.1(5) COMMIT", "postgres"),
        ("/usr/lib/postgresql/15/bin/postgres -D /d", "postgres"),
        ("pgbench --client=4", ""),
        ("/v/bin/python /v/bin/borealis-operator", ""),
    ],
)
def test_processes_are_told_apart(command, group):
    assert idle.classify(command) == group


def test_the_time_of_a_backend_that_ended_is_its_postmasters():
    process = usage.parse(7, "7 (a) b) S 3 " + " ".join(["0"] * 9) + " 100 50 30 20 0", "postgres -D x")
    assert (process.pid, process.parent) == (7, 3)
    assert usage.totals_by_root({7: "postgres"}, [process])["postgres"] == pytest.approx(200 * usage.TICK_S)


def test_a_report_of_sysbench_is_read_unless_it_has_no_transactions():
    assert sysbench.parse(SYSBENCH) == sysbench.SysbenchResult(tps=411.28, latency_ms=38.75, transactions=1234)
    with pytest.raises(BenchmarkFailed):
        sysbench.parse(SYSBENCH.replace("1234 ", "0 "))


def test_a_process_counts_once_and_for_its_nearest_root() -> None:
    parents = {2: 1, 3: 2, 4: 3, 5: 1, 6: 5}
    processes = [Process(pid=pid, parent=parent, command="", own_s=pid, reaped_s=10) for pid, parent in parents.items()]
    found = usage.totals_by_root({2: "agent", 3: "mysqld", 5: "replicas"}, processes * 2)
    assert found == {"agent": 12, "mysqld": 27, "replicas": 31}


def test_pgbenchs_log_is_read() -> None:
    assert pgbench.parse_log(["0 1 2431 0 1700 5\n1 1 100 0 1700 6\n", "2 1 7 0 1700 7\n"]) == (2.431, 0.1, 0.007)
    with pytest.raises(BenchmarkFailed):
        percentile([], 0.99)


METRICS = """\
borealis_storage_state{state="catching-up"} 0.0
borealis_storage_state{state="current"} 1.0
borealis_storage_flush_lsn 1.6777216e+07
borealis_storage_durable_lsn 12.0
"""


def test_a_members_standing_is_read_from_its_metrics() -> None:
    assert members.parse(METRICS) == MemberReport(current=True, flush=1 << 24, durable=12)
    assert not members.parse(METRICS.replace("} 1.0", "} 0.0")).current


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


def test_a_busy_machine_is_told_of() -> None:
    said: list[str] = []
    machine.warn_if_busy(0.02, said.append)
    assert said == []
    machine.warn_if_busy(0.5, said.append)
    assert "50%" in said[0]
