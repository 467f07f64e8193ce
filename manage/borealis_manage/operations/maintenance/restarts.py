"""Asks the operator to apply the restarts in `status.pendingMaintenance` now."""

import re
from collections.abc import Sequence
from typing import Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_APPLY, ANNOTATION_RETENTION
from borealis_engine.contract.dbcluster.conditions import ConditionType, StatusCondition
from borealis_engine.contract.dbcluster.parts import MaintenanceEntry
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.operations import Operation

from borealis_manage.errors import NotInstalled, Refused
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, lifecycle
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, RoutineStep, Verdict, Wait
from borealis_manage.progress import Progress

ROLLOUTS: Final[dict[str, str]] = {  # the conditions of rolling restarts, with the pods that each is about
    ConditionType.STORAGE_UP_TO_DATE: "the storage nodes",
    ConditionType.INSTANCES_UP_TO_DATE: "the instances",
    ConditionType.INSTANCES_RENEWED: "the instances",
}
IDLE: Final = ("Scheduled", "EpochAhead")  # reasons of a rollout or a switchover that has not started
ROUTINE: Final = ("Waiting", "CatchingUp")  # reasons for which most switchovers wait briefly
# The parts of a rollout's message that list the remaining pods, or say that there are none
_REMAINDER: Final = re.compile(r"; to be (restarted|renewed): .*|(; )?the last one was restarted(; )?")


def list_pending(cluster: Object) -> tuple[MaintenanceEntry, ...]:
    """Return the entries of `status.pendingMaintenance`."""
    return read_status(cluster).pending_maintenance or ()


def copy_pending(cluster: Object) -> list[Object]:
    """Return the raw entries of `status.pendingMaintenance`, for output as JSON or YAML."""
    return list((cluster.get("status") or {}).get("pendingMaintenance") or ())


def reduces_retention(cluster: Object) -> bool:
    """Return whether the pending maintenance shortens a retention period, and so would delete old restore points."""
    return any(each.deletes_data for each in list_pending(cluster))


def request_maintenance(client: ApiClient, cluster: Object) -> Object:
    """Request all pending maintenance, and return the DBCluster. Raise CommandError if the operator cannot apply it."""
    clusters.require_running(cluster)
    name = cluster["metadata"]["name"]
    if read_status(cluster).pending_maintenance is None:
        raise NotInstalled(
            f"{name} has no status.pendingMaintenance",
            field="status.pendingMaintenance",
            remedy="see that this release's CRDs are applied and its operator runs",
        )
    requests = {ANNOTATION_APPLY: "true"}
    if reduces_retention(cluster):
        requests[ANNOTATION_RETENTION] = "true"
    return clusters.change_cluster(client, cluster, metadata={"annotations": requests})


def await_maintenance(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Wait until the requested maintenance is complete, and return the DBCluster."""
    wait = Wait(progress, seconds, f"the maintenance of {name} is not done")
    return wait.for_object(client, clusters.cluster_path(client.namespace, name), maintenance_progress)


def maintenance_progress(cluster: Object) -> Verdict:
    """Return the progress of the pending restarts and other maintenance that the user has asked to apply now.

    Raise Refused if a pod fails to start with a new container image.
    """
    if {ANNOTATION_APPLY, ANNOTATION_RETENTION}.isdisjoint(cluster["metadata"].get("annotations") or {}):
        return DONE
    clusters.require_running(cluster)
    status = read_status(cluster)
    if stalled := status.condition(ConditionType.UPGRADE_HEALTHY):
        stands = "The request remains, and the operator continues once the pod is up"
        raise Refused(stalled.message, reason=stalled.reason).add_detail(stands)
    kinds = (Operation.INSTANCE_ROLLOUT, Operation.STORAGE_ROLLOUT, Operation.RENEWAL)
    running = status.operation
    if (wait := lifecycle.find_wait(cluster, *kinds)) and running and running.kind not in kinds:
        return wait
    if running and running.kind == Operation.MAJOR_UPGRADE:
        return Pending(f"{cluster['metadata']['name']}: the major upgrade is {running.step}")
    return _describe_restarts(cluster)


def _describe_restarts(cluster: Object) -> Pending:
    """Return what a switchover or the rollouts wait for. An error of the operator comes first in each message."""
    name = cluster["metadata"]["name"]
    status = read_status(cluster)
    reconciled = status.condition(ConditionType.RECONCILED)
    prefix = f"{name}: {reconciled.message}; " if reconciled.is_false else f"{name}: "
    switchover = status.condition(ConditionType.SWITCHOVER_READY)
    if _is_active(switchover):
        wait = Pending(prefix + switchover.message)
        return wait.name_step(f"{prefix}switching over to a reader") if switchover.reason in ROUTINE else wait
    applying = [each for each in list_pending(cluster) if each.state == "applying"]
    if rollouts := [each for each in map(status.condition, ROLLOUTS) if _is_active(each)]:
        return _describe_rollouts(prefix, rollouts, left=len({pod for each in applying for pod in each.pods}))
    if reconciled.is_false:
        return Pending(f"{name}: {reconciled.message}")
    return Pending(f"{name}: {FOR_THE_OPERATOR}", noticed=bool(applying))


def _describe_rollouts(prefix: str, rollouts: Sequence[StatusCondition], *, left: int) -> Pending:
    """Return the progress of the running rollouts, which have `left` pods still to restart."""
    subjects = " and ".join(dict.fromkeys(ROLLOUTS[each.type] for each in rollouts))
    title = f"restarting {subjects} (pods left: {left})" if left else "waiting for the restarted pods"
    causes = dict.fromkeys(_REMAINDER.sub("", each.message) for each in rollouts)
    step = RoutineStep(title=prefix + title, cause=prefix + "; ".join(causes))
    return Pending(prefix + "; ".join(each.message for each in rollouts), step=step)


def _is_active(condition: StatusCondition) -> bool:
    return condition.is_false and condition.reason not in IDLE
