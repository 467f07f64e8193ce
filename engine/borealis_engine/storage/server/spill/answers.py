"""Serves instances' requests to store and read spilled pages, each in the thread of its connection.

Invariant: a connection has at most one upload in progress, and each upload gets one response. Data that arrives for an
upload after its response, such as a refusal, is ignored.
"""

import heapq
from dataclasses import dataclass
from typing import assert_never

from borealis_engine.storage.disk.errors import BlobUnknown, DiskCorrupt
from borealis_engine.storage.disk.spill import PrivateBlob, PrivateBlobs, PrivateUpload
from borealis_engine.storage.server.metrics import StorageMetrics
from borealis_engine.storage.server.spill.keeper import SpillKeeper
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.effects import Conn
from borealis_engine.volume.proto.frames import PIECE
from borealis_engine.volume.transport.stream import Stream


@dataclass(frozen=True, slots=True, kw_only=True)
class _Transfer:
    upload: PrivateUpload
    spare: bool


class SpillAnswers:
    """Handles the requests that instances send to this storage node to store and read spilled pages.

    Failures raise StoreError, which the caller (`Pages.answer`) turns into an error response.
    """

    def __init__(self, blobs: PrivateBlobs, keeper: SpillKeeper, metrics: StorageMetrics) -> None:
        self._blobs = blobs
        self._keeper = keeper
        self._metrics = metrics
        self._transfers: dict[Conn, _Transfer] = {}

    def answer(self, conn: Conn, request: m.SpillRequest, stream: Stream) -> None:
        """Handle one request for spilled pages, and send its response."""
        match request:
            case m.BeginSpill():
                self._begin(conn, request)
                stream.send(m.SpillRenewed(stamp=self._keeper.stamp))
            case m.PutSpill(data=data):
                self._put(conn, data, stream)
            case m.GetSpill():
                stream.reads_pages = True
                stream.send_bulk(self._read(request))
            case m.RenewSpill():
                self._renew(request)
                stream.send(m.SpillRenewed(stamp=self._keeper.stamp))
            case m.ProtectSpill():
                self._keeper.protect(request)
                stream.send(m.SpillRenewed(stamp=self._keeper.stamp))
            case m.ListSpill(lease=lease, after=after):
                names = (blob.name for blob in self._blobs.list_blobs(lease) if blob.name > after)
                stream.send_bulk(m.SpillList(blobs=tuple(heapq.nsmallest(m.MAX_SPILL_NAMES, names))))
            case m.EndSpill(lease=lease):
                self._keeper.end_lease(lease)
                stream.send(m.SpillRenewed(stamp=self._keeper.stamp))
            case _:
                assert_never(request)

    def closed(self, conn: Conn) -> None:
        """Forget the upload that a connection did not finish."""
        if (transfer := self._transfers.pop(conn, None)) is not None:
            transfer.upload.abandon()

    def _begin(self, conn: Conn, request: m.BeginSpill) -> None:
        self.closed(conn)
        blob = PrivateBlob(lease=request.lease, name=request.blob, size=request.size)
        upload = self._keeper.admit(blob, spare=request.spare, for_replay=request.for_replay)
        self._transfers[conn] = _Transfer(upload=upload, spare=request.spare)

    def _put(self, conn: Conn, data: bytes, stream: Stream) -> None:
        if (transfer := self._transfers.get(conn)) is None:
            return
        try:
            is_stored = transfer.upload.add(data)
        except BaseException:
            self.closed(conn)
            raise
        if is_stored:
            del self._transfers[conn]
            blob = transfer.upload.blob
            self._keeper.renew(blob.lease)  # it may have ended during the upload, and has to expire again
            self._blobs.mark(blob.lease, blob.name, spare=transfer.spare)
            stream.send(m.BlobStored(blob=blob.name))

    def _read(self, request: m.GetSpill) -> m.BlobData:
        if sum(size for _, size in request.ranges) > PIECE:
            raise BlobUnknown(f"ranges have at most {PIECE} bytes together")
        if (blob := self._blobs.find(request.lease, request.blob)) is None:
            raise BlobUnknown(f"private blob {request.blob[:64]} is not here")
        try:
            data = self._blobs.read_ranges(blob, request.ranges)
        except DiskCorrupt as error:
            if self._keeper.drop_damaged(blob):  # else it was deleted during the read
                self._metrics.corrupt.inc()
            raise BlobUnknown(str(error)) from error
        return m.BlobData(blob=blob.name, size=blob.size, offset=0, data=data, last=True)

    def _renew(self, request: m.RenewSpill) -> None:
        self._keeper.renew(request.lease)
        for name in request.needed:
            self._blobs.mark(request.lease, name, spare=False)
        for name in request.spare:
            self._blobs.mark(request.lease, name, spare=True)
        for name in request.released:
            self._blobs.drop(request.lease, name)
