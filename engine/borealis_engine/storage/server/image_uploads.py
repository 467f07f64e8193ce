"""Receives uploads of the initial page image, piece by piece, each in its connection's thread.

Invariant: an image is reported to the node only when it is complete, verified and durable.
"""

import logging
from typing import Protocol

from borealis_engine.storage.disk.errors import Exhausted, ImageUnknown, StoreError
from borealis_engine.storage.disk.images import Upload
from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.server.inputs import Inputs, NodeLock, refusal
from borealis_engine.volume.core.effects import Conn, StoreImage
from borealis_engine.volume.core.messages import PutImage, Reason
from borealis_engine.volume.transport.stream import Stream

log = logging.getLogger(__name__)


class UploadHost(NodeLock, Inputs, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used to receive uploads of the initial page image."""

    store: Store | None

    def stream(self, conn: Conn) -> Stream | None:
        """Return the connection with the ID `conn`, or None once it is closed. The caller holds the node's lock."""


class ImageUploads:
    """The uploads of the initial page image that are in progress."""

    def __init__(self, shell: UploadHost) -> None:
        self._shell = shell
        self._uploads: dict[tuple[Conn, str], Upload] = {}

    def store_piece(self, effect: StoreImage) -> None:
        """Write the next part of an uploaded initial page image. After the last, notify the node's state machine."""
        try:
            self._write(effect.conn, effect.piece)
        except (ImageUnknown, Exhausted) as error:
            self._drop(effect.conn, effect.piece.image)
            self._refuse(effect.conn, str(error))
        except StoreError as error:
            self._drop(effect.conn, effect.piece.image)
            self._shell.fail(error)

    def closed(self, conn: Conn) -> None:
        """Discard the unfinished uploads of a closed connection."""
        for key in [key for key in list(self._uploads) if key[0] == conn]:
            self._drop(*key)

    def _write(self, conn: Conn, piece: PutImage) -> None:
        store = self._shell.store
        key = (conn, piece.image)
        if store is None:
            raise ImageUnknown("no disk")
        upload = self._uploads.get(key)
        if upload is None:
            upload = self._uploads[key] = store.images.begin(piece.image, piece.size)
        upload.add(piece.offset, piece.data)
        if upload.whole:
            del self._uploads[key]
            self._finish(upload)

    def _finish(self, upload: Upload) -> None:
        try:
            extent = upload.finish()
        finally:
            upload.abandon()
        log.info("stored the initial page image %s (%d bytes)", upload.image[:12], upload.size)
        self._shell.input(lambda now: self._shell.node.transfers.image_arrived(upload.image, extent, now))

    def _drop(self, conn: Conn, image: str) -> None:
        upload = self._uploads.pop((conn, image), None)
        if upload is not None:
            upload.abandon()

    def _refuse(self, conn: Conn, message: str) -> None:
        shell = self._shell
        with shell.lock:
            stream = shell.stream(conn)
        if stream is not None:
            stream.send(refusal(shell.node, Reason.UNKNOWN, message))
