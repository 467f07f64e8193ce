"""What the tests of major upgrades share: the programs of three versions, a slot's consumer, faults and checks."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from borealis_engine.contract.names import ENV_PG_BIN, ENV_RUN_DIR, SUPERUSER
from borealis_engine.service.host.signals import signal_all
from borealis_engine.testing.programs import find_programs
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.processes import find_processes, read_variable
from borealis_local.soak.startup import start_cluster
from borealis_local.state import State
from borealis_manage.operations.clusters import cluster_path

OPERATOR = ""  # its name among the pods' processes
SLOT = "feed"


def programs(major: str) -> Path:
    return find_programs(f"postgresql-{major}")


def with_versions(*majors: str) -> dict[str, str]:
    """Return the environment of a local mode that has these versions."""
    return {ENV_PG_BIN: os.pathsep.join(str(programs(major)) for major in majors)}


@contextmanager
def run_cluster(scratch: Path, spec: Mapping[str, object], *majors: str) -> Iterator[LocalCluster]:
    """Run an encrypted cluster of the first version."""
    local = LocalCluster(state=scratch / "state", scratch=scratch, name="shop", env=with_versions(*majors))
    try:
        start_cluster(local, {"engineVersion": majors[0], "databaseName": "app", **spec}, encrypted=True)
        yield local
    finally:
        local.borealis("local", "down", "--purge")


def begin(local: LocalCluster, *words: str) -> subprocess.Popen[str]:
    """Start a `borealis` command, whose outputs are joined."""
    return subprocess.Popen(
        [str(Path(sys.executable).with_name("borealis")), *words],
        env={**os.environ, **local.env, "BOREALIS_STATE": str(local.state)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def refuse(local: LocalCluster, *words: str) -> str:
    """Return the output of a command that has to fail."""
    command = begin(local, *words)
    said, _ = command.communicate(timeout=240)
    assert command.returncode, said
    return said


def follow(local: LocalCluster, *words: str, faults: Mapping[str, Callable[[], object]]) -> str:
    """Run a command, and do each fault when the next line of its progress matches. Return its output."""
    said = list[str]()
    left = list(faults.items())
    with begin(local, *words, "--timeout", "300") as command:
        assert command.stdout is not None
        for line in command.stdout:
            said.append(line)
            if left and re.search(left[0][0], line):
                left.pop(0)[1]()
    assert (command.returncode, [step for step, _ in left]) == (0, []), "".join(said)
    return "".join(said)


def find_pod(local: LocalCluster, part: str) -> list[int]:
    """Return the processes of the pods whose names have `part`, or those of OPERATOR."""
    found = find_processes(int(State(root=local.state).lock.read_text()))
    return [pid for name, pids in found.items() if (part in name if part else not name) for pid in pids]


def kill(local: LocalCluster, part: str) -> Callable[[], None]:
    def fault() -> None:
        local.until(lambda: find_pod(local, part), f"no process of {part or 'the operator'} runs", every=0.02)
        signal_all(signal.SIGKILL, find_pod(local, part))

    return fault


def read_version(local: LocalCluster, cluster: str = "", *, reader: bool = False) -> str:
    return str(local.ask("select current_setting('server_version_num')::int / 10000", cluster, reader=reader)[0])


def find_sockets(local: LocalCluster, cluster: str = "") -> str:
    """Return the folder in which the superuser reaches a writer."""
    writer = local.client().request("GET", cluster_path("default", cluster or local.name))["status"]["writer"]
    return read_variable(find_pod(local, writer)[0], ENV_RUN_DIR)


def run_as_superuser(local: LocalCluster, program: str, *words: str, cluster: str = "") -> str:
    """Return the output of one of the newest client programs, which has to succeed."""
    where = ["--host", find_sockets(local, cluster), "--username", SUPERUSER]
    env = os.environ | {"PGOPTIONS": "-c role=none -c statement_timeout=0"}  # overrides the settings of a database
    command = [programs("18") / program, *where, *words]
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def check_integrity(local: LocalCluster, cluster: str = "") -> None:
    found = run_as_superuser(local, "pg_amcheck", "--all", "--install-missing", "--heapallindexed", cluster=cluster)
    assert not found


def allow_replication(local: LocalCluster) -> None:
    local.ask("grant borealis_replication to borealis")
    local.until(lambda: local.ask("select 1 from pg_roles where rolname = user and rolreplication"), "no attribute")


@contextmanager
def consuming(local: LocalCluster) -> Iterator[None]:
    """Stream a new slot during the block. It has to deliver the transaction of each row that the ledger adds."""
    file = local.scratch / "changes"
    slot = ["--dbname", local.uri(), "--slot", SLOT]
    file.unlink(missing_ok=True)
    local.ask(f"select pg_create_logical_replication_slot('{SLOT}', 'test_decoding')")
    [first] = local.ask("select pg_current_xact_id()::text")
    often = ["--status-interval", "1", "--fsync-interval", "1"]
    command = [programs("18") / "pg_recvlogical", *slot, *often, "--start", "--file", file]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as consumer:
        try:
            yield
            wanted = set(local.ask(f"select xmin::text from borealis_ledger where xmin::text::int8 > {first}"))
            assert wanted

            def is_whole() -> bool:
                return wanted <= set(re.findall(r"(?m)^COMMIT (\d+)", file.read_text()))

            local.until(is_whole, "the slot has left out a transaction")
        finally:
            consumer.kill()
    in_use = f"select active from pg_replication_slots where slot_name = '{SLOT}'"
    local.until(lambda: local.ask(in_use) == [False], "the slot stays in use")
    local.ask(f"select pg_drop_replication_slot('{SLOT}')")
