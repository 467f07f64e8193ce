"""The client for the gateways of other regions. Every failure is raised as LinkBroken, with a remedy."""

import asyncio
import struct
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, NamedTuple

import aiohttp
from aiohttp.http_exceptions import HttpProcessingError

from borealis_engine.contract.regions import PeerRegion, RegionReport
from borealis_engine.contract.volume import Lsn
from borealis_engine.offsite.regions import frames
from borealis_engine.offsite.regions.errors import ImageWithdrawn, LinkBroken, LogDropped
from borealis_engine.offsite.regions.frames import FrameKind, GatewayFrame, ImageOffer, read_frame
from borealis_engine.offsite.regions.trust import GatewayTrust
from borealis_engine.service.status_stream import read_statuses
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.errors import ProtocolError
from borealis_engine.volume.transport.errors import TlsInvalid

SILENCE_S: Final = 3.0  # six heartbeats
IMAGE_S: Final = 60.0  # seconds of silence while the other side reads an image
BUFFER: Final = 1 << 20  # bytes that are read ahead
FIRST_IMAGE: Final = 256 << 20  # bytes that image 0 has at most
FIELD: Final = "spec.global.peers"
_PARSE_ERRORS: Final = (TypeError, ValueError, RecursionError, struct.error, ProtocolError, HttpProcessingError)
_KINDS: Final = frozenset(FrameKind)


class SourceLog(NamedTuple):
    """A chunk of another region's log that starts at LSN `at`.

    A chunk with empty `data` only reports that region's current epoch history and durable LSN.
    """

    history: History
    durable: Lsn  # see `GatewayFrame`
    at: Lsn
    data: bytes


class PeerLinks:
    """Sends a gateway's requests to its peers. Each request uses a separate connection."""

    def __init__(self, trust: GatewayTrust, *, encrypted: bool) -> None:
        self.received = 0  # bytes of all frames
        self._trust = trust
        self._headers = {frames.ENCRYPTED: "true" if encrypted else "false"}

    async def follow_reports(self, peer: PeerRegion) -> AsyncGenerator[RegionReport]:
        """Yield the status reports of another region's gateway. Raise LinkBroken when the connection ends."""
        async with self._ask(peer, frames.REPORTS, SILENCE_S) as answer:
            async for report in read_statuses(answer.content, frames.parse_report):
                yield report
            raise LinkBroken("it has ended the connection")

    async def follow_log(self, peer: PeerRegion, start: Lsn) -> AsyncGenerator[SourceLog]:
        """Yield the peer's log without gaps until the link breaks. Raise LogDropped if the peer no longer has it."""
        history: History = ()
        at = start
        async with self._ask(peer, f"{frames.LOG}?start={start}", SILENCE_S) as answer:
            while True:
                frame = await self._read_known(answer)
                data = b""
                if frame.kind == FrameKind.HISTORY:
                    history = frames.parse_history(frame.body)
                elif history and frame.kind == FrameKind.GONE:
                    raise LogDropped(_read_reason(frame.body))
                elif history and (frame.kind, frame.at) == (FrameKind.LOG, at):
                    data = frame.body
                else:
                    raise ValueError("its log is out of order")
                yield SourceLog(history, frame.durable, at, data)
                at = Lsn(at + len(data))

    async def follow_files(self, peer: PeerRegion, image: str, first: int) -> AsyncGenerator[bytes]:
        """Download a page image from a peer region: yield its file list, then its extents from number `first` on.

        The caller must stop after the last extent. Raise ImageWithdrawn if the peer no longer has the image.
        """
        due = FrameKind.LISTING, 0
        async with self._ask(peer, f"{frames.FILES}?image={image}&first={first}", IMAGE_S) as answer:
            while True:
                frame = await self._read_known(answer)
                if frame.kind == FrameKind.GONE:
                    raise ImageWithdrawn(_read_reason(frame.body))
                if (frame.kind, frame.at) != due:
                    raise ValueError("the files of its image are out of order")
                yield frame.body
                due = FrameKind.PAGES, first if frame.kind == FrameKind.LISTING else frame.at + 1

    async def ask_for_image(self, peer: PeerRegion) -> ImageOffer:
        """Ask a peer region for the description of its newest page image."""
        async with self._ask(peer, frames.IMAGE, IMAGE_S) as answer:
            return frames.parse_offer(await _read_body(answer, frames.MAX_JSON))

    async def read_first_image(self, peer: PeerRegion) -> bytes:
        """Return the blob of the peer's initial page image (image 0)."""
        async with self._ask(peer, frames.FIRST_IMAGE, IMAGE_S) as answer:
            blob = await _read_body(answer, FIRST_IMAGE)
            self.received += len(blob)
            return blob

    async def _read_known(self, answer: aiohttp.ClientResponse) -> GatewayFrame:
        while True:
            frame, size = await read_frame(answer.content)
            self.received += size
            if frame.kind in _KINDS:
                return frame

    @asynccontextmanager
    async def _ask(self, peer: PeerRegion, path: str, silence_s: float) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a GET request, and yield the successful response. Parse errors in the block also become LinkBroken."""
        timeout = aiohttp.ClientTimeout(connect=SILENCE_S, sock_read=silence_s)
        url = f"https://{peer.address}{path}"
        answered = False
        try:
            connector = aiohttp.TCPConnector(ssl=self._trust.client(peer), force_close=True)
            async with (
                aiohttp.ClientSession(connector=connector, timeout=timeout, read_bufsize=BUFFER) as session,
                session.get(url, headers=self._headers, allow_redirects=False) as answer,
            ):
                answered = True
                if answer.status != 200:
                    raise LinkBroken(_read_reason(await _read_body(answer, frames.MAX_JSON)))
                yield answer
        except (LinkBroken, TlsInvalid) as error:
            kind = type(error) if isinstance(error, LinkBroken) else LinkBroken
            raise kind(f"region {peer.name}: {error}") from error
        except (aiohttp.ClientError, OSError, asyncio.IncompleteReadError) as error:
            raise LinkBroken(f"region {peer.name} at {peer.address} {_explain(error, answered=answered)}") from error
        except _PARSE_ERRORS as error:
            why = f"its answer cannot be read ({str(error)[:200]}): upgrade Borealis in both regions"
            raise LinkBroken(f"region {peer.name}: {why}") from error


async def _read_body(answer: aiohttp.ClientResponse, limit: int) -> bytes:
    body = bytearray()
    async for part in answer.content.iter_any():
        body += part
        if len(body) > limit:
            raise ValueError(f"it has more than {limit} bytes")
    return bytes(body)


def _read_reason(body: bytes) -> str:
    return body[:400].decode(errors="replace")


def _explain(error: Exception, *, answered: bool) -> str:
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        return f"shows another certificate: copy its status.global.certificate into {FIELD}, or correct the address"
    if answered:
        return "is silent" if isinstance(error, TimeoutError) else "has ended the connection"
    if isinstance(error, aiohttp.ClientConnectorError | TimeoutError):
        why = error.os_error.strerror if isinstance(error, aiohttp.ClientConnectorError) else ""
        return f"cannot be reached ({why or 'no answer'}): see that its gateway runs, and the address in {FIELD}"
    return f"ends the connection at once: its {FIELD} needs this cluster's status.global.certificate"
