"""What encryption at rest, the audit log and logins by token cost.

A cluster with the feature and one without it take short turns on the same tables. Each pair of turns begins with the
other one, so a ratio compares figures that lie seconds apart.
"""

import os
import statistics
from base64 import b64encode
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

from benchmarks import attach, bulk
from benchmarks.cluster import Cluster
from benchmarks.pgbench import TPCB, Database, PgBench
from benchmarks.processes import BenchmarkFailed
from benchmarks.rounds import Say, compare
from benchmarks.settling import await_image

CLIENTS: Final = 8  # fewer than the rows of pgbench_branches, for which more would wait
SCALE: Final = 10
ENCRYPTED: Final[Mapping[str, object]] = {"storageEncrypted": True, "kmsKeyId": "secret://bench-key"}
DDL: Final = "CREATE TABLE bench_:client_id (id int);\nDROP TABLE bench_:client_id;\n"
ACCOUNT: Final[Mapping[str, object]] = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "web"}}
BY_IDENTITY: Final[Mapping[str, object]] = {
    "enableIAMDatabaseAuthentication": True,
    "iam": {"roleMappings": [{"role": "web", "serviceAccount": "web"}]},
}
LOGINS_PER_S: Final = 200
Pair: TypeAlias = tuple[Cluster, Cluster]  # with the feature, and without it


def make_key_secret() -> dict[str, object]:
    """Return the Secret that ENCRYPTED names, with a new key."""
    data = {"key": b64encode(os.urandom(32)).decode()}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bench-key"}, "data": data}


def describe_audit(store: Path) -> dict[str, object]:
    """Return the fields of a cluster that records DDL, changes of roles and logins in the folder `store`."""
    return {"audit": {"classes": ["ddl", "role"]}, "logStore": {"url": f"file://{store}"}}


def measure_encryption(
    bench: PgBench, pair: Pair, *, gigabytes: float, readers: int, pairs: int, seconds: float, say: Say
) -> dict[str, float]:
    """Return the ratios of a new reader's time, from so many `readers` on each side, and of TPC-B's rate."""
    _await_condition(pair[0], "KeyAvailable")
    for cluster in pair:
        attach.load(bench, cluster.database, gigabytes)
        bulk.make_image_due(cluster.database)
    for cluster in pair:
        await_image(cluster)
    found = compare(
        "encrypted.reader_ratio", pair, lambda cluster: attach.measure_reader(bench, cluster).ready_s, readers, say
    )
    return found | _compare_rates("encrypted.tps_ratio", bench, pair, TPCB, pairs=pairs, seconds=seconds, say=say)


def measure_audit(bench: PgBench, pair: Pair, *, pairs: int, seconds: float, say: Say) -> dict[str, float]:
    """Return the ratio of TPC-B's rate, and with a third of the `pairs` those of loads that are recorded throughout."""
    _await_condition(pair[0], "AuditReady")
    for cluster in pair:
        bench.load(cluster.database, SCALE)
    (script := bench.scratch / "ddl.sql").write_text(DDL)
    rates, few = partial(_compare_rates, bench=bench, pair=pair, seconds=seconds, say=say), max(1, pairs // 3)
    return {
        **rates("audit.tps_ratio", script=TPCB, pairs=pairs),
        **rates("audit.ddl_ratio", script=(f"--file={script}",), pairs=few),
        **rates("audit.login_ratio", script=("--builtin=select-only", "--connect"), pairs=few),
    }


def measure_logins(bench: PgBench, cluster: Cluster, *, pairs: int, seconds: float, say: Say) -> dict[str, float]:
    """Return the ratio of one client's commits beside logins by token, and beside as many by password."""
    writer, epoch, rates = cluster.database, cluster.status()["epoch"], dict[str, list[float]]()
    bench.load(writer, 1)
    with writer.connect() as connection:
        connection.execute("CREATE ROLE web LOGIN")
    _await_condition(cluster, "LoginsReady")
    by_password = replace(writer, sslmode="require")
    (script := bench.scratch / "login.sql").write_text("SELECT 1;\n")
    words = (f"--file={script}", "--connect", f"--rate={LOGINS_PER_S / CLIENTS}")

    def measure(login: Database) -> float:
        log_in = partial(bench.measure, login, clients=1, seconds=seconds, script=words)
        with ThreadPoolExecutor(CLIENTS) as threads:  # pgbench connects one client at a time
            logins = [threads.submit(log_in) for _ in range(CLIENTS)]
            commits = bench.measure(writer, clients=1, seconds=seconds).tps
        rates.setdefault(login.user, []).append(sum(each.result().tps for each in logins))
        return commits

    by_token = replace(by_password, user="web", password=cluster.make_token("web"))
    found = compare("logins.tps_ratio", (by_token, by_password), measure, pairs, say)
    if cluster.status()["epoch"] != epoch:
        raise BenchmarkFailed("the writer has lost its lease during the logins")
    by_token_s, by_password_s = (statistics.median(rates[each.user]) for each in (by_token, by_password))
    return found | {"logins.by_token_per_s": round(by_token_s), "logins.by_password_per_s": round(by_password_s)}


def _await_condition(cluster: Cluster, kind: str) -> None:
    """Wait until the feature is at work. Without it, two equal clusters would be compared."""

    def holds() -> bool:
        return any((each["type"], each["status"]) == (kind, "True") for each in cluster.status().get("conditions", ()))

    cluster.until(holds, f"condition {kind} does not become True")


def _compare_rates(
    key: str, bench: PgBench, pair: Pair, script: Sequence[str], *, pairs: int, seconds: float, say: Say
) -> dict[str, float]:
    def measure(cluster: Cluster) -> float:
        return bench.measure(cluster.database, clients=CLIENTS, seconds=seconds, script=script).tps

    for cluster in pair:
        measure(cluster)  # warms the caches
    return compare(key, pair, measure, pairs, say)
