"""Keep the cluster's place in a global database in the volume's configuration (decision 100).

Invariant: a configuration never loses that place, so no omission in a manifest makes a writer of a secondary.
A change of the role raises the generation, and so does a rebuild. So does the end of a handover: a ConfigMap that is
put back from before the grant must not give the switchover up, and write again.
"""

from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.mandates import Move, MoveKind, MoveRequest, Stay, decide_move
from borealis_engine.contract.regions import GlobalConfig, Mandate, RelayState
from borealis_engine.contract.status import Role
from borealis_engine.contract.versions import Level
from borealis_engine.contract.volume import WRITE_QUORUM, Generation, Lsn, Pin, VolumeConfig

from borealis_operator.api.pods.gateway import FIELD, GlobalSpec
from borealis_operator.plan.actions import Action, Announce
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.restarts import find_outdated
from borealis_operator.plan.storage.configuration import later_generations
from borealis_operator.plan.storage.pages import judge_pages
from borealis_operator.plan.storage.rebuild import plan_rebuild
from borealis_operator.plan.storage.space import ACKS, Space

LOG_SHARE: Final = 4  # log for an absent region may take a quarter of the smallest claim
WARNINGS: Final = (MoveKind.ABANDONED, MoveKind.FAILED_OVER, MoveKind.REFUSED)
# Why a secondary is unfit. They have no details, because each change costs a revision
NO_ROOM: Final = "its storage nodes are full; see its condition StorageSpace"
NO_QUORUM: Final = f"fewer than {WRITE_QUORUM} of its storage nodes work; see its condition StorageHealthy"
NO_SUCCESSOR: Final = "it has no reader that serves and could become the writer; see `borealis status` there"


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionsPlan:
    """What becomes of the cluster's place in this pass."""

    config: GlobalConfig | None
    steps: tuple[Action, ...] = ()  # that follow the write of the configuration
    refusal: str = ""  # why `spec.global` cannot hold
    waits_for: str = ""  # why its request is not carried out yet
    rebuild: str = ""  # what a rebuild that is due waits for


def read_global(facts: Facts) -> GlobalSpec | None:
    """Return `spec.global`; None also while a field of it is wrong, since half a request may mean another one."""
    cluster = facts.cluster
    return None if is_unread(facts) else cluster.spec.regions


def is_unread(facts: Facts) -> bool:
    """Return whether `spec.global` has a wrong field. All that it has asked for before stays then."""
    return any(field.startswith(FIELD) for field in facts.cluster.wrong_fields)


def begin_regions(asked: GlobalSpec, *, joins: bool) -> GlobalConfig:
    """Return the first place of a cluster: that of a secondary if it `joins`, else that of the primary."""
    request = asked.request
    if joins:
        mandate = Mandate(primary="" if request.primary == asked.region else request.primary)
    else:
        mandate = Mandate(term=request.term, primary=asked.region)
    return GlobalConfig(region=asked.region, mandate=mandate, heeded=request.term, seeded=not joins, peers=asked.peers)


def plan_regions(facts: Facts, config: VolumeConfig, space: Space) -> RegionsPlan:
    """Decide the next step of a sealed volume."""
    asked, known = read_global(facts), config.regions
    if known is None:
        return RegionsPlan(config=None) if asked is None else _admit(facts, asked)
    known = replace(known, unfit=_judge_fitness(facts, known, space))
    if asked is not None and asked.region != known.region:  # it asks for nothing, and other regions are still heard
        plan = _plan_move(facts, config, _follow_gateway(facts, known), None)
        remedy = f"remove {FIELD}, and add it again with region {known.region}"  # the CRD refuses a direct change
        return replace(plan, refusal=f"{FIELD}.region cannot change: {remedy}")
    known = _follow_gateway(facts, _follow_spec(facts, known, asked))
    return _plan_move(facts, config, known, asked.request if asked else None)


def _judge_fitness(facts: Facts, known: GlobalConfig, space: Space) -> str:
    """Say why a secondary could not write. An operator that has only begun to listen keeps the last verdict."""
    if known.mandate.primary == known.region:
        return ""
    if space.full:
        return NO_ROOM
    if sum(1 for pod in facts.member_pods if pod.storage_status and pod.storage_status.state in ACKS) < WRITE_QUORUM:
        why, pods = NO_QUORUM, facts.member_pods
    elif not any(pod.serves(Role.READER) and not pod.cannot_write for pod in facts.instance_pods):
        why, pods = NO_SUCCESSOR, facts.instance_pods
    else:
        return ""
    return known.unfit if any(pod.runs_unheard for pod in pods) else why


def _plan_move(facts: Facts, config: VolumeConfig, known: GlobalConfig, request: MoveRequest | None) -> RegionsPlan:
    if later_generations(config, facts.storage_pods):
        return RegionsPlan(config=known, waits_for="storage nodes know a later configuration: see StorageHealthy")
    move = decide_move(known, request, facts.gateway_status, generation=config.generation, now=facts.now)
    backtracks = [each.name for each in facts.backtracks if each.is_open]
    if isinstance(move, Move) and move.kind is MoveKind.BEGUN and backtracks:
        move = Stay(waits_for=f"Backtrack {backtracks[0]} is not done")
    if isinstance(move, Move):
        event = Announce(reason=move.kind.value, message=move.message, warning=move.kind in WARNINGS)
        return RegionsPlan(config=replace(move.config, keep={}), steps=(event,))
    rebuild = plan_rebuild(facts, config, known)
    return RegionsPlan(config=rebuild.config, steps=rebuild.steps, waits_for=move.waits_for, rebuild=rebuild.waits_for)


def _admit(facts: Facts, asked: GlobalSpec) -> RegionsPlan:
    """Make a cluster that has a database of its own the primary of a global one."""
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
        return RegionsPlan(config=None, waits_for=f"{unheard[0]} has not been heard yet")
    return RegionsPlan(config=begin_regions(asked, joins=False))


def _follow_spec(facts: Facts, known: GlobalConfig, asked: GlobalSpec | None) -> GlobalConfig:
    """Take peers and bound from the spec. A secondary without a spec keeps its own."""
    if asked is not None:
        return replace(known, peers=asked.peers, max_rpo=asked.max_rpo_s)
    return replace(known, peers=(), max_rpo=0.0) if known.writes and not is_unread(facts) else known


def _follow_gateway(facts: Facts, known: GlobalConfig) -> GlobalConfig:
    pod, seen = facts.gateway, facts.gateway_status
    return replace(known, gateway=pod.ip if pod else "", seeded=known.seeded or (seen is not None and seen.seeded))


def apply_regions(config: VolumeConfig, regions: GlobalConfig | None, *, before: VolumeConfig) -> VolumeConfig:
    """Return `config`, which follows the written one `before`, with the planned place."""
    if regions == config.regions:
        return config
    after = replace(config, regions=regions, revision=max(config.revision, before.revision + 1))
    if after.rebuilds != config.rebuilds:
        after = replace(after, pins=(), backup_pins=config.backup_pins and ())
    if _describe_role(after) != _describe_role(config):
        after = replace(after, generation=Generation(config.generation + 1))
    return after


def _describe_role(config: VolumeConfig) -> tuple[bool, bool, int]:
    """Return all that stays the same within one generation."""
    return config.is_secondary, config.regions is not None and config.regions.handover is not None, config.rebuilds


def peer_pins(facts: Facts, config: VolumeConfig) -> tuple[Pin, ...]:
    """Return a pin for each other region that may go on from this volume's log, up to a bound.

    A pin moves only when that frees an image, so a region that follows costs few revisions.
    """
    if config.regions is None:
        return ()
    pages, seen = judge_pages(facts), facts.gateway_status
    present, pins = {pin.name: pin.lsn for pin in config.pins or ()}, list[Pin]()
    bound = (min(member.weight for member in config.members) << 30) // LOG_SHARE
    for peer in config.regions.peers:
        name, status = f"Region/{peer.name}", seen.find_peer(peer.name) if seen else None
        report, lsn = status.report if status else None, present.get(name, Lsn(0))
        if report is not None and report.state in (RelayState.DIVERGED, RelayState.OUTDATED):
            continue
        needs = min(report.tip.end, pages.durable) if report and report.tip.end and pages.durable else lsn
        if not 0 < lsn <= needs or any(lsn < image.end_lsn <= needs for image in pages.images):
            lsn = Lsn(needs)
        if lsn and pages.durable - needs <= bound:
            pins.append(Pin(name=name, lsn=lsn))
    return tuple(pins)
