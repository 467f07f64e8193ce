"""Say whether other regions still need a deleted cluster (decision 101).

A primary stays until each secondary has its whole log. Any region first announces its deletion, so that a later
deletion of the primary does not wait for it.
"""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.operations import Operation
from borealis_engine.contract.regions import UnfitReason, read_unfit_reason

from borealis_operator.api.fields import section, timestamp
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.lifecycle.agenda import Agenda
from borealis_operator.plan.lifecycle.deletion import UNREPLICATED, describe_skip
from borealis_operator.plan.lifecycle.only_copy import Removed, find_only_copy

NOTICE_S: Final = 2.0  # for a gateway to send its report; the time of a condition is rounded down to a second
PATIENCE_S: Final = 10.0  # for a gateway that does not take the configuration
STARTING_S: Final = 60.0  # for a stopped secondary, whose storage nodes and gateway have to start first


def departure_conditions(facts: Facts, agenda: Agenda) -> Iterator[Condition]:
    """Report `ReplicationIncomplete` for a cluster with peers. Once it is False the gateway ends, so it stays False."""
    before = facts.cluster.status.condition(UNREPLICATED)
    if not before and not section(facts.cluster.status.raw, "global").get("peers"):
        return
    waited_s = facts.now - (timestamp(before.get("lastTransitionTime")) or facts.now)
    wait = None if before.get("status") == "False" else _judge(facts, agenda, waited_s)
    yield wait or condition(UNREPLICATED, False, "ReplicationComplete", "no other region needs this cluster")


def _judge(facts: Facts, agenda: Agenda, waited_s: float) -> Condition | None:
    remedy = (
        "Start or repair that region, or remove it from spec.global.peers if it no longer exists. "
        f"To delete now and lose the commits that it lacks: {describe_skip(facts)}"
    )
    if lack := find_only_copy(facts, Removed.GATEWAY):
        return condition(UNREPLICATED, True, "SecondaryBehind", f"the deletion waits because {lack.message}. {remedy}")
    if agenda.find_running(Operation.REGION_SWITCHOVER) or (facts.regions and facts.regions.granting):
        message = f"the deletion waits for the other region of a switchover. {remedy}"
        return condition(UNREPLICATED, True, "SwitchingOver", message)
    announced = facts.is_gateway_current and read_unfit_reason(facts.regions) == UnfitReason.DELETING
    starts = facts.follows and facts.cluster.spec.stopped
    limit_s = STARTING_S if starts else NOTICE_S if announced else PATIENCE_S
    if (facts.gateway or starts) and facts.sealed and waited_s < limit_s:
        return condition(UNREPLICATED, True, "NotifyingPeers", "the gateway announces the deletion to other regions")
    return None
