"""Renders the output of `borealis status`. Every state has its own word and symbol, so colour is never required."""

import locale
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from borealis_engine.contract.dbcluster.phases import PAUSE_PHASES, SHUTDOWN_PHASES, Phase
from borealis_engine.contract.encryption import INACCESSIBLE
from borealis_engine.contract.operations import WaitReason
from borealis_engine.contract.text import abridge, escape_line
from rich import box
from rich.console import Console, Group, RenderableType
from rich.table import Column, Table
from rich.text import Text

from borealis_manage.cli import output
from borealis_manage.operations.clusters import NEW
from borealis_manage.operations.lifecycle import NOT_BEGUN
from borealis_manage.operations.status.overview import (
    STOPPED,
    Finding,
    Health,
    InstanceSummary,
    Overview,
    PendingRestart,
    Quorum,
    Restorable,
    StorageNodeSummary,
    Zone,
)

WIDTH: Final = 80
CELL: Final = 23  # the width of a zone's cell: three cells with borders and padding take 79 columns
LABEL: Final = 11
NAMED_PODS: Final = 3  # of an earlier release; the others are counted
ONE_COPY: Final = "(development profile: the data is lost if this disk is lost)"
COLOURS: Final = {Health.OK: "green", Health.WARNING: "yellow", Health.FAILED: "red"}
STATES: Final = {"not-responding": "no answer", "failing-over": "promoting", INACCESSIBLE: "no key"}  # shorter words
PHASES: Final[dict[str, str]] = {  # in the headline
    Phase.CREATING: "being created",
    Phase.DELETING: "being deleted",
    Phase.INACCESSIBLE: "stopped until its key is back",
}
PROXY_STATES: Final = {"Ready": "ready", "Degraded": "one pod is ready", "Secondary": "runs only in the primary"}
PROXY_STATES_BY_PHASE: Final[dict[str, str]] = {  # for the phases without condition ProxyReady
    Phase.STOPPED: STOPPED,
    **dict.fromkeys(PAUSE_PHASES, "a connection resumes the cluster"),
}
BEHIND: Final = 1 << 20  # bytes of lag worth showing; a smaller lag is normal under load
GOOD_HIT_RATIO: Final = 0.9  # as in the alert BorealisCacheTooSmall
PAGE_NODES: Final = 4  # the maximum number of healthy page nodes per zone that are listed by name


@dataclass(frozen=True, slots=True, kw_only=True)
class Canvas:
    """The width and the character set available for terminal output."""

    width: int = WIDTH
    ascii: bool = True

    @classmethod
    def of(cls, console: Console) -> Canvas:
        """Return the width and the character set that a console supports.

        Unicode is used only if the locale is UTF-8 too, because Python writes UTF-8 even in the C locale.
        """
        unicode = all("utf" in name.lower() for name in (console.encoding, locale.getencoding()))
        return cls(width=console.width if console.is_terminal else WIDTH, ascii=not unicode)

    def mark(self, health: Health) -> Text:
        """Return the coloured one-character symbol for a health state."""
        marks = dict(zip(Health, "+!x" if self.ascii else "●▲✗", strict=True))
        return Text.assemble((marks[health], COLOURS[health]))

    def text(self, words: str, style: str = "") -> Text:
        """Escape the control characters in untrusted text, and non-ASCII characters if the terminal lacks Unicode."""
        safe = escape_line(words)
        return Text.assemble((safe.encode("ascii", "backslashreplace").decode() if self.ascii else safe, style))

    def shorten(self, name: str, width: int) -> str:
        """Shorten a name to `width` by eliding its middle, because names usually differ at their ends."""
        dots = ".." if self.ascii else "…"
        head = (width - len(dots)) // 2
        return name if len(name) <= width else name[:head] + dots + name[len(name) - (width - len(dots) - head) :]


def draw(overview: Overview, canvas: Canvas) -> RenderableType:
    """Return the detailed `borealis status` display for one cluster."""
    parts: list[RenderableType] = [*_draw_headline(overview, canvas), Text()]
    across = max(1, (canvas.width - 1) // (CELL + 3))
    for first in range(0, len(overview.zones), across):
        parts.append(_draw_zones(overview, overview.zones[first : first + across], canvas))
    if overview.status != NEW:
        facts = [(Text(f"  {label}", "bold"), words) for label, words in _list_facts(overview, canvas)]
        parts += [_hang(facts, LABEL + 2, canvas), Text()]
    for finding in overview.findings:
        parts += [_draw_finding(overview, finding, canvas), Text()]
    parts += [_hang([(Text("Note", "dim"), canvas.text(note, "dim"))], 6, canvas) for note in overview.notes]
    return Group(*(parts if overview.notes else parts[:-1]))


def render(view: RenderableType, canvas: Canvas) -> Text:
    """Render a view as lines that fit the canvas, without trailing spaces."""
    lines = []
    for segments in Console(width=canvas.width, legacy_windows=False).render_lines(view, pad=False):
        line = Text.assemble(*((each.text, each.style or "") for each in segments))
        line.rstrip()
        lines.append(line)
    return Text("\n").join(lines)


def _hang(rows: Sequence[tuple[Text, Text]], indent: int, canvas: Canvas) -> Table:
    """Return a two-column table of labels and texts, in which the texts wrap with a hanging indent."""
    table = Table.grid(Column(width=indent), Column(width=max(1, canvas.width - indent - 1), overflow="fold"))
    for row in rows:
        table.add_row(*row)
    return table


def _draw_headline(overview: Overview, canvas: Canvas) -> Iterator[RenderableType]:
    phase = PHASES.get(overview.status, overview.status)
    words = f"{overview.name} is {phase.replace('-', ' ')}"
    if overview.status == Phase.AVAILABLE and overview.health is Health.FAILED:
        words = f"{overview.name} is failing"
    if down := [zone.name for zone in overview.zones if zone.down]:
        link = "but" if overview.status == Phase.AVAILABLE and overview.health is not Health.FAILED else "and"
        words += f", {link} {down[0] + ' is' if len(down) == 1 else f'{len(down)} zones are'} down"
    elif overview.status == Phase.AVAILABLE and overview.health is Health.WARNING:
        words += f", with {_count(len(overview.findings), 'warning')}"
    title = canvas.text(words, f"bold {COLOURS[overview.health]}")
    about = Text(f"{overview.engine} {overview.engine_version}".strip() + f" in namespace {overview.namespace}", "dim")
    gap = min(canvas.width, WIDTH) - 3 - title.cell_len - about.cell_len
    yield _hang([(canvas.mark(overview.health), title + Text(" " * gap if gap >= 2 else "\n") + about)], 2, canvas)


def _draw_zones(overview: Overview, zones: Sequence[Zone], canvas: Canvas) -> Table:
    table = Table(box=box.ASCII2 if canvas.ascii else box.ROUNDED, border_style="dim", header_style="")
    for zone in zones:
        name = canvas.shorten(zone.name or "no zone yet", CELL - 5 * zone.down)
        title = canvas.text(name, "bold red" if zone.down else "bold")
        table.add_column(_spread(title, Text("DOWN" if zone.down else "", "bold red")), width=CELL, overflow="fold")
    sections = (
        [[_draw_instance(overview, each, canvas) for each in zone.instances] for zone in zones],
        [[_draw_node(overview, each, canvas) for each in zone.copies] for zone in zones],
        [list(_draw_page_nodes(overview, zone.page_nodes, canvas)) for zone in zones],
    )
    for cells in sections:
        if any(cells):
            table.add_row(*(Text("\n").join(lines) for lines in cells), end_section=True)
    return table


def _spread(left: Text, right: Text) -> Text:
    """Align one text left and the other right in a cell. Use two lines if they do not fit on one."""
    gap = CELL - left.cell_len - right.cell_len
    fits = gap > 0 or not right
    return Text.assemble(left, " " * gap if fits else "\n" + " " * (CELL - right.cell_len), right)


def _draw_entry(overview: Overview, name: str, health: Health, state: Text, canvas: Canvas) -> Text:
    short = canvas.shorten(name.removeprefix(f"{overview.name}-"), CELL - 2)
    if health is not Health.OK:
        state.stylize(COLOURS[health])
    return _spread(Text.assemble(canvas.mark(health), " ", canvas.text(short)), state)


def _draw_instance(overview: Overview, instance: InstanceSummary, canvas: Canvas) -> Text:
    state = canvas.text(STATES.get(instance.state, instance.state))
    if instance.state == "writer":
        state = Text("WRITER", "bold cyan")
    elif instance.state == "reader" and (lag := instance.lag_seconds) is not None:
        state = Text(f"lag {render_lag(lag)}", "yellow" if lag >= 1 else "")
    return _draw_entry(overview, instance.name, instance.health, state, canvas)


def _draw_node(overview: Overview, node: StorageNodeSummary, canvas: Canvas, *, well: str = "") -> Text:
    state = STATES.get(node.state, node.state)
    if node.joining and node.health is not Health.FAILED:
        state = "joining"
    elif well and node.health is Health.OK:
        state = well
    entry = _draw_entry(overview, node.name, node.health, canvas.text(state), canvas)
    if (node.behind_bytes or 0) >= BEHIND:
        entry.append("\n" + f"{_render_size(node.behind_bytes or 0)} behind".rjust(CELL), "yellow")
    return entry


def _draw_page_nodes(overview: Overview, nodes: Sequence[StorageNodeSummary], canvas: Canvas) -> Iterator[Text]:
    """Yield a status line for each storage node that holds only pages. Many healthy nodes share one summary line."""
    well = [each for each in nodes if each.health is Health.OK]
    if len(well) > PAGE_NODES:
        yield Text.assemble(canvas.mark(Health.OK), f" {len(well)} page nodes")
        nodes = [each for each in nodes if each.health is not Health.OK]
    yield from (_draw_node(overview, each, canvas, well="pages") for each in nodes)


def _list_facts(overview: Overview, canvas: Canvas) -> Iterator[tuple[str, Text]]:
    def fact(main: str, *details: str) -> Text:
        rest = ", ".join(filter(None, details))
        return canvas.text(main) + canvas.text(f" ({rest})" if main and rest else rest, "dim")

    yield from ((label, fact(*parts)) for label, *parts in _list_operations(overview))
    yield from ((label, fact(*parts)) for label, *parts in _list_progress(overview))
    if overview.status == Phase.STOPPED:
        yield "Stopped", fact("its disks stay", output.respell(f"`borealis start {overview.name}` starts it"))
    elif overview.writer or overview.status not in (Phase.STOPPING, Phase.DELETING):  # otherwise no quorum is needed
        yield "Quorum", _describe_quorum(overview.quorum, canvas)
    yield from ((label, fact(*parts)) for label, *parts in _list_endpoints(overview))
    if overview.epoch and (overview.volume_size or overview.storage_used or overview.durable_lsn):
        used = overview.storage_used and f"fullest disk {overview.storage_used}"
        yield "Volume", fact(overview.volume_size, used, overview.durable_lsn and f"durable LSN {overview.durable_lsn}")
    yield from ((label, fact(*parts)) for label, *parts in _list_caches(overview))
    if overview.pause:
        yield (
            "Serverless",
            fact(f"capacity {overview.capacity:g}" if overview.capacity is not None else "", overview.pause),
        )
    if overview.expiration_time:
        yield "Expires", fact(overview.expiration_time, "spec.ttl", "unless spec.deletionProtection is true")
    if overview.kms_key_id:
        yield "Encrypted", fact(overview.kms_key_id, overview.key_version and f"version {overview.key_version}")
    if overview.source:
        yield "Source", fact(overview.source)
    yield "Backtrack", fact(*_describe_backtrack(overview))
    yield "Backup", fact(*_describe_range(overview.backup, "spec.backup"))
    if overview.backup_url:
        yield "", fact("", overview.backup_url)
    if overview.snapshots:
        yield "Snapshots", fact(str(len(overview.snapshots)), f"the newest is {overview.snapshots[-1]}")
    for slot in overview.replication_slots:
        lag, kept, limit = map(_render_size, (slot.lag_bytes, slot.retained_bytes, slot.limit_bytes))
        sizes = (f"{lag} behind", f"keeps {kept} of at most {limit}") if slot.state in ("active", "inactive") else ()
        yield "Slot", fact(slot.name, slot.state, *sizes)
    if overview.maintenance_window:
        yield "Window", fact(overview.maintenance_window, "UTC")
    yield from (("Pending", fact(each.description, _describe_turn(each))) for each in overview.pending_maintenance)
    yield from ((label, fact(*parts)) for label, *parts in _list_earlier_release(overview))


def _list_earlier_release(overview: Overview) -> Iterator[tuple[str, ...]]:
    """Yield a status row with the pods that run an earlier release, and a row that says what replaces them."""
    if (earlier := overview.earlier_release) is None:
        return
    names = [name.removeprefix(f"{overview.name}-") for name in earlier.pods]
    subject = "1 pod runs" if len(names) == 1 else f"{len(names)} pods run"
    yield "Release", f"{subject} an earlier release than the operator", abridge(names, NAMED_PODS)
    yield "", output.respell(earlier.remedy)


def _list_caches(overview: Overview) -> Iterator[tuple[str, ...]]:
    """Yield status rows with the usage and hit ratio of the instances' local disk caches.

    The writer is always listed. A reader is listed only if its hit ratio is low, or if its cache has overflowed
    (spilled) to the storage nodes.
    """
    for place, (name, cache) in enumerate(overview.caches):
        misses_often = cache.hit_ratio is not None and cache.hit_ratio < GOOD_HIT_RATIO
        if place and not cache.spilled_bytes and not misses_often:
            continue
        size = f"{_render_size(cache.used_bytes)} of {_render_size(cache.size_bytes)}"
        hits = "" if cache.hit_ratio is None else f"{cache.hit_ratio:.0%} hits"
        spilled = f"{_render_size(cache.spilled_bytes)} spilled" if cache.spilled_bytes else ""
        yield "" if place else "Cache", size, name.removeprefix(f"{overview.name}-"), hits, spilled


def _list_operations(overview: Overview) -> Iterator[tuple[str, ...]]:
    """Yield a status row (label, kind, details) for the cluster's running operation and for each queued one."""
    if (operation := overview.operation) is None:
        return
    if operation.kind:
        step = "not begun" if operation.step == NOT_BEGUN else operation.step
        yield "Operation", operation.kind, step, operation.since and f"since {operation.since}"
    for each in operation.waiting:
        yield "Refused" if each.reason == WaitReason.REFUSED else "Waiting", each.kind, output.respell(each.message)


def _list_progress(overview: Overview) -> Iterator[tuple[str, ...]]:
    """Yield the label, the current step and the details of each long-running task."""
    for each in overview.progress:
        percent = "" if each.percent is None else f"{each.percent}%"
        outlook = _render_remaining(each.remaining_seconds) if each.advancing else "no recent progress"
        yield "Progress", f"{each.work}: {each.step}", each.pod.removeprefix(f"{overview.name}-"), percent, outlook


def _render_remaining(seconds: int | None) -> str:
    if seconds is None:
        return ""
    hours, minutes = divmod(max(1, round(seconds / 60)), 60)
    return f"about {hours} h {minutes} min left" if hours else f"about {minutes} min left"


def _describe_backtrack(overview: Overview) -> tuple[str, str]:
    if overview.role == "secondary":
        return "only in the primary", ""
    if overview.status == Phase.DELETING and not overview.writer:
        return "not possible", "the cluster is being deleted"
    until = "its stop" if overview.status in SHUTDOWN_PHASES else "now"
    return _describe_range(overview.backtrack, "spec.backtrackWindow", until=until)


def _count_readers(overview: Overview) -> tuple[int, int]:
    """Return the numbers of ready and of desired readers. In a secondary region, all instances are readers."""
    serving = overview.readers
    wanted = overview.readers_wanted
    if overview.role == "secondary":
        serving = sum(each.state == "reader" for zone in overview.zones for each in zone.instances)
        wanted = wanted + 1
    return serving, max(serving, wanted)


def _describe_turn(restart: PendingRestart) -> str:
    if restart.state == "available":
        return output.respell("waits for `borealis maintenance apply`")
    return f"at {restart.apply_time}" if restart.apply_time else "under way"


def _list_endpoints(overview: Overview) -> Iterator[tuple[str, ...]]:
    """Yield the label, the address and the details of each endpoint."""
    secondary = overview.role == "secondary"
    if overview.role:
        yield "Region", overview.region, overview.role, output.respell("see `borealis global status`")
    if secondary and overview.primary_region not in ("", overview.region):
        yield "Writer", f"in region {overview.primary_region}"
    elif overview.endpoint:
        yield "Writer", overview.endpoint, f"epoch {overview.epoch}" if overview.writer else "none now"
    if overview.reader_endpoint:
        ready = "{} of {} ready".format(*_count_readers(overview))
        lagging = len(overview.readers_lagging)
        instead = "leads to the writer" if overview.writer and overview.readers <= lagging else ""
        yield "Readers", overview.reader_endpoint, ready, f"{lagging} left out for lag" if lagging else "", instead
    if overview.proxy_endpoint:
        state = PROXY_STATES.get(overview.proxy_state, PROXY_STATES_BY_PHASE.get(overview.status, "not ready"))
        yield "Proxy", overview.proxy_endpoint, state
    for custom in overview.custom_endpoints:
        members = [name.removeprefix(f"{overview.name}-") for name in custom.members]
        yield "Custom", custom.endpoint, *(members or ["no member serves"])


def _describe_quorum(quorum: Quorum, canvas: Canvas) -> Text:
    spare = quorum.current - quorum.needed
    if quorum.current == quorum.copies:
        health = Health.OK
    elif spare >= 0:
        health = Health.WARNING
    else:
        health = Health.FAILED
    full, empty = "#." if canvas.ascii else "●○"
    if quorum.copies == 1:
        return Text.assemble((full if quorum.current else empty, COLOURS[health]), " one copy ", (ONE_COPY, "dim"))
    if quorum.survives_zone:
        margin = "a whole zone may fail"
    else:
        margin = f"{spare or 'no'} more may fail" if spare >= 0 else "they wait"
    return Text.assemble(
        (full * quorum.current + empty * (quorum.copies - quorum.current), COLOURS[health]),
        f" {quorum.current} of {quorum.copies} copies ",
        (f"(commits need {quorum.needed}: {margin})", "dim" if health is Health.OK else COLOURS[health]),
    )


def _describe_range(times: Restorable | None, field: str, *, until: str = "") -> tuple[str, str]:
    if times is None:
        return "off", f"{field} turns it on"
    days, hours = divmod(times.retention_hours, 24)
    kept = f"keeps {_count(times.retention_hours, 'hour') if hours else _count(days, 'day')}"
    return f"{times.earliest} to {until or times.latest}" if times.earliest else "nothing to restore yet", kept


def _draw_finding(overview: Overview, finding: Finding, canvas: Canvas) -> Table:
    title = canvas.text(finding.subject, f"bold {COLOURS[finding.health]}")
    if finding.since:
        seconds = (datetime.fromisoformat(overview.time) - datetime.fromisoformat(finding.since)).total_seconds()
        title.append(f"  for {_render_age(max(0, seconds))}", "dim")
    rows = [(canvas.mark(finding.health), title), (Text(), canvas.text(output.respell(finding.message)))]
    if finding.remedy:
        words, command = re.split("`|$", output.respell(finding.remedy), maxsplit=1)
        command = command.rstrip("`")
        gap = "" if len(words) + len(command) < canvas.width - 2 or not command else "\n"  # a command stays whole
        remedy = canvas.text(words) + Text(gap) + canvas.text(command, "cyan")
        rows.append((Text(">" if canvas.ascii else "→", "cyan"), remedy))
    return _hang(rows, 2, canvas)


def draw_list(overviews: Sequence[Overview], canvas: Canvas, *, namespaces: bool) -> RenderableType:
    """Return a list with one line per cluster, which includes the cluster's most severe problem.

    With `namespaces`, each cluster's name is prefixed with its namespace.
    """
    headers = ("", "NAME", "STATUS", "COPIES", "READERS", "FINDINGS")
    columns = (Column(name, overflow="fold", no_wrap=name not in ("NAME", "FINDINGS")) for name in headers)
    table = Table(*columns, box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for each in overviews:
        subjects = [finding.subject for finding in each.findings]
        if each.earlier_release:
            subjects.append("earlier release")
        worst = "".join(subjects[:1])
        more = len(subjects) - 1
        table.add_row(
            canvas.mark(each.health),
            canvas.text(f"{each.namespace}/{each.name}" if namespaces else each.name),
            canvas.text(f"{each.status} ({each.role})" if each.role else each.status),
            f"{each.quorum.current}/{each.quorum.copies}",
            "{}/{}".format(*_count_readers(each)),
            canvas.text(f"{worst} (+{more})" if more > 0 else worst, COLOURS[each.health]),
        )
    return Group(table, Text(), Text(output.respell("`borealis status NAME` shows one of them."), "dim"))


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def render_lag(seconds: float) -> str:
    """Format a duration in a suitable unit, such as `12 ms` or `1.5 s`."""
    if seconds < 0.0995:
        return f"{seconds * 1000:.0f} ms"
    return f"{seconds:.1f} s" if seconds < 9.95 else _render_age(seconds)


def _render_age(seconds: float) -> str:
    for unit, size in (("d", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * size:
            return f"{seconds // size:.0f} {unit}"
    return f"{seconds:.0f} s"


def _render_size(size: int) -> str:
    return f"{size / (1 << 30):.1f} GiB" if size >= 1 << 30 else f"{size >> 20} MiB"
