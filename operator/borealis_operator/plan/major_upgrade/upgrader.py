"""Run one upgrader pod while a major upgrade, its check or its undo needs it.

This module also coordinates the cut-over, in which the writer stops and the upgrader takes over the volume.
"""

from collections.abc import Iterator
from dataclasses import replace

from borealis_engine.contract.dbcluster.upgrade import CHECK, UPGRADE, UpgradeStep
from borealis_engine.contract.operations import Operation
from borealis_engine.contract.quantities import parse_quantity
from borealis_engine.contract.status import Role
from borealis_engine.contract.upgrade import CutoverRequest, DepartureRequest, UpgraderStage
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.names import UPGRADER
from borealis_operator.api.pods.memory import NEEDS
from borealis_operator.api.pods.pod_request import PodRequest
from borealis_operator.plan.actions import Action, AskCutover, AskDeparture, Create, Delete
from borealis_operator.plan.facts import Facts, Pod, list_upgraders
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.plan.instances.materializer import place_beside_instances, request_beside_instances
from borealis_operator.plan.instances.pod_replacement import find_certain_loss, pod_suffix
from borealis_operator.plan.major_upgrade.drain import is_drain_rehearsal_due
from borealis_operator.plan.major_upgrade.request import (
    SILENT_S,
    Assignment,
    find_admitted_assignment,
    find_assignment,
    find_cutover_epoch,
    find_departure,
    find_image,
    find_leading_upgrader,
    find_state,
    is_switching,
)
from borealis_operator.render.upgrader import render_upgrader_pod


def upgrader_steps(a: InstancesAssessment) -> Iterator[Action]:
    """Tell the upgrader to take over the volume when due. Delete lost or unneeded upgraders; create a missing one."""
    facts = a.facts
    config = a.storage.configuration.config
    assignment = find_admitted_assignment(facts, a.storage.agenda)
    if assignment and assignment.pod and assignment.status and (epoch := find_cutover_epoch(facts, assignment)):
        yield AskCutover(pod=assignment.pod, request=CutoverRequest(attempt=assignment.status.attempt, epoch=epoch))
    if assignment:
        yield from _ask_drain_rehearsal(facts, assignment)
    leading = find_leading_upgrader(facts)
    present = list_upgraders(facts)
    kept = leading or (assignment.pod if assignment and assignment.pod and not _is_lost(a, assignment.pod) else None)
    yield from (Delete(kind="Pod", name=pod.name, uid=pod.uid) for pod in present if pod is not kept)
    if assignment and config and kept is None:
        yield Create(manifest=_render(facts, config, assignment, lost=present))


def decide_departure(a: InstancesAssessment) -> AskDeparture | None:
    """Return the request that stops the writer for a major version change; None until the upgrader may take over."""
    facts = a.facts
    writer = a.facts.writer
    assignment = find_assignment(a.facts)
    status = assignment.status if assignment else None
    if assignment is None or status is None or status.stage is not UpgraderStage.READY or find_departure(facts, status):
        return None
    if writer is None or writer.instance_status is None or not writer.serves(Role.WRITER):
        return None
    if any((it := pod.instance_status) and it.turn and it.turn.allowed for pod in facts.instance_pods):
        return None  # a reader would be elected before the upgrader
    if assignment.field:
        is_due = assignment.field == UPGRADE and is_switching(facts)
    else:  # wait until the writer has checked that the epoch history does not contain this Backtrack already
        is_due = bool((answer := writer.instance_status.backtrack) and answer.major)
    operation = a.storage.agenda.find_running(Operation.MAJOR_UPGRADE, Operation.BACKTRACK)
    if not is_due or operation is None or a.storage.agenda.find_only_copy(operation.kind):
        return None
    return AskDeparture(pod=writer, request=DepartureRequest(attempt=status.attempt, drains=bool(assignment.field)))


def _ask_drain_rehearsal(facts: Facts, assignment: Assignment) -> Iterator[AskDeparture]:
    """Ask the writer to test whether its logical replication clients would catch up before it stops for an upgrade.

    For an upgrade that waits for a maintenance window, the test runs only once the upgrade is due.
    """
    status = assignment.status
    if facts.writer is None or status is None or status.stage is not UpgraderStage.READY or not assignment.field:
        return
    state = find_state(facts, assignment.field)
    is_next = assignment.field == CHECK or (state is not None and state.step is UpgradeStep.WAITING)
    if is_next and is_drain_rehearsal_due(facts, status.attempt):
        request = DepartureRequest(attempt=status.attempt, drains=True, rehearses=True)
        yield AskDeparture(pod=facts.writer, request=request)


def _is_lost(a: InstancesAssessment, pod: Pod) -> bool:
    is_silent = pod.agent.suspect and not pod.agent.refused and pod.agent.silent_for > SILENT_S
    dead = {node.name for node in a.facts.nodes if not node.ready}
    return bool(find_certain_loss(pod, dead, now=a.facts.now)) or (
        is_silent and a.storage.heard >= a.facts.write_quorum
    )


def _render(facts: Facts, config: VolumeConfig, assignment: Assignment, *, lost: list[Pod]) -> dict[str, object]:
    """Render the upgrader pod for the task in `assignment`, avoiding the nodes on which the `lost` pods have failed.

    It is placed where the first instance of the new version will be, so that this instance may find the new container
    image already pulled.
    """
    cluster = facts.cluster
    spec = facts.cluster.spec
    target = replace(spec, engine_version=assignment.major, image=find_image(facts, assignment.major))
    resources = request_beside_instances(facts).resources
    memory = resources.memory and max(resources.memory, NEEDS[spec.engine].least_verifying, key=parse_quantity)
    return render_upgrader_pod(
        replace(cluster, spec=target),
        f"{cluster.name}-{UPGRADER}-{pod_suffix(facts.entropy, UPGRADER)}",
        config,
        assignment.task,
        old_image=spec.image,
        request=PodRequest(
            resources=replace(resources, memory=memory), placement=spec.instance_placement, scratch=spec.scratch
        ),
        position=place_beside_instances(replace(facts, pods=facts.storage_pods), config, lost=lost),
    )
