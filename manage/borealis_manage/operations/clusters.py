"""DBClusters in the API: where they are, which one is meant, and how far it is."""

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES, EngineProfile

from borealis_manage.errors import CommandError, NotFound
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations.waiting import FOR_THE_OPERATOR, conditions_of

API_VERSION = "borealis.dev/v1alpha1"
GROUP = f"/apis/{API_VERSION}"


def object_path(plural: str, namespace: str, name: str = "") -> str:
    """Return the API path of one of Borealis's kinds in a namespace, or of one object."""
    return f"{GROUP}/namespaces/{namespace}/{plural}" + (f"/{quote(name, safe='')}" if name else "")


def cluster_path(namespace: str, name: str = "") -> str:
    """Return the API path of the DBClusters in a namespace, or of one of them."""
    return object_path("dbclusters", namespace, name)


def render_object(kind: str, name: str, spec: Mapping[str, Any]) -> Object:
    """Return the manifest of one of Borealis's kinds."""
    return {"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": dict(spec)}


def list_clusters(client: ApiClient, *, everywhere: bool = False) -> list[Object]:
    """Return the DBClusters of the client's namespace, or of all."""
    return list(client.items(f"{GROUP}/dbclusters" if everywhere else cluster_path(client.namespace)))


def select_cluster(client: ApiClient, namespace: str, name: str) -> Object:
    """Return the DBCluster called `name`, or the only one if `name` is empty.

    NotFound if it does not exist, CommandError if there are several to choose from.
    """
    if name:
        if (found := client.find(cluster_path(namespace, name))) is None:
            raise NotFound(client.locate(f'there is no DBCluster "{name}"', namespace) + ": see `borealis list -A`")
        return found
    clusters = client.items(cluster_path(namespace))
    if not clusters:
        raise NotFound(client.locate("there is no DBCluster", namespace) + ": make one with `borealis create NAME`")
    if len(clusters) > 1:
        names = ", ".join(each["metadata"]["name"] for each in clusters)
        raise CommandError(f"there are several clusters ({names}): name one (`borealis local` takes it as --cluster)")
    return clusters[0]


def change_spec(client: ApiClient, cluster: Object, fields: Mapping[str, Any]) -> Object:
    """Merge fields into the spec of this DBCluster, and not of a later one of its name. Return the result."""
    return change_cluster(client, cluster, spec=fields)


def change_cluster(client: ApiClient, cluster: Object, **parts: Mapping[str, Any]) -> Object:
    """Merge `spec` or `metadata` into this DBCluster, and not into a later one of its name. Return the result."""
    own = cluster["metadata"]
    patch = {**parts, "metadata": {**parts.get("metadata", {}), "uid": own["uid"]}}
    path = cluster_path(own["namespace"], own["name"])
    return dict(client.request("PATCH", path, patch, kind="application/merge-patch+json"))


def belongs_to(obj: Object, cluster: Object) -> bool:
    """Return whether a Snapshot or Backtrack is of this DBCluster, and not of an earlier one of its name."""
    own = cluster["metadata"]
    if obj["spec"]["clusterName"] != own["name"]:
        return False
    if uid := (obj.get("status") or {}).get("clusterUid"):
        return bool(uid == own["uid"])
    return bool(obj["metadata"]["creationTimestamp"] >= own["creationTimestamp"])


def engine_of(cluster: Mapping[str, Any]) -> EngineProfile:
    """Return the SQL engine of a DBCluster; CommandError if only a later release knows it."""
    name = (cluster.get("spec") or {}).get("engine") or DEFAULT_ENGINE.name
    if name not in ENGINES:
        raise CommandError(f'spec.engine is "{name}", which this command does not know: install a newer one')
    return ENGINES[name]


def wanted_readers(cluster: Mapping[str, Any]) -> int:
    """Return how many readers a cluster should have: spec.readers, within the limits of spec.readerAutoscaling."""
    wanted, limits = int(cluster["spec"].get("readers", 0)), cluster["spec"].get("readerAutoscaling")
    return min(max(wanted, limits.get("minReaders", 1)), limits["maxReaders"]) if limits else wanted


def is_deleted(obj: Mapping[str, Any]) -> bool:
    """Return whether the deletion of an object has begun. That of a cluster may wait for days."""
    return bool(obj["metadata"].get("deletionTimestamp"))


def is_stopped(cluster: Mapping[str, Any]) -> bool:
    """Return whether a cluster is meant to be stopped. Its pods may still run."""
    return (cluster.get("spec") or {}).get("stopped") is True


def require_running(cluster: Mapping[str, Any]) -> None:
    """Raise CommandError if a cluster is meant to be stopped."""
    if is_stopped(cluster):
        name = cluster["metadata"]["name"]
        raise CommandError(f"spec.stopped of {name} is true: start it first, with `borealis start {name}`")


def global_status(cluster: Mapping[str, Any]) -> Object:
    """Return status.global of a cluster; empty if it is in no global database."""
    return (cluster.get("status") or {}).get("global") or {}


def is_secondary(cluster: Mapping[str, Any]) -> bool:
    """Return whether a cluster is meant to have no writer, because another region writes or is about to."""
    return global_status(cluster).get("role") == "secondary"


def require_primary(cluster: Mapping[str, Any], doing: str, *, instead: str = "") -> None:
    """Raise CommandError if a cluster is a secondary. `doing` follows "to", and `instead` is another remedy."""
    if is_secondary(cluster):
        known = global_status(cluster)
        primary = known.get("switchingTo") or known.get("primary")
        where = f"region {primary}" if primary else "the primary"
        raise CommandError(
            f"{cluster['metadata']['name']} is a secondary here, and has no writer: to {doing}, "
            f"name the --context of {where}{instead and f'; {instead}'}"
        )


def backup_uid(cluster: Mapping[str, Any]) -> str:
    """Return the uid under which a cluster's present volume is backed up."""
    return str(global_status(cluster).get("backupUid") or cluster["metadata"]["uid"])


def is_observed(cluster: Mapping[str, Any]) -> bool:
    """Return whether the status describes the current spec."""
    return bool((cluster.get("status") or {}).get("observedGeneration", 0) >= cluster["metadata"].get("generation", 0))


def is_available(cluster: Mapping[str, Any]) -> bool:
    """Return whether the status reports the current spec as available, with all readers and storage nodes."""
    status = cluster.get("status") or {}
    current, _, members = str(status.get("storage", "0/0")).partition("/")
    complete = current == members != "0" and status.get("readers", 0) >= wanted_readers(cluster)
    return bool(is_observed(cluster) and status.get("status") == "available" and complete)


def is_ready(pod: Mapping[str, Any]) -> bool:
    """Return whether a pod passes its readiness probe."""
    return conditions_of(pod).get("Ready", {}).get("status") == "True"


def progress(cluster: Mapping[str, Any]) -> str:
    """Return one line that says how far a cluster is on its way to available."""
    status = cluster.get("status") or {}
    if not status.get("status"):
        return FOR_THE_OPERATOR
    parts = [f"status {status['status']}", f"storage {status.get('storage') or '0/6'}"]
    parts.append("a secondary" if is_secondary(cluster) else f"writer {status.get('writer') or 'none yet'}")
    parts.append(f"readers {status.get('readers', 0)}/{wanted_readers(cluster)}")
    return ", ".join(parts)
