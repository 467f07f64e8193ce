"""Manage the life cycle of page nodes, which store pages but no log, and let a volume outgrow its members' PVCs.

The list of page nodes in the volume configuration is derived from their PVCs. A configuration that was restored from a
backup therefore regains its page nodes, and none is deleted for being unlisted. Page nodes do not vote in elections, so
adding or removing one changes only the configuration's revision, and not its membership generation.

| stage | in the configuration | ends when |
|---|---|---|
| new | weight 0, no disk id | its disk is formatted |
| in service | a weight | a successor takes over its part of the blobs, or it is to be removed |
| leaving | weight 0, a disk id | none of its data is needed; its pod and PVC are deleted, and then its entry |
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from borealis_engine.contract.volume import Member, MemberId, VolumeConfig

from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.disks import Disk, read_disks
from borealis_operator.plan.storage.growth import GROW_AT, Growth, has_counted, read_newcomers
from borealis_operator.plan.storage.member_health import Fate, MemberHealth
from borealis_operator.plan.storage.pages import judge_pages
from borealis_operator.plan.storage.replacement import is_due

Health = Mapping[MemberId, MemberHealth]
GIB: Final = 1 << 30
DRIFT: Final = 1.25  # how far a weight may be from its claim's size: each correction may move blobs


def share_of(node: Member) -> MemberId:
    """Return the ID that determines which blobs a page node stores. A replacement inherits its predecessor's."""
    return node.inherits or node.id


def is_new(node: Member) -> bool:
    """Whether a page node has yet to format its disk."""
    return not node.weight and not node.disk_id


def is_leaving(node: Member) -> bool:
    """Whether a page node (page-only storage node) is being drained of its blobs before its removal."""
    return not node.weight and bool(node.disk_id)


def weigh_claim(size: int) -> int:
    """Return a storage node's weight in the distribution of page blobs: its PVC's size in GiB, at least 1."""
    return max(1, round(size / GIB))


def advance_page_nodes(
    facts: Facts, config: VolumeConfig, judged: Sequence[MemberHealth], growth: Growth
) -> VolumeConfig:
    """Return the configuration with its page nodes and weights brought up to date; unchanged if they already are."""
    health = {each.member.id: each for each in judged}
    serving = _choose_serving(facts, config, health)
    there = [node for node in config.page_nodes if node.weight or facts.claim(node.name)]
    nodes = [_advance_node(node, health, serving=node.id in serving) for node in there]
    entered = any(after.weight and not before.weight for before, after in zip(there, nodes, strict=True))
    return _weigh(facts, replace(config, page_nodes=(*nodes, *read_newcomers(facts, config))), growth, exact=entered)


def _advance_node(node: Member, health: Health, *, serving: bool) -> Member:
    """Return a page node's configuration entry, updated with its disk ID and whether it should store blobs.

    A node that enters service gets the provisional weight 1. `_weigh` later sets the weight from the PVC's size.
    """
    status = health[node.id].status if node.id in health else None
    disk_id = status.disk_id if status and is_new(node) and _is_formatted(health[node.id]) else node.disk_id
    return replace(node, disk_id=disk_id, weight=(node.weight or 1) if serving else 0)


def _choose_serving(facts: Facts, config: VolumeConfig, health: Health) -> set[MemberId]:
    """Return the page nodes that should store blobs from now on. A node and its replacement never both do."""
    unwanted = set(find_unwanted(facts, config))
    serving = {share_of(node): node.id for node in config.page_nodes if node.weight}
    for node in config.page_nodes:
        judged = health.get(node.id)
        if is_new(node) and judged and _is_formatted(judged) and node.id not in unwanted:
            serving[share_of(node)] = node.id  # a successor takes over
        elif is_leaving(node) and judged and judged.fate is Fate.GOOD and node.id not in unwanted:
            serving.setdefault(share_of(node), node.id)  # its removal was called off
    return set(serving.values()) - set(_choose_leaving(facts, config, unwanted))


def _is_formatted(health: MemberHealth) -> bool:
    return health.good and health.fate is not Fate.LOST


def find_unwanted(facts: Facts, config: VolumeConfig) -> Iterator[MemberId]:
    """Yield the page nodes to remove: those with a drain annotation on their PVC, or beyond `maxNodesPerZone`."""
    claims = {node.id: facts.claim(node.name) for node in config.page_nodes}
    marked = {id for id, claim in claims.items() if claim and claim.drain}
    yield from marked
    for zone in {member.zone for member in config.members}:
        members = sum(1 for member in config.members if member.zone == zone)
        rest = [node for node in config.page_nodes if node.zone == zone and node.id not in marked]
        shares = list(dict.fromkeys(share_of(node) for node in rest))
        surplus = shares[max(0, facts.cluster.spec.storage.max_nodes - members) :]
        yield from (node.id for node in rest if share_of(node) in surplus)


def _choose_leaving(facts: Facts, config: VolumeConfig, unwanted: set[MemberId]) -> Iterator[MemberId]:
    """Yield the `unwanted` page nodes whose blobs should now start moving to other storage nodes.

    Each zone empties one page node at a time, the newest first, and only if its remaining storage nodes have space.
    """
    for zone in {member.zone for member in config.members}:
        nodes = [node for node in config.page_nodes if node.zone == zone]
        if any(not node.weight for node in nodes):
            continue
        chosen = next((node for node in reversed(nodes) if node.id in unwanted), None)
        if chosen and has_space_without(facts, config, chosen):
            yield chosen.id


def has_space_without(facts: Facts, config: VolumeConfig, node: Member) -> bool:
    """Whether the pages of page node `node` fit on the other storage nodes of its zone, without expanding their PVCs.

    Those nodes also need space for the next page image, which is assumed to be at least as large as the log that it
    replaces.
    """
    disks = [disk for disk in read_disks(facts, config) if disk.node.zone == node.zone]
    own = next((disk.status for disk in disks if disk.node.id == node.id), None)
    others = [disk for disk in disks if disk.node.id != node.id and disk.node.weight]
    if own is None or any(disk.status is None for disk in others):
        return False
    next_image = max(judge_pages(facts).backlog * config.zone_copies, sum(disk.incoming for disk in disks))
    needed = sum(replace(disk, incoming=0).demand for disk in others) + own.page_bytes + own.spilled_bytes + next_image
    return needed < GROW_AT * sum(disk.claim.bytes for disk in others)


def is_dispensable(facts: Facts, config: VolumeConfig, node: MemberHealth) -> bool:
    """Whether a page node that is being removed can be deleted now, because none of its data is still needed.

    Every remaining storage node must have all blobs that are assigned to it. The page node must also have no blobs left
    to hand over and no spilled pages of an instance, unless it is lost or has long been unhealthy.
    """
    pods = {pod.name: pod.storage_status for pod in facts.storage_pods}
    known = [pods.get(each.name) for each in config.page_keepers]
    if not all(s and has_counted(s, config) and not s.pages_missing for s in known):
        return False
    if not node.good and is_due(node, facts.cluster.spec.storage.replacement_delay_s):
        return True
    status = node.status
    return status is not None and has_counted(status, config) and not status.pages_leaving and not status.spilled_bytes


def _weigh(facts: Facts, config: VolumeConfig, growth: Growth, *, exact: bool) -> VolumeConfig:
    """Return the configuration with each storage node's weight, its share of the blobs, set to its PVC's size in GiB.

    Changing relative weights moves blobs between nodes. So all weights change together, only once one is far off, and a
    PVC counts with the size that it is being expanded to. `exact` forces the update, for when a node enters service.
    """
    disks = read_disks(facts, config)
    sizes = {disk.node.id: weigh_claim(_expect_size(disk, growth.size)) for disk in disks}
    weighted = [node for node in config.storage_nodes if node.weight and node.id in sizes]
    if not exact and all(1 / DRIFT <= sizes[node.id] / node.weight <= DRIFT for node in weighted):
        return config

    def weigh(node: Member) -> Member:
        return replace(node, weight=sizes.get(node.id, node.weight)) if node.weight else node

    joining = config.joining and replace(config.joining, member=weigh(config.joining.member))
    members, page_nodes = (tuple(map(weigh, nodes)) for nodes in (config.members, config.page_nodes))
    return replace(config, members=members, joining=joining, page_nodes=page_nodes)


def _expect_size(disk: Disk, size: int) -> int:
    """Return a PVC's expected size after an expansion to `size`, or its current size if the expansion has failed."""
    return disk.claim.bytes if disk.failure else max(disk.claim.asked_bytes, size)
