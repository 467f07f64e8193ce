"""The limits that figures have to keep, so that a run can name those that do not."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from benchmarks.tables import Results


@dataclass(frozen=True, slots=True, kw_only=True)
class Limit:
    """What a figure has to be at least, or at most."""

    least: float | None = None
    most: float | None = None

    def __str__(self) -> str:
        return f"at most {self.most:g}" if self.least is None else f"at least {self.least:g}"

    def admits(self, figure: float) -> bool:
        """Return whether a figure keeps the limit."""
        return (self.least is None or figure >= self.least) and (self.most is None or figure <= self.most)


POSTGRESQL: Final = {
    "standbys.c16.ratio": Limit(least=1),
    "standbys.c1.ratio": Limit(least=0.8),
    "cloud.c16.ratio": Limit(least=2),
    "cloud.c64.ratio": Limit(least=2),
    "lag.500tps.p99_ms": Limit(most=10),
    "lag.500tps.p99_vs_native": Limit(most=2),
    "lag.readers5.500tps.p99_ms": Limit(most=10),
    "lag.readers5.500tps.p99_vs_native": Limit(most=2),
    "pages.tps_ratio": Limit(least=0.95),
    "copy.vs_any4": Limit(least=1),
    "idle.cpu_percent": Limit(most=3),
    "idle.mib": Limit(most=500),
    "reader.ready_s.1gb": Limit(most=3),
    "reader.ready_s.8gb": Limit(most=3),
    "backtrack_s.1gb": Limit(most=3),
    "backtrack_s.8gb": Limit(most=3),
    "clone_s.1gb": Limit(most=5),
    "clone_s.8gb": Limit(most=5),
    "clones.count": Limit(least=15),
    "clones.all_s": Limit(most=120),
    "global.lag.p99_ms": Limit(most=150),
    "global.tps_ratio": Limit(least=0.97),
    "global.switchover_s": Limit(most=5),
    "global.switchover.lost": Limit(most=0),
    "global.large.relay_mib": Limit(most=300),
}


def find_shortcomings(limits: Mapping[str, Limit], results: Results) -> list[str]:
    """Return a sentence for each measured figure that misses its limit."""
    return [
        f"{key} is {results[key]:g}, and should be {limit}"
        for key, limit in limits.items()
        if key in results and not limit.admits(float(results[key]))
    ]
