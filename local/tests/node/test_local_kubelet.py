"""The process kubelet, with small pods that run for a moment."""

import asyncio
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest
from borealis_engine.service.host.testing import allocate_network
from borealis_engine.testing.waiting import eventually
from borealis_local.control.bootstrap import NODES
from borealis_local.control.garbage import GarbageCollector
from borealis_local.control.provisioner import GROUPS as PROVISIONER_GROUPS
from borealis_local.control.provisioner import PROVISIONER, Provisioner
from borealis_local.control.scheduler import GROUPS as SCHEDULER_GROUPS
from borealis_local.control.scheduler import Scheduler
from borealis_local.errors import ApiError
from borealis_local.node import disks, kubelet, process, shim
from borealis_local.node.kubelet import Kubelet
from borealis_local.node.power import NodePower
from borealis_local.node.worker import WorkerContext, log_path
from borealis_local.server.api import CONTROL
from borealis_local.server.controller import changes_in, run_controller
from borealis_local.state import State
from borealis_local.testing import MemoryApi

pytestmark = pytest.mark.long

DEADLINE_S = 20.0
NETWORK = allocate_network()
SLEEP = "import time; time.sleep(600)"
ORPHANS = """
import os, sys, time
if os.fork() == 0:
    os.setsid()
    if os.fork() == 0:
        time.sleep(600)
    os._exit(0)
os.wait()
open(sys.argv[1] + "/ready", "w").close()
time.sleep(600)
"""
STUBBORN = (
    "import signal, time; signal.signal(signal.SIGTERM, signal.SIG_IGN); print('on', flush=True); time.sleep(600)"
)

SERVE = """
import http.server, sys
http.server.ThreadingHTTPServer((sys.argv[1], 8080), http.server.SimpleHTTPRequestHandler).serve_forever()
"""


class Machine:
    """A kubelet, a scheduler and a provisioner over an Api in memory."""

    def __init__(self, root: Path) -> None:
        self.state = State(root=root)
        self.state.prepare()
        self.api = MemoryApi(network=NETWORK)
        self.power = NodePower(NODES, self._power_changed)
        self.runtime = process.ContainerRuntime(process.base_environment(os.environ))
        around = WorkerContext(api=self.api, state=self.state, power=self.power, runtime=self.runtime)
        self.kubelet = Kubelet(around, self.api.addresses)

    def _power_changed(self, node: str, on: bool) -> None:
        self.kubelet.node_changed(node, on)

    def loops(self) -> list[Any]:
        store = self.api.store
        provisioner = Provisioner(self.api, self.state.volumes)
        return [
            run_controller(store, self.kubelet.sync, name="kubelet", matters=changes_in(kubelet.GROUPS)),
            run_controller(store, Scheduler(self.api).sync, name="scheduler", matters=changes_in(SCHEDULER_GROUPS)),
            run_controller(store, provisioner.sync, name="provisioner", matters=changes_in(PROVISIONER_GROUPS)),
        ]

    def pod(self, name: str, code: str, *arguments: str, **container: Any) -> None:
        """Create a pod that runs Python code."""
        spec = container.pop("spec", {})
        words = [sys.executable, "-c", code, *arguments]
        main = {"name": "main", "image": "local", "command": words, **container}
        self.api.make("Pod", name, spec={"terminationGracePeriodSeconds": 5, **spec, "containers": [main]})

    async def until(self, condition: Callable[[], Any], what: str = "condition") -> Any:
        """Wait until `condition` returns something true, and return it."""

        def describe() -> str:
            return f"{what}: {[pod.get('status') for pod in self.api.store.list(kubelet.PODS)]}"

        return await eventually(condition, describe, seconds=DEADLINE_S)

    def status(self, name: str) -> dict[str, Any]:
        pod = self.api.find("Pod", name)
        return pod.get("status", {}) if pod else {}

    def is_ready(self, name: str) -> bool:
        return any(c["type"] == "Ready" and c["status"] == "True" for c in self.status(name).get("conditions", ()))

    def container(self, name: str) -> dict[str, Any]:
        return next(iter(self.status(name).get("containerStatuses", ())), {})

    def processes(self, name: str) -> list[int]:
        """Return the ids of all processes of a pod's containers."""
        pod = self.api.find("Pod", name)
        worker = next(w for w in self.kubelet._workers.values() if w.pod["metadata"]["uid"] == pod["metadata"]["uid"])
        return [p for run in worker.runs.values() for p in (run.pid, *shim.descendants(run.pid))]

    async def running(self, name: str, count: int) -> list[int]:
        """Wait until a pod has `count` processes and return their ids.

        A container can write its first output before the kubelet has recorded its process id.
        """
        await self.until(lambda: len(self.processes(name)) == count)
        return self.processes(name)

    def log(self, name: str) -> str:
        """Return the complete lines of a pod's log. An unbuffered `print` writes each word by itself."""
        path = log_path(self.state, "default", name, "main")
        text = path.read_text() if path.exists() else ""
        return text[: text.rfind("\n") + 1]


def alive(pid: int) -> bool:
    return shim.parent_of(pid) is not None


async def assert_ended(machine: Machine, pids: list[int]) -> None:
    """The container's processes are gone now. Its shim, the first one, closes its socket before it can be reaped."""
    assert not any(alive(p) for p in pids[1:])
    await machine.until(lambda: not alive(pids[0]))


@pytest.fixture
def root() -> Iterator[Path]:
    path = Path(tempfile.mkdtemp(prefix="blk"))
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
async def machine(root: Path) -> AsyncIterator[Machine]:
    made, before = Machine(root), set(shim.descendants(os.getpid()))  # processes of other tests in this process
    loops = [asyncio.create_task(c) for c in made.loops()]
    yield made
    await made.kubelet.stop(0.5)
    for task in loops:
        task.cancel()
    await asyncio.gather(*loops, return_exceptions=True)
    with closing(made.api.store), closing(made.runtime):  # an ended shim is listed until the fork server has reaped it
        await made.until(lambda: len(set(shim.descendants(os.getpid())) - before) <= 1, "only the fork server is left")
    assert set(shim.descendants(os.getpid())) <= before


async def test_a_pod_runs_on_an_address_and_ends(machine: Machine) -> None:
    env = [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]
    machine.pod("p", f"import os; print('at', os.environ['IP'], flush=True); {SLEEP}", env=env)
    await machine.until(lambda: machine.is_ready("p"))
    address = machine.status("p")["podIP"]
    assert address.startswith("127.")
    await machine.until(lambda: f"at {address}" in machine.log("p"))
    pids = await machine.running("p", 2)
    machine.api.remove("Pod", "p")
    assert "deletionTimestamp" in machine.api.find("Pod", "p")["metadata"]
    await machine.until(lambda: machine.api.find("Pod", "p") is None)
    await assert_ended(machine, pids)
    assert list(machine.state.pods.iterdir()) == []


async def test_no_orphan_survives_its_pod(machine: Machine) -> None:
    mounts = [{"name": "v", "mountPath": "/v"}]
    volumes = [{"name": "v", "emptyDir": {}}]
    machine.pod("p", ORPHANS, "/v", volumeMounts=mounts, spec={"volumes": volumes})
    await machine.until(lambda: list(machine.state.pods.glob("*/0/ready")))
    pids = await machine.running("p", 3)  # shim, main process, and the orphan in a session of its own
    machine.api.remove("Pod", "p")
    await machine.until(lambda: machine.api.find("Pod", "p") is None)
    await assert_ended(machine, pids)


async def test_a_deaf_container_is_killed_after_its_grace(machine: Machine) -> None:
    machine.pod("p", STUBBORN, spec={"terminationGracePeriodSeconds": 1})
    await machine.until(lambda: "on" in machine.log("p"))
    began = asyncio.get_running_loop().time()
    machine.api.remove("Pod", "p")
    await machine.until(lambda: machine.api.find("Pod", "p") is None)
    assert asyncio.get_running_loop().time() - began >= 1.0


async def test_force_deletion_kills_at_once(machine: Machine) -> None:
    machine.pod("p", STUBBORN, spec={"terminationGracePeriodSeconds": 300})
    await machine.until(lambda: "on" in machine.log("p"))
    pids = await machine.running("p", 2)
    machine.api.remove("Pod", "p", grace=0)
    assert machine.api.find("Pod", "p") is None
    await machine.until(lambda: not any(alive(p) for p in pids))


@pytest.mark.slow
async def test_a_container_restarts_and_its_emptydir_stays(machine: Machine) -> None:
    code = "import sys, pathlib; p = pathlib.Path(sys.argv[1], 'n'); n = int(p.read_text()) + 1 if p.exists() else 1\n"
    code += f"p.write_text(str(n))\nif n < 3: sys.exit(7)\n{SLEEP}"
    mounts = [{"name": "v", "mountPath": "/v"}]
    volumes = [{"name": "v", "emptyDir": {}}]
    machine.pod("p", code, "/v", volumeMounts=mounts, spec={"volumes": volumes})
    await machine.until(lambda: machine.container("p").get("restartCount") == 2 and machine.is_ready("p"))
    assert machine.container("p")["lastState"]["terminated"]["exitCode"] == 7


async def test_a_crashing_container_backs_off(machine: Machine) -> None:
    machine.pod("p", "raise SystemExit(1)")
    waiting = lambda: machine.container("p").get("state", {}).get("waiting", {}).get("reason")  # noqa: E731
    await machine.until(lambda: waiting() == "CrashLoopBackOff")
    assert not machine.is_ready("p")


@pytest.mark.parametrize(
    ("policy", "code", "phase"), [("Never", 0, "Succeeded"), ("Never", 3, "Failed"), ("OnFailure", 0, "Succeeded")]
)
async def test_pods_that_end(machine: Machine, policy: str, code: int, phase: str) -> None:
    machine.pod("p", f"raise SystemExit({code})", spec={"restartPolicy": policy})
    await machine.until(lambda: machine.status("p").get("phase") == phase)
    machine.api.remove("Pod", "p")
    await machine.until(lambda: machine.api.find("Pod", "p") is None)


async def test_readiness_follows_its_probe(machine: Machine) -> None:
    probe = {"exec": {"command": ["test", "-e", "/v/ready"]}, "periodSeconds": 0.05, "failureThreshold": 1}
    mounts = [{"name": "v", "mountPath": "/v"}]
    volumes = [{"name": "v", "emptyDir": {}}]
    machine.pod("p", SLEEP, volumeMounts=mounts, readinessProbe=probe, spec={"volumes": volumes})
    await machine.until(lambda: machine.container("p").get("started"))
    assert not machine.is_ready("p")
    (directory,) = machine.state.pods.glob("*/0")
    (directory / "ready").touch()
    await machine.until(lambda: machine.is_ready("p"))
    (directory / "ready").unlink()
    await machine.until(lambda: not machine.is_ready("p"))


async def test_http_probes_reach_the_pod_address(machine: Machine) -> None:
    env = [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]
    probe = {"httpGet": {"path": "/", "port": "web"}, "periodSeconds": 0.1}
    ports = [{"name": "web", "containerPort": 8080}]
    machine.pod("p", SERVE, "$(IP)", env=env, ports=ports, readinessProbe=probe)
    await machine.until(lambda: machine.is_ready("p"))


@pytest.mark.slow
async def test_a_failing_liveness_probe_restarts(machine: Machine) -> None:
    probe = {"exec": {"command": ["false"]}, "periodSeconds": 0.05, "failureThreshold": 1}
    machine.pod("p", SLEEP, livenessProbe=probe)
    await machine.until(lambda: machine.container("p").get("restartCount", 0) >= 1)


async def test_init_containers_come_first(machine: Machine) -> None:
    mounts = [{"name": "v", "mountPath": "/v"}]
    volumes = [{"name": "v", "emptyDir": {}}]
    init = {"name": "init", "image": "local", "command": ["touch", "/v/made"], "volumeMounts": mounts}
    code = "import os, sys; assert os.path.exists(sys.argv[1]); " + SLEEP
    machine.pod("p", code, "/v/made", volumeMounts=mounts, spec={"volumes": volumes, "initContainers": [init]})
    await machine.until(lambda: machine.is_ready("p"))
    assert machine.container("p")["restartCount"] == 0


async def test_an_image_that_is_not_there_is_backed_off_from(machine: Machine) -> None:
    machine.pod("p", SLEEP, image="example.org/other:1")
    waiting = lambda: machine.container("p").get("state", {}).get("waiting", {})  # noqa: E731
    await machine.until(lambda: waiting().get("reason") == "ImagePullBackOff")
    assert waiting()["message"].startswith('Back-off pulling image "example.org/other:1": ErrImagePull: local mode')
    assert machine.status("p")["phase"] == "Pending"
    assert machine.processes("p") == []


async def test_a_pod_waits_for_a_claim_that_no_class_serves(machine: Machine) -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "storageClassName": "fast", "resources": {}}
    machine.api.make("PersistentVolumeClaim", "c", spec=claim)
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]
    machine.pod("p", SLEEP, spec={"volumes": volumes})
    told = lambda: machine.status("p").get("conditions", [{}])[0]  # noqa: E731
    await machine.until(lambda: told().get("reason") == "Unschedulable")
    assert told()["message"] == "0/6 nodes are available: pod has unbound immediate PersistentVolumeClaims."
    assert machine.api.find("PersistentVolumeClaim", "c")["status"]["phase"] == "Pending"
    machine.api.make("StorageClass", "fast", api="storage.k8s.io/v1", provisioner=PROVISIONER)
    await machine.until(lambda: machine.is_ready("p"))


async def test_a_pod_that_fits_no_node_waits(machine: Machine) -> None:
    machine.pod("p", SLEEP, resources={"requests": {"cpu": "5000"}})
    told = lambda: machine.status("p").get("conditions", [{}])[0]  # noqa: E731
    await machine.until(lambda: told().get("reason") == "Unschedulable")
    assert told()["message"] == "0/6 nodes are available: 6 Insufficient cpu."


async def test_secrets_are_private_files_that_follow_the_secret(machine: Machine) -> None:
    volumes = [{"name": "v", "secret": {"secretName": "s"}}]
    machine.pod("p", SLEEP, volumeMounts=[{"name": "v", "mountPath": "/v"}], spec={"volumes": volumes})
    reason = lambda: machine.container("p").get("state", {}).get("waiting", {})  # noqa: E731
    await machine.until(lambda: 'secret "s" not found' in reason().get("message", ""))
    machine.api.make("Secret", "s", stringData={"key": "one"})
    await machine.until(lambda: machine.is_ready("p"))
    (path,) = machine.state.pods.glob("*/0/key")
    assert path.read_text() == "one"
    assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o600, 0o700)
    resource = machine.api.kind("v1", "Secret")
    secret = machine.api.find("Secret", "s")
    machine.api.writes.update(resource, "default", "s", {**secret, "stringData": {"key": "two"}}, CONTROL)
    await machine.until(lambda: path.read_text() == "two")


async def test_a_change_of_one_pod_reads_no_files_of_another(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    machine.api.make("Secret", "s", stringData={"key": "one"})
    volumes = [{"name": "v", "secret": {"secretName": "s"}}]
    machine.pod("p", SLEEP, volumeMounts=[{"name": "v", "mountPath": "/v"}], spec={"volumes": volumes})
    machine.pod("q", SLEEP)
    await machine.until(lambda: machine.is_ready("p") and machine.is_ready("q"))
    machine.api.remove("Pod", "q")
    await machine.until(lambda: machine.api.find("Pod", "q") is None)  # the kubelet has seen the last change of p
    written: list[Path] = []
    monkeypatch.setattr("borealis_local.node.volumes.write_files", lambda path, _: written.append(path))
    machine.pod("r", SLEEP)
    await machine.until(lambda: machine.is_ready("r"))
    assert written == []


async def test_claims_are_directories_that_outlive_pods(machine: Machine) -> None:
    machine.api.make("PersistentVolumeClaim", "c", spec={"accessModes": ["ReadWriteOnce"]})
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]
    code = f"import sys; open(sys.argv[1] + '/f', 'a').write('x'); {SLEEP}"
    for written in ("x", "xx"):
        machine.pod("p", code, "/v", volumeMounts=[{"name": "v", "mountPath": "/v"}], spec={"volumes": volumes})
        await machine.until(lambda wanted=written: wanted in map(Path.read_text, machine.state.volumes.glob("*/f")))
        node = machine.api.find("Pod", "p")["spec"]["nodeName"]
        machine.api.remove("Pod", "p")
        await machine.until(lambda: machine.api.find("Pod", "p") is None)
    (volume,) = machine.api.store.list(machine.api.kind("v1", "PersistentVolume").store)
    terms = volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
    assert terms[0]["matchExpressions"][0]["values"] == [node]
    machine.api.remove("PersistentVolumeClaim", "c")
    await machine.until(lambda: not list(machine.state.volumes.iterdir()))


async def test_a_claim_grows_if_its_class_allows_it_and_never_shrinks(machine: Machine) -> None:
    machine.api.make("StorageClass", "fixed", api="storage.k8s.io/v1", provisioner=PROVISIONER)
    for name, storage_class in (("c", "standard"), ("f", "fixed")):
        asked = {"requests": {"storage": "1Gi"}}
        spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": storage_class, "resources": asked}
        machine.api.make("PersistentVolumeClaim", name, spec=spec)
        with pytest.raises(ApiError, match="only bound persistent volume claims can be expanded"):
            resize(machine, name, "2Gi")
        machine.pod(f"p{name}", SLEEP, spec={"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": name}}]})
        await machine.until(lambda name=name: machine.is_ready(f"p{name}"))
    with pytest.raises(ApiError, match="the storageclass that provisions the pvc must support resize"):
        resize(machine, "f", "2Gi")
    resize(machine, "c", "2Gi")
    capacity = lambda: machine.api.find("PersistentVolumeClaim", "c")["status"]["capacity"]  # noqa: E731
    await machine.until(lambda: capacity() == {"storage": "2Gi"})
    with pytest.raises(ApiError, match=r"can not be less than status\.capacity"):
        resize(machine, "c", "1536Mi")
    volumes = machine.api.store.list(machine.api.kind("v1", "PersistentVolume").store)
    assert sorted(volume["spec"]["capacity"]["storage"] for volume in volumes) == ["1Gi", "2Gi"]


def resize(machine: Machine, name: str, size: str) -> None:
    claim = machine.api.find("PersistentVolumeClaim", name)
    resource = machine.api.kind("v1", "PersistentVolumeClaim")
    spec = {**claim["spec"], "resources": {"requests": {"storage": size}}}
    machine.api.writes.update(resource, "default", name, {**claim, "spec": spec}, CONTROL)


async def test_an_ephemeral_volume_lives_as_long_as_its_pod(machine: Machine) -> None:
    template = {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2Gi"}}}}
    volumes = [{"name": "v", "ephemeral": {"volumeClaimTemplate": template}}]
    machine.pod("p", SLEEP, volumeMounts=[{"name": "v", "mountPath": "/v"}], spec={"volumes": volumes})
    await machine.until(lambda: machine.is_ready("p"))
    claim = machine.api.find("PersistentVolumeClaim", "p-v")
    assert claim is not None
    assert (claim["status"]["phase"], claim["status"]["capacity"]) == ("Bound", {"storage": "2Gi"})
    assert len(list(machine.state.volumes.iterdir())) == 1
    machine.api.remove("Pod", "p")
    await machine.until(lambda: machine.api.find("Pod", "p") is None)
    await GarbageCollector(machine.api).sync()
    await machine.until(lambda: not list(machine.state.volumes.iterdir()))


FILL = """
import errno, os, sys, time
disk = os.statvfs(sys.argv[1])
found = os.path.exists(sys.argv[1] + "/filler")
try:
    with open(sys.argv[1] + "/filler", "wb") as file:
        file.write(bytes(100 << 20))
except OSError as error:
    print(errno.errorcode[error.errno], disk.f_blocks * disk.f_frsize >> 20, found, flush=True)
time.sleep(600)
"""


def find_loop_devices(root: Path) -> list[str]:
    files = []
    for path in Path("/sys/block").glob("loop*/loop/backing_file"):
        with suppress(OSError):  # it was detached just now
            files.append(path.read_text())
    return [file for file in files if file.startswith(str(root))]


async def test_an_ephemeral_volume_has_the_size_of_its_claim(machine: Machine) -> None:
    if disks.choose_file_system(32 << 20) is not disks.FileSystem.EXT4:
        pytest.skip("this process may not mount a loop device")
    modes = {"accessModes": ["ReadWriteOnce"], "storageClassName": "growing"}
    machine.api.make(
        "StorageClass", "growing", api="storage.k8s.io/v1", provisioner=PROVISIONER, allowVolumeExpansion=True
    )
    template = {"spec": {**modes, "resources": {"requests": {"storage": "32Mi"}}}}
    volumes = [{"name": "v", "ephemeral": {"volumeClaimTemplate": template}}]
    machine.pod("p", FILL, "/v", volumeMounts=[{"name": "v", "mountPath": "/v"}], spec={"volumes": volumes})
    error, mib, _ = (await machine.until(lambda: machine.log("p"))).split()
    assert error == "ENOSPC"
    assert 24 <= int(mib) <= 32
    assert not any(path.is_mount() for path in machine.state.volumes.iterdir())
    assert len(find_loop_devices(machine.state.root)) == 1

    resize(machine, "p-v", "64Mi")
    node = machine.api.find("Pod", "p")["spec"]["nodeName"]
    machine.power.off(node)
    await machine.until(lambda: not find_loop_devices(machine.state.root), "the mount outlives its killed container")
    machine.power.on(node)
    await machine.until(lambda: machine.log("p").count("\n") == 2)
    error, mib, found = machine.log("p").splitlines()[1].split()
    assert (error, found) == ("ENOSPC", "True")
    assert 50 <= int(mib) <= 64

    machine.api.remove("Pod", "p")
    await machine.until(lambda: machine.api.find("Pod", "p") is None)
    await GarbageCollector(machine.api).sync()
    await machine.until(lambda: not list(machine.state.volumes.iterdir()) and not find_loop_devices(machine.state.root))


async def test_a_volume_whose_size_cannot_be_enforced_is_a_directory(machine: Machine, monkeypatch, caplog) -> None:
    monkeypatch.setattr(disks, "_can_mount", lambda _: False)
    template = {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}}}
    volumes = [{"name": "v", "ephemeral": {"volumeClaimTemplate": template}}]
    machine.pod("p", FILL, "/v", volumeMounts=[{"name": "v", "mountPath": "/v"}], spec={"volumes": volumes})
    await machine.until(lambda: [path.stat().st_size for path in machine.state.volumes.glob("*/filler")] == [100 << 20])
    assert "the size of persistentvolumeclaim p-v is not enforced" in caplog.text


async def test_a_node_without_power_runs_nothing(machine: Machine) -> None:
    machine.pod("p", SLEEP)
    await machine.until(lambda: machine.is_ready("p"))
    pids = machine.processes("p")
    node = machine.api.find("Pod", "p")["spec"]["nodeName"]
    machine.power.off(node)
    await machine.until(lambda: not any(alive(p) for p in pids))
    assert not machine.is_ready("p")
    machine.api.remove("Pod", "p")
    await asyncio.sleep(0.3)
    assert machine.api.find("Pod", "p") is not None  # the deletion is not confirmed
    machine.power.on(node)
    await machine.until(lambda: machine.api.find("Pod", "p") is None)


async def test_a_power_cycle_restarts_containers(machine: Machine) -> None:
    machine.pod("p", SLEEP)
    await machine.until(lambda: machine.is_ready("p"))
    node = machine.api.find("Pod", "p")["spec"]["nodeName"]
    machine.power.off(node)
    machine.power.on(node)
    await machine.until(lambda: machine.container("p").get("restartCount") == 1 and machine.is_ready("p"))


async def test_a_killed_main_process_is_seen(machine: Machine) -> None:
    machine.pod("p", SLEEP, spec={"restartPolicy": "Never"})
    await machine.until(lambda: machine.is_ready("p") and len(machine.processes("p")) == 2)
    os.kill(machine.processes("p")[1], signal.SIGKILL)
    await machine.until(lambda: machine.status("p").get("phase") == "Failed")
    assert machine.container("p")["state"]["terminated"]["exitCode"] == 137
