"""Plan the actions that grow or shrink a volume: expanding PVCs, and creating or deleting the PVCs of page nodes.

Each pass plans only the actions that have not taken effect yet, and posts a Kubernetes Event after the action. So an
operator that restarts after a crash repeats neither a completed action nor its Event.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.quantities import format_bytes
from borealis_engine.contract.volume import Member, MemberId, VolumeConfig

from borealis_operator.api.claim import CLAIM
from borealis_operator.api.names import ANNOTATION_ENLARGED, storage_name
from borealis_operator.plan.actions import Action, Announce, Create, Delete, InOrder, Patch, SetClaim
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.only_copy import may_have_writers_files
from borealis_operator.plan.storage.assessment import StorageAssessment
from borealis_operator.plan.storage.configuration import member_id
from borealis_operator.plan.storage.disks import read_disks
from borealis_operator.plan.storage.hosts import has_place
from borealis_operator.plan.storage.member_health import MemberHealth
from borealis_operator.plan.storage.membership import claim_size, next_ordinal
from borealis_operator.plan.storage.page_nodes import is_dispensable, is_leaving, is_new, share_of
from borealis_operator.plan.storage.replacement import Stay, is_due
from borealis_operator.render.objects import rfc3339
from borealis_operator.render.pods import render_pvc

BOUND: Final = "Bound"  # Kubernetes enlarges no other claims


def growth_steps(a: StorageAssessment, config: VolumeConfig) -> Iterator[Action]:
    """Expand PVCs, send the storage nodes their new size, and add or remove page nodes (page-only storage nodes)."""
    yield from _enlarge(a, config)
    yield from _set_claims(a.facts, config)
    if isinstance(a.decision, Stay):  # a change of the membership takes the next number for its own claim
        yield from _add_page_nodes(a, config)
    yield from _remove_page_nodes(a, config)


def _enlarge(a: StorageAssessment, config: VolumeConfig) -> Iterator[Action]:
    """Expand every bound PVC to the common target size."""
    size = a.space.growth.size
    disks = [disk for disk in read_disks(a.facts, config) if disk.claim.phase == BOUND]
    behind = [disk for disk in disks if disk.claim.bytes >= disk.claim.asked_bytes < size]  # one step after the other
    if not behind:
        return
    body = {
        "metadata": {"annotations": {ANNOTATION_ENLARGED: rfc3339(a.facts.now)}},
        "spec": {"resources": {"requests": {"storage": format_bytes(size)}}},
    }
    patches = [Patch(kind=CLAIM, name=disk.node.name, body=body) for disk in behind]
    why = a.space.growth.reason or "they are to be as large as the others"
    names = ", ".join(disk.node.name for disk in behind)
    message = f"claims grow from {behind[0].claim.size} to {format_bytes(size)}: {why} ({names})"
    yield InOrder(parts=(*patches, Announce(reason="ClaimsEnlarged", message=message)))


def _set_claims(facts: Facts, config: VolumeConfig) -> Iterator[Action]:
    """Send each storage node the size of its PVC, because many volume types do not enforce that size.

    Also free the spilled pages of a writer whose files are gone. A node keeps them until a later epoch has log, but on
    a full volume the next writer needs that very space to replay.
    """
    has_no_files = not any(map(may_have_writers_files, facts.instance_pods))
    sizes = {disk.node.name: disk.claim.bytes for disk in read_disks(facts, config)}
    for pod in facts.storage_pods:
        size = sizes.get(pod.name)
        status = pod.storage_status
        if not size or status is None:
            continue
        frees_orphans = has_no_files and status.orphaned_bytes > 0
        if status.claim != size or frees_orphans:
            yield SetClaim(pod=pod, size=size, frees_orphans=frees_orphans)


def _add_page_nodes(a: StorageAssessment, config: VolumeConfig) -> Iterator[Action]:
    """Create the PVCs of new and replacement page nodes. The next pass adds them to the configuration."""
    facts = a.facts
    number = next_ordinal(a.facts, config)
    if not facts.cluster.spec.image:
        return
    wanted = [(zone, MemberId(""), a.space.growth.reason) for zone in a.space.growth.zones if has_place(facts, zone)]
    lost = [old for old in _find_lost(a, config) if has_place(facts, old.member.zone, old=old)]
    wanted += [(old.member.zone, share_of(old.member), f"{old.member.name} {old.problem}") for old in lost]
    for ordinal, (zone, inherits, reason) in enumerate(wanted, number):
        name = storage_name(facts.cluster.name, ordinal)
        node = Member(id=member_id(facts.entropy, ordinal), name=name, zone=zone, weight=0, inherits=inherits)
        claim = Create(manifest=render_pvc(facts.cluster, node, size=claim_size(facts), pages=True))
        message = f"{name} is added as a page node in zone {zone}: {reason}"
        yield InOrder(parts=(claim, Announce(reason="PageNodeAdded", message=message, warning=bool(inherits))))


def _find_lost(a: StorageAssessment, config: VolumeConfig) -> Iterator[MemberHealth]:
    """Yield the failed page nodes (page-only storage nodes) to replace now, at most one at a time in each zone."""
    busy = {node.zone for node in config.page_nodes if is_new(node)}
    serving = {node.id for node in config.page_nodes if node.weight}
    for health in a.page_nodes:
        due = is_due(health, a.facts.cluster.spec.storage.replacement_delay_s)
        if health.member.id in serving and due and health.member.zone not in busy:
            busy.add(health.member.zone)
            yield health


def _remove_page_nodes(a: StorageAssessment, config: VolumeConfig) -> Iterator[Action]:
    """Delete the pod and PVC of each drained page node. Its configuration entry is removed after the PVC."""
    for health in a.page_nodes:
        name = health.member.name
        entry = next((n for n in config.page_nodes if n.id == health.member.id), None)
        if entry is None or not is_leaving(entry) or not is_dispensable(a.facts, config, health):
            continue
        live = [(kind, a.facts.live(kind, name)) for kind in ("Pod", CLAIM)]
        doomed = [(kind, o["metadata"]["uid"]) for kind, o in live if o and not o["metadata"].get("deletionTimestamp")]
        if doomed:
            message = f"{name} is removed from zone {entry.zone}: other storage nodes have all that it held"
            deletions = (Delete(kind=kind, name=name, uid=uid) for kind, uid in doomed)
            yield InOrder(parts=(*deletions, Announce(reason="PageNodeRemoved", message=message)))
