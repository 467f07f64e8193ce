"""Find the Snapshots that the backup must keep even if their objects in Kubernetes are deleted.

Invariant: the deletion of a namespace never lets a Snapshot expire from the backup. Kubernetes may delete the Snapshots
while the materializer still runs, and the backup may have the only copy of commits that a former primary region never
replicated.
"""

import logging
from collections.abc import Sequence

from borealis_operator.api.clone import read_needed_snapshots
from borealis_operator.api.cluster import Cluster
from borealis_operator.api.errors import KubeDown, KubeError
from borealis_operator.api.fields import Object
from borealis_operator.api.snapshot import Snapshot
from borealis_operator.kube.port import Kube
from borealis_operator.plan.facts import Volume
from borealis_operator.plan.storage.pins import find_orphaned_snapshots
from borealis_operator.render.objects import render_event

log = logging.getLogger(__name__)


async def find_needed_snapshots(
    kube: Kube,
    cluster: Cluster,
    clusters: Sequence[Object],
    snapshots: Sequence[Snapshot],
    volume: Volume | None,
    *,
    now: float,
) -> frozenset[str]:
    """Return the names of the Snapshots that the backup must keep even if their Kubernetes objects are deleted.

    A Snapshot is kept while a cluster is restoring it, or if it was deleted together with its namespace. Before a
    deleted Snapshot may expire from the backup, the DBClusters of all namespaces are checked for such a restore, not
    only `clusters`.
    """
    if volume and (orphaned := find_orphaned_snapshots(snapshots, volume.config)):
        if await _may_be_terminating(kube, cluster, now=now):
            return orphaned | read_needed_snapshots(clusters, cluster.key.namespace)
        try:
            clusters = await kube.list("DBCluster", "")
        except KubeDown:
            raise
        except KubeError:
            pass  # an operator that may read only one namespace shares no Snapshot
    return read_needed_snapshots(clusters, cluster.key.namespace)


async def _may_be_terminating(kube: Kube, cluster: Cluster, *, now: float) -> bool:
    """Return whether the namespace may be terminating, by checking whether it rejects a new Event.

    Kubernetes rejects new objects before it starts deleting a namespace's contents. This dry run needs no permission to
    read namespaces.
    """
    event = render_event(cluster.reference, f"{cluster.name}.dry-run", "SnapshotReleased", "", warning=False, now=now)
    try:
        await kube.check_creation(event)
    except KubeDown:
        raise
    except KubeError as error:
        log.warning(
            "keeping deleted Snapshots in the backup of %s, because its namespace may be terminating: %s",
            cluster.key,
            error,
        )
        return True
    return False
