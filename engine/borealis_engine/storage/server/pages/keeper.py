"""Reconciles a storage node's blobs in the background: fetches the missing ones and deletes the unneeded ones.

Each pass starts from the current state, so nothing depends on an event that might be missed. Invariants: an
unresponsive peer never causes a deletion. An image is removed on the leader's instruction or, on a page node, because
four members do not list it. An unreferenced blob is deleted only after the members' lists of page images have shown
that this node knows all images. A blob that now belongs on other storage nodes is deleted once those nodes have
confirmed that they hold it.
"""

import logging
import random
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Protocol

from borealis_engine.contract.volume import Lsn
from borealis_engine.storage.disk.errors import BlobUnknown, DiskCorrupt, DiskFailed, DiskFull
from borealis_engine.storage.disk.journal import Journal
from borealis_engine.storage.server.background import Background, Pace, Stopped
from borealis_engine.storage.server.damage import DamageReport, StoredBlob
from borealis_engine.storage.server.inputs import Inputs, NodeLock
from borealis_engine.storage.server.pages.answers import Pages
from borealis_engine.storage.server.pages.inventory import GRACE_S, ImageOutdated
from borealis_engine.storage.server.pages.survey import PageView
from borealis_engine.volume.core.attachable import find_attachable
from borealis_engine.volume.core.history import find_logged_epoch
from borealis_engine.volume.core.messages import HeldImage

log = logging.getLogger(__name__)

STEP_S: Final = 2.0  # seconds that one pass may spend dropping blobs
TRUST: Final = 3  # consecutive failures to list the members' images after which deletion stops
REST: Final = 12  # an idle node lists the members' images this many times less often
SLEEP: Final = 5  # an idle node runs a pass this many times less often
SHARE: Final = 0.3  # of the time that dropping may take


@dataclass(frozen=True, slots=True, kw_only=True)
class PagePace:
    """The intervals of blob maintenance, and the grace period for abandoned uploads, in seconds."""

    look_s: float = 2.0
    learn_s: float = 5.0  # between two listings of the members' images
    grace_s: float = GRACE_S


PAGE_PACE: Final = PagePace()
HASTY: Final = PagePace(grace_s=15.0)  # for tests: longer than an uploader stalls in them


class KeeperHost(NodeLock, Inputs, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used by the thread that fetches and deletes blobs."""

    on_damage: DamageReport

    @property
    def syncing(self) -> bool:
        """Whether an append is being written to disk."""


class PageKeeper:
    """The background thread that fetches a node's missing blobs, and deletes obsolete images, blobs and log."""

    def __init__(self, shell: KeeperHost, pages: Pages, journal: Journal, *, pace: PagePace = PAGE_PACE) -> None:
        self._shell = shell
        self._inventory = pages.inventory
        self._fetch = pages.fetch
        self._spill = pages.spill
        self._pace = pace
        self._journal = journal
        pages.inventory.grace_s = pace.grace_s
        self._thread = Background("pages", Pace(share=SHARE), busy=lambda: shell.syncing, failed=shell.fail)
        self._learnt_at = float("-inf")  # when this node last knew all images, by time.monotonic
        self._learnt_up_to = Lsn(0)  # the end of its log then
        self._log_start: Lsn | None = None  # what the core knows of the newest complete image
        self.view: PageView | None = None  # of the last pass; None until this node has known all images once
        self.on_view: Callable[[], None] = lambda: None  # called in the thread when `view` has changed
        self.may_sleep: Callable[[], bool] = lambda: False  # whether the node rests, and will call `wake` afterwards
        self._is_asleep = False
        self._problem = ""  # why the last pass was not finished; empty if it was

    def start(self) -> None:
        """Start the background thread. This requires a running event loop."""
        self._thread.start(self._work)

    def wake(self) -> None:
        """Wake the thread from its long idle sleep, because the node has work."""
        if self._is_asleep:
            self._is_asleep = False
            self._thread.wake()

    def stop(self) -> None:
        """Stop the background thread and wait for it. Do not call this on the event loop."""
        self._thread.stop()

    @property
    def message(self) -> str:
        """Return the problem that keeps the node from fetching or deleting blobs, or an empty string."""
        return self._problem or self._fetch.problem

    # --- in the thread ---------------------------------------------------------------------------------------------

    def _work(self) -> None:
        while True:
            try:
                self._look()
                self._problem = ""
            except Stopped:
                raise
            except DiskFailed as error:
                if not isinstance(error, DiskFull):
                    raise
                self._problem = str(error)
            except Exception as error:  # commits do not depend on pages, so the node stays in service
                log.exception("maintenance of page images failed, will retry")
                self._problem = f"maintenance of page images failed: {error!r}"
            self._is_asleep = self.may_sleep() and not self._problem and self._is_at_rest()
            self._thread.rest(self._pace.look_s * (SLEEP if self._is_asleep else 1))

    def _look(self) -> None:
        """Run one maintenance pass, most urgent work first. A node that is out of service does not change its disk."""
        if self._shell.node.unfit:
            return
        rests = self._is_at_rest()
        if not rests and time.monotonic() - self._learnt_at >= self._pace.learn_s:
            self._learn()
        self._end_protections()
        for image in self._inventory.forget_images():
            log.info("removed page image %s, which is no longer retained", image[:12])
        self._tell_core()
        if freed := self._journal.trim():
            log.info("removed %d bytes of transaction log that page images have made obsolete", freed)
        view = self._inventory.survey()
        if not rests or view != self.view:
            self._thread.ask(self._fetch.want(view.missing | view.awaited))
        if time.monotonic() - self._learnt_at < TRUST * self._pace.learn_s:
            self._show(view)
            self._drop(view)
        elif rests:
            self._show(view)  # if it shows work, the next pass asks the members first

    def _end_protections(self) -> None:
        """Stop protecting the pages of the writers whose epochs this member's log has left behind."""
        if self._spill.leases.protections:
            node = self._shell.node
            with self._shell.lock:
                logged = find_logged_epoch(node.feed_history, node.readable)
            self._spill.note_logged(logged)

    def _show(self, view: PageView) -> None:
        before, self.view = self.view, view
        if view != before:
            self.on_view()

    def _is_at_rest(self) -> bool:
        """Return whether this node can skip asking the other storage nodes for new page images.

        It can if it asked recently, its log has not grown since, and it has no blob to fetch or delete. It must also
        know every page image that the leader has told it to keep.
        """
        node = self._shell.node
        inventory = self._inventory
        if inventory.followed is None or time.monotonic() - self._learnt_at >= REST * self._pace.learn_s:
            return False
        complete = {name for name, image in inventory.blobs.images.items() if image.complete}
        is_whole = self.view == PageView(version=node.config.version) and complete.issuperset(inventory.followed.images)
        return is_whole and node.durable.flush == self._learnt_up_to

    def _tell_core(self) -> None:
        """Tell the node's state machine the LSN at which replay from the newest complete page image starts.

        The state machine may then discard older log.
        """
        start = self._inventory.log_start
        if start is not None and start != self._log_start:
            self._log_start = start
            self._shell.input(lambda now: self._shell.node.transfers.image_complete(start, now))

    # --- images that other nodes know --------------------------------------------------------------------------------

    def _learn(self) -> None:
        """Register the complete page images that peers list and this node missed, because it was down or is new."""
        lists = self._thread.ask(self._fetch.list_images())
        is_member = self._shell.node.keeps_log
        config = self._shell.node.config
        for each in lists.values():  # a leader plans the retention only once its epoch has log
            self._spill.note_logged(each.epoch)
        if not is_member and len(lists) >= config.write_quorum:
            # Neither the leader nor the instances report to a page node which images they need. An image that none of
            # four members lists is not needed.
            listed = [image for each in lists.values() for image in each.images if image.complete]
            self._inventory.retain({image.manifest for image in listed})
        if len(lists) >= config.write_quorum:
            self._inventory.forget_damaged({image.manifest for each in lists.values() for image in each.images})
        useful = find_attachable(lists.values(), self._inventory.pinned)
        known = [self._learn_image(image) for image in useful if self._inventory.wants(image)]
        # Four members know each committed image, so one of any three does. This node is none of them while it is new.
        if all(known) and len(lists) >= min(config.read_quorum, len(config.storage_nodes) - 1):
            self._learnt_at = time.monotonic()
            self._learnt_up_to = self._shell.node.durable.flush

    def _learn_image(self, image: HeldImage) -> bool:
        """Fetch the manifest of a page image and register the image. Return False on failure.

        The manifest is fetched even if the disk is nearly full, because the node can free space, by deleting older
        images and log, only after it has registered a newer image.
        """
        name = image.manifest
        blobs = self._inventory.blobs
        try:
            if not blobs.has(name) and not self._thread.ask(self._fetch.obtain(name, urgent=True)):
                return False
            self._inventory.publish(name, complete=True)
            log.info("registered page image %s, found on other storage nodes", name[:12])
        except ImageOutdated:
            pass
        except BlobUnknown as error:  # a newer release may have made it
            log.warning("could not parse the manifest of page image %s: %s", name[:12], error)
            return False
        except DiskCorrupt as error:
            self._shell.on_damage(StoredBlob(name), error)
            return False
        except DiskFull as error:
            log.warning("could not store the manifest of page image %s: %s", name[:12], error)
            return False
        return True

    # --- blobs that nobody needs here --------------------------------------------------------------------------------

    def _drop(self, view: PageView) -> None:
        """Delete unneeded blobs for up to STEP_S. The next pass continues with the rest."""
        until = time.monotonic() + STEP_S
        dropped = 0
        for blob in (*view.unnamed, *random.sample(list(view.leaving), len(view.leaving))):
            if blob in view.unnamed:
                dropped += self._inventory.drop_unnamed(blob)
            elif self._thread.ask(self._fetch.is_kept_elsewhere(blob)):
                dropped += self._inventory.drop_leaving(blob)
            self._thread.pause(0)
            if time.monotonic() > until:
                break
        if dropped:
            log.info("deleted %d page image blobs that this node no longer needs", dropped)
