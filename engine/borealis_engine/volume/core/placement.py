"""Assigns each blob to storage nodes: one node per zone, or two if the volume keeps six page copies.

Within a zone, each node gets a score from the blob's name and its own weight, and the highest score wins (weighted
rendezvous hashing). An added node therefore takes over its share of the blobs, and no other blob moves. A member's hash
key is its index among the six, and a page node's key is its ID. A successor inherits the key, so a replacement moves
only the blobs that were lost.
"""

import math
from collections import defaultdict
from collections.abc import Callable, Iterator
from hashlib import blake2b
from typing import Final

from borealis_engine.contract.volume import Member, MemberId, VolumeConfig

MIB: Final = 1 << 20
LEAST_BLOB: Final = 4 * MIB
LARGEST_BLOB: Final = 256 * MIB


def places(blob: str, config: VolumeConfig) -> tuple[Member, ...]:
    """Return the storage nodes that keep `blob`, grouped by zone, with the highest rendezvous hash score first."""
    return tuple(member for ranked in _draw_lots(blob, config).values() for member in ranked[: config.zone_copies])


def keeps(node: MemberId, config: VolumeConfig) -> Callable[[str], bool]:
    """Return a function that tells whether a blob belongs on `node`, as `places` does.

    It scores only the node's own zone, because the node calls it for every blob of every image.
    """
    drawing = list(keys(config))
    zone = next((member.zone for _, member in drawing if member.id == node), None)
    rivals = [(key, member.weight, member.id) for key, member in drawing if member.zone == zone]
    wanted = config.zone_copies

    def belongs(blob: str) -> bool:
        drawn = sorted(((draw(blob, key, weight), key, id) for key, weight, id in rivals), reverse=True)
        return any(id == node for _, _, id in drawn[:wanted])

    return belongs


def rank(blob: str, config: VolumeConfig) -> dict[str, tuple[Member, ...]]:
    """Return the storage nodes of each zone, in order of preference for storing `blob`.

    Nodes that are being drained or replaced come last. No blob is assigned to them any more, but they may still hold a
    copy.
    """
    emptied = [node for node in (*config.members, *config.page_nodes) if node not in config.page_keepers]
    ranked = _draw_lots(blob, config)
    return {zone: (*nodes, *(node for node in emptied if node.zone == zone)) for zone, nodes in ranked.items()}


def largest_blob(config: VolumeConfig) -> int:
    """Return the maximum size of a new blob: 1/2048 of the smallest PVC, clamped to between 4 and 256 MiB.

    Blobs must be small relative to a disk, because a few large blobs would be distributed unevenly
    (docs/design/storage-nodes.md#blob-placement). A node's weight is its PVC size in GiB, so 1/2048 of the PVC is half
    the weight in MiB.
    """
    return min(max(min(node.weight for node in config.page_keepers) * MIB // 2, LEAST_BLOB), LARGEST_BLOB)


def _draw_lots(blob: str, config: VolumeConfig) -> dict[str, tuple[Member, ...]]:
    """Return each zone's nodes that store blobs, ordered by their rendezvous hash score for `blob`."""
    drawn = defaultdict[str, list[tuple[float, str, Member]]](list)
    for key, member in keys(config):
        drawn[member.zone].append((draw(blob, key, member.weight), key, member))
    return {zone: tuple(member for _, _, member in sorted(each, reverse=True)) for zone, each in drawn.items()}


def keys(config: VolumeConfig) -> Iterator[tuple[str, Member]]:
    """Yield the rendezvous hash key and the node, for each node that stores blobs."""
    keepers = config.page_keepers
    members = len(config.next_members)
    yield from ((f"{place}", member) for place, member in enumerate(keepers[:members]))
    yield from ((node.inherits or node.id, node) for node in keepers[members:])


def draw(blob: str, key: str, weight: int) -> float:
    number = int.from_bytes(blake2b(f"{blob}/{key}".encode(), digest_size=8).digest(), "big")
    return -weight / math.log((number + 1) / (2**64 + 2))
