"""Tracks which storage nodes hold an instance's spilled blobs, and the changes still to be sent to each node.

Only the instance has this information, because storage nodes do not replicate spilled blobs among themselves. A node is
*dependable* unless it has long been unreachable, or is being drained or replaced. Invariant: if a blob has intact
copies on dependable nodes, exactly one of them is marked as needed. Nodes may evict the other, spare copies.
"""

import itertools
import json
from collections.abc import Callable, Container
from dataclasses import dataclass, field
from enum import Enum, auto

from borealis_engine.contract.volume import MemberId
from borealis_engine.volume.core.messages import MAX_SPILL_NAMES, ProtectSpill, RenewSpill


class CopyRole(Enum):
    """The state of one copy of a spilled blob: needed, redundant (spare), damaged, or to be deleted (released)."""

    NEEDED = auto()
    SPARE = auto()  # the node may delete it when space is short
    DAMAGED = auto()  # some of its pieces may still be sound
    RELEASED = auto()  # only in `Host.untold`


@dataclass(slots=True, kw_only=True)
class Host:
    """The copies of this instance's spilled blobs that one storage node holds, and that node's availability."""

    copies: dict[str, CopyRole] = field(default_factory=dict)  # by the blob's name
    untold: dict[str, CopyRole] = field(default_factory=dict)  # changes that the next renewal carries
    is_away: bool = False  # it has been unreachable for long
    is_dependable: bool = True  # False while it is away, or is being emptied or replaced


class CopyIndex:
    """Records the blobs that one instance has spilled, and which storage nodes hold a copy of each."""

    def __init__(self, lease: str, on_change: Callable[[MemberId], None]) -> None:
        """Create an empty record of spilled blobs. `lease` is the ID of the instance data directory that owns them.

        `on_change` is called with a storage node's ID when that node has a new copy of a blob, or must be told of a
        change to its copies.
        """
        self.lease = lease
        self.protection: ProtectSpill | None = None  # None until the instance is promoted
        self.sizes: dict[str, int] = {}  # the bytes of each blob that was not released
        self.hosts: dict[MemberId, Host] = {}
        self.unchecked = set[str]()  # blobs that may have too few copies, or too many
        self._on_change = on_change

    def list_copies(self, blob: str) -> dict[MemberId, CopyRole]:
        """Return all copies of a blob."""
        return {id: host.copies[blob] for id, host in self.hosts.items() if blob in host.copies}

    def list_dependable(self, blob: str) -> list[MemberId]:
        """Return the nodes with an intact copy of a blob, except nodes that are long unreachable or being removed.

        The node with the primary copy (`CopyRole.NEEDED`) comes first.
        """
        copies = self.list_copies(blob)
        sound = (id for id, role in copies.items() if role is not CopyRole.DAMAGED and self.hosts[id].is_dependable)
        return sorted(sound, key=lambda id: copies[id] is not CopyRole.NEEDED)

    def find_unreadable(self) -> set[str]:
        """Return the blobs that have no copy, or only copies on nodes that have long been unreachable."""
        return set(self.sizes).difference(*(host.copies for host in self.hosts.values() if not host.is_away))

    def add_copy(self, blob: str, id: MemberId, role: CopyRole) -> None:
        """Record that a node has stored a copy of a blob. `role` says whether the copy is needed or redundant."""
        host = self.hosts.setdefault(id, Host())
        host.untold.pop(blob, None)
        if blob not in self.sizes:  # released during the upload
            self.release_copy(blob, id)
            return
        host.copies[blob] = role
        self._assign_roles(blob)
        self._on_change(id)

    def lose_copy(self, blob: str, id: MemberId) -> None:
        """Record that a node does not have a blob any more."""
        if id in self.hosts and self.hosts[id].copies.pop(blob, None) is not None:
            self.review(blob)

    def distrust_copy(self, blob: str, id: MemberId) -> None:
        """Record that a node has sent wrong bytes of a blob."""
        if id in self.hosts and blob in self.hosts[id].copies:
            self._set_role(blob, id, CopyRole.DAMAGED)
            self.review(blob)

    def release_copy(self, blob: str, id: MemberId) -> None:
        """Have a node delete its copy of a blob, if it has one."""
        host = self.hosts.setdefault(id, Host())
        host.copies.pop(blob, None)
        host.untold[blob] = CopyRole.RELEASED
        self._on_change(id)

    def release(self, blob: str) -> None:
        """Forget a blob, and have its copies deleted."""
        self.sizes.pop(blob, None)
        self.unchecked.discard(blob)
        for id in self.list_copies(blob):
            self.release_copy(blob, id)

    def review(self, blob: str) -> None:
        """Choose again which copy of a spilled blob must not be evicted, and queue a check of the number of copies."""
        if blob in self.sizes:
            self._assign_roles(blob)
            self.unchecked.add(blob)

    def take_renewal(self, id: MemberId, uploading: Container[str]) -> RenewSpill:
        """Build the next `RenewSpill` message, which keeps this instance's spilled blobs on node `id` from expiring.

        The message also carries queued changes, which are dequeued: blobs to delete, and copies to mark as needed or
        redundant. If the node does not answer, those changes may be lost, so the caller must list the node's blobs and
        then call `repeat_roles`. The deletion of a blob in `uploading` stays queued, because it could remove the new
        copy.
        """
        untold = self.hosts[id].untold
        due = (blob for blob, role in untold.items() if role is not CopyRole.RELEASED or blob not in uploading)
        told = {blob: untold.pop(blob) for blob in list(itertools.islice(due, MAX_SPILL_NAMES))}

        def select(*roles: CopyRole) -> tuple[str, ...]:
            return tuple(blob for blob, role in told.items() if role in roles)

        return RenewSpill(
            lease=self.lease,
            released=select(CopyRole.RELEASED),
            spare=select(CopyRole.SPARE, CopyRole.DAMAGED),
            needed=select(CopyRole.NEEDED),
        )

    def repeat_roles(self, id: MemberId) -> None:
        """Queue the role (needed or redundant) of each spilled blob on node `id`, to be sent to that node again.

        A storage node forgets the roles when it restarts.
        """
        host = self.hosts[id]
        host.untold.update(host.copies)

    def dump(self) -> str:
        """Return the blobs and their copies as JSON."""
        copies = {id: {blob: role.name for blob, role in host.copies.items()} for id, host in self.hosts.items()}
        return json.dumps({"lease": self.lease, "sizes": self.sizes, "copies": copies}, separators=(",", ":"))

    def load(self, text: str) -> None:
        """Add the spilled blobs and their locations from `text`, the JSON that `dump` has returned.

        Raise ValueError if the text is malformed, or was written for another data directory (`lease`).
        """
        try:
            raw = json.loads(text)
            lease = raw["lease"]
            sizes = {blob: int(size) for blob, size in raw["sizes"].items()}
            copies = {id: {blob: CopyRole[role] for blob, role in held.items()} for id, held in raw["copies"].items()}
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise ValueError(f"not a record of spilled pages: {error!r}") from error
        if lease != self.lease:
            raise ValueError(f"the record of spilled pages belongs to lease {lease}, not to lease {self.lease}")
        self.sizes.update(sizes)
        self.unchecked.update(sizes)
        for id, held in copies.items():
            self.hosts.setdefault(id, Host()).copies.update(held)
            self._on_change(id)

    def _assign_roles(self, blob: str) -> None:
        for place, id in enumerate(self.list_dependable(blob)):
            self._set_role(blob, id, CopyRole.SPARE if place else CopyRole.NEEDED)

    def _set_role(self, blob: str, id: MemberId, role: CopyRole) -> None:
        host = self.hosts[id]
        if host.copies[blob] is not role:
            host.copies[blob] = role
            host.untold[blob] = role
            self._on_change(id)
