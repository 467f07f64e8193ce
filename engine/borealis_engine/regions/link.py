"""The requests to the gateways of other regions. Whatever fails on the way comes out as LinkBroken, with a remedy."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final, TypeVar

import aiohttp

from borealis_engine.contract.regions import PeerRegion, RegionReport
from borealis_engine.contract.volume import Lsn
from borealis_engine.regions import frames
from borealis_engine.regions.errors import ImageWithdrawn, LinkBroken
from borealis_engine.regions.frames import GatewayFrame, ImageOffer, read_frame
from borealis_engine.regions.trust import GatewayTrust
from borealis_engine.service.status_stream import read_statuses

T = TypeVar("T")
SILENCE_S: Final = 3.0  # six heartbeats
IMAGE_S: Final = 60.0  # seconds of silence while the other side reads an image
BUFFER: Final = 1 << 20  # bytes that are read ahead
FIELD: Final = "spec.global.peers"


class PeerLinks:
    """Asks the peers of one gateway. Each request has a connection of its own."""

    def __init__(self, trust: GatewayTrust, *, encrypted: bool) -> None:
        self.received = 0  # bytes of all frames
        self._trust, self._headers = trust, {frames.ENCRYPTED: "true" if encrypted else "false"}

    async def follow_reports(self, peer: PeerRegion) -> AsyncGenerator[RegionReport, None]:
        """Yield the peer's reports until the link breaks."""
        async with self._ask(peer, frames.REPORTS, SILENCE_S) as answer:
            async for report in read_statuses(answer.content, _parsing(RegionReport.from_json)):
                yield report
            raise LinkBroken("it has ended the connection")

    def follow_log(self, peer: PeerRegion, start: Lsn) -> AsyncGenerator[GatewayFrame, None]:
        """Yield the frames of the peer's log until the link breaks."""
        return self._follow(peer, f"{frames.LOG}?start={start}", SILENCE_S)

    def follow_files(self, peer: PeerRegion, image: str, first: int) -> AsyncGenerator[GatewayFrame, None]:
        """Yield the frames of an image's files. The caller stops after the last one. Raise ImageWithdrawn."""
        return self._follow(peer, f"{frames.FILES}?image={image}&first={first}", IMAGE_S)

    async def ask_for_image(self, peer: PeerRegion) -> ImageOffer:
        """Return the peer's newest image."""
        async with self._ask(peer, frames.IMAGE, IMAGE_S) as answer:
            return _parsing(ImageOffer.from_json)(await answer.read())

    async def read_first_image(self, peer: PeerRegion) -> bytes:
        """Return the blob of the peer's image 0."""
        async with self._ask(peer, frames.FIRST_IMAGE, IMAGE_S) as answer:
            blob = await answer.read()
            self.received += len(blob)
            return blob

    async def _follow(self, peer: PeerRegion, path: str, silence_s: float) -> AsyncGenerator[GatewayFrame, None]:
        async with self._ask(peer, path, silence_s) as answer:
            while True:
                frame, size = await read_frame(answer.content)
                self.received += size
                yield frame

    @asynccontextmanager
    async def _ask(self, peer: PeerRegion, path: str, silence_s: float) -> AsyncIterator[aiohttp.ClientResponse]:
        timeout = aiohttp.ClientTimeout(connect=SILENCE_S, sock_read=silence_s)
        connector = aiohttp.TCPConnector(ssl=self._trust.client(peer), force_close=True)
        url, answered = f"https://{peer.address}{path}", False
        try:
            async with (
                aiohttp.ClientSession(connector=connector, timeout=timeout, read_bufsize=BUFFER) as session,
                session.get(url, headers=self._headers, allow_redirects=False) as answer,
            ):
                answered = True
                if answer.status != 200:
                    kind = ImageWithdrawn if answer.status == 410 else LinkBroken
                    raise kind((await answer.text())[:400])
                yield answer
        except LinkBroken as error:
            raise type(error)(f"region {peer.name}: {error}") from error
        except (aiohttp.ClientError, OSError, asyncio.IncompleteReadError) as error:
            raise LinkBroken(f"region {peer.name} at {peer.address} {_explain(error, answered=answered)}") from error


def _explain(error: Exception, *, answered: bool) -> str:
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        return f"shows another certificate: copy its status.global.certificate into {FIELD}, or correct the address"
    if answered:
        return "is silent" if isinstance(error, TimeoutError) else "has ended the connection"
    if isinstance(error, aiohttp.ClientConnectorError | TimeoutError):
        why = error.os_error.strerror if isinstance(error, aiohttp.ClientConnectorError) else ""
        return f"cannot be reached ({why or 'no answer'}): see that its gateway runs, and the address in {FIELD}"
    return f"ends the connection at once: its {FIELD} needs this cluster's status.global.certificate"


def _parsing(parse: Callable[[bytes], T]) -> Callable[[bytes], T]:
    def checked(text: bytes) -> T:
        try:
            return parse(text)
        except (TypeError, ValueError) as error:
            raise LinkBroken(f"its answer cannot be read ({error}): upgrade Borealis in both regions") from error

    return checked
