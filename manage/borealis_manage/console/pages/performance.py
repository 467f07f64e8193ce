"""A period of a cluster's performance history: its load by wait and statement, and charts of its metrics."""

import time
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import urlencode

from borealis_engine.contract import load as live
from borealis_engine.contract.insights import KEPT_S, Figure

from borealis_manage.console.charts import Chart, draw_lines, draw_stack, mark_times
from borealis_manage.console.pages.dangers import OF_DATABASES, OF_SESSIONS, list_dangers
from borealis_manage.console.rendering import word
from borealis_manage.console.visit import Page, Visit
from borealis_manage.errors import InvalidArgument, Unreachable
from borealis_manage.operations import times
from borealis_manage.operations.insights.figures import FIGURES
from borealis_manage.operations.insights.periods import ClusterHistory, read_period
from borealis_manage.operations.insights.summary import ROLES
from borealis_manage.operations.status import vitals
from borealis_manage.operations.status.load import Sampling, read_load

SPANS: Final = {"5 minutes": 300, "15 minutes": 900, "1 hour": 3600, "6 hours": 21600, "24 hours": KEPT_S}
DEFAULT: Final = "1 hour"
WEEK: Final = "7 days"  # from Prometheus
WEEK_S: Final = 7 * 86400
ZOOM: Final = {"15 minutes": "5 minutes", "1 hour": "5 minutes", "6 hours": "15 minutes", "24 hours": "1 hour"}
COLUMNS: Final = 120
LOAD_TITLE: Final = "Database load by wait event"
ALL: Final = "all"


def show_performance(visit: Visit) -> Page:
    """Show the Performance page, with a cluster's database load and metrics for one period.

    The query parameter `span` is the period's length, and `until` is its end, which defaults to now.
    """
    spans = [*SPANS, WEEK] if visit.prometheus else [*SPANS]
    span = visit.given["span"] if visit.given.get("span") in spans else DEFAULT
    until = visit.given.get("until", "").strip()
    try:
        shown = _show_week(visit) if span == WEEK else _show_history(visit, span, until)
    except (InvalidArgument, Unreachable) as error:
        span = span if span in SPANS else DEFAULT
        until = ""
        shown = _show_history(visit, span, until)
        shown["notes"] = [word(error, {"until": "Until", "since": "Until"}), *shown["notes"]]
    links = {each: _link(visit, span=each, until=until) for each in spans}
    refresh_s = 5 if SPANS.get(span, WEEK_S) <= SPANS[DEFAULT] else 60
    chosen = {"span": span, "spans": links, "until": until, "instance": visit.given.get("instance", ALL)}
    shown["dangers"] = [] if until else list_dangers(visit.cluster, (*OF_SESSIONS, *OF_DATABASES))
    return Page("performance.html", {**shown, **chosen, "refresh_s": 0 if until else refresh_s})


def _link(visit: Visit, *, span: str, until: str) -> str:
    query = {"span": span, "until": until, "instance": visit.given.get("instance", "")}
    return "?" + urlencode({name: value for name, value in query.items() if value})


def _show_history(visit: Visit, span: str, until: str) -> dict[str, Any]:
    now = time.time()
    end = min(now, times.parse_time(until, datetime.now(UTC)).timestamp()) if until else now
    instance = "" if visit.given.get("instance") == ALL else visit.given.get("instance", "")
    history = read_period(visit.client, visit.cluster, end - SPANS[span], end, columns=COLUMNS, instance=instance)
    summary = history.summary

    def link(span: str, end: float) -> str:
        moment = times.render_time(datetime.fromtimestamp(int(end), UTC))
        return _link(visit, span=span, until=moment if end < now else "")

    stack, *charts = _draw_history(history)
    if closer := ZOOM.get(span):
        columns = [replace(each, link=link(closer, each.time + SPANS[closer] / 2)) for each in stack.columns]
        stack = replace(stack, columns=columns)
    moves = {"Earlier": link(span, end - SPANS[span])} if end - SPANS[span] > now - KEPT_S else {}
    if until:
        moves |= {"Later": link(span, end + SPANS[span]), "Now": link(span, now)}
    is_shortened = summary.period.since > end - SPANS[span] + summary.period.step_s
    lock_waits = summary.figures.get(Figure.LOCK_WAITS, {}).values()
    shown = {
        "stack": stack,
        "charts": charts,
        "load": summary.load,
        "ranked": "this period",
        "notes": history.notes,
        "moves": moves,
        "beginning": datetime.fromtimestamp(summary.period.since, UTC) if is_shortened else None,
        "has_lock_waits": not until and any(any(each[-2:]) for each in lock_waits),
        "instances": list(dict.fromkeys([ALL, *ROLES, *summary.instances, instance or ALL])),
    }
    return shown if summary.instances or until else shown | _show_live(visit)


def _draw_history(history: ClusterHistory) -> list[Chart]:
    """Return the chart of the load, and one for each metric that was recorded."""
    summary = history.summary
    starts = summary.period.starts
    axis = (starts[0], starts[-1] + starts.step)
    latest = (values[-1] for instances in summary.figures.values() for values in instances.values())
    if len(starts) > 1 and all(value is None for value in (summary.waits[-1], *latest)):
        axis = (starts[0], starts[-1])  # omit the incomplete step, which would look like the end of an incident
    steps = {
        float(at + starts.step): waits for at, waits in zip(starts, summary.waits, strict=True) if waits is not None
    }
    charts = [draw_stack(LOAD_TITLE, steps, axis, starts.step)]
    for figure, instances in summary.figures.items():
        lines = {history.shorten(name): dict[float, float]() for name in summary.instances}  # each keeps its colour
        for name, values in instances.items():
            known = ((at, value) for at, value in zip(starts, values, strict=True) if value is not None)
            lines[history.shorten(name)] = {at + starts.step: value for at, value in known}
        if figure is Figure.STORAGE:  # all instances report the same volume, so use the highest value
            lines = {"": dict(sorted(point for line in lines.values() for point in line.items()))}
        charts.append(draw_lines(FIGURES[figure], lines, axis, starts.step))
    changes = {each.time: f"{history.shorten(each.instance)} became the writer" for each in summary.writers}
    return [replace(chart, marks=mark_times(changes, axis)) for chart in charts]


def _show_live(visit: Visit) -> dict[str, Any]:
    """Return the template variables for a chart of the last few minutes' database load.

    This is the fallback for instances without a recorded history: those that just started or run an older release.
    """
    load = read_load(visit.client, visit.name)
    now = time.time()
    recent = enumerate(load.history, 1 - len(load.history))
    steps = {now + number * live.STEP_S: waits for number, waits in recent if waits is not None}
    stack = draw_stack(LOAD_TITLE, steps, (now - live.STEPS * live.STEP_S, now), live.STEP_S)
    return {"stack": stack, "load": load.recent, "ranked": "the last minute"}


def _show_week(visit: Visit) -> dict[str, Any]:
    """Return the template variables for the seven-day charts, whose data comes from Prometheus.

    The pods are queried first with the user's credentials, to verify that the user is allowed to read their metrics.
    """
    load = read_load(visit.client, visit.name)
    if all(each.sampling is Sampling.SILENT for each in load.instances):
        raise Unreachable("Prometheus is asked only while an instance answers")
    now = time.time()
    axis = (now - WEEK_S, now)
    step_s = WEEK_S / vitals.STEPS
    found = vitals.query_series(visit.prometheus, visit.cluster, *axis)
    stack = draw_stack(LOAD_TITLE, _join_waits(found.pop(Figure.LOAD)), axis, step_s)
    charts = [draw_lines(FIGURES[figure], lines, axis, step_s) for figure, lines in found.items()]
    ranking = {"load": load.recent, "ranked": "the last minute"}
    return {"stack": stack, "charts": charts, **ranking, "notes": [], "moves": {}, "instances": []}


def _join_waits(series: Mapping[str, vitals.Points]) -> dict[float, dict[str, float]]:
    steps = defaultdict[float, dict[str, float]](dict)
    for wait, points in series.items():
        for at, value in points.items():
            steps[at][wait] = value
    return dict(sorted(steps.items()))
