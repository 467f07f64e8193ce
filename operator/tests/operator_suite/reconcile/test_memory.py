"""The operator's in-memory state of a cluster ends with the cluster."""

from borealis_engine.contract.operations import Operation
from borealis_operator.api.cluster import ClusterKey
from borealis_operator.reconcile.memory import Memories


def test_nothing_remains_of_a_deleted_cluster() -> None:
    key = ClusterKey(namespace="default", name="shop")
    memories = Memories()
    memories.keep_blocked(key, 1, ("app",), now=0)
    memories.keep_asked(key, "shop-1", now=0)
    memories.keep_waits(key, {}, now=0)
    memories.keep_requested(key, [Operation.DELETE], 1, now=0)
    memories.forget_cluster(key)
    assert memories == Memories()
