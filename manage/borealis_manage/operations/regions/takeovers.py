"""A secondary becomes a primary without waiting: in a failover, or as it leaves its global database.

The other regions forget one that leaves before it takes over. Otherwise they might hear its mandate, and follow it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from borealis_manage.errors import CommandError
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters
from borealis_manage.operations.regions import members
from borealis_manage.operations.regions.members import Member
from borealis_manage.operations.waiting import FOR_THE_OPERATOR, Wait
from borealis_manage.progress import Progress


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovalPlan:
    """A region to take out of a global database."""

    region: str
    leaver: Member | None  # None if the user has not named its place, as for a lost region
    others: tuple[Member, ...]
    unnamed: tuple[str, ...]  # regions that go on listing it


def is_taking_over(member: Member) -> bool:
    """Return whether a region is the primary, or is asked to become it by a failover."""
    term = member.asked.get("term", 1)
    asked = member.asked.get("primary") == member.region and member.asked.get("allowDataLossInTerm") == term
    return member.primary == member.region or (asked and term > member.term)


def check_failover(member: Member) -> None:
    """Raise CommandError unless a region can take over. A request that waited for a copy would act much later."""
    members.require_global(member)
    clusters.require_running(member.cluster)
    if member.moving_to:
        raise CommandError(
            f"region {member.region} is the primary, and is handing over to {member.moving_to}: "
            f"`borealis global switchover {member.name} --cancel` takes that back"
        )
    if not is_taking_over(member) and member.cluster["status"].get("status") == "creating":  # also in a rebuild
        raise CommandError(
            f"region {member.region} has no copy of the database yet, so it cannot write: wait for it, or delete it. "
            f"`borealis global status {member.name}` shows how far it is"
        )


def request_failover(member: Member) -> Member:
    """Ask a secondary to take over, unless it has, or is asked to."""
    return members.amend(member, _take_over)


def _take_over(member: Member) -> Object:
    return {} if is_taking_over(member) else members.render_request(member.region, member.next_term, allows_loss=True)


def plan_removal(member: Member, others: Sequence[Member], region: str) -> RemovalPlan:
    """Plan the removal of `region`, or else of that of `member`, from all of these clusters."""
    members.require_global(member)
    region = region or member.region
    named = {each.region: each for each in (*others, member) if each.region}
    for each in others:
        if region in each.peers or each.region in member.peers:  # an earlier request may have parted them
            members.require_related(member, each)
    leaver = named.pop(region, None)
    if leaver and leaver.primary == region and leaver.peers:
        raise CommandError(
            f"region {region} is the primary of {', '.join(leaver.peers)}: move the writer with "
            "`borealis global switchover`, or remove those regions first"
        )
    if leaver:
        check_failover(leaver)
    for each in named.values():
        if region in (each.primary, each.moving_to):
            raise CommandError(
                f"for {each.region}, region {region} is the primary, or is to become it: move the writer first, with "
                "`borealis global switchover` or `borealis global failover`"
            )
    unnamed = tuple(sorted(member.peers.keys() - named.keys() - {region}))
    return RemovalPlan(region=region, leaver=leaver, others=tuple(named.values()), unnamed=unnamed)


def remove(plan: RemovalPlan, progress: Progress, seconds: float) -> list[Member]:
    """Have the others forget a region, and make it a cluster of its own. Return the clusters, the leaver first."""
    if plan.leaver:  # an empty change, so that a missing right shows before the others stop sending their log
        clusters.change_cluster(plan.leaver.client, plan.leaver.cluster)
    others = [members.amend(each, partial(_forget, plan.region)) for each in plan.others]
    if plan.leaver is None:
        return others
    for other in others:
        wait = Wait(progress, seconds, f"{other.region} has not forgotten {plan.region}")
        while not clusters.is_stopped(other.cluster) and not clusters.is_observed(other.reread(wait).cluster):
            wait.pause(f"{other.region}: {FOR_THE_OPERATOR}", noticed=False)
    leaver = members.amend(plan.leaver, lambda live: {**_take_over(live), "peers": []} if live.asked else {})
    leaver = members.await_writer(leaver, Wait(progress, seconds, f"region {plan.region} has no writer"))
    return [members.amend(leaver, lambda _: None), *others]


def _forget(region: str, member: Member) -> Object:
    """Return the fields of a spec that no longer names a region, not even in an old request."""
    if region not in member.peers:
        return {}
    present = members.render_request(member.primary or member.region, member.term)
    outdated = present if member.asked.get("primary") == region else {}
    return {"peers": [entry for name, entry in member.peers.items() if name != region], **outdated}
