"""The parts on commits: beside stock PostgreSQL, with ailing members, and with each feature that may cost some."""

from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

from benchmarks import bulk, gray, insights, proxy, repair, security, settings, stages, sustained, tpcb
from benchmarks.cluster import Cluster
from benchmarks.gray import Commits
from benchmarks.pgbench import PgBench
from benchmarks.plan.run import Run
from benchmarks.rounds import BOREALIS
from benchmarks.settling import await_image
from benchmarks.tpcb import Target

_AGAINST_STOCK: Final = frozenset(("tpcb", "copy"))
_ALONE: Final = frozenset(("gray", "repair"))
WRITING: Final = _AGAINST_STOCK | _ALONE  # the parts of `measure_writing`


def measure_writing(run: Run, parts: Sequence[str]) -> dict[str, str | float]:
    """Measure the parts that need a writer but no readers, all on one cluster."""
    bench = run.bench
    found: dict[str, str | float] = {}
    run.say("starting Borealis in local mode")
    with run.running("writing", readers=0) as cluster:
        if _AGAINST_STOCK & set(parts):
            found |= _against_stock(run, bench, cluster, parts)
        if _ALONE & set(parts):
            found |= _alone(run, Commits.prepare(bench, cluster.database), cluster, parts)
    return found


def _against_stock(run: Run, bench: PgBench, cluster: Cluster, parts: Sequence[str]) -> dict[str, str | float]:
    size, found = run.size, dict[str, str | float]()
    with ExitStack() as stack:
        ours = settings.ask(cluster.database)
        stocks = [stack.enter_context(run.stock(name, ours)) for name in tpcb.BASELINES]
        targets = {BOREALIS: Target(database=cluster.database, roots=(cluster.supervisor,))}
        targets |= {stock.name: Target(database=stock.database, roots=stock.roots) for stock in stocks}
        if "tpcb" in parts:
            for name, target in targets.items():
                run.say(f"loading scale {size.scale} into {name}")
                bench.load(target.database, size.scale)
                bench.measure(target.database, clients=16, seconds=size.warm_s)
            rounds = tpcb.measure(
                bench, targets, clients=size.clients, rounds=size.rounds, seconds=size.seconds, say=run.say
            )
            for script, samples in rounds.items():
                found |= tpcb.summarise(samples, script)
            found |= {**tpcb.latencies(rounds["tpcb"]), **tpcb.processor(rounds["tpcb"])}
        if "copy" in parts:
            found |= bulk.summarise(
                bulk.measure(targets, rounds=size.rounds, megabytes=size.copy_mb, say=run.say)
            )  # fmt: skip
        differing = settings.differences({name: settings.ask(each.database) for name, each in targets.items()})
    return {**found, **differing}


def _alone(run: Run, commits: Commits, cluster: Cluster, parts: Sequence[str]) -> dict[str, float]:
    size, found = run.size, dict[str, float]()
    if "gray" in parts:
        run.say("commits with two members delayed, and with one frozen")
        found |= gray.summarise(
            gray.measure(cluster, commits, rounds=size.rounds, seconds=size.gray_s, say=run.say)
        )  # fmt: skip
    if "repair" in parts:
        took = repair.measure(
            cluster, commits, rounds=size.repairs, megabytes=size.repair_mb, seconds=size.repair_s, say=run.say
        )
        found |= repair.summarise(took)
    return found


def measure_stages(run: Run) -> dict[str, float]:
    run.say("following commits through the agent, the members and their disks")
    return stages.measure(run.scratch / "stages", commits=run.size.commits)


def measure_sustained(run: Run) -> dict[str, float]:
    """Measure with PostgreSQL's default checkpoints, on new servers."""
    size, bench = run.size, run.bench
    run.say("starting Borealis in local mode, with default checkpoints")
    with run.running("sustained", readers=0, parameters={}) as cluster, ExitStack() as stack:
        ours = settings.ask(cluster.database)
        targets = {BOREALIS: Target(database=cluster.database)}
        for name in sustained.BASELINES:
            stock = stack.enter_context(run.stock(name, ours, checkpoints={}))
            targets[name] = Target(database=stock.database)
        sustained.prepare(bench, targets, scale=size.long_scale, warm_s=size.warm_s, say=run.say)
        turns = sustained.measure(bench, targets, rounds=size.long_rounds, seconds=size.long_s, say=run.say)
    return sustained.summarise(turns)


def measure_encrypted(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("new readers and commits, with and without encryption at rest")
    key = security.make_key_secret()
    with (
        run.running("encrypted", readers=0, parameters={}, fields=security.ENCRYPTED, objects=[key]) as encrypted,
        run.running("plain", readers=0, parameters={}) as plain,
    ):
        return security.measure_encryption(
            bench, (encrypted, plain), gigabytes=size.encrypted_gb, readers=size.rounds, pairs=size.pairs,
            seconds=size.pair_s, say=run.say,
        )  # fmt: skip


def measure_audit(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("commits, DDL and logins, with and without the audit log")
    (store := run.scratch / "audit-log").mkdir()
    with (
        run.running("audited", readers=0, fields=security.describe_audit(store)) as audited,
        run.running("plain", readers=0) as plain,
    ):
        return security.measure_audit(bench, (audited, plain), pairs=size.pairs, seconds=size.pair_s, say=run.say)


def measure_logins(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("commits beside logins by token, and beside logins by password")
    with run.running("logins", readers=0, fields=security.BY_IDENTITY, objects=[security.ACCOUNT]) as cluster:
        return security.measure_logins(bench, cluster, pairs=size.rounds, seconds=size.pair_s, say=run.say)


def measure_proxy(run: Run) -> dict[str, float]:
    run.say("commits through the proxy and without it")
    with run.running("proxy", readers=0) as cluster:
        run.bench.load(cluster.database, security.SCALE)
        await_image(cluster)
        return proxy.measure(cluster, run.bench, pairs=run.size.pairs, seconds=run.size.pair_s, say=run.say)


def measure_insights(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("commits with and without the sampling of sessions")
    with run.running("insights", readers=0) as cluster:
        bench.load(writer := cluster.database, security.SCALE)
        await_image(cluster)
        return insights.measure(
            "insights", cluster, lambda seconds: bench.measure(writer, clients=security.CLIENTS, seconds=seconds).tps,
            pairs=size.pairs, seconds=size.pair_s, say=run.say,
        )  # fmt: skip
