"""Renders conditions and events from conditions.yaml, which a test holds equal to the operator's source."""

from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from borealis_operator.plan.cluster.condition_events import condition_events
from borealis_operator.plan.conditions import condition

from tools.markdown_blocks import join_paragraphs, render_table


@cache
def read_catalogue() -> Mapping[str, Any]:
    """Return the content of conditions.yaml."""
    catalogue: Mapping[str, Any] = yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())
    return catalogue


def list_reasons(entry: Mapping[Any, Any]) -> Iterator[tuple[bool | None, str, str]]:
    """Yield status, reason and meaning for each reason of a condition's entry in the catalogue; None is Unknown."""
    for key, holds in ((True, True), (False, False), ("unknown", None)):
        yield from ((holds, reason, meaning) for reason, meaning in entry.get(key, {}).items())


def find_event(kind: str, holds: bool | None, reason: str) -> tuple[str, bool] | None:
    """Return reason and warning flag of the event with which a DBCluster's condition turns; None if it has none."""
    before = condition(kind, not holds, "", "")
    events = condition_events([before], [condition(kind, holds, reason, "")])
    return next(((event.reason, event.warning) for event in events), None)


def render_conditions() -> str:
    """Return a section for each condition of each resource."""
    return join_paragraphs(text for each in read_catalogue()["conditions"].items() for text in _render_resource(*each))


def render_events() -> str:
    """Return the table of the events that no condition causes."""
    rows = (
        (f"`{reason}`", kind, meaning)
        for kind, events in read_catalogue()["events"].items()
        for reason, meaning in events.items()
    )
    return render_table(("reason", "type", "meaning"), sorted(rows))


def _render_resource(resource: str, entries: Mapping[str, Any]) -> Iterator[str]:
    yield f"## {resource}"
    of_cluster = resource == "DBCluster"
    for kind, entry in entries.items():
        rows = [
            (_name_status(holds), f"`{reason}`", meaning, _describe_event(kind, holds, reason) if of_cluster else "")
            for holds, reason, meaning in list_reasons(entry)
        ]
        width = 4 if any(row[-1] for row in rows) else 3
        yield f"### {kind}" if of_cluster else f"### {kind} of a {resource}"
        yield entry["means"]
        yield render_table(("status", "reason", "meaning", "event")[:width], (row[:width] for row in rows))


def _name_status(holds: bool | None) -> str:
    return "Unknown" if holds is None else str(holds)


def _describe_event(kind: str, holds: bool | None, reason: str) -> str:
    match find_event(kind, holds, reason):
        case (event, warning):
            return f"`{event}`{' (Warning)' if warning else ''}"
        case _:
            return ""
