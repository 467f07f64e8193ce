"""The tables of the performance pages and of the README. What was not measured has no row."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from benchmarks.rounds import Results, is_far_outside_control, is_inconclusive, is_noise
from tools.markdown_blocks import join_paragraphs, quote_names, render_table

NOISE: Final = "no measurable difference"
INCONCLUSIVE: Final = "inconclusive"
EVENTS: Final = {  # a turn is one short event, so a ratio far outside a large control is published too
    "recovery.failover": "failover (the peer without failure detection)",
    "recovery.reader": "a new reader",
    "recovery.clone": "a clone",
    "recovery.undo": "undoing a `DROP TABLE`",
}
LARGE_EVENTS: Final = {
    "recovery.large.reader": "a new reader",
    "recovery.large.clone": "a clone",
    "undo.peer": "undoing a `DELETE` of 10,000 rows",
    "recovery.large.undo": "undoing a `DROP TABLE` of 10,000 rows",
}
COMPARISONS: Final[Mapping[str, tuple[tuple[str, str], Mapping[str, str]]]] = {  # by block: its two sides, and its rows
    "recovery": (("Borealis, s", "peer, s"), EVENTS),
    "large": (("Borealis, s", "peer, s"), LARGE_EVENTS),
    "export": (("Borealis, s", "peer, s"), {"export.peer": "from a backup of 10 GB to a stock server that answers"}),
    "pinned": (("Borealis", "peer"), {
        "pinned.c1": "TPC-B, 1 client: commits a second",
        "pinned.c16": "TPC-B, 16 clients: commits a second",
        "pinned.c16.writer_cpu_ms": "the same: CPU time of the writer for a commit, ms",
        "eight_readers": "TPC-B, 16 clients, eight replicas: commits a second",
        "eight_readers.behind_s": "the same: until the replicas have caught up, s",
        "steady.cpu": "TPC-B at 500 commits a second: CPU time of all servers for a commit, ms",
        "steady.switches": "the same: context switches of the machine for a commit",
        "mysql.pinned.c16": "MySQL, 16 clients: commits a second",
        "mysql.pinned.c16.behind_s": "the same: until the replicas have caught up, s",
        "mysql.pinned.c16.cpu_ms": "the same: CPU time of all servers for a commit, ms",
    }),
    "commits": (("Borealis", "peer"), {
        "production.c1": "TPC-B, 1 client: commits a second",
        "production.c16": "TPC-B, 16 clients: commits a second",
        "production.c16.p99_ms": "the same: p99 of a transaction, ms",
        "production.c16.iops": "the same: operations a second of the busiest disk",
        "production.c16.writer_cpu_ms": "the same: CPU time of the writer for a commit, ms",
        "production.c16.cpu_ms": "the same: CPU time of all servers for a commit, ms",
        "hot_row": "one hot row: commits a second",
        "contended.local": "one hot row, Borealis with `synchronous_commit = local`: commits a second",
        "contended.local.scale1": "the same for TPC-B at scale 1",
        "contended.local.scale10": "the same for TPC-B at scale 10",
        "uuid_keys": "inserts with random UUID keys: commits a second",
        "batch.rate": "batch job: rows a second",
        "batch.commit_p99_ms": "small commits beside it: p99, ms",
        "sort.rate": "large sort: rows a second",
        "sort.commit_p99_ms": "small commits beside the sort: p99, ms",
        "mysql.production.c16": "MySQL, 16 clients: commits a second",
        "mysql.production.c16.behind_s": "the same: until the replicas have caught up, s",
        "mysql.production.c16.cpu_ms": "the same: CPU time of all servers for a commit, ms",
        "mysql.hot_row": "MySQL, one hot row: commits a second",
        "mysql.contended": "MySQL, one hot row, Borealis with `borealis_early_lock_release`: commits a second",
    }),
    "sustained": (("Borealis", "peer"), {
        "sustained.memory": "ten random rows, in half the memory: commits a second",
        "sustained.large": "TPC-B, 1.6 times the memory: commits a second",
        "sustained.huge": "TPC-B, 8 times the memory: commits a second",
        "sustained.mysql": "MySQL, 1.6 times the memory: commits a second",
    }),
    "reads": (("Borealis", "peer"), {
        "reads": "reads by key, all pages in memory: queries a second",
        "small_disk": "reads by key with a small disk: queries a second",
        "cold.reads": "a new reader's first five seconds: queries a second",
        "lag.500tps.p50_ms": "replica lag at 500 commits a second: median, ms",
        "lag.500tps.p99_ms": "the same: p99, ms",
    }),
    "growth": (("large", "small"), {
        "tables.reader_s": "10,000 tables and 10: a new reader, s",
        "tables.backtrack_s": "the same: a backtrack, s",
        "size.reader_s": "8 GB and a tenth of that: a new reader, s",
        "size.backtrack_s": "the same: a backtrack, s",
        "undo.size": "a table of 10 GB and one of 100 MB: undoing a `DELETE` of 10,000 rows, s",
    }),
    "synthetic": (("large or old", "small or new"), {
        "scale.reader": "a new reader of 16 TiB: CPU time, s",
        "scale.reader.memory": "the same: memory, MiB",
        "scale.files": "a new reader of 200,000 files: CPU time, s",
        "scale.files.memory": "the same: memory, MiB",
        "scale.read": "a cold read across 1 TiB: CPU time of the agent, ms",
        "scale.read.page": "the same for each missing page",
        "scale.read.instance": "the same read: CPU time of agent and PostgreSQL, ms",
        "scale.image": "a page image of 10,000 scattered pages, in 1 TiB and in 10 GiB: CPU time, s",
        "scale.image.bytes": "the same: its size, MB",
        "age.resume": "a resume after 200,000 epochs: CPU time, s",
    }),
    "costs": (("with", "without"), {
        "features.encryption.cpu_ms": "encryption at rest: CPU time for a commit, ms",
        "features.audit.cpu_ms": "audit log of DDL and roles",
        "features.sampling.cpu_ms": "sampling of sessions",
        "features.backup.cpu_ms": "continuous backup",
        "features.proxy.cpu_ms": "proxy",
        "features.slot.cpu_ms": "logical replication slot with a consumer",
        "repair.commit_p99_ms": "repair of a storage node: p99 of a commit, ms",
        "spill.load": "a small disk: a load of four times its size, MB/s",
        "spill.writer_cpu_s": "the same: CPU time of the writer for a GB, s",
        "cache.fits.read_cpu_us": "the cache, where the data fits: CPU time for a read, µs",
        "cache.fits.commit_cpu_ms": "the same: for a commit, ms",
        "cache.tracked.read_cpu_us": "the cache, after the disk was full: CPU time for a read, µs",
        "cache.tracked.commit_cpu_ms": "the same: for a commit, ms",
    }),
}  # fmt: skip
SENTENCES: Final[Mapping[str, Mapping[str, str]]] = {  # by block: figures that have no peer
    "recovery": {"recovery.gb": "The database has {} GB."},
    "large": {"recovery.large.gb": "The database has {} GB."},
    "export": {
        "export.memory.few.gb": "For {} GB,",
        "export.memory.few.mib": "the peak memory of the command and its server is {} MiB.",
        "export.memory.many.gb": "For {} GB,",
        "export.memory.many.mib": "it is {} MiB.",
    },
    "pinned": {
        "steady.wal_mib": "Five minutes at 500 commits a second write {} MiB of WAL.",
        "steady.growth_mib": "With a backtrack window, all storage nodes together grow by {} MiB.",
    },
    "reads": {"cold.scan_mb_s": "A new reader's first sequential scan reads {} MB/s."},
    "growth": {
        "undo.memory.few.rows": "For a `DELETE` of {} rows,",
        "undo.memory.few.mib": "the peak memory of the pod of `borealis undo` is {} MiB.",
        "undo.memory.many.rows": "For {} rows,",
        "undo.memory.many.mib": "it is {} MiB,",
        "undo.memory.many.total_s": "and the undo takes {} s.",
    },
    "synthetic": {"scale.storage.mib": "The peak memory of a storage node with 10 TB is {} MiB."},
    "costs": {
        "repair.mb_s": "Under those commits, a storage node catches up at {} MB/s.",
        "idle.cpu_percent": "An idle cluster uses {} % of a core.",
        "idle.mib": "Its memory is {} MiB.",
        "unmonitored.idle.cpu_percent": "Without statistics and sampling, it uses {} %.",
        "dev.idle.cpu_percent": "An idle development cluster uses {} % of a core",
        "dev.idle.mib": "and {} MiB.",
        "collection.bound_percent": "With clients, the statistics of three instances take at most {} % of a core.",
        "console.page_ms": "The console serves the overview of a cluster in {} ms,",
        "console.list_ms": "and a list of 500 clusters in {} ms.",
        "console.mib": "With 50 overviews that refresh, its peak memory is {} MiB.",
        "history.short.total_s": "`borealis history` takes {} s for a short log,",
        "history.short.mib": "and its pod {} MiB.",
        "history.mb_s": "With that start, it searches WAL of small records at {} MB/s,",
        "history.wal_mb": "and after {} MB",
        "history.mib": "its peak memory is {} MiB.",
    },
}
TIMES: Final = {  # the keys of the median and of the slowest
    "failover: the writer's PostgreSQL is killed": ("failover.sigkill.median_s", "failover.sigkill.max_s"),
    "switchover": ("failover.switchover.median_s", "failover.switchover.max_s"),
    "failover, by a list of hosts": ("failover.hosts.sigkill.median_s", "failover.hosts.sigkill.max_s"),
    "switchover, by a list of hosts": ("failover.hosts.switchover.median_s", "failover.hosts.switchover.max_s"),
    "failover, through the proxy": ("failover.proxy.sigkill.median_s", "failover.proxy.sigkill.max_s"),
    "switchover, through the proxy": ("failover.proxy.switchover.median_s", "failover.proxy.switchover.max_s"),
    "failover of MySQL": ("mysql.failover.sigkill.median_s", "mysql.failover.sigkill.max_s"),
    "switchover of MySQL": ("mysql.failover.switchover.median_s", "mysql.failover.switchover.max_s"),
    "first commit on a paused cluster": ("resume.first_query_s", "resume.max_s"),
    "first commit on a paused cluster of MySQL": ("mysql.resume.first_query_s", "mysql.resume.max_s"),
    "development clone of 8 GB": ("dev.clone_s", "dev.clone.max_s"),
    "`borealis sql --at` on a synthetic database of 1 TiB": ("past.first_query_s", "past.max_s"),
    "after a bulk load: a new reader, once": ("busy.loaded_reader.median_s", "busy.loaded_reader_s"),
    "under load: a new reader": ("busy.reader.median_s", "busy.reader_s"),
    "under load: a backtrack": ("busy.backtrack.median_s", "busy.backtrack_s"),
    "under load: a clone": ("busy.clone.median_s", "busy.clone_s"),
    "under load: a failover without readers, once": ("busy.failover.median_s", "busy.failover_s"),
}
UPGRADES: Final = {
    "downtime_s": "Borealis: median, s",
    "slowest_s": "slowest, s",
    "stock.primary_s": "peer: until its primary serves, s",
    "stock.standbys_s": "until its standbys do, s",
}
CEILING_PARTS: Final = {
    "walsender": "the writer's WAL sender",
    "writer": "the writer's agent",
    "storage": "a storage node",
    "reader": "a reader's agent",
    "replay": "PostgreSQL's replay, in a reader or the materializer",
}
CEILING_UNITS: Final = {"commits": "commits", "wal_mb": "MB of WAL", "pages": "page reads"}
HEADLINES: Final = {  # the rows of the README, each with its part
    "recovery.large.reader": ("recovery-large", "a new reader, s"),
    "recovery.large.clone": ("recovery-large", "a clone, s"),
    "undo.peer": ("undo-peer", "undoing a `DELETE` of 10,000 rows, s"),
    "recovery.large.undo": ("recovery-large", "undoing a `DROP TABLE`, s"),
    "export.peer": ("export", "from the backup to a running stock server, s"),
    "sustained.memory": ("sustained-memory", "sustained updates of data in memory, commits a second"),
    "sustained.large": ("sustained-large", "sustained TPC-B on 1.6 times the memory, commits a second"),
    "sustained.huge": ("sustained-huge", "sustained TPC-B on 8 times the memory, commits a second"),
}
HEADLINE_FAILOVERS: Final = {  # by the start of the scenario's name
    "The writer's PostgreSQL killed": "if the writer's server is killed",
    "The writer's whole zone frozen": "if its zone is lost",
}
_MACHINE: Final = "The machine has {cores} cores and {memory_gib} GiB of memory."
_POSTGRESQL: Final = re.compile(r", PostgreSQL ([^,]+)")


def render_blocks(results: Results) -> dict[str, str]:
    """Return the generated blocks of the performance pages, by name."""
    blocks = {"times": _render_times(results), "upgrade": _render_upgrades(results)}
    for name, (sides, rows) in COMPARISONS.items():
        table = _render_comparisons(results, sides, rows)
        blocks[name] = _add_sentences(results, name, table)
    return {**blocks, "ceilings": _render_ceilings(results), "machine": _render_machine(results)}


def render_headlines(results: Results, scenarios: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return the generated blocks of the README, by name.

    The table omits what is inconclusive, and what was measured on another processor than its first row.
    """
    measured = {key: row for key, row in HEADLINES.items() if f"{key}.ratio" in results}
    processors = {key: _parse_note(str(results[f"part.{part}"]))[0] for key, (part, _) in measured.items()}
    first = next(iter(processors.values()), "")
    rows = (
        _render_row(results, key, title)
        for key, (_, title) in measured.items()
        if processors[key] == first and _find_doubt(results, key) != INCONCLUSIVE
    )
    failovers = [
        (each, title)
        for each in sorted(filter(_is_timed, scenarios), key=lambda each: each["seconds"])
        for name, title in HEADLINE_FAILOVERS.items()
        if each["name"].startswith(name)
    ]
    pauses = ", and for ".join(f"{each['seconds']:.1f} s {title}" for each, title in failovers)
    lost = sum(each["lost"] for each, _ in failovers)
    return {
        "figures": render_table(("", "Borealis", "peer", "ratio"), rows),
        "failovers": f"In single runs on kind, commits pause for {pauses}. Lost commits: {lost}.",
    }


def render_scenarios(scenarios: Iterable[Mapping[str, Any]]) -> str:
    """Return the table of the scenarios on kind that change the writer."""
    timed = sorted(filter(_is_timed, scenarios), key=lambda each: each["seconds"])
    rows = ((each["name"], f"{each['seconds']:.1f}", str(each["lost"])) for each in timed)
    return render_table(("scenario", "without a commit, s", "lost commits"), rows)


def _add_sentences(results: Results, block: str, table: str) -> str:
    """Return a table, followed by its block's figures that have no peer."""
    sentences = (text.format(_round(results[key])) for key, text in SENTENCES.get(block, {}).items() if key in results)
    return join_paragraphs((table, " ".join(sentences))) or "Not measured."


def _is_timed(scenario: Mapping[str, Any]) -> bool:
    """Return whether a scenario measures the time without a commit."""
    return bool(scenario.get("limit")) and "unknown" in scenario


def _render_comparisons(results: Results, sides: Sequence[str], titles: Mapping[str, str]) -> str:
    measured = [key for key in titles if f"{key}.ratio" in results]
    columns = {"control": [f"{float(results[f'{key}.control']):.2f}" for key in measured]}
    bounds = [_render_bound(results, f"{key}.bound") for key in measured]
    if any(bounds):
        columns = {"bound": bounds, **columns}
    rows = zip(measured, *columns.values(), strict=True)
    cells = ((*_render_row(results, key, titles[key]), *rest) for key, *rest in rows)
    return render_table(("", *sides, "ratio", *columns), cells)


def _render_row(results: Results, key: str, title: str) -> Sequence[str]:
    ratio, least, most = (f"{float(results[f'{key}.ratio{end}']):.2f}" for end in ("", ".min", ".max"))
    shown = _find_doubt(results, key) or f"**{ratio}** ({least} to {most})"
    return title, _round(results[f"{key}.ours"]), _round(results[f"{key}.peer"]), shown


def _render_bound(results: Results, key: str) -> str:
    if f"{key}.ratio" not in results:
        return ""
    return _find_doubt(results, key) or f"{float(results[f'{key}.ratio']):.2f}"


def _find_doubt(results: Results, key: str) -> str:
    """Return why a ratio is not published; empty if it is."""
    if key in EVENTS | LARGE_EVENTS and is_far_outside_control(results, key):
        return ""
    if is_inconclusive(results, key):
        return INCONCLUSIVE
    return NOISE if is_noise(results, key) else ""


def _render_ceilings(results: Results) -> str:
    def render(key: str) -> str:
        return f"{float(results[key]):,.0f}" if key in results else ""

    rows = [
        [title, *(render(f"ceiling.{part}.{unit}") for unit in CEILING_UNITS)] for part, title in CEILING_PARTS.items()
    ]
    measured = (row for row in rows if any(row[1:]))
    return render_table(("in a second, on one core", *CEILING_UNITS.values()), measured) or "Not measured."


def _render_times(results: Results) -> str:
    rows = ((title, *(_round(results[key]) for key in keys)) for title, keys in TIMES.items() if keys[0] in results)
    lost = [int(count) for key, count in results.items() if key.endswith(".lost")]
    note = f"Acknowledged commits that the failovers and switchovers lost: {sum(lost)}." if lost else ""
    return join_paragraphs((render_table(("", "median, s", "slowest, s"), rows), note))


def _render_upgrades(results: Results) -> str:
    rows = (
        (f"{size} GB", *(_round(results[f"upgrade.{name}.{size}gb"]) for name in UPGRADES))
        for size in (1, 10)
        if f"upgrade.downtime_s.{size}gb" in results
    )
    return render_table(("", *UPGRADES.values()), rows) or "Not measured."


def _render_machine(results: Results) -> str:
    machine = {key.removeprefix("machine."): value for key, value in results.items()}
    groups: dict[tuple[str, str], dict[str, list[str]]] = {}  # the parts, by version and processor, and then by method
    for key, note in results.items():
        if key.startswith("part."):
            processor, version, method = _parse_note(str(note))
            methods = groups.setdefault((version, processor), {})
            methods.setdefault(method, []).append(key.removeprefix("part."))
    newest_first = sorted(groups.items(), reverse=True)
    rows = ((processor, version, _render_parts(methods)) for (version, processor), methods in newest_first)
    return join_paragraphs((_MACHINE.format_map(machine), render_table(("CPU", "PostgreSQL", "parts"), rows)))


def _parse_note(note: str) -> tuple[str, str, str]:
    """Return the processor, the version of PostgreSQL, and the rounds with any warnings, from `describe_part`."""
    before, version, after = _POSTGRESQL.split(note)
    _date, processor, *method = (before + after).split(", ")
    return processor, version, ", ".join(method)


def _render_parts(methods: Mapping[str, Sequence[str]]) -> str:
    lists = {method: quote_names(parts) for method, parts in sorted(methods.items())}
    return "; ".join(f"{names} ({method})" if method else names for method, names in lists.items())


def _round(figure: str | float) -> str:
    """Return a figure with the digits that a measurement can support."""
    number = float(figure)
    if number >= 100:
        return f"{number:,.0f}"
    return f"{number:.1f}" if number >= 1 else f"{number:.2f}"
