"""The HTTPS server for the gateways of other regions. `frames` defines the protocol.

Invariant: only a currently configured peer is served, and it cannot change anything. An encrypted volume sends no data
to a cluster that would store it unencrypted.
"""

import asyncio
import logging
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager
from typing import Final

from aiohttp import web

from borealis_engine.contract.names import GATEWAY_PORT
from borealis_engine.contract.regions import PeerRegion, RegionReport, RelayState
from borealis_engine.contract.volume import Lsn
from borealis_engine.instance.agent.travel.restoration import FAILURES
from borealis_engine.instance.images.image_choice import ImageChoice
from borealis_engine.instance.images.initial_image import decrypt_image
from borealis_engine.instance.images.starting_image import LaterImage
from borealis_engine.offsite.regions import frames
from borealis_engine.offsite.regions.frames import (
    HEARTBEAT_S,
    IMAGE_NAME,
    FrameKind,
    GatewayFrame,
    ImageOffer,
    render_frame,
)
from borealis_engine.offsite.regions.image_stream import stream_files
from borealis_engine.offsite.regions.log_stream import open_log_stream
from borealis_engine.offsite.regions.own_volume import OwnVolume
from borealis_engine.offsite.regions.trust import GatewayTrust
from borealis_engine.service.accept_limiter import HANDSHAKE_S
from borealis_engine.service.http import listening
from borealis_engine.volume.client.images import HOLD_S
from borealis_engine.volume.client.log.log_format import LogFormat
from borealis_engine.volume.core.lineage import find_tip
from borealis_engine.volume.transport.tasks import start_task, stop_tasks

log = logging.getLogger(__name__)
REPORT_S: Final = 0.05  # seconds between checks whether the report has changed
WRITING_S: Final = 0.25  # the same while a writer leads: each commit changes the report, and no peer waits for that
RESUME_S: Final = 600.0  # seconds for which the volume keeps the image of an interrupted copy, so that it can resume
LARGE: Final = 256 << 10  # bytes of a frame that is compressed in a thread
PLAIN: Final = (
    "it is encrypted, and so must be its secondary: make the DBCluster again with spec.storageEncrypted: true and a "
    "spec.kmsKeyId of this region"
)
Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class GatewayServer:
    """Answers the gateways of other regions."""

    def __init__(self, own: OwnVolume, log: LogFormat, trust: GatewayTrust, report: Callable[[], RegionReport]) -> None:
        self.sent = 0  # bytes of all streams
        self._own = own
        self._log = log
        self._trust = trust
        self._report = report
        self._serving: dict[tuple[str, str], asyncio.Task[object]] = {}  # by peer and path
        self._wanted: dict[str, float] = {}  # when a peer last took a part of an image, by its name; monotonic clock

    @asynccontextmanager
    async def serve(self, host: str, port: int = GATEWAY_PORT) -> AsyncIterator[None]:
        """Listen during the block. Raise OSError if the address is taken."""
        app = web.Application(middlewares=[self._admit])
        for path, handler in (
            (frames.REPORTS, self._send_reports),
            (frames.LOG, self._send_log),
            (frames.IMAGE, self._offer_image),
            (frames.FIRST_IMAGE, self._send_first_image),
            (frames.FILES, self._send_files),
        ):
            app.router.add_get(path, handler)
        pinning = start_task(self._pin_images(), "the pinning of page images for other regions")
        try:
            async with listening(app, host, port, self._trust, patience_s=HANDSHAKE_S):
                yield
        finally:
            await stop_tasks(pinning)

    async def _pin_images(self) -> None:
        while True:
            self._wanted = {name: at for name, at in self._wanted.items() if time.monotonic() - at < RESUME_S}
            for name in list(self._wanted):
                await self._own.images.list_images(reading=name)
            await asyncio.sleep(HOLD_S)

    def _find_peer(self, request: web.Request) -> PeerRegion | None:
        return self._trust.identify(request.transport.get_extra_info("ssl_object") if request.transport else None)

    @web.middleware
    async def _admit(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Authenticate another region's gateway, and pass its request to `handler`.

        The same peer's previous request for this path is cancelled, because it may still hang on a broken connection.
        """
        if (peer := self._find_peer(request)) is None:
            return web.Response(status=403, text="its spec.global.peers does not have this cluster's certificate")
        is_plain = request.headers.get(frames.ENCRYPTED) != "true"
        if request.path != frames.REPORTS and self._own.members.config.encrypted and is_plain:
            return web.Response(status=403, text=PLAIN)
        key = (peer.name, request.path)
        task = asyncio.current_task()
        assert task is not None
        if earlier := self._serving.get(key):
            earlier.cancel()
        self._serving[key] = task
        try:
            return await handler(request)
        except FAILURES as error:
            return web.Response(status=503, text=str(error) or "its volume has no leader now")
        finally:
            if self._serving.get(key) is task:
                del self._serving[key]

    async def _send_reports(self, request: web.Request) -> web.StreamResponse:
        async def lines() -> AsyncGenerator[bytes]:
            told = None
            told_at = 0.0
            while True:
                if (report := self._report()) != told or time.monotonic() - told_at >= HEARTBEAT_S:
                    told = report
                    told_at = time.monotonic()
                    yield frames.render_line(report)
                await asyncio.sleep(WRITING_S if report.state is RelayState.PRIMARY else REPORT_S)

        return await self._stream(request, lines())

    async def _send_log(self, request: web.Request) -> web.StreamResponse:
        outgoing = await open_log_stream(self._own, self._log, Lsn(_read_number(request, "start")))
        return await self._stream(request, _render(outgoing.frames()))

    async def _send_files(self, request: web.Request) -> web.StreamResponse:
        name = request.query.get("image", "")
        first = _read_number(request, "first")
        if not IMAGE_NAME.fullmatch(name):
            raise web.HTTPBadRequest(text="image must be the name of one")

        async def pinned() -> AsyncGenerator[GatewayFrame]:
            async with aclosing(stream_files(self._own.images, name, first)) as files:
                async for frame in files:
                    if frame.kind != FrameKind.GONE:
                        self._wanted[name] = time.monotonic()
                    yield frame
            self._wanted.pop(name, None)

        return await self._stream(request, _render(pinned()))

    async def _offer_image(self, request: web.Request) -> web.StreamResponse:
        own = self._own
        history = self._own.history
        if not history:
            return web.Response(status=503, text="it has no database yet")
        choice = ImageChoice(own.images, lambda _: own.read_first_image(), lazily=True)
        try:
            image = await choice.choose(history, set())
        finally:
            choice.release()  # the volume keeps image and log for some seconds more, until the peer asks for them
        point = image.manifest.point if isinstance(image, LaterImage) else None
        offer = ImageOffer(name=image.name, log_start=image.log_start, point=point, tip=find_tip(history, image.end))
        return web.Response(body=frames.render_line(offer), content_type="application/json")

    async def _send_first_image(self, request: web.Request) -> web.StreamResponse:
        if not self._own.history:
            return web.Response(status=503, text="it has no database yet")
        image = await asyncio.to_thread(decrypt_image, await self._own.read_first_image(), self._own.members.keys)
        self.sent += len(image.blob)
        return web.Response(body=image.blob)

    async def _stream(self, request: web.Request, parts: AsyncGenerator[bytes]) -> web.StreamResponse:
        """Stream `parts` while the client remains a configured peer.

        An error before the first part sets the HTTP status.
        """
        response = web.StreamResponse()
        try:
            async with aclosing(parts):
                async for part in parts:
                    if self._find_peer(request) is None:
                        break
                    await response.prepare(request)
                    await response.write(part)
                    self.sent += len(part)
        except FAILURES as error:
            if not response.prepared:
                raise
            log.info("stopped streaming %s to a peer region: %s", request.path, error)
        return response


async def _render(stream: AsyncGenerator[GatewayFrame]) -> AsyncGenerator[bytes]:
    async with aclosing(stream):
        async for frame in stream:
            yield await asyncio.to_thread(render_frame, frame) if len(frame.body) >= LARGE else render_frame(frame)


def _read_number(request: web.Request, name: str) -> int:
    text = request.query.get(name, "")
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise web.HTTPBadRequest(text=f"{name} must be a whole number")
    return int(text)
