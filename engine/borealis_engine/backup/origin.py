"""Restores a cluster from its backup: a new volume begins with what is in an object store."""

import asyncio
import hashlib
import logging
import math
import time
from collections import deque
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from datetime import UTC, datetime
from itertools import groupby
from pathlib import Path
from typing import Final

from crc32c import crc32c

from borealis_engine.backup.contents import Contents, Restorable, find_backups
from borealis_engine.backup.loans import MEND, borrow
from borealis_engine.backup.object_store import ObjectMissing, ObjectStore, StoreFailed
from borealis_engine.client.errors import BlobUnavailable, FeedBroken, ImageNotMade, LogGone
from borealis_engine.client.log_source import BEGINNING, Feeds
from borealis_engine.client.log_until import LogUntil
from borealis_engine.client.members import Members
from borealis_engine.contract.backup import BackupPlace
from borealis_engine.contract.volume import Lsn, Member, MemberId, format_lsn
from borealis_engine.core.messages import Feed, History
from borealis_engine.postgres.image import open_image
from borealis_engine.postgres.missing_pages import is_available
from borealis_engine.postgres.origin import Point
from borealis_engine.postgres.starting_image import InitialImage, LaterImage, StartingImage
from borealis_engine.proto.backup import BackupImage, LogSpan, ObjectMalformed, chain, parse_log
from borealis_engine.proto.manifest import Piece, parse_manifest

logger = logging.getLogger(__name__)
AHEAD: Final = 8  # parts of the log that are read before they are needed
PATIENCE_S: Final = 600.0  # for which a store may be away while an image is read
AGAIN_S: Final = 2.0
OUTSIDE: Final = "name a spec.source.time within that (what is older than backupRetentionPeriod has expired)"
STORE: Final = Member(id=MemberId("store"), name="the backup", zone="", address="")


class BackupLog:
    """The log of a backup, as a LogSource whose only member is the store."""

    def __init__(self, contents: Contents, spans: Sequence[LogSpan], history: History) -> None:
        """`spans` follow each other without a gap."""
        self._contents, self._spans, self._history = contents, spans, history
        self._end = spans[-1].end

    def order(self) -> list[Member]:
        """Return the store."""
        return [STORE]

    def demote(self, member: Member) -> None:
        """Do nothing: there is no other source."""

    async def follow_log(self, member: Member, start: Lsn) -> Feeds:
        """Follow the log. It never ends, but nothing comes from its end on."""
        history: History | None = self._history
        try:
            async for at, data in self._read(start):
                skipped = start - at
                yield Feed(lsn=start, durable=self._end, data=data[skipped:], history=history)
                start, history = Lsn(at + len(data)), None
        except StoreFailed as error:
            raise FeedBroken(str(error)) from error
        yield Feed(lsn=start, durable=self._end, data=b"", history=history)
        await asyncio.Event().wait()

    async def find_durable(self, start: Lsn = BEGINNING) -> tuple[History, Lsn]:
        """Return the history and the end of the log."""
        return self._history, self._end

    async def _read(self, start: Lsn) -> AsyncGenerator[tuple[Lsn, bytes], None]:
        """Yield the parts from `start` on. If one is gone, others have its log: small parts are merged."""
        spans = chain(self._spans, start)
        while start < self._end:
            try:
                async with aclosing(self._read_ahead(spans)) as parts:
                    async for at, data in parts:
                        yield at, data
                        start = Lsn(at + len(data))
            except ObjectMissing as error:
                spans, before = chain(await self._contents.list_log(), start), spans
                if not spans or spans == before:
                    raise LogGone(f"the backup has dropped log: {error}") from error

    async def _read_ahead(self, spans: Iterable[LogSpan]) -> AsyncGenerator[tuple[Lsn, bytes], None]:
        """Yield parts of the log, and read some before they are needed. LogGone if one is damaged."""
        left, reads, contents = deque(spans), deque[tuple[str, asyncio.Task[bytes]]](), self._contents
        try:
            while left or reads:
                while left and len(reads) < AHEAD:
                    name = contents.folder + left.popleft().name
                    reads.append((name, asyncio.create_task(contents.store.get(name))))
                name, read = reads[0]
                try:
                    at, data, _ = parse_log(await read)
                except ObjectMalformed as error:
                    raise LogGone(f"{contents.store.url}: {name}: {error}; {MEND}") from error
                reads.popleft()
                yield at, data
        finally:
            for _, read in reads:
                read.cancel()
            await asyncio.gather(*(read for _, read in reads), return_exceptions=True)


class BackupOrigin:
    """The backup of a cluster, which may be gone."""

    field = "spec.source.backup"  # where the user has named the store
    is_distant = True

    def __init__(
        self, point: Point, place: BackupPlace, secret: Path | None, *, own: str, borrows: bool = False
    ) -> None:
        """`own` is the uid of the new cluster, which may make a backup in the same place.

        It `borrows` the pages if it may write to the store. Otherwise all of them are read before it begins.
        """
        self.point, self.shares_blobs = point, borrows
        self._place, self._secret, self._own = place, secret, own
        self.chosen: tuple[Contents, Restorable] | None = None  # set by `find_log`

    async def find_log(self) -> LogUntil:
        """Return the log up to the point, or to its end if that is a time."""
        try:
            return await self._find_log()
        except (StoreFailed, ObjectMalformed) as error:
            raise ImageNotMade(str(error)) from error

    async def _find_log(self) -> LogUntil:
        self.chosen = contents, chosen = await choose_backup(await self._find_backups(), self.point)
        await self._require_master(contents)
        spans, history = contents.find_log(chosen), await contents.history()
        return LogUntil(BackupLog(contents, spans, history), history, self.point.lsn or chosen.end)

    async def _find_backups(self) -> list[Contents]:
        """Return the backup of the cluster with the place's uid; without one, those of all others of the name."""
        store = ObjectStore(self._place.url, self._secret, field=self.field)
        cluster, uid = self._place.cluster, self._place.uid
        backups = {each.folder.split("/")[1]: each for each in await find_backups(store, cluster)}
        found = [each for its, each in backups.items() if (its == uid if uid else its != self._own)]
        if not found:
            which = f"{cluster!r} with uid {uid}" if uid else repr(cluster)
            raise ImageNotMade(
                f"{store.url} has no backup of a cluster {which}: look at spec.source.backup;"
                " borealis-storage backup ls shows what is there"
            )
        return found

    async def _require_master(self, contents: Contents) -> None:
        master = (await contents.about()).master_username
        if master != self._place.master_username:
            raise ImageNotMade(
                f"all its tables belong to the user {master!r}: make a DBCluster with that masterUsername"
            )

    async def choose_image(self, log: LogUntil) -> StartingImage:
        """Return the newest image from before the point."""
        assert self.chosen is not None, "find_log comes first"
        contents, image = self.chosen[0], self.chosen[1].image
        store = contents.store

        async def read(piece: Piece) -> bytes:
            place = contents.folder + image.place(piece.blob)
            data = await _read_patiently(store, place, piece)
            if crc32c(data) != piece.crc:
                raise BlobUnavailable(f"{store.url}: {place} is damaged; {MEND}")
            return data

        place = contents.folder + image.place(image.name)
        try:
            data = await store.get(place)
        except StoreFailed as error:
            raise ImageNotMade(str(error)) from error
        if hashlib.sha256(data).hexdigest() != image.name:
            raise ImageNotMade(f"{store.url}: {place} is damaged; {MEND}")
        if image.initial:
            return InitialImage(open_image(data, image.name))
        self.shares_blobs = self.shares_blobs and await self._borrow(contents, image)
        return LaterImage(image.name, parse_manifest(data), read, lazily=self.shares_blobs and is_available())

    async def _borrow(self, contents: Contents, image: BackupImage) -> bool:
        """Return whether the backup keeps an image for the new cluster."""
        try:
            await borrow(contents, image, self._own)
        except StoreFailed as error:
            logger.warning("all pages are copied first, because nothing keeps them from expiring: %s", error)
            return False
        return True

    async def await_loan(self, borrower: Members, image: str) -> None:
        """Return at once: `choose_image` has written the loan."""

    async def aclose(self) -> None:
        """Do nothing: the store needs no farewell."""


async def choose_backup(backups: Sequence[Contents], point: Point) -> tuple[Contents, Restorable]:
    """Return the backup that reaches the point, and the image to begin with. `backups` come newest first.

    ImageNotMade says what they reach instead. StoreFailed and ObjectMalformed pass through.
    """
    reached = list[tuple[Contents, Restorable]]()
    for contents in backups:
        await contents.read()
        if (chosen := await _find_image(contents, point)) is not None:
            reached.append((contents, chosen))
        # Two clusters of one name may have had the same LSN. The last commits are those of the newest one
        if point.lsn is None and (reached or point.time is None):
            break
    if len(reached) != 1:
        raise ImageNotMade(await _explain(backups, point, several=bool(reached)))
    return reached[0]


async def _find_image(contents: Contents, point: Point) -> Restorable | None:
    """Return the newest image from which the point can be reached, or None if there is none."""
    found, lsn, at = contents.find_restorable(), point.lsn, point.time
    if lsn is not None:
        found = [each for each in found if each.image.end <= lsn <= each.end]
    elif at is not None:
        found = [each for each in found if each.image.made_at <= at.timestamp()]
        if found and at.timestamp() > await contents.find_completion(found[-1]):
            return None
        found = [each for each in found if each.end == found[-1].end]  # older ones end before the time
    else:
        found = [each for each in found if each.end == contents.end]
    blobs = await contents.list_blobs()
    return next((each for each in reversed(found) if blobs.issuperset(each.image.places)), None)


async def _explain(backups: Sequence[Contents], point: Point, *, several: bool) -> str:
    """Say why the point cannot be reached, and what can."""
    ranges = list[str]()
    for contents in backups:
        await contents.read()
        ranges += await _describe(contents)
    if not ranges:
        return "the backup has no whole image yet"
    has = f"It has {' and '.join(ranges)}"
    if several:
        return f"several clusters of this name have had that LSN: name a time, or spec.source.backup.uid. {has}"
    if point.lsn is None and point.time is None:
        return f"the last commits in the backup have no whole image yet: name a time in spec.source. {has}"
    return f"the backup does not reach the point. {has}; {OUTSIDE}"


async def _read_patiently(store: ObjectStore, name: str, piece: Piece) -> bytes:
    """Return a part of an object. A restoration takes hours, and does not begin anew because a store was away."""
    until = time.monotonic() + PATIENCE_S
    while True:
        try:
            return await store.get_range(name, piece.offset, piece.size)
        except StoreFailed as error:
            if isinstance(error, ObjectMissing) or time.monotonic() > until:
                raise BlobUnavailable(str(error)) from error
            await asyncio.sleep(AGAIN_S)


async def _describe(contents: Contents) -> list[str]:
    """Say from when to when, and from where to where, a backup reaches. It may have gaps."""
    ranges = list[str]()
    for _, each in groupby(contents.find_restorable(), key=lambda found: found.end):
        first, *_ = found = list(each)
        times = (math.ceil(first.image.made_at), await contents.find_completion(found[-1]))
        since, until = (datetime.fromtimestamp(each, UTC).strftime("%Y-%m-%dT%H:%M:%SZ") for each in times)
        ranges.append(f"{since} to {until} ({format_lsn(first.image.end)} to {format_lsn(first.end)})")
    return ranges
