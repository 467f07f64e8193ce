"""Stops a DBCluster by `spec.stopped`, and starts it again."""

from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, creation
from borealis_manage.operations.waiting import FOR_THE_OPERATOR, Wait, conditions_of
from borealis_manage.progress import Progress


def set_stopped(client: ApiClient, cluster: Object, *, stopped: bool) -> Object:
    """Set spec.stopped, and return the DBCluster. CommandError if the API server drops the field."""
    changed = clusters.change_spec(client, cluster, {"stopped": stopped})
    if clusters.is_stopped(changed) != stopped:
        raise CommandError("the CRD of DBClusters has no spec.stopped: apply this release's CRDs, as for an upgrade")
    return changed


def await_stop(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Return a DBCluster once it is stopped; CommandError if somebody starts it meanwhile."""
    wait = Wait(progress, seconds, f"{name} is not stopped")
    while True:
        cluster = wait.read(client, clusters.cluster_path(client.namespace, name))
        if not clusters.is_stopped(cluster):
            raise CommandError(f"{name} is not stopped: somebody has set spec.stopped back, perhaps a GitOps tool")
        stop = conditions_of(cluster).get("Stopped", {})
        if clusters.is_observed(cluster) and stop.get("status") == "True":
            return cluster
        wait.pause(f"{name}: {stop.get('message', FOR_THE_OPERATOR)}", noticed=bool(stop))


def await_start(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Return a DBCluster once writer and readers serve; CommandError if somebody stops it meanwhile."""
    wait = Wait(progress, seconds, f"{name} is not started")
    while True:
        cluster = wait.read(client, clusters.cluster_path(client.namespace, name))
        if clusters.is_stopped(cluster):
            raise CommandError(f"{name} is not started: somebody has set spec.stopped again, perhaps a GitOps tool")
        observed, readers = clusters.is_observed(cluster), (cluster.get("status") or {}).get("readers", 0)
        ready = conditions_of(cluster).get("Ready", {}).get("status") == "True"
        if observed and ready and readers >= clusters.wanted_readers(cluster):
            return cluster
        wait.pause(f"{name}: {creation.describe_wait(cluster) if observed else FOR_THE_OPERATOR}", noticed=observed)
