"""A whole cluster in local mode for tests and benchmarks, driven as a user drives it: by the `borealis` command."""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_RETENTION
from borealis_engine.contract.names import ENV_DATA_DIR
from borealis_engine.service.paths import exists
from borealis_engine.testing.waiting import eventually_sync
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations.access import find_login
from borealis_manage.operations.clusters import cluster_path

from borealis_local import sessions
from borealis_local.connection import connect_to
from borealis_local.ledger.book import is_acked_after
from borealis_local.state import State, read_identity
from borealis_local.statuses import StatusReader

COMMAND_S = 240
RECOVERY_S = 90.0
POLL_S = 0.2
STEADY_RATE = 100  # commits a second; a ledger without a limit takes every CPU


def is_settled(cluster: Mapping[str, Any], pods: Iterable[Mapping[str, Any]]) -> bool:
    """Return whether the operator has finished applying a DBCluster's spec.

    The status must describe the current spec and list no operation, and no pod may be terminating.
    """
    status = cluster.get("status", {})
    idle = status.get("observedGeneration") == cluster["metadata"]["generation"] and not status.get("operation")
    return idle and not any("deletionTimestamp" in pod["metadata"] for pod in pods)


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalCluster:
    """Local mode with its own state directory, and one DBCluster in it."""

    state: Path
    scratch: Path
    env: Mapping[str, str] = field(default_factory=dict)  # added to this process's environment for the commands
    name: str = "quickstart"  # of the DBCluster
    program: Path | None = None  # the `borealis` command of another release; None: that of this Python
    _collections: dict[str, str] = field(default_factory=dict)  # paths by kind: discovery takes a dozen requests
    _clients: dict[object, ApiClient] = field(default_factory=dict, compare=False, repr=False)

    def borealis(self, *words: str) -> str:
        """Run a `borealis` command and return its stdout; AssertionError with both outputs if it fails."""
        done = subprocess.run(
            [str(self.program or Path(sys.executable).with_name("borealis")), *words],
            env={**os.environ, **self.env, "BOREALIS_STATE": str(self.state)},
            capture_output=True,
            text=True,
            timeout=COMMAND_S,
            check=False,
        )
        assert done.returncode == 0, f"borealis {' '.join(words)}: {done.stdout}\n{done.stderr}"
        return done.stdout.strip()

    def client(self) -> ApiClient:
        """Return a client of the API server."""
        state = State(root=self.state)
        key = (self.state, read_identity(state))  # a purge or a move changes the server's address and token
        if key not in self._clients:
            self._clients[key] = connect_to(state)
        return self._clients[key]

    def status(self) -> dict[str, Any]:
        """Return the cluster's status; empty until the operator has written one."""
        return dict(self.client().request("GET", cluster_path("default", self.name)).get("status", {}))

    def uri(self, cluster: str = "", *, reader: bool = False) -> str:
        """Return the URI of an endpoint, password included; `cluster` names another DBCluster."""
        client = self.client()
        live = client.request("GET", cluster_path("default", cluster or self.name))
        return find_login(client, live, reader=reader).uri

    def ask(self, statement: str, cluster: str = "", *, reader: bool = False) -> list[Any]:
        """Run SQL in a new session, without a subprocess, and return the first column of the rows."""
        return [row[0] for row in sessions.ask(self.uri(cluster, reader=reader), statement)]

    def patch(self, spec: dict[str, Any]) -> None:
        """Change fields of the cluster's spec."""
        path = cluster_path("default", self.name)
        self.client().request("PATCH", path, {"spec": spec}, kind="application/merge-patch+json")

    def apply_retention(self) -> None:
        """Make a reduced retention period take effect now, instead of after the operator's usual safety delay."""
        patch = {"metadata": {"annotations": {ANNOTATION_RETENTION: "true"}}}
        self.client().request("PATCH", cluster_path("default", self.name), patch, kind="application/merge-patch+json")

    def spec(self) -> dict[str, Any]:
        """Return the cluster's spec."""
        return dict(self.client().request("GET", cluster_path("default", self.name))["spec"])

    def restore(self, spec: dict[str, Any]) -> None:
        """Replace the cluster's spec, and wait until the cluster has settled with it."""
        change = [{"op": "replace", "path": "/spec", "value": spec}]
        self.client().request("PATCH", cluster_path("default", self.name), change, kind="application/json-patch+json")
        self.apply_retention()
        self.until(lambda: self.settled() and self.healthy(spec["readers"]), "the cluster has not settled")

    def settled(self) -> bool:
        """Return whether the operator has carried out the spec, and no pod is terminating."""
        client = self.client()
        live = client.request("GET", cluster_path("default", self.name))
        return is_settled(live, client.items("/api/v1/namespaces/default/pods"))

    def kill_server(self, pod: str) -> None:
        """SIGKILL the database server of an instance pod."""
        body = {"postgres": {"namespace": "default", "name": pod}}
        assert self.client().request("POST", "/local/kill", body)["killed"]

    def data_volume(self, pod: str) -> Path:
        """Return a host path to the volume that holds a running pod's data directory.

        The path goes through /proc/PID/root, because the volume may be mounted only in the pod's mount namespace.
        """
        body = {"namespace": "default", "name": pod}
        process = Path("/proc", str(self.client().request("POST", "/local/processes", body)["processes"][0]))
        variables = dict(each.split("=", 1) for each in (process / "environ").read_text().split("\0") if each)
        return process / "root" / variables[ENV_DATA_DIR].lstrip("/")

    def names(self, kind: str) -> list[str]:
        """Return the names of all objects of a kind. This is polled, so it uses the API rather than the CLI."""
        client = self.client()
        if kind not in self._collections:
            self._collections[kind] = client.find_kind(kind).path("default")
        return [each["metadata"]["name"] for each in client.items(self._collections[kind])]

    def until(
        self, condition: Callable[[], object], what: str, *, seconds: float = RECOVERY_S, every: float = POLL_S
    ) -> None:
        """Wait until `condition` holds; AssertionError with `what`, status and logs after `seconds`."""
        eventually_sync(condition, lambda: f"{what}: {self._evidence()}", seconds=seconds, every=every)

    def await_backup(self, *, seconds: float = RECOVERY_S) -> None:
        """Wait until the backup has all commits so far."""
        now = time.time()
        statuses = StatusReader.of(self.client(), self.name)
        self.until(lambda: statuses.is_backed_up(now), "the backup lacks commits", seconds=seconds)

    def healthy(self, readers: int = 2) -> bool:
        """Return whether the cluster is available with all readers and all storage nodes."""
        status = self.status()
        is_whole = status.get("storage") in ("6/6", "1/1")
        return is_whole and (status.get("status"), status.get("readers", 0)) == ("available", readers)

    def _evidence(self) -> str:
        status = self.status()
        odd = [
            member["name"] for member in status.get("storageNodes", ()) if member["state"] not in ("current", "stopped")
        ]
        logs = [f"{name}:\n{self.borealis('local', 'logs', name)[-4000:]}" for name in odd]
        return "\n".join([json.dumps(status, indent=1), *logs])

    @contextmanager
    def console(self, *words: str) -> Iterator[tuple[str, int]]:
        """Run `borealis console` during the block. Yield its login URL and its process id."""
        command = [str(Path(sys.executable).with_name("borealis")), "console", "--state", str(self.state)]
        with subprocess.Popen(
            [*command, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True
        ) as process:
            try:
                assert process.stdout is not None
                yield process.stdout.readline().strip(), process.pid
            finally:
                process.terminate()

    @contextmanager
    def ledger(self, *, rate: int = STEADY_RATE, uri: str = "") -> Iterator[LedgerRun]:
        """Run the ledger test workload during the block, against `uri` or else the writer endpoint."""
        with tempfile.TemporaryDirectory(dir=self.scratch) as directory:
            ledger = self.start_ledger(Path(directory, "book.jsonl"), rate=rate, uri=uri)
            try:
                ledger.await_commit(since=0.0)
                yield ledger
            finally:
                ledger.stop()

    def start_ledger(self, book: Path, *, rate: int = 0, uri: str = "") -> LedgerRun:
        """Start the ledger workload, which records its commits in the new file `book`. A `rate` of 0 is unlimited."""
        program = str(Path(sys.executable).with_name("borealis"))
        words = ["ledger", "run", "--url", uri or self.uri(), "--book", str(book)]
        words += ["--clients", "3", "--rate", str(rate)]
        with (self.scratch / "ledger.log").open("ab") as log:
            process = subprocess.Popen([program, *words], stdout=log, stderr=log)
        return LedgerRun(local=self, book=book, process=process)


@dataclass(slots=True, kw_only=True)
class LedgerRun:
    """A running ledger workload, which inserts rows and records the outcome of every commit."""

    local: LocalCluster
    book: Path
    process: subprocess.Popen[bytes]

    def await_commit(self, *, since: float) -> None:
        """Wait until a commit that began after `since` (seconds since the epoch) is acknowledged."""

        def acked() -> bool:
            lines = self.book.read_text().splitlines() if exists(self.book) else []
            return any(is_acked_after(line, since) for line in reversed(lines))

        self.local.until(acked, "commits do not go on")

    def stop(self) -> None:
        """Stop the workload. Raise AssertionError if it reports a failure."""
        self.process.terminate()
        assert self.process.wait(timeout=60) == 0

    def audit(self) -> dict[str, Any]:
        """Stop the workload, check for lost commits with `borealis ledger check --json`, and return its output."""
        self.stop()
        done = self.local.borealis("ledger", "check", "--url", self.local.uri(), "--book", str(self.book), "--json")
        return dict(json.loads(done))
