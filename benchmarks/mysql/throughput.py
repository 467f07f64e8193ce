"""sysbench on Borealis and on a stock peer in turn. What counts is the ratio within a round.

Replicas repeat the writer's work, and can put it off. So a turn ends only when all of them have caught up: their work
counts in its processor time, and takes nothing from the next turn.
"""

import signal
import statistics
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from borealis_engine.host.signals import signal_all

from benchmarks.mysql.cluster import MysqlCluster
from benchmarks.mysql.server import Server, await_gtids, count_missing, executed
from benchmarks.mysql.stock import REPLICAS, Peer, StockMysql
from benchmarks.mysql.sysbench import CLIENTS, READ_WRITE, WRITE_ONLY, Sysbench, SysbenchResult
from benchmarks.rounds import BOREALIS, Say, order, spread, sum_processor
from benchmarks.settling import have_readers
from benchmarks.usage import Meter, beneath, totals_by_root

SEMISYNC: Final = "semisync4"
HELD: Final = "held"  # Borealis, whose materializer replays only after the turn
READERS: Final = "readers"  # Borealis with two readers
WITH_REPLICAS: Final = "replicas"
KEY: Final = f"mysql.c{CLIENTS}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Side:
    """A configuration of a comparison."""

    writer: Server
    groups: Mapping[int, str]  # by process id: what it and its descendants are for
    replicas: Sequence[Server] = ()
    during: Callable[[], AbstractContextManager[None]] = nullcontext  # encloses each run of sysbench
    settle: Callable[[], None] = lambda: None  # waits for the work that is left when the replicas have caught up


@dataclass(frozen=True, slots=True, kw_only=True)
class SideTurn:
    """One run of sysbench, and what came after it."""

    measured: SysbenchResult
    used: Mapping[str, float]  # processor seconds by group
    behind: int = 0  # transactions that the slowest replica lacked at the end
    catch_up_s: float = 0.0  # until it had them

    @property
    def applied_tps(self) -> float:
        """Transactions a second, if the turn lasts until all replicas have them."""
        count = self.measured.transactions
        return count / (count / self.measured.tps + self.catch_up_s)


Turns = Mapping[str, Sequence[SideTurn]]  # by configuration, one a round


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """Compares one cluster with stock peers."""

    bench: Sysbench
    cluster: MysqlCluster
    stock: StockMysql
    rounds: int
    seconds: float
    say: Say

    def against_receivers(self) -> dict[str, float]:
        """Measure a writer without readers beside a source that waits for four of six receivers."""
        have_readers(self.cluster, 0)
        self.say("starting stock MySQL with six receivers")
        with self.stock.with_receivers() as peer:
            sides = self._prepare({BOREALIS: self._ours(), SEMISYNC: _theirs(peer)})
            held = replace(sides[BOREALIS], during=partial(_holding_materializer, self.cluster))
            writes, mixed = self._measure({**sides, HELD: held}, WRITE_ONLY), self._measure(sides, READ_WRITE)
        return summarise_receivers(writes, mixed)

    def against_replicas(self) -> dict[str, float]:
        """Measure a writer with two readers beside a source with two semi-synchronous replicas."""
        have_readers(self.cluster, REPLICAS)
        self.say("starting stock MySQL with two replicas")
        with self.stock.with_replicas() as peer:
            sides = self._prepare({READERS: self._ours(), WITH_REPLICAS: _theirs(peer)})
            return summarise_replicas(self._measure(sides, WRITE_ONLY))

    def _ours(self) -> Side:
        cluster, readers = self.cluster, self.cluster.readers()
        agent = cluster.main_process(cluster.status()["writer"])
        groups = {
            **{process.pid: "mysqld" for process in beneath([agent]) if process.parent == agent},
            agent: "log writer",
            **{member.pid: "storage nodes" for member in cluster.members()},
            **{cluster.main_process(pod): "replicas" for pod in readers},
            cluster.materializer()[1]: "materializer",
        }
        replicas = [cluster.instance(pod) for pod in readers]
        return Side(writer=cluster.database, groups=groups, replicas=replicas, settle=cluster.await_materializer)

    def _prepare(self, sides: dict[str, Side]) -> dict[str, Side]:
        """Load new tables, and take a turn that does not count."""
        for name, side in sides.items():
            self.say(f"loading and warming {name}")
            self.bench.load(side.writer)
            take_turn(self.bench, side, WRITE_ONLY, self.seconds)
        return sides

    def _measure(self, sides: Mapping[str, Side], script: str) -> Turns:
        found: dict[str, list[SideTurn]] = {name: [] for name in sides}
        for number in range(self.rounds):
            for name in order(list(sides), number):
                found[name].append(take_turn(self.bench, sides[name], script, self.seconds))
            last = ", ".join(f"{name} {turns[-1].measured.tps:.0f}" for name, turns in found.items())
            self.say(f"round {number + 1}/{self.rounds}, {script}: {last} tps")
        return found


def take_turn(bench: Sysbench, side: Side, script: str, seconds: float) -> SideTurn:
    """Run sysbench once, and wait until the side has nothing left to do."""
    with ExitStack() as stack:
        writer, *replicas = (stack.enter_context(server.connect()) for server in (side.writer, *side.replicas))
        meter = Meter(side.groups, partial(totals_by_root, side.groups))
        with side.during():
            measured = bench.measure(side.writer, script, seconds=seconds)
        ended, gtids = time.monotonic(), executed(writer)
        behind = max((count_missing(replica, gtids) for replica in replicas), default=0)
        for replica in replicas:
            await_gtids(replica, gtids)
        catch_up_s = time.monotonic() - ended if behind else 0.0
    side.settle()
    return SideTurn(measured=measured, used=meter.read(), behind=behind, catch_up_s=catch_up_s)


def summarise_receivers(writes: Turns, mixed: Turns) -> dict[str, float]:
    """Return the figures of oltp_write_only and of oltp_read_write."""
    return {
        **spread(f"{KEY}.vs_{SEMISYNC}", _rates(writes[BOREALIS]), _rates(writes[SEMISYNC])),
        **spread(f"{KEY}.{HELD}.vs_{SEMISYNC}", _rates(writes[HELD]), _rates(writes[SEMISYNC])),
        **spread(f"{KEY}.read_write.vs_{SEMISYNC}", _rates(mixed[BOREALIS]), _rates(mixed[SEMISYNC])),
        **_medians(KEY, writes),
        **_medians(f"{KEY}.read_write", mixed),
        **_processor(writes),
    }


def summarise_replicas(found: Turns) -> dict[str, float]:
    """Return the ratios of commits and of applied transactions, and the medians of how far replicas were behind."""
    ours, theirs = found[READERS], found[WITH_REPLICAS]
    summary = {
        **spread(f"{KEY}.vs_{WITH_REPLICAS}", _rates(ours), _rates(theirs)),
        **spread(f"{KEY}.applied.vs_{WITH_REPLICAS}", [a.applied_tps for a in ours], [b.applied_tps for b in theirs]),
        **_medians(KEY, found),
        **_processor(found),
    }
    for name, turns in found.items():
        summary[f"{KEY}.{name}.behind"] = round(statistics.median(turn.behind for turn in turns))
        summary[f"{KEY}.{name}.catch_up_s"] = round(statistics.median(turn.catch_up_s for turn in turns), 2)
    return summary


def _theirs(peer: Peer) -> Side:
    return Side(writer=peer.source, groups=peer.groups, replicas=peer.replicas)


@contextmanager
def _holding_materializer(cluster: MysqlCluster) -> Iterator[None]:
    """Stop the materializer's agent, so that its mysqld gets no log. Only the agent may stop and continue mysqld."""
    pod, agent = cluster.materializer()
    agents = [agent] if pod else []
    signal_all(signal.SIGSTOP, agents)
    try:
        yield
    finally:
        signal_all(signal.SIGCONT, agents)


def _rates(turns: Sequence[SideTurn]) -> list[float]:
    return [turn.measured.tps for turn in turns]


def _medians(key: str, found: Turns) -> dict[str, float]:
    summary = {}
    for name, turns in found.items():
        summary[f"{key}.{name}.tps"] = round(statistics.median(_rates(turns)), 1)
        summary[f"{key}.{name}.latency_ms"] = round(statistics.median(turn.measured.latency_ms for turn in turns), 2)
    return summary


def _processor(found: Turns) -> dict[str, float]:
    summary: dict[str, float] = {}
    for name, turns in found.items():
        commits = sum(turn.measured.transactions for turn in turns)
        summary |= sum_processor(f"mysql.cpu.{name}", [turn.used for turn in turns], commits)
    return summary
