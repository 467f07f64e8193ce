"""Run one materializer pod, which creates the volume's page images and backup, once the cluster has had a writer.

The pod also proves that every commit can be replayed, so it runs even on an idle database.

The pod is disposable: a replacement continues from the newest page image, and two can safely run at the same time. This
module therefore needs no state. A new engine image simply recreates the pod: immediately, or after the storage nodes if
all pods are being upgraded.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.quantities import parse_bytes, parse_quantity
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.names import materializer_name
from borealis_operator.api.pods.memory import NEEDS
from borealis_operator.api.pods.pod_request import PodRequest
from borealis_operator.api.pods.resources import Resources
from borealis_operator.api.pods.scratch import Scratch, read_scratch
from borealis_operator.plan.actions import Action, Announce, Create, Delete, InOrder
from borealis_operator.plan.compatibility import find_incompatible
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.architecture import choose_architecture
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.plan.instances.placement import choose_instance_zone, divide_hosts
from borealis_operator.plan.instances.pod_replacement import find_certain_loss, pod_suffix
from borealis_operator.plan.instances.quota import find_wrong_fields
from borealis_operator.plan.restarts import await_storage, describe_hold, describe_upgrade, image_of
from borealis_operator.plan.storage.readiness import describe_lag
from borealis_operator.plan.storage.zones import is_stand_in
from borealis_operator.render.placement import PodPosition
from borealis_operator.render.pods import render_materializer_pod

SILENT_S: Final = 60.0  # nothing is urgent, and a new pod has to fetch its pages again
CPU: Final = "50m"  # half of what the smallest instance reserves, so that clients come first
MEMORY: Final = "2Gi"  # at most
GIB: Final = 1 << 30


def materializer_steps(a: InstancesAssessment, *, final: bool = False) -> Iterator[Action]:
    """Delete a lost or outdated materializer pod, and create one if there is none and the volume has a database.

    `final` is True while the final backup of a shutdown is being written.
    """
    facts = a.facts
    config = a.storage.configuration.config
    if not facts.sealed or config is None or not facts.cluster.spec.image or a.storage.heard < config.write_quorum:
        return
    if config.regions and not config.regions.seeded:
        return
    present = sorted((p for p in facts.materializer_pods if not p.terminating), key=_keep_priority)
    judged = {pod.name: _explain_replacement(a, pod, final=final) for pod in present}
    good = [pod for pod in present if not judged[pod.name]]
    parts = list[Create | Delete | Announce]()
    for pod in present:
        reason = judged[pod.name] or ("" if pod is good[-1] else "there is another one")
        if reason:
            parts.append(Delete(kind="Pod", name=pod.name, uid=pod.uid))
            parts.append(Announce(reason="MaterializerReplaced", message=f"{pod.name} is deleted: {reason}"))
    pages = a.storage.pages
    is_needed = facts.cluster.status.epoch > 0 and (pages.can_be_kept or facts.cluster.spec.backup is not None)
    is_needed = is_needed and not facts.cluster.spec.temporary  # its commits need no proof
    if not good and (present or pages.due or is_needed):
        parts.append(Create(manifest=_render(facts, config, lost=present)))
    yield from [InOrder(parts=tuple(parts))] if len(parts) > 1 else parts  # a refusal must not end the pass


def _keep_priority(pod: Pod) -> tuple[bool, float]:
    """Return the sort key for duplicate materializer pods. The highest is kept: a ready one, then the oldest."""
    status = pod.instance_status
    return status is not None and status.ready, -pod.created


def _explain_replacement(a: InstancesAssessment, pod: Pod, *, final: bool) -> str:
    """Return why the materializer pod must be recreated; empty if it can stay.

    `final` is True while the final backup of a stop or deletion is being written.
    """
    facts = a.facts
    status = pod.instance_status
    if status and status.backup and status.backup.finishing and not final:
        return "it has closed the transaction log for a stop, and would prevent any instance from writing"
    if reason := find_certain_loss(pod, {node.name for node in facts.nodes if not node.ready}, now=facts.now):
        return reason
    if pod.agent.suspect and pod.agent.silent_for > SILENT_S and not pod.is_launching:
        return f"it has not answered for {SILENT_S:.0f} s"
    waits = find_incompatible(facts) or a.storage.agenda.find_running(Operation.REGION_SWITCHOVER)
    if find_wrong_fields(facts) or (waits and not facts.cluster.deleting):
        return ""
    live = facts.live("Pod", pod.name) or {}
    request = _request_materializer(facts)
    # A deletion may need the new image to store a Snapshot, and the storage nodes are no longer upgraded
    if not facts.cluster.deleting:
        request = defer_image(a, pod, request)
    if not request.is_met_by(live):
        return "the engine's image, spec.instance or the settings of the backup have changed"
    wanted = _choose_scratch(facts, [pod])
    has = read_scratch(live)
    larger = wanted.size and has.size and parse_bytes(wanted.size) > parse_bytes(has.size)
    return f"its data directory is to be on {wanted}" if larger else ""


def defer_image(a: InstancesAssessment, pod: Pod, request: PodRequest) -> PodRequest:
    """Return the pod settings `request` with the pod's current container image, if a newer image must still wait.

    A new image waits for the maintenance window, and for the storage nodes to be upgraded first.
    """
    facts = a.facts
    behind = describe_lag(a.storage)
    waits = describe_upgrade(facts, pod) and (describe_hold(facts) or await_storage(facts, behind=behind))
    return replace(request, image=image_of(facts, pod)) if waits else request


def _choose_scratch(facts: Facts, present: Iterable[Pod]) -> Scratch:
    """Return the materializer's scratch volume: the same as the instances', or larger if a page image needs it.

    The existing pods report when their volume is too small. The size never decreases.
    """
    asked = facts.cluster.spec.scratch
    if not asked.size:
        return asked
    sizes = {parse_bytes(asked.size): asked.size}
    for pod in present:
        live = read_scratch(facts.live("Pod", pod.name) or {})
        status = pod.instance_status
        if live.size:
            sizes[parse_bytes(live.size)] = live.size
        if status is not None and status.disk_needed > max(sizes):
            sizes[status.disk_needed] = f"{-(-status.disk_needed // GIB)}Gi"
    return replace(asked, size=sizes[max(sizes)])


def _render(facts: Facts, config: VolumeConfig, *, lost: list[Pod]) -> dict[str, object]:
    return render_materializer_pod(
        facts.cluster,
        materializer_name(facts.cluster.name, pod_suffix(facts.entropy, "")),
        config,
        request=_request_materializer(facts),
        position=place_beside_instances(facts, config, lost=lost),
        scratch=_choose_scratch(facts, lost),
    )


def place_beside_instances(facts: Facts, config: VolumeConfig, *, lost: list[Pod]) -> PodPosition:
    """Place a materializer, gateway or upgrader pod in the zone with the fewest instances.

    The nodes and zones in which the `lost` pods have failed are avoided.
    """
    hosts, avoid = divide_hosts(facts, {pod.node for pod in lost if pod.agent.suspect})
    zone = choose_instance_zone(
        [member.zone for member in config.members],
        hosts,
        [pod.zone for pod in facts.instance_pods if not pod.terminating],
        writer_zone=facts.writer.zone if facts.writer else "",
        full={pod.zone for pod in lost if pod.unschedulable},
    )
    return PodPosition(zone=zone, pinned=not is_stand_in(zone), avoid=avoid, architecture=choose_architecture(facts))


def _request_materializer(facts: Facts) -> PodRequest:
    """Return the resources and other settings of the materializer pod.

    Creating a Snapshot's page image needs memory for a second server. Changing the memory restarts the pod, so the
    extra memory is kept until the last Snapshot with such an image is deleted.
    """
    if facts.volume is None:
        return request_beside_instances(facts)
    config = facts.volume.config
    imaged = {each.uid for each in facts.snapshots}.intersection(loan.clone for loan in config.loans)
    return request_beside_instances(facts, second_server=bool(config.snapshot_due or imaged))


def request_beside_instances(facts: Facts, *, second_server: bool = False) -> PodRequest:
    """Return the pod settings for a materializer, gateway or upgrader, derived from those of the instances.

    The pod requests little CPU. It gets the instances' memory, clamped to a range whose minimum is higher if it must
    run a `second_server`.
    """
    spec = facts.cluster.spec
    asked = facts.classes.get(spec.instance_class, spec.resources)
    if spec.serverless:
        asked = Resources(cpu_limit=asked.cpu_limit, memory_limit=MEMORY)
    needs = NEEDS[spec.engine]
    least = needs.least_verifying if second_server or (spec.backup and spec.backup.verify_schedule) else needs.least
    resources = replace(
        asked,
        cpu=min(CPU, asked.cpu_limit or CPU, key=parse_quantity),
        memory=asked.memory and max(min(asked.memory, MEMORY, key=parse_quantity), least, key=parse_quantity),
    )
    return PodRequest(
        resources=resources,
        placement=spec.instance_placement,
        scratch=spec.scratch,
        image=spec.image,
        backup=spec.backup,
    )
