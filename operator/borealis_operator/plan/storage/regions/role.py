"""Maintain the cluster's role in a global database, as stored in the volume configuration.

Invariant: the role is never removed from the configuration, so omitting `spec.global` from a manifest cannot make a
secondary writable. A role change, a rebuild and the end of a region switchover each increment the configuration's
generation. A ConfigMap restored from before another region became the primary is thus recognized as outdated, and
cannot make this region cancel the switchover and resume writing.

See docs/design/regions.md#regions.
"""

from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.mandates import Move, MoveKind, MoveRequest, Stay, decide_move
from borealis_engine.contract.operations import Operation
from borealis_engine.contract.regions import (
    UNFIT_MESSAGES,
    GlobalConfig,
    Handover,
    Mandate,
    PeerRegion,
    RegionReport,
    RelayState,
    UnfitReason,
    read_unfit_reason,
)
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import Generation, Lsn, Pin, VolumeConfig

from borealis_operator.api.pods.gateway import FIELD, PEERS, GlobalSpec
from borealis_operator.api.retention import split_names
from borealis_operator.plan.actions import Action, Announce
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import Agenda
from borealis_operator.plan.lifecycle.departure import choose_announcement
from borealis_operator.plan.lifecycle.readers import is_sound_reader
from borealis_operator.plan.lifecycle.requests import REPLICATING, is_unread, read_global
from borealis_operator.plan.restarts import find_outdated
from borealis_operator.plan.storage.configuration import later_generations
from borealis_operator.plan.storage.pages import judge_pages
from borealis_operator.plan.storage.regions.rebuild import plan_rebuild
from borealis_operator.plan.storage.space import ACKS, Space

LOG_SHARE: Final = 4  # log for an absent region may take a quarter of the smallest claim
WARNINGS: Final = (MoveKind.ABANDONED, MoveKind.FAILED_OVER, MoveKind.REFUSED)


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionsPlan:
    """The cluster's global database configuration after this pass, with the follow-up actions and wait reasons."""

    config: GlobalConfig | None
    steps: tuple[Action, ...] = ()  # that follow the write of the configuration
    refusal: str = ""  # why `spec.global` is rejected
    waits_for: str = ""  # why its request is not carried out yet
    rebuild: str = ""  # what a rebuild that is due waits for


def begin_regions(asked: GlobalSpec, *, joins: bool) -> GlobalConfig:
    """Return a cluster's initial global configuration: as a secondary if it `joins`, otherwise as the primary."""
    request = asked.request
    if joins:
        mandate = Mandate(primary="" if request.primary == asked.region else request.primary)
    else:
        mandate = Mandate(term=request.term, primary=asked.region)
    return GlobalConfig(region=asked.region, mandate=mandate, heeded=request.term, seeded=not joins, peers=asked.peers)


def plan_regions(facts: Facts, config: VolumeConfig, space: Space, agenda: Agenda) -> RegionsPlan:
    """Plan the next change of the cluster's role in its global database. The volume must already be in service."""
    asked = read_global(facts)
    known = config.regions
    if known is None:
        return RegionsPlan(config=None) if asked is None else _admit(facts, asked)
    reason = _judge_fitness(facts, known, space, agenda)
    operation = agenda.current.kind.value if agenda.current else ""
    known = replace(known, unfit=UNFIT_MESSAGES.get(reason, ""), unfit_reason=str(reason), operation=operation)
    known = replace(known, announced=(known.announced or facts.now) if reason == UnfitReason.DELETING else 0.0)
    if asked is not None and asked.region != known.region:  # ignore the request, but keep following the other regions
        plan = _plan_move(facts, config, _follow_gateway(facts, agenda, known), None, agenda)
        remedy = f"remove {FIELD}, and add it again with region {known.region}"  # the CRD refuses a direct change
        return replace(plan, refusal=f"{FIELD}.region cannot change: {remedy}")
    known = _follow_gateway(facts, agenda, _follow_spec(facts, known, asked))
    return _plan_move(facts, config, known, asked.request if asked else None, agenda)


def _judge_fitness(facts: Facts, known: GlobalConfig, space: Space, agenda: Agenda) -> str:
    """Return why this region could not become the primary, as an `UnfitReason`; empty if it could.

    Right after the operator starts, the previous reason is kept until the pods have reported.
    """
    if leaving := choose_announcement(facts, known, agenda):
        return leaving
    if known.mandate.primary == known.region:
        return ""
    if space.full:
        return UnfitReason.STORAGE_FULL
    if (
        sum(1 for pod in facts.member_pods if pod.storage_status and pod.storage_status.state in ACKS)
        < facts.write_quorum
    ):
        why = UnfitReason.NO_QUORUM
        pods = facts.member_pods
    elif not known.seeded:
        return UnfitReason.NOT_SEEDED
    elif not any(map(is_sound_reader, facts.instance_pods)):
        why = UnfitReason.NO_SUCCESSOR
        pods = facts.instance_pods
    else:
        return ""
    return read_unfit_reason(known) if any(pod.runs_unheard for pod in pods) else why


def _plan_move(
    facts: Facts, config: VolumeConfig, known: GlobalConfig, request: MoveRequest | None, agenda: Agenda
) -> RegionsPlan:
    if later_generations(config, facts.storage_pods):
        return RegionsPlan(config=known, waits_for="storage nodes know a later configuration: see StorageHealthy")
    movable = replace(known, handover=None) if known.drains else known
    move = decide_move(movable, request, facts.gateway_status, generation=config.generation, now=facts.now)
    if isinstance(move, Move) and move.kind is MoveKind.BEGUN and not agenda.find_running(Operation.REGION_SWITCHOVER):
        wait = agenda.waits.get(Operation.REGION_SWITCHOVER)
        move = Stay(waits_for=wait.message if wait else "")
    if isinstance(move, Move):
        event = Announce(reason=move.kind.value, message=move.message, warning=move.kind in WARNINGS)
        return RegionsPlan(config=replace(move.config, keep={}, granting=move.kind is MoveKind.GRANTED), steps=(event,))
    if known.writes and (deletion := agenda.find_running(Operation.DELETE)) and deletion.step == REPLICATING:
        drain = Handover(to="", generation=config.generation + 1, since=facts.now)
        return RegionsPlan(config=replace(known, handover=drain))
    if agenda.find_wait(Operation.REBUILD):
        return RegionsPlan(config=known, waits_for=move.waits_for)
    rebuild = plan_rebuild(facts, config, known)
    return RegionsPlan(config=rebuild.config, steps=rebuild.steps, waits_for=move.waits_for, rebuild=rebuild.waits_for)


def _admit(facts: Facts, asked: GlobalSpec) -> RegionsPlan:
    """Make an existing standalone cluster the primary region of a global database."""
    if asked.request.primary != asked.region:
        refusal = (
            f"{FIELD}.primary is {asked.request.primary}, but this cluster has a database of its own: a secondary "
            f"must be a new DBCluster that begins with {FIELD}"
        )
        return RegionsPlan(config=None, refusal=refusal)
    if older := find_older(facts.pods, Level.REGIONS):
        return RegionsPlan(config=None, waits_for=f"{older[0]} is of an older release: restart the cluster's pods")
    doubtful = [pod for pod in facts.pods if pod.runs_unheard]
    if unheard := [pod.name for pod in (*doubtful, *find_outdated(facts, facts.pods)) if pod.agent.status is None]:
        return RegionsPlan(config=None, waits_for=f"{unheard[0]} has not reported its status yet")
    return RegionsPlan(config=begin_regions(asked, joins=False))


def _follow_spec(facts: Facts, known: GlobalConfig, asked: GlobalSpec | None) -> GlobalConfig:
    """Update the configuration's peers and RPO limit from `spec.global`. If it is unset, a secondary keeps both."""
    if asked is not None:
        return replace(known, peers=asked.peers, max_rpo=asked.max_rpo_s)
    return replace(known, peers=(), max_rpo=0.0) if (known.writes or known.drains) and not is_unread(facts) else known


def _follow_gateway(facts: Facts, agenda: Agenda, known: GlobalConfig) -> GlobalConfig:
    pod = facts.gateway
    seen = facts.gateway_status
    reports = {peer.name: peer.report for peer in seen.peers if peer.report} if seen else {}
    deleted = tuple(peer.name for peer in known.peers if _is_deleted(facts, peer, reports.get(peer.name)))
    # A stop or deletion that has found no database to back up does not check again
    ending = agenda.find_running(Operation.DELETE, Operation.STOP)
    confirmed = any(report.mandate.rank >= known.mandate.rank for report in reports.values())
    awaited = known.find_peer(known.mandate.primary) is not None and known.mandate.primary not in deleted
    return replace(
        known,
        gateway=pod.ip if pod else "",
        seeded=known.seeded or (seen is not None and seen.seeded and not ending),
        granting=known.granting and awaited and not confirmed,
        deleted_peers=deleted,
    )


def _is_deleted(facts: Facts, peer: PeerRegion, report: RegionReport | None) -> bool:
    """Return whether a peer region has announced that its cluster is being deleted.

    A peer that is recreated under the same name has a new certificate, so the old announcement does not apply to it.
    """
    if facts.regions is None or peer not in facts.regions.peers:
        return False
    if report and facts.is_gateway_current:
        return read_unfit_reason(report) == UnfitReason.DELETING
    return peer.name in facts.regions.deleted_peers


def apply_regions(config: VolumeConfig, regions: GlobalConfig | None, *, before: VolumeConfig) -> VolumeConfig:
    """Return `config` with the planned global configuration. `before` is the configuration as last written."""
    if regions == config.regions:
        return config
    after = replace(config, regions=regions, revision=max(config.revision, before.revision + 1))
    if after.rebuilds != config.rebuilds:
        after = replace(after, pins=(), backup_pins=config.backup_pins and ())
    if _describe_role(after) != _describe_role(config):
        after = replace(after, generation=Generation(config.generation + 1))
    return after


def _describe_role(config: VolumeConfig) -> tuple[bool, int, int]:
    """Return the region settings of a volume configuration whose change requires incrementing its generation."""
    handover = config.regions.handover if config.regions else None
    return config.is_secondary, handover.generation if handover else 0, config.rebuilds


def peer_pins(facts: Facts, config: VolumeConfig) -> tuple[Pin, ...]:
    """Return a pin for each peer region, so that the volume retains the log that the peer needs, up to a size limit.

    Moving a pin rewrites the volume configuration, so a pin advances only when that allows a page image to be deleted.
    A region that was removed from the spec keeps its pin for an hour, so that the user can revert the edit.
    """
    if config.regions is None:
        return ()
    pages = judge_pages(facts)
    seen = facts.gateway_status
    present = {pin.name: pin.lsn for pin in config.pins or ()}
    pins = list[Pin]()
    bound = (min(member.weight for member in config.members) << 30) // LOG_SHARE
    regions = [peer.name for peer in config.regions.peers]
    regions += sorted(split_names(facts.retention.in_force.get(PEERS, "")).difference(regions))
    for region in regions:
        name = f"Region/{region}"
        status = seen.find_peer(region) if seen else None
        report = status.report if status else None
        lsn = present.get(name, Lsn(0))
        if report is not None and report.state in (RelayState.DIVERGED, RelayState.OUTDATED):
            continue
        needs = min(report.tip.end, pages.durable) if report and report.tip.end and pages.durable else lsn
        if not 0 < lsn <= needs or any(lsn < image.end_lsn <= needs for image in pages.images):
            lsn = Lsn(needs)
        if lsn and pages.durable - needs <= bound:
            pins.append(Pin(name=name, lsn=lsn))
    return tuple(pins)
