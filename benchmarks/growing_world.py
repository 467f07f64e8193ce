"""Storage nodes that keep blobs, without disks: the world around the operator in `benchmarks.growth`.

The engine's own placement says where blobs belong.
"""

from collections import defaultdict
from dataclasses import dataclass, field, replace
from operator import mul
from typing import Final

from borealis_engine.contract.status import StorageStatus
from borealis_engine.contract.volume import Member, VolumeConfig
from borealis_engine.volume.core import placement
from borealis_engine.volume.core.placement import largest_blob
from borealis_operator.observe.testing import FakeWorld

GIB: Final = 1 << 30
ZONES: Final = ("a", "b", "c")
LOG: Final = GIB  # that each of the six members keeps
FEWEST: Final = 5000  # blobs of a volume that is still small


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """Where each blob belongs by one configuration."""

    homes: list[frozenset[str]] = field(default_factory=list)  # by blob: ids of nodes
    blobs: dict[str, set[int]] = field(default_factory=lambda: defaultdict(set))  # by id of the node


@dataclass(slots=True, kw_only=True)
class PagedWorld(FakeWorld):
    """Storage nodes that keep blobs, beside everything else that `FakeWorld` does."""

    final: int  # bytes that the volume will have
    most: int  # about so many blobs make up the volume then; a real one has more, which lie more evenly
    pace: float = 0.1  # part of its claim that a node fetches in one step
    sizes: list[int] = field(default_factory=list)  # bytes of each blob
    held: dict[str, set[int]] = field(default_factory=lambda: defaultdict(set))  # by id of the node
    dead: set[str] = field(default_factory=set)  # zones without power
    moved: int = 0  # bytes that nodes have fetched from each other
    late: int = 0  # bytes that were written while the node was away on which they belong
    _layouts: dict[object, Layout] = field(default_factory=dict)  # the last ones, by what they depend on
    _lots: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))  # by key of the node and blob
    _chosen: dict[object, list[str]] = field(default_factory=lambda: defaultdict(list))  # by nodes of the zone and blob

    def write(self, config: VolumeConfig, size: int) -> None:
        """Write new blobs of `size` bytes in all, each to its places; nodes that are down lack them."""
        unit = max(largest_blob(config), min(sum(self.sizes) // FEWEST, self.final // self.most))
        for _ in range(-(-size // unit)):
            self.sizes.append(unit)
        layout = self.lay_out(config)
        running = {status.member for status in self.nodes().values()}
        for blob in range(len(self.sizes) - -(-size // unit), len(self.sizes)):
            for home in layout.homes[blob] & running:
                self.held[home].add(blob)
            self.late += len(layout.homes[blob] - running) * unit

    def shrink(self) -> None:
        """Have a quarter of the blobs take no room any more."""
        self.sizes[::4] = [0] * len(self.sizes[::4])

    def lay_out(self, config: VolumeConfig) -> Layout:
        """Return where each blob belongs by a configuration."""
        nodes = tuple((node.zone, str(node.id), key, node.weight) for key, node in placement.keys(config))
        layout = self._layouts.pop(nodes, None) or Layout()
        self._layouts = dict([*self._layouts.items()][-1:]) | {nodes: layout}
        if (first := len(layout.homes)) < len(self.sizes):
            chosen = [self._choose(tuple(node[1:] for node in nodes if node[0] == zone))[first:] for zone in ZONES]
            for blob, homes in enumerate(map(frozenset, zip(*chosen, strict=True)), first):
                layout.homes.append(homes)
                for home in homes:
                    layout.blobs[home].add(blob)
        return layout

    def _choose(self, nodes: tuple[tuple[str, str, int], ...]) -> list[str]:
        """Return which node of a zone keeps each blob: the one that `placement.places` returns.

        What was drawn is kept for as long as the volume lives, because all of it anew would take minutes.
        """
        chosen = self._chosen[nodes]
        blobs = len(self.sizes)
        for _, key, _ in nodes:
            lots = self._lots[key]
            lots.extend(placement.draw(f"{blob:064x}", key, 1) for blob in range(len(lots), blobs))
        weights = [weight for *_, weight in nodes]
        for lots_of_one in zip(*(self._lots[key][len(chosen) : blobs] for _, key, _ in nodes), strict=True):
            weighted = [*map(mul, lots_of_one, weights, strict=True)]
            chosen.append(nodes[weighted.index(max(weighted))][0])
        return chosen

    def nodes(self) -> dict[str, StorageStatus]:
        """Return the statuses of the storage nodes that run, by uid of the pod."""
        return {
            uid: status
            for uid, status in self.statuses.items()
            if isinstance(status, StorageStatus) and uid not in self.unplugged
        }

    def run(self) -> None:
        """Let everything move on by one step."""
        FakeWorld.run(self)
        zones = {
            o["metadata"]["uid"]: o["metadata"]["annotations"]["borealis.dev/zone"]
            for (kind, _, _), o in self.kube.objects.items()
            if kind == "Pod"
        }
        self.unplugged = {uid: 1.0 for uid in self.statuses if zones[uid] in self.dead}
        running = {status.member for status in self.nodes().values()}
        for uid, status in self.nodes().items():
            self.statuses[uid] = self._keep(status, self.configs[uid], running)

    def _keep(self, status: StorageStatus, config: VolumeConfig, running: set[str]) -> StorageStatus:
        """Let one node fetch and drop blobs, and return its status after that."""
        layout = self.lay_out(config)
        held = self.held[status.member]
        zone = _find(config, status.member).zone
        budget = int((status.claim or 10 * GIB) * self.pace)
        missing = layout.blobs[status.member] - held
        leaving = held - layout.blobs[status.member]
        for blob in sorted(missing):
            if budget <= 0:
                break
            if any(blob in self.held[other] for other in running):
                held.add(blob)
                missing.discard(blob)
                budget -= self.sizes[blob]
                self.moved += self.sizes[blob]
        zones = {str(node.id): node.zone for node in config.storage_nodes}
        for blob in tuple(leaving):
            if all(blob in self.held[home] and home in running for home in layout.homes[blob] if zones[home] == zone):
                held.discard(blob)
                leaving.discard(blob)
        pages = sum(map(self.sizes.__getitem__, held))
        is_member = any(member.id == status.member for member in config.members)
        return replace(
            status,
            page_bytes=pages,
            bytes_used=pages + (LOG if is_member else 0),
            bytes_free=1 << 60,
            pages_missing=len(missing),
            pages_leaving=len(leaving),
            pages_revision=config.revision,
        )

    async def push_volume(self, uid: str, config: VolumeConfig) -> None:
        """Send the volume configuration to a pod; a storage node counts its blobs by it in the next step."""
        before = self.statuses[uid]
        await FakeWorld.push_volume(self, uid, config)
        after = self.statuses[uid]
        if isinstance(before, StorageStatus) and isinstance(after, StorageStatus):
            self.statuses[uid] = replace(
                after, pages_revision=before.pages_revision, pages_leaving=before.pages_leaving
            )


def _find(config: VolumeConfig, member: str) -> Member:
    return next(node for node in config.storage_nodes if node.id == member)
