"""PostgreSQL's parts by their names, in the order of a run."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from benchmarks.peer import standbys
from benchmarks.plan import commits, images, instances
from benchmarks.plan.run import Run
from benchmarks.tables import Results

_SINGLE: Final[Mapping[str, Callable[[Run], Results]]] = {  # the parts that share no cluster
    "standbys": standbys.measure,
    "stages": commits.measure_stages,
    "cluster": instances.measure_cluster,
    "sustained": commits.measure_sustained,
    "lag": instances.measure_lag,
    "pages": images.measure_pages,
    "attach": instances.measure_attach,
    "reading": instances.measure_reading,
    "hydrated": instances.measure_hydrated,
    "backup": images.measure_backup,
    "travel": images.measure_travel,
    "clones": images.measure_clones,
    "encrypted": commits.measure_encrypted,
    "audit": commits.measure_audit,
    "logins": commits.measure_logins,
    "insights": commits.measure_insights,
    "proxy": commits.measure_proxy,
    "rpo": images.measure_rpo,
    "history": images.measure_history,
    "capture": images.measure_capture,
    "footprint": instances.measure_footprint,
    "fleet": instances.measure_fleet,
}
PARTS: Final = (*sorted(commits.WRITING), *_SINGLE)


def measure(run: Run, parts: Sequence[str]) -> dict[str, str | float]:
    """Run those of the parts that are PostgreSQL's, and return their figures."""
    found = commits.measure_writing(run, parts) if commits.WRITING & set(parts) else {}
    for part, measure_part in _SINGLE.items():
        if part in parts:
            found |= measure_part(run)
    return found
