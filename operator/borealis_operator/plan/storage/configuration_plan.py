"""Plan a pass's single write to the volume's ConfigMap, and choose the configuration that the pass works with."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.formats import FormatTooNew
from borealis_engine.contract.quantities import parse_bytes
from borealis_engine.contract.volume import SPILL_LIMIT, VolumeConfig, parse

from borealis_operator.api.claim import CLAIM
from borealis_operator.api.cluster import SPILL_LIMIT_FIELD
from borealis_operator.api.errors import StateBroken
from borealis_operator.api.fields import Manifest, section
from borealis_operator.api.names import ANNOTATION_VOLUME, VOLUME_KEY, volume_name
from borealis_operator.plan.actions import Action, Announce, Create, InOrder, Patch, Replace
from borealis_operator.plan.facts import Facts, Volume
from borealis_operator.plan.lifecycle.agenda import Agenda
from borealis_operator.plan.storage.configuration import VolumeSettings, advance_config, make_config, rebuild_config
from borealis_operator.plan.storage.consumers import find_consumed_from
from borealis_operator.plan.storage.key_ring import choose_key_ring
from borealis_operator.plan.storage.level import choose_level
from borealis_operator.plan.storage.loans import wanted_loans, wanted_origin_backup, wanted_origins
from borealis_operator.plan.storage.member_health import MemberHealth
from borealis_operator.plan.storage.membership import plan_change
from borealis_operator.plan.storage.page_nodes import advance_page_nodes, weigh_claim
from borealis_operator.plan.storage.pins import wanted_backup_pins, wanted_pins
from borealis_operator.plan.storage.regions.role import (
    RegionsPlan,
    apply_regions,
    begin_regions,
    peer_pins,
    plan_regions,
)
from borealis_operator.plan.storage.replacement import MembershipDecision
from borealis_operator.plan.storage.snapshot_images import choose_snapshot_due, find_snapshots_in_use
from borealis_operator.plan.storage.space import Space
from borealis_operator.plan.storage.window import undo_pins, version_pins, window_pins
from borealis_operator.plan.storage.zones import find_candidates
from borealis_operator.render.objects import render_volume

DISKS: Final = 4  # the default limit is at least so many times an instance's disk


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigurationPlan:
    """The volume configuration that this pass works with, and the writes that store it."""

    config: VolumeConfig | None  # None: it cannot be made yet, or it is lost and `problem` says so
    writes: tuple[Action, ...] = ()
    problem: StateBroken | None = None
    regions: RegionsPlan = RegionsPlan(config=None)  # noqa: RUF009 - it is frozen


def plan_configuration(
    facts: Facts, decision: MembershipDecision, page_nodes: Sequence[MemberHealth], space: Space, agenda: Agenda
) -> ConfigurationPlan:
    """Plan the next write of the volume configuration.

    The write creates it, recovers it after a loss, changes its members, or updates its addresses and settings.
    """
    if facts.volume is None:
        return _make_volume(facts)
    return _advance_volume(facts, facts.volume, decision, page_nodes, space, agenda)


def _advance_volume(
    facts: Facts,
    volume: Volume,
    decision: MembershipDecision,
    page_nodes: Sequence[MemberHealth],
    space: Space,
    agenda: Agenda,
) -> ConfigurationPlan:
    settings = _find_settings(facts, volume.config, space)
    cluster = facts.cluster
    config = advance_config(volume.config, facts.storage_pods, settings)
    if config.sealed and (grown := advance_page_nodes(facts, config, page_nodes, space.growth)) != config:
        config = replace(grown, revision=max(config.revision, volume.config.revision + 1))
    if not volume.config.sealed:
        return _write_next(facts, volume, config, decision)
    regions = plan_regions(facts, config, space, agenda)
    placed = apply_regions(config, regions.config, before=volume.config)
    if placed.rebuilds != config.rebuilds and config.backup_pins is not None:
        placed = replace(placed, earlier_pins=(*config.earlier_pins, config.backup_pins))
    if placed.generation == config.generation:
        plan = _write_next(facts, volume, placed, decision)
    else:
        write = Replace(manifest=render_volume(cluster, placed, resource_version=volume.resource_version))
        plan = ConfigurationPlan(config=placed, writes=(write,))
    return replace(plan, writes=(*plan.writes, *regions.steps), regions=regions)


def _write_next(facts: Facts, volume: Volume, config: VolumeConfig, decision: MembershipDecision) -> ConfigurationPlan:
    """Plan the update of the volume's ConfigMap, including any change of members or of the wrapped key ring."""
    cluster = facts.cluster
    if change := plan_change(facts, config, decision):
        write = Replace(manifest=render_volume(cluster, change.config, resource_version=volume.resource_version))
        # This pass continues with the old membership. The next pass reads the new one.
        claims = (change.claim,) if change.claim else ()
        return ConfigurationPlan(config=volume.config, writes=(InOrder(parts=(*claims, write, change.event)),))
    if (ring := choose_key_ring(facts, config)) != config.key_ring:
        # This pass continues without the ring: if its write fails, the next pass may choose another one
        config = replace(config, key_ring=ring, revision=max(config.revision, volume.config.revision + 1))
        write = Replace(manifest=render_volume(cluster, config, resource_version=volume.resource_version))
        event = _announce_ring(config, rotated=volume.config.key_ring is not None)
        return ConfigurationPlan(config=volume.config, writes=(InOrder(parts=(write, event)),))
    if config == volume.config:
        return ConfigurationPlan(config=config)
    write = Replace(manifest=render_volume(cluster, config, resource_version=volume.resource_version))
    return ConfigurationPlan(config=config, writes=(write,))


def _announce_ring(config: VolumeConfig, *, rotated: bool) -> Announce:
    assert config.key_ring is not None
    message = f"the volume's data keys are wrapped under {config.kms_key_id}, version {config.key_ring.version}"
    return Announce(reason="KeyRotated" if rotated else "KeyRingCreated", message=message)


def _find_settings(facts: Facts, config: VolumeConfig, space: Space) -> VolumeSettings:
    spec = facts.cluster.spec
    origins = wanted_origins(facts, config)
    backup = wanted_origin_backup(facts, config)
    held = wanted_backup_pins(facts.snapshots, facts.needed_snapshots, config) if spec.backup else ()
    return VolumeSettings(
        replay_target_s=spec.storage.replay_target_s,
        paced_by_cost=spec.storage.paced_by_cost,
        back_pressure=spec.storage.back_pressure,
        spill_limit=choose_spill_limit(facts, config),
        level=choose_level(facts, config),
        pins=(
            *wanted_pins(facts.snapshots, config, in_use=find_snapshots_in_use(facts)),
            *window_pins(facts, config, space),
            *undo_pins(facts),
            *version_pins(facts, config, space),
            *peer_pins(facts, config),
        ),
        binlog_retention_s=spec.binlog_retention_s,
        consumed_from=find_consumed_from(facts, config, space),
        backup_pins=held[-1] if held else None,
        earlier_pins=held[:-1],
        loans=wanted_loans(facts, config),
        snapshot_due=choose_snapshot_due(facts, config),
        origins=origins,
        origin_backup=backup,
        copy_on_write=bool((origins or backup) and spec.source and spec.source.copy_on_write),
    )


def _make_volume(facts: Facts) -> ConfigurationPlan:
    """Plan the creation of the volume's ConfigMap, for a new cluster or after it was lost or damaged.

    A lost or damaged configuration is recovered from the members' own copies.
    """
    cluster = facts.cluster
    name = volume_name(facts.cluster.name)
    live = facts.live("ConfigMap", name)
    begun = facts.storage_pods or any(kind == CLAIM for kind, _ in facts.objects)
    if not live and not begun and not cluster.status.epoch:  # never reinitialize a cluster that had a writer
        if facts.nodes_error:  # the choice of zones is permanent, so wait until the nodes are known
            return ConfigurationPlan(config=None)
        config = _make_first_config(facts)
        return ConfigurationPlan(
            config=config, writes=(Create(manifest=render_volume(cluster, config, resource_version="")),)
        )
    if too_new := _describe_too_new(live):  # it is not damaged, so it must not be made again
        return ConfigurationPlan(config=None, problem=StateBroken(f"ConfigMap {name!r}: {too_new}"))
    rebuilt = rebuild_config({**_read_copies(facts), **facts.remembered}, cluster.volume_id)
    if rebuilt is None:
        problem = StateBroken(
            f"ConfigMap {name!r} with the volume's membership is {'damaged' if live else 'gone'}, and "
            f"{facts.write_quorum} storage nodes that agree on it are needed to make it again, "
            f"of which {len(facts.remembered)} answer; "
            "have their pods run, or restore it from a backup: a new one would disown the data"
        )
        return ConfigurationPlan(config=None, problem=problem)
    version = live["metadata"]["resourceVersion"] if live else ""
    manifest = render_volume(cluster, rebuilt, resource_version=version)
    message = f"ConfigMap {name!r} was {'damaged' if live else 'gone'}; it is made again as the storage nodes hold it"
    write = Replace(manifest=manifest) if live else Create(manifest=manifest)
    event = Announce(reason="VolumeConfigRebuilt", message=message, warning=True)
    return ConfigurationPlan(config=rebuilt, writes=(write, event))


def copy_steps(facts: Facts, *, stopped: bool) -> Iterator[Patch]:
    """Copy the volume configuration into PVC annotations while the cluster is `stopped`, and remove it otherwise.

    A lost ConfigMap is normally recovered from the running storage nodes, and a stopped cluster has none. The copies
    must be removed before the configuration changes again, so that an outdated copy is never used.
    """
    if facts.volume is None:
        return
    wanted = facts.volume.config.to_json() if stopped else None
    for member in facts.volume.config.members:
        if (claim := facts.claim(member.name)) and claim.configuration != wanted:
            yield Patch(kind=CLAIM, name=member.name, body={"metadata": {"annotations": {ANNOTATION_VOLUME: wanted}}})


def _read_copies(facts: Facts) -> dict[str, VolumeConfig]:
    """Return the copies of the volume configuration that a stopped cluster keeps in PVC annotations, by member ID.

    Malformed copies are skipped. The result has the same form as `Facts.remembered`.
    """
    found: dict[str, VolumeConfig] = {}
    for name, claim in facts.claims.items():
        try:
            config = parse(claim.configuration or "")
        except ValueError:  # the caller needs four of them, and reports if it has fewer
            continue
        found |= {member.id: config for member in config.members if member.name == name}
    return found


def _make_first_config(facts: Facts) -> VolumeConfig:
    """Return a new volume's configuration, including the spec settings that can never change afterwards."""
    cluster = facts.cluster
    spec = facts.cluster.spec
    config = make_config(
        cluster.name,
        cluster.volume_id,
        find_candidates(facts),
        entropy=facts.entropy,
        named_zones=spec.availability_zones,
        instance_hosts=facts.instance_hosts,
        page_copies=spec.storage.page_copies,
        weight=weigh_claim(parse_bytes(spec.storage.size)),
        members=spec.storage.members,
    )
    if spec.regions is not None:
        config = replace(config, regions=begin_regions(spec.regions, joins=spec.regions.joins))
    return replace(config, kms_key_id=spec.kms_key.id, kms_secret=spec.kms_key.secret) if spec.kms_key else config


def _describe_too_new(live: Manifest | None) -> str:
    """Return an error message if the volume's ConfigMap, `live`, has a format that only a later release can read.

    Otherwise return an empty string, even if the ConfigMap is missing or damaged.
    """
    try:
        parse(str(section(live or {}, "data").get(VOLUME_KEY)))
    except ValueError as error:
        return str(error) if isinstance(error, FormatTooNew) else ""
    return ""


def choose_spill_limit(facts: Facts, config: VolumeConfig) -> int:
    """Return how many bytes each instance may move from its full disk to the storage nodes.

    While the spec field for this limit is invalid, the current limit in `config` is kept.
    """
    spec = facts.cluster.spec
    if SPILL_LIMIT_FIELD in facts.cluster.wrong_fields:
        return config.spill_limit
    if spec.storage.spill_limit:
        return parse_bytes(spec.storage.spill_limit)
    disk = parse_bytes(spec.scratch.size) if spec.scratch.size else 0
    return max(SPILL_LIMIT, DISKS * disk)
