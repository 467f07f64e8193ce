"""Decides whose spilled pages a storage node may delete. A lease covers those of one data directory.

The log can rebuild a page only if it replays, and a storage node cannot know that it does. The data directory of a
writer may thus be the only usable copy of its commits, and it is useless without any one of its pages.

Invariant: a writer's lease is *protected*: it neither expires nor is revoked. The protection lasts until the lease is
ended, or until a later epoch has durable log. Times are seconds of the node's running time.
"""

from collections.abc import Iterable, Mapping

from borealis_engine.contract.volume import Epoch
from borealis_engine.volume.core.journal import NOBODY
from borealis_engine.volume.core.messages import ProtectSpill


class SpillLeases:
    """The leases on spilled pages that one storage node knows. Other threads may read while one changes them."""

    def __init__(self, stored: Iterable[str], protections: Iterable[ProtectSpill], *, now: float) -> None:
        """Begin a new term for the leases whose blobs are `stored` on the disk."""
        self.protections: Mapping[str, ProtectSpill] = {each.lease: each for each in protections}
        self._renewed = dict.fromkeys(stored, now)
        self._replaying = set(self._renewed)  # leases whose last first copy was for replay; after a start, any may be
        self._logged = NOBODY  # the latest epoch that is known to have durable log

    @property
    def is_used(self) -> bool:
        """Whether any instance spills to this node."""
        return bool(self._renewed)

    @property
    def protected_images(self) -> frozenset[str]:
        """The page images from which protected data directories read their unchanged pages."""
        return frozenset(each.image for each in self.protections.values() if each.image)

    def renew(self, lease: str, now: float) -> None:
        """Begin a new term of a lease."""
        self._renewed[lease] = now

    def note_purpose(self, lease: str, *, for_replay: bool) -> None:
        """Record whether an instance has last spilled in order to replay the log, or for a statement."""
        if for_replay:
            self._replaying.add(lease)
        else:
            self._replaying.discard(lease)

    def protect(self, protection: ProtectSpill) -> None:
        """Protect a writer's lease, unless the log has already continued in a later epoch."""
        if protection.epoch >= self._logged:
            self.protections = {**self.protections, protection.lease: protection}

    def note_logged(self, epoch: Epoch) -> None:
        """Record that `epoch` has durable log, which ends the protection of all earlier writers."""
        self._logged = max(self._logged, epoch)
        self.protections = {lease: each for lease, each in self.protections.items() if each.epoch >= self._logged}

    def end(self, lease: str) -> None:
        """Forget a lease whose blobs are deleted."""
        self._renewed.pop(lease, None)
        self._replaying.discard(lease)
        self.protections = {other: each for other, each in self.protections.items() if other != lease}

    def list_expired(self, since: float) -> list[str]:
        """Return the unprotected leases that were last renewed before `since`, oldest renewal first."""
        return [lease for lease in self._list_silent(since) if lease not in self.protections]

    def list_orphaned(self, since: float) -> list[str]:
        """Return the protected leases that were last renewed before `since`. Their directories may no longer exist."""
        return [lease for lease in self._list_silent(since) if lease in self.protections]

    def choose_revoked(self, sizes: Mapping[str, int], *, allowance: int) -> str | None:
        """Return the lease to revoke next for lack of space, given the bytes of each; None if all must stay.

        Pages that were spilled for statements go first. Pages that were spilled for replay go only when no others
        remain, and only while they exceed `allowance` together.
        """
        unprotected = {lease: size for lease, size in sizes.items() if lease not in self.protections}
        revocable = [lease for lease in unprotected if lease not in self._replaying]
        if not revocable and sum(unprotected.values()) > allowance:
            revocable = list(unprotected)
        return max(revocable, key=sizes.__getitem__, default=None)

    def _list_silent(self, since: float) -> list[str]:
        renewals = sorted((at, lease) for lease, at in self._renewed.copy().items())
        return [lease for at, lease in renewals if at < since]
