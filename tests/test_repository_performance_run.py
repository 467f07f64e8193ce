"""A run of the benchmarks goes on after a failure and keeps its figures, and the page opens with what it found."""

import signal
from collections.abc import Callable
from xml.etree import ElementTree

import pytest

from benchmarks import chart, limits, results
from benchmarks.plan.course import Course, Group, collect_figures
from benchmarks.plan.parts import PARTS
from benchmarks.plan.sizes import FULL, SIZES, describe_parts
from benchmarks.processes import BenchmarkFailed
from benchmarks.tables import Results

RUN = {"run.date": "now", "run.mode": "full", "machine.cores": 2, "machine.processor": "new"}


def fail() -> Results:
    raise BenchmarkFailed("no luck")


def make_group(course: Course, **parts: Callable[[], Results]) -> Group:
    def measure() -> None:
        for part, each in parts.items():
            course.attempt(part, each)

    return Group(parts=tuple(parts), measure=measure, planned_s=1)


def test_a_failure_costs_only_its_part_and_each_part_is_saved() -> None:
    saved: list[list[str]] = []
    course = Course("abcd", print, lambda course: saved.append(list(course.figures)))
    first = make_group(course, a=lambda: {"x": 1}, b=fail, unwanted=fail, c=lambda: {"y": 2})
    course.follow([first, make_group(course, d=lambda: {"z": 1 / 0})])
    assert saved[:3] == [["a"], ["a"], ["a", "c"]]
    assert (course.incomplete, course.failures["b"]) == (["b", "d"], "no luck")
    assert "ZeroDivisionError" in course.failures["d"]
    found = collect_figures(course, {"a": "small"})
    assert set(found) == {"x", "y", "part.a.took_s", "part.c.took_s", "part.a.sizes"}


def test_shared_servers_that_fail_cost_the_parts_that_are_not_complete() -> None:
    course = Course("abcd", print, lambda _: None)

    def measure() -> None:
        course.attempt("a", lambda: {"x": 1})
        course.attempt("b", lambda: {"y": 1}, last=False)
        fail()

    course.follow([Group(parts=("a", "b", "c"), measure=measure, planned_s=1), make_group(course, d=dict)])
    assert (course.incomplete, list(course.figures)) == (["b", "c"], ["a", "b", "d"])


def test_a_part_that_hangs_is_given_up_and_none_begins_after_the_time() -> None:
    def hang() -> Results:
        while True:
            signal.pause()

    course = Course("ab", print, lambda _: None)
    course.follow([make_group(course, a=hang), make_group(course, b=fail)], seconds=0.2)
    assert course.failures == {"a": "given up after 0 s", "b": "the run has no time left"}


def test_a_whole_run_keeps_earlier_figures_and_notes_only_for_the_parts_that_it_lacks() -> None:
    earlier = {**RUN, "run.date": "then", "machine.processor": "old", "run.lag": "of old", "run.rpo": "of old"}
    earlier |= {"rpo.kills": 20, "clone_s.4gb": 9}
    assert results.fill_in(earlier, {**RUN, "clone_s.1gb": 2}, ["rpo", "gray"]) == {
        **RUN, "clone_s.1gb": 2, "rpo.kills": 20, "run.rpo": "of old", "run.gray": "measured on then, 2 cores of old.",
    }  # fmt: skip


def test_each_part_has_a_table_with_its_sizes_and_its_seconds() -> None:
    found = {**results.read(), "run.gray": "measured then.", "part.gray.sizes": "9 MB", "part.gray.took_s": 7}
    page = results.render_page(results.PAGE.read_text(), found)
    assert "Part `gray` (9 MB), measured then. It took 7 s." in page
    assert [part for part in PARTS if f"Part `{part}`" not in page] == []


@pytest.mark.parametrize("mode", SIZES)
def test_the_sizes_fit_together(mode: str) -> None:
    size = SIZES[mode]
    assert set(describe_parts(size)) <= set(PARTS)
    assert size.tables_gb in size.database_gb


def test_the_default_run_has_the_sizes_that_the_limits_name() -> None:
    assert ({1, 8} <= set(FULL.database_gb), FULL.clones, FULL.mysql.database_gb) == (True, 15, 4)


def test_only_a_measured_figure_beyond_its_limit_is_named() -> None:
    missed = limits.find_shortcomings(limits.POSTGRESQL, {"idle.mib": 500, "idle.cpu_percent": 3.5})
    assert missed == ["idle.cpu_percent is 3.5, and should be at most 3"]


def test_the_chart_places_a_ratio_and_its_spread_around_the_line_at_one() -> None:
    found = {"copy.vs_any4": 1, "copy.vs_any4.min": 0.25, "copy.vs_any4.max": 4, "proxy.tps_ratio": 4}
    shapes = [each.attrib for each in ElementTree.fromstring(chart.render_ratios(found))]
    (dot,) = (each for each in shapes if "cx" in each)
    lines = [each["d"] for each in shapes if each.get("stroke") == chart.INK]
    (bar,) = (each["d"] for each in shapes if each.get("stroke") == chart.NOISE)
    assert {line.split()[0] for line in lines} == {f"M{(chart.LEFT + chart.RIGHT) // 2}"}
    assert int(dot["cx"]) == chart.RIGHT
    assert (bar.split()[0], bar.partition("H")[2]) == (f"M{chart.LEFT}", str(chart.RIGHT))
