"""Tracks which page images and blobs a storage node must keep, which it lacks, and which it may delete.

A blob is *named* while a registered page image references it. Invariants: a named blob that is assigned to this node is
never deleted. A blob that is not named yet is kept for a grace period (GRACE_S) after its uploader's last request for
it. A page image is kept, regardless of the leader's retention plan, while an instance starts from it, a clone has
pinned it, or a writer has protected it. A page image that was made for a Snapshot is kept for the same grace period, to
allow time for pinning it.

All times come from a monotonic clock, so a jump of the system clock causes no deletion.
"""

import threading
import time
from collections.abc import Callable, Collection, Mapping
from typing import Final

from borealis_engine.contract.status import ImageStatus
from borealis_engine.contract.volume import Lsn, MemberId, VolumeConfig
from borealis_engine.storage.disk.blobs import Blobs, KnownImage
from borealis_engine.storage.server.pages.survey import BlobSurvey, PageView, keeps_pages
from borealis_engine.volume.core.attachable import by_age
from borealis_engine.volume.core.journal import NOBODY, NOWHERE
from borealis_engine.volume.core.messages import HeldImage, Retain
from borealis_engine.volume.core.placement import keeps
from borealis_engine.volume.core.retention import ATTACH_S

GRACE_S: Final = 900.0  # an unfinished upload or publication stays for so long after the uploader's last request
NEVER: Final = float("-inf")


class ImageOutdated(Exception):
    """The page image is older than all images that the volume retains."""


class PageInventory:
    """The page images and blobs of one node. All methods are thread-safe."""

    def __init__(
        self,
        blobs: Blobs,
        member: MemberId,
        config: Callable[[], VolumeConfig],
        *,
        protected: Callable[[], frozenset[str]] = frozenset,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Track the blobs and page images of the storage node `member`.

        `config` returns the volume's current configuration, and `clock` the monotonic time in seconds. `protected`
        returns the page images that the data directories of writers need.
        """
        self.blobs = blobs
        self._member = member
        self._config = config
        self._protected = protected
        self._clock = clock
        self.grace_s = GRACE_S
        self._lock = threading.Lock()  # makes each check and its resulting action atomic
        self._retained: frozenset[str] = frozenset()  # see `retain`
        self._used: dict[str, float] = {}  # when an instance last reported that it attaches to an image
        # When an instance last reported that it reads the pages of an image. After a start, all may be read.
        self._read = dict.fromkeys(blobs.images, clock())
        self._survey = BlobSurvey(blobs, member, config)
        # When the uploader last asked for an image that is not complete, or of a blob that is not named. The time of
        # the start counts for what was here before: its uploader may still be running.
        complete = {name for name, image in blobs.images.items() if image.complete}
        unfinished = {blob for blob in blobs.names() - complete if not self._is_listed(blob)}
        self._heard = dict.fromkeys(unfinished, clock())
        # When each of the Snapshots' own images was last published, until it is lent or GRACE_S have passed
        self._unlent = {name: clock() for name, image in blobs.images.items() if not _lies_in_log(image)}
        self.followed: Retain | None = None  # the last message of a leader

    # --- images ----------------------------------------------------------------------------------------------------

    @property
    def pinned(self) -> frozenset[str]:
        """The page images that stay whatever the retention plan says, even if nobody reads them for a long time."""
        return self._protected().union(self._config().lent)

    def publish(self, manifest: str, *, complete: bool) -> int:
        """Register a page image, and return how many of its blobs are assigned to this node but missing.

        Raise ImageOutdated if it is older than all images that the volume retains. Errors of `Blobs.publish` propagate.
        """
        with self._lock:
            image = self.blobs.publish(manifest, complete=complete)
            if not _lies_in_log(image):
                self._unlent[manifest] = self._clock()
            if manifest in self._outdated():
                self.blobs.forget(manifest)
                raise ImageOutdated(f"image {manifest} is older than those that the volume keeps")
            self._heard = {name: at for name, at in self._heard.items() if not self._is_listed(name)}
            if image.complete:
                self._heard.pop(manifest, None)
            else:
                self._heard[manifest] = self._clock()
        view = self.survey()
        return self.blobs.references.count_listed(view.missing | view.awaited, manifest)

    def wants(self, image: HeldImage) -> bool:
        """Return whether this node should register a complete page image that a peer lists and that it lacks."""
        known = self.blobs.images.get(image.manifest)
        if known is not None and known.complete:
            return False
        kept = image.manifest in self._retained or image.manifest in self.pinned
        return kept or image.redo >= find_newest(self.blobs.images, self._retained)

    def retain(self, images: Collection[str]) -> None:
        """Record the page images that the retention plan keeps. Images newer than all of these are kept as well."""
        self._retained = frozenset(images)

    def follow(self, retain: Retain) -> None:
        """Record which page images the volume's leader has told the storage nodes to keep."""
        self.followed = retain
        self.retain(retain.images)

    def use(self, image: str) -> None:
        """Record that an instance is starting from a page image, which protects it from deletion for a while."""
        if image in self.blobs.images:
            self._used[image] = self._clock()

    def read(self, image: str) -> None:
        """Record that an instance still reads pages of a page image, which protects it from deletion for a while.

        Unlike `use`, this does not ask for the log after the image to be kept.
        """
        if image in self.blobs.images:
            self._read[image] = self._clock()

    def forget_images(self) -> list[str]:
        """Unregister the page images that are no longer retained, or whose upload was abandoned. Return their names."""
        with self._lock:
            now = self._clock()
            images = self.blobs.images
            recent = {name: at for name, at in self._heard.items() if now - at < self.grace_s}
            given_up = {name for name, image in images.items() if not image.complete and name not in recent}
            used = {name for times in (self._used, self._read) for name, at in times.items() if now - at < ATTACH_S}
            lent = self._config().lent
            waiting = self._unlent.items()
            self._unlent = {name: at for name, at in waiting if now - at < self.grace_s and name not in lent}
            forgotten = (self._outdated() | given_up) - self._retained - used
            for image in forgotten:
                self.blobs.forget(image)
                self._used.pop(image, None)
                self._read.pop(image, None)
                recent.pop(image, None)
            self._heard = recent
            return sorted(forgotten)

    def forget_damaged(self, known: Collection[str]) -> None:
        """Unregister the page images whose local manifest is damaged, unless other nodes list them in `known`.

        No node could supply a new copy of such a manifest, and while it is unreadable no blob can be deleted. Images in
        the retention plan are kept. So is an intact manifest that is unreadable only because a newer release wrote it:
        the other nodes may fail to list it for the same reason.
        """
        with self._lock:
            for image in self.blobs.unreadable.keys() - known - self._retained:
                if self.blobs.is_damaged(image):
                    self.blobs.forget(image)

    @property
    def log_start(self) -> Lsn | None:
        """Return the first LSN needed to replay from the newest complete page image, or None without such an image."""
        images = self.blobs.images.values()
        starts = [image.point.log_start for image in images if image.complete and _lies_in_log(image)]
        return max(starts, default=None)

    def describe_images(self) -> tuple[ImageStatus, ...]:
        """Return the known page images for the status, oldest first, except those that belong only to a Snapshot."""
        images = self.blobs.images
        return tuple(
            ImageStatus(
                name=held.manifest,
                redo_lsn=held.redo,
                end_lsn=held.end,
                made_at=held.made_at,
                size=images[held.manifest].size,
                complete=held.complete,
                borrows=images[held.manifest].borrows,
            )
            for held in self.list_images()
            if held.manifest in images and not (held.complete and held.epoch == NOBODY)
        )

    def list_images(self) -> tuple[HeldImage, ...]:
        """Return the known images, the oldest first."""
        now = self._clock()
        images = self.blobs.images
        held = [_describe(name, image, now - self._used.get(name, NEVER)) for name, image in images.items()]
        return tuple(sorted(held, key=by_age))

    # --- blobs -----------------------------------------------------------------------------------------------------

    def hear(self, blob: str) -> bool:
        """Return whether a blob that a client wants to upload is already stored, and protect it from deletion.

        The blob is kept for GRACE_S seconds from now, even if no page image references it yet. So is each partly
        uploaded page image that references the blob.
        """
        with self._lock:
            unfinished = (name for name, image in self.blobs.images.items() if not image.complete)
            spoken_of = {name for name in unfinished if self.blobs.references.count_listed({blob}, name)}
            if blob not in self.blobs.images and not self._is_listed(blob):
                spoken_of.add(blob)
            self._heard |= dict.fromkeys(spoken_of, self._clock())
            return self.blobs.has(blob) and blob not in self.blobs.references.unread

    def release(self, names: Collection[str]) -> None:
        """Stop protecting the named blobs and incomplete page images from deletion, as their upload was abandoned."""
        with self._lock:
            for name in names:
                self._heard.pop(name, None)

    def drop_unnamed(self, blob: str) -> bool:
        """Delete a blob unless an image references it or its uploader may still publish it. Return True if deleted."""
        with self._lock:
            if self._is_named(blob) or self._clock() - self._heard.get(blob, NEVER) < self.grace_s:
                return False
            self.blobs.drop(blob)
            return True

    def drop_leaving(self, blob: str) -> bool:
        """Delete a blob that was reassigned to another node, which has confirmed having it. Return True if deleted."""
        with self._lock:
            config = self._config()
            if not keeps_pages(self._member, config) or keeps(self._member, config)(blob):
                return False
            self.blobs.drop(blob)
            return True

    def survey(self) -> PageView:
        """Compare the stored blobs with those that this node should have under the current configuration."""
        return self._survey.look()

    def _outdated(self) -> set[str]:
        return find_outdated(self.blobs.images, self._retained).difference(self.pinned, self._unlent)

    def _is_named(self, blob: str) -> bool:
        """Return whether a registered page image may reference the blob.

        While any image's list of blobs is unreadable, this is True for every blob, because that list could contain it.
        """
        # In this order: another thread may store a manifest, and then its shards
        is_unknown = bool(self.blobs.unreadable or self.blobs.references.unread)
        return is_unknown or blob in self.blobs.images or self._is_listed(blob)

    def _is_listed(self, blob: str) -> bool:
        references = self.blobs.references
        return references.is_shard(blob) or references.find(blob) is not None


def find_newest(images: Mapping[str, KnownImage], retained: Collection[str]) -> Lsn:
    """Return the redo LSN of the newest retained page image that is known here to be complete, or 0."""
    known = (images[name] for name in retained if name in images)
    redos = (image.point.redo for image in known if image.complete and _lies_in_log(image))
    return max(redos, default=NOWHERE)


def find_outdated(images: Mapping[str, KnownImage], retained: Collection[str]) -> set[str]:
    """Return the page images that are not in `retained` and are older than the newest complete one that is.

    Images with a different database system identifier are returned too, even if their LSN is higher. Such an image is
    left behind by an instance that began to restore the volume and then lost the election.
    """
    newest = find_newest(images, retained)
    points = {name: image.point for name, image in images.items()}
    own = {points[name].system_identifier for name in retained if name in points}
    foreign = {name for name, point in points.items() if own and point.system_identifier not in own}
    return foreign | {name for name, point in points.items() if point.redo < newest and name not in retained}


def _lies_in_log(image: KnownImage) -> bool:
    return image.point.epoch != NOBODY


def _describe(name: str, image: KnownImage, unused: float) -> HeldImage:
    point = image.point
    return HeldImage(
        manifest=name,
        epoch=point.epoch,
        redo=point.redo,
        end=point.end,
        made_at=point.made_at,
        replay_rate=point.replay_rate,
        complete=image.complete,
        unused=unused,
    )
