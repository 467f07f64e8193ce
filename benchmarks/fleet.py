"""One operator with many clusters on faked pods: its memory, its idle passes, and a failover while requests hang.

A new process runs the operator's passes, its client of the Kubernetes API, and a TLS stream to each pod. This one
answers for the API server, from clusters that have come to rest. The passes take the pods' statuses from memory, not
from the streams, and kopf is imported but watches nothing.
"""

import asyncio
import json
import logging
import os
import time
from collections.abc import AsyncIterator, Callable, Mapping
from concurrent.futures import ProcessPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from multiprocessing import get_context
from pathlib import Path
from typing import Any, Final

import borealis_operator.main.command  # noqa: F401 - its imports count for the memory
from aiohttp import web
from borealis_engine.contract.status import InstanceStatus, Role, StorageStatus
from borealis_engine.service.accept_limiter import raise_descriptor_limit
from borealis_operator.api.catalogue import Catalogue
from borealis_operator.api.cluster import ClusterKey
from borealis_operator.kube.client import connect
from borealis_operator.kube.kinds import KINDS
from borealis_operator.kube.testing import FakeKube
from borealis_operator.observe import link
from borealis_operator.observe.links import AgentLinks
from borealis_operator.observe.testing import FakeWorld
from borealis_operator.plan.facts import Agent
from borealis_operator.reconcile.reconciler import Reconciler

from benchmarks.fleet_streams import PACED, StreamingPods, stream_statuses
from benchmarks.processes import BenchmarkFailed
from benchmarks.usage import memory_of

MIB: Final = 1 << 20
CATALOGUE: Final = Catalogue(images={"17": "engine:17"}, operator_peer={"podSelector": {"matchLabels": {"app": "op"}}})
PLURALS: Final = {kind.plural: kind.kind for kind in KINDS.values()}
VICTIM: Final = ClusterKey(namespace="n0", name="db")  # its writer dies; each cluster has a namespace of its own
HANG: Final = "/hang"  # from a request for it on, those for other namespaces than the victim's get no answer
PATIENCE_S: Final = 20.0  # for a pod's first status, and for the failover's first step
LISTEN_S: Final = 3.0  # over which the CPU time of the streams is measured

Statuses = dict[str, InstanceStatus | StorageStatus]  # by pod uid


def measure(folder: Path, clusters: int) -> dict[str, float]:
    """Return the figures of so many clusters with one reader each. Files go into `folder`, which exists."""
    return {f"fleet.{key}": round(figure, 3) for key, figure in asyncio.run(_measure(folder, clusters)).items()}


async def _measure(folder: Path, clusters: int) -> dict[str, float]:
    api, statuses = StandInApi(), Statuses()
    for number in range(clusters):
        world = await _settle(f"n{number}")
        api.kubes[f"n{number}"] = world.kube
        statuses |= world.statuses
    async with _serving(api.answer) as port:
        config = {
            "current-context": "c",
            "clusters": [{"name": "k", "cluster": {"server": f"http://127.0.0.1:{port}"}}],
            "users": [{"name": "u", "user": {"token": "token"}}],
            "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        }
        kubeconfig = folder / "fleet.kubeconfig"
        kubeconfig.write_text(json.dumps(config))
        with stream_statuses(folder, world.statuses.values()) as streaming:
            found = await _in_new_process(_operate, kubeconfig, clusters, statuses, streaming)
    return {"clusters": clusters, "idle_requests": api.reads / clusters, "idle_writes": api.writes, **found}


class SpacedKube(FakeKube):
    """Gives objects uids that no other namespace has."""

    def put(self, manifest: Mapping[str, Any]) -> dict[str, Any]:
        """Store an object."""
        metadata = manifest["metadata"]
        uid = f"{metadata['namespace']}-{manifest['kind']}-{metadata['name']}"
        return super().put({**manifest, "metadata": {**metadata, "uid": uid}})


async def _settle(namespace: str) -> FakeWorld:
    """Return a world with one cluster over which a pass writes nothing more."""
    kube, key = SpacedKube(), ClusterKey(namespace=namespace, name=VICTIM.name)
    world = FakeWorld(kube=kube)
    world.add_nodes({"a": 2, "b": 2, "c": 2})
    kube.put({"kind": "DBCluster", "metadata": {"name": key.name, "namespace": namespace}, "spec": {}})
    reconciler = Reconciler(kube=kube, agents=world, catalogue=CATALOGUE, wall=time.time, clock=time.monotonic)
    for _ in range(40):
        before = len(kube.writes), dict(world.statuses)
        await reconciler.once(key)
        world.run()
        if before == (len(kube.writes), world.statuses) and world.writers():
            return world
    raise BenchmarkFailed(f"the faked cluster {key} does not come to rest: {kube.writes[-5:]}")


@dataclass(slots=True)
class StandInApi:
    """Answers for an API server, and stores no write. It counts the requests in namespaces until HANG."""

    kubes: dict[str, FakeKube] = field(default_factory=dict)  # by namespace
    reads: int = 0
    writes: int = 0
    hangs: bool = False

    async def answer(self, request: web.Request) -> web.StreamResponse:
        """Return what the request asks for."""
        if request.path == HANG:
            self.hangs = True
            return web.json_response({})
        scoped = request.path.partition("/namespaces/")[2].split("/")
        namespace, plural, name, *_ = (*scoped, "") if scoped[0] else ("", request.path.rpartition("/")[2], "")
        if namespace and not self.hangs:
            self.reads += request.method == "GET"
            self.writes += request.method != "GET"
        if self.hangs and namespace not in ("", VICTIM.namespace):
            await asyncio.Event().wait()
        kube, kind = self.kubes[namespace or VICTIM.namespace], PLURALS[plural]
        if request.method != "GET":
            return web.json_response({})
        if name:
            return web.json_response(await kube.get(kind, namespace, name))
        selector = request.query.get("labelSelector", "")
        return web.json_response({"items": await kube.list(kind, namespace, selector=selector)})


@dataclass(slots=True, kw_only=True)
class FleetPods(FakeWorld):
    """The agents of all clusters."""

    promoted: asyncio.Event = field(default_factory=asyncio.Event)

    def latest(self, uid: str) -> Agent:
        """Return the status of a pod of any cluster."""
        return Agent(status=self.statuses[uid], suspect=uid in self.unplugged, refused=uid in self.unplugged)

    async def promote(self, uid: str, *, succeeds: int = 0) -> None:
        """Note the first step of a failover."""
        self.promoted.set()


async def _operate(kubeconfig: Path, clusters: int, statuses: Statuses, streaming: StreamingPods) -> dict[str, float]:
    """Open all streams, and make a pass over all clusters at once. Then lose a writer while the next passes hang."""
    os.environ["KUBECONFIG"] = str(kubeconfig)
    raise_descriptor_limit()
    logging.disable(logging.WARNING)  # each request that hangs would be logged
    kube, pods, links = await connect(), FleetPods(kube=FakeKube(), statuses=statuses), AgentLinks(lambda key: None)
    reconciler = Reconciler(kube=kube, agents=pods, catalogue=CATALOGUE, wall=time.time, clock=time.monotonic)
    keys = [ClusterKey(namespace=f"n{number}", name=VICTIM.name) for number in reversed(range(clusters))]
    try:
        await _open_streams(links, keys, streaming)
        began, used = time.monotonic(), time.process_time()
        await asyncio.sleep(LISTEN_S)
        paced_cores = (time.process_time() - used) / (time.monotonic() - began)
        began, used = time.monotonic(), time.process_time()
        delays = await asyncio.gather(*map(reconciler.once, keys))
        passes_s = time.process_time() - used - paced_cores * (time.monotonic() - began)
        if len(set(delays)) > 1:
            raise BenchmarkFailed(f"some passes were not idle: they ask for the next one after {set(delays)} s")
        await kube.read_path(HANG)
        return {
            "streams_cores": paced_cores * max(1, len(statuses) / PACED),
            "pass_ms": 1000 * passes_s / clusters,
            "failover_step_s": await _lose_writer(reconciler, pods, keys),
            "memory_mib": memory_of(os.getpid(), "VmHWM") / MIB,
        }
    finally:
        await links.close()
        await kube.close()


async def _open_streams(links: AgentLinks, keys: list[ClusterKey], streaming: StreamingPods) -> None:
    """Listen to one cluster after another, since a single process shakes hands for all pods."""
    vars(link).update(SILENCE_S=86400, PROBE_S=None)  # most streams send one status, and must stay open
    for key in keys:
        addresses = {f"{key}/{pod.name}": pod for pod in streaming.addresses}
        await links.listen(key, streaming.credentials, addresses)
        for uid in addresses:
            if not (await links.await_agent(uid, lambda agent: agent.status is not None, seconds=PATIENCE_S)).status:
                raise BenchmarkFailed(f"the faked pod {uid} sends no status within {PATIENCE_S:g} s")


async def _lose_writer(reconciler: Reconciler, pods: FleetPods, keys: list[ClusterKey]) -> float:
    """Return the seconds from the loss of the victim's writer until a reader is asked, while the other passes hang."""
    passes = [asyncio.create_task(reconciler.once(key)) for key in keys]
    await asyncio.sleep(0)  # every pass makes its first request; the victim's is the last in the queue
    own = ((uid, status) for uid, status in pods.statuses.items() if uid.startswith(f"{VICTIM.namespace}-"))
    writer = next(uid for uid, status in own if isinstance(status, InstanceStatus) and status.role is Role.WRITER)
    began = time.monotonic()
    pods.unplug(writer, silent_for=1.0)
    reconciler.writers.check_writer(VICTIM, pods)
    try:
        async with asyncio.timeout(PATIENCE_S):
            await pods.promoted.wait()
    except TimeoutError:
        raise BenchmarkFailed(f"no reader was asked to take over within {PATIENCE_S:g} s") from None
    finally:
        failover_s = time.monotonic() - began
        for each in passes:
            each.cancel()
        await asyncio.gather(*passes, return_exceptions=True)
    return failover_s


@asynccontextmanager
async def _serving(answer: Callable[[web.Request], Any]) -> AsyncIterator[int]:
    """Answer all requests on loopback during the block, and yield the port."""
    application = web.Application()
    application.router.add_route("*", "/{path:.*}", answer)
    runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1, handler_cancellation=True)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield runner.addresses[0][1]
    finally:
        await runner.cleanup()


async def _in_new_process(work: Callable[..., Any], *arguments: Any) -> dict[str, float]:
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        return await asyncio.wrap_future(pool.submit(_run, work, *arguments))


def _run(work: Callable[..., Any], *arguments: Any) -> dict[str, float]:
    found: dict[str, float] = asyncio.run(work(*arguments))
    return found
