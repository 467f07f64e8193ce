"""Decide how a volume grows: by expanding its PVCs, or by adding page nodes if the PVCs cannot grow.

Each pass decides from the live PVCs alone. All PVCs should be as large as the largest one, so a pass completes any
expansion that a crashed operator left unfinished.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.quantities import format_bytes, parse_bytes
from borealis_engine.contract.status import StorageStatus
from borealis_engine.contract.volume import Member, MemberId, VolumeConfig

from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.disks import Disk, read_disks, share_used
from borealis_operator.plan.storage.pages import judge_pages

GROW_AT: Final = 0.75  # PVCs are expanded when the fullest one reaches this usage
AIM: Final = 0.6  # maximum usage after an expansion; some providers expand a disk only once in six hours
STEP: Final = 10 << 30
SMALL: Final = 5  # a claim below one step grows by a fifth of itself
MIB: Final = 1 << 20
RESERVES: Final = 256 * MIB  # with more free space, a writer that is still read-only no longer enlarges the claims
ADD_AT: Final = 0.7  # a zone gets a page node at this average usage; its fullest node uses more
SPARE: Final = 0.63  # maximum usage of a zone after page nodes are added


@dataclass(frozen=True, slots=True, kw_only=True)
class Growth:
    """How large the volume's disks should be now, and how many."""

    size: int = 0  # bytes that each claim is to ask for; 0: claims stay as they are
    zones: tuple[str, ...] = ()  # one entry for each page node to add, naming its zone
    reason: str = ""  # why the volume grows further in this pass; empty if it does not
    blocker: str = ""  # what keeps claims and storage nodes from growing; empty if one of them can
    failure: str = ""  # which claims Kubernetes fails to enlarge, and why; empty if there are none
    under_way: bool = False  # claims are being enlarged, or page nodes take over their blobs


def read_newcomers(facts: Facts, config: VolumeConfig) -> Iterator[Member]:
    """Yield a configuration entry for each new page node (page-only storage node) that so far has only its PVC."""
    known = {node.id for node in config.storage_nodes}
    for name, claim in facts.claims.items():
        if claim.page_zone and claim.member and claim.member not in known and not claim.deleting:
            id = MemberId(claim.member)
            inherits = MemberId(claim.inherits)
            yield Member(id=id, name=name, zone=claim.page_zone, weight=0, inherits=inherits)


def decide_growth(facts: Facts) -> Growth:
    """Decide whether to expand the PVCs or add page nodes now, or explain why neither is possible."""
    if facts.volume is None or not facts.volume.config.sealed:
        return Growth()
    config = facts.volume.config
    disks = read_disks(facts, facts.volume.config)
    if not disks:
        return Growth()
    if fixed := _describe_fixed(facts, disks):
        return _decide_nodes(facts, config, disks, fixed)
    asked = max(disk.claim.asked_bytes for disk in disks)
    limit = _limit(facts)
    failures = [disk.failure for disk in disks if disk.failure]
    failure = f"{failures[0]} (and {len(failures) - 1} more)" if len(failures) > 1 else "".join(failures)
    spared = len(config.members) - config.write_quorum  # claims that may fail to grow while the others continue
    hindrance = failure if len(failures) > spared else _describe_limit(asked, limit)
    if hindrance:
        size = asked if limit is None else min(asked, limit)
        return replace(_decide_nodes(facts, config, disks, hindrance), size=size, failure=failure)
    fullest = max(disks, key=lambda disk: disk.demand)
    if fullest.demand < GROW_AT * asked and not _stops_writer(facts, fullest, asked):
        return Growth(size=asked, failure=failure, under_way=any(disk.growing for disk in disks))
    reason = f"{fullest.node.name} has used {fullest.used / asked:.0%} of {format_bytes(asked)}"
    if fullest.incoming >= MIB:
        reason += f", and needs {format_bytes(fullest.incoming // MIB * MIB)} for the next page image"
    if fullest.status and fullest.status.spill_headroom:
        reason += ", and instances spill pages to it"
    size = choose_size(asked, fullest.demand, limit=limit)
    return Growth(size=size, reason=reason, failure=failure, under_way=True)


def _stops_writer(facts: Facts, disk: Disk, asked: int) -> bool:
    """Return whether a claim is too small for the writer, whose reserves can exceed the share above GROW_AT."""
    status = facts.writer.instance_status if facts.writer else None
    return status is not None and bool(status.full) and asked - disk.used < RESERVES


def _decide_nodes(facts: Facts, config: VolumeConfig, disks: Sequence[Disk], hindrance: str) -> Growth:
    """Decide whether to add page nodes. `hindrance` is the reason why the PVCs cannot be expanded."""
    if few := _describe_few_nodes(facts, config, disks):
        return Growth(blocker=f"{hindrance}, and {few}")
    nodes = (*config.page_nodes, *read_newcomers(facts, config))
    if config.joining or any(not node.weight for node in nodes) or not is_settled(facts, config):
        return Growth(under_way=bool(nodes))  # the last ones have yet to take over their blobs
    zones = _find_crowded(facts, config, disks)
    return Growth(zones=zones, reason=hindrance if zones else "", under_way=bool(zones))


def choose_size(size: int, used: int, *, limit: int | None) -> int:
    """Return the next PVC size: grown in steps until `used` is within the target fill ratio, up to `limit`."""
    step = STEP if size >= STEP else max(size // SMALL, MIB)
    steps = max(1, math.ceil((used / AIM - size) / step))
    wanted = size + steps * step
    return (wanted if limit is None else min(wanted, limit)) // MIB * MIB


def count_nodes(config: VolumeConfig, zone: str) -> int:
    """Count the storage nodes of a zone. A page node and its replacement count as one."""
    shares = {node.inherits or node.id for node in config.page_nodes if node.zone == zone}
    return len(shares) + sum(1 for member in config.members if member.zone == zone)


def is_settled(facts: Facts, config: VolumeConfig) -> bool:
    """Whether rebalancing is complete: each storage node has exactly the page blobs that `config` assigns to it."""
    pods = {pod.name: pod.storage_status for pod in facts.storage_pods}
    known = [pods.get(node.name) for node in config.page_keepers]
    return all(s and has_counted(s, config) and not s.pages_missing and not s.pages_leaving for s in known)


def has_counted(status: StorageStatus, config: VolumeConfig) -> bool:
    """Whether a storage node's counts of missing and surplus blobs refer to this revision of the configuration."""
    return status.pages_revision >= config.revision


def _find_crowded(facts: Facts, config: VolumeConfig, disks: Sequence[Disk]) -> tuple[str, ...]:
    """Return one zone name for each page node to add; empty unless the storage nodes of some zone are filling up.

    A large volume needs several new nodes at a time to keep up with its growth.
    """
    zones = sorted({member.zone for member in config.members})
    by_zone = {zone: [disk for disk in disks if disk.node.zone == zone] for zone in zones}
    used = max(share_used(each) for each in by_zone.values())
    if used < ADD_AT:
        return ()
    limit = facts.cluster.spec.storage.max_nodes
    wanted = {zone: max(1, math.ceil(len(by_zone[zone]) * (used / SPARE - 1))) for zone in zones}
    return tuple(zone for zone in zones for _ in range(min(wanted[zone], limit - count_nodes(config, zone))))


def _describe_fixed(facts: Facts, disks: Sequence[Disk]) -> str:
    """Return why Kubernetes cannot expand the PVCs at all; empty if it can."""
    if facts.storage_classes is None:
        return facts.nodes_error or "the operator may not read StorageClasses (install its ClusterRole again)"
    names = sorted({disk.claim.class_name for disk in disks} - {c.name for c in facts.storage_classes if c.grows})
    if not names:
        return ""
    return f"StorageClass {names[0]} does not let claims grow" if names[0] else "the claims have no StorageClass"


def _describe_limit(asked: int, limit: int | None) -> str:
    if limit is None or asked < limit // MIB * MIB:
        return ""
    return f"spec.storage.maxSize ({format_bytes(limit)}) is reached"


def _describe_few_nodes(facts: Facts, config: VolumeConfig, disks: Sequence[Disk]) -> str:
    """Return why adding a page node is not allowed or would not help; empty if one can be added."""
    limit = facts.cluster.spec.storage.max_nodes
    if config.development:
        return "a development cluster gets no further storage nodes"
    if all(count_nodes(config, zone) >= limit for zone in {member.zone for member in config.members}):
        return f"spec.storage.maxNodesPerZone ({limit}) is reached"
    backlog = judge_pages(facts).backlog  # the next image frees it, but needs space for its pages first
    logs = (disk.used - disk.status.page_bytes - disk.status.spilled_bytes for disk in disks if disk.status)
    retained = sum(max(0, log - backlog) for log in logs)
    if 2 * retained > sum(disk.used + disk.incoming for disk in disks):
        return "the transaction log fills them, not pages (status.volume shows what retains it)"
    return ""


def _limit(facts: Facts) -> int | None:
    """Return the size in bytes up to which a storage PVC may be expanded; None if there is no limit."""
    size = facts.cluster.spec.storage.max_size
    return parse_bytes(size) if size else None
