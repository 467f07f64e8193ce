"""A measured figure stands in performance.md or recovery-times.md. Other pages link to it, and agree with it.

A figure is known by its decimal point, beside a unit of time, a rate or "times". Configured values are whole numbers.
"""

import re
from pathlib import Path

import pytest

from tests.repository import ROOT, texts

MEASURED = (Path("docs/reference/performance.md"), Path("docs/reference/recovery-times.md"))
HISTORY = "CHANGELOG.md"
NUMBER = r"\d+(?:\.\d+)?"
FIGURE = re.compile(
    rf"(?<![\w.])({NUMBER}(?:(?: to |, | and | or ){NUMBER})*) ?(?:[mµ]?s|seconds|MB/s|tps|times|×|x)(?![\w/])"
)
NO_PROSE = re.compile(r"<!-- begin .+?<!-- end .+?-->|```.+?```|`[^`\n]+`", re.DOTALL)
LINK = re.compile(r"\[([^]]*)\]\([^)]*(?:performance|recovery-times)\.md[^)]*\)")


def read_measured():
    return "\n".join((ROOT / path).read_text(encoding="utf-8") for path in MEASURED)


def find_figures(text):
    return [number for found in FIGURE.findall(text) for number in re.findall(NUMBER, found) if "." in number]


def is_measured(figure, page):
    """Return whether a figure is one of the page's, rounded to as many digits as it has."""
    half = 0.5001 * 10 ** -len(figure.partition(".")[2])
    return any(abs(float(number) - float(figure)) <= half for number in re.findall(NUMBER, page))


def find_faults(text, page, *, headlines=False):
    prose = " ".join(NO_PROSE.sub("", text).split())
    unlinked = [] if headlines else find_figures(LINK.sub("", prose))
    # In a headline every number with a decimal point is a figure, unless it is a version
    bare = re.findall(r"\| \**(\d+\.\d+)(?![\d.])", prose) if headlines else []
    wrong = [figure for figure in (*find_figures(prose), *bare) if not is_measured(figure, page)]
    return [f"{figure} is no link to performance.md" for figure in unlinked] + [f"{f} is not measured" for f in wrong]


def test_figures_outside_the_performance_page_link_to_it_and_agree_with_it():
    page = read_measured()
    faults = [
        f"{path}: {fault}"
        for path, text in texts(".md").items()
        if path not in MEASURED and not str(path).startswith(HISTORY)
        for fault in find_faults(text, page, headlines=path == Path("README.md"))
    ]
    assert not faults, "write a configured value as a whole number (500 ms):\n" + "\n".join(faults)


def test_the_performance_page_has_no_typed_figure():
    assert find_figures(NO_PROSE.sub("", read_measured())) == []


@pytest.mark.parametrize(
    ("text", "headlines", "faults"),
    [
        ("takes [0.7 s](performance.md#failover)", False, []),
        ("takes 0.7 s", True, []),
        ("PostgreSQL 15.18 waits 5 s, see `sleep 0.5 s`", False, []),
        ("takes 0.7 s", False, ["0.7 is no link to performance.md"]),
        ("makes [1.03 to\n1.4 times](performance.md) the commits", False, ["1.4 is not measured"]),
        ("| commits | 0.75 of the peer |", True, ["0.75 is not measured"]),
    ],
)
def test_what_counts_as_a_fault(text, headlines, faults):
    assert find_faults(text, "| 0.69 | 1.03 |", headlines=headlines) == faults
