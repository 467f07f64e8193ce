"""Plan the actions for instances: create, adopt and delete DBInstances, then their pods, then the role labels.

A user's DBInstance with an invalid spec gets no pod, and blocks nothing else.
"""

import hmac
from collections.abc import Iterator

from borealis_engine.contract.status import Role
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import Cluster
from borealis_operator.api.fields import section
from borealis_operator.api.instance import Instance
from borealis_operator.api.names import (
    ANNOTATION_EVICTABLE,
    ANNOTATION_UNDISRUPTED,
    LABEL_CLUSTER,
    LABEL_ROLE,
    READER,
    SERVER,
    WRITER,
    tls_name,
)
from borealis_operator.plan.actions import Action, Announce, Create, Delete, Patch
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.architecture import choose_architecture
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.plan.instances.instance_set import is_offered
from borealis_operator.plan.instances.placement import Ground
from borealis_operator.plan.instances.pod_replacement import plan_replacement, pod_suffix
from borealis_operator.plan.instances.quota import Entitlement
from borealis_operator.plan.instances.rollout import rollout_steps
from borealis_operator.plan.instances.settings import withhold_secrets
from borealis_operator.plan.lifecycle.agenda import Removed
from borealis_operator.plan.lifecycle.only_copy import find_only_copy
from borealis_operator.plan.lifecycle.stranded import find_resyncing, may_be_resyncing
from borealis_operator.plan.storage.zones import is_stand_in
from borealis_operator.render.clients import equip_pod
from borealis_operator.render.keys import ANNOTATION_SOURCE_KEY, describe_source_key
from borealis_operator.render.metadata import owner_reference
from borealis_operator.render.objects import render_instance
from borealis_operator.render.placement import PodPosition
from borealis_operator.render.pods import render_instance_pod, request_instance_pod


def instance_steps(a: InstancesAssessment) -> Iterator[Action]:
    """Reconcile the DBInstances and their pods, once the volume is in service.

    A rollout restarts a pod only in a pass that has no other pod to make or delete.
    """
    config = a.storage.configuration.config
    if not a.facts.sealed or config is None:
        return
    yield from _keep_instances(a)
    if config.regions and not config.regions.seeded:
        return  # no server could start
    pods = list(_replace_for_source_key(a.facts)) or list(_keep_pods(a, config))
    yield from pods or rollout_steps(a.facts, a.restarts)
    yield from _label_roles(a.facts)


def _keep_instances(a: InstancesAssessment) -> Iterator[Action]:
    """Create and delete DBInstances to match `spec.readers`, and add the cluster as owner of user-created ones."""
    for name in a.planned.create:
        yield Create(manifest=render_instance(a.facts.cluster, name))
    for instance in a.planned.delete:
        yield Delete(kind="DBInstance", name=instance.name, uid=instance.uid)
    for instance in a.facts.instances:
        if not instance.owned and not instance.deleting:
            yield _adopt(a.facts.cluster, instance)


def _adopt(cluster: Cluster, instance: Instance) -> Patch:
    """Add an owner reference to the DBCluster on a user's DBInstance, as its controller unless it already has one."""
    free = not any(owner.get("controller") for owner in instance.owners)
    owners = [*instance.owners, owner_reference(cluster) | {"controller": free}]
    metadata = {"labels": {LABEL_CLUSTER: cluster.name}, "ownerReferences": owners, "resourceVersion": instance.version}
    return Patch(kind="DBInstance", name=instance.name, body={"metadata": metadata})


def _replace_for_source_key(facts: Facts) -> Iterator[Action]:
    """Delete a restoring cluster's instance pods that were created with an outdated `spec.source.kmsKeyId`.

    Nothing is deleted once the cluster has a writer, because the source's KMS key is then no longer needed.
    """
    origin = facts.cluster.spec.origin
    if origin is None or any(pod.plays(Role.WRITER) for pod in facts.instance_pods):
        return
    for pod in facts.instance_pods:
        has = section(facts.live("Pod", pod.name) or {}, "metadata", "annotations").get(ANNOTATION_SOURCE_KEY, "")
        if has != describe_source_key(origin.kms_key) and not pod.terminating:
            yield Announce(reason="InstanceReplaced", message=f"{pod.name} is deleted: the source's key has changed")
            yield Delete(kind="Pod", name=pod.name, uid=pod.uid)


def _keep_pods(a: InstancesAssessment, config: VolumeConfig) -> Iterator[Action]:
    """Delete lost instance pods and create missing ones. No pod is replaced if its container image is unknown."""
    facts = a.facts
    entitled = {e.instance.name: e for e in a.entitlements}
    filled = {p.instance for p in facts.instance_pods if not p.terminating}
    plan = plan_replacement(
        facts.instance_pods,
        facts.instances,
        facts.nodes,
        now=facts.now,
        cut_off=a.storage.heard < facts.write_quorum,
        vacant=any(e.gets_pod and name not in filled for name, e in entitled.items()),
        in_service=bool(facts.cluster.status.epoch),
        irreplaceable={pod.name for pod in facts.instance_pods if may_be_resyncing(facts, pod)},
    )
    image = bool(facts.cluster.spec.image)
    losses = [loss for loss in plan.losses if (image if loss.replaced else not _has_only_copy(facts, loss.pod))]
    for loss in losses:
        if not loss.replaced and is_offered(facts, loss.pod):
            continue  # this pass takes it out of the endpoint, a later one deletes it
        reason = "InstanceReplaced" if loss.replaced else "InstanceRemoved"
        yield Announce(reason=reason, message=f"{loss.pod.name} is deleted: {loss.reason}")
        yield Delete(kind="Pod", name=loss.pod.name, uid=loss.pod.uid)
    ground = Ground.survey(facts, config, plan, {loss.pod.name for loss in losses})
    for instance in plan.bare if image else ():
        if entitled[instance.name].gets_pod:
            yield _make_pod(a, config, entitled[instance.name], ground)


def _has_only_copy(facts: Facts, pod: Pod) -> bool:
    return (pod is facts.writer or pod is find_resyncing(facts)) and find_only_copy(facts, Removed.WRITER) is not None


def _make_pod(a: InstancesAssessment, config: VolumeConfig, entitlement: Entitlement, ground: Ground) -> Create:
    facts = a.facts
    name = entitlement.instance.name
    zone = ground.take_zone()
    assert entitlement.size.resources is not None
    pod = render_instance_pod(
        facts.cluster,
        name,
        f"{name}-{pod_suffix(facts.entropy, name)}",
        config,
        request=request_instance_pod(facts.cluster, entitlement.size.resources),
        position=PodPosition(
            zone=zone, pinned=not is_stand_in(zone), avoid=ground.avoid, architecture=choose_architecture(facts)
        ),
    )
    server_tls = facts.live("Secret", tls_name(facts.cluster.name, SERVER)) is not None
    token = hmac.digest(facts.entropy.encode(), f"insights token of {name}".encode(), "sha256").hex()
    return Create(manifest=equip_pod(pod, withhold_secrets(a.settings), server_tls=server_tls, token=token))


def _label_roles(facts: Facts) -> Iterator[Action]:
    """Update each instance pod's role label (writer or reader) to match the role that its agent reports."""
    for pod in facts.instance_pods:
        if pod.instance_status is None:
            continue
        role = WRITER if facts.writer and pod.name == facts.writer.name else READER
        if pod.role != role:
            hints = _choose_eviction_hints(facts, is_writer=role == WRITER)
            metadata = {"labels": {LABEL_ROLE: role}, **({"annotations": hints} if hints else {})}
            yield Patch(kind="Pod", name=pod.name, body={"metadata": metadata})


def _choose_eviction_hints(facts: Facts, *, is_writer: bool) -> dict[str, str | None]:
    """Return the annotations with which autoscalers of nodes may evict a reader, but not the writer.

    None removes an annotation. One that the user sets in the spec is left alone.
    """
    hints: dict[str, str | None] = {ANNOTATION_EVICTABLE: "false" if is_writer else "true"}
    if facts.volume and facts.volume.config.undisrupted_writer:
        hints[ANNOTATION_UNDISRUPTED] = "true" if is_writer else None
    decided = facts.cluster.spec.instance_placement.annotations
    return {key: value for key, value in hints.items() if key not in decided}
