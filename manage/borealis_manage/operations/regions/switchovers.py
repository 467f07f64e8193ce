"""Moves the writer to another region without loss. The request stands in the spec of the present primary alone.

A request gets a new term only if none for that region is open or granted. So a repeat joins the first one.
"""

from borealis_engine.contract.regions import RelayState

from borealis_manage.errors import CommandError
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters
from borealis_manage.operations.regions import members, passwords
from borealis_manage.operations.regions.members import Member
from borealis_manage.operations.waiting import FOR_THE_OPERATOR, Wait
from borealis_manage.progress import Progress


def plan_switchover(member: Member, to: str, successor: Member | None) -> str:
    """Return the region that is to write: `to`, else that of `successor`, else the only other one."""
    members.require_mandate_known(member)
    if successor:
        members.require_related(member, successor)
        if to not in ("", successor.region):
            raise CommandError(f"--to: {successor.place} is region {successor.region}, not {to}: correct one of them")
    to = to or (successor.region if successor else "".join(member.peers) if len(member.peers) == 1 else "")
    if to not in (member.region, *member.peers):
        choices = f"name one of {', '.join(member.peers)}" if member.peers else "add one with `borealis global add`"
        raise CommandError(f"--to: spec.global.peers of {member.name} has no such region: {choices}")
    if to == member.region and member.moving_to:
        raise CommandError(f"{to} is handing over to {member.moving_to}: --cancel takes that back")
    if member.primary != to:
        for each in filter(None, (member, successor)):
            clusters.require_running(each.cluster)
        if successor and member.primary == member.region and member.moving_to != to:
            passwords.require_same_password(member, successor)
    return to


def request_switchover(member: Member, to: str, successor: Member | None) -> Member:
    """Ask the primary to hand over, unless it has, or is asked to; CommandError if `member` is not the primary."""

    def decide(live: Member) -> Object:
        if to in (live.primary, live.moving_to):
            return {}
        if live.primary != live.region:
            raise CommandError(
                f"{live.place} is a secondary, and only the primary can hand over: name the --context of region "
                f"{live.primary}. If that is lost, see `borealis global failover`"
            )
        return members.render_request(to, max(each.next_term for each in (live, successor or live)))

    return members.amend(member, decide)


def await_handover(member: Member, to: str, progress: Progress, seconds: float) -> Member:
    """Return the old primary once `to` may write; CommandError if the switchover is given up or taken back."""
    wait = Wait(progress, seconds, f"region {to} has not taken over")
    while (member := member.reread(wait)).primary != to:
        if member.moving_to != to:
            raise CommandError(
                f"the switchover to {to} was given up or taken back, and region {member.primary} is the primary in "
                f"term {member.term}: see `borealis global status {member.name}`, and try again"
            )
        why = member.explain("GlobalRole") or FOR_THE_OPERATOR
        wait.pause(f"{member.region}: {why}", noticed=clusters.is_observed(member.cluster))
    return member


def align_spec(successor: Member, term: int) -> Member:
    """Have the new primary's spec say what has been decided, unless it has a later request. Nothing waits for that."""
    request = members.render_request(successor.region, term)
    return members.amend(successor, lambda live: request if live.asked.get("term", 1) < term else {})


def await_takeover(member: Member, to: str, successor: Member | None, progress: Progress, seconds: float) -> Member:
    """Return the old primary, which has handed over, once `to` writes."""
    wait = Wait(progress, seconds, f"region {to} is the primary, but has no writer")
    if successor:
        members.await_writer(successor, wait)
    while not successor and to != member.region and member.find_state(to) != RelayState.PRIMARY:
        wait.pause(f"{to} has the right to write, and {member.region} waits to hear that it does")
        member = member.reread(wait)
    return member


def cancel_switchover(member: Member) -> tuple[Member, bool]:
    """Ask the primary to stay. Return it, and whether a switchover was open; CommandError if that is too late."""
    members.require_mandate_known(member)

    def decide(live: Member) -> Object:
        _require_mandate(live)
        return members.render_request(live.region, live.next_term) if live.moving_to else {}

    changed = members.amend(member, decide)
    return changed, changed.asked != member.asked or "switchingTo" in changed.known


def await_cancellation(member: Member, progress: Progress, seconds: float) -> Member:
    """Return the primary once it writes again; CommandError if it had handed over before it saw the request."""
    wait = Wait(progress, seconds, "the switchover is not taken back")
    while (member := member.reread(wait)).term < member.asked.get("term", 1):
        if member.primary != member.region:  # the request to stay would wait for ever
            _require_mandate(members.amend(member, lambda live: members.render_request(live.primary, live.term)))
        wait.pause(FOR_THE_OPERATOR, noticed=clusters.is_observed(member.cluster))
    _require_mandate(member)
    return members.await_writer(member, wait)


def _require_mandate(member: Member) -> None:
    if member.primary != member.region:
        raise CommandError(
            f"region {member.primary} is the primary, so nothing can be taken back here: run "
            f"`borealis global switchover {member.name} --to {member.region}` with its --context"
        )
