"""Finds, patches and inspects DBClusters through the Kubernetes API."""

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition
from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES, EngineProfile
from borealis_engine.contract.volume import MEMBERS

from borealis_manage.errors import InvalidArgument, InvalidState, NotFound, NotInstalled
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.kube.field_managers import list_sync_warnings
from borealis_manage.operations.waiting import FOR_THE_OPERATOR
from borealis_manage.phrases import Action, Argument, Phrase, list_parts, see

API_VERSION = "borealis.dev/v1alpha1"
GROUP = f"/apis/{API_VERSION}"
NEW = "new"  # shown in place of a phase until an operator has written one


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
    """Return the DBCluster called `name`. If `name` is empty, return the only one, ignoring temporary clones.

    Raise NotFound if it does not exist, and InvalidArgument if there are several to choose from.
    """
    if name:
        if (found := client.find(cluster_path(namespace, name))) is None:
            raise NotFound(
                client.locate(f'there is no DBCluster "{name}"', namespace),
                remedy=("see ", Action("list", argument="-A")),
            )
        return found
    clusters = [each for each in client.items(cluster_path(namespace)) if not is_temporary(each)]
    if not clusters:
        raise NotFound(
            client.locate("there is no DBCluster", namespace), remedy=("make one with ", Action("create", "NAME"))
        )
    if len(clusters) > 1:
        names = ", ".join(each["metadata"]["name"] for each in clusters)
        raise InvalidArgument(
            f"there are several clusters ({names})",
            reason="Ambiguous",
            remedy=("name one (", Action("local"), " takes it as ", Argument("cluster"), ")"),
        )
    return clusters[0]


def read_named(client: ApiClient, name: str) -> Object:
    """Return the named DBCluster. Reject an empty name, so that a script's unset variable never selects a default."""
    if not name:
        raise InvalidArgument("the name of the DBCluster is empty", remedy=see("list"))
    return select_cluster(client, client.namespace, name)


def change_spec(client: ApiClient, cluster: Object, fields: Mapping[str, Any]) -> Object:
    """Merge-patch the DBCluster's spec, and return the result. This fails if the DBCluster was recreated."""
    return change_cluster(client, cluster, spec=fields)


def change_cluster(client: ApiClient, cluster: Object, *, dry_run: bool = False, **parts: Mapping[str, Any]) -> Object:
    """Merge-patch the DBCluster's `spec` or `metadata`, and return the result. This fails if it was recreated."""
    own = cluster["metadata"]
    patch = {**parts, "metadata": {**parts.get("metadata", {}), "uid": own["uid"]}}
    path = cluster_path(own["namespace"], own["name"]) + ("?dryRun=All" if dry_run else "")
    changed = dict(client.request("PATCH", path, patch, kind="application/merge-patch+json"))
    if client.warn and not dry_run:
        for warning in list_sync_warnings(cluster, parts.get("spec", {})):
            client.warn(warning)
    return changed


def belongs_to(dependent: Object, cluster: Object) -> bool:
    """Return whether a Snapshot or Backtrack belongs to this DBCluster, and not to an earlier one with its name."""
    own = cluster["metadata"]
    if dependent["spec"]["clusterName"] != own["name"]:
        return False
    if uid := (dependent.get("status") or {}).get("clusterUid"):
        return bool(uid == volume_id(cluster))
    is_restored = bool(read_status(cluster).adoption.backup_uid)  # then an earlier position may mean other data
    since = own["creationTimestamp"] if is_restored else volume_created(cluster)
    return bool(dependent["metadata"]["creationTimestamp"] >= since)


def engine_of(cluster: Mapping[str, Any]) -> EngineProfile:
    """Return the SQL engine of a DBCluster. Raise CommandError if this release does not know the engine."""
    name = (cluster.get("spec") or {}).get("engine") or DEFAULT_ENGINE.name
    if name not in ENGINES:
        raise NotInstalled(
            f'spec.engine is "{name}", which this command does not know',
            field="spec.engine",
            remedy="install a newer one",
        )
    return ENGINES[name]


def wanted_readers(cluster: Mapping[str, Any]) -> int:
    """Return how many readers a cluster should have: spec.readers, within the limits of spec.readerAutoscaling."""
    wanted = int(cluster["spec"].get("readers", 0))
    limits = cluster["spec"].get("readerAutoscaling")
    return min(max(wanted, limits.get("minReaders", 1)), limits["maxReaders"]) if limits else wanted


def count_copies(cluster: Object) -> int:
    """Return how many storage nodes store a DBCluster's transaction log: six, or one in a development cluster."""
    asked = 1 if ((cluster.get("spec") or {}).get("storage") or {}).get("profile") == "development" else MEMBERS
    return int(read_status(cluster).storage.partition("/")[2] or asked)


def is_deleted(obj: Mapping[str, Any]) -> bool:
    """Return whether an object has a deletionTimestamp. A cluster can stay in that state for days."""
    return bool(obj["metadata"].get("deletionTimestamp"))


def is_temporary(cluster: Mapping[str, Any]) -> bool:
    """Return whether a cluster is a temporary clone, which the operator deletes after its use."""
    return "temporaryCloneOf" in (cluster.get("spec") or {})


def is_stopped(cluster: Mapping[str, Any]) -> bool:
    """Return whether a cluster's `spec.stopped` is true. Its pods may still be running."""
    return (cluster.get("spec") or {}).get("stopped") is True


def require_running(cluster: Mapping[str, Any]) -> None:
    """Raise InvalidState if a cluster's `spec.stopped` is true."""
    if is_stopped(cluster):
        name = cluster["metadata"]["name"]
        raise InvalidState(
            f"spec.stopped of {name} is true",
            field="spec.stopped",
            reason="Stopped",
            remedy=("start it first, with ", Action("start", name)),
        )


def require_undeleted(cluster: Mapping[str, Any], consequence: str, *, remedy: Phrase = "") -> None:
    """Raise InvalidState if a cluster is being deleted, with the message "... is being deleted, and <consequence>"."""
    if is_deleted(cluster):
        name = cluster["metadata"]["name"]
        raise InvalidState(f"{name} is being deleted, and {consequence}", reason="Deleting", remedy=remedy)


def phase_of(cluster: Mapping[str, Any]) -> str:
    """Return the phase to display: `deleting` once deletion is requested, else status.status, or `new` if unset."""
    return Phase.DELETING if is_deleted(cluster) else read_status(cluster).phase or NEW


def count_readers(cluster: Mapping[str, Any]) -> tuple[int, int]:
    """Return the actual and the desired number of readers.

    A secondary region has no writer, so one more instance serves as a reader than status.readers reports.
    """
    serving = read_status(cluster).readers
    extra = is_secondary(cluster)
    serving += extra and (serving > 0 or is_ready(cluster))
    return serving, max(serving, wanted_readers(cluster) + extra)


def is_secondary(cluster: Mapping[str, Any]) -> bool:
    """Return whether a cluster is a read-only region of a global database, or is switching over to become one."""
    return read_status(cluster).is_secondary


def require_primary(cluster: Mapping[str, Any], doing: str, *, instead: Phrase = "") -> None:
    """Raise InvalidState in a secondary region. The message names the action `doing` and the alternative `instead`."""
    if is_secondary(cluster):
        known = read_status(cluster).regions
        primary = known.switching_to or known.primary
        where = f"region {primary}" if primary else "the primary"
        other = ("; ", *list_parts(instead)) if instead else ()
        raise InvalidState(
            f"{cluster['metadata']['name']} is a secondary here, and has no writer",
            reason="Secondary",
            remedy=(f"to {doing}, name the ", Argument("context"), f" of {where}", *other),
        )


def backup_uid(cluster: Mapping[str, Any]) -> str:
    """Return the uid that identifies the cluster's current backup in the object store."""
    status = read_status(cluster)
    return status.regions.backup_uid or status.adoption.backup_uid or volume_id(cluster)


def volume_id(cluster: Mapping[str, Any]) -> str:
    """Return the ID of the cluster's storage volume, under which its Snapshots and exported logs are recorded.

    It is the uid of the DBCluster that created the volume, which may be an earlier one whose disks were taken over.
    """
    return str(read_status(cluster).adoption.volume_id or cluster["metadata"]["uid"])


def volume_created(cluster: Mapping[str, Any]) -> str:
    """Return when the cluster's storage volume was created, in RFC 3339.

    This is before the DBCluster's own creation if it took over the disks of an earlier DBCluster.
    """
    return str(read_status(cluster).adoption.volume_create_time or cluster["metadata"]["creationTimestamp"])


def is_observed(cluster: Mapping[str, Any]) -> bool:
    """Return whether the status describes the current spec."""
    return bool(read_status(cluster).observed_generation >= cluster["metadata"].get("generation", 0))


def is_available(cluster: Mapping[str, Any]) -> bool:
    """Return whether the status reports the current spec as available, with all readers and storage nodes."""
    status = read_status(cluster)
    current, _, members = (status.storage or "0/0").partition("/")
    complete = current == members != "0" and status.readers >= wanted_readers(cluster)
    return is_observed(cluster) and status.phase == Phase.AVAILABLE and complete


def is_available_or_paused(cluster: Mapping[str, Any]) -> bool:
    """Return whether the cluster is available, or paused so that the next connection resumes it."""
    is_paused = is_observed(cluster) and phase_of(cluster) == Phase.PAUSED
    return is_paused or is_available(cluster)


def is_ready(obj: Mapping[str, Any]) -> bool:
    """Return whether condition Ready of a pod or a DBCluster is True."""
    return read_condition(obj, ConditionType.READY).is_true


def progress(cluster: Mapping[str, Any]) -> str:
    """Return a one-line summary of the cluster's phase, storage nodes, writer and readers."""
    status = read_status(cluster)
    if not status.phase:
        return FOR_THE_OPERATOR
    parts = [f"status {status.phase}", f"storage {status.storage or '0/6'}"]
    parts.append("a secondary" if status.is_secondary else f"writer {status.writer or 'none yet'}")
    parts.append(f"readers {status.readers}/{wanted_readers(cluster)}")
    return ", ".join(parts)
