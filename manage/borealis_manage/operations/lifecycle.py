"""Explains why an operation on a DBCluster, such as a stop or an upgrade, is waiting.

The reason comes from `status.operation`, a field that operators before 0.3.0 do not write.
"""

from collections.abc import Mapping
from typing import Any, Final

from borealis_engine.contract.dbcluster.parts import OperationState
from borealis_engine.contract.dbcluster.status import read_status
from borealis_engine.contract.operations import Operation, WaitReason

from borealis_manage.errors import Refused
from borealis_manage.operations import clusters
from borealis_manage.operations.waiting import Pending
from borealis_manage.phrases import Reference

NOT_BEGUN: Final = "waiting"  # the step of an operation that has had no effect yet
REFUSALS: Final = (WaitReason.REFUSED, WaitReason.PEER_STOPPING, WaitReason.PEER_DELETING)
UNRELATED: Final = (Operation.UPGRADE_CHECK, Operation.RESYNC)  # no change of the spec causes them, or waits for them


def find_change(cluster: Mapping[str, Any]) -> OperationState | None:
    """Return the DBCluster's `status.operation` if the operator may still be applying a spec change; otherwise None.

    Dry runs of a major upgrade and resynchronizations are ignored, because no spec change causes them or waits for
    them.
    """
    if (operation := read_status(cluster).operation) is None:
        return None
    kinds = (operation.kind, *(each.kind for each in operation.waiting))
    return None if all(kind in UNRELATED for kind in kinds) else operation


def find_wait(cluster: Mapping[str, Any], *kinds: Operation, cancel: Reference | None = None) -> Pending | None:
    """Return why an operation of these kinds is waiting, or None if the status is outdated or gives no reason.

    Raise Refused if the operator will not run it. `cancel` is the option to suggest for withdrawing the request.
    """
    operation = read_status(cluster).operation if clusters.is_observed(cluster) else None
    waits = [each for each in (operation.waiting if operation else ()) if each.kind in kinds]
    name = cluster["metadata"]["name"]
    undo = (" (", cancel, " withdraws the request)") if cancel else ()
    if refusal := next((each for each in waits if each.reason in REFUSALS), None):
        raise Refused((f"the {refusal.kind} of {name} is refused: {refusal.message}", *undo), reason=refusal.reason)
    if not waits:
        return None
    messages = dict.fromkeys(each.message for each in waits)
    return Pending((f"{name}: {'; '.join(messages)}", *undo), reason=waits[0].reason)
