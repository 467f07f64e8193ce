"""Finds the jobs of the pool that a change can reach. More are found than fit into a run, so they rotate.

CI keeps no state between runs, so the number of commits says how far the rotation has come.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from tools.ci.jobs import Job

COMMITS_PER_ROTATION: Final = 97  # a prime, so that runs at any regular interval of commits reach every job
AREAS: Final = (  # each pattern matches the paths of an area's source and the names of its jobs
    "audit",
    "backup|snapshot|restor",
    "backtrack|travel|clone",
    "encrypt|kms|key",
    "helm/|crds/|Dockerfile|install|release|upgrade",
    "/images/|imaging|_images|pages|materializer",
    "cache|spill|small.disk|disk_space|node_disk",
    "console",
    "import",
    "lifecycle|rollout|stop|delet|switchover|drain|operations",
    "login|token|tls|certificate",
    "monitoring|statistics|danger|incident|runbook",
    "mysql",
    "parameter|tuning|settings",
    "proxy|unnoticed",
    "region|gateway",
    "search|transactions|walk",
    r"\.[ch]$|fastpath|preload|lender|sanitize|fuzz",
    "/(core|proto|simulator|client)/|make sim",
    "/stor(e|age)/|healing|damage|gray|growth",
    "upgrade",
    "/agent/|failover|soak",
    "/postgres/|installcheck$",
    "^docs/|test_docs",
    "runbooks|remedies|alerts",
    "^local/",
    "^manage/|test_command",
    "^operator/",
)


def list_reachable(jobs: Sequence[Job], *, changed: Sequence[str], commits: int) -> list[Job]:
    """Return the jobs of changed test files, and then those of the areas that have changed."""
    areas = [re.compile(area, re.IGNORECASE) for area in AREAS]
    touched = [area for area in areas if any(map(area.search, changed))]
    related = [job for job in jobs if job.file in changed or any(area.search(job.name) for area in touched)]
    turn = len(related) * (commits % COMMITS_PER_ROTATION) // COMMITS_PER_ROTATION
    return sorted([*related[turn:], *related[:turn]], key=lambda job: job.file not in changed)


def fill(jobs: Iterable[Job], seconds: float) -> list[Job]:
    """Return the jobs that fit into this time, taken in order."""
    chosen = []
    for job in jobs:
        if job.cost <= seconds:
            chosen.append(job)
            seconds -= job.cost
    return chosen
