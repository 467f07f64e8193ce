"""Change the volume's membership one step at a time, and clean up after former members.

A new member's PVC is created before the configuration lists that member. So a listed member without a PVC has lost its
disk, regardless of when the operator crashed, and no second disk is ever formatted for the same member ID. The next
configuration is written only once four members have adopted the current one.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from borealis_engine.contract.quantities import parse_bytes
from borealis_engine.contract.volume import Generation, Joining, Member, MemberId, VolumeConfig

from borealis_operator.api.claim import CLAIM
from borealis_operator.api.labels import is_owned
from borealis_operator.api.names import storage_name
from borealis_operator.plan.actions import Announce, Create, Delete
from borealis_operator.plan.compatibility import INCOMPATIBLE, find_incompatible
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.configuration import describe_later, disk_ids, member_id
from borealis_operator.plan.storage.hosts import has_place
from borealis_operator.plan.storage.member_health import MemberHealth
from borealis_operator.plan.storage.replacement import (
    Begin,
    Complete,
    GiveUp,
    Grow,
    MembershipDecision,
    Stay,
    decide_addition,
    decide_joining,
    decide_replacement,
    is_due,
)
from borealis_operator.plan.storage.zones import choose_next_zone
from borealis_operator.render.pods import render_pvc


@dataclass(frozen=True, slots=True, kw_only=True)
class MembershipChange:
    """A change of the volume's members: the new configuration, the PVC to create first, and the Event to post."""

    config: VolumeConfig
    claim: Create | None
    event: Announce


def decide_membership(
    facts: Facts, members: Sequence[MemberHealth], joining: MemberHealth | None
) -> MembershipDecision:
    """Decide whether to add or replace a storage node. Nothing changes until all initial disks are formatted."""
    if facts.volume is None or not facts.volume.config.sealed:
        return Stay()
    config = facts.volume.config
    delay = facts.cluster.spec.storage.replacement_delay_s
    if config.joining is None or joining is None:
        schedulable = {m.member.id for m in members if is_due(m, delay) and has_place(facts, m.member.zone, old=m)}
        decision: MembershipDecision = decide_replacement(members, delay=delay, schedulable=schedulable)
        if decision == Stay() and len(members) < facts.cluster.spec.storage.members:
            decision = decide_addition(members, choose_next_zone(facts, config))
    else:
        old = next((m for m in members if m.member.id == config.joining.replaces), None)
        far = is_far(joining, members)
        decision = decide_joining(old, joining, generation=int(config.generation), delay=delay, far=far)
        if isinstance(decision, Complete) and old and _awaits_spill(old, members):
            decision = Stay(reason=f"the writer moves its spilled pages off {old.member.name}, which needs free space")
    if isinstance(decision, Stay):
        return decision
    if isinstance(decision, Begin | Grow) and not facts.cluster.spec.image:
        return Stay(reason="the operator has no engine image for the version that runs")
    if isinstance(decision, Begin | Grow) and find_incompatible(facts):
        return Stay(reason=f"it is not replaced while {INCOMPATIBLE}")
    if is_adopted(facts, config):
        return decision
    waits = f"four storage nodes must first adopt configuration {config.generation}"
    return Stay(reason=describe_later(config, facts.pods) or waits)


def _awaits_spill(old: MemberHealth, members: Sequence[MemberHealth]) -> bool:
    """Whether a member that is being replaced still has pages of the writer, and no other member needs a repair."""
    return old.status is not None and old.status.protected_bytes > 0 and all(each.good for each in members)


def is_adopted(facts: Facts, config: VolumeConfig) -> bool:
    """Whether four members use this configuration's membership generation, and no storage node knows a later one.

    A later generation means that the ConfigMap was restored from a backup, and may not list the current members.
    """
    known = {p.name: int(s.generation) for p in facts.storage_pods if (s := p.storage_status)}
    adopted = sum(1 for m in config.members if known.get(m.name) == config.generation)
    return adopted >= config.write_quorum and max(known.values()) <= config.generation


def is_far(new: MemberHealth, members: Sequence[MemberHealth]) -> bool:
    """Whether a replacement storage node has already copied more than half of the log."""
    known = [m.status for m in members if m.status]
    end = max((s.durable_lsn for s in known), default=0)
    start = min((s.log_start for s in known if s.log_start), default=0)
    held = new.status.flush_lsn if new.status else 0
    return bool(held) and end > start and (held - start) * 2 > end - start


def plan_change(facts: Facts, config: VolumeConfig, decision: MembershipDecision) -> MembershipChange | None:
    """Turn a decision to add or replace a storage node into a configuration change; None if nothing changes.

    `config` is the current volume configuration, with up-to-date pod addresses.
    """
    match decision:
        case Begin():
            return _begin(facts, config, decision.old.member, decision.old.member.zone, decision.reason)
        case Grow():
            return _begin(facts, config, None, decision.zone, decision.reason)
        case Complete():
            return _complete(facts, config, decision)
        case GiveUp():
            return _give_up(config, decision)
        case Stay():
            return None


def _begin(facts: Facts, config: VolumeConfig, old: Member | None, zone: str, reason: str) -> MembershipChange:
    number = next_ordinal(facts, config)
    name = storage_name(facts.cluster.name, number)
    weight = (old or config.members[0]).weight
    member = Member(id=member_id(facts.entropy, number), name=name, zone=zone, weight=weight)
    joint = replace(_next(config), joining=Joining(member=member, replaces=old.id if old else MemberId("")))
    claim = Create(manifest=render_pvc(facts.cluster, member, size=claim_size(facts)))
    if old is None:
        event = Announce(reason="AdditionStarted", message=f"{name} is added in zone {zone}: {reason}")
    else:
        message = f"{name} takes the place of {old.name} in zone {zone}: {reason}"
        event = Announce(reason="ReplacementStarted", message=message, warning=True)
    return MembershipChange(config=joint, claim=claim, event=event)


def _complete(facts: Facts, config: VolumeConfig, decision: Complete) -> MembershipChange:
    assert config.joining
    new = replace(config.joining.member, disk_id=disk_ids(facts.pods)[config.joining.member.id])
    after = _next(config).admit(new)
    if old := _name_replaced(config):
        message = f"{new.name} has taken the place of {old}: {decision.reason}"
        event = Announce(reason="ReplacementCompleted", message=message)
    else:
        event = Announce(
            reason="AdditionCompleted", message=f"the volume has {len(after.members)} copies: {decision.reason}"
        )
    return MembershipChange(config=after, claim=None, event=event)


def _give_up(config: VolumeConfig, decision: GiveUp) -> MembershipChange:
    assert config.joining
    old = _name_replaced(config)
    outcome = f"does not take the place of {old}" if old else "is not added"
    message = f"{config.joining.member.name} {outcome}: {decision.reason}"
    event = Announce(reason="ReplacementGivenUp", message=message, warning=True)
    return MembershipChange(config=replace(_next(config), joining=None), claim=None, event=event)


def _name_replaced(config: VolumeConfig) -> str:
    return next((m.name for m in config.members if config.joining and m.id == config.joining.replaces), "")


def _next(config: VolumeConfig) -> VolumeConfig:
    return replace(config, generation=Generation(config.generation + 1), revision=config.revision + 1)


def next_ordinal(facts: Facts, config: VolumeConfig) -> int:
    """Return the number for a new storage node's name: one above any used by a member, pod or PVC, even terminating."""
    names = [node.name for node in config.storage_nodes] + [p.name for p in facts.storage_pods]
    names += [name for kind, name in facts.objects if kind == CLAIM]
    form = _name_form(facts)
    return 1 + max(int(found[1]) for name in names if (found := form.fullmatch(name)))


def claim_size(facts: Facts) -> str:
    """Return the size for a new storage PVC: that in the spec, or that of the largest existing PVC if it is larger."""
    claims = [facts.claim(member.name) for member in (facts.volume.config.members if facts.volume else ())]
    return max([facts.cluster.spec.storage.size, *(c.size for c in claims if c and c.size)], key=_bytes)


def _bytes(size: str) -> int:
    try:
        return parse_bytes(size)
    except ValueError:
        return 0


def clear_up(facts: Facts) -> Iterator[Delete]:
    """Delete the pods and PVCs of storage nodes that are no longer members of the volume.

    An object is deleted only if its owner and name show that the operator created it, and only once four members use a
    configuration without that storage node. The PVCs of page nodes are never deleted here: see page_nodes.py.
    """
    if facts.volume is None or not facts.volume.config.sealed or not is_adopted(facts, facts.volume.config):
        return
    kept = {node.name for node in facts.volume.config.storage_nodes}
    kept |= {name for name, claim in facts.claims.items() if claim.page_zone}
    for pod in facts.storage_pods:
        if pod.name not in kept and not pod.terminating and _is_own(facts, "Pod", pod.name):
            yield Delete(kind="Pod", name=pod.name, uid=pod.uid)
    for kind, name in sorted(facts.objects):
        if kind != CLAIM or name in kept or not _is_own(facts, CLAIM, name):
            continue
        metadata = facts.objects[kind, name]["metadata"]
        if not metadata.get("deletionTimestamp"):
            yield Delete(kind=CLAIM, name=name, uid=metadata["uid"])


def _is_own(facts: Facts, kind: str, name: str) -> bool:
    live = facts.live(kind, name)
    return bool(_name_form(facts).fullmatch(name)) and live is not None and is_owned(live, facts.cluster.uid)


def _name_form(facts: Facts) -> re.Pattern[str]:
    return re.compile(re.escape(storage_name(facts.cluster.name, 0)[:-1]) + r"([0-9]{1,6})")
