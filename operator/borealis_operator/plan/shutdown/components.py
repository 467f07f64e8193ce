"""Decide which pods a stop or a deletion still needs.

Invariants: no storage node stops, and no disk is deleted, before the status says that the backup has every commit.
Storage nodes run for as long as a clone reads them.

See docs/design/backup.md#deletion and docs/design/operator-pods.md#maintenance and
docs/design/operator.md#concurrent-operations.
"""

from borealis_engine.contract.operations import Operation

from borealis_operator.api.fields import section, timestamp
from borealis_operator.api.names import GATEWAY, MATERIALIZER, STORAGE
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import OperationRequest
from borealis_operator.plan.lifecycle.requests import BACKING_UP, REPLICATING
from borealis_operator.plan.lifecycle.stop import is_backed_up


def list_needed_components(facts: Facts, operation: OperationRequest) -> set[str]:
    """Return the kinds of pods that must keep running in the current step of a cluster's stop or deletion."""
    if operation.step == REPLICATING:
        return {STORAGE, MATERIALIZER, GATEWAY}
    if operation.step == BACKING_UP or operation.kind is Operation.DELETE:
        return {STORAGE, MATERIALIZER}
    return {STORAGE} if needs_volume(facts) else set()


def list_reading_clones(facts: Facts) -> list[str]:
    """Return the names of the clones that read pages from this cluster's storage nodes."""
    return [clone.name for clone in facts.own_clones if clone.reading]


def needs_volume(facts: Facts) -> bool:
    """Return whether a stopping cluster still needs its storage nodes: for the backup, a clone, or a pod's shutdown."""
    users = (facts.live("Pod", pod.name) or {} for pod in (*facts.instance_pods, *facts.materializer_pods))
    ends = (timestamp(section(live, "metadata").get("deletionTimestamp")) for live in users)
    is_used = any(not end or facts.now < end for end in ends)
    return is_used or not is_backed_up(facts) or bool(list_reading_clones(facts))
