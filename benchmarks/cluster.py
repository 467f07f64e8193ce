"""The tests' driver of a cluster in local mode, with what measurements need: its processes and its pods' addresses.

Clients connect to the pods directly, because Services are proxies in user space here but part of the kernel in
Kubernetes.
"""

import shutil
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, ClassVar, Final, Self

from borealis_engine.contract.engines import POSTGRESQL, EngineProfile
from borealis_engine.contract.status import Role
from borealis_engine.engines.postgres.postmaster import release_memory
from borealis_local.local_cluster import LocalCluster
from borealis_local.soak.processes import find_processes
from borealis_local.state import State
from borealis_local.statuses import StatusReader
from borealis_manage.errors import CommandError
from borealis_manage.operations import clusters
from borealis_manage.operations.access import Login, find_login

from benchmarks.members import Member
from benchmarks.pgbench import Database
from benchmarks.processes import COMMAND_S, BenchmarkFailed
from benchmarks.usage import beneath, command_of, is_postgres

MATERIALIZER: Final = "borealis-materializer"
MERGE: Final = "application/merge-patch+json"
_CLUSTERS: Final = f"{clusters.GROUP}/namespaces/default/dbclusters"
_PODS: Final = "/api/v1/namespaces/default/pods"


class MeasuredCluster[D](LocalCluster, ABC):
    """A cluster of any engine."""

    engine: ClassVar[EngineProfile]

    @abstractmethod
    def describe(self, login: Login) -> D:
        """Return a login as the engine's driver takes it."""

    @classmethod
    @contextmanager
    def local_mode(
        cls, root: Path, env: Mapping[str, str] | None = None, program: Path | None = None
    ) -> Iterator[Self]:
        """Run local mode in a new directory during the block. Yield the cluster that `create` makes there."""
        root.mkdir()
        cluster = cls(state=root / "state", scratch=root, env=env or {}, name="bench", program=program)
        try:
            cluster.borealis("local", "up", "--empty")
            yield cluster
        finally:
            cluster.stop()
            shutil.rmtree(root, ignore_errors=True)

    def create(self, spec: Mapping[str, object], objects: Sequence[Mapping[str, Any]] = ()) -> Self:
        """Create the `objects`, and then the DBCluster with these fields beside the usual ones. Return at once."""
        client = self.client()
        for each in objects:
            client.create(client.find_kind(each["kind"]).path("default"), each)
        usual = {"engine": self.engine.name, "readers": 0, "databaseName": "app", "storage": {"size": "50Gi"}}
        client.create(_CLUSTERS, clusters.render_object("DBCluster", self.name, {**usual, **spec}))
        return self

    def delete(self) -> None:
        """Delete the DBCluster, and wait until it is gone."""
        self.client().request("DELETE", path := f"{_CLUSTERS}/{self.name}")
        self.until(lambda: self.client().find(path) is None, f"{self.name} is not deleted")

    def stop(self) -> None:
        """End all pods at once, since an orderly end takes seconds, and then local mode."""
        with suppress(CommandError, FileNotFoundError):  # local mode is not up, so no pod runs
            nodes = self.client().items("/api/v1/nodes")
            for process in beneath([self.supervisor]):
                if is_postgres(process.command):
                    release_memory(Path(f"/proc/{process.pid}/cwd"))  # as its agent would
            for node in nodes:
                self.power(node["metadata"]["name"], on=False)
        if self.state.exists():
            self.borealis("local", "down")

    def power(self, node: str, *, on: bool) -> None:
        """Cut or restore the power of a Kubernetes node."""
        self.client().request("POST", "/local/kill", {"node": node, "seconds": 0.0 if on else COMMAND_S})

    @property
    def writer(self) -> str:
        """The name of the writer's pod."""
        return str(self.status()["writer"])

    @property
    def database(self) -> D:
        """The writer, by its pod's address."""
        return self.instance(self.writer)

    @property
    def endpoint(self) -> D:
        """The writer endpoint, which follows a failover."""
        return self.describe(self._login())

    def instance(self, pod: str) -> D:
        """Return an instance by its pod's address, as soon as the pod has one."""
        self.until(lambda: self.pod(pod).get("status", {}).get("podIP"), f"{pod} has no address", every=0.02)
        return self.describe(replace(self._login(), host=self.pod(pod)["status"]["podIP"], port=self.engine.port))

    def pod(self, name: str) -> Mapping[str, Any]:
        """Return a pod as the API has it."""
        return dict(self.client().request("GET", f"{_PODS}/{name}"))

    def pods(self, component: str) -> list[str]:
        """Return the names of the cluster's pods of a component, ready or not."""
        labels = f"borealis.dev%2Fcluster%3D{self.name},borealis.dev%2Fcomponent%3D{component}"
        return sorted(pod["metadata"]["name"] for pod in self.client().items(f"{_PODS}?labelSelector={labels}"))

    def readers(self) -> list[str]:
        """Return the names of all instances' pods but the writer's."""
        writer = self.writer
        return [pod for pod in self.pods("instance") if pod != writer]

    def members(self) -> list[Member]:
        """Return the storage pods, by name."""
        pods = {name: self.pod(name) for name in self.pods("storage")}
        return [
            Member(name=name, address=pod["status"]["podIP"], node=pod["spec"]["nodeName"])
            for name, pod in pods.items()
        ]

    @property
    def supervisor(self) -> int:
        """Process id of local mode's supervisor, from which all processes of the cluster descend."""
        return int(State(root=self.state).lock.read_text())

    def processes(self) -> dict[str, int]:
        """Return the main process of each running pod of the cluster, from which its others descend."""
        found = find_processes(self.supervisor).items()
        return {pod: pids[0] for pod, pids in found if pod.startswith(f"{self.name}-")}

    def materializer(self) -> tuple[str, int]:
        """Return the pod that makes images and its main process; an empty name while there is none."""
        for name, pid in self.processes().items():
            with suppress(FileNotFoundError, ProcessLookupError):  # it has ended since
                if MATERIALIZER in command_of(pid):
                    return name, pid
        return "", 0

    def statuses(self) -> StatusReader:
        """Return what asks the pods for their own statuses."""
        return StatusReader.of(self.client(), self.name)

    def flushed(self) -> int:
        """Return the durable LSN, as the writer's agent reports it."""
        ends = [each.durable_lsn for each in self.statuses().instances() if each.role is Role.WRITER]
        if not ends:
            raise BenchmarkFailed(f"no instance reports that it is the writer: {self.status()}")
        return max(ends)

    def disk(self, member: Member) -> Path:
        """Return the directory of a member's persistent volume."""
        volumes = (each["spec"] for each in self.client().items("/api/v1/persistentvolumes"))
        return Path(next(spec["hostPath"]["path"] for spec in volumes if spec["claimRef"]["name"] == member.name))

    def _login(self) -> Login:
        client = self.client()
        return find_login(client, client.request("GET", f"{_CLUSTERS}/{self.name}"), reader=False)


class Cluster(MeasuredCluster[Database]):
    """A cluster of PostgreSQL, whose clients are psycopg and pgbench."""

    engine = POSTGRESQL

    def describe(self, login: Login) -> Database:
        """Return a login as libpq takes it."""
        return Database(host=login.host, port=login.port, user=login.user, name=login.database, password=login.password)
