"""The control server (HTTPS, client certificates) and the probe server (plain HTTP, reading only) of every pod.

Each program passes callables for its status and commands, and gets `/status`, `/events`, `/volume`, its own commands,
`/healthz`, `/readyz` and `/metrics`. Invariant: access depends on the role in the client's certificate. Only the
`operator` role may run commands, and only the `guest` role may post reports. Every role of the cluster may read the
status, and instances may also read the writer's host patterns. All other clients can reach only the probe server.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Protocol

from aiohttp import web
from aiohttp.typedefs import Middleware
from prometheus_client import CollectorRegistry, generate_latest

from borealis_engine.contract.insights import TOKEN_HEADER
from borealis_engine.contract.names import (
    CONTROL_PORT,
    EVENTS,
    EVENTS_HEARTBEAT_S,
    PROBE_PORT,
    ROLE_GUEST,
    ROLE_INSTANCE,
    ROLE_OPERATOR,
    STATUS,
    VOLUME,
)
from borealis_engine.contract.switchover import HOST_PATTERNS
from borealis_engine.contract.volume import VolumeConfig, parse
from borealis_engine.service.accept_limiter import HANDSHAKE_S, Drop
from borealis_engine.service.early_probes import EARLY_PROBES
from borealis_engine.service.grid import Nap
from borealis_engine.service.http import listening
from borealis_engine.service.rest import stir
from borealis_engine.volume.transport.errors import PeerRejected
from borealis_engine.volume.transport.tasks import describe_faults
from borealis_engine.volume.transport.tls import ROLES, Tls

MIN_EVENT_GAP_S = 0.02  # a burst of changes becomes one line
SETTLE_S = 3.0  # for this long after a change, every status line is rebuilt
REBUILD_S = 5.0  # the rebuild interval after that, for values that change without notice, such as free space
RESTING_REBUILD_S = 15.0  # the same while idle, if the last two statuses were alike
MAX_BODY = 1 << 20
PROBE_S = 10.0  # for a whole connection to the probes: the longest that Prometheus waits by default


class Status(Protocol):
    """What `/status` shows: contract.status.InstanceStatus or StorageStatus."""

    def to_json(self) -> str:
        """Return the status as one line of JSON."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """Answer to a command: an HTTP status and a JSON object."""

    status: int = 202
    body: Mapping[str, object] = field(default_factory=dict)


type Command = Callable[[bytes], Awaitable[Reply]]
# Takes the query and the client's token. Raises PermissionError, or ValueError for a malformed query
type ProbeQuery = Callable[[Mapping[str, str], str], Awaitable[Status]]
type RequestHandler = Callable[[web.Request], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Surface:
    """The status, probes and commands that a pod exposes over HTTP.

    The callback `configure` offers the pod a volume configuration, and returns the one that the pod then uses.
    """

    status: Callable[[], Status]
    # Returns the urgent values that change without a call to `Changes`. None: any value may, so no line is reused
    progress: Callable[[], object] | None = None
    is_resting: Callable[[], bool] = lambda: False  # meanwhile `progress` is read only every REBUILD_S
    essence: Callable[[Any], object] = lambda status: status  # the status without the figures that drift at rest
    configure: Callable[[VolumeConfig], VolumeConfig] | None = None  # both are None in a pod that has no volume
    configuration: Callable[[], VolumeConfig] | None = None
    ready: Callable[[], bool]
    healthy: Callable[[], bool] = lambda: True
    commands: Mapping[tuple[str, str], Command] = field(default_factory=dict)  # (method, path)
    reports: Mapping[tuple[str, str], Command] = field(default_factory=dict)  # likewise; the proxy sends them
    metrics: CollectorRegistry = field(default_factory=CollectorRegistry)
    public: Mapping[str, Callable[[], Status]] = field(default_factory=dict)  # by path: JSON beside the metrics
    queries: Mapping[str, ProbeQuery] = field(default_factory=dict)  # likewise, for answers that depend on the client
    dropped: Callable[[Drop], None] = lambda reason: None  # called when a connection is dropped


class Changes:
    """Wakes every event stream when the status has changed."""

    def __init__(self) -> None:
        self.count = 0  # of changes so far
        self.closing = False
        self._naps: set[Nap] = set()

    def changed(self) -> None:
        """Signal that the status has changed, and wake the event streams."""
        self.count += 1
        stir()
        for nap in self._naps:
            nap.wake()

    def close(self) -> None:
        """End all `/events` streams, on which clients follow the pod's status."""
        self.closing = True
        self.changed()

    async def wait(self, count: int, period: float) -> None:
        """Wait until the status has changed more than `count` times, or the clock reaches a multiple of `period`."""
        if count == self.count:
            self._naps.add(nap := Nap())
            try:
                await nap.sleep_on_grid(period)
            finally:
                self._naps.remove(nap)


class StatusLine:
    """Caches the pod's JSON status for one `/events` stream, because building it is an idle pod's largest CPU cost."""

    def __init__(self, surface: Surface) -> None:
        self._surface = surface
        self._line = b""
        self._signs: object = None  # cheap indicators of a status change
        self._changed_at = self._built_at = self._checked_at = 0.0
        self._changes = -1  # at the last check
        self._essence: object = None  # of the last status
        self._is_steady = False  # it was that of the status before

    def _is_current(self, changes: int, now: float) -> bool:
        """Return whether the cached line may be resent without checking the pod's state."""
        return now - self._checked_at < REBUILD_S and changes == self._changes and self._surface.is_resting()

    def render(self, changes: int, now: float) -> bytes:
        """Return the status line, rebuilt if necessary. `changes` is the number of changes signaled so far."""
        if self._is_current(changes, now):
            return self._line
        self._changes = changes
        self._checked_at = now
        progress = self._surface.progress
        signs = (changes, progress(), describe_faults()) if progress else None
        if signs is None or signs != self._signs:
            self._signs = signs
            self._changed_at = now
        oldest_s = RESTING_REBUILD_S if self._is_steady and self._surface.is_resting() else REBUILD_S
        if now - self._changed_at < SETTLE_S or now - self._built_at >= oldest_s:
            self._build(now)
        return self._line

    def _build(self, now: float) -> None:
        status = self._surface.status()
        essence = self._surface.essence(status) if self._surface.is_resting() else None
        self._is_steady = essence is not None and essence == self._essence
        self._essence = essence
        self._line = status.to_json().encode() + b"\n"
        self._built_at = now


@asynccontextmanager
async def serve_control(
    surface: Surface, changes: Changes, tls: Tls, *, host: str, port: int = CONTROL_PORT
) -> AsyncIterator[None]:
    """Serve the control paths over mTLS until the block ends."""
    app = web.Application(middlewares=[_gate(tls, surface.reports)], client_max_size=MAX_BODY)
    app.router.add_get(STATUS, _json(surface.status))
    app.router.add_get(EVENTS, _events(surface, changes))
    if surface.configure and surface.configuration:
        app.router.add_get(VOLUME, _json(surface.configuration))
        app.router.add_put(VOLUME, _volume(surface.configure))
    for (method, path), command in {**surface.commands, **surface.reports}.items():
        app.router.add_route(method, path, _command(command))
    async with listening(app, host, port, tls, patience_s=HANDSHAKE_S, dropped=surface.dropped):
        try:
            yield
        finally:
            changes.close()


@asynccontextmanager
async def serve_probes(surface: Surface, *, host: str, port: int = PROBE_PORT) -> AsyncIterator[None]:
    """Serve the probes over plain HTTP until the block ends."""
    app = web.Application()
    probes = {"/healthz": surface.healthy, "/readyz": surface.ready}
    for path, answer in probes.items():
        app.router.add_get(path, _probe(answer))
    app.router.add_get("/metrics", _metrics(surface.metrics))
    for path, read in surface.public.items():
        app.router.add_get(path, _json(read))
    for path, query in surface.queries.items():
        app.router.add_get(path, _query(query))
    EARLY_PROBES.stop()
    async with listening(app, host, port, None, patience_s=PROBE_S, dropped=surface.dropped, probes=probes):
        yield


def _gate(tls: Tls, reports: Collection[tuple[str, str]]) -> Middleware:
    allowed: dict[tuple[str, str], Collection[str]] = {
        ("GET", STATUS): ROLES,
        ("GET", EVENTS): ROLES,
        ("GET", HOST_PATTERNS): (ROLE_INSTANCE,),
        **dict.fromkeys(reports, (ROLE_GUEST,)),
    }

    @web.middleware
    async def gate(request: web.Request, handler: RequestHandler) -> web.StreamResponse:
        peer = request.transport.get_extra_info("ssl_object") if request.transport else None
        roles = allowed.get((request.method, request.path), (ROLE_OPERATOR,))
        try:
            tls.require(peer, *roles)
        except PeerRejected as error:
            return web.json_response({"error": str(error)}, status=403)
        return await handler(request)

    return gate


def _json(read: Callable[[], Status]) -> RequestHandler:
    async def handler(request: web.Request) -> web.StreamResponse:
        return web.Response(text=read().to_json(), content_type="application/json")

    return handler


def _query(query: ProbeQuery) -> RequestHandler:
    async def handler(request: web.Request) -> web.StreamResponse:
        try:
            answer = await query(request.query, request.headers.get(TOKEN_HEADER, ""))
        except PermissionError as error:
            return web.json_response({"message": str(error)}, status=403)
        except ValueError as error:
            return web.json_response({"message": f"the query is malformed: {error}"}, status=400)
        return web.Response(text=answer.to_json(), content_type="application/json")

    return handler


def _events(surface: Surface, changes: Changes) -> RequestHandler:
    async def handler(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "application/x-ndjson"})
        await response.prepare(request)
        clock = asyncio.get_running_loop().time
        line = StatusLine(surface)
        with suppress(ConnectionError):
            while not changes.closing:
                count = changes.count
                now = clock()
                await response.write(line.render(count, now))
                await changes.wait(count, EVENTS_HEARTBEAT_S)
                if (early := now + MIN_EVENT_GAP_S - clock()) > 0:
                    await asyncio.sleep(early)
        return response

    return handler


def _volume(configure: Callable[[VolumeConfig], VolumeConfig]) -> RequestHandler:
    async def handler(request: web.Request) -> web.StreamResponse:
        try:
            wanted = parse((await request.read()).decode())
        except ValueError as error:
            return web.json_response({"error": str(error)}, status=400)
        known = configure(wanted)
        stir()
        status = 200 if known == wanted else 409
        return web.Response(text=known.to_json(), content_type="application/json", status=status)

    return handler


def _command(command: Command) -> RequestHandler:
    async def handler(request: web.Request) -> web.StreamResponse:
        reply = await command(await request.read())
        return web.json_response(dict(reply.body), status=reply.status, dumps=json.dumps)

    return handler


def _probe(answer: Callable[[], bool]) -> RequestHandler:
    async def handler(request: web.Request) -> web.StreamResponse:
        return web.Response(text="ok\n") if answer() else web.Response(text="no\n", status=503)

    return handler


def _metrics(registry: CollectorRegistry) -> RequestHandler:
    async def handler(request: web.Request) -> web.StreamResponse:
        return web.Response(body=generate_latest(registry), headers={"Content-Type": "text/plain; version=0.0.4"})

    return handler
