"""Decide which DBInstances there should be: those that the operator generates, and those that users added.

The operator generates `spec.readers` + 1, one of which writes. Scaling in never takes the writer away, even if a user
made it.

An instance is removed in three steps: it leaves the reader endpoint, its DBInstance is deleted, and a later pass
deletes its pod. No new client is thus sent to a reader that is about to stop, and its agent notifies the connected
clients.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from borealis_engine.contract.status import Role

from borealis_operator.api.autoscaling import MAX_READERS
from borealis_operator.api.instance import Instance
from borealis_operator.api.live import read_slice
from borealis_operator.api.names import custom_service, instance_name, reader_service
from borealis_operator.plan.facts import Facts, Pod


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceSet:
    """The names of the DBInstances to create, and the DBInstances to delete."""

    create: tuple[str, ...]
    delete: tuple[Instance, ...]


def plan_instances(
    cluster: str, readers: int, instances: Sequence[Instance], *, writer: str, taken: Collection[str] = ()
) -> InstanceSet:
    """Return the DBInstances to create and to delete in order to reach `readers` readers.

    `writer` is the name of the writing DBInstance, or empty. `taken` are names of other clusters' DBInstances, which
    the operator does not use. Scale-in deletes the highest promotion tier first, then the newest, and waits while no
    writer is known.
    """
    wanted = max(0, min(readers, MAX_READERS - count_added(instances))) + 1
    generated = [i for i in instances if i.generated and not i.deleting]
    used = {i.name for i in instances} | set(taken)
    free = (name for n in range(1, 1000) if (name := instance_name(cluster, n)) not in used)
    create = tuple(next(free) for _ in range(wanted - len(generated)))
    surplus = sorted((i for i in generated if i.name != writer), key=lambda i: (-i.tier, -i.created, -_number(i.name)))
    excess = max(0, len(generated) - wanted) if writer else 0
    return InstanceSet(create=create, delete=tuple(surplus[:excess]))


def count_added(instances: Sequence[Instance]) -> int:
    """Count the DBInstances that users added."""
    return sum(1 for i in instances if not i.generated and not i.deleting)


def leaving_pods(facts: Facts, planned: InstanceSet) -> frozenset[str]:
    """Return the names of the pods whose DBInstance is deleted or about to be. They must get no new connections."""
    if not facts.sealed:
        return frozenset()
    staying = {i.name for i in facts.instances if not i.deleting} - {i.name for i in planned.delete}
    return frozenset(p.name for p in facts.instance_pods if p.instance not in staying)


def is_offered(facts: Facts, pod: Pod) -> bool:
    """Return whether the pod is a reader that is still listed in the reader endpoint or a custom endpoint."""
    cluster = facts.cluster
    custom = (custom_service(cluster.name, each.name) for each in cluster.spec.custom_endpoints)
    slices = (facts.live("EndpointSlice", name) for name in (reader_service(cluster.name), *custom))
    return pod.plays(Role.READER) and any(live and pod.ip in read_slice(live)[0] for live in slices)


def _number(name: str) -> int:
    tail = name.rpartition("-")[2]
    return int(tail) if tail.isdigit() else 0
