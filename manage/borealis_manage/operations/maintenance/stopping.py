"""Stops a DBCluster by `spec.stopped`, and starts it again."""

from typing import Final

from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.operations import Operation, WaitReason

from borealis_manage.errors import NotInstalled, Superseded
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, creation, lifecycle
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Verdict, Wait
from borealis_manage.progress import Progress

FIELD: Final = "spec.stopped"
STEPS: Final = {"BackingUp": "completing the backup", "EndingPods": "stopping the pods"}  # by the condition's reason


def set_stopped(client: ApiClient, cluster: Object, *, stopped: bool) -> Object:
    """Set spec.stopped, and return the DBCluster. Raise CommandError if the CRD is too old to have the field."""
    changed = clusters.change_spec(client, cluster, {"stopped": stopped})
    if clusters.is_stopped(changed) != stopped:
        raise NotInstalled(
            "the CRD of DBClusters has no spec.stopped",
            field=FIELD,
            remedy="apply this release's CRDs, as for an upgrade",
        )
    return changed


def await_stop(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Wait until the cluster has stopped, and return the DBCluster."""
    path = clusters.cluster_path(client.namespace, name)
    return Wait(progress, seconds, f"{name} is not stopped").for_object(client, path, stop_progress)


def stop_progress(cluster: Object) -> Verdict:
    """Return the progress of stopping a cluster. Raise Superseded if it has been started again."""
    name = cluster["metadata"]["name"]
    stop = read_condition(cluster, ConditionType.STOPPED)
    if not clusters.is_stopped(cluster):
        raise Superseded(f"{name} is not stopped: somebody has set {FIELD} back, perhaps a GitOps tool", field=FIELD)
    if clusters.is_observed(cluster) and stop.is_true:
        return DONE
    step = Pending(f"{name}: {stop.message or FOR_THE_OPERATOR}", noticed=bool(stop))
    wait = lifecycle.find_wait(cluster, Operation.STOP) or step
    if stop.reason in STEPS and wait.reason in ("", WaitReason.BACKUP_INCOMPLETE):
        return wait.name_step(f"{name}: {STEPS[stop.reason]}")
    return wait


def await_start(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Wait until the writer and the readers are ready, and return the DBCluster."""
    path = clusters.cluster_path(client.namespace, name)
    return Wait(progress, seconds, f"{name} is not started").for_object(client, path, start_progress)


def start_progress(cluster: Object) -> Verdict:
    """Return the progress of starting a cluster. Raise Superseded if it has been stopped again."""
    name = cluster["metadata"]["name"]
    if clusters.is_stopped(cluster):
        raise Superseded(f"{name} is not started: somebody has set {FIELD} again, perhaps a GitOps tool", field=FIELD)
    if not clusters.is_observed(cluster):
        return Pending(f"{name}: {FOR_THE_OPERATOR}", noticed=False)
    if clusters.is_ready(cluster) and read_status(cluster).readers >= clusters.wanted_readers(cluster):
        return DONE
    replay = read_condition(cluster, ConditionType.REPLAY_RUNNING)
    return Pending(f"{name}: {replay.message}") if replay.reason == "ReplayStopped" else creation.report_wait(cluster)
