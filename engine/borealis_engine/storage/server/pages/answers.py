"""Answers requests about images and blobs, each in its connection's own thread.

Invariants: a blob or image that is confirmed as stored or published is durable. An upload gets one answer, and its
later pieces are ignored. A range is read piece by piece, without reading the whole blob. An error closes only its
connection, unless the disk has failed. Damage is reported to the scrubber.
"""

import hashlib
import threading
import time
from typing import Protocol

from borealis_engine.contract.insights import ChunkName
from borealis_engine.contract.names import ROLE_STORAGE
from borealis_engine.storage.disk.blobs import FOLDER, NAME_LENGTH, BlobUpload
from borealis_engine.storage.disk.disk import RealDisk
from borealis_engine.storage.disk.errors import BlobUnknown, DiskCorrupt, DiskFull, Exhausted, StoreError
from borealis_engine.storage.disk.member import HOT_PAGES_LIMIT, Store
from borealis_engine.storage.server.catchup_throttle import BULK, CatchupThrottle
from borealis_engine.storage.server.damage import DamageReport, StoredBlob
from borealis_engine.storage.server.image_feedback import ImageBoard
from borealis_engine.storage.server.inputs import NodeLock, refusal
from borealis_engine.storage.server.pages.fetch import PageFetch, PagePeers
from borealis_engine.storage.server.pages.inventory import ImageOutdated, PageInventory
from borealis_engine.storage.server.pages.native_ranges import NativeRanges
from borealis_engine.storage.server.space import FOR_LOG, Space
from borealis_engine.storage.server.spill.answers import SpillAnswers
from borealis_engine.storage.server.spill.keeper import SpillKeeper
from borealis_engine.storage.server.standby_feedback import FeedbackBoard
from borealis_engine.volume.core.effects import AnswerPages, Conn
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.messages import (
    BlobData,
    BlobStored,
    ChunkData,
    ChunkList,
    ChunkRequest,
    GetBlob,
    GetChunk,
    GetRanges,
    HotPages,
    ImageFeedback,
    ImageList,
    ListChunks,
    ListImages,
    Publish,
    Published,
    PutBlob,
    Reason,
    ReleaseBlobs,
    Replayed,
    RequestImage,
    StandbyFeedback,
)
from borealis_engine.volume.proto.frames import PIECE
from borealis_engine.volume.transport.stream import Stream
from borealis_engine.volume.transport.wire_stream import WireStream

type Answer = BlobStored | Published | ImageList


class PagesHost(NodeLock, PagePeers, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used to serve requests for page images and blobs."""

    on_damage: DamageReport

    def stream(self, conn: Conn) -> Stream | None:
        """Return the stream of the connection with ID `conn`, or None if closed. The caller holds the node's lock."""


class Pages:
    """Serves one node's requests for page images and blobs, and tracks the uploads in progress."""

    def __init__(self, shell: PagesHost, store: Store, spill: SpillKeeper) -> None:
        self._shell = shell
        self._store = store
        self._blobs = store.blobs
        self.inventory = PageInventory(
            store.blobs, shell.node.member, lambda: shell.node.config, protected=lambda: spill.leases.protected_images
        )
        self.fetch = PageFetch(shell, self.inventory)
        self._uploads: dict[tuple[Conn, str], BlobUpload] = {}
        self._throttle = CatchupThrottle()  # for other storage nodes; instances wait for what they read
        self._hot = threading.Lock()  # of the list of hot pages
        self._feedback = FeedbackBoard()
        self._board = ImageBoard()
        self.spill = spill
        self._spill_answers = SpillAnswers(store.spill, spill, shell.metrics)
        self._native = NativeRanges(store.disk.root / FOLDER) if isinstance(store.disk, RealDisk) else None

    def answer(self, effect: AnswerPages) -> None:
        """Handle one request, and send its complete response or a refusal."""
        with self._shell.lock:
            stream = self._shell.stream(effect.conn)
        if stream is None:
            return
        try:
            answer = self._answer(effect, stream)
        except BlobUnknown as error:
            self._refuse(stream, Reason.UNKNOWN, str(error))
        except ImageOutdated as error:
            self._refuse(stream, Reason.STALE, str(error))
        except DiskFull as error:
            self._refuse(stream, Reason.FULL, str(error))
        except (DiskCorrupt, Exhausted) as error:  # says nothing of what the node holds, so it is no refusal
            stream.close(str(error))
        except StoreError as error:
            stream.close(str(error))
            self._shell.fail(error)
        else:
            if answer is not None:
                stream.send(answer)

    def closed(self, conn: Conn) -> None:
        """Discard the unfinished uploads of a closed connection."""
        self._spill_answers.closed(conn)
        for key in [key for key in list(self._uploads) if key[0] == conn]:
            self._abandon(key)

    def _answer(self, effect: AnswerPages, stream: Stream) -> Answer | None:
        match effect.request:
            case PutBlob() as piece:
                return self._put((effect.conn, piece.blob), piece)
            case GetBlob() | GetRanges() as request:
                self._send(request, stream)
            case Publish(manifest=manifest, complete=complete):
                return Published(manifest=manifest, missing=self.inventory.publish(manifest, complete=complete))
            case ListImages(using=using, reading=reading):
                self.inventory.use(using)
                self.inventory.read(reading)
                return self._list()
            case HotPages(pages=pages):
                stream.send_bulk(self._keep_hot_pages(pages))
            case StandbyFeedback() as told:
                stream.send_bulk(self._feedback.note(told))
            case ImageFeedback() as report:
                stream.send_bulk(self._board.note(report))
            case Replayed() as replayed:
                stream.send_bulk(self._board.note_replayed(replayed))
            case RequestImage(end=end):
                stream.send_bulk(self._board.request(end))
            case ReleaseBlobs(blobs=blobs):
                self.inventory.release(blobs)
                stream.send_bulk(ReleaseBlobs())
            case ChunkData() | GetChunk() | ListChunks() as asked:
                stream.send_bulk(_answer_about_chunks(asked, self._store, self._shell.space))
            case other:
                self._spill_answers.answer(effect.conn, other, stream)
        return None

    def _list(self) -> ImageList:
        told = self.inventory.followed
        dropped = self._shell.node.durable.floor
        return ImageList(
            images=self.inventory.list_images(),
            revision=self._shell.node.config.revision,
            epoch=told.epoch if told else NOBODY,
            floor=max(told.floor, dropped) if told else dropped,
            retained=told.images if told else (),
        )

    def _keep_hot_pages(self, pages: str) -> HotPages:
        """Store the list of pages that a new instance prewarms, unless `pages` is empty. Return the stored list."""
        if len(pages) > HOT_PAGES_LIMIT:
            raise DiskFull(f"a list of hot pages has at most {HOT_PAGES_LIMIT} characters")
        with self._hot:
            if pages:
                self._check_space(len(pages))
                self._store.remember_hot_pages(pages)
            return HotPages(pages=self._store.recall_hot_pages())

    # --- uploads -------------------------------------------------------------------------------------------------

    def _put(self, key: tuple[Conn, str], piece: PutBlob) -> BlobStored | None:
        """Write one piece of a blob upload.

        Return `BlobStored` after the last piece, or after the first if the node already has the blob; otherwise None.
        """
        if piece.offset == 0:
            if self.inventory.hear(piece.blob):
                return BlobStored(blob=piece.blob)
            self._check_space(piece.size)
            self._abandon(key)
            self._uploads[key] = self._blobs.begin(piece.blob, piece.size)
        if (upload := self._uploads.get(key)) is None:
            return None  # the rest of an upload that was answered
        try:
            self._check_space(0)
            upload.add(piece.offset, piece.data)
            if upload.whole:
                upload.finish()
                self._abandon(key)
                return BlobStored(blob=piece.blob)
        except BaseException:
            self._abandon(key)
            raise
        return None

    def _abandon(self, key: tuple[Conn, str]) -> None:
        """Stop tracking a blob upload, and delete its temporary file if the upload did not finish."""
        if (upload := self._uploads.pop(key, None)) is not None:
            upload.abandon()

    def _check_space(self, size: int) -> None:
        self.spill.yield_space(size)
        if not self._shell.space.takes_pages(size, is_read_only=self._board.is_full):
            raise DiskFull(FOR_LOG)

    # --- reads -----------------------------------------------------------------------------------------------------

    def _send(self, request: GetBlob | GetRanges, stream: Stream) -> None:
        """Send bytes of a blob. A whole blob is verified, and its last piece is withheld if it is damaged."""
        try:
            if isinstance(request, GetRanges):
                self._send_ranges(request, stream)
            else:
                self._send_pieces(request, stream)
        except DiskCorrupt as error:
            self._shell.metrics.corrupt.inc()
            self._shell.on_damage(StoredBlob(request.blob), error)
            raise

    def _send_ranges(self, request: GetRanges, stream: Stream) -> None:
        if sum(size for _, size in request.ranges) > PIECE:
            stream.close(f"ranges have at most {PIECE} bytes together")
            return
        blob = request.blob
        data = self._blobs.read_ranges(request.blob, request.ranges)
        size = self._blobs.size(blob)
        node = self._shell.node
        stream.reads_pages = True
        stream.send_bulk(BlobData(blob=blob, size=size, offset=0, data=data, last=True))
        if self._native is not None and isinstance(stream, WireStream):
            self._native.permit(stream, blob, size, member=node.member, generation=node.config.generation)

    def _send_pieces(self, request: GetBlob, stream: Stream) -> None:
        is_probe = request.size == 1 and stream.role != ROLE_STORAGE  # an uploader checks whether it must send the blob
        if is_probe and not self.inventory.hear(request.blob):
            raise BlobUnknown(f"blob {request.blob[:NAME_LENGTH]} is not here")
        blob = request.blob
        at = request.offset
        size = self._blobs.size(request.blob)
        end = at + request.size if request.size else size
        digest = hashlib.sha256() if (at, end) == (0, size) else None
        for_peer = stream.role == ROLE_STORAGE
        while stream.open:
            data = self._blobs.read(blob, at, min(self._throttle.piece if for_peer else BULK, end - at))
            last = at + len(data) >= end
            if digest is not None:
                digest.update(data)
                if last and digest.hexdigest() != blob:
                    raise DiskCorrupt(f"blob {blob} is damaged")
            stream.send_bulk(BlobData(blob=blob, size=size, offset=at, data=data, last=last))
            if last:
                return
            at += len(data)
            if for_peer:
                self._give_way(len(data))

    def _give_way(self, size: int) -> None:
        """Sleep after sending `size` bytes to another storage node, so that commits keep priority."""
        with self._shell.lock:
            flush = self._shell.node.durable.flush
        time.sleep(self._throttle.pause(size, flush=flush, rate=self.fetch.rate))

    def _refuse(self, stream: Stream, reason: Reason, message: str) -> None:
        self._shell.metrics.refused(reason)
        stream.send(refusal(self._shell.node, reason, message))


def _answer_about_chunks(request: ChunkRequest, store: Store, space: Space) -> ChunkData | ChunkList:
    """Serve a request to list, read or store chunks of the performance history. Raise StoreError on failure."""
    if isinstance(request, ListChunks):
        names = (name for name in store.chunks.list_names() if name.overlaps(request.since, request.until))
        return ChunkList(bytes_used=store.bytes_used, names=tuple(map(str, names)))
    try:
        name = ChunkName.parse(request.name)
    except ValueError as error:
        raise BlobUnknown("that is not the name of a chunk") from error
    if isinstance(request, GetChunk):
        name, text = store.chunks.read(name)
        return ChunkData(name=str(name), text=text)
    if not space.takes_log(len(request.text)):
        raise DiskFull(FOR_LOG)
    store.chunks.write(name, request.text, time.time())
    return ChunkList(bytes_used=store.bytes_used)
