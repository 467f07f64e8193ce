"""Track the progress of stopping a cluster. It is stored in condition `Stopped`, so it survives operator restarts.

    Waiting       the database serves until the work that needs a writer is done
    BackingUp     the instances stop, and the materializer copies the rest of the log
    EndingPods    the backup is complete, or there is none
    Stopped       no pod is left, except for storage nodes that clones read

Invariant: when the cluster starts again, the condition is removed before any pod is created. So a later stop never
mistakes the backup of an earlier stop for its own.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.operations import Operation

from borealis_operator.plan.actions import Action, Announce, Patch
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import Agenda

STOP: Final = "Stopped"


def has_stop_begun(facts: Facts) -> bool:
    """Return whether a stop has progressed far enough that pods may have been deleted."""
    return facts.cluster.status.condition(STOP).reason not in ("", "Waiting")


def is_backed_up(facts: Facts) -> bool:
    """Return whether a stopping cluster has finished backing up its log, and no longer needs the materializer."""
    return facts.cluster.status.condition(STOP).reason in ("EndingPods", STOP)


def delay_conditions(agenda: Agenda) -> Iterator[Condition]:
    """Yield Stopped=False with the reason, while a requested stop cannot begin."""
    if wait := agenda.waits.get(Operation.STOP):
        yield condition(STOP, False, "Waiting", f"the stop has not begun: {wait.message}")


def start_steps(facts: Facts) -> Iterator[Action]:
    """Record in the status that a stopped cluster is starting. This must happen before any pod is created."""
    cluster = facts.cluster
    if has_stop_begun(facts):
        conditions = [each for each in cluster.status.raw_conditions if each["type"] != STOP]
        status: dict[str, object] = {
            "conditions": conditions,
            **({} if cluster.deleting else {"status": Phase.STARTING}),
        }
        yield Patch(kind="DBCluster", name=cluster.name, body={"status": status}, status=True)
        yield Announce(reason="ClusterStarting", message="spec.stopped is no longer true, so the pods are recreated")
