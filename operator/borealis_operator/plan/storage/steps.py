"""Reconcile the volume: write its configuration, maintain storage PVCs and pods, and send pods the configuration."""

from collections.abc import Iterator

from borealis_engine.contract.volume import Generation, Member, VolumeConfig

from borealis_operator.api.fields import Manifest
from borealis_operator.plan.actions import Action, Create, Delete, PushVolume
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.storage.assessment import StorageAssessment
from borealis_operator.plan.storage.configuration_plan import copy_steps
from borealis_operator.plan.storage.growth_steps import growth_steps
from borealis_operator.plan.storage.hosts import barred_hosts, occupied_hosts
from borealis_operator.plan.storage.member_health import Fate, MemberHealth
from borealis_operator.plan.storage.membership import clear_up
from borealis_operator.plan.storage.page_nodes import is_new, share_of
from borealis_operator.plan.storage.regions.rebuild import outdated_pod_steps
from borealis_operator.plan.storage.zones import is_stand_in
from borealis_operator.render.pods import render_pvc, render_storage_pod


def storage_steps(a: StorageAssessment) -> Iterator[Action]:
    """Reconcile the volume's configuration, PVCs and storage pods.

    If the ConfigMap with the configuration is lost, PVCs and pods are left alone until it has been rebuilt.
    """
    config = a.configuration.config
    yield from copy_steps(a.facts, stopped=False)
    yield from a.configuration.writes
    if config is None or (a.facts.volume is None and config.sealed):
        return  # a configuration that was only just rebuilt is used from the next pass on
    yield from outdated_pod_steps(a.facts, config)
    for member in config.storage_nodes:
        yield from _keep_member(a, member, config)
    yield from clear_up(a.facts)
    if a.facts.sealed:
        yield from growth_steps(a, config)
        yield from _push_config(a.facts, config)


def _keep_member(a: StorageAssessment, member: Member, config: VolumeConfig) -> Iterator[Action]:
    """Create a member's missing PVC or pod. A terminated pod is deleted, and a later pass recreates it.

    No PVC is created once the volume is in service, because an empty disk cannot stand in for a member that lost its
    data. No pod is created or deleted while there is no container image for it, or while the member is kept down
    because its restored disk is behind the others.
    """
    if not config.sealed and a.facts.claim(member.name) is None:
        yield Create(manifest=render_pvc(a.facts.cluster, member))
    if not a.facts.cluster.spec.image or member.name in a.facts.cluster.held_members:
        return
    pod = next((p for p in a.facts.storage_pods if p.name == member.name), None)
    if pod is None and (not config.sealed or _has_disk(a, member)):
        yield Create(manifest=_render_pod(a, member, config))
    elif pod and pod.over and not pod.terminating:
        yield Delete(kind="Pod", name=pod.name, uid=pod.uid)


def _has_disk(a: StorageAssessment, member: Member) -> bool:
    """Return whether a member still has its own PVC, so that a pod may be created for it."""
    health: MemberHealth | None = next(
        (m for m in (*a.members, a.joining, *a.page_nodes) if m and m.member.id == member.id), None
    )
    claim = a.facts.claim(member.name)
    lost = health is None or (health.fate is Fate.LOST and health.status is None)
    return claim is not None and not claim.deleting and not lost


def _render_pod(a: StorageAssessment, member: Member, config: VolumeConfig) -> Manifest:
    old = _find_predecessor(a, member, config)
    apart = occupied_hosts(a.facts, a.members, old) if old and old is a.replaced else ()
    avoid = barred_hosts(a.facts, old) if old else ()
    pinned = not is_stand_in(member.zone)
    return render_storage_pod(a.facts.cluster, member, config, pinned=pinned, apart=apart, avoid=avoid)


def _find_predecessor(a: StorageAssessment, member: Member, config: VolumeConfig) -> MemberHealth | None:
    """Return the member or page node whose place a new storage node is about to take; None if it takes none."""
    if config.joining and config.joining.member.id == member.id:
        return a.replaced
    serving = (health for health in a.page_nodes if health.member.weight)
    return next((h for h in serving if is_new(member) and share_of(h.member) == member.inherits), None)


def _push_config(facts: Facts, config: VolumeConfig) -> Iterator[Action]:
    """Send the volume configuration to every reachable pod that reports an older version of it."""
    for pod in facts.pods:
        status = pod.instance_status or pod.storage_status
        if status and (Generation(status.generation), status.revision) < config.version:
            yield PushVolume(pod=pod, config=config)
