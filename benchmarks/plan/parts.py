"""All parts by their names, in the order of a run: those that matter most come first."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, TypeAlias

from benchmarks import regions, slots
from benchmarks.mysql import plan as mysql
from benchmarks.peer import cloud, standbys
from benchmarks.plan import commits, growing, images, instances
from benchmarks.plan.course import Course, Group
from benchmarks.plan.run import Run
from benchmarks.tables import Results

# The parts that share servers, what measures them, and their seconds on two cores in the default size
Entry: TypeAlias = tuple[tuple[str, ...], Callable[[Run, Course], None], int]


def _alone(part: str, measure: Callable[[Run], Results], seconds: int) -> Entry:
    return (part,), lambda run, course: course.attempt(part, partial(measure, run)), seconds


_PLAN: Final[Sequence[Entry]] = (
    _alone("standbys", standbys.measure, 180),
    _alone("cloud", cloud.measure, 310),
    _alone("lag", instances.measure_lag, 95),
    _alone("footprint", instances.measure_footprint, 60),
    _alone("pages", images.measure_pages, 165),
    (("tpcb", "copy", "gray", "repair"), commits.measure_writing, 170),
    (("attach", "reading", "travel"), growing.measure, 520),
    _alone("clones", images.measure_clones, 100),
    _alone("cluster", instances.measure_cluster, 45),
    (("insights", "proxy", "logins"), commits.measure_features, 70),
    _alone("global", regions.measure, 150),
    _alone("slots", slots.measure, 230),
    _alone("fleet", instances.measure_fleet, 55),
    (mysql.SHARING, mysql.measure_sharing, 220),
    _alone("mysql-large", mysql.measure_large, 185),
    _alone("sustained", commits.measure_sustained, 40),
    _alone("stages", commits.measure_stages, 20),
    _alone("backup", images.measure_backup, 50),
    _alone("encrypted", commits.measure_encrypted, 50),
    _alone("audit", commits.measure_audit, 35),
    _alone("hydrated", instances.measure_hydrated, 25),
    _alone("rpo", images.measure_rpo, 35),
    _alone("capture", images.measure_capture, 40),
    _alone("history", images.measure_history, 40),
)
PARTS: Final = tuple(part for parts, _, _ in _PLAN for part in parts)
ENGINES: Final = {"postgresql": tuple(part for part in PARTS if part not in mysql.PARTS), "mysql": mysql.PARTS}


def plan_groups(run: Run, course: Course) -> list[Group]:
    """Return all groups of a run, in their order."""
    return [
        Group(parts=parts, measure=partial(measure, run, course), planned_s=seconds)
        for parts, measure, seconds in _PLAN
    ]
