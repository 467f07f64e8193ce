"""Changes the number of readers of a cluster."""

from functools import partial

from borealis_engine.contract.dbcluster.status import read_status

from borealis_manage.errors import InvalidState
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, creation
from borealis_manage.operations.waiting import DONE, Verdict, Wait
from borealis_manage.progress import Progress

# The label on the DBInstances that the operator creates, and its value
MANAGED_BY = "app.kubernetes.io/managed-by"
MANAGER = "borealis"


def set_readers(client: ApiClient, cluster: Object, readers: int) -> Object:
    """Set spec.readers, and return the DBCluster. Raise CommandError if reader autoscaling is enabled."""
    require_manual(cluster)
    return clusters.change_spec(client, cluster, {"readers": readers})


def require_manual(cluster: Object) -> None:
    """Raise InvalidState if an autoscaler sets spec.readers."""
    name = cluster["metadata"]["name"]
    if cluster["spec"].get("readerAutoscaling"):
        raise InvalidState(
            f"spec.readerAutoscaling sets the readers of {name}",
            field="spec.readerAutoscaling",
            remedy="change its minReaders and maxReaders, or remove it, with `kubectl edit`",
        )


def await_readers(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Wait until the number of ready readers matches spec.readers, and return the DBCluster.

    DBInstances that the user created directly do not count towards spec.readers.
    """
    wait = Wait(progress, seconds, f"{name} is not scaled")
    instances = client.items(clusters.object_path("dbinstances", client.namespace))
    labels = [each["metadata"].get("labels") or {} for each in instances if each["spec"]["clusterName"] == name]
    own = sum(each.get(MANAGED_BY) != MANAGER for each in labels)
    return wait.for_object(client, clusters.cluster_path(client.namespace, name), partial(scaling_progress, own=own))


def scaling_progress(cluster: Object, *, own: int) -> Verdict:
    """Return the progress of a change to spec.readers. `own` is the number of user-created DBInstances."""
    clusters.require_running(cluster)
    observed = clusters.is_observed(cluster)
    if observed and 0 <= read_status(cluster).readers - clusters.wanted_readers(cluster) <= own:
        return DONE
    return creation.report_wait(cluster, noticed=observed)
