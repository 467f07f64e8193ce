"""Remove a DBCluster that is being deleted: one pass, repeated until nothing of the cluster runs or holds a disk."""

import contextlib
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from borealis_engine.contract.dbcluster.status import read_status

from borealis_operator.api.adoption import read_volume_id
from borealis_operator.api.claim import CLAIM, read_claim
from borealis_operator.api.cluster import ClusterKey, read_reference
from borealis_operator.api.errors import KubeDown, NotFound
from borealis_operator.api.fields import Object, section
from borealis_operator.api.labels import is_owned
from borealis_operator.api.snapshot import Snapshot
from borealis_operator.execute.executor import Executor
from borealis_operator.kube.port import Kube
from borealis_operator.observe.cluster import list_objects
from borealis_operator.observe.lost_labels import Objects
from borealis_operator.observe.objects import read_snapshots
from borealis_operator.observe.orphaned_clones import find_clones
from borealis_operator.observe.port import Agents
from borealis_operator.observe.surroundings import SurroundingsCache
from borealis_operator.plan.actions import Action, Patch
from borealis_operator.plan.cluster.removal import keeps_dependents, plan_removal, render_removal_status, report_removal
from borealis_operator.plan.lifecycle.deletion import (
    awaits_last_commits,
    delete_snapshots,
    holding_clones,
    holding_snapshots,
    warn_of_incomplete_backup,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Remover:
    """Deletes the pods, PVCs and DBInstances of clusters that are being deleted."""

    kube: Kube
    agents: Agents
    wall: Callable[[], float] = time.time  # seconds since 1970
    surroundings: SurroundingsCache = field(default_factory=SurroundingsCache)

    async def held(self, key: ClusterKey) -> bool:
        """Whether Snapshots, clones or the backup need the cluster's disks. KubeError passes through."""
        if (found := await self._read(key)) is None:
            return False
        live, objects = found
        if awaits_last_commits(live) and _has_disks(objects):
            return True
        clones = await find_clones(self.kube, key.namespace, await self.kube.list("DBCluster", key.namespace))
        if holding_clones(clones, key.name, read_status(live)):
            return True
        snapshots = await self._list_snapshots(key, live)
        return bool(holding_snapshots(snapshots, read_status(live)))

    async def once(self, key: ClusterKey) -> bool:
        """Delete the next objects of a deleted cluster. Return whether no pod, PVC or DBInstance is left.

        KubeError is not caught.
        """
        found = await self._read(key)
        live = await self._begin(key, found[0]) if found else None
        await self.agents.forget(key)
        if found is None or live is None:
            return True
        await self._execute(live, [*delete_snapshots(await self._list_snapshots(key, live))])
        instances = [
            i
            for i in await self.kube.list("DBInstance", key.namespace)
            if section(i, "spec").get("clusterName") == key.name
        ]
        objects = found[1]
        due = plan_removal(objects, instances)
        await self._execute(live, due or ())
        if due is not None and any(o["metadata"].get("deletionTimestamp") for o in objects.values()):
            seen = await self.surroundings.read(self.kube, now=time.monotonic())
            if seen.error:
                raise KubeDown(seen.error)
            ready = {node.name for node in seen.nodes if node.ready}
            with contextlib.suppress(NotFound):
                report = report_removal(live, objects, ready_nodes=ready, now=self.wall())
                await self._execute(live, [*report])
        return due is None

    async def _begin(self, key: ClusterKey, live: Object) -> Object | None:
        """Record in the status that the removal has begun. Return the updated DBCluster, or None if it is gone."""
        status = section(live, "status")
        begun = render_removal_status(live, now=self.wall())
        if {k: status.get(k) for k in begun} == begun:
            return live
        try:
            patch = Patch(kind="DBCluster", name=key.name, body={"status": begun}, status=True)
            await self._execute(live, [patch, *warn_of_incomplete_backup(live)])
        except NotFound:
            return None
        return {**live, "status": {**status, **begun}}

    async def _list_snapshots(self, key: ClusterKey, live: Object) -> Sequence[Snapshot]:
        return read_snapshots(await self.kube.list("Snapshot", key.namespace), key.name, read_volume_id(live))

    async def _read(self, key: ClusterKey) -> tuple[Object, Objects] | None:
        """Return a DBCluster that is being deleted, and the objects that it owns.

        Return None if it no longer exists, or if its objects must be kept, as after `kubectl delete --cascade=orphan`.
        """
        try:
            live = await self.kube.get("DBCluster", key.namespace, key.name)
        except NotFound:
            return None
        objects = await list_objects(self.kube, key)
        if keeps_dependents(live, objects):
            return None
        return live, {name: each for name, each in objects.items() if is_owned(each, live["metadata"]["uid"])}

    async def _execute(self, live: Object, actions: Sequence[Action]) -> None:
        await Executor(kube=self.kube, agents=self.agents).execute(read_reference(live), actions, now=self.wall())


def _has_disks(objects: Objects) -> bool:
    """Return whether any of the cluster's PVCs is not being deleted.

    If all are being deleted, as in the deletion of a namespace, there is no data left to protect, and the DBCluster's
    deletion must not wait.
    """
    return any(kind == CLAIM and not read_claim(live).deleting for (kind, _), live in objects.items())
