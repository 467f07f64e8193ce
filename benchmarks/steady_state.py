"""Measures the rate that a side can sustain, under a load that never pauses.

A window counts only commits that every server has replayed. So no side gains by a growing backlog. Both sides run at
the same time, which is fair only while each waits for its own disks.
"""

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import chain, pairwise, repeat
from typing import Final

from benchmarks.production.setting import Setting
from benchmarks.rounds import MOST_CONTROL, Bound, Results, Turn, find_factor, summarise
from benchmarks.run import Run
from benchmarks.settling import await_materializer
from benchmarks.sides import Side
from benchmarks.usage import Meter

LONGER: Final = 6  # a window, as a multiple of a turn
RAMP_SHARE: Final = 1 / 4  # of a window, in which the dirty pages reach their limit
BOUND_SHARE: Final = 1 / 2  # of a window; the bound has no cycle of checkpoints
WARM_S: Final = 15.0  # of load without limits, which fills the caches
STORAGE_MEMORY: Final = 128 << 20  # what the operator requests for a storage node


@dataclass(frozen=True, slots=True, kw_only=True)
class SteadyLoad[D]:
    """A load for the writer of either side."""

    running: Callable[[D], AbstractContextManager[None]]
    count_commits: Callable[[D], int]
    # Whether a replica counts the commits that it has replayed. The peer's windows then need not wait for its backlog
    counts_replicas: bool = False


def choose_window(run: Run) -> float:
    """Return the seconds of a window."""
    return LONGER * run.size.seconds


def compare_steady[D](
    run: Run, setting: Setting, key: str, sides: tuple[Side[D], Side[D]], load: SteadyLoad[D], bound: Bound[Side[D]]
) -> Results:
    """Return the ratios of the sides' windows, and that of the bound, which runs alone afterwards."""
    ours, peer = sides
    seconds = choose_window(run)

    def warm() -> None:
        for side in sides:
            with load.running(side.writer):
                time.sleep(WARM_S)
            side.await_replay(side.writer, *side.replicas)
        ours.catch_up()

    def measure(name: str, side: Side[D], length: float) -> Iterator[Turn]:
        """Yield the windows that follow an uncounted one."""
        for number, window in enumerate(_take_windows(side, load, chain([RAMP_SHARE * seconds], repeat(length)))):
            figures = ", ".join(f"{what} {figure:.4g}" for what, figure in window.items())
            run.say(f"{key}, {name}, window {number}: {figures}")
            if number:
                yield window

    assert ours.cluster is not None
    setting.bound_storage(ours.cluster, STORAGE_MEMORY)
    with setting.limited(warm), load.running(peer.writer):
        check_budgets = setting.watch()
        with load.running(ours.writer):
            both = measure("Borealis", ours, seconds), measure("peer", peer, seconds)
            windows = take_rounds(*both, rounds=max(2, run.size.rounds), repeats=run.size.repeats)
        check_budgets()
        with bound(peer):
            best = next(measure("bound", peer, BOUND_SHARE * seconds))
    return _summarise_windows(key, *windows, best)


def take_rounds(
    ours: Iterator[Turn], peer: Iterator[Turn], *, rounds: int, repeats: int
) -> tuple[Sequence[Turn], Sequence[Turn]]:
    """Take windows of both sides at the same time, and return the last `rounds` of each.

    While the peer's rates in those differ too much, take another one, at most `repeats` times.
    """
    our_windows = deque[Turn](maxlen=rounds)
    their_windows = deque[Turn](maxlen=rounds)
    with ThreadPoolExecutor(1) as thread:
        for _ in range(rounds + repeats):
            theirs = thread.submit(next, peer)
            our_windows.append(next(ours))
            their_windows.append(theirs.result())
            rates = [window[""] for window in their_windows]
            if len(rates) == rounds and all(find_factor(*pair) <= MOST_CONTROL for pair in pairwise(rates)):
                break
    return our_windows, their_windows


def _take_windows[D](side: Side[D], load: SteadyLoad[D], lengths: Iterable[float]) -> Iterator[Turn]:
    """Yield the commits a second that the slowest server has replayed, and the CPU time of all servers for one."""
    asked = began = time.monotonic()
    counted = side.replicas if load.counts_replicas and side.cluster is None else ()

    def count_commits() -> int:
        return min(map(load.count_commits, counted or [side.writer]))

    first = count_commits()
    for seconds in lengths:
        meter = Meter(dict.fromkeys(side.pids, "all"))
        time.sleep(max(0, asked + seconds - time.monotonic()))
        asked = time.monotonic()
        last = count_commits()
        if not counted:
            _await_servers(side)
        ended = time.monotonic()
        cpu_ms = 1000 * meter.read()["all"] / (last - first)
        yield {"": (last - first) / (ended - began), "cpu_ms": cpu_ms, "behind_s": ended - asked}
        first = last
        began = ended


def _await_servers[D](side: Side[D]) -> None:
    """Wait until the replicas and the materializer have replayed the log of this moment."""
    with ThreadPoolExecutor(1) as thread:
        replayed = thread.submit(side.await_replay, side.writer, *side.replicas)
        if side.cluster is not None:
            await_materializer(side.cluster)
        replayed.result()


def _summarise_windows(key: str, ours: Sequence[Turn], peer: Sequence[Turn], bound: Turn) -> dict[str, float]:
    found = dict[str, float]()
    for name in ("", "cpu_ms"):
        theirs = [window[name] for window in peer]
        found |= summarise(f"{key}.{name}".rstrip("."), [window[name] for window in ours], theirs, pairwise(theirs))
    rates = [window[""] for window in peer]
    return found | summarise(f"{key}.bound", [bound[""]] * len(rates), rates, pairwise(rates))
