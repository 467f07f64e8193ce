"""Runs one pod on its node: volumes, init containers, then containers with restarts and probes.

All processes of the pod end with the worker's task. When the task is cancelled, it stops each container (SIGTERM, then
SIGKILL after the grace period) before it is done, so a worker that has ended has left no process.
"""

import asyncio
import logging
import shutil
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from borealis_local.errors import PodError
from borealis_local.machinery.claims import claim_name, size_of
from borealis_local.machinery.resources import Group
from borealis_local.node import disks, probes, status, volumes
from borealis_local.node.environment import Command, Lookup, container_command, expand, probe_command, require_programs
from borealis_local.node.logs import LogPosition
from borealis_local.node.paths import MountPathRewriter
from borealis_local.node.power import NodePower
from borealis_local.node.process import ContainerRuntime, RunningContainer
from borealis_local.node.status import ContainerState
from borealis_local.server.api import Api
from borealis_local.server.store import Key
from borealis_local.server.writes import timestamp
from borealis_local.state import State

log = logging.getLogger(__name__)
Object = Mapping[str, Any]
FIRST_DELAY_S = 1.0
LONGEST_DELAY_S = 10.0
RAN_WELL_S = 15.0
VOLUME_RETRY_S = 0.2
_GROUPS = {"Secret": Group("", "secrets"), "ConfigMap": Group("", "configmaps")}
CLAIMS = Group("", "persistentvolumeclaims")
VOLUMES = Group("", "persistentvolumes")


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerContext:
    """The services and state that all pod workers share."""

    api: Api
    state: State
    power: NodePower
    runtime: ContainerRuntime


class PodWorker:
    """Runs one pod."""

    def __init__(self, pod: Object, address: str, context: WorkerContext) -> None:
        """Start to run a pod that is bound to a node; needs a running event loop."""
        self.pod = pod
        self.address = address
        self._context = context
        self.node = str(pod["spec"]["nodeName"])
        self.runs: dict[str, RunningContainer] = {}  # by container name, only while it runs
        self.ended: dict[str, LogPosition] = {}  # by container: where the log of its last ended run begins
        # Seconds between SIGTERM and SIGKILL: the pod's own period until `stop` sets another.
        self.grace = float(pod["spec"].get("terminationGracePeriodSeconds", 30))
        self._directory = volumes.pod_directory(context.state.pods, pod)
        self._volumes: dict[str, Path] = {}
        self._sources: dict[Key, Object | None] = {}  # what the last complete `refresh` has read, the pod included
        self._formatting = asyncio.Lock()  # the containers of a pod start at the same time
        self._initialized = False
        self._containers = self._states("containers", "containerStatuses")
        self._inits = self._states("initContainers", "initContainerStatuses")
        self.task = asyncio.create_task(self._run(), name=f"pod {pod['metadata']['name']}")

    def _states(self, key: str, status_key: str) -> list[ContainerState]:
        before = {s["name"]: s for s in self.pod.get("status", {}).get(status_key, ())}
        states = []
        for spec in self.pod["spec"].get(key, ()):
            state = ContainerState(name=spec["name"], image=spec.get("image", ""))
            if old := before.get(spec["name"]):
                state.restarts = old.get("restartCount", 0) + (1 if "running" in old.get("state", {}) else 0)
            states.append(state)
        return states

    # --- lifecycle ------------------------------------------------------------------------------------------------

    async def _run(self) -> None:
        """Run the pod. An error of the kubelet itself is shown in the pod's status, and the pod is started again."""
        while True:
            try:
                await self._run_containers()
                return
            except Exception as error:
                log.exception("could not run pod %s, will retry", self.pod["metadata"]["name"])
                for state in self._containers:
                    state.waiting("RunContainerError", repr(error))
                self.publish()
                await asyncio.sleep(LONGEST_DELAY_S)

    async def _run_containers(self) -> None:
        self.publish()
        await self._mount()
        for spec, state in zip(self.pod["spec"].get("initContainers", ()), self._inits, strict=True):
            while await self._run_with_restarts(spec, state, policy="OnFailure") != 0:
                pass
        self._initialized = True
        policy = self.pod["spec"].get("restartPolicy", "Always")
        async with asyncio.TaskGroup() as group:
            for spec, state in zip(self.pod["spec"]["containers"], self._containers, strict=True):
                group.create_task(self._run_with_restarts(spec, state, policy=policy))

    async def stop(self, grace: float) -> None:
        """Stop all containers, each with `grace` seconds between SIGTERM and SIGKILL."""
        self.grace = grace
        self.task.cancel()
        await asyncio.wait([self.task])

    def kill(self) -> None:
        """Kill all processes of the pod; its containers restart as the restart policy says."""
        for run in self.runs.values():
            run.kill()

    def publish(self) -> None:
        """Write the pod's status if it has changed."""
        metadata = self.pod["metadata"]
        api = self._context.api
        live = api.store.get(Key(Group("", "pods"), metadata["namespace"], metadata["name"]))
        if live is None or live["metadata"]["uid"] != metadata["uid"]:
            return
        new = status.render(
            live,
            self._containers,
            self._inits,
            address=self.address,
            initialized=self._initialized,
            node_ready=self._context.power.is_on(self.node),
            now=timestamp(),
        )
        api.patch_status(api.kind("v1", "Pod"), live, new)

    # --- volumes --------------------------------------------------------------------------------------------------

    def _find(self, kind: str, name: str) -> Object | None:
        return self._context.api.store.get(Key(_GROUPS[kind], self.pod["metadata"]["namespace"], name))

    def _claim_path(self, name: str) -> Path | None:
        store = self._context.api.store
        claim = store.get(Key(CLAIMS, self.pod["metadata"]["namespace"], name))
        if claim is None or claim.get("status", {}).get("phase") != "Bound":
            return None
        volume = store.get(Key(VOLUMES, "", claim["spec"]["volumeName"]))
        return Path(volume["spec"]["hostPath"]["path"]) if volume else None

    async def _mount(self) -> None:
        while True:
            await self._context.power.wait(self.node)
            try:
                self.refresh()
                return
            except PodError as error:
                for state in (*self._inits, *self._containers):
                    state.waiting(error.reason, str(error))
                self.publish()
                await asyncio.sleep(VOLUME_RETRY_S)

    def refresh(self) -> None:
        """Create the pod's volumes, or update their files. Raise PodError if a Secret or ConfigMap is missing.

        The kubelet calls this for every pod whenever any pod changes. To keep that cheap, it does nothing unless this
        pod or one of the objects that it mounts has changed.
        """
        store = self._context.api.store
        metadata = self.pod["metadata"]
        if self._sources and all(store.get(key) is seen for key, seen in self._sources.items()):
            return
        keys = [Key(Group("", "pods"), metadata["namespace"], metadata["name"])]
        self._sources = {}

        def find(kind: str, name: str) -> Object | None:
            keys.append(Key(_GROUPS[kind], metadata["namespace"], name))
            return store.get(keys[-1])

        self._volumes = volumes.prepare_volumes(self.pod, self._directory, find=find, claim_path=self._claim_path)
        self._sources = {key: store.get(key) for key in keys}

    async def _prepare_disks(self) -> list[disks.Disk]:
        """Prepare and return a file system for each of the pod's ephemeral volumes, to enforce its PVC's capacity."""
        prepared = []
        async with self._formatting:
            for volume in self.pod["spec"].get("volumes", ()):
                name = claim_name(self.pod, volume)
                claim = self._context.api.store.get(Key(CLAIMS, self.pod["metadata"]["namespace"], name))
                if "ephemeral" not in volume or claim is None:
                    continue
                size = int(size_of(claim["status"].get("capacity")))
                if not size:
                    continue
                if await asyncio.to_thread(disks.choose_file_system, size) is None:
                    log.warning("%s", disks.explain_unenforced(f"the size of persistentvolumeclaim {name}"))
                elif disk := await asyncio.to_thread(disks.prepare_disk, self._volumes[volume["name"]], size):
                    prepared.append(disk)
        return prepared

    # --- one container --------------------------------------------------------------------------------------------

    async def _run_with_restarts(self, spec: Object, state: ContainerState, *, policy: str) -> int:
        """Run a container until its restart policy lets it end; return the last exit code."""
        delay = FIRST_DELAY_S
        first = True
        while True:
            await self._context.power.wait(self.node)
            state.restarts += 0 if first else 1
            began = time.monotonic()
            code = await self._run_once(spec, state)
            first = False if code is not None else first
            if code is not None and (policy == "Never" or (policy == "OnFailure" and code == 0)):
                return code
            delay = FIRST_DELAY_S if time.monotonic() - began > RAN_WELL_S else delay
            if code is not None and self._context.power.is_on(self.node):
                state.waiting("CrashLoopBackOff", f"back-off {delay:g}s restarting failed container={spec['name']}")
                self.publish()
            await asyncio.sleep(delay)
            delay = min(delay * 2, LONGEST_DELAY_S)

    async def _run_once(self, spec: Object, state: ContainerState) -> int | None:
        """Run a container once; return its exit code, or None if it could not be started."""
        try:
            paths = MountPathRewriter(volumes.container_mounts(spec, self._volumes))
            lookup: Lookup = self._find
            pod = {**self.pod, "status": {"podIP": self.address, "hostIP": "127.0.0.1"}}
            todo = container_command(
                self._with_disk_limit(spec), pod, base=self._context.runtime.base_env, lookup=lookup, paths=paths
            )
            if not state.restarts:
                await asyncio.to_thread(require_programs, todo)
        except PodError as error:
            state.waiting(error.reason, str(error))
            self.publish()
            return None
        directory = Path(expand(paths.text(spec["workingDir"]), {})) if spec.get("workingDir") else self._directory
        mounted = await self._prepare_disks()
        run = await self._context.runtime.start(
            todo, directory=directory, log=self.log_path(spec["name"]), disks=mounted
        )
        return await self._watch_until_end(spec, state, run, todo, paths)

    def _with_disk_limit(self, spec: Object) -> Object:
        """Return a container spec whose ephemeral-storage limit defaults to the size of the host's disk.

        This emulates the downward API, which reports the node's capacity for a container without a limit.
        """
        resources = spec.get("resources") or {}
        limits = {"ephemeral-storage": shutil.disk_usage(self._directory).total, **(resources.get("limits") or {})}
        return {**spec, "resources": {**resources, "limits": limits}}

    async def _watch_until_end(
        self, spec: Object, state: ContainerState, run: RunningContainer, todo: Command, paths: MountPathRewriter
    ) -> int:
        """Probe a started container until it ends; return its exit code."""
        self.runs[state.name] = run
        state.running(timestamp())
        self.publish()
        probing = asyncio.create_task(self._probe(spec, state, run, todo, paths))
        try:
            code = await run.wait()
        finally:
            probing.cancel()
            if not run.exit_code.done():
                await run.stop(self.grace)
            self.ended[state.name] = self.runs.pop(state.name).log_start
            await asyncio.wait([probing])
        state.terminated(code, timestamp())
        self.publish()
        return code

    def log_path(self, container: str) -> Path:
        """Return the log file of a container."""
        metadata = self.pod["metadata"]
        return log_path(self._context.state, metadata["namespace"], metadata["name"], container)

    # --- probes ---------------------------------------------------------------------------------------------------

    async def _probe(
        self, spec: Object, state: ContainerState, run: RunningContainer, todo: Command, paths: MountPathRewriter
    ) -> None:
        """Run the probes of a container until cancelled."""
        ports = {p["name"]: int(p["containerPort"]) for p in spec.get("ports", ()) if "name" in p}

        async def execute(words: Sequence[str], timeout: float) -> bool:
            argv = probe_command(words, todo.env, paths)
            return await probes.run_command(argv, timeout, env=todo.env, directory=str(self._directory))

        def watched(name: str, tell: Any, until: bool | None = None) -> Any:
            probe = spec[name]
            once = lambda: probes.probe_once(probe, address=self.address, ports=ports, run=execute)  # noqa: E731
            return probes.watch_probe(probe, once, tell, until=until)

        def fail(healthy: bool) -> None:
            if not healthy:
                log.warning(
                    "container %s of pod %s failed its probe, stopping it", state.name, self.pod["metadata"]["name"]
                )
                asyncio.get_running_loop().create_task(run.stop(self.grace))

        def ready(healthy: bool) -> None:
            state.ready = healthy
            self.publish()

        if "startupProbe" in spec:
            await watched("startupProbe", fail, until=True)
        state.started = True
        if "readinessProbe" not in spec:
            state.ready = True
        self.publish()
        async with asyncio.TaskGroup() as group:
            if "readinessProbe" in spec:
                group.create_task(watched("readinessProbe", ready))
            if "livenessProbe" in spec:
                group.create_task(watched("livenessProbe", fail))


def log_path(state: State, namespace: str, pod: str, container: str) -> Path:
    """Return the file that a container's output is written to."""
    return state.logs / f"{namespace}_{pod}" / f"{container}.log"
