"""The parts on commits: beside stock PostgreSQL, with ailing members, and with each feature that may cost some."""

import os
from collections.abc import Mapping
from contextlib import ExitStack
from functools import partial

from benchmarks import bulk, gray, insights, proxy, repair, security, settings, stages, sustained, tpcb
from benchmarks.cluster import Cluster
from benchmarks.gray import Commits
from benchmarks.plan.course import Course
from benchmarks.plan.run import Run
from benchmarks.rounds import BOREALIS
from benchmarks.settling import await_image
from benchmarks.tables import Results
from benchmarks.tpcb import Target


def measure_writing(run: Run, course: Course) -> None:
    """Measure the parts that need a writer but no readers, all on one cluster."""
    run.say("starting Borealis in local mode")
    with run.running("writing", readers=0) as cluster:
        if course.wants("tpcb", "copy"):
            with ExitStack() as stack:
                ours = settings.ask(cluster.database)
                stocks = [stack.enter_context(run.stock(name, ours)) for name in tpcb.BASELINES]
                targets = {BOREALIS: Target(database=cluster.database, roots=(cluster.supervisor,))}
                targets |= {stock.name: Target(database=stock.database, roots=stock.roots) for stock in stocks}
                course.attempt("tpcb", partial(_measure_tpcb, run, cluster, targets))
                course.attempt("copy", partial(_measure_copy, run, targets))
        commits = Commits.prepare(run.bench, cluster.database)
        course.attempt("gray", partial(_measure_gray, run, cluster, commits))
        course.attempt("repair", partial(_measure_repair, run, cluster, commits))


def _measure_tpcb(run: Run, cluster: Cluster, targets: Mapping[str, Target]) -> Results:
    size, bench, found = run.size, run.bench, dict[str, float]()
    for name, target in targets.items():
        run.say(f"loading scale {size.scale} into {name}")
        bench.load(target.database, size.scale)
    await_image(cluster)
    for target in targets.values():
        bench.measure(target.database, clients=16, seconds=size.warm_s)
    os.sync()
    rounds = tpcb.measure(
        bench, targets, clients=size.clients, rounds=size.tpcb_rounds, seconds=size.seconds, say=run.say
    )
    for script, samples in rounds.items():
        found |= tpcb.summarise(samples, script)
    differing = settings.differences({name: settings.ask(each.database) for name, each in targets.items()})
    return {**found, **tpcb.latencies(rounds["tpcb"]), **tpcb.processor(rounds["tpcb"]), **differing}


def _measure_copy(run: Run, targets: Mapping[str, Target]) -> Results:
    return bulk.summarise(bulk.measure(targets, rounds=run.size.rounds, megabytes=run.size.copy_mb, say=run.say))


def _measure_gray(run: Run, cluster: Cluster, commits: Commits) -> Results:
    run.say("commits with two members delayed, and with one frozen")
    return gray.summarise(gray.measure(cluster, commits, rounds=run.size.rounds, seconds=run.size.gray_s, say=run.say))


def _measure_repair(run: Run, cluster: Cluster, commits: Commits) -> Results:
    size = run.size
    took = repair.measure(
        cluster, commits, rounds=size.repairs, megabytes=size.repair_mb, seconds=size.repair_s, say=run.say
    )
    return repair.summarise(took)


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
            bench,
            (encrypted, plain),
            gigabytes=size.encrypted_gb,
            readers=size.encrypted_readers,
            pairs=size.pairs,
            seconds=size.pair_s,
            say=run.say,
        )


def measure_audit(run: Run) -> dict[str, float]:
    size, bench = run.size, run.bench
    run.say("commits, DDL and logins, with and without the audit log")
    (store := run.scratch / "audit-log").mkdir()
    with (
        run.running("audited", readers=0, fields=security.describe_audit(store)) as audited,
        run.running("plain", readers=0) as plain,
    ):
        return security.measure_audit(bench, (audited, plain), pairs=size.pairs, seconds=size.pair_s, say=run.say)


def measure_features(run: Run, course: Course) -> None:
    """Measure the features that one cluster can do with and without by turns."""
    size, bench, say = run.size, run.bench, run.say
    say("commits with and without the sampling of sessions, the proxy, and logins by token")
    with run.running("features", readers=0, fields=security.BY_IDENTITY, objects=[security.ACCOUNT]) as cluster:
        bench.load(writer := cluster.database, security.SCALE)
        await_image(cluster)

        def load(seconds: float) -> float:
            return bench.measure(writer, clients=security.CLIENTS, seconds=seconds).tps

        sampled = partial(insights.measure, "insights", cluster, load, idle_s=size.idle_s)
        for part, measure, pairs in (
            ("insights", sampled, size.pairs),
            ("proxy", partial(proxy.measure, cluster, bench), size.pairs),
            ("logins", partial(security.measure_logins, bench, cluster), size.rounds),
        ):
            course.attempt(part, partial(measure, pairs=pairs, seconds=size.pair_s, say=say))
