"""Say how far the stop of a cluster has come. Condition `Stopped` records that, so a new operator goes on from there.

    Waiting       the database serves until what needs its writer is done
    BackingUp     the instances end, and the materializer copies the rest of the log
    EndingPods    the backup is complete, or there is none
    Stopped       no pod is left, but for storage nodes that clones read

Invariant: a start removes the condition before it makes a pod, so the next stop never relies on this one's backup.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.status import Role

from borealis_operator.api.backtrack import APPLYING
from borealis_operator.api.names import STARTING
from borealis_operator.plan.actions import Action, Announce, Patch
from borealis_operator.plan.cluster.phase import CREATING
from borealis_operator.plan.cluster.snapshots import due_snapshots
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts

STOP: Final = "Stopped"


def has_stop_begun(facts: Facts) -> bool:
    """Return whether pods may have been ended for a stop."""
    return facts.cluster.status.condition(STOP).get("reason") not in (None, "Waiting")


def is_backed_up(facts: Facts) -> bool:
    """Return whether the stop needs the materializer no more."""
    return facts.cluster.status.condition(STOP).get("reason") in ("EndingPods", STOP)


def is_stopping(facts: Facts) -> bool:
    """Return whether this pass stops the cluster, or keeps it stopped."""
    return facts.cluster.spec.stopped and (has_stop_begun(facts) or not _find_delay(facts))


def _find_delay(facts: Facts) -> str:
    """Say what must be done before a stop begins; empty if nothing. Without a leader, no Snapshot is waited for."""
    if facts.sealed and facts.awaits_seed:  # its primary may never be heard
        return ""
    if not facts.cluster.status.epoch or facts.cluster.status.phase == CREATING:
        return "the cluster is created"
    writes = facts.writer is not None and facts.writer.serves(Role.WRITER)
    if backtracks := [each for each in facts.backtracks if each.is_open and (writes or each.phase == APPLYING)]:
        return f"Backtrack {backtracks[0].name} is done"
    relays = facts.leader is not None and facts.leader.serves(Role.GATEWAY)
    snapshots = due_snapshots(facts.snapshots) if writes or relays else ()
    return f"Snapshot {snapshots[0].name} is taken" if snapshots else ""


def delay_conditions(facts: Facts) -> Iterator[Condition]:
    """Say what a stop waits for before it begins; nothing unless one does."""
    if facts.cluster.spec.stopped and (delay := _find_delay(facts)):
        yield condition(STOP, False, "Waiting", f"the stop begins once {delay}")


def start_steps(facts: Facts) -> Iterator[Action]:
    """Write that a stopped cluster starts. These steps must come before a pass makes any pod."""
    cluster = facts.cluster
    if has_stop_begun(facts):
        conditions = [each for each in cluster.status.conditions if each["type"] != STOP]
        status: dict[str, object] = {"conditions": conditions, **({} if cluster.deleting else {"status": STARTING})}
        yield Patch(kind="DBCluster", name=cluster.name, body={"status": status}, status=True)
        yield Announce(reason="ClusterStarting", message="spec.stopped is no longer true, so the pods are made anew")
