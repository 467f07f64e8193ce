"""Temporary clones: single-node copies of a cluster at an earlier point, which last for one command.

The command renews its clone periodically, and deletes it at the end. If the command is killed, the operator deletes the
clone once the renewals have stopped and no session is connected.

See docs/design/undo.md#temporary-clones.
"""

import secrets
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_RENEW
from borealis_engine.contract.reasons import StatusReason

from borealis_manage.errors import InvalidArgument, Refused, RequestFailed, Unreachable
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters, creation, inheritance
from borealis_manage.operations.past import points
from borealis_manage.operations.past.points import Place
from borealis_manage.operations.waiting import Verdict, Wait
from borealis_manage.progress import Progress

RENEW_S: Final = 30.0  # a quarter of the operator's lease
STEM: Final = 33  # characters of the source's name that leave space for the suffix
LEAN: Final = {  # a merge patch of the source's spec
    "readers": 0,
    "storage": {"profile": "development"},
    "proxy": None,
    "monitoring": {"enabled": False, "queries": None},
    "enablePerformanceInsights": False,
    "autoMinorVersionUpgrade": False,
}


@contextmanager
def open_clone(
    client: ApiClient,
    cluster: Object,
    point: Mapping[str, str],
    progress: Progress,
    timeout: float = 900.0,
    *,
    writable: bool = False,
) -> Iterator[Object]:
    """Create a temporary clone of `cluster` as of `point`, yield it once it is ready, and delete it afterwards."""
    wait_for = f"{cluster['metadata']['name']} as of {points.describe_point(point)} is not ready"
    failure = points.explain_unreached(cluster, point)
    tried = list[Place]()
    place: Place | None = _admit(client, cluster, point)
    while place is not None:
        tried.append(place)
        clone = _create(client, cluster, render_spec(cluster, point, place, writable=writable))
        with _keeping(client, clone):
            try:
                ready = Wait(progress, timeout, wait_for).for_object(client, _find_path(clone), clone_progress)
            except Refused as error:
                if error.reason != StatusReason.RESTORE_FAILED:
                    raise
                failure.add_detail(f"The attempt with the {place.name.lower()}: {error}")
            else:
                yield ready
                return
        place = next((each for each in _list_places(cluster, point) if each not in tried), None)
    raise failure


def create_clone(client: ApiClient, cluster: Object, point: Mapping[str, str], *, writable: bool = False) -> Object:
    """Create a temporary clone, and return it without waiting for it to become ready."""
    return _create(client, cluster, render_spec(cluster, point, _admit(client, cluster, point), writable=writable))


def clone_progress(clone: Object) -> Verdict:
    """Return the creation progress of a temporary clone. Raise Refused if it cannot become ready."""
    try:
        return creation.creation_progress(clone)
    except Refused as error:  # without the advice to delete it
        raise Refused(error.problem, reason=error.reason) from error


def renew_clone(client: ApiClient, clone: Object) -> None:
    """Mark a temporary clone as still in use, so that the operator does not delete it for two more minutes."""
    clusters.change_cluster(client, clone, metadata={"annotations": {ANNOTATION_RENEW: "true"}})


def delete_clone(client: ApiClient, clone: Object) -> None:
    """Begin the deletion of a temporary clone, unless it is gone."""
    client.delete(_find_path(clone), clone["metadata"]["uid"])


def render_spec(cluster: Object, point: Mapping[str, str], place: Place, *, writable: bool) -> Object:
    """Return a temporary clone's spec. It inherits the source's encryption key, audit settings and network rules.

    `point` is the restore point, and `place` says whether it is read from the source's volume or from its backup.
    """
    name = cluster["metadata"]["name"]
    spec = creation.merge(inheritance.inherit(cluster["spec"]), LEAN)
    spec["temporaryCloneOf"] = {"name": name, "uid": clusters.volume_id(cluster), "writable": writable}
    spec["source"] = {**point, "mode": "copyOnWrite"}
    if "snapshot" not in point:
        spec["source"] |= (
            {"cluster": name} if place is Place.VOLUME else {"backup": creation.render_own_backup(cluster)}
        )
        if version := points.guess_version(cluster, point):
            spec["engineVersion"] = version
    if backup := cluster["spec"].get("backup"):  # the default store of the source's logs
        spec.setdefault("logStore", {key: backup[key] for key in ("url", "secret") if key in backup})
    return spec


def _admit(client: ApiClient, cluster: Object, point: Mapping[str, str]) -> Place:
    """Check that the user may read the master Secret, and return whether to clone from the volume or the backup."""
    if clusters.is_temporary(cluster):
        source = cluster["spec"]["temporaryCloneOf"]["name"]
        raise InvalidArgument(f"{cluster['metadata']['name']} is a temporary clone", remedy=f"name {source}")
    access.read_master(client, cluster)
    return points.locate_point(client, cluster, point)


def _list_places(cluster: Object, point: Mapping[str, str]) -> list[Place]:
    return [] if "snapshot" in point else points.list_places(cluster, point, datetime.now(UTC))


def _create(client: ApiClient, cluster: Object, spec: Object) -> Object:
    metadata = cluster["metadata"]
    name = f"{metadata['name'][:STEM]}-past-{secrets.token_hex(3)}"
    return client.create(clusters.cluster_path(metadata["namespace"]), clusters.render_object("DBCluster", name, spec))


def _find_path(clone: Object) -> str:
    return clusters.cluster_path(clone["metadata"]["namespace"], clone["metadata"]["name"])


@contextmanager
def _keeping(client: ApiClient, clone: Object) -> Iterator[None]:
    """Keep a temporary clone from expiring during the block, and delete it afterwards."""
    ended = threading.Event()

    def keep_renewing() -> None:
        while not ended.wait(RENEW_S):
            with suppress(Unreachable, RequestFailed):  # a session keeps it too, and notices if it is gone
                renew_clone(client, clone)

    try:
        threading.Thread(target=keep_renewing, name="renewal", daemon=True).start()
        yield
    finally:
        ended.set()
        with suppress(Unreachable, RequestFailed):  # its lease then runs out
            delete_clone(client, clone)
