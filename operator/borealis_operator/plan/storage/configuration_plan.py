"""Plan the one write of a pass to the volume's ConfigMap, and say by which configuration the pass works."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from borealis_engine.contract.volume import WRITE_QUORUM, VolumeConfig

from borealis_operator.api.claim import CLAIM
from borealis_operator.api.errors import StateBroken
from borealis_operator.api.names import volume_name
from borealis_operator.api.quantities import parse_bytes
from borealis_operator.plan.actions import Action, Announce, Create, InOrder, Replace
from borealis_operator.plan.facts import Facts, Volume
from borealis_operator.plan.storage.configuration import VolumeSettings, advance_config, make_config, rebuild_config
from borealis_operator.plan.storage.loans import wanted_loans, wanted_origin_backup, wanted_origins
from borealis_operator.plan.storage.member_health import MemberHealth
from borealis_operator.plan.storage.membership import plan_change
from borealis_operator.plan.storage.page_nodes import advance_page_nodes, weigh_claim
from borealis_operator.plan.storage.pins import wanted_backup_pins, wanted_pins
from borealis_operator.plan.storage.replacement import MembershipDecision
from borealis_operator.plan.storage.space import Space
from borealis_operator.plan.storage.window import undo_pins, window_pins
from borealis_operator.render.objects import render_volume


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigurationPlan:
    """The configuration by which this pass works, and the writes that make it so."""

    config: VolumeConfig | None  # None: it is lost, and `trouble` says so
    writes: tuple[Action, ...] = ()
    trouble: StateBroken | None = None


def plan_configuration(
    facts: Facts, decision: MembershipDecision, page_nodes: Sequence[MemberHealth], space: Space
) -> ConfigurationPlan:
    """Plan the next configuration: the first one, a rebuilt one, the next membership, or the next revision."""
    if facts.volume is None:
        return _make_volume(facts)
    return _advance_volume(facts, facts.volume, decision, page_nodes, space)


def _advance_volume(
    facts: Facts, volume: Volume, decision: MembershipDecision, page_nodes: Sequence[MemberHealth], space: Space
) -> ConfigurationPlan:
    settings = _find_settings(facts, volume.config, space)
    cluster, config = facts.cluster, advance_config(volume.config, facts.storage_pods, settings)
    if config.sealed and (grown := advance_page_nodes(facts, config, page_nodes, space.growth)) != config:
        config = replace(grown, revision=max(config.revision, volume.config.revision + 1))
    if change := plan_change(facts, config, decision):
        write = Replace(manifest=render_volume(cluster, change.config, resource_version=volume.resource_version))
        # This pass goes on by the old membership. The new one holds once it is written, and the next pass reads it.
        claims = (change.claim,) if change.claim else ()
        return ConfigurationPlan(config=volume.config, writes=(InOrder(parts=(*claims, write, change.event)),))
    if config == volume.config:
        return ConfigurationPlan(config=config)
    write = Replace(manifest=render_volume(cluster, config, resource_version=volume.resource_version))
    return ConfigurationPlan(config=config, writes=(write,))


def _find_settings(facts: Facts, config: VolumeConfig, space: Space) -> VolumeSettings:
    spec, origins, backup = facts.cluster.spec, wanted_origins(facts, config), wanted_origin_backup(facts, config)
    return VolumeSettings(
        replay_target_s=spec.storage.replay_target_s,
        pins=(*wanted_pins(facts.snapshots, config), *window_pins(facts, config, space), *undo_pins(facts)),
        backup_pins=wanted_backup_pins(facts.snapshots, facts.needed_snapshots, config) if spec.backup else None,
        loans=wanted_loans(facts, config),
        origins=origins,
        origin_backup=backup,
        copy_on_write=bool((origins or backup) and spec.source and spec.source.copy_on_write),
    )


def _make_volume(facts: Facts) -> ConfigurationPlan:
    """Plan the first configuration, or the one that the members hold if the ConfigMap was lost or damaged."""
    cluster, name = facts.cluster, volume_name(facts.cluster.name)
    live = facts.live("ConfigMap", name)
    begun = facts.storage_pods or any(kind == CLAIM for kind, _ in facts.objects)
    if not live and not begun and not cluster.status.epoch:  # a cluster that had a writer is never begun anew
        copies, weight = cluster.spec.storage.page_copies, weigh_claim(parse_bytes(cluster.spec.storage.size))
        config = make_config(
            cluster.name, cluster.uid, facts.nodes, entropy=facts.entropy, page_copies=copies, weight=weight
        )
        return ConfigurationPlan(
            config=config, writes=(Create(manifest=render_volume(cluster, config, resource_version="")),)
        )
    rebuilt = rebuild_config(facts.remembered, cluster.uid)
    if rebuilt is None:
        trouble = StateBroken(
            f"ConfigMap {name!r} with the volume's membership is {'damaged' if live else 'gone'}, and {WRITE_QUORUM} "
            f"storage nodes that agree on it are needed to make it again, of which {len(facts.remembered)} answer; "
            "have their pods run, or restore it from a backup: a new one would disown the data"
        )
        return ConfigurationPlan(config=None, trouble=trouble)
    version = live["metadata"]["resourceVersion"] if live else ""
    manifest = render_volume(cluster, rebuilt, resource_version=version)
    message = f"ConfigMap {name!r} was {'damaged' if live else 'gone'}; it is made again as the storage nodes hold it"
    write = Replace(manifest=manifest) if live else Create(manifest=manifest)
    event = Announce(reason="VolumeConfigRebuilt", message=message, warning=True)
    return ConfigurationPlan(config=rebuilt, writes=(write, event))
