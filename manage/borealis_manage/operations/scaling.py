"""The number of readers."""

from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, creation
from borealis_manage.operations.waiting import Wait
from borealis_manage.progress import Progress

MANAGED_BY, MANAGER = "app.kubernetes.io/managed-by", "borealis"  # the label of the operator's DBInstances


def set_readers(client: ApiClient, cluster: Object, readers: int) -> Object:
    """Set spec.readers, and return the DBCluster. CommandError if an autoscaler would undo that."""
    name = cluster["metadata"]["name"]
    if cluster["spec"].get("readerAutoscaling"):
        raise CommandError(
            f"spec.readerAutoscaling sets the readers of {name}: change its minReaders and maxReaders, or remove it, "
            "with `kubectl edit`"
        )
    return clusters.change_spec(client, cluster, {"readers": readers})


def await_readers(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Return a DBCluster once as many readers serve as its spec says. The user's own DBInstances count on top."""
    wait = Wait(progress, seconds, f"{name} is not scaled")
    instances = client.items(clusters.object_path("dbinstances", client.namespace))
    labels = [each["metadata"].get("labels") or {} for each in instances if each["spec"]["clusterName"] == name]
    own = sum(each.get(MANAGED_BY) != MANAGER for each in labels)
    while True:
        cluster = wait.read(client, clusters.cluster_path(client.namespace, name))
        clusters.require_running(cluster)
        surplus = (cluster.get("status") or {}).get("readers", 0) - clusters.wanted_readers(cluster)
        if clusters.is_observed(cluster) and 0 <= surplus <= own:
            return cluster
        wait.pause(f"{name}: {creation.describe_wait(cluster)}", noticed=clusters.is_observed(cluster))
