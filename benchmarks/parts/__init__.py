"""All parts by their names, in the order of a run: those that matter most come first."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from benchmarks.course import Course, Group
from benchmarks.parts import (
    age,
    cache_cost,
    collection,
    console,
    contended,
    export,
    failover,
    features,
    idle,
    mysql,
    past,
    pinned,
    production,
    reading,
    recovery,
    repair,
    scale,
    scale_image,
    search,
    serverless,
    sort,
    spill,
    starting,
    sustained,
    undo,
    upgrade,
)
from benchmarks.rounds import Results
from benchmarks.run import Run

# The parts that share servers, what measures them, and their seconds on two cores in the default size
type Entry = tuple[tuple[str, ...], Callable[[Run, Course], None], int]


def _alone(part: str, measure: Callable[[Run], Results], seconds: int) -> Entry:
    return (part,), lambda run, course: course.attempt(part, partial(measure, run)), seconds


_PLAN: Final[Sequence[Entry]] = (
    _alone("recovery", recovery.measure, 700),
    (("undo-size", "recovery-large", "undo-peer"), undo.measure, 2200),
    _alone("undo-memory", undo.measure_memory, 1200),
    _alone("export", export.measure, 900),
    (("pinned", "steady", "volume-growth", "ceilings"), pinned.measure, 2000),
    (("production", "hot-row", "uuid-keys", "batch", "small-disk"), production.measure, 3500),
    _alone("sort", sort.measure, 400),
    _alone("contended", contended.measure, 1800),
    _alone("sustained-memory", sustained.measure_memory, 1300),
    _alone("sustained-large", sustained.measure_large, 1400),
    _alone("sustained-huge", sustained.measure_huge, 1700),
    _alone("eight-readers", pinned.measure_eight_readers, 800),
    _alone("busy", starting.measure_busy, 300),
    _alone("tables", starting.measure_tables, 240),
    (("cold", "reads", "lag"), reading.measure, 900),
    _alone("failover", failover.measure_postgresql, 240),
    _alone("idle", idle.measure, 450),
    _alone("collection", collection.measure, 240),
    _alone("console", console.measure, 150),
    _alone("search", search.measure, 400),
    _alone("features", features.measure, 400),
    _alone("spill", spill.measure, 400),
    _alone("cache-cost", cache_cost.measure, 400),
    _alone("repair", repair.measure, 300),
    _alone("size", starting.measure_size, 500),
    _alone("development", serverless.measure_development, 420),
    _alone("resume", serverless.measure_postgresql, 150),
    _alone("past", past.measure, 180),
    _alone("scale", scale.measure, 500),
    _alone("scale-image", scale_image.measure, 90),
    _alone("blob-names", scale.measure_storage_node, 120),
    _alone("age", age.measure, 150),
    _alone("upgrade", upgrade.measure, 900),
    _alone("mysql-pinned", mysql.measure_pinned, 800),
    _alone("mysql-production", mysql.measure, 1200),
    _alone("mysql-contended", mysql.measure_contended, 700),
    _alone("mysql-sustained", mysql.measure_sustained, 1500),
    _alone("mysql-failover", failover.measure_mysql, 120),
    _alone("mysql-resume", serverless.measure_mysql, 180),
)
PARTS: Final = tuple(part for parts, _, _ in _PLAN for part in parts)
_MYSQL: Final = tuple(part for part in PARTS if part.startswith("mysql"))
_FORMER: Final = {  # the names of earlier releases, by the part that has replaced them
    "production": "standbys cloud tpcb sustained stages pages",
    "batch": "copy",
    "busy": "history capture clones",
    "cold": "reading",
    "reads": "hydrated",
    "lag": "global",
    "failover": "cluster rpo",
    "idle": "footprint fleet",
    "features": "insights proxy logins slots backup encrypted audit",
    "repair": "gray",
    "size": "attach travel",
    "mysql-production": "mysql-throughput mysql-insights mysql-lag mysql-large",
}
NAMES: Final[Mapping[str, Sequence[str]]] = {  # all that a user may ask for, and the parts that each name means
    "postgresql": [part for part in PARTS if part not in _MYSQL],
    "mysql": _MYSQL,
    **{part: [part] for part in PARTS},
    **{name: [part] for part, names in _FORMER.items() for name in names.split()},
}


def plan_groups(run: Run, course: Course) -> list[Group]:
    """Return all groups of a run, in their order."""
    return [
        Group(parts=parts, measure=partial(measure, run, course), planned_s=seconds)
        for parts, measure, seconds in _PLAN
    ]
