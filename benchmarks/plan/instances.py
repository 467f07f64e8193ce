"""The parts on instances: failover, lag, and what missing pages and an idle cluster cost."""

import asyncio
import time

from benchmarks import failover, fleet, footprint, hydrated, idle, lag, loaded_lag, settings
from benchmarks.plan.run import Run


def measure_cluster(run: Run) -> dict[str, str | float]:
    run.say("starting a cluster with readers")
    scratch, readers = run.scratch / "failover", failover.READERS
    scratch.mkdir()
    with run.running("cluster", readers=readers) as cluster:
        cluster.until(lambda: cluster.whole(readers), "the cluster does not become whole")
        seen = lag.measure(cluster.database, cluster.instance(cluster.readers()[0]), probes=run.size.probes)
        run.say(f"lag: median {seen.p50_ms} ms, 99th percentile {seen.p99_ms} ms")
        switchovers = failover.measure_switchovers(cluster, scratch, count=run.size.switchovers, say=run.say)
        kills = failover.measure_kills(cluster, scratch, count=run.size.kills, say=run.say)
        kept = min(
            node.log_start for node in cluster.statuses().storage()
        )  # where replay begins without a materializer
        backlog = cluster.flushed() - max(cluster.imaged(), kept)
        took = failover.add_reader(cluster, readers=readers)
        run.say(f"one reader more in {took:.2f} s, with {backlog / 1e6:.0f} MB of log since the newest image")
    return {
        **failover.summarise(kills),
        **switchovers,
        "reader.ready_s": round(took, 2),
        "reader.backlog_mb": round(backlog / 1e6),
        "lag.p50_ms": seen.p50_ms,
        "lag.p99_ms": seen.p99_ms,
        "lag.probes": seen.probes,
    }


def measure_lag(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("lag of readers under load, beside a standby of stock PostgreSQL")
    with (
        run.running("lag", readers=0) as cluster,
        run.stock("fsync", settings.ask(cluster.database)) as stock,
    ):
        found = loaded_lag.measure(bench, cluster, stock, rounds=size.rounds, seconds=size.lag_s, say=run.say)
    return loaded_lag.summarise(found)


def measure_hydrated(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("PostgreSQL with all pages from an image, beside stock")
    with run.stock("nofsync", {"shared_buffers": hydrated.BUFFERS}) as stock:
        found = hydrated.measure(bench, stock, rounds=size.rounds, seconds=size.seconds, say=run.say)
        return hydrated.summarise(asyncio.run(found))


def measure_footprint(run: Run) -> dict[str, float]:
    run.say("an idle cluster")
    with run.running("idle", readers=idle.READERS, parameters={}) as cluster:
        cluster.until(lambda: cluster.whole(idle.READERS), "the cluster does not become whole")
        whole_at = time.monotonic()
        found = footprint.measure(run.scratch / "footprint")  # while the cluster comes to rest
        return found | idle.measure(cluster, whole_at)


def measure_fleet(run: Run) -> dict[str, float]:
    run.say(f"bringing {run.size.fleet} faked clusters to rest")
    return fleet.measure(run.scratch, run.size.fleet)
