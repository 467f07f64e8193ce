"""Switches the primary to another region without data loss, by a request in the current primary's spec.

Requests are numbered by `spec.global.term`. No new number is used if a switchover to the same region is already pending
or done, so repeating the command only waits for the original request.
"""

from dataclasses import replace
from functools import partial
from typing import Final

from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.phases import SHUTDOWN_PHASES
from borealis_engine.contract.operations import Operation
from borealis_engine.contract.regions import RelayState

from borealis_manage.errors import CommandError, InvalidArgument, InvalidState, OperationFailed, Superseded
from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters, lifecycle
from borealis_manage.operations.regions import members, passwords
from borealis_manage.operations.regions.members import Member
from borealis_manage.operations.waiting import DONE, FOR_THE_OPERATOR, Pending, Verdict, Wait
from borealis_manage.phrases import Action, Argument, list_parts, see
from borealis_manage.progress import Progress

OF_EACH_REGION: Final = (
    "parameters",
    "extensions",
    "imageVariant",
    "binlogRetention",
    "audit",
    "iam",
    "enableIAMDatabaseAuthentication",
)


def plan_switchover(member: Member, to: str, successor: Member | None) -> str:
    """Validate a switchover, and return the name of the region that is to become the primary.

    This is `to` if given, or else the region of the cluster `successor`, or else the only other region.
    """
    members.require_mandate_known(member)
    if successor:
        members.require_related(member, successor)
        if to not in ("", successor.region):
            raise InvalidArgument(
                f"{successor.place} is region {successor.region}, not {to}",
                field=Argument("to"),
                remedy="correct one of them",
            )
    if not to and successor:
        to = successor.region
    elif not to and len(member.peers) == 1:
        to = next(iter(member.peers))
    if to not in (member.region, *member.peers):
        choices = f"name one of {', '.join(member.peers)}" if member.peers else ("add one with ", Action("global add"))
        raise InvalidArgument(
            f"spec.global.peers of {member.name} has no such region", field=Argument("to"), remedy=choices
        )
    if to == member.region and member.moving_to:
        raise InvalidState(
            f"{to} is handing over to {member.moving_to}",
            reason="SwitchingOver",
            remedy=(Argument("cancel"), " cancels that"),
        )
    if member.primary != to:
        clusters.require_running(member.cluster)
        _require_target(member, to, successor)
        if successor and member.primary == member.region and member.moving_to != to:
            passwords.require_same_password(member, successor)
    return to


def list_differences(primary: Member, successor: Member) -> list[str]:
    """Return the settings that differ between the current and the future primary in ways that applications notice."""

    def read(member: Member) -> Object:
        spec = member.cluster["spec"]
        return {
            **{name: spec.get(name) or None for name in OF_EACH_REGION},
            "tls.required": (spec.get("tls") or {}).get("required") or None,
            "proxy.enabled": (spec.get("proxy") or {}).get("enabled") or None,
            "backup": bool(spec.get("backup")),
        }

    return [f"spec.{name}" for name, value in read(primary).items() if value != read(successor)[name]]


def _require_target(member: Member, region: str, successor: Member | None) -> None:
    """Raise InvalidState if the target region of a switchover is stopped or being deleted.

    `successor` is that region's cluster. If it is None, use the state that the region last reported to the primary.
    """
    if member.known.switching_to == region:  # the handover has begun, and the operator decides its end
        return
    told = member.known.find_peer(region).operation
    deleted = clusters.is_deleted(successor.cluster) if successor else told == Operation.DELETE
    stopped = clusters.is_stopped(successor.cluster) if successor else told == Operation.STOP
    if deleted:
        raise InvalidState(
            f"region {region} is being deleted, and cannot become the primary",
            field=Argument("to"),
            reason="Deleting",
            remedy="choose another region",
        )
    if stopped:
        raise InvalidState(
            f"region {region} is stopped, and cannot become the primary",
            field=Argument("to"),
            reason="Stopped",
            remedy=("run ", Action("start", member.name), " with its ", Argument("context"), " first"),
        )


def request_switchover(member: Member, to: str, successor: Member | None) -> Member:
    """Request that region `to` become the primary, unless that switchover is done or pending.

    `member` is the current primary's cluster; raise CommandError if it is a secondary. `successor` is the cluster of
    region `to`, if known.
    """

    def decide(live: Member) -> Object:
        if to in (live.primary, live.moving_to):
            return {}
        if live.primary != live.region:
            raise InvalidState(
                f"{live.place} is a secondary, and only the primary can hand over",
                reason="Secondary",
                remedy=("name the ", Argument("context"), f" of region {live.primary}"),
            ).add_detail(("If that is lost, ", *see("global failover")))
        return members.render_request(to, max(each.next_term for each in (live, successor or live)))

    return members.amend(member, decide)


def await_handover(member: Member, to: str, successor: Member | None, progress: Progress, seconds: float) -> Member:
    """Wait until region `to` has become the primary, and return the old primary's updated state.

    If the old primary's cluster is deleted in the meantime, return the new primary, `successor`, instead.
    """
    wait = Wait(progress, seconds, f"region {to} has not taken over")
    path = clusters.cluster_path(member.client.namespace, member.name)

    def judge(live: Member) -> Verdict:
        return handover_progress(live, to=to)

    def read() -> Member:  # a stop or a deletion waits for the handover, so neither ends this wait
        return replace(member, cluster=wait.read(member.client, path, deleting=True))

    try:
        return wait.until(read, judge)
    except Superseded as error:
        if successor:
            return members.await_writer(successor, progress, seconds)
        where = (Action("global status", member.name), " with its ", Argument("context"))
        raise Superseded(
            f"region {member.region} is deleted, and {to} may have taken over",
            reason=error.reason,
            remedy=("see ", *where),
        ) from error


def handover_progress(member: Member, *, to: str) -> Verdict:
    """Return a switchover's progress as the old primary sees it. Raise OperationFailed if abandoned or cancelled."""
    if member.primary == to:
        return DONE
    if member.moving_to != to:
        raise OperationFailed(
            f"the switchover to {to} was abandoned or cancelled, and region {member.primary} is the primary in "
            f"term {member.term}",
            remedy=(*see("global status", member.name), ", and try again"),
        )
    if not member.known.switching_to and member.status.phase in SHUTDOWN_PHASES:
        clusters.require_running(member.cluster)
    wait = lifecycle.find_wait(member.cluster, Operation.REGION_SWITCHOVER, cancel=Argument("cancel"))
    return wait or member.report_wait(member.explain(ConditionType.GLOBAL_ROLE) or FOR_THE_OPERATOR)


def _align_spec(successor: Member, term: int) -> Member:
    """Record the completed switchover in the new primary's spec.global, unless it already has a later request."""
    request = members.render_request(successor.region, term)
    return members.amend(successor, lambda live: request if live.asked.get("term", 1) < term else {})


def finish_switchover(
    member: Member, successor: Member | None, progress: Progress, seconds: float, *, warn: Progress
) -> Member:
    """After the handover, wait until the new primary has a writer, and return the old primary."""
    to = member.primary
    try:
        successor = successor and _align_spec(successor, member.term)
    except CommandError as error:
        harmless = f"warning: the spec.global of {to} still names the old primary, which does no harm: "
        warn((harmless, *list_parts(error.problem)))
    wait = Wait(progress, seconds, f"region {to} is the primary, but has no writer")
    try:
        if successor:
            members.await_member(successor, wait, members.writer_progress)
        elif not clusters.is_stopped(member.cluster) and not clusters.is_deleted(member.cluster):  # needs a gateway
            member = members.await_member(member, wait, partial(takeover_progress, to=to))
    except CommandError as error:
        back = (Argument("context"), ", ", Action("global switchover", member.name), " moves the writer away")
        error.add_detail((f"Region {to} stays the primary: with its ", *back))
        raise
    return member


def takeover_progress(member: Member, *, to: str) -> Verdict:
    """Return DONE once the old primary, `member`, sees region `to` acting as the primary."""
    if to == member.region or member.find_state(to) == RelayState.PRIMARY:
        return DONE
    return Pending(f"{to} is now allowed to write, and {member.region} is waiting for its confirmation")


def cancel_switchover(member: Member) -> tuple[Member, bool]:
    """Cancel a switchover between regions. Raise CommandError if it is too late.

    Return the primary region's updated state, and whether there was a switchover to cancel.
    """
    members.require_mandate_known(member)

    def decide(live: Member) -> Object:
        _require_mandate(live)
        return members.render_request(live.region, live.next_term) if live.moving_to else {}

    changed = members.amend(member, decide)
    return changed, changed.asked != member.asked or bool(changed.known.switching_to)


def await_cancellation(member: Member, progress: Progress, seconds: float) -> Member:
    """Wait until the primary accepts writes again. Raise InvalidState if it handed over before the cancellation."""
    wait = Wait(progress, seconds, "the switchover is not cancelled")
    member = members.await_member(member, wait, cancellation_progress)
    if member.term < member.asked.get("term", 1):  # the request to stay would wait for ever
        member = members.amend(member, lambda live: members.render_request(live.primary, live.term))
    _require_mandate(member)
    return members.await_member(member, wait, members.writer_progress)


def cancellation_progress(member: Member) -> Verdict:
    """Return DONE once the cancellation of a switchover has either taken effect or come too late."""
    is_open = member.term < member.asked.get("term", 1) and member.primary == member.region
    return member.report_wait(FOR_THE_OPERATOR) if is_open else DONE


def _require_mandate(member: Member) -> None:
    if member.primary != member.region:
        raise InvalidState(
            f"region {member.primary} is the primary, so there is nothing to cancel here",
            reason="Secondary",
            remedy=(
                "run ",
                Action("global switchover", member.name, Argument("to", member.region)),
                " with its ",
                Argument("context"),
            ),
        )
