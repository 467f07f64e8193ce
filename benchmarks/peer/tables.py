"""The tables of the comparison with a primary and two standbys."""

from collections.abc import Callable, Mapping
from typing import Final

from benchmarks.tables import Blocks, Results, clients_of, figures, render_cell
from tools.markdown_blocks import render_table

SIDES: Final = {"borealis": "Borealis", "stock": "stock"}
COMMITS: Final = {"tps": "commits a second", "p99_ms": "p99 of a transaction, ms", "wal_bytes": "bytes of log a commit"}
PROCESSOR: Final = {
    "cpu.writer_ms": "**CPU ms a commit: the writer's own**",
    "cpu.postgres_ms": "of that PostgreSQL, with its walsenders",
    "cpu.agent_ms": "of that the agent",
    "cpu.storage_nodes_ms": "six storage nodes",
    "cpu.replay_ms": "PostgreSQL of two readers or standbys",
    "cpu.reader_agents_ms": "the readers' agents",
    "cpu.materializer_ms": "the materializer",
    "cpu.control_ms": "operator and local mode",
    "cpu.all_ms": "all",
}
STANDBYS: Final = {
    **COMMITS,
    **PROCESSOR,
    "catch_up_s": "from the end of a turn until both replicas have replayed it, s",
    "other_percent": "CPU that the resting side uses meanwhile, % of a core",
}
CLOUD: Final = {
    **COMMITS,
    **PROCESSOR,
    "cpu_percent": "all, % of a core",
    "disk.reads_s": "the writer's disk: reads a second",
    "disk.writes_s": "writes a second",
    "disk.read_mb_s": "read, MB/s",
    "disk.written_mb_s": "written, MB/s",
    "storage_disk.writes_s": "the first storage node's disk: writes a second",
    "storage_disk.written_mb_s": "written, MB/s",
    "behind_s": "log that the slower replica has yet to replay after a turn, s of load",
}
PROBE: Final = {
    "cloud.probe.written_mb_s": "background writeback, MB/s",
    "cloud.probe.writes_s": "background writeback of scattered pages, writes a second",
    "cloud.probe.reads_s": "scattered reads a second",
}


def compared(part: str, rows: Mapping[str, str]) -> Callable[[Results], str]:
    """Return the renderer of a part's table, which has a column for each number of clients and side."""

    def render(results: Results) -> str:
        columns = [(count, side) for count in clients_of(results, part) for side in SIDES]
        if not columns:
            return ""
        ratios = (render_cell(results, f"{part}.c{c}.ratio") if side == "borealis" else "" for c, side in columns)
        lines = [
            (title, *(render_cell(results, f"{part}.c{c}.{side}.{key}") for c, side in columns))
            for key, title in rows.items()
        ]
        titles = (f"{c} client{'s' if c > 1 else ''}: {SIDES[side]}" for c, side in columns)
        head = (f"TPC-B at scale {render_cell(results, f'{part}.scale')}", *titles)
        return render_table(head, [("**Borealis / stock**", *ratios), *lines])

    return render


BLOCKS: Final[Blocks] = {
    "standbys": ("standbys", (compared("standbys", STANDBYS),)),
    "cloud": ("cloud", (compared("cloud", CLOUD), figures("the probe of a limited disk", PROBE))),
}
