"""Asks the operator to apply the restarts in `status.pendingMaintenance` now."""

from typing import Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_APPLY, ANNOTATION_RETENTION
from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.parts import MaintenanceEntry
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.operations import Operation

from borealis_manage.errors import NotInstalled, Refused
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, lifecycle
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Verdict, Wait
from borealis_manage.progress import Progress

# The conditions that explain what a request is waiting for, and the reasons among them that mean it has not started
SHOWN: Final = (
    ConditionType.STORAGE_UP_TO_DATE,
    ConditionType.SWITCHOVER_READY,
    ConditionType.INSTANCES_UP_TO_DATE,
    ConditionType.INSTANCES_RENEWED,
    ConditionType.RECONCILED,
)
IDLE: Final = ("Scheduled", "EpochAhead")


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
    unmet = [each for each in map(status.condition, SHOWN) if each.is_false]
    begun = [each.message for each in unmet if each.reason not in IDLE]
    noticed = bool(begun) or any(each.state == "applying" for each in list_pending(cluster))
    return Pending(f"{cluster['metadata']['name']}: {next(iter(begun), FOR_THE_OPERATOR)}", noticed=noticed)
