"""Has the operator do the restarts of `status.pendingMaintenance` now."""

from typing import Final

from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters
from borealis_manage.operations.waiting import FOR_THE_OPERATOR, Wait, conditions_of
from borealis_manage.progress import Progress

REQUEST: Final = "borealis.dev/apply-maintenance"  # an annotation, which the operator removes once it is done
# Conditions that say what a request waits for, and their reasons that do not
SHOWN: Final = ("StorageUpToDate", "SwitchoverReady", "InstancesUpToDate", "Reconciled")
IDLE: Final = ("Scheduled", "EpochAhead")


def list_pending(cluster: Object) -> list[Object]:
    """Return the entries of `status.pendingMaintenance`."""
    return list((cluster.get("status") or {}).get("pendingMaintenance") or ())


def request_maintenance(client: ApiClient, cluster: Object) -> Object:
    """Ask for all pending restarts, and return the DBCluster. CommandError if no operator would do them."""
    clusters.require_running(cluster)
    name = cluster["metadata"]["name"]
    if "pendingMaintenance" not in (cluster.get("status") or {}):
        raise CommandError(
            f"{name} has no status.pendingMaintenance: see that this release's CRDs are applied and its operator runs"
        )
    return clusters.change_cluster(client, cluster, metadata={"annotations": {REQUEST: "true"}})


def await_maintenance(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Return a DBCluster once its request is done; CommandError if a pod does not come up with a new image."""
    wait, noticed = Wait(progress, seconds, f"the maintenance of {name} is not done"), False
    while True:
        cluster = wait.read(client, clusters.cluster_path(client.namespace, name))
        if REQUEST not in (cluster["metadata"].get("annotations") or {}):
            return cluster
        clusters.require_running(cluster)
        conditions = conditions_of(cluster)
        if stalled := conditions.get("UpgradeHealthy"):
            raise CommandError(f"{stalled['message']}\nThe request stands, and the operator goes on once the pod is up")
        unmet = [conditions[kind] for kind in SHOWN if conditions.get(kind, {}).get("status") == "False"]
        begun = [each["message"] for each in unmet if each["reason"] not in IDLE]
        noticed = noticed or bool(begun) or any(each["state"] == "applying" for each in list_pending(cluster))
        wait.pause(f"{name}: {next(iter(begun), FOR_THE_OPERATOR)}", noticed=noticed)
