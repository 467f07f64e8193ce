"""The tables of docs/performance.md, rendered from the results; what was not measured has no table or row."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, TypeAlias

Results: TypeAlias = Mapping[str, str | float]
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
OTHERS: Final = (
    ("gray.commit_p99_ratio", "p99 of commits, two of six members delayed by 200 ms / healthy"),
    ("gray.delayed.p99_ms", "two delayed: p99, ms"),
    ("gray.frozen_p99_ratio", "p99 of commits, one member frozen / healthy"),
    ("gray.frozen.p99_ms", "one frozen: p99, ms"),
    ("gray.healthy.p99_ms", "healthy: p99, ms"),
    ("repair.mb", "repair on an idle volume: log that a member missed, MB"),
    ("repair.mb_s", "it catches up with, MB/s"),
    ("repair.vs_copy", "the same / a plain copy of as much journal"),
    ("repair.until_current_s", "from its node's power until it is current, s"),
    ("repair.loaded.mb_s", "repair while four clients commit: it catches up with, MB/s"),
    ("repair.commit_p99_ratio", "p99 of commits during that repair / healthy"),
    ("repair.start_p99_ratio", "p99 of commits while that member starts and reads its disk / healthy"),
    ("failover.sigkill.median_s", "failover after SIGKILL of the writer's PostgreSQL, median, s"),
    ("failover.sigkill.max_s", "the same, slowest, s"),
    ("failover.kills", "kills"),
    ("failover.lost", "acknowledged commits that they lost"),
    ("reader.ready_s", "one reader more until it serves, s"),
    ("pages.tps_ratio", "TPC-B with the materializer at work / without it, commits a second"),
    ("pages.p99_ratio", "the same, p99 of a commit"),
    ("pages.materializer_s", "processor seconds of the materializer for 1,000 commits"),
    ("log.written_per_wal", "bytes that six storage nodes write for each byte of WAL: log"),
    ("pages.written_per_wal", "the same: pages"),
    ("backup.tps_ratio", "TPC-B with a backup / without one, commits a second"),
    ("backup.p99_ratio", "the same, p99 of a commit"),
    ("clones.count", "clones that were asked for at once"),
    ("clones.all_s", "until all of them had answered, s"),
    ("rpo.kills", "times that everything was killed at once, and restored from the backup"),
    ("rpo.p50_s", "age of the oldest commit that it lacked, median, s"),
    ("rpo.max_s", "the same, at worst, s"),
    ("rpo.lost_before_5s", "commits that it lacked and that were older than 5 s"),
    ("rpo.kept_of_last_5s", "share that it had of the younger ones"),
    ("capture.database_mb", "an image of a database of, MB"),
    ("capture.whole_s", "its first image, with all pages, s"),
    ("capture.10mb.s", "the next one after changes of 10 MB, s"),
    ("capture.100mb.s", "after 100 MB, s"),
    ("capture.1000mb.s", "after 1,000 MB, s"),
    ("capture.tpcb.written_per_wal", "bytes of an image for each byte of TPC-B's log since the last one"),
    ("attach.history_gb", "log that was written before the new readers' tables, GB"),
    ("scan.database_gb", "queries on a new reader of, GB"),
    ("scan.cold_mb_s", "its first scan, MB/s"),
    ("scan.native_mb_s", "second scan on stock, MB/s"),
    ("filling.whole_s", "under queries by key it has all pages after, s"),
    ("hydrated.vs_native", "queries by key, that reader with all pages / stock with fsync=off"),
    ("hydrated.select.vs_nofsync", "queries by key, PostgreSQL with all pages from an image / stock with fsync=off"),
    ("hydrated.tpcb.vs_nofsync", "the same, TPC-B"),
    ("history.log_gb", "log through claims of 2 GiB, GB"),
    ("history.most_used", "most of a claim in use meanwhile"),
    ("history.most_log_mib", "most log kept meanwhile, MiB"),
    ("history.attach.max_s", "slowest new reader meanwhile, s"),
    ("lag.p50_ms", "commit to visible on a reader, without other load, median, ms"),
    ("lag.p99_ms", "the same, 99th percentile, ms"),
    ("lag.writer_processor_ratio", "processor time of the writer's pod for a commit, with five readers / none"),
    ("lag.commit_processor_ratio", "the same of writer and storage nodes"),
)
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
    "snapshot.stored_mb": "a Snapshot adds",
    "clone.stored_mb": "a clone, after 1 % has changed",
}
RESTORES: Final = {
    "restore_s": "a new cluster from a backup right after the load, whose log it replays, s",
    "restore.native_s": "pg_basebackup and start of a standby, s",
}
FOOTPRINT: Final = {
    "map_mib": "the shared map, MiB",
    "agent_mib": "the agent at most, with the map, MiB",
    "agent_descriptors": "its descriptors, besides one for each process that asks",
    "library_mib": "growth of a process with the library, without the map, MiB",
    "library_descriptors": "its descriptors",
}


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table."""
    lines = [head, tuple("---" for _ in head), *rows]
    return "\n" + "".join(f"| {' | '.join(line)} |\n" for line in lines) + "\n"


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
        return table(head, rows) if clients else ""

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
    return table(head, rows) if clients else ""


def processor(results: Results) -> str:
    """Return the table with the processor seconds of 1,000 commits."""
    columns = [(c, key) for c in clients_of(results, "cpu") for key in CONFIGURATIONS]
    columns = [(c, key) for c, key in columns if f"cpu.c{c}.{key}.all_s" in results]
    rows = [
        (title, *(_figure(results, f"cpu.c{c}.{key}.{group}_s") for c, key in columns))
        for group, title in GROUPS.items()
    ]  # fmt: skip
    head = ("processor seconds of 1,000 commits", *(f"{_clients(c)}: {key}" for c, key in columns))
    return table(head, rows) if columns else ""


def copy(results: Results) -> str:
    """Return the table of the bulk load."""
    rows = [
        (name, _figure(results, f"copy.{key}.mb_s"), "" if key == "borealis" else _ratio(results, f"copy.vs_{key}"))
        for key, name in CONFIGURATIONS.items()
        if f"copy.{key}.mb_s" in results
    ]
    return table(("COPY", "MB/s", "Borealis / this"), rows) if rows else ""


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
    return table(head, rows) if rows else ""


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
    return table(("lag at commits a second (asked for)", *titles), rows) if rows else ""


def by_size(columns: Mapping[str, str]) -> Callable[[Results], str]:
    """Return the renderer of a table with a row for each size of the database.

    `columns` has the title of each figure by its key without the size.
    """

    def render(results: Results) -> str:
        first = f"{next(iter(columns))}."
        sizes = (key.removeprefix(first).removesuffix("gb") for key in results if key.startswith(first))
        rows = [(size, *(_cell(results, f"{key}.{size}gb") for key in columns)) for size in sorted(sizes, key=float)]
        return table(("database of, GB", *columns.values()), rows) if rows else ""

    return render


def footprint(results: Results) -> str:
    """Return the table of the memory and the descriptors that missing pages cost."""
    rows = [
        (title, *(_figure(results, f"footprint.{case}.{key}") for case in ("relations", "terabyte")))
        for key, title in FOOTPRINT.items()
        if f"footprint.relations.{key}" in results
    ]
    return table(("what missing pages cost", "100,000 relations of 1 MiB", "one of 1 TiB"), rows) if rows else ""


def others(results: Results) -> str:
    """Return the table of single figures and ratios, with their spread."""
    return table(("what", "figure"), [(title, _cell(results, key)) for key, title in OTHERS if key in results])


def _clients(count: int) -> str:
    return "1 client" if count == 1 else f"{count} clients"


def _cell(results: Results, key: str) -> str:
    """Return a ratio with its spread, or a single figure."""
    return _ratio(results, key) if f"{key}.min" in results else _figure(results, key)


def _figure(results: Results, key: str) -> str:
    return f"{results[key]:g}" if key in results else ""


def _ratio(results: Results, key: str) -> str:
    if key not in results:
        return ""
    return f"**{results[key]:g}** ({results[f'{key}.min']:g} to {results[f'{key}.max']:g})"


OF_RESULTS: Final[tuple[Callable[[Results], str], ...]] = (
    rates("tpcb", "TPC-B"), rates("simple", "simple update"), latencies, processor, copy, sustained,
    lags, by_size(READERS), by_size(TRAVELS), by_size(RESTORES), footprint, others,
)  # fmt: skip
