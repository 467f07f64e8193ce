"""MySQL's tables of docs/reference/performance.md, and the limits that its figures have to keep."""

from collections.abc import Mapping
from typing import Final

from benchmarks.limits import Limit
from benchmarks.tables import FAILOVER, Blocks, Results, by_size, figures, render_cell, sampling
from tools.markdown_blocks import render_table

LIMITS: Final = {
    "mysql.c16.vs_semisync4": Limit(least=1.4),
    "mysql.c16.vs_replicas": Limit(least=1),
    "mysql.failover.median_s": Limit(most=2),
    "mysql.failover.lost": Limit(most=0),
    "mysql.switchover.gap_s": Limit(most=1),
    "mysql.switchover.lost": Limit(most=0),
    "mysql.lag.p99_ms": Limit(most=20),
    "mysql.lag.tps": Limit(least=475),
    "mysql.reader.ready_s.4gb": Limit(most=8),
    "mysql.backtrack_s.4gb": Limit(most=8),
    "mysql.transaction.writer_mib": Limit(most=300),
    "mysql.transaction.reader_mib": Limit(most=300),
}
SIDES: Final = {
    "borealis": "Borealis",
    "held": "Borealis, materializer held",
    "semisync4": "MySQL, four of six receivers",
    "readers": "Borealis, two readers",
    "replicas": "MySQL, two replicas",
}
RATES: Final = {
    "mysql.c16.{}.tps": "oltp_write_only: tps",
    "mysql.c16.{}.latency_ms": "latency, ms",
    "mysql.c16.read_write.{}.tps": "oltp_read_write: tps",
    "mysql.c16.read_write.{}.latency_ms": "latency, ms",
    "mysql.c16.{}.behind": "slowest replica at the end: transactions behind",
    "mysql.c16.{}.catch_up_s": "until it has them, s",
}
RATIOS: Final = {
    "mysql.c16.vs_semisync4": "oltp_write_only, against four of six receivers",
    "mysql.c16.held.vs_semisync4": "the same with the materializer held",
    "mysql.c16.read_write.vs_semisync4": "oltp_read_write, against four of six receivers",
    "mysql.c16.vs_replicas": "oltp_write_only, two readers against two replicas",
    "mysql.c16.applied.vs_replicas": "the same, if a turn lasts until readers and replicas have all of it",
}
PROCESSOR: Final = {
    "mysql.cpu.{}.mysqld_s": "the writer's mysqld",
    "mysql.cpu.{}.log_writer_s": "log writer (agent)",
    "mysql.cpu.{}.storage_nodes_s": "six storage nodes",
    "mysql.cpu.{}.receivers_s": "six receivers",
    "mysql.cpu.{}.materializer_s": "materializer",
    "mysql.cpu.{}.replicas_s": "two readers or replicas",
    "mysql.cpu.{}.all_s": "all",
}
KILLS: Final = {f"mysql.{key.replace('.sigkill', '')}": title for key, title in FAILOVER.items()}
LOADS: Final = {"lag": "oltp_update_non_index", "lag.write_only": "oltp_write_only"}
LAG: Final = {
    "mysql.{}.tps": "commits a second that were reached",
    "mysql.{}.p50_ms": "p50, ms",
    "mysql.{}.p99_ms": "p99, ms",
    "mysql.{}.probes": "probes",
}
TRANSACTION: Final = {
    "mysql.transaction.log_mb": "its log, MB",
    "mysql.transaction.commit_s": "its COMMIT, s",
    "mysql.transaction.reader_s": "from then until the reader has it, s",
    "mysql.transaction.writer_mib": "peak resident memory of the writer's agent, MiB",
    "mysql.transaction.reader_mib": "of the reader's agent, MiB",
    "mysql.transaction.materializer_mib": "of the materializer's agent, MiB",
}
LARGE: Final = {
    "mysql.reader.ready_s": "new reader, from request to first query, s",
    "mysql.reader.ready.max_s": "slowest",
    "mysql.backtrack_s": "backtrack, s",
    "mysql.backtrack.max_s": "slowest",
    "mysql.stored_gb": "files of the tables, GB",
}


def _grid(results: Results, title: str, rows: Mapping[str, str], columns: Mapping[str, str]) -> str:
    """Return a table whose keys are those of the columns, with that of the row in place of `{}`."""
    cells = {name: [render_cell(results, key.format(row)) for key in columns] for row, name in rows.items()}
    return render_table((title, *columns.values()), ((name, *row) for name, row in cells.items() if any(row)))


BLOCKS: Final[Blocks] = {
    "mysql rates": (
        "mysql-throughput",
        (
            figures("commits a second of 16 clients, Borealis / stock", RATIOS),
            lambda results: _grid(results, "16 clients", SIDES, RATES),
            lambda results: _grid(results, "CPU seconds of 1,000 commits of oltp_write_only", SIDES, PROCESSOR),
        ),
    ),
    "mysql failover": ("mysql-failover", (figures("failover with two readers", KILLS),)),
    "mysql lag": ("mysql-lag", (lambda results: _grid(results, "lag of one reader", LOADS, LAG),)),
    "mysql insights": ("mysql-insights", (sampling("mysql.insights"),)),
    "mysql large": ("mysql-large", (figures("one large transaction", TRANSACTION), by_size(LARGE))),
}
