"""A Borealis cluster in local mode, controlled by the `borealis` command: the product as its users run it.

It has real storage node processes with journals of their own, a real agent, the real operator, and mutual TLS. Clients
connect to the writer's pod directly, because Services are proxies in user space here but part of the kernel in
Kubernetes.
"""

import json
import shutil
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, ClassVar, Final, Generic, Self, TypeVar

import yaml
from borealis_engine.contract.engines import EngineProfile
from borealis_engine.contract.volume import MEMBERS
from borealis_engine.postgres.postmaster import release_memory
from borealis_local.connection import connect_to
from borealis_local.soak.processes import find_processes
from borealis_local.state import State
from borealis_local.statuses import StatusReader
from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient
from borealis_manage.operations import access, clusters
from borealis_manage.operations.access import Login
from borealis_manage.operations.backtracks import await_backtrack, begin_backtrack
from borealis_manage.operations.failovers import await_failover
from borealis_manage.operations.status.load import Sampling, read_load

from benchmarks.members import Member
from benchmarks.processes import COMMAND_S, BenchmarkFailed, run, start
from benchmarks.usage import age_of, beneath, command_of, group

NAME: Final = "bench"
ROOMY: Final[Mapping[str, object]] = {"size": "50Gi"}
WAIT_S: Final = 180.0
POLL_S: Final = 0.05
MATERIALIZER: Final = "borealis-materializer"
MERGE: Final = "application/merge-patch+json"
_CLUSTERS: Final = f"{clusters.GROUP}/namespaces/default/dbclusters"
_PODS: Final = "/api/v1/namespaces/default/pods"
D = TypeVar("D")  # address and credentials, as the driver of an engine takes them


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalCluster(ABC, Generic[D]):
    """A cluster in local mode, which has a state directory of its own."""

    engine: ClassVar[EngineProfile]
    root: Path
    name: str = NAME

    @abstractmethod
    def describe(self, login: Login) -> D:
        """Return a login as the engine's driver takes it."""

    @abstractmethod
    def flushed(self) -> int:
        """Return the end of the log, as an LSN of the volume."""

    @contextmanager
    def running(
        self,
        *,
        readers: int,
        parameters: Mapping[str, str],
        storage: Mapping[str, object] = ROOMY,
        fields: Mapping[str, object] | None = None,
        objects: Sequence[Mapping[str, object]] = (),
    ) -> Iterator[Self]:
        """Start the cluster for a block, and delete its directory afterwards."""
        try:
            self.start(readers=readers, parameters=parameters, storage=storage, fields=fields, objects=objects)
            yield self
        finally:
            self.stop()
            shutil.rmtree(self.root, ignore_errors=True)

    def start(
        self,
        *,
        readers: int,
        parameters: Mapping[str, str],
        storage: Mapping[str, object],
        fields: Mapping[str, object] | None = None,
        objects: Sequence[Mapping[str, object]] = (),
    ) -> None:
        """Start the cluster and wait until it is available.

        `storage` is that of its spec, which gets further `fields`. The `objects` are created before the cluster.
        """
        self.root.mkdir(parents=True, exist_ok=True)
        spec: dict[str, Any] = {
            "engine": self.engine.name,
            "readers": readers,
            "databaseName": "app",
            "storage": dict(storage),
            **(fields or {}),
        }
        if parameters:
            spec["parameters"] = dict(parameters)
        self._borealis("local", "up", "--file", str(self._write(spec, objects)))

    def beside(self, name: str, spec: Mapping[str, object]) -> Self:
        """Create another cluster in the same local mode, and return it at once."""
        self._client().create(_CLUSTERS, clusters.render_object("DBCluster", name, spec))
        return replace(self, name=name)

    def delete(self, *, pause: float = POLL_S) -> None:
        """Delete the cluster, and wait until it is gone. Local mode goes on."""
        self._client().request("DELETE", self._path)
        self.until(lambda: self._client().find(self._path) is None, f"{self.name} is not deleted", pause=pause)

    def change(self, spec: Mapping[str, object]) -> bool:
        """Merge changes into the spec; None removes a field. Return whether anything differs now."""
        before = (self._client().find(self._path) or {}).get("spec")
        return bool(self._client().request("PATCH", self._path, {"spec": spec}, kind=MERGE).get("spec") != before)

    def _write(self, spec: Mapping[str, object], objects: Sequence[Mapping[str, object]]) -> Path:
        body = {"apiVersion": "borealis.dev/v1alpha1", "kind": "DBCluster", "metadata": {"name": self.name}}
        manifest = self.root / f"{self.name}.yaml"
        manifest.write_text(yaml.safe_dump_all([*objects, {**body, "spec": dict(spec)}]))
        return manifest

    @property
    def _path(self) -> str:
        return f"{_CLUSTERS}/{self.name}"

    def stop(self) -> None:
        """Stop everything and delete its data."""
        if not self.state.exists():
            return
        try:
            with suppress(CommandError):  # local mode is not up, so no pod runs
                self._cut_power()
        finally:
            self._borealis("local", "down", "--purge")

    def _cut_power(self) -> None:
        """End all pods at once, since an orderly end takes seconds. Release what their agents would have released."""
        nodes = self._client().items("/api/v1/nodes")
        for process in beneath([self.supervisor]):
            if group(process.command) == "postgres":
                release_memory(Path(f"/proc/{process.pid}/cwd"))  # Linux frees it when its last process has ended
        for node in nodes:
            self.power(node["metadata"]["name"], on=False)

    @property
    def state(self) -> Path:
        """The state directory."""
        return self.root / "state"

    @property
    def database(self) -> D:
        """The writer, by its pod's address."""
        return self.instance(str(self.status().get("writer", "")))

    @property
    def login(self) -> Login:
        """The master user's login at the writer endpoint."""
        found = self._client().find(self._path)
        if found is None:
            raise BenchmarkFailed("the cluster is gone")
        return access.find_login(self._client(), found, reader=False)

    @property
    def endpoint(self) -> D:
        """The writer endpoint, which follows a failover."""
        return self.describe(self.login)

    def instance(self, pod: str) -> D:
        """Return an instance by its pod's address; BenchmarkFailed if the pod has none."""
        login, found = self.login, self._client().find(f"{_PODS}/{pod}")
        address = str(((found or {}).get("status") or {}).get("podIP") or "")
        if not address:
            raise BenchmarkFailed(f"pod {pod or '(none)'} has no address")
        return self.describe(replace(login, host=address, port=self.engine.port))

    def readers(self) -> list[str]:
        """Return the names of the ready readers' pods."""
        pods = self._client().items(f"{_PODS}?labelSelector=borealis.dev%2Frole%3Dreader")
        return sorted(str(pod["metadata"]["name"]) for pod in pods if _ready(pod))

    def instances(self) -> list[str]:
        """Return the names of all instances' pods, ready or not, but for those that end."""
        pods = self._client().items(f"{_PODS}?labelSelector=borealis.dev%2Fcomponent%3Dinstance")
        return sorted(str(pod["metadata"]["name"]) for pod in pods if "deletionTimestamp" not in pod["metadata"])

    def status(self) -> dict[str, Any]:
        """Return the status of the DBCluster; empty while there is none."""
        found = self._client().find(self._path) or {}
        return dict(found.get("status") or {})

    def scale(self, readers: int) -> None:
        """Set the number of readers."""
        self.change({"readers": readers})

    def backtrack(self, moment: str) -> None:
        """Take the database back to a time in RFC 3339, and wait until the Backtrack is completed."""
        path = begin_backtrack(self._client(), "default", self.name, {"time": moment})
        await_backtrack(self._client(), path, lambda _: None, timeout=WAIT_S)

    def switch_over(self) -> None:
        """Ask for a switchover, and wait until a reader has taken over."""
        request = {"epoch": self.status()["epoch"]}
        self.change({"failover": request})
        await_failover(self._client(), self.name, request, lambda _: None, WAIT_S)

    def kill_writer(self) -> None:
        """Kill the writer's database server with SIGKILL."""
        body = {"postgres": {"namespace": "default", "name": self.status().get("writer", "")}}
        if not self._client().request("POST", "/local/kill", body)["killed"]:
            raise BenchmarkFailed(f"no {self.engine.title} runs in the writer's pod")

    def members(self) -> list[Member]:
        """Return the storage pods and their processes, by name; BenchmarkFailed unless all six run."""
        running = find_processes(self.supervisor)
        pods = self._client().items(f"{_PODS}?labelSelector=borealis.dev%2Fcomponent%3Dstorage")
        found = [
            Member(
                name=name, pid=running[name][0], address=str(pod["status"]["podIP"]), node=str(pod["spec"]["nodeName"])
            )
            for pod in pods
            if (name := str(pod["metadata"]["name"])) in running
        ]
        if len(found) != MEMBERS:
            raise BenchmarkFailed(f"{len(found)} storage nodes run: {json.dumps(self.status())}")
        return sorted(found, key=lambda member: member.name)

    @property
    def supervisor(self) -> int:
        """Process id of local mode's supervisor, from which all processes of the cluster descend."""
        return int(State(root=self.state).lock.read_text())

    def materializer(self) -> tuple[str, int]:
        """Return the pod that makes images and its main process; an empty name while there is none."""
        for name, pids in find_processes(self.supervisor).items():
            with suppress(FileNotFoundError, ProcessLookupError):  # it has ended since
                if MATERIALIZER in command_of(pids[0]):
                    return name, pids[0]
        return "", 0

    def age(self, pod: str) -> float:
        """Return for how many seconds the main process of a pod has run."""
        return age_of(self.main_process(pod))

    def main_process(self, pod: str) -> int:
        """Return the main process of a pod, from which its others descend."""
        return find_processes(self.supervisor)[pod][0]

    def statuses(self) -> StatusReader:
        """Return what asks the pods for their own statuses."""
        return StatusReader.of(self._client(), self.name)

    def sampling(self) -> set[Sampling]:
        """Return what the instances say of the sampling of their sessions."""
        return {each.sampling for each in read_load(self._client(), self.name).instances}

    def missing_pages(self) -> int:
        """Return how many pages of the database the instances do not have yet."""
        return sum(status.missing_pages for status in self.statuses().instances())

    def imaged(self) -> int:
        """Return where replay of the newest image begins; 0 while no materializer knows."""
        return max((each.image_lsn for each in self.statuses().materializers()), default=0)

    def has_ending_pods(self) -> bool:
        """Return whether a deleted pod is still there, and so its directory."""
        return any("deletionTimestamp" in pod["metadata"] for pod in self._client().items(_PODS))

    def schedule(self, *, on: bool) -> None:
        """Let the Kubernetes nodes take new pods, or none."""
        for node in self._client().items("/api/v1/nodes"):
            path, change = f"/api/v1/nodes/{node['metadata']['name']}", {"spec": {"unschedulable": not on}}
            self._client().request("PATCH", path, change, kind=MERGE)

    def delete_pod(self, name: str) -> None:
        """Delete a pod and wait until it is gone."""
        self._client().request("DELETE", f"{_PODS}/{name}")
        self.until(lambda: self._client().find(f"{_PODS}/{name}") is None, f"{name} does not end")

    def writer_node(self) -> str:
        """Return the Kubernetes node of the writer's pod."""
        found = self._client().find(f"{_PODS}/{self.status().get('writer', '')}") or {}
        return str((found.get("spec") or {}).get("nodeName", ""))

    def power(self, node: str, *, on: bool) -> None:
        """Cut or restore the power of a Kubernetes node."""
        self._client().request("POST", "/local/kill", {"node": node, "seconds": 0.0 if on else COMMAND_S})

    def disk(self, member: Member) -> Path:
        """Return the directory of a member's persistent volume."""
        volumes = self._client().items("/api/v1/persistentvolumes")
        held = [each["spec"] for each in volumes if each["spec"]["claimRef"]["name"] == member.name]
        if len(held) != 1:
            raise BenchmarkFailed(f"{len(held)} persistent volumes are of {member.name}")
        return Path(str(held[0]["hostPath"]["path"]))

    def whole(self, readers: int) -> bool:
        """Return whether the cluster is available with all readers ready and six of six storage nodes."""
        status = self.status()
        known = (status.get("status"), status.get("readers", 0), status.get("storage"))
        return known == ("available", readers, "6/6") and len(self.readers()) == readers

    def until(
        self, condition: Callable[[], bool], what: str, *, seconds: float = WAIT_S, pause: float = POLL_S
    ) -> None:
        """Wait until `condition` holds; BenchmarkFailed with `what` and the status after `seconds`."""
        deadline = time.monotonic() + seconds
        while True:
            try:
                if condition():
                    return
            except CommandError:
                pass
            if time.monotonic() > deadline:
                raise BenchmarkFailed(f"{what}: {json.dumps(self.status())}")
            time.sleep(pause)

    def ledger(self, book: Path, log: Path, *, clients: int) -> "subprocess.Popen[bytes]":
        """Start a ledger on the writer endpoint, which records the outcome of every commit."""
        words = ["ledger", "run", "--book", str(book), "--clients", str(clients)]
        return start([self._program(), *words], cwd=self.root, log=log, env={"DATABASE_URL": self.login.uri})

    def make_token(self, role: str) -> str:
        """Return a token by which a mapped role logs in."""
        return self._borealis("token", self.name, "--user", role).strip()

    def _client(self) -> ApiClient:
        return connect_to(State(root=self.state))

    def _program(self) -> str:
        return str(Path(sys.executable).with_name("borealis"))

    def _borealis(self, *words: str) -> str:
        return run([self._program(), *words], cwd=self.root, env={"BOREALIS_STATE": str(self.state)})


def _ready(pod: Mapping[str, Any]) -> bool:
    conditions = (pod.get("status") or {}).get("conditions", ())
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)
