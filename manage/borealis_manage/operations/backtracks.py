"""Backtracks: a running cluster goes back in time, in place."""

from collections.abc import Mapping

from borealis_manage.errors import CommandError
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, snapshots
from borealis_manage.operations.waiting import FOR_THE_OPERATOR, Wait
from borealis_manage.progress import Progress


def plan_backtrack(client: ApiClient, cluster: Object, point: Mapping[str, str]) -> dict[str, str]:
    """Return the target of a Backtrack: `point`, or if that is empty, the moment before the last Backtrack.

    CommandError if one is under way, or if the point is a Snapshot of another cluster.
    """
    clusters.require_running(cluster)
    clusters.require_primary(cluster, "take the database back")
    if "snapshot" in point:
        snapshots.require_own(client, cluster, point["snapshot"])
    listed = client.items(clusters.object_path("backtracks", client.namespace))
    earlier = {
        each["metadata"]["name"]: each.get("status") or {} for each in listed if clusters.belongs_to(each, cluster)
    }
    if under_way := [name for name, status in earlier.items() if status.get("status") not in ("completed", "failed")]:
        raise CommandError(f"Backtrack {under_way[0]} is under way: see `kubectl get backtracks -o wide`")
    if point:
        return dict(point)
    if done := [(status["leftTime"], name) for name, status in earlier.items() if "leftTime" in status]:
        return {"undo": max(done)[1]}
    raise CommandError(
        f"{cluster['metadata']['name']} has no completed Backtrack: name a time from before it with --to"
    )


def begin_backtrack(client: ApiClient, namespace: str, cluster: str, target: Mapping[str, str]) -> str:
    """Make a Backtrack, and return its path."""
    name = snapshots.invent_name(cluster)
    manifest = clusters.render_object("Backtrack", name, {"clusterName": cluster, **target})
    client.create(clusters.object_path("backtracks", namespace), manifest)
    return clusters.object_path("backtracks", namespace, name)


def await_backtrack(client: ApiClient, path: str, progress: Progress, *, timeout: float) -> Object:
    """Return a Backtrack once it is completed; CommandError if it fails."""
    wait = Wait(progress, timeout, "the Backtrack is not done")
    while True:
        backtrack = wait.read(client, path)
        status = backtrack.get("status") or {}
        message = next((each["message"] for each in status.get("conditions", ())), FOR_THE_OPERATOR)
        if status.get("status") == "failed":
            interrupted = any(each.get("reason") == "Interrupted" for each in status.get("conditions", ()))
            raise CommandError(message if interrupted else f"the database is unchanged: {message}")
        if status.get("status") == "completed":
            progress(message)
            return backtrack
        wait.pause(message, noticed=bool(status))
