"""The limits that figures have to keep, and the table that says whether they do."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from benchmarks.tables import Results, render_cell
from tools.markdown_blocks import render_table


@dataclass(frozen=True, slots=True, kw_only=True)
class Limit:
    """What a figure has to be at least, or at most, and what is aimed at."""

    title: str
    least: float | None = None
    most: float | None = None
    aim: float | None = None

    def __str__(self) -> str:
        return f"at most {self.most:g}" if self.least is None else f"at least {self.least:g}"

    def admits(self, figure: float) -> bool:
        """Return whether a figure keeps the limit."""
        return (self.least is None or figure >= self.least) and (self.most is None or figure <= self.most)


POSTGRESQL: Final = {
    "standbys.c16.ratio": Limit(title="commits of 16 clients / a primary with two standbys", least=1, aim=1.5),
    "standbys.c1.ratio": Limit(title="the same with one client", least=0.8, aim=1),
    "cloud.c16.ratio": Limit(title="the same on a cloud's disks, with 16 clients", least=2, aim=3),
    "cloud.c64.ratio": Limit(title="the same with 64 clients", least=2, aim=3),
    "lag.500tps.p99_ms": Limit(title="lag of one reader at 500 commits a second, p99, ms", most=10),
    "lag.500tps.p99_vs_native": Limit(title="that lag / a stock standby's", most=2, aim=1),
    "lag.readers5.500tps.p99_ms": Limit(title="lag with five readers, p99, ms", most=10),
    "lag.readers5.500tps.p99_vs_native": Limit(title="that lag / a stock standby's", most=2, aim=1),
    "pages.tps_ratio": Limit(title="commits with images / without a materializer", least=0.95),
    "copy.vs_any4": Limit(title="`COPY` / stock with four of six receivers", least=1),
    "idle.cpu_percent": Limit(title="an idle cluster with three instances, % of a core", most=3, aim=1),
    "idle.mib": Limit(title="its memory, MiB", most=500, aim=350),
    "reader.ready_s.1gb": Limit(title="a new reader of 1 GB, s", most=3, aim=2),
    "reader.ready_s.8gb": Limit(title="a new reader of 8 GB, s", most=3, aim=2),
    "backtrack_s.1gb": Limit(title="a backtrack of 1 GB, s", most=3, aim=2),
    "backtrack_s.8gb": Limit(title="a backtrack of 8 GB, s", most=3, aim=2),
    "clone_s.1gb": Limit(title="a clone of 1 GB, s", most=5, aim=2),
    "clone_s.8gb": Limit(title="a clone of 8 GB, s", most=5, aim=2),
    "clones.count": Limit(title="clones that are asked for at once", least=15),
    "clones.all_s": Limit(title="until all of them answer, s", most=120),
    "global.lag.p99_ms": Limit(title="lag of a region 80 ms away at 500 commits a second, p99, ms", most=150),
    "global.tps_ratio": Limit(title="commits with that secondary / without it", least=0.97),
    "global.switchover_s": Limit(title="a switchover to it: longest time without a commit, s", most=5),
    "global.switchover.lost": Limit(title="acknowledged commits that these switchovers lost", most=0),
    "global.large.relay_mib": Limit(title="its relay in a transaction of 1 GB, MiB", most=300),
}


def find_shortcomings(limits: Mapping[str, Limit], results: Results) -> list[str]:
    """Return a sentence for each measured figure that misses its limit."""
    return [
        f"{key} is {results[key]:g}, and should be {limit}"
        for key, limit in limits.items()
        if key in results and not limit.admits(float(results[key]))
    ]


def render_limits(title: str, limits: Mapping[str, Limit], results: Results) -> str:
    """Return the table of the figures that have a limit. One that was not measured neither keeps nor misses it."""
    rows = []
    for key, limit in limits.items():
        verdict = (
            "not measured" if key not in results else "kept" if limit.admits(float(results[key])) else "**missed**"
        )
        aim = "" if limit.aim is None else f"{limit.aim:g}"
        rows.append((limit.title, render_cell(results, key), f"{limit}: {verdict}", aim))
    return render_table((title, "measured", "limit", "aim"), rows)
