"""Promotes a secondary region without the primary's cooperation: in a failover, or to make it a standalone cluster.

A region that leaves its global database is first removed from the other regions' peer lists. Otherwise, they might
mistake its promotion for a failover, and start to replicate from it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from borealis_engine.contract.dbcluster.phases import Phase

from borealis_manage.errors import InvalidArgument, InvalidState
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters
from borealis_manage.operations.regions import members
from borealis_manage.operations.regions.members import Member
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Verdict, Wait
from borealis_manage.phrases import Action, Argument
from borealis_manage.progress import Progress


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovalPlan:
    """A region to take out of a global database."""

    region: str
    leaver: Member | None  # None if the user gave no context for it, as for a lost region
    others: tuple[Member, ...]
    unnamed: tuple[str, ...]  # regions not given with --peer, which will still list it


def is_taking_over(member: Member) -> bool:
    """Return whether a region is already the primary, or has a pending failover request that would promote it."""
    term = member.asked.get("term", 1)
    asked = member.asked.get("primary") == member.region and member.asked.get("allowDataLossInTerm") == term
    return member.primary == member.region or (asked and term > member.term)


def check_failover(member: Member) -> None:
    """Raise CommandError unless a secondary region can be promoted now.

    A region that is still receiving its initial copy is refused, because the request would take effect much later.
    """
    members.require_global(member)
    clusters.require_running(member.cluster)
    if member.moving_to:
        raise InvalidState(
            f"region {member.region} is the primary, and is handing over to {member.moving_to}",
            reason="SwitchingOver",
            remedy=(Action("global switchover", member.name, Argument("cancel")), " cancels that"),
        )
    if not is_taking_over(member) and member.status.phase == Phase.CREATING:  # also in a rebuild
        raise InvalidState(
            f"region {member.region} has no copy of the database yet, so it cannot write",
            reason="NoCopy",
            remedy=("wait for it, or delete it. ", Action("global status", member.name), " shows the progress"),
        )


def request_failover(member: Member, *, allow_data_loss: bool) -> Member:
    """Request a failover, unless it is done or pending. Raise InvalidArgument without `allow_data_loss`."""
    if not allow_data_loss and not is_taking_over(member):
        consent = Argument("allow-data-loss")
        raise InvalidArgument("nothing was changed", field=consent, remedy=("add ", consent, " to fail over"))
    return members.amend(member, _take_over)


def _take_over(member: Member) -> Object:
    return {} if is_taking_over(member) else members.render_request(member.region, member.next_term, allows_loss=True)


def plan_removal(member: Member, others: Sequence[Member], region: str) -> RemovalPlan:
    """Plan the removal of `region` (by default, `member` itself) from the global database of the given clusters."""
    members.require_global(member)
    region = region or member.region
    named = {each.region: each for each in (*others, member) if each.region}
    for each in others:
        if region in each.peers or each.region in member.peers:  # an earlier run may already have unlinked them
            members.require_related(member, each)
    leaver = named.pop(region, None)
    if leaver and leaver.primary == region and leaver.peers:
        raise InvalidState(
            f"region {region} is the primary of {', '.join(leaver.peers)}",
            reason="Primary",
            remedy=("move the writer with ", Action("global switchover"), ", or remove those regions first"),
        )
    if leaver:
        check_failover(leaver)
    for each in named.values():
        if region in (each.primary, each.moving_to):
            raise InvalidState(
                f"for {each.region}, region {region} is the primary, or is to become it",
                reason="Primary",
                remedy=("move the writer first, with ", Action("global switchover"), " or ", Action("global failover")),
            )
    unnamed = tuple(sorted(member.peers.keys() - named.keys() - {region}))
    return RemovalPlan(region=region, leaver=leaver, others=tuple(named.values()), unnamed=unnamed)


def remove(plan: RemovalPlan, progress: Progress, seconds: float) -> list[Member]:
    """Remove a region from its peers, and make it standalone. Return the changed clusters, the removed one first."""
    if plan.leaver:  # an empty patch, to detect missing permissions before the other regions stop replicating
        clusters.change_cluster(plan.leaver.client, plan.leaver.cluster)
    others = [members.amend(each, partial(_forget, plan.region)) for each in plan.others]
    if plan.leaver is None:
        return others
    for other in others:
        wait = Wait(progress, seconds, f"{other.region} has not forgotten {plan.region}")
        if not clusters.is_stopped(other.cluster) and not clusters.is_deleted(other.cluster):
            members.await_member(other, wait, _notice_progress)
    leaver = members.amend(plan.leaver, lambda live: {**_take_over(live), "peers": []} if live.asked else {})
    leaver = members.await_writer(leaver, progress, seconds)
    return [members.amend(leaver, lambda _: None), *others]


def _notice_progress(member: Member) -> Verdict:
    return DONE if clusters.is_observed(member.cluster) else member.report_wait(FOR_THE_OPERATOR)


def _forget(region: str, member: Member) -> Object:
    """Return the spec.global patch that removes `region` from a cluster's peers.

    If spec.global.primary still names that region, the patch also sets it to the current primary.
    """
    if region not in member.peers:
        return {}
    present = members.render_request(member.primary or member.region, member.term)
    outdated = present if member.asked.get("primary") == region else {}
    return {"peers": [entry for name, entry in member.peers.items() if name != region], **outdated}
