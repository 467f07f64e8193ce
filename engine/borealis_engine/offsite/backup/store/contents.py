"""The contents of a cluster's backup in an object store, and the points that can be restored from it.

A backup is stored in the folder `<name>/<uid>`, so a cluster that is deleted and recreated gets a new one. Each rebuild
of its volume also starts a new folder (`contract.backup.name_backup`).
"""

import asyncio
import json
import logging
from bisect import bisect_right
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import Final

from borealis_engine.contract.formats import parse_value
from borealis_engine.contract.volume import Lsn
from borealis_engine.offsite.backup.store.errors import ObjectMissing
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.offsite.backup.store.stored_blobs import UNREADABLE, StoredBlobs
from borealis_engine.offsite.backup.store.stored_log import TAIL, StoredLog
from borealis_engine.volume.core.history import STRANDED, backtracks, branch_start, epoch_of, find_cut
from borealis_engine.volume.core.history_cut import cut_history, join_histories
from borealis_engine.volume.core.messages import History
from borealis_engine.volume.proto.backup import (
    HISTORIES,
    IMAGES,
    BackupImage,
    LogSpan,
    ObjectMalformed,
    check_log,
    parse_history,
    parse_image,
    render_history,
    render_image,
)
from borealis_engine.volume.proto.engine_tag import UNTAGGED, parse_stored, render_stored
from borealis_engine.volume.proto.image import HEAD, MAX_DESCRIPTION, ImageHead, ImageMalformed, parse_head
from borealis_engine.volume.proto.manifest import parse_manifest

logger = logging.getLogger(__name__)
ABOUT: Final = "about"  # describes the cluster
NAMESPACE: Final = "namespace"  # of the cluster, as text; apart from ABOUT, in which older releases refuse new keys
IMAGE_VARIANT: Final = "image-variant"  # the last `spec.imageVariant` of the cluster that was not empty, as text
MARKS: Final = "marks"  # a folder; marks record the end of the log, and advance an idle restorable time
NOTHING: Final = LogSpan(start=Lsn(0), end=Lsn(0))
READS: Final = 8  # concurrent object reads


@dataclass(frozen=True, slots=True, kw_only=True)
class About:
    """The description of the cluster to which a backup belongs."""

    uid: str
    cluster: str
    master_username: str
    engine: str = UNTAGGED
    major: str
    system_identifier: int
    began_at: float  # seconds since 1970, when the backup was begun
    encrypted: bool = False  # `key_ring` has its keys

    def to_json(self) -> bytes:
        """Serialize the backup's metadata as JSON.

        `encrypted` is omitted if false, so that the first Borealis release, which rejects that field, can still read an
        unencrypted backup.
        """
        raw = render_stored(self)
        if not self.encrypted:
            del raw["encrypted"]
        return json.dumps(raw).encode()


@dataclass(frozen=True, slots=True, kw_only=True)
class Mark:
    """A progress marker in a backup: the log up to LSN `end` has all commits made before the Unix time `at`."""

    end: Lsn
    at: float

    @property
    def name(self) -> str:
        """The name of the object that stores this backup progress marker, relative to the backup's folder."""
        return f"{MARKS}/{self.end:016X}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Restorable:
    """A page image in a backup, with the range of log that can be replayed on it without a gap or a backtrack."""

    image: BackupImage
    end: Lsn  # of the log
    # When a backtrack left the branch that ends there, in seconds since 1970; 0 if none did, or replay stopped earlier
    left_at: float = 0.0


class Contents:
    """A cached view of one cluster's backup, which `read` loads from the object store."""

    def __init__(self, store: ObjectStore, folder: str) -> None:
        """Create an empty view of the backup in `folder`, which ends with a slash. `read` loads it."""
        self.store = store
        self.folder = folder
        self.images: dict[str, BackupImage] = {}  # by the names of their objects, the oldest first
        self.log = StoredLog(store, folder)
        self.blobs = StoredBlobs(store, folder)
        self.epochs: set[int] = set()  # epochs whose history object is in the store
        self._history: History = ()  # the newest history in the store
        self._last = NOTHING  # the stretch of log without a gap that ends at `end`
        # The earliest time that can be restored with all that followed up to `end`, in seconds since 1970.
        # 0 if there is none: after a gap or a backtrack, until an image is there
        self.earliest = 0.0
        self.expiring = asyncio.Lock()  # no Snapshot gets a hold between the plan of an expiry and its end
        self._mark = ""  # the name of the mark that was written last

    @property
    def uid(self) -> str:
        """The ID that distinguishes backups of clusters with the same name. A backup's folder is `<name>/<uid>`."""
        return self.folder.split("/")[1]

    @property
    def start(self) -> Lsn:
        """The start LSN of the last contiguous range of log."""
        return self._last.start

    @property
    def end(self) -> Lsn:
        """The LSN at which the backup's log ends.

        If the log has gaps, this is the end of its last contiguous range or, after `put_log`, of the range that
        contains the uploaded segment.
        """
        return self._last.end

    async def read(self) -> None:
        """Refresh this view of the backup: list its page images, log and epoch histories, and read new metadata."""
        images, _ = await asyncio.gather(_list(self, IMAGES), self.log.read())
        new = [name for name in images if name not in self.images]
        slots = asyncio.Semaphore(READS)

        async def get(name: str) -> BackupImage:
            async with slots:
                image = await _read_object(self.store, self.folder + name, parse_image)
                return await _correct_initial_time(self, image) if image.initial else image

        found = {**self.images, **dict(zip(new, await asyncio.gather(*map(get, new)), strict=True))}
        self.images = _sort_images({name: found[name] for name in images})
        self._find_earliest()
        await self._read_histories()  # last: a history is written before its log
        self._last = max(self.log.stretches, default=NOTHING)
        self._find_earliest()

    async def measure(self) -> tuple[int, int]:
        """Return the number of objects in the backup, and their total size in bytes."""
        count = size = 0
        async for page in self.store.scan(self.folder):
            count = count + len(page)
            size = size + sum(each.size for each in page)
        return count, size

    async def list_blobs(self) -> set[str]:
        """List the object store, and return the object names of all blobs in this backup."""
        return {place async for page in self.blobs.scan() for place in page}

    async def put_history(self, history: History) -> None:
        """Store the volume's epoch history, including older epochs whose log is still in the backup."""
        if cut := find_cut(history):
            await self._read_histories()  # another maker may have added epochs
            stored = [(each.start, each.end) for each in self.log.stretches]
            floor = min(cut, stored[-1][0]) if stored else Lsn(0)  # also cover log beyond what is known here
            history = cut_history(join_histories(self._history, history), floor, stored)
        await self.store.put(f"{self.folder}{history_name(epoch_of(history))}", render_history(history))
        self.epochs.add(epoch_of(history))
        self._history = max(history, self._history, key=epoch_of)
        self._find_earliest()

    async def put_log(self, span: LogSpan, part: bytes) -> None:
        """Upload one object of transaction log, covering the LSN range `span`, to the backup."""
        await self.log.put(span, part)
        if self._last.start <= span.start <= self.end:
            self._last = LogSpan(start=self._last.start, end=max(self.end, span.end))
        else:
            self._last = next(each for each in self.log.stretches if each.start <= span.start <= each.end)
            self.earliest = 0.0
        if not self.earliest:  # later parts do not change it
            self._find_earliest()

    async def delete_histories(self) -> None:
        """Delete all epoch histories except the newest, which covers all log in the store."""
        epochs = self.epochs - {max(self.epochs, default=0)}
        await self.store.delete([self.folder + history_name(epoch) for epoch in epochs])
        self.epochs -= epochs

    async def put_image(self, image: BackupImage) -> None:
        """Write the description of a page image. Its blobs must already be stored."""
        data = render_image(image)
        await self.store.put(self.folder + image.object_name, data)
        stored = parse_image(data)  # which shares its names with the other descriptions
        if stored.initial:  # as in `read`, so that `earliest` is the same after a restart
            stored = await _correct_initial_time(self, stored)
        self.images[image.object_name] = stored
        self.images = _sort_images(self.images)  # the image of an earlier branch may arrive late
        self._find_earliest()

    async def forget_image(self, name: str) -> BackupImage:
        """Delete the object that describes a page image in the backup, and return that description. The blobs stay."""
        await self.store.delete([self.folder + name])
        image = self.images.pop(name)
        self._find_earliest()
        return image

    async def put_mark(self, mark: Mark) -> None:
        """Record in the backup the time up to which it has all commits, and delete the previous such marker."""
        await self.store.put(self.folder + mark.name, json.dumps(asdict(mark)).encode())
        if self._mark not in {"", mark.name}:
            await self.store.delete([self.folder + self._mark])
        self._mark = mark.name

    async def delete_marks(self, below: Lsn) -> None:
        """Delete the backup's progress markers for LSNs less than `below`, left by earlier backup processes."""
        names = [each for each in await _list(self, MARKS) if _parse_mark(each) < below]
        await self.store.delete([self.folder + each for each in names])

    async def find_marked_end(self) -> Lsn:
        """Return the highest LSN in the backup's progress markers; 0 if there is none.

        A progress marker is an object in which the backup process records how far it has uploaded the log.
        """
        return max(map(_parse_mark, await _list(self, MARKS)), default=Lsn(0))

    async def exists(self) -> bool:
        """Return whether the folder contains the cluster's description, without which it is not a backup."""
        try:
            await self.store.describe(self.folder + ABOUT)
        except ObjectMissing:
            return False
        return True

    async def about(self) -> About:
        """Read the backup's metadata, such as the cluster's name, SQL engine and major version.

        Raise ObjectMalformed if it is damaged.
        """
        raw = await self.store.get(self.folder + ABOUT)
        try:
            return parse_stored(About, json.loads(raw))
        except (TypeError, ValueError) as error:
            raise ObjectMalformed(f"{self.folder}{ABOUT} is damaged: {error}") from error

    async def read_text(self, name: str) -> str:
        """Read a text object of the backup, such as the cluster's namespace or the variant of its container image.

        Return an empty string if the object is absent, as in the backups of older releases.
        """
        try:
            return (await self.store.get(self.folder + name)).decode(errors="replace")
        except ObjectMissing:
            return ""

    async def history(self) -> History:
        """Return the newest history of epochs."""
        if not self.epochs:
            raise ObjectMissing(f"{self.store.url} has nothing in {self.folder}{HISTORIES}/")
        if max(self.epochs) == epoch_of(self._history):
            return self._history
        return await _read_object(self.store, self.folder + history_name(max(self.epochs)), parse_history)

    async def require_volume(self, history: History) -> None:
        """Raise ObjectMalformed unless the backup is empty or belongs to the volume with this epoch history."""
        if self.epochs and (await self.history())[0] != history[0]:
            raise ObjectMalformed(
                f"{self.store.url} has the backup of an older volume of this cluster: name another folder in"
                " spec.backup.url"
            )

    def find_restorable(self) -> list[Restorable]:
        """Return the page images for which the backup has enough log to reach consistency, oldest first."""
        stretches = self.log.stretches
        found = list[Restorable]()
        marks = [(entry.start, entry.backtrack) for entry in backtracks(self._history) if entry.backtrack]
        left = [(start, 0.0 if mark.name.startswith(STRANDED) else mark.at) for start, mark in marks]
        for image in self.images.values():
            index = bisect_right(stretches, image.log_start, key=lambda stretch: stretch.start) - 1
            if index >= 0 and stretches[index].end >= image.end:
                last = stretches[index].end
                end, at = next((each for each in left if image.end <= each[0] <= last), (last, 0.0))
                found.append(Restorable(image=image, end=end, left_at=at))
        return found

    def _find_earliest(self) -> None:
        """Compute `earliest`, the start of the backup's current point-in-time recovery window.

        It is the creation time of the oldest page image from which the log continues without a gap to the end of the
        backup. It is 0 if there is no such image, or if all such images predate the last backtrack.
        """
        log = self._last
        images = self.images.values()
        whole = [image for image in images if log.start <= image.log_start and image.end <= log.end]
        branch = branch_start(self._history)
        reached = not branch or any(image.end > branch for image in whole)
        self.earliest = min((image.made_at for image in whole), default=0.0) if reached else 0.0

    async def find_completion(self, found: Restorable) -> float:
        """Return the latest Unix time to which the page image and log in `found` can be restored.

        The uploader records this time in a log object or a progress marker. Its clock may be ahead, so the result is
        capped at the time at which the object store received that object.
        """
        if found.left_at:
            return found.left_at
        marked = await self._read_mark(found)
        for end in range(found.end, found.image.log_start, -TAIL):
            spans = await self.log.list(max(end - TAIL, found.image.log_start), end)
            for name in (self.folder + span.name for span in reversed(spans) if span.end <= end):
                if complete_at := check_log(await self.store.get(name)):
                    return max(marked, min(complete_at, (await self.store.describe(name)).written_at))
        return marked

    async def _read_mark(self, found: Restorable) -> float:
        """Return the time in the newest backup progress marker within the LSN range of `found`; 0 without a marker."""
        names = [each for each in await _list(self, MARKS) if found.image.log_start <= _parse_mark(each) <= found.end]
        if not names:
            return 0.0
        name = self.folder + names[-1]
        try:
            mark = parse_value(Mark, json.loads(await self.store.get(name)))
            return min(mark.at, (await self.store.describe(name)).written_at)
        except ObjectMissing:  # the maker has just replaced the mark
            return 0.0
        except (TypeError, ValueError) as error:
            raise ObjectMalformed(f"{name} is damaged: {error}") from error

    async def _read_histories(self, *, may_repeat: bool = True) -> None:
        """List the backup's epoch history objects, and read the newest one unless it is cached.

        With `may_repeat`, retry once if the backup process replaces that object between the listing and the read.
        """
        old = frozenset(self.epochs)
        names = await _list(self, HISTORIES)
        self.epochs = {_parse_epoch(self.folder + name) for name in names} | (self.epochs - old)
        if max(self.epochs, default=0) > epoch_of(self._history):
            try:
                self._history = max(await self.history(), self._history, key=epoch_of)
            except ObjectMissing:  # the maker has just replaced it
                if not may_repeat:
                    raise
                await self._read_histories(may_repeat=False)


def history_name(epoch: int) -> str:
    """Return the name of the backup object that lists the volume's epochs (leadership terms) up to `epoch`."""
    return f"{HISTORIES}/{epoch:08X}"


def _sort_images(images: dict[str, BackupImage]) -> dict[str, BackupImage]:
    """Return the page images in the order of the log. Their names are ordered by `log_start` alone."""
    return dict(sorted(images.items(), key=lambda each: (each[1].log_start, each[1].end)))


async def _correct_initial_time(contents: Contents, image: BackupImage) -> BackupImage:
    """Return the description of the volume's initial page image, dated no later than the start of the backup.

    Releases up to 0.4 can store the time of a backtrack or a major upgrade in it. The image is as old as its
    volume, so any time at which that volume existed is valid. `About.began_at` is such a time if `About` describes
    the same volume. Unlike the store's time of an object, it survives a copy of the bucket.
    """
    try:
        about = await contents.about()
        if about.began_at >= image.made_at:
            return image
        head = await _read_initial_head(contents, image)
    except (*UNREADABLE, ImageMalformed) as error:  # later images must stay restorable
        logger.warning("could not check the time of the initial page image in the backup: %s", error)
        return image
    if head.description.system_identifier != about.system_identifier:
        return image
    return replace(image, made_at=about.began_at)


async def _read_initial_head(contents: Contents, image: BackupImage) -> ImageHead:
    """Read the header of the volume's initial page image. Raise ImageMalformed if it is damaged."""
    name = contents.folder + image.place(image.name)
    size = min((await contents.store.describe(name)).size, HEAD.size + MAX_DESCRIPTION)
    return parse_head(await contents.store.get_range(name, 0, size) if size else b"")


async def _list(contents: Contents, folder: str) -> list[str]:
    listed = await contents.store.list(f"{contents.folder}{folder}")
    return [each.name.removeprefix(contents.folder) for each in listed]


async def _read_object[T](store: ObjectStore, name: str, parse: Callable[[bytes], T]) -> T:
    try:
        return parse(await store.get(name))
    except ObjectMalformed as error:
        raise ObjectMalformed(f"{error} (in {name})") from error


def _parse_epoch(name: str) -> int:
    try:
        return int(name.rpartition("/")[2], 16)
    except ValueError as error:
        raise ObjectMalformed(f"{name} is not a valid name for an epoch history: remove that object") from error


def _parse_mark(name: str) -> Lsn:
    try:
        return Lsn(int(name.rpartition("/")[2], 16))
    except ValueError as error:
        raise ObjectMalformed(f"{name} is not a valid name for a mark") from error


async def find_backups(store: ObjectStore, cluster: str) -> list[Contents]:
    """Return the backups of all clusters that had this name, the newest first."""
    found = list[tuple[float, Contents]]()
    for uid in await store.list_folders(cluster):
        contents = Contents(store, f"{cluster}/{uid}/")
        with suppress(ObjectMissing):  # the folder is not a backup
            found.append(((await contents.about()).began_at, contents))
    return [contents for _, contents in sorted(found, key=lambda pair: -pair[0])]


async def read_major(contents: Contents, image: BackupImage) -> str:
    """Return the major version of a page image in a backup.

    An image from before a major upgrade has an older version than the backup's metadata (`About.major`) names.
    """

    def parse(data: bytes) -> str:
        return parse_head(data).description.major if image.initial else parse_manifest(data).point.major

    return await _read_object(contents.store, contents.folder + image.place(image.name), parse)
