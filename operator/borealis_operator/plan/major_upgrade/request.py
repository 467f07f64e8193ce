"""Determine the state of a major version change: the user's request, the upgrader's task, and the upgrader's status.

Invariant: the task is derived only from persisted statuses, so it is the same after a failed pass or operator restart.
"""

import hashlib
import json
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.dbcluster.upgrade import CHECK, UPGRADE, UpgradeState, UpgradeStep
from borealis_engine.contract.names import ENV_UPGRADER_TASK
from borealis_engine.contract.operations import Operation, WaitReason
from borealis_engine.contract.settings import Settings
from borealis_engine.contract.status import InstanceStatus, Role
from borealis_engine.contract.upgrade import DepartureStatus, UpgraderStage, UpgraderStatus, UpgraderTask

from borealis_operator.api.backtrack import APPLYING
from borealis_operator.api.catalogue import name_image
from borealis_operator.api.engine import is_later
from borealis_operator.api.pods.containers import read_variable
from borealis_operator.api.upgrade import read_upgrade_state
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.facts import Facts, Pod, list_upgraders
from borealis_operator.plan.instances.parameter_values import choose_values
from borealis_operator.plan.lifecycle.agenda import Agenda, OperationRequest, Removed, Wait
from borealis_operator.plan.major_upgrade.drain import (
    CONFIRMING,
    explain_drain_blocker,
    lacks_drain_rehearsal,
)
from borealis_operator.plan.restarts import choose_writer_level
from borealis_operator.plan.storage.snapshot_images import locate_backtrack
from borealis_operator.render.secrets import render_extensions
from borealis_operator.render.upgrader import render_task

SILENT_S: Final = 20.0  # an upgrader that is unreachable for longer is lost; a busy one may stall for several seconds
UNASSIGNED: Final = "it waits until the cluster serves, and has no other use for the upgrader"
WITH_UPGRADER: Final = (UpgradeStep.REHEARSING, UpgradeStep.WAITING, UpgradeStep.SWITCHING)


@dataclass(frozen=True, slots=True, kw_only=True)
class Assignment:
    """The current task of the cluster's upgrader pod. A cluster has at most one upgrader."""

    field: str  # UPGRADE or CHECK; empty for a Backtrack
    major: str  # the major version of the upgrader's engine image
    task: UpgraderTask
    pod: Pod | None = None  # the upgrader pod that was created for this task

    @property
    def status(self) -> UpgraderStatus | None:
        """The status of the upgrader pod; None if the pod is missing or unreachable."""
        return self.pod.instance_status.upgrader if self.pod and self.pod.instance_status else None


def find_state(facts: Facts, field: str) -> UpgradeState | None:
    """Return the state of the requested major upgrade or its dry run; None if it is not requested.

    `field` selects `status.upgrade` or `status.upgradeCheck`. A new request gets a new state instead of the stored one.
    """
    cluster = facts.cluster
    known = read_upgrade_state(facts.cluster.status, field)
    asked = cluster.upgrade_check if field == CHECK else f"{cluster.spec.asked_version}/{cluster.upgrade_retry}"
    if field == UPGRADE and known and _stays_declined(facts, known):
        return known
    if not is_later(asked.partition("/")[0], cluster.spec.engine_version):
        is_done = known is not None and known.step.has_changed_version and known.to == cluster.spec.engine_version
        is_checked = known is not None and field == CHECK and known.request == asked  # so an undo does not repeat it
        return known if is_done or (is_checked and known and known.step.is_final) else None
    if known is None or known.request != asked or known.step.has_changed_version:
        return UpgradeState(request=asked)
    return _retry_if_corrected(facts, known) if field == UPGRADE and known.step is UpgradeStep.FAILED else known


def _stays_declined(facts: Facts, known: UpgradeState) -> bool:
    """Return whether a major upgrade that the user has rolled back must not be repeated yet.

    After the rollback, a GitOps tool may restore the higher spec.engineVersion and remove the retry annotation. Those
    changes do not count as a new request.
    """
    cluster = facts.cluster
    spec = cluster.spec
    if known.step is not UpgradeStep.DECLINED or not is_later(known.to, spec.engine_version):
        return False
    if not is_later(spec.asked_version, spec.engine_version):
        return True
    return spec.asked_version == known.to and cluster.upgrade_retry in ("", known.request.partition("/")[2])


def _retry_if_corrected(facts: Facts, failed: UpgradeState) -> UpgradeState:
    """Restart a failed major upgrade if the spec fields that affect it have changed; otherwise keep it failed.

    Each attempt is an outage for clients. So a hash of those fields is compared, and not `metadata.generation`, which
    an autoscaler also changes. If no hash was recorded, only the retry annotation repeats the upgrade.
    """
    cluster = facts.cluster
    if cluster.wrong_fields:
        return failed
    if failed.generation == cluster.generation:
        return replace(failed, inputs=failed.inputs or digest_inputs(facts))  # release 0.3.0 recorded none
    is_corrected = failed.inputs not in ("", digest_inputs(facts))
    return UpgradeState(request=failed.request) if is_corrected else failed


def digest_inputs(facts: Facts) -> str:
    """Return a digest of the fields of the spec on which the outcome of an upgrade depends."""
    spec = facts.cluster.spec
    inputs = {
        "parameters": dict(spec.parameters),
        "extensions": render_extensions(facts.cluster),
        "audit": spec.log_export is not None and spec.log_export.audit is not None,
        "instance": (spec.instance_class, spec.resources.cpu, spec.resources.memory, spec.scratch.size),
    }
    return hashlib.sha256(json.dumps(inputs, sort_keys=True).encode()).hexdigest()[:16]


def is_switching(facts: Facts) -> bool:
    """Return whether an upgrade is between the decision to cut over and the first writer of the new version."""
    state = find_state(facts, UPGRADE)
    return state is not None and state.step in (UpgradeStep.SWITCHING, UpgradeStep.STARTING)


def find_image(facts: Facts, major: str) -> str:
    """Return the engine image for `major` and the cluster's `spec.imageVariant`; empty if the Helm chart has none."""
    return facts.images.get(name_image(major, facts.cluster.spec.image_variant), "")


def explain_missing_image(facts: Facts, major: str) -> str:
    """Return an error message with its remedy if the chart has no engine image for `major`; otherwise empty."""
    if find_image(facts, major):
        return ""
    key = name_image(major, facts.cluster.spec.image_variant)
    return f'this operator has no engine image for {key}; add "{key}" to engine.images of the chart'


def find_assignment(facts: Facts) -> Assignment | None:
    """Return the upgrader's task, with its pod if one exists; None if no upgrader should run."""
    if (wanted := _choose_task(facts)) is None or not find_image(facts, wanted.major):
        return None
    text = render_task(wanted.task)
    made = (
        p for p in list_upgraders(facts) if read_variable(facts.live("Pod", p.name) or {}, ENV_UPGRADER_TASK) == text
    )
    return replace(wanted, pod=next(made, None))


def _choose_task(facts: Facts) -> Assignment | None:
    """Choose the upgrader pod's task.

    In order of priority: a Backtrack to another major version, a cut-over in progress, an upgrade check, an upgrade.
    """
    cluster = facts.cluster
    running = facts.cluster.spec.engine_version
    if (
        not cluster.status.epoch
        or cluster.status.phase == Phase.CREATING
        or facts.is_secondary
        or not cluster.spec.image
    ):
        return None
    for backtrack in facts.open_backtracks[:1]:
        if backtrack.phase == APPLYING and backtrack.major not in ("", running):
            task = UpgraderTask(name=backtrack.identity, point=locate_backtrack(facts, backtrack))
            return Assignment(field="", major=backtrack.major, task=task)
    for field in (UPGRADE,) if is_switching(facts) else (CHECK, UPGRADE):
        if (state := find_state(facts, field)) and state.step in WITH_UPGRADER:
            spec = cluster.spec
            values = choose_values(facts)
            task = UpgraderTask(
                name=f"{field}:{state.request}",
                source=running,
                master_username=spec.master_username,
                settings=Settings(
                    parameters=values.wanted, fallbacks=values.fallbacks, extensions=render_extensions(cluster)
                ),
                audited=spec.log_export is not None and spec.log_export.audit is not None,
            )
            return Assignment(field=field, major=state.to, task=task)
    return None


def find_departure(facts: Facts, status: UpgraderStatus) -> DepartureStatus | None:
    """Return the last writer's response to the request to stop for this upgrade attempt; None if it was not asked."""
    departures = (pod.instance_status.departure for pod in facts.instance_pods if pod.instance_status)
    epoch = facts.writer.instance_status.epoch if facts.writer and facts.writer.instance_status else 0
    last = max(epoch, facts.cluster.status.epoch)
    return next((it for it in departures if it and it.attempt == status.attempt and it.epoch >= last), None)


def find_cutover_epoch(facts: Facts, assignment: Assignment) -> int | None:
    """Return the last writer's epoch if the upgrader pod may now take over as the volume's leader; otherwise None.

    The upgrader must be ready, and there must be no writer. For a major upgrade, the writer must also have confirmed
    that it has stopped. A backtrack to another major version needs no confirmation, because it discards the last
    commits anyway.
    """
    status = assignment.status
    if status is None or status.stage is not UpgraderStage.READY or facts.writer is not None:
        return None
    if (departure := find_departure(facts, status)) and departure.done:
        return departure.epoch
    return None if assignment.field else facts.cluster.status.epoch


def find_leading_upgrader(facts: Facts) -> Pod | None:
    """Return the upgrader that leads the volume or is about to. Electing a writer now would abort its cut-over."""
    for pod in list_upgraders(facts):
        last = pod.agent.status.upgrader if isinstance(pod.agent.status, InstanceStatus) else None
        is_gone = pod.agent.suspect and (pod.agent.refused or pod.agent.silent_for > SILENT_S)
        if last is not None and last.stage is UpgraderStage.SWITCHING and not is_gone:
            return pod
    assignment = find_assignment(facts)
    is_due = assignment is not None and find_cutover_epoch(facts, assignment) is not None
    return assignment.pod if assignment and is_due else None


def list_upgrade_requests(facts: Facts) -> list[OperationRequest]:
    """List the pending major upgrade and its pending check as operation requests."""
    return [each for each in (_find_upgrade_request(facts), _find_check_request(facts)) if each]


def _find_upgrade_request(facts: Facts) -> OperationRequest | None:
    """Describe the pending major upgrade for the scheduling of the cluster's operations; None if none is due.

    The upgrade blocks other operations only while the cluster switches to the new version.
    """
    state = find_state(facts, UPGRADE)
    if state is None or state.step.is_final or state.step is UpgradeStep.SCHEDULED:
        return None
    request = OperationRequest(kind=Operation.MAJOR_UPGRADE, title=f"the upgrade to {state.to}")
    if state.step is UpgradeStep.SWITCHING:
        return replace(request, step=state.step.value, removes=Removed.WRITER)
    if state.step is UpgradeStep.WAITING:
        return replace(request, blocker=_find_blocker(facts), removes=Removed.WRITER)
    return replace(request, step=state.step.value, blocker=Wait(WaitReason.NOT_READY, state.message))


def _find_check_request(facts: Facts) -> OperationRequest | None:
    """Return the pending check (dry run) of a major upgrade as an operation request; None if there is none.

    The check counts as started once it is assigned to the upgrader pod.
    """
    state = find_state(facts, CHECK)
    if state is None or state.step.is_final:
        return None
    request = OperationRequest(kind=Operation.UPGRADE_CHECK, title=f"the check of the upgrade to {state.to}")
    task = _choose_task(facts)
    if task is None or task.field != CHECK:
        return replace(request, blocker=Wait(WaitReason.NOT_READY, UNASSIGNED))
    return replace(request, step=state.step.value)


def find_admitted_assignment(facts: Facts, agenda: Agenda) -> Assignment | None:
    """Return the upgrader pod's task; None if it has none, or if another operation blocks its upgrade check."""
    assignment = find_assignment(facts)
    is_held = assignment is not None and assignment.field == CHECK and agenda.find_wait(Operation.UPGRADE_CHECK)
    return None if is_held else assignment


def _find_blocker(facts: Facts) -> Wait | None:
    writer = facts.writer.instance_status if facts.writer and facts.writer.serves(Role.WRITER) else None
    if facts.writer is None or writer is None:
        return Wait(WaitReason.NO_WRITER, "the cluster has no writer")
    if find_older([facts.writer], choose_writer_level(facts)):
        return Wait(WaitReason.NOT_READY, "the instances are first restarted with the engine image of this release")
    why = explain_drain_blocker(facts)
    assignment = find_assignment(facts)
    if not why and assignment and assignment.status and lacks_drain_rehearsal(facts, assignment.status.attempt):
        why = CONFIRMING
    return Wait(WaitReason.NOT_READY, why) if why else None
