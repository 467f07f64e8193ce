"""The results file, and the page that shows it. The results are one flat object.

Invariant: docs/reference/performance.md has no figures but those of latest.json and of the report of the scenarios on
kind. A test of the repository compares them.
"""

import json
import math
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from benchmarks import tables
from benchmarks.machine import QUIET_BUSY
from benchmarks.mysql import tables as mysql_tables
from benchmarks.peer import tables as peer_tables
from benchmarks.tables import Results
from tools.markdown_blocks import fill_blocks, join_paragraphs, render_table

ROOT: Final = Path(__file__).resolve().parent.parent
LATEST: Final = ROOT / "benchmarks" / "results" / "latest.json"
SCENARIOS: Final = ROOT / "e2e" / "reports" / "scenarios.json"
PAGE: Final = ROOT / "docs/reference/performance.md"
PICTURE: Final = ROOT / "docs/reference/filling.svg"
CHART: Final = ROOT / "docs/reference/ratios.svg"
_POINT: Final = re.compile(r"\.[0-9.]+(gb|s)$")  # the end of a key in a series
_BLOCKS: Final = {**peer_tables.BLOCKS, **tables.BLOCKS, **mysql_tables.BLOCKS}
_DOUBT: Final = "**Not to be quoted**"


def write(results: Results, path: Path) -> None:
    """Replace the file atomically."""
    new = path.with_suffix(".new")
    new.write_text(json.dumps(results, indent=2) + "\n")
    os.replace(new, path)


def read(path: Path = LATEST) -> Results:
    """Read a file of results."""
    found: dict[str, str | float] = json.loads(path.read_text())
    return found


def merge(earlier: Results, later: Results, parts: Sequence[str]) -> Results:
    """Return the results of a whole run with the figures of a later run of some parts, and a note on each part.

    A series over sizes or seconds is replaced as a whole.
    """
    figures = {key: value for key, value in later.items() if not key.startswith(("machine.", "run."))}
    return {**_keep(earlier, figures), **figures, **{f"run.{part}": _describe_run(later) for part in parts}}


def fill_in(earlier: Results, later: Results, parts: Sequence[str]) -> Results:
    """Return the results of a whole run that lacks some parts, with their earlier figures and a note on each."""
    kept = {key: value for key, value in _keep(earlier, later).items() if not key.startswith(("machine.", "run."))}
    return {**kept, **later, **{f"run.{part}": earlier.get(f"run.{part}", _describe_run(earlier)) for part in parts}}


def _keep(earlier: Results, later: Results) -> Results:
    """Return the earlier figures without the points of each series that was measured again."""
    measured = {_POINT.sub(".*", key) for key in later}
    return {key: value for key, value in earlier.items() if key in later or _POINT.sub(".*", key) not in measured}


def _describe_run(results: Results) -> str:
    machine = f"{results['machine.cores']} cores of {results['machine.processor']}"
    return f"measured on {results['run.date']}, {machine}. {_caveat(results)}".strip()


def render_page(text: str, results: Results) -> str:
    """Return the page with its blocks rendered anew. Raise ValueError if it lacks a block."""
    blocks = {"results": _caveat(results), "scenarios": _render_scenarios(), "machine": _render_machine(results)}
    for name, (part, renderers) in _BLOCKS.items():
        shown = join_paragraphs(render(results) for render in renderers)
        blocks[name] = join_paragraphs(
            (shown, _render_note(results, part) if shown else f"Part `{part}`, not measured.")
        )
    return fill_blocks(text, blocks)


def _render_note(results: Results, part: str) -> str:
    """Return the line below a part's tables: its sizes, its date, and how long it took."""
    sizes, took = (results.get(f"part.{part}.{what}") for what in ("sizes", "took_s"))
    note = results.get(f"run.{part}", f"measured on {results['run.date']}.")
    return f"Part `{part}`{f' ({sizes})' if sizes else ''}, {note}{'' if took is None else f' It took {took} s.'}"


def _caveat(results: Results) -> str:
    """Return a warning above the tables if the figures are from a quick run or a busy machine."""
    reasons = []
    if results.get("run.mode") not in ("full", "long"):
        reasons.append("from a quick run")
    if (share := float(results.get("machine.busy_before", 0))) > QUIET_BUSY:
        reasons.append(f"from a machine of which other work used {share:.0%}")
    return f"{_DOUBT}: these figures are {' and '.join(reasons)}." if reasons else ""


def _render_scenarios() -> str:
    """Return the table of the scenarios on kind whose main figure is the longest time without a commit."""
    rows = (
        (
            each["name"],
            f"{each['seconds']:.1f}",
            str(each.get("limit") or ""),
            *map(str, (each["acked"], each["unknown"] + each["refused"], each["lost"], each["outcome"])),
        )
        for each in sorted(json.loads(SCENARIOS.read_text()), key=lambda each: each.get("limit") or math.inf)
        # Only the audit of a ledger counts unknown outcomes. No client commits during a restore or a stop
        if "unknown" in each and each.keys().isdisjoint(("seconds_to_restore", "seconds_to_stop"))
    )
    head = ("scenario", "longest time without a commit, s", "limit, s", "commits", "errors", "lost", "outcome")
    return render_table(head, rows)


def _render_machine(results: Results) -> str:
    """Return the table of the machine and of the last whole run. The notes on single parts stand at their tables."""
    notes = {f"run.{part}" for part, _ in _BLOCKS.values()}
    shown = (key for key in results if key.startswith(("machine.", "run.")) and key not in notes)
    rows = ((key.partition(".")[2], str(results[key])) for key in shown)
    return render_table(("machine and last whole run", ""), rows)
