"""Takes, finds and deletes Snapshots. The module `creation` restores a Snapshot into a new cluster."""

import secrets
from collections.abc import Iterable
from datetime import UTC, datetime
from http import HTTPStatus

from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition
from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES

from borealis_manage.errors import InvalidArgument, NotFound, OperationFailed, RequestFailed
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Verdict, Wait
from borealis_manage.phrases import Action, see
from borealis_manage.progress import Progress


def snapshot_path(client: ApiClient, name: str = "") -> str:
    """Return the API path of the Snapshots in the client's namespace, or of one of them."""
    return clusters.object_path("snapshots", client.namespace, name)


def select_snapshot(client: ApiClient, name: str) -> Object:
    """Return the named Snapshot, or raise NotFound."""
    if not name or (found := client.find(snapshot_path(client, name))) is None:
        raise NotFound(client.locate(f'there is no Snapshot "{name}"'), remedy=see("snapshot list"))
    return found


def list_snapshots(client: ApiClient, cluster: str = "") -> list[Object]:
    """Return the Snapshots, oldest first: all, or those of the clusters that have had the name `cluster`."""
    found = (each for each in client.items(snapshot_path(client)) if cluster in ("", each["spec"]["clusterName"]))
    return sorted(found, key=lambda each: each["metadata"]["creationTimestamp"])


def find_orphans(client: ApiClient, found: Iterable[Object]) -> set[str]:
    """Return the names of the Snapshots whose cluster is gone; none if the user may not list clusters."""
    try:
        live = clusters.list_clusters(client)
    except RequestFailed as error:
        if error.status != HTTPStatus.FORBIDDEN:
            raise
        return set()
    return {each["metadata"]["name"] for each in found if not any(clusters.belongs_to(each, it) for it in live)}


def require_own(client: ApiClient, cluster: Object, name: str) -> Object:
    """Return the named Snapshot. Raise CommandError if it belongs to a different DBCluster."""
    own = cluster["metadata"]
    found = select_snapshot(client, name)
    if (owner := found["spec"]["clusterName"]) != own["name"]:
        raise InvalidArgument(
            f"Snapshot {name} is of DBCluster {owner}, not of {own['name']}", remedy="name that one, or another"
        )
    if not clusters.belongs_to(found, cluster):
        raise InvalidArgument(
            f"Snapshot {name} is of an earlier DBCluster {owner}, not of the present one (uid {own['uid']})",
            remedy=("choose another, or restore it with ", Action("snapshot restore", name, "NEW")),
        )
    return found


def find_source_spec(client: ApiClient, name: str) -> Object:
    """Return the spec of a Snapshot's cluster. If that is gone, return the fields recorded in the Snapshot's status."""
    snapshot = select_snapshot(client, name)
    _refuse_failed(snapshot)
    live = client.find(clusters.cluster_path(client.namespace, snapshot["spec"]["clusterName"]))
    if live is not None and clusters.belongs_to(snapshot, live):
        return dict(live["spec"])
    status = snapshot.get("status") or {}
    engine = next((each for each in ENGINES.values() if status.get("engineVersion") in each.versions), DEFAULT_ENGINE)
    known = {
        "engine": engine is not DEFAULT_ENGINE and engine.name,
        "masterUsername": status.get("backup", {}).get("masterUsername"),
        "storageEncrypted": "kmsKeyId" in status,
        **{field: status.get(field) for field in ("kmsKeyId", "kmsSecret", "imageVariant")},
    }
    return {field: value for field, value in known.items() if value}


def begin_snapshot(
    client: ApiClient,
    cluster: Object,
    name: str = "",
    *,
    retain: bool = True,
    last_replayed: bool = False,
    dry_run: bool = False,
) -> tuple[Object, bool]:
    """Create a Snapshot. Return it, and whether it is new; an existing one of that name is returned unchanged.

    `retain` selects the deletion policy Retain instead of Delete. With `last_replayed`, a cluster without a writer is
    captured at the position where replay has stopped.
    """
    clusters.require_running(cluster)
    owner = cluster["metadata"]["name"]
    spec: Object = {"clusterName": owner, "deletionPolicy": "Retain" if retain else "Delete"}
    spec |= {"lastReplayed": True} if last_replayed else {}
    manifest = clusters.render_object("Snapshot", name or invent_name(owner), spec)
    try:
        return client.create(snapshot_path(client), manifest, dry_run=dry_run), True
    except RequestFailed as error:
        if error.status != HTTPStatus.CONFLICT:
            raise
    return require_own(client, cluster, name), False


def invent_name(cluster: str) -> str:
    """Return a new name for a Snapshot or Backtrack of a cluster. Such names sort by time."""
    return f"{cluster}-{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"


def await_snapshot(client: ApiClient, name: str, progress: Progress, seconds: float) -> Object:
    """Wait until a Snapshot is available, and return it."""
    wait = Wait(progress, seconds, f"Snapshot {name} is not taken")
    return wait.for_object(client, snapshot_path(client, name), snapshot_progress)


def snapshot_progress(snapshot: Object) -> Verdict:
    """Return the progress of a Snapshot. Raise OperationFailed if it has failed."""
    _refuse_failed(snapshot)
    status = snapshot.get("status") or {}
    if status.get("status") == "available":
        return DONE
    wait = Pending(_describe(snapshot), noticed="status" in status)
    is_pinning = read_condition(snapshot, ConditionType.READY).reason == "Pinning"
    return wait.name_step("recording the Snapshot on the storage nodes") if is_pinning else wait


def _describe(snapshot: Object) -> str:
    return read_condition(snapshot, ConditionType.READY).message or FOR_THE_OPERATOR


def _refuse_failed(snapshot: Object) -> None:
    if (snapshot.get("status") or {}).get("status") == "failed":
        raise OperationFailed(f"Snapshot {snapshot['metadata']['name']} has failed: {_describe(snapshot)}")


def delete_snapshot(client: ApiClient, snapshot: Object) -> None:
    """Request the deletion of a Snapshot. Its uid is checked, so a newer one with the same name is never deleted."""
    client.delete(snapshot_path(client, snapshot["metadata"]["name"]), snapshot["metadata"]["uid"])
