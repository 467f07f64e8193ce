"""Validates requests to read a storage node's log, subscribe to it, and download or upload the initial page image.

Only the permission is decided here; the node's I/O layer (`storage.server.shell`) transfers the bytes.
"""

from collections.abc import Callable

from borealis_engine.contract.volume import Epoch, Lsn, format_lsn
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.journal import NOBODY, NOWHERE, DurableState
from borealis_engine.volume.core.member.pipeline import Pipeline
from borealis_engine.volume.core.member.watermark import Watermark

type Refuse = Callable[[fx.Conn, m.Reason, str], None]


class Serving:
    """Tracks one node's log reads, subscriptions and page image transfers."""

    __slots__ = ("_emit", "_images", "_mark", "_pipe", "_refuse", "_uploads", "feeds", "salvages")

    def __init__(
        self,
        *,
        pipe: Pipeline,
        mark: Watermark,
        images: dict[str, fx.ImageExtent],
        emit: Callable[[fx.NodeEffect], None],
        refuse: Refuse,
    ) -> None:
        self._pipe = pipe
        self._mark = mark
        self._images = images
        self._emit = emit
        self._refuse = refuse
        self._uploads: dict[str, set[fx.Conn]] = {}  # by image: connections that wait for ImageStored
        self.feeds: set[fx.Conn] = set()  # connections of readers that follow the log here, commit by commit
        self.salvages = False  # whether the node answers reads although it is out of service

    def salvage(self, durable: DurableState) -> None:
        """Allow other members to read the intact log on this node's damaged disk, as described by `durable`.

        They may need it to repair damage at other positions of their own disks. That is safe, because committed log,
        and the log of any one epoch, is identical on all members.
        """
        self._pipe = Pipeline(durable)
        self._mark = Watermark(durable)
        self.salvages = True

    @property
    def readable(self) -> Lsn:
        """The LSN up to which this node may serve log: stored here, committed, and not about to be truncated."""
        held = self._pipe.held
        seen = self._pipe.seen
        return self._mark.here(held) if held is seen else min(self._mark.here(held), self._mark.here(seen))

    def serves(self, epoch: Epoch) -> bool:
        """Return whether the node holds log of `epoch` that is not about to be truncated.

        Always True for epoch 0, which stands for any log below the durable LSN.
        """
        return epoch == NOBODY or epoch == self._pipe.held.epoch == self._pipe.seen.epoch

    def request(self, conn: fx.Conn, message: m.Read | m.Subscribe | m.GetImage | m.PutImage) -> None:
        """Validate a request for log or the initial page image, and either refuse it or have the I/O layer serve it."""
        match message:
            case m.Read():
                self._read(conn, message)
            case m.Subscribe():
                self._subscribe(conn, message)
            case m.GetImage(image=image):
                if image in self._images:
                    self._emit(fx.ServeImage(conn=conn, image=image))
                else:
                    self._refuse(conn, m.Reason.UNKNOWN, f"image {image} is not here")
            case m.PutImage():
                self._put_image(conn, message)

    def _subscribe(self, conn: fx.Conn, asked: m.Subscribe) -> None:
        held = self._pipe.held
        start = asked.start
        if start == NOWHERE or (held.history and start >= held.start):
            if not asked.batched:
                self.feeds.add(conn)
            self._emit(fx.ServeFeed(conn=conn, start=start, batched=asked.batched, paced=asked.paced))
        elif held.history and held.floor:
            self._refuse_dropped(conn, start)
        else:
            self._refuse(conn, m.Reason.UNKNOWN, f"log from {start} is not here")

    def _refuse_dropped(self, conn: fx.Conn, start: Lsn) -> None:
        begins = format_lsn(self._pipe.held.start)
        self._refuse(conn, m.Reason.GONE, f"log from {format_lsn(start)} was dropped: it begins at {begins}")

    def resume(self, at: Lsn) -> Lsn | None:
        """Return the LSN at which to continue a log stream that has reached `at`, or None if that log was dropped.

        If `at` is 0, the stream starts with the oldest log that this node holds.
        """
        start = self._pipe.held.start
        if at == NOWHERE:
            return start
        return at if at >= start else None

    def _read(self, conn: fx.Conn, read: m.Read) -> None:
        held = self._pipe.held
        limit = held.flush if read.epoch else self.readable
        if read.start < held.floor:
            self._refuse_dropped(conn, read.start)
            return
        if not self.serves(read.epoch) or not held.start <= read.start <= limit:
            self._refuse(conn, m.Reason.UNKNOWN, f"log of epoch {held.epoch} from {held.start} to {limit} is here")
            return
        upto = max(read.start, min(read.upto, limit))
        self._emit(fx.ServeLog(conn=conn, epoch=read.epoch, start=read.start, upto=upto))

    def _put_image(self, conn: fx.Conn, piece: m.PutImage) -> None:
        if piece.image not in self._images:
            self._uploads.setdefault(piece.image, set()).add(conn)
            self._emit(fx.StoreImage(conn=conn, piece=piece))
        elif piece.offset + len(piece.data) >= piece.size:
            self._emit(fx.Send(conn=conn, message=m.ImageStored(image=piece.image)))

    def image_arrived(self, image: str) -> None:
        """Send ImageStored to the connections that uploaded `image`."""
        for conn in sorted(self._uploads.pop(image, set())):
            self._emit(fx.Send(conn=conn, message=m.ImageStored(image=image)))

    def closed(self, conn: fx.Conn) -> None:
        """Forget a closed connection."""
        self.feeds.discard(conn)
        for waiting in self._uploads.values():
            waiting.discard(conn)
