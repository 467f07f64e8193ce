"""The parts on instances: failover, lag, new readers, and what missing pages and an idle cluster cost."""

import asyncio
import shutil

from benchmarks import (
    attach,
    failover,
    fleet,
    footprint,
    hydrated,
    idle,
    lag,
    loaded_lag,
    reading,
    settings,
)
from benchmarks.plan.run import Run
from benchmarks.settling import await_image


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
        took = failover.add_reader(cluster, readers=readers)
        run.say(f"one reader more in {took:.2f} s")
    return {
        **failover.summarise(kills),
        **switchovers,
        "reader.ready_s": round(took, 2),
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
        found = loaded_lag.measure(
            bench, cluster, stock, rounds=size.rounds, seconds=size.lag_s, say=run.say
        )  # fmt: skip
    return loaded_lag.summarise(found)


def measure_attach(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("new readers beside standbys made by pg_basebackup")
    found: dict[str, float] = {"attach.history_gb": size.attach_history_gb}
    sizes = attach.choose_sizes(size.attach_gb, shutil.disk_usage(run.scratch).free, run.say)
    with run.running("attach", readers=0, parameters={}) as cluster:
        ours = settings.ask(cluster.database)
        attach.write_history(cluster.database, size.attach_history_gb, run.say)
        for gigabytes in sizes:
            run.say(f"loading {gigabytes:g} GB")
            attach.load(bench, cluster.database, gigabytes)
            await_image(cluster)
            found |= attach.summarise(gigabytes, *attach.measure(bench, cluster, rounds=size.rounds, say=run.say))
    with run.stock("fsync", ours, checkpoints={}) as stock:
        for gigabytes in sizes:
            run.say(f"loading {gigabytes:g} GB")
            attach.load(bench, stock.database, gigabytes)
            took = attach.measure_native(bench, stock, rounds=size.rounds, say=run.say)
            found |= attach.summarise_native(gigabytes, took)
    return found


def measure_reading(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("queries on a new reader, beside stock")
    with (
        run.running("reading", readers=0, parameters={}) as cluster,
        run.stock("nofsync", settings.ask(cluster.database), checkpoints={}) as stock,
    ):
        for database in (cluster.database, stock.database):
            attach.load(bench, database, size.reading_gb)
        await_image(cluster)
        found = reading.measure(bench, cluster, stock, rounds=size.rounds, seconds=size.seconds, say=run.say)
    return reading.summarise(size.reading_gb, found)


def measure_hydrated(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("PostgreSQL with all pages from an image, beside stock")
    with run.stock("nofsync", {"shared_buffers": hydrated.BUFFERS}) as stock:
        found = hydrated.measure(bench, stock, rounds=size.rounds, seconds=size.seconds, say=run.say)
        return hydrated.summarise(asyncio.run(found))


def measure_footprint(run: Run) -> dict[str, float]:
    run.say("an idle cluster")
    with run.running("idle", readers=idle.READERS, parameters={}) as cluster:
        found = idle.measure(cluster)
    return found | footprint.measure(run.scratch / "footprint")


def measure_fleet(run: Run) -> dict[str, float]:
    run.say(f"bringing {run.size.fleet} faked clusters to rest")
    return fleet.measure(run.scratch, run.size.fleet)
