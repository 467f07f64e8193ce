"""The background process of local mode: API server, controllers, kubelet, and the operator as a child process.

It locks its state directory, and reserves a loopback network by listening on it. All processes that it starts exit with
it, even after SIGKILL, because each container's init process notices that its socket has closed.
"""

import argparse
import asyncio
import fcntl
import gc
import json
import logging
import os
import signal
import socket
import time
from collections.abc import Coroutine, Sequence
from contextlib import AsyncExitStack, closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from aiohttp import web
from borealis_manage.errors import CommandError

from borealis_local import relocation
from borealis_local.control import provisioner, proxy, scheduler
from borealis_local.control.bootstrap import NODES, bootstrap, nodes_in, set_node_ready
from borealis_local.control.cleanup import Cleanup
from borealis_local.control.garbage import GarbageCollector
from borealis_local.control.provisioner import Provisioner
from borealis_local.control.proxy import Proxies
from borealis_local.control.scheduler import Scheduler
from borealis_local.engines import offered_images
from borealis_local.errors import bad_request
from borealis_local.node import kubelet, process
from borealis_local.node.addresses import ENV_IPV6_PREFIX, AddressBook
from borealis_local.node.environment import IMAGE, Command
from borealis_local.node.kubelet import Kubelet
from borealis_local.node.logs import serve_log
from borealis_local.node.power import NodePower
from borealis_local.node.subresources import answer_for_pod
from borealis_local.node.worker import WorkerContext
from borealis_local.server.api import Api
from borealis_local.server.controller import changes_in, run_controller
from borealis_local.server.serve import listening
from borealis_local.server.store import Store
from borealis_local.state import (
    API_PORT,
    Identity,
    State,
    candidate_networks,
    new_identity,
    read_identity,
    write_identity,
)

log = logging.getLogger(__name__)
LISTEN_BACKLOG = 128
YOUNG_OBJECTS = 20_000  # between two collections; one request makes more than Python's own limit of 700
LOCK_TRIES = 100
LOCK_RETRY_S = 0.02
STOP_GRACE_S = 6.0
OPERATOR_GRACE_S = 15.0 if "COVERAGE_PROCESS_START" in os.environ else 1.5  # coverage.py saves its data at exit
DEFAULT_OUTAGE_S = 10.0
OPERATOR_LOG = "operator.log"
# Passed on if this process has them
OPERATOR_SETTINGS = ("BOREALIS_ENGINE_IMAGES", "BOREALIS_INSTANCE_CLASSES")
# Passed on to every pod, for tests and benchmarks
POD_SETTINGS = ("BOREALIS_COMPARE_IMAGES", "BOREALIS_HASTY_IMAGES", "LD_PRELOAD")


def lock(state: State) -> int:
    """Lock the state directory and return the descriptor that holds the lock; CommandError if another one holds it."""
    descriptor = os.open(state.lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    for _ in range(LOCK_TRIES):  # a command that looks for a supervisor holds the lock for a moment
        with suppress(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.ftruncate(descriptor, 0)
            return descriptor
        time.sleep(LOCK_RETRY_S)
    os.close(descriptor)
    raise CommandError(f"a supervisor already runs on {state.root}")


def _bind(address: str) -> socket.socket | None:
    """Return a listening socket for the API server, or None if the address is taken."""
    made = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        made.bind((address, API_PORT))
        made.listen(LISTEN_BACKLOG)
    except OSError:
        made.close()
        return None
    return made


def claim_identity(state: State, *, copied: bool) -> tuple[Identity, socket.socket]:
    """Reserve a loopback network for this local mode. Return the network and API token, and the API server's socket.

    A state directory keeps its previous network unless another local mode now uses it. A copied directory gets a new
    network and a new token. Raise CommandError if no network is free.
    """
    known = read_identity(state)
    choices = [new_identity(n) for n in candidate_networks(state) if known is None or n != known.network]
    if known and not copied:
        choices = [known, *(replace(known, network=each.network) for each in choices)]
    for identity in choices:
        bound = _bind(identity.address)
        if bound is not None:
            write_identity(state, identity)
            return identity, bound
    raise CommandError("no free 127.x network: too many local clusters are running")


class Supervisor:
    """Runs the API server, the controllers, the kubelet and the operator of local mode."""

    def __init__(self, state: State, identity: Identity, bound: socket.socket, *, operator: bool) -> None:
        """Set up local mode's components, without starting them. `bound` is the API server's listening socket."""
        self._state = state
        self._identity = identity
        self._bound = bound
        self._operator = operator
        self._store = Store(state.database)
        addresses = AddressBook(identity.network, ipv6_prefix=os.environ.get(ENV_IPV6_PREFIX, ""))
        self._api = Api(self._store, service_address=addresses.service)
        self._power = NodePower(NODES, self._power_changed)
        given = {name: os.environ[name] for name in POD_SETTINGS if name in os.environ}
        self._runtime = process.ContainerRuntime({**process.base_environment(os.environ), **given})
        context = WorkerContext(api=self._api, state=state, power=self._power, runtime=self._runtime)
        self._kubelet = Kubelet(context, addresses)
        self._proxies = Proxies(self._api)
        self._outages: set[asyncio.Task[None]] = set()

    async def run(self, stopped: asyncio.Event) -> None:
        """Run until `stopped` is set; then end everything, the operator first."""
        bootstrap(self._api)
        self._kubelet.remove_stale_directories()
        async with AsyncExitStack() as stack:
            serving = listening(
                self._api,
                bound=self._bound,
                token=self._identity.token,
                certificates=self._state.tls,
                ask_node=partial(answer_for_pod, self._state, self._kubelet),
                extra=(
                    web.post("/local/kill", self._kill),
                    web.post("/local/processes", self._processes),
                    web.get("/local/operator/log", self._operator_log),
                ),
            )
            await stack.enter_async_context(serving)
            stack.callback(self._runtime.close)
            stack.push_async_callback(self._proxies.close)
            stack.push_async_callback(self._kubelet.stop, STOP_GRACE_S)
            loops = [asyncio.create_task(c) for c in self._controllers()]
            operator = asyncio.create_task(self._run_operator()) if self._operator else None
            log.info("local mode started: API server at %s, pid %d", self._identity.server, os.getpid())
            await stopped.wait()
            log.info("shutting down local mode")
            await _cancel([operator] if operator else [])
            await _cancel([*loops, *self._outages])
        self._store.close()
        log.info("local mode stopped")

    def _controllers(self) -> list[Coroutine[Any, Any, None]]:
        api = self._api
        store = self._store
        collector = GarbageCollector(api)
        cleanup = Cleanup(api)
        volumes = Provisioner(api, self._state.volumes)
        return [
            run_controller(store, Scheduler(api).sync, name="scheduler", matters=changes_in(scheduler.GROUPS)),
            run_controller(store, volumes.sync, name="provisioner", matters=changes_in(provisioner.GROUPS)),
            run_controller(store, self._kubelet.sync, name="kubelet", matters=changes_in(kubelet.GROUPS)),
            run_controller(store, self._proxies.sync, name="proxies", matters=changes_in(proxy.GROUPS)),
            run_controller(store, collector.sync, name="collector", matters=collector.matters),
            run_controller(store, cleanup.sync, name="cleanup", matters=cleanup.matters),
        ]

    # --- the operator ---------------------------------------------------------------------------------------------

    async def _run_operator(self) -> None:
        """Run the operator, and restart it whenever it exits. It is an ordinary client of the API."""
        command = operator_command(self._state, self._identity)
        delay = 1.0
        while True:
            run = await self._runtime.start(command, directory=self._state.root, log=self._state.logs / OPERATOR_LOG)
            try:
                self._runtime.import_programs()  # while the operator does its own imports, and has made no pod
                code = await run.wait()
            finally:
                if not run.exit_code.done():
                    await run.stop(OPERATOR_GRACE_S)
            log.warning("the operator exited with code %d; restarting in %g s", code, delay)
            await asyncio.sleep(delay)
            delay = min(delay * 2, 10.0)

    # --- faults and logs ------------------------------------------------------------------------------------------

    def _power_changed(self, node: str, on: bool) -> None:
        log.info("simulated node %s was powered %s", node, "on" if on else "off")
        set_node_ready(self._api, node, ready=on)
        self._kubelet.node_changed(node, on)

    async def _kill(self, request: web.Request) -> web.Response:
        """Handle POST /local/kill: cut the power of a node or zone for some seconds, or kill one pod's server.

        The body is `{"node"|"zone": name, "seconds": s}` or `{"postgres": {"namespace", "name"}}`, for every engine.
        """
        asked = json.loads(await request.read())
        if pod := asked.get("postgres"):
            killed = self._kubelet.kill_server(pod["namespace"], pod["name"])
            return web.json_response({"killed": killed})
        nodes = (asked["node"],) if "node" in asked else nodes_in(asked.get("zone", ""))
        if not nodes or any(n not in NODES for n in nodes):
            raise bad_request(f"no such node or zone; the nodes are {', '.join(NODES)}")
        for node in nodes:
            self._power.off(node)
        task = asyncio.create_task(self._power_back(nodes, float(asked.get("seconds", DEFAULT_OUTAGE_S))))
        self._outages.add(task)
        task.add_done_callback(self._outages.discard)
        return web.json_response({"off": nodes})

    async def _processes(self, request: web.Request) -> web.Response:
        """Handle POST /local/processes: return the ids of the containers' processes of pod {namespace, name}."""
        pod = json.loads(await request.read())
        return web.json_response({"processes": self._kubelet.container_pids(pod["namespace"], pod["name"])})

    async def _power_back(self, nodes: Sequence[str], seconds: float) -> None:
        await asyncio.sleep(seconds)
        for node in nodes:
            self._power.on(node)

    async def _operator_log(self, request: web.Request) -> web.StreamResponse:
        """Handle GET /local/operator/log like the log of a pod. Here the operator has no pod."""
        return await serve_log(request, self._state.logs / OPERATOR_LOG, lambda: True)


def operator_command(state: State, identity: Identity) -> Command:
    """Return the command line and environment that run the unmodified operator against local mode's API server."""
    env = {**process.base_environment(os.environ), "KUBECONFIG": str(state.kubeconfig)}
    env["BOREALIS_ENGINE_IMAGES"] = json.dumps(dict.fromkeys(offered_images(os.environ), IMAGE))
    env |= {k: v for k in OPERATOR_SETTINGS if (v := os.environ.get(k))}
    return Command(argv=("borealis-operator", "--plain-logs", "--probe-address", identity.address), env=env)


async def _cancel(tasks: Sequence[asyncio.Task[Any]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def _main(state: State, held: int, *, operator: bool) -> None:
    stopped = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopped.set)
    original = relocation.find_original(state)
    with closing(Store(state.database)) as store:
        if original:
            relocation.leave_original(state, store, original)
        identity, bound = claim_identity(state, copied=original is not None)
        relocation.update_places(state, store, identity.network)
    os.pwrite(held, f"{os.getpid()}\n".encode(), 0)  # from now on, commands trust the identity file
    await Supervisor(state, identity, bound, operator=operator).run(stopped)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the supervisor in the foreground; return the exit status."""
    parser = argparse.ArgumentParser(description="API server and kubelet of `borealis local`")
    parser.add_argument("--state", type=Path, required=True)
    parser.add_argument("--no-operator", action="store_true")
    options = parser.parse_args(argv)
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    gc.set_threshold(YOUNG_OBJECTS)
    state = State(root=options.state)
    try:
        state.prepare()
        held = lock(state)
        asyncio.run(_main(state, held, operator=not options.no_operator))
        os.close(held)
    except CommandError as error:
        log.error("%s", error)
        return 1
    return 0
