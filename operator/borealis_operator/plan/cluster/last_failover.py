"""Write `status.lastFailover`: what the operator saw and when, which pod it chose, and how long each step took.

The field is written only when a failover begins, changes its candidate, or ends. It survives an operator restart. An
older CRD that drops the field causes no repeated writes, because nothing is written between failovers.
"""

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Final

from borealis_engine.contract.dbcluster.parts import FailoverState
from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.status import InstanceStatus

from borealis_operator.api.failover import CANCELLED, COMPLETED, IN_PROGRESS, READERS, FailoverReason
from borealis_operator.api.fields import timestamp
from borealis_operator.plan.actions import Action, Announce, Patch
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.phase import name_outage
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.failover import Hold, Promote
from borealis_operator.plan.instances.switchover import Switchover

# A merge patch keeps the fields that it does not name, so a new record names all of the last one's
NO_SECONDS: Final = dict.fromkeys(("detection", "choice", "election", "replay", "promotion", "total"))
NO_FIELDS: Final = dict.fromkeys(("completionTime", "candidate", "choice", "chosenBy", "newWriter", "newEpoch"))


def begin_switchover(facts: Facts, switchover: Switchover) -> Iterator[Action]:
    """Record a switchover in the status and post its Event, before any agent is contacted."""
    trigger = switchover.trigger
    successor = switchover.successor.name
    record = _render_start(facts, trigger.reason, trigger.message)
    record |= {"oldEpoch": switchover.epoch, "candidate": successor, "choice": switchover.choice}
    yield _write(facts, record, status=Phase.FAILING_OVER)
    yield Announce(reason="SwitchoverStarted", message=f"{trigger.message}; {successor} takes over")


def last_failover_steps(a: Assessment) -> Iterator[Patch]:
    """Update `status.lastFailover`. These steps must run before the rest of the status is written."""
    facts = a.facts
    before = a.facts.cluster.status
    writer = a.facts.writer
    last = before.last_failover
    # Electing the first writer, a backtrack and a rejected KMS key are not failovers
    may_begin = (
        before.phase in (Phase.AVAILABLE, Phase.FAILING_OVER, Phase.DELETING)
        and name_outage(facts) == Phase.FAILING_OVER
    )
    if last.status != IN_PROGRESS and not (may_begin and before.epoch):
        return
    if facts.is_secondary:
        record = {"status": CANCELLED, "completionTime": _render_time(facts.now)} if last.status == IN_PROGRESS else {}
    elif writer is None:
        record = _render_vacancy(facts, last, a.instances.succession)
    else:
        record = _render_end(facts, last, writer)
    if record:
        yield _write(facts, record)


def _render_vacancy(facts: Facts, last: FailoverState, succession: Promote | Hold) -> dict[str, Any]:
    """Return the changes to `status.lastFailover` while the cluster has no writer.

    They record the loss of the writer when a failover begins, and each new candidate for promotion. `succession` is
    this pass's decision to promote a reader or to wait.
    """
    if isinstance(succession, Hold) and not succession.lost:
        return {}
    begun = last.status == IN_PROGRESS
    record = {} if begun else _render_loss(facts)
    if isinstance(succession, Promote) and not (begun and succession.pod.name == last.candidate):
        seconds = {
            **record.get("seconds", {}),
            "choice": round(facts.now - timestamp(last.start_time), 3) if begun else 0,
        }
        record |= {"candidate": succession.pod.name, "choice": succession.reason, "seconds": seconds}
    return record


def _render_loss(facts: Facts) -> dict[str, Any]:
    name = facts.cluster.status.writer
    pod = next((p for p in facts.instance_pods if p.name == name), None)
    loss = f"{name or 'the writer'} {_describe_loss(pod)}"
    cause = "this region has become the primary" if facts.cluster.status.is_secondary else loss
    record = _render_start(facts, FailoverReason.WRITER_LOST, cause)
    if pod and pod.agent.suspect and pod.agent.status:
        record["seconds"]["detection"] = round(pod.agent.silent_for, 3)
    return record


def _describe_loss(pod: Pod | None) -> str:
    if pod is None:
        return "is gone"
    if pod.terminating:
        return "is deleted, and has stopped"
    if status := pod.instance_status:
        return f"is {status.role.value}: {status.message[:500]}".removesuffix(": ")
    return "refuses the operator's connections" if pod.agent.refused else "does not answer"


def _render_end(facts: Facts, last: FailoverState, writer: Pod) -> dict[str, Any]:
    """Return the changes to `status.lastFailover` once a writer is ready, even if the operator missed the failover."""
    status = writer.instance_status
    begun = last.status == IN_PROGRESS
    if status is None or not status.ready:
        return {}
    ended = {"completionTime": _render_time(facts.now)}
    if begun and status.epoch <= last.old_epoch:
        return {} if writer.terminating else {**ended, "status": CANCELLED}
    ended |= {"status": COMPLETED, "newWriter": writer.name}
    seconds = {**_render_steps(status), "total": round(facts.now - timestamp(last.start_time), 3)}
    if begun:
        return {**ended, "newEpoch": status.epoch, "seconds": seconds, **_render_self_election(status)}
    if status.epoch <= max(facts.cluster.status.epoch, last.new_epoch) or (status.promoted and status.promoted.resumed):
        return {}
    missed = _render_start(facts, FailoverReason.WRITER_LOST, "the operator found a new writer")
    unknown = {"startTime": None, "seconds": {**NO_SECONDS, **_render_steps(status)}}
    return {**missed, **ended, **unknown, "newEpoch": status.epoch, **_render_self_election(status)}


def _render_self_election(status: InstanceStatus) -> dict[str, Any]:
    """Return the failover record as reported by a writer that was elected without the operator; otherwise {}."""
    times = status.promoted
    if times is None or (vacancy := times.vacancy) is None:
        return {}
    total = vacancy.waited_s + times.election_s + times.replay_s + times.promotion_s
    detection = None if vacancy.silent_s is None else round(vacancy.silent_s, 3)
    seconds = {"detection": detection, "choice": round(vacancy.waited_s, 3), "total": round(total, 3)}
    return {
        "message": (
            f"four storage nodes lost contact with the writer, and {status.name} started an election without the "
            "operator"
        ),
        "startTime": _render_time(vacancy.seen_at),
        "completionTime": _render_time(vacancy.seen_at + total),
        "chosenBy": READERS,
        "choice": vacancy.choice,
        "seconds": {**seconds, **_render_steps(status)},
    }


def _render_start(facts: Facts, reason: FailoverReason, message: str) -> dict[str, Any]:
    before = facts.cluster.status
    return {
        **NO_FIELDS,
        "reason": reason.value,
        "message": message,
        "status": IN_PROGRESS,
        "startTime": _render_time(facts.now),
        "oldWriter": before.writer or None,
        "oldEpoch": before.epoch,
        "seconds": dict(NO_SECONDS),
    }


def _render_steps(status: InstanceStatus) -> dict[str, float]:
    """Return the durations of election, replay and promotion. An agent of the previous release reports none."""
    times = status.promoted
    steps = {"election": times.election_s, "replay": times.replay_s, "promotion": times.promotion_s} if times else {}
    return {step: round(seconds, 3) for step, seconds in steps.items()}


def _render_time(now: float) -> str:
    return datetime.fromtimestamp(now, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _write(facts: Facts, record: Mapping[str, Any], **more: str) -> Patch:
    body = {"status": {"lastFailover": record, **more}}
    return Patch(kind="DBCluster", name=facts.cluster.name, body=body, status=True)
