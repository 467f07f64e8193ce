"""Report on the volume: conditions, events, and the entries of `status.storageNodes`."""

from collections.abc import Iterator
from typing import Any, Final

from borealis_engine.contract.status import StorageState

from borealis_operator.api.fields import timestamp
from borealis_operator.plan.actions import Announce
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.storage.assessment import StorageAssessment
from borealis_operator.plan.storage.configuration import describe_later
from borealis_operator.plan.storage.member_health import Fate, MemberHealth, find_lacking, shared_cause
from borealis_operator.plan.storage.page_nodes import find_unwanted, is_leaving, is_new
from borealis_operator.plan.storage.pages_report import log_condition
from borealis_operator.plan.storage.replacement import Begin, Stay, is_due
from borealis_operator.plan.storage.space import space_condition
from borealis_operator.plan.storage.zones import zones_condition

HEALTHY: Final = "StorageHealthy"
REPLACEMENT: Final = "StorageReplacement"
SYNCHRONIZING_S: Final = 10.0  # for which a member may catch up before the volume counts as degraded
QUARTERS: Final = 4  # the wait is recorded in quarters of the delay, so an operator restart loses at most one


def storage_conditions(a: StorageAssessment) -> Iterator[Condition]:
    """Yield the conditions for member health, zones, free space and log retention, and for any replacement."""
    yield _health_condition(a)
    yield zones_condition(a.facts)
    yield space_condition(a.space, a.facts.writer)
    if a.facts.sealed:
        yield log_condition(a.facts, a.pages)
    if a.joining and a.replaced:
        message = (
            f"{a.joining.member.name} takes the place of {a.replaced.member.name} in zone {a.joining.member.zone}, "
            f"since {a.joining.since}: {a.decision.reason}"
        )
        yield condition(REPLACEMENT, True, "Joining", message)
    elif a.facts.member_count < a.facts.cluster.spec.storage.members:
        message = f"the volume grows to six copies, and has {a.facts.member_count}"
        yield condition(REPLACEMENT, True, "Growing", ": ".join(filter(None, (message, a.decision.reason))))


def storage_events(a: StorageAssessment) -> Iterator[Announce]:
    """Post an Event when the volume becomes degraded, and when it is healthy again."""
    now = _health_condition(a)
    status = a.facts.cluster.status
    before = status.condition(HEALTHY).status or now["status"]
    if status.epoch and (before == "False") != (now["status"] == "False"):
        whole = now["status"] == "True"
        reason = "StorageWhole" if whole else "StorageDegraded"
        yield Announce(reason=reason, message=now["message"], warning=not whole)


def render_storage_nodes(a: StorageAssessment) -> list[dict[str, Any]]:
    """Return the entries of `status.storageNodes`: the six members, the new one if one joins, then page nodes.

    They hold only what changes rarely, since each change is a write.
    """
    entries = []
    for health in a.members:
        done = _describe_remedy(a, health)
        entries.append(_render_node(a, health, f"{health.problem}; {done}" if done else health.problem))
    if a.joining:
        purpose = f"takes the place of {a.replaced.member.name}" if a.replaced else "is added as one more copy"
        entries.append(_render_node(a, a.joining, "; ".join(filter(None, (purpose, a.joining.problem)))))
    config = a.configuration.config
    unwanted = {*find_unwanted(a.facts, config)} if config else set()
    for health in a.page_nodes:
        message = _describe_page_node(health, unwanted=health.member.id in unwanted)
        entries.append(_render_node(a, health, message) | {"pagesOnly": True})
    return entries


def _describe_page_node(health: MemberHealth, *, unwanted: bool) -> str:
    """Describe whether a page node is new or being removed, and its problem, if any.

    `unwanted` means that the node is due for removal, even if its pages are not being moved away yet.
    """
    node = health.member
    if is_leaving(node):
        stage = "is being emptied, and removed after that"
    elif is_new(node):
        stage = "is new, and keeps no pages yet"
    elif unwanted:
        stage = "is to be removed, once the others of its zone have space for its pages"
    else:
        stage = ""
    return "; ".join(filter(None, (stage, health.problem)))


def _render_node(a: StorageAssessment, health: MemberHealth, message: str) -> dict[str, Any]:
    claim = a.facts.claim(health.member.name)
    entry: dict[str, Any] = {
        "name": health.member.name,
        "id": str(health.member.id),
        "zone": health.member.zone,
        "node": health.node,
        "size": claim.capacity or claim.size if claim else "",
        "state": health.state,
        "since": health.since,
        "message": message,
    }
    step = max(a.facts.cluster.spec.storage.replacement_delay_s / QUARTERS, 1.0)
    waited = int(health.waited // step * step)
    return entry | ({"waitedSeconds": waited} if waited else {})


def _health_condition(a: StorageAssessment) -> Condition:
    """Return the StorageHealthy condition: how many members are current, and what is wrong with the rest."""
    members = a.facts.member_count
    needed = a.facts.write_quorum
    if a.facts.volume is None or not a.facts.sealed:
        return condition(HEALTHY, False, "Formatting", f"waiting for all {members} storage nodes to format")
    message = f"{a.current} of {members} storage nodes are current"
    if a.current < needed:
        missing = needed - a.current
        message += (
            f" and {needed} {'is' if needed == 1 else 'are'} needed: no commit is acknowledged; "
            "writing resumes automatically once "
            f"{'one more is' if missing == 1 else f'{missing} more are'} back"
        )
    unhealthy = "; ".join(_describe_member(a, health) for health in a.members if health.problem)
    message += f": {unhealthy}" if unhealthy else ""
    if later := describe_later(a.facts.volume.config, a.facts.pods):
        return condition(HEALTHY, False, "ConfigurationUnknown", f"{message}; {later}")
    lacking = [*find_lacking(a.members), *filter(_has_lost_pages, a.page_nodes)]
    if a.current == members and lacking:
        names = ", ".join(health.member.name for health in lacking)
        message += (
            f"; pages that other disks have are still to be fetched by {names}: do not remove any disk until then"
        )
        return condition(HEALTHY, False, "PagesMissing", message)
    if a.current == members:
        slow = any(health.slow for health in a.members)
        return condition(HEALTHY, True, "SomeSlow" if slow else "AllCurrent", message)
    if not lacking and _is_synchronizing(a):
        message = f"{members - a.current} of {members} storage nodes have yet to confirm that they are current"
        return condition(HEALTHY, None, "Synchronizing", message)
    return condition(HEALTHY, False, "Degraded" if a.current >= needed else "NoWriteQuorum", message)


def _is_synchronizing(a: StorageAssessment) -> bool:
    """Return whether a previously healthy volume only looks degraded because members have just begun to catch up.

    This is normal after every election: each member reports `catching-up` until it has stored the start of the new
    writer's epoch.
    """
    written = a.facts.cluster.status.condition(HEALTHY)
    if not written or written.is_false:
        return False
    return all(
        health.fate is Fate.OPEN
        and health.state == StorageState.CATCHING_UP
        and a.facts.now - timestamp(health.since) < SYNCHRONIZING_S
        for health in a.members
        if not health.good
    )


def _has_lost_pages(health: MemberHealth) -> bool:
    """Whether copies of pages are missing because this page node has failed, or is still replacing a failed node.

    A page node that was added for capacity also lacks its pages at first. That is no loss, because the other storage
    nodes still hold them.
    """
    node = health.member
    is_unhealthy = health.fate in (Fate.LOST, Fate.UNHEALTHY)
    return not is_leaving(node) and (is_unhealthy or (bool(node.inherits) and not health.good))


def _describe_member(a: StorageAssessment, health: MemberHealth) -> str:
    """Describe an unhealthy member: its problem, its location, since when, and what the operator does about it."""
    place = f"zone {health.member.zone}" + (f", node {health.node}" if health.node else "")
    place += "" if health.slow else f", since {health.since}"
    done = _describe_remedy(a, health)
    return f"{health.member.name} {health.problem} ({place})" + (f", {done}" if done else "")


def _describe_remedy(a: StorageAssessment, health: MemberHealth) -> str:
    """Describe what the operator or the user should do about a member's problem; empty if nothing is needed."""
    if not health.problem or not a.facts.sealed:
        return ""
    if a.joining:
        name = a.joining.member.name
        lasting = health.fate in (Fate.LOST, Fate.UNHEALTHY)
        busy = f"it is looked at once {name} has joined" if lasting else ""
        return f"{name} takes its place" if health is a.replaced else busy
    delay = a.facts.cluster.spec.storage.replacement_delay_s
    cause = shared_cause(health, a.members)
    if not cause and is_due(health, delay):
        if isinstance(a.decision, Begin):
            first = a.decision.old.member
            after = "" if first.id == health.member.id else f" after {first.name}'s"
            return f"a new one takes its place{after}"
        return a.decision.reason if isinstance(a.decision, Stay) else ""
    if health.fate is Fate.UNHEALTHY and len(a.members) > 2:
        return cause or f"a new one takes its place if that lasts for {delay:.0f} s (spec.storage.replacementDelay)"
    return "enlarge its claim, then delete the pod" if health.fate is Fate.FULL else ""
