"""The results file, and the page that shows it. The results are one flat object, and the page has no other source.

Invariant: docs/performance.md shows the figures of latest.json; a test of the repository compares them.
"""

import json
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from benchmarks import tables
from benchmarks.machine import QUIET_BUSY
from benchmarks.tables import Results

ROOT: Final = Path(__file__).resolve().parent.parent
LATEST: Final = ROOT / "benchmarks" / "results" / "latest.json"
PAGE: Final = ROOT / "docs" / "performance.md"
PICTURE: Final = ROOT / "docs" / "filling.svg"
_POINT: Final = re.compile(r"\.[0-9.]+(gb|s)$")  # the end of a key in a series
_DOUBT: Final = "**Not to be quoted**"
_SECTIONS: Final = ("results", "stages", "settings", "machine")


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
    measured = {_POINT.sub(".*", key) for key in figures}
    kept = {key: value for key, value in earlier.items() if key in figures or _POINT.sub(".*", key) not in measured}
    note = (
        f"measured on {later['run.date']}, {later['machine.cores']} cores of "
        f"{later['machine.processor']}. {_caveat(later).strip()}"
    )
    return {**kept, **figures, **{f"run.{part}": note.strip() for part in parts}}


def render_page(text: str, results: Results) -> str:
    """Return the page with each part between its markers rendered anew; ValueError if a marker is missing."""
    for section in _SECTIONS:
        begin, end = f"<!-- begin {section} -->\n", f"<!-- end {section} -->"
        head, found, rest = text.partition(begin)
        _, closed, tail = rest.partition(end)
        if not found or not closed:
            raise ValueError(f"the page has no part between {begin.strip()} and {end}")
        text = head + begin + _RENDER[section](results) + end + tail
    return text


def render_results(results: Results) -> str:
    """Return the tables of all measurements."""
    doubtful = (
        f"\nPart `{key.partition('.')[2]}` was {note}\n" for key, note in results.items() if _DOUBT in str(note)
    )
    return _caveat(results) + "".join(doubtful) + "".join(render(results) for render in tables.OF_RESULTS)


def _caveat(results: Results) -> str:
    """Return a warning above the tables if the figures are from a quick run or a busy machine."""
    reasons = []
    if results.get("run.mode") != "full":
        reasons.append("from a quick run")
    if (share := float(results.get("machine.busy_before", 0))) > QUIET_BUSY:
        reasons.append(f"from a machine of which other work used {share:.0%}")
    return f"\n{_DOUBT}: these figures are {' and '.join(reasons)}.\n" if reasons else ""


def render_stages(results: Results) -> str:
    """Return the table of the stages of a commit."""
    rows = [(key.partition(".")[2], f"{value:g}") for key, value in results.items() if key.startswith("stages.")]
    return tables.table(("stage of a commit, 1 client", "median, µs"), rows)


def render_settings(results: Results) -> str:
    """Return the table of the settings that differ."""
    rows = []
    for key, value in results.items():
        if key.startswith("settings."):
            shown, _, reason = str(value).partition(": ")
            rows.append((f"`{key.partition('.')[2]}`", shown, reason))
    return tables.table(("setting", "values", "why"), rows)


def render_machine(results: Results) -> str:
    """Return the table of the machine and the run."""
    rows = [
        (key.partition(".")[2], str(value)) for key, value in results.items() if key.startswith(("machine.", "run."))
    ]
    return tables.table(("machine and run", ""), rows)


_RENDER: Final = {
    "results": render_results,
    "stages": render_stages,
    "settings": render_settings,
    "machine": render_machine,
}
