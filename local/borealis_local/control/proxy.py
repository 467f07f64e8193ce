"""Implements Services: each cluster IP is a TCP proxy that balances connections over the ready endpoints.

Without a ready endpoint the port is closed, so that clients are refused immediately, as with kube-proxy. When an
endpoint is removed, its connections are aborted, so that no client keeps talking to an old writer. A Service with a
selector routes to its ready pods, without an EndpointSlice. As in Kubernetes, its connections stay open, so that a
removed pod can drain. So do connections to the old writer of a switchover, which relays them to the new one.
"""

import asyncio
import contextlib
import logging
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from borealis_local.machinery.resources import Group
from borealis_local.server.api import Api

log = logging.getLogger(__name__)
Object = Mapping[str, Any]
SERVICES = Group("", "services")
SLICES = Group("discovery.k8s.io", "endpointslices")
PODS = Group("", "pods")
CLUSTERS = Group("borealis.dev", "dbclusters")
GROUPS = frozenset({SERVICES, SLICES, PODS})
CONNECT_S = 3.0
HIGH_WATER = 256 * 1024


class Address(NamedTuple):
    """An IP address and port to listen on or to connect to."""

    host: str
    port: int


def service_endpoints(
    services: Sequence[Object], slices: Sequence[Object], pods: Sequence[Object] = ()
) -> dict[Address, tuple[Address, ...]]:
    """Return the ready endpoints of each service port."""
    found: dict[Address, tuple[Address, ...]] = {}
    for service in services:
        host = service["spec"].get("clusterIP")
        metadata = service["metadata"]
        if not host or host == "None":
            continue
        own = [s for s in slices if _belongs(s, metadata)]
        selected = [pod for pod in pods if _is_selected(pod, service)]
        for port in service["spec"].get("ports", ()):
            ends = [e for s in own for e in _endpoints(s, port.get("name", ""))]
            ends += (e for pod in selected for e in _targets(pod, port["targetPort"]))
            found[Address(host, port["port"])] = tuple(sorted(set(ends)))
    return found


def find_relaying(clusters: Sequence[Object], pods: Sequence[Object]) -> set[str]:
    """Return the IP of each cluster's previous writer, if the last change of writer was a planned switchover.

    Such an instance forwards its clients to the new writer, so their connections must stay open.
    """
    old = set[tuple[str, str]]()
    for cluster in clusters:
        last = (cluster.get("status") or {}).get("lastFailover") or {}
        if last.get("reason") != "writer-lost" and last.get("status") != "cancelled":
            old.add((cluster["metadata"]["namespace"], last.get("oldWriter", "")))
    found = (pod for pod in pods if (pod["metadata"]["namespace"], pod["metadata"]["name"]) in old)
    return {(pod.get("status") or {}).get("podIP", "") for pod in found}


def _belongs(slice_: Object, service: Object) -> bool:
    labels = slice_["metadata"].get("labels") or {}
    same_space = bool(slice_["metadata"]["namespace"] == service["namespace"])
    return same_space and labels.get("kubernetes.io/service-name") == service["name"]


def _is_selected(pod: Object, service: Object) -> bool:
    """Whether a Service selects a pod, and the pod is ready and not being deleted."""
    metadata = pod["metadata"]
    selector = service["spec"].get("selector")
    if not selector or metadata["namespace"] != service["metadata"]["namespace"] or metadata.get("deletionTimestamp"):
        return False
    conditions = (pod.get("status") or {}).get("conditions") or ()
    ready = any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)
    return ready and bool(selector.items() <= (metadata.get("labels") or {}).items())


def _targets(pod: Object, target: int | str) -> list[Address]:
    """Return the pod's address for a Service's `targetPort`, a number or a name; empty if no port has that name."""
    ports = (port for container in pod["spec"]["containers"] for port in container.get("ports", ()))
    numbers = [target] if isinstance(target, int) else [p["containerPort"] for p in ports if p.get("name") == target]
    return [Address(pod["status"]["podIP"], number) for number in numbers]


def _endpoints(slice_: Object, port_name: str) -> Iterator[Address]:
    for port in slice_.get("ports") or ():
        if (port.get("name") or "") != port_name:
            continue
        for endpoint in slice_.get("endpoints") or ():
            if (endpoint.get("conditions") or {}).get("ready") is not False:
                yield from (Address(a, port["port"]) for a in endpoint["addresses"][:1])


class Pipe(asyncio.Protocol):
    """One half of a proxied connection. It forwards what it receives to its peer, the other half."""

    def __init__(self) -> None:
        self.peer: Pipe | None = None
        self.ended = False  # the other side has sent its end of stream
        self.transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        transport.set_write_buffer_limits(high=HIGH_WATER)

    def data_received(self, data: bytes) -> None:
        assert self.peer is not None
        assert self.peer.transport is not None
        self.peer.transport.write(data)

    def eof_received(self) -> bool:
        """Forward the end of the stream; close the connection once both directions have ended."""
        self.ended = True
        if self.peer is None or self.peer.transport is None:
            return False
        if self.peer.ended:
            self.peer.transport.close()
            return False
        with contextlib.suppress(OSError, RuntimeError):
            self.peer.transport.write_eof()
        return True

    def connection_lost(self, _: Exception | None) -> None:
        if self.peer is not None and self.peer.transport is not None:
            self.peer.transport.close()

    def pause_writing(self) -> None:
        if self.peer is not None and self.peer.transport is not None:
            self.peer.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.peer is not None and self.peer.transport is not None:
            self.peer.transport.resume_reading()

    def abort(self) -> None:
        if self.transport is not None:
            self.transport.abort()


class _PortPipe(Pipe):
    """One side of a connection proxied by a service port. It reads nothing until it is joined to the other side."""

    def __init__(self, port: ServicePort) -> None:
        super().__init__()
        self._port = port

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        assert self.transport is not None
        self.transport.pause_reading()  # also the server's half: in some protocols the server speaks first


class _ClientPipe(_PortPipe):
    """The client side of a proxied connection. It waits until the port has connected to an endpoint."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._port.connecting(self)


class _BackendPipe(_PortPipe):
    """The endpoint side of a proxied connection. The port tracks it until it closes."""

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self._port.lost(self)


class ServicePort:
    """One listening port of a Service."""

    def __init__(self, address: Address) -> None:
        """Prepare the proxy for `address`; it listens after the first `serve` with backends."""
        self.address = address
        self._server: asyncio.Server | None = None
        self._backends: tuple[Address, ...] = ()
        self._spared: Collection[str] = ()
        self._turn = 0  # counts connection attempts; the next one takes the next backend
        self._open: dict[Pipe, Address] = {}  # the endpoint's half of each joined connection
        self._tasks: set[asyncio.Task[None]] = set()

    async def serve(self, backends: tuple[Address, ...], *, cut: bool = True, spared: Collection[str] = ()) -> None:
        """Proxy new connections to `backends`. Raise OSError if the listening address is in use.

        With `cut`, abort existing connections to other backends, except those to the `spared` hosts.
        """
        self._spared = spared
        self._backends = backends
        for pipe, backend in list(self._open.items()):
            if backend not in backends and backend.host in spared:
                self.lost(pipe)
            elif cut and backend not in backends:
                pipe.abort()
        if backends and self._server is None:
            loop = asyncio.get_running_loop()
            self._server = await loop.create_server(lambda: _ClientPipe(self), *self.address, backlog=512)
        elif not backends:
            await self.close(cut=cut)

    async def close(self, *, cut: bool = True) -> None:
        """Stop listening. With `cut`, also abort all connections."""
        if self._server is not None:
            self._server.close()
            self._server = None
        for pipe in list(self._open) if cut else ():
            pipe.abort()
            if pipe.peer is not None:
                pipe.peer.abort()
        await asyncio.sleep(0)  # lets the transports close before the caller continues

    def connecting(self, front: _ClientPipe) -> None:
        """Start connecting a newly accepted client to one of the Service's endpoints."""
        task = asyncio.get_running_loop().create_task(self._join(front))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def lost(self, pipe: Pipe) -> None:
        """Forget a connection that has ended."""
        self._open.pop(pipe, None)

    async def _join(self, front: _ClientPipe) -> None:
        loop = asyncio.get_running_loop()
        for _ in range(len(self._backends)):
            backend = self._backends[self._turn % len(self._backends)]
            self._turn += 1
            try:
                connecting = loop.create_connection(lambda: _BackendPipe(self), *backend)
                async with asyncio.timeout(CONNECT_S):
                    _, back = await connecting
            except OSError, TimeoutError:
                continue
            if backend in self._backends or backend.host in self._spared:
                self._connect(front, back, backend)
                return
            back.abort()
        front.abort()

    def _connect(self, front: _ClientPipe, back: Pipe, backend: Address) -> None:
        front.peer = back
        back.peer = front
        self._open[back] = backend
        assert front.transport is not None
        assert back.transport is not None
        if front.transport.is_closing():
            back.transport.close()
            return
        front.transport.resume_reading()
        back.transport.resume_reading()


class Proxies:
    """Controller that keeps one ServicePort for each port of each Service."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._ports: dict[Address, ServicePort] = {}

    async def sync(self) -> float | None:
        """Open, update and close service ports to match Services, EndpointSlices and pods."""
        store = self._api.store
        plan = service_endpoints(store.list(SERVICES), store.list(SLICES), store.list(PODS))
        for address in self._ports.keys() - plan.keys():
            await self._ports.pop(address).close()
        selecting = {each["spec"].get("clusterIP") for each in store.list(SERVICES) if each["spec"].get("selector")}
        relaying = find_relaying(store.list(CLUSTERS), store.list(PODS))
        for address, backends in plan.items():
            port = self._ports.setdefault(address, ServicePort(address))
            await port.serve(backends, cut=address.host not in selecting, spared=relaying)
        return None

    async def close(self) -> None:
        for port in self._ports.values():
            await port.close()
        self._ports.clear()
