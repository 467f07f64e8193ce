"""The tables of docs/reference/performance.md, rendered from the results; what was not measured has no table or row."""

from collections.abc import Callable, Mapping
from typing import Final, TypeAlias

from tools.markdown_blocks import render_table

Results: TypeAlias = Mapping[str, str | float]
# For each block of the page: the part of the benchmarks that measures it, and its tables
Blocks: TypeAlias = Mapping[str, tuple[str, tuple[Callable[[Results], str], ...]]]
CONFIGURATIONS: Final = {
    "borealis": "Borealis, local mode",
    "any4": "PostgreSQL, six receivers, ANY 4",
    "any4tls": "PostgreSQL, six receivers over TLS, ANY 4",
    "fsync": "PostgreSQL, fsync, one copy",
    "nofsync": "PostgreSQL, fsync=off: the ceiling",
}
BASELINES: Final = ("any4", "fsync", "nofsync")
GROUPS: Final = {
    "postgres": "PostgreSQL",
    "walsenders": "walsenders",
    "log_writer": "log writer (agent)",
    "storage_nodes": "six storage nodes",
    "receivers": "six receivers",
    "all": "all",
}
FAILOVER: Final = {
    "failover.sigkill.median_s": "from SIGKILL to the next commit: median, s",
    "failover.sigkill.max_s": "slowest, s",
    "failover.kills": "kills",
    "failover.lost": "acknowledged commits that were lost",
    "switchover.gap_s": "a switchover, without a commit: median, s",
    "switchover.max_s": "slowest switchover, s",
    "switchover.lost": "acknowledged commits that switchovers lost",
    "reader.ready_s": "a new reader after all these failovers, s",
    "reader.backlog_mb": "log since the newest image, which it replays, MB",
}
SLOW_MEMBERS: Final = {
    "gray.healthy.p99_ms": "p99 of commits, all healthy, ms",
    "gray.delayed.p99_ms": "two members delayed by 200 ms, ms",
    "gray.commit_p99_ratio": "two delayed / healthy",
    "gray.frozen.p99_ms": "one member frozen, ms",
    "gray.frozen_p99_ratio": "one frozen / healthy",
}
REPAIR: Final = {
    "repair.mb": "idle volume: log that the member missed, MB",
    "repair.mb_s": "idle volume: rate of the catch-up, MB/s",
    "repair.vs_copy": "that rate / a plain copy of as much journal",
    "repair.until_current_s": "idle volume: from power on until the member is current, s",
    "repair.loaded.mb_s": "under commits: rate of the catch-up, MB/s",
    "repair.commit_p99_ratio": "p99 of commits during the catch-up / healthy",
    "repair.start_p99_ratio": "p99 of commits while the member's process starts / healthy",
}
IMAGE_COST: Final = {
    "pages.tps_ratio": "TPC-B with an image in each turn / without a materializer: commits a second",
    "pages.p99_ratio": "the same: p99 of a commit",
    "pages.with_image": "share of the turns with the materializer in which an image was completed",
    "pages.materializer_s": "CPU seconds of the materializer for 1,000 commits",
    "log.written_per_wal": "bytes that six storage nodes write for each byte of WAL: log",
    "pages.written_per_wal": "the same: pages",
}
CAPTURE: Final = {
    "capture.database_mb": "size of the database, MB",
    "capture.whole_s": "its first image, with all pages, s",
    "capture.10mb.s": "the next image after changes of 10 MB, s",
    "capture.100mb.s": "after 100 MB, s",
    "capture.1000mb.s": "after 1,000 MB, s",
    "capture.tpcb.written_per_wal": "bytes of an image for each byte of TPC-B's log since the last one",
}
HISTORY: Final = {
    "history.log_gb": "log that was written, GB",
    "history.most_used": "largest share of a claim in use",
    "history.most_log_mib": "most log that was kept, MiB",
    "history.attach.max_s": "slowest new reader meanwhile, s",
}
BACKUP_COST: Final = {"backup.tps_ratio": "TPC-B, commits a second", "backup.p99_ratio": "p99 of a commit"}
ENCRYPTION_COST: Final = {
    "encrypted.tps_ratio": "TPC-B, commits a second",
    "encrypted.reader_ratio": "time until a new reader answers; above 1 is slower",
}
AUDIT_COST: Final = {
    "audit.tps_ratio": "TPC-B, commits a second",
    "audit.ddl_ratio": "nothing but DDL, statements a second",
    "audit.login_ratio": "a login for each query, logins a second",
}
SLOT_COST: Final = {
    "slots.borealis_ratio": "Borealis with a consumer / without one",
    "slots.stock_ratio": "stock PostgreSQL with a consumer / without one",
    "slots.beyond_ratio": "Borealis with a consumer / without one, plus what the consumer costs stock PostgreSQL",
}
LOGINS: Final = {
    "logins.tps_ratio": "commits of one client beside logins by token / beside logins by password",
    "logins.by_token_per_s": "logins a second by token",
    "logins.by_password_per_s": "logins a second by password",
}
RECOVERY_POINT: Final = {
    "rpo.kills": "kills",
    "rpo.p50_s": "age of the oldest commit that the restored cluster lacked: median, s",
    "rpo.max_s": "at worst, s",
    "rpo.lost_before_5s": "lacking commits that were older than 5 s",
    "rpo.kept_of_last_5s": "share of the younger commits that it had",
}
CLONES: Final = {"clones.count": "clones", "clones.all_s": "until all had answered, s"}
HISTORY_BEFORE: Final = {"attach.history_gb": "log written before the tables were loaded, GB"}
READING: Final = {
    "scan.database_gb": "size of the database, GB",
    "scan.cold_mb_s": "first scan of the new reader, MB/s",
    "scan.native_mb_s": "second scan of stock PostgreSQL, MB/s",
    "filling.whole_s": "until the reader has all pages, under queries by key, s",
    "hydrated.vs_native": "queries by key, that reader with all pages / stock with fsync=off",
}
LIBRARY: Final = {"hydrated.select.vs_nofsync": "queries by key", "hydrated.tpcb.vs_nofsync": "TPC-B"}
IDLE_LAG: Final = {"lag.p50_ms": "median, ms", "lag.p99_ms": "p99, ms"}
READER_COST: Final = {
    "lag.writer_processor_ratio": "the writer's pod",
    "lag.commit_processor_ratio": "writer and storage nodes",
}
LAGS: Final = {"lag": "one reader", "lag.readers5": "five readers", "lag.native": "a standby of stock PostgreSQL"}
READERS: Final = {
    "reader.ready_s": "new reader, from request to first query, s",
    "reader.ready.max_s": "slowest",
    "reader.process_s": "from the start of its process, s",
    "reader.fetched_mb": "fetched until then, MB",
    "reader.indexed_ms": "first query by key, ms",
    "reader.native_s": "pg_basebackup and start, s",
    "failover.noreader_s": "failover without readers, s",
    "failover.noreader.max_s": "slowest",
}
TRAVELS: Final = {
    "backtrack_s": "backtrack, s",
    "clone_s": "clone, s",
    "snapshot.restore_s": "new cluster from a Snapshot, s",
    "pitr_s": "as of a time, s",
    "backup.restore_s": "the same from the backup, s",
    "travel.native_s": "pg_basebackup and start, s",
    "snapshot_s": "taking a Snapshot, s",
    "source.stored_mb": "the source stores, MB",
    "snapshot.stored_mb": "a Snapshot adds, MB",
    "clone.stored_mb": "a clone stores after 1 % has changed, MB",
}
RESTORES: Final = {
    "restore_s": "a new cluster from a backup right after the load, whose log it replays, s",
    "restore.native_s": "pg_basebackup and start of a standby, s",
}
FLEET: Final = {
    "fleet.clusters": "clusters, each with eight pods",
    "fleet.memory_mib": "the operator's memory at most, with a TLS stream to each pod, MiB",
    "fleet.streams_cores": "CPU for the streams of idle pods, calculated, cores",
    "fleet.pass_ms": "CPU time of an idle pass, ms",
    "fleet.idle_requests": "its requests",
    "fleet.idle_writes": "writes of all idle passes",
    "fleet.failover_step_s": "from a writer's loss until a reader is asked, while others' requests hang, s",
}
GLOBAL: Final = {
    "global.join_s": "from the first manifest until the secondary's reader answers, s",
    "global.lag.p50_ms": "lag of the secondary's reader: median, ms",
    "global.lag.p99_ms": "p99, ms",
    "global.lag.max_ms": "longest, ms",
    "global.lag.probes": "probes",
    "global.lag.rate": "commits a second that pgbench reached meanwhile",
    "global.tps_ratio": "TPC-B, commits a second with the secondary / without it",
    "global.cpu.gateway_s": "CPU seconds of 1,000 commits: the primary's gateway",
    "global.cpu.primary_s": "the rest of the primary",
    "global.cpu.links_s": "the links",
    "global.switchover.median_s": "a switchover, without a commit: median, s",
    "global.switchover_s": "slowest switchover, s",
    "global.switchover.lost": "acknowledged commits that switchovers lost",
    "global.large.log_mb": "one large transaction: its log, MB",
    "global.large.lag_s": "from its commit until the secondary's reader has it, s",
    "global.large.relay_before_mib": "resident memory of the relay before, MiB",
    "global.large.relay_mib": "its peak meanwhile, MiB",
    "global.large.gateway_mib": "peak of the primary's gateway, MiB",
}
IDLE: Final = {
    "idle": "**the cluster**",
    "idle.storage": "its six storage nodes",
    "idle.agents": "its three agents",
    "idle.postgres": "its three PostgreSQL servers",
    "idle.operator": "beside it: the operator, for all clusters",
    "idle.local": "beside it: local mode's API server, kubelet and container shims",
}
FOOTPRINT: Final = {
    "map_mib": "the shared map, MiB",
    "agent_mib": "the agent at most, with the map, MiB",
    "agent_descriptors": "its descriptors, besides one for each process that asks",
    "library_mib": "growth of a process with the library, without the map, MiB",
    "library_descriptors": "its descriptors",
}


def clients_of(results: Results, part: str) -> list[int]:
    """Return the numbers of clients that `part` was measured with."""
    keys = (key.split(".") for key in results if key.startswith(f"{part}.c"))
    return sorted({int(words[1][1:]) for words in keys if words[1][1:].isdigit()})


def rates(part: str, title: str) -> Callable[[Results], str]:
    """Return the renderer of a script's table: transactions per second, mean latencies and ratios."""

    def render(results: Results) -> str:
        clients = clients_of(results, part)
        rows = [
            (name, *(_figure(results, f"{part}.c{c}.{key}.{what}") for c in clients for what in ("tps", "latency_ms")))
            for key, name in CONFIGURATIONS.items()
            if any(f"{part}.c{c}.{key}.tps" in results for c in clients)
        ]
        for baseline in BASELINES:
            cells = [_ratio(results, f"{part}.c{c}.vs_{baseline}") for c in clients]
            if any(cells):
                rows.append((f"**Borealis / {baseline}**", *(cell for each in cells for cell in (each, ""))))
        head = (title, *(text for c in clients for text in (f"{_clients(c)}: tps", "latency, ms")))
        return render_table(head, rows) if clients else ""

    return render


def latencies(results: Results) -> str:
    """Return the table with the percentiles of a transaction's latency."""
    clients = clients_of(results, "latency")
    columns = [(c, what) for c in clients for what in ("p50_ms", "p99_ms", "p999_ms")]
    rows = [
        (name, *(_figure(results, f"latency.c{c}.{key}.{what}") for c, what in columns))
        for key, name in CONFIGURATIONS.items()
        if any(f"latency.c{c}.{key}.p50_ms" in results for c in clients)
    ]
    ratio = {c: _ratio(results, f"latency.c{c}.p99_ratio") for c in clients}
    rows.append(("**Borealis / any4**", *(ratio[c] if what == "p99_ms" else "" for c, what in columns)))
    names = {"p50_ms": "p50, ms", "p99_ms": "p99", "p999_ms": "p99.9"}
    head = ("latency of TPC-B", *(f"{_clients(c)}: {names[w]}" if w == "p50_ms" else names[w] for c, w in columns))
    return render_table(head, rows) if clients else ""


def processor(results: Results) -> str:
    """Return the table with the processor seconds of 1,000 commits."""
    columns = [(c, key) for c in clients_of(results, "cpu") for key in CONFIGURATIONS]
    columns = [(c, key) for c, key in columns if f"cpu.c{c}.{key}.all_s" in results]
    rows = [
        (title, *(_figure(results, f"cpu.c{c}.{key}.{group}_s") for c, key in columns))
        for group, title in GROUPS.items()
    ]
    head = ("CPU seconds of 1,000 commits", *(f"{_clients(c)}: {key}" for c, key in columns))
    return render_table(head, rows) if columns else ""


def copy(results: Results) -> str:
    """Return the table of the bulk load."""
    rows = [
        (name, _figure(results, f"copy.{key}.mb_s"), "" if key == "borealis" else _ratio(results, f"copy.vs_{key}"))
        for key, name in CONFIGURATIONS.items()
        if f"copy.{key}.mb_s" in results
    ]
    return render_table(("COPY", "MB/s", "Borealis / this"), rows)


def sustained(results: Results) -> str:
    """Return the table of the sustained load with default checkpoints."""
    rows = []
    for c in clients_of(results, "sustained"):
        for key, name in CONFIGURATIONS.items():
            own = f"sustained.c{c}" if key == "borealis" else f"sustained.c{c}.{key}"
            cells = (f"sustained.c{c}.{key}.tps", f"{own}.wal_bytes", f"{own}.max_ms")
            if cells[0] in results:
                ratio = "" if key == "borealis" else _ratio(results, f"sustained.c{c}.vs_{key}")
                rows.append((name, *(_figure(results, cell) for cell in cells), ratio))
    head = ("sustained TPC-B, 16 clients", "tps", "bytes of log a transaction", "longest, ms", "Borealis / this")
    return render_table(head, rows)


def lags(results: Results) -> str:
    """Return the table of the lag under load."""
    asked = sorted(
        int(words[1][:-3]) for key in results if (words := key.split("."))[0] == "lag" and words[-1] == "rate"
    )
    rows = [
        (
            f"{_figure(results, f'lag.{rate}tps.rate')} ({rate})",
            *(_figure(results, f"{key}.{rate}tps.{what}") for key in LAGS for what in ("p50_ms", "p99_ms")),
        )
        for rate in asked
    ]
    titles = (title for name in LAGS.values() for title in (f"{name}: p50, ms", "p99"))
    return render_table(("lag at commits a second (asked for)", *titles), rows)


def by_size(columns: Mapping[str, str]) -> Callable[[Results], str]:
    """Return the renderer of a table with a row for each size of the database.

    `columns` has the title of each figure by its key without the size.
    """

    def render(results: Results) -> str:
        first = f"{next(iter(columns))}."
        sizes = (key.removeprefix(first).removesuffix("gb") for key in results if key.startswith(first))
        rows = [
            (size, *(render_cell(results, f"{key}.{size}gb") for key in columns)) for size in sorted(sizes, key=float)
        ]
        return render_table(("database of, GB", *columns.values()), rows)

    return render


def footprint(results: Results) -> str:
    """Return the table of the memory and the descriptors that missing pages cost."""
    rows = [
        (title, *(_figure(results, f"footprint.{case}.{key}") for case in ("relations", "terabyte")))
        for key, title in FOOTPRINT.items()
        if f"footprint.relations.{key}" in results
    ]
    return render_table(("what missing pages cost", "100,000 relations of 1 MiB", "one of 1 TiB"), rows)


def idle(results: Results) -> str:
    """Return the table of the CPU time and the memory of a cluster without clients."""
    rows = [
        (title, *(_figure(results, f"{key}.{unit}") for unit in ("cpu_percent", "mib")))
        for key, title in IDLE.items()
        if f"{key}.mib" in results
    ]
    return render_table(("without clients", "% of a core", "MiB"), rows)


def figures(title: str, rows: Mapping[str, str]) -> Callable[[Results], str]:
    """Return the renderer of a table of single figures. `rows` has the title of each figure by its key."""

    def render(results: Results) -> str:
        return render_table(
            (title, ""), ((name, render_cell(results, key)) for key, name in rows.items() if key in results)
        )

    return render


def sampling(key: str) -> Callable[[Results], str]:
    """Return the renderer of what the sampling of sessions costs. The keys of its figures begin with `key`."""
    rows = {
        f"{key}.tps_ratio": "commits a second, with it / without it",
        f"{key}.idle_with_ms": "CPU time of an idle writer with it, ms a second",
        f"{key}.idle_without_ms": "without it, ms a second",
    }
    return figures("sampling of sessions", rows)


def stages(results: Results) -> str:
    """Return the table of the stages of a commit."""
    rows = [(key.partition(".")[2], f"{value:g}") for key, value in results.items() if key.startswith("stages.")]
    return render_table(("stage of a commit, 1 client", "median, µs"), rows)


def settings(results: Results) -> str:
    """Return the table of the settings that differ between the configurations."""
    differing = ((key, str(value).partition(": ")) for key, value in results.items() if key.startswith("settings."))
    rows = ((f"`{key.partition('.')[2]}`", values, reason) for key, (values, _, reason) in differing)
    return render_table(("setting", "values", "why"), rows)


def _clients(count: int) -> str:
    return "1 client" if count == 1 else f"{count} clients"


def render_cell(results: Results, key: str) -> str:
    """Return a ratio with its spread, or a single figure."""
    return _ratio(results, key) if f"{key}.min" in results else _figure(results, key)


def _figure(results: Results, key: str) -> str:
    return f"{results[key]:g}" if key in results else ""


def _ratio(results: Results, key: str) -> str:
    if key not in results:
        return ""
    median = "no measurable difference" if is_noise(results, key) else f"**{results[key]:g}**"
    return f"{median} ({results[f'{key}.min']:g} to {results[f'{key}.max']:g})"


def is_noise(results: Results, key: str) -> bool:
    """Return whether the rounds of a ratio disagree on which side is ahead."""
    return float(results.get(f"{key}.min", results[key])) <= 1 <= float(results.get(f"{key}.max", results[key]))


BLOCKS: Final[Blocks] = {
    "rates": ("tpcb", (rates("tpcb", "TPC-B"), rates("simple", "simple update"), latencies, processor)),
    "sustained": ("sustained", (sustained,)),
    "copy": ("copy", (copy,)),
    "stages": ("stages", (stages,)),
    "settings": ("tpcb", (settings,)),
    "failover": ("cluster", (figures("failover with two readers", FAILOVER),)),
    "readers": ("attach", (by_size(READERS), figures("before the measurement", HISTORY_BEFORE))),
    "reading": ("reading", (figures("reading from a new reader", READING),)),
    "library": ("hydrated", (figures("PostgreSQL with the library and all pages / stock", LIBRARY),)),
    "footprint": ("footprint", (footprint,)),
    "idle cluster": ("footprint", (idle,)),
    "idle lag": ("cluster", (figures("lag without other load", IDLE_LAG),)),
    "lag": ("lag", (lags, figures("CPU time of a commit, five readers / none", READER_COST))),
    "travel": ("travel", (by_size(TRAVELS),)),
    "clones": ("clones", (figures("clones that are asked for at once", CLONES),)),
    "backup": ("backup", (figures("with a backup / without one", BACKUP_COST), by_size(RESTORES))),
    "recovery point": ("rpo", (figures("everything killed at once, and restored from the backup", RECOVERY_POINT),)),
    "encryption": ("encrypted", (figures("encrypted / plain", ENCRYPTION_COST),)),
    "audit": ("audit", (figures("with an audit log of DDL and logins / without one", AUDIT_COST),)),
    "logins": ("logins", (figures("200 logins a second are asked for", LOGINS),)),
    "insights": ("insights", (sampling("insights"),)),
    "proxy": ("proxy", (figures("the proxy", {"proxy.tps_ratio": "commits a second, through it / without it"}),)),
    "slots": ("slots", (figures("CPU time of the writer for a commit", SLOT_COST),)),
    "global": ("global", (figures("two regions, 80 ms a round trip", GLOBAL),)),
    "image cost": ("pages", (figures("what images cost", IMAGE_COST),)),
    "capture": ("capture", (figures("one image", CAPTURE),)),
    "history": ("history", (figures("a long history through claims of 2 GiB", HISTORY),)),
    "slow members": ("gray", (figures("slow members", SLOW_MEMBERS),)),
    "repair": ("repair", (figures("a member that returns", REPAIR),)),
    "fleet": ("fleet", (figures("one operator", FLEET),)),
}
