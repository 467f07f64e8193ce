"""The load of a cluster by wait and statement, and charts of its other figures."""

import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import Final

from borealis_engine.contract.load import STEP_S, STEPS

from borealis_manage.console.charts import draw_line, draw_stack
from borealis_manage.console.rendering import render_size, word
from borealis_manage.console.visit import Page, Visit
from borealis_manage.errors import Unreachable
from borealis_manage.operations.status import vitals
from borealis_manage.operations.status.load import REASONS, read_load

RECENT: Final = "5 minutes"
SHORTEST_S: Final = 60  # of a chart whose samples have only just begun
SPANS: Final = {RECENT: STEP_S * STEPS, "1 hour": 3600, "24 hours": 86400, "7 days": 604800}
LINES: Final[Mapping[str, tuple[str, Callable[[float], str], float]]] = {  # title, unit, and the least scale
    "commits": ("Group commits", "{:.4g}/s".format, 10),
    "latency": ("Commit latency", lambda seconds: f"{1000 * seconds:.3g} ms", 0.001),
    "lag": ("Replica lag", lambda seconds: f"{1000 * seconds:.4g} ms", 0.01),
    "connections": ("Connections", "{:.0f}".format, 10),
    "storage": ("Fullest storage node", render_size, 1 << 20),
}


def show_performance(visit: Visit) -> Page:
    """Show the last minutes from the pods, or a longer time from Prometheus.

    The pods are asked in any case, so Prometheus answers only users who may read their metrics.
    """
    load, sample = read_load(visit.client, visit.name), vitals.read_vitals(visit.client, visit.cluster)
    spans = SPANS if visit.prometheus and sample else {RECENT: SPANS[RECENT]}
    chosen, now = visit.given["span"] if visit.given.get("span") in spans else RECENT, time.time()
    notes = [f"{each.name} {REASONS[each.sampling]}" for each in load.instances if each.sampling in REASONS]
    series = vitals.derive_series(visit.samples.add(visit.cluster["metadata"]["uid"], sample) if sample else [])
    history = list(enumerate(reversed(load.history)))[::-1]
    steps = {now - back * STEP_S: waits for back, waits in history if waits is not None}
    if chosen != RECENT:
        try:
            found = vitals.query_series(visit.prometheus, visit.cluster, now - spans[chosen], now)
            series, steps = {name: found[name].get("", []) for name in LINES}, _join_waits(found["load"])
        except Unreachable as error:
            chosen, notes = RECENT, [word(error), *notes]
    span = (now - spans[chosen], now)
    first = min((points[0][0] for points in series.values() if points), default=now)
    sampled = (max(span[0], min(first, now - SHORTEST_S)), now) if chosen == RECENT else span
    charts = [draw_line(title, series[name], sampled, spell, least) for name, (title, spell, least) in LINES.items()]
    stack = draw_stack("Database load by wait event", steps, span, spans[chosen] / STEPS)
    shown = {"spans": spans, "span": chosen, "notes": notes}
    return Page("performance.html", {**shown, "stack": stack, "charts": charts, "recent": load.recent})


def _join_waits(series: Mapping[str, vitals.Points]) -> dict[float, dict[str, float]]:
    steps = defaultdict[float, dict[str, float]](dict)
    for wait, points in series.items():
        for at, value in points:
            steps[at][wait] = value
    return dict(sorted(steps.items()))
