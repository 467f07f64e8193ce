"""Repair: a member that missed much log returns and catches up from its peers.

Its Kubernetes node loses power, so its processes die and its disk stays. Log is written, then the power returns. On an
idle volume the rate is compared with a plain copy of the same amount of journal between the same directories, made
right afterwards. Under load the latency of commits is compared with that of healthy times right before. The member's
start, until it answers, is measured apart from its catch-up. (A member that replaces another one catches up in the same
way, and also fetches image 0 and older log.)
"""

import os
import shutil
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeVar

from benchmarks import bulk
from benchmarks.cluster import Cluster
from benchmarks.gray import Commits, wait_until_current
from benchmarks.members import Member, MemberReport, read_report
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Say, percentile, spread

LIMIT_S: Final = 300.0
POLL_S: Final = 0.05
SLICE_S: Final = 1.0  # duration of one CommitSlice
GOING_S: Final = 1.0  # until all processes of a node without power have ended
LOADS: Final = 4  # transactions that write the log, so that a crash could undo only a part of it
T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberReturn:
    """How a member returned."""

    megabytes: float  # of log that was missing
    seconds: float  # from its first answer until it was current
    away_s: float  # from the power's return until then
    answered_at: float  # its first answer, of time.monotonic

    @property
    def rate(self) -> float:
        """Catch-up rate in MB/s."""
        return self.megabytes / self.seconds


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedReturn:
    """How a member returned while clients committed, with p99 latencies of commits in milliseconds."""

    back: MemberReturn
    healthy_ms: float
    starting_ms: float  # until it answered
    during_ms: float  # from then on until it was current


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairTimes:
    """The measurements of all repairs."""

    idle: list[MemberReturn]
    copied_mb_s: list[float]  # right after each of those
    loaded: list[LoadedReturn]


@dataclass(frozen=True, slots=True, kw_only=True)
class CommitSlice:
    """The commits of about one second."""

    began: float  # of time.monotonic
    taken: tuple[float, ...]  # milliseconds of each


def measure(
    cluster: Cluster, commits: Commits, *, rounds: int, megabytes: float, seconds: float, say: Say
) -> RepairTimes:
    """Measure `rounds` repairs on an idle volume, then as many while clients commit.

    On the idle volume a member misses `megabytes` of log, under load a quarter of that. `seconds` of healthy commits
    precede each repair under load.
    """
    wait_until_current(cluster)
    victim = choose(cluster)
    idle, copied = zip(*(_idle(cluster, victim, megabytes, say) for _ in range(rounds)), strict=True)
    loaded = [_loaded(cluster, commits, victim, megabytes / LOADS, seconds, say) for _ in range(rounds)]
    return RepairTimes(idle=list(idle), copied_mb_s=list(copied), loaded=loaded)


def _loaded(
    cluster: Cluster, commits: Commits, victim: Member, megabytes: float, seconds: float, say: Say
) -> LoadedReturn:
    wait_until_current(cluster)
    until = time.monotonic() + seconds
    healthy = list[CommitSlice]()
    while time.monotonic() < until:
        healthy.append(_slice(commits))
    on_at = _sent_away(cluster, victim, megabytes, say)
    back, slices = _under_load(commits, lambda: _await_return(victim.address, on_at))
    starting, during = split(slices, back.answered_at)
    found = LoadedReturn(back=back, healthy_ms=p99(healthy), starting_ms=p99(starting), during_ms=p99(during))
    say(
        f"{victim.name} caught {back.megabytes:.0f} MB up in {back.seconds:.1f} s while clients committed, p99 in ms: "
        f"healthy {found.healthy_ms:.1f}, at its start {found.starting_ms:.1f}, during {found.during_ms:.1f}"
    )
    return found


def split(slices: list[CommitSlice], answered_at: float) -> tuple[list[CommitSlice], list[CommitSlice]]:
    """Return the commits before and after a member first answered; an empty part is replaced by the nearest slice."""
    starting = [each for each in slices if each.began < answered_at]
    during = [each for each in slices if each.began >= answered_at]
    return starting or slices[:1], during or slices[-1:]


def p99(slices: list[CommitSlice]) -> float:
    """Return the 99th percentile of the latencies of all these commits."""
    return percentile((taken for each in slices for taken in each.taken), 0.99)


def _idle(cluster: Cluster, victim: Member, megabytes: float, say: Say) -> tuple[MemberReturn, float]:
    """Repair a member, then copy as much journal; return the repair, and the rate of the copy in MB/s."""
    idle = _await_return(victim.address, _sent_away(cluster, victim, megabytes, say))
    wait_until_current(cluster)
    copied = copy_journal(cluster, victim, round(idle.megabytes * bulk.MB))
    say(f"{victim.name} caught {idle.megabytes:.0f} MB up in {idle.seconds:.1f} s: {idle.rate / copied:.2f} of a copy")
    return idle, copied


def _sent_away(cluster: Cluster, victim: Member, megabytes: float, say: Say) -> float:
    """Cut the power of a member while `megabytes` of log are written; return when the power was back."""
    with _without_power(cluster, victim):
        say(f"{victim.name} is away while {megabytes:.0f} MB are loaded")
        for _ in range(LOADS):
            bulk.load(cluster.database, megabytes / LOADS)
    return time.monotonic()


def choose(cluster: Cluster) -> Member:
    """Return a member whose node does not run the writer."""
    taken = cluster.writer_node()
    return next(member for member in cluster.members() if member.node != taken)


@contextmanager
def _without_power(cluster: Cluster, member: Member) -> Iterator[None]:
    try:
        cluster.power(member.node, on=False)
        time.sleep(GOING_S)
        yield
    finally:
        cluster.power(member.node, on=True)


def _slice(commits: Commits) -> CommitSlice:
    return CommitSlice(began=time.monotonic(), taken=commits.run(SLICE_S))


def _under_load(commits: Commits, work: Callable[[], T]) -> tuple[T, list[CommitSlice]]:
    """Call `work` in a thread while clients commit; return its result and the commits meanwhile."""
    result, slices = Future[T](), list[CommitSlice]()

    def run() -> None:
        try:
            result.set_result(work())
        except Exception as error:  # noqa: BLE001 (raised again in the thread that waits)
            result.set_exception(error)

    threading.Thread(target=run, daemon=True).start()  # no executor: after Ctrl-C Python would wait for its threads
    while not result.done():
        slices.append(_slice(commits))
    return result.result(), slices


def _await_return(address: str, since: float) -> MemberReturn:
    """Wait until the member whose power returned at `since` is current."""
    first: tuple[int, float] | None = None
    report: MemberReport | None = None
    while (now := time.monotonic()) < since + LIMIT_S:
        report = read_report(address)
        if report is not None and first is None:
            first = report.flush, now
        if report is not None and first is not None and report.current:
            missed = (report.flush - first[0]) / bulk.MB
            return MemberReturn(megabytes=missed, seconds=now - first[1], away_s=now - since, answered_at=first[1])
        time.sleep(POLL_S)
    raise BenchmarkFailed(f"the storage node at {address} did not catch up within {LIMIT_S:.0f} s: {report}")


def copy_journal(cluster: Cluster, member: Member, size: int) -> float:
    """Copy about `size` bytes of another member's newest journal files to the member's disk; return MB/s."""
    donor = next(other for other in cluster.members() if other.name != member.name)
    files = newest(cluster.disk(donor), size)
    target = cluster.disk(member) / "benchmark-copy"
    target.mkdir()
    try:
        began = time.perf_counter()
        total = sum(_copy(path, target / path.name) for path in files)
        return total / bulk.MB / (time.perf_counter() - began)
    finally:
        shutil.rmtree(target)


def newest(disk: Path, size: int) -> list[Path]:
    """Return the newest log files below a member's disk, as many as hold `size` bytes."""
    files = sorted(disk.rglob("*.log"), key=lambda path: path.stat().st_mtime, reverse=True)
    chosen, total = list[Path](), 0
    for path in files:
        if total >= size:
            break
        chosen.append(path)
        total += path.stat().st_size
    if not chosen:
        raise BenchmarkFailed(f"no journal lies in {disk}")
    return chosen


def _copy(source: Path, target: Path) -> int:
    with source.open("rb") as reading, target.open("wb") as writing:
        shutil.copyfileobj(reading, writing, 1 << 20)
        writing.flush()
        os.fdatasync(writing.fileno())
        return writing.tell()


def summarise(repair: RepairTimes) -> dict[str, float]:
    """Return the medians of all rounds, as the results have them."""
    rates, healthy = [each.rate for each in repair.idle], [each.healthy_ms for each in repair.loaded]
    backs = [each.back for each in repair.loaded]
    return {
        **spread("repair.vs_copy", rates, repair.copied_mb_s),
        **spread("repair.commit_p99_ratio", [each.during_ms for each in repair.loaded], healthy),
        **spread("repair.start_p99_ratio", [each.starting_ms for each in repair.loaded], healthy),
        "repair.mb": round(statistics.median(each.megabytes for each in repair.idle)),
        "repair.mb_s": round(statistics.median(rates), 1),
        "repair.copy_mb_s": round(statistics.median(repair.copied_mb_s), 1),
        "repair.until_current_s": round(statistics.median(each.away_s for each in repair.idle), 2),
        "repair.loaded.mb": round(statistics.median(each.megabytes for each in backs)),
        "repair.loaded.mb_s": round(statistics.median(each.rate for each in backs), 1),
        "repair.healthy.p99_ms": round(statistics.median(healthy), 3),
        "repair.during.p99_ms": round(statistics.median(each.during_ms for each in repair.loaded), 3),
    }
