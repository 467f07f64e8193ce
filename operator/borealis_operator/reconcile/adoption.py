"""Run the pass in which a DBCluster adopts an existing volume. This happens before its spec is parsed."""

from borealis_operator.api.adoption import ADOPTION, read_adoption, read_wanted_volume
from borealis_operator.api.catalogue import Catalogue
from borealis_operator.api.cluster import read_reference
from borealis_operator.api.errors import AdoptionPending
from borealis_operator.api.fields import Raw
from borealis_operator.api.names import volume_name
from borealis_operator.execute.executor import Executor
from borealis_operator.observe.cluster import list_objects
from borealis_operator.observe.objects import read_snapshots, read_volume
from borealis_operator.plan.actions import InOrder
from borealis_operator.plan.adoption.ownership import Leftovers, plan_adoption


async def adopt_volume(executor: Executor, live: Raw, catalogue: Catalogue, *, now: float) -> bool:
    """Let the DBCluster `live` adopt an existing volume, if it has an annotation with that volume's ID.

    Return whether this call performed the adoption.
    """
    if not (wanted := read_wanted_volume(live)) or live["metadata"].get("deletionTimestamp"):
        return False
    kube = executor.kube
    reference = read_reference(live)
    namespace = reference.key.namespace
    name = reference.key.name
    objects = await list_objects(kube, reference.key)
    volume = read_volume(objects.get(("ConfigMap", volume_name(name))))
    snapshots = read_snapshots(await kube.list("Snapshot", namespace), name, wanted)
    found = Leftovers(objects=objects, config=volume.config if volume else None, snapshots=snapshots)
    if not (actions := plan_adoption(live, found, catalogue, now=now)):
        return False
    *writes, event = actions
    if refusal := await executor.execute(reference, [InOrder(parts=tuple(writes))], now=now):
        raise refusal
    if read_adoption(await kube.get("DBCluster", namespace, name)) is None:
        raise AdoptionPending(f"the API server drops status.{ADOPTION}; apply the CRDs of this release")
    await executor.execute(reference, [event], now=now)
    return True
