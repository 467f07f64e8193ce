"""Count the unplanned ends of writers, and name their causes: `status.writerLosses` and condition `WriterStable`.

An agent reports its own losses, but not while its container is down, and not after its pod is gone. So the operator
also counts a writer that has stopped answering, and keeps all recent losses in the status.
"""

from collections.abc import Iterator
from dataclasses import asdict, replace
from typing import Final

from borealis_engine.contract.dbcluster.parts import LossEntry
from borealis_engine.contract.failures import MOST_LOSSES, RECENT_S, LossReason, is_recent
from borealis_engine.contract.load import HIDDEN
from borealis_engine.contract.status import InstanceStatus, Role

from borealis_operator.api.fields import Object, section, timestamp
from borealis_operator.api.pods.containers import read_termination
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.lifecycle.failing_writers import REPEATED
from borealis_operator.render.objects import rfc3339

WRITER_STABLE: Final = "WriterStable"  # a condition that exists only while it is False
SKEW_S: Final = 3.0  # between the end of a container as the kubelet records it, and as the operator notices it


def list_losses(facts: Facts) -> list[LossEntry]:
    """Return the recent unplanned ends of writers, oldest first."""
    losses = {loss.epoch: loss for pod in facts.instance_pods for loss in _observe_losses(facts, pod)}
    losses |= {loss.epoch: loss for loss in facts.cluster.status.writer_losses}
    losses = {epoch: _add_termination(facts, loss, timestamp(loss.time)) for epoch, loss in losses.items()}
    for reported in _read_reports(facts):
        known = losses.get(reported.epoch, reported)
        if reported.reason == LossReason.AGENT_LOST:  # a restarted agent knows neither the time nor the cause
            losses[known.epoch] = known
        else:
            losses[known.epoch] = replace(reported, time=known.time)
    if facts.writer and (status := facts.writer.instance_status):
        losses.pop(status.epoch, None)  # it was only unreachable
    return [loss for _, loss in sorted(losses.items()) if is_recent(timestamp(loss.time), facts.now)][-MOST_LOSSES:]


def _observe_losses(facts: Facts, pod: Pod) -> Iterator[LossEntry]:
    """Yield what the operator can tell without the agent's report of a loss."""
    before = facts.cluster.status
    last = pod.agent.status
    heard = rfc3339(facts.now - pod.agent.silent_for)
    lost = LossEntry(pod=pod.name, time=heard, reason=LossReason.AGENT_LOST, message="it has stopped answering")
    if pod.over and not pod.terminating and pod.name == before.writer:
        why = section(facts.live("Pod", pod.name) or {}, "status").get("message") or pod.phase
        yield replace(lost, epoch=before.epoch, message=f"its pod has ended: {why}")
    elif isinstance(last, InstanceStatus) and not pod.terminating:
        if pod.agent.suspect and last.role is Role.WRITER and not last.departing:
            yield replace(lost, epoch=last.epoch)
        if (failure := last.failure) and failure.served:  # all that an agent of release 0.4.0 reports
            time = rfc3339(failure.at)
            yield replace(lost, epoch=failure.epoch, time=time, reason=LossReason.OTHER, message=failure.error)


def _read_reports(facts: Facts) -> Iterator[LossEntry]:
    for pod in facts.instance_pods:
        for it in pod.instance_status.losses if pod.instance_status else ():
            loss = LossEntry(pod=pod.name, epoch=it.epoch, time=rfc3339(it.at), reason=it.reason, message=it.error)
            yield _add_termination(facts, loss, it.promoted_at)


def _add_termination(facts: Facts, loss: LossEntry, alive_at: float) -> LossEntry:
    """Return the loss of an agent with the cause for which its container ended, if the pod's status has it.

    The agent ran at the time `alive_at`, which tells its container from the pod's earlier and later ones.
    """
    ended = read_termination(facts.live("Pod", loss.pod) or {})
    is_same = timestamp(ended.get("startedAt")) <= alive_at <= timestamp(ended.get("finishedAt")) + SKEW_S
    if loss.reason != LossReason.AGENT_LOST or not is_same:
        return loss
    if ended.get("reason") == "OOMKilled":
        return replace(loss, reason=LossReason.OUT_OF_MEMORY, message="its container ran out of memory (OOMKilled)")
    return replace(loss, message=f"its container exited with code {ended.get('exitCode')}")


def render_losses(facts: Facts) -> list[Object] | None:
    """Return `status.writerLosses`; None if there are none."""
    return [{**asdict(loss), "reason": str(loss.reason)} for loss in list_losses(facts)] or None


def stability_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield WriterStable=False if the last writer ran out of memory, or if several writers were lost recently."""
    if not (losses := list_losses(facts)):
        return
    last = losses[-1]
    message = (
        f"{last.pod} was lost as the writer at {last.time} (loss {len(losses)} within {RECENT_S / 60:.0f} minutes): "
        f"{last.message}{_describe_statements(facts, last)}"
    )
    if last.reason == LossReason.OUT_OF_MEMORY:
        remedy = "make the statements use less memory, or choose a larger spec.instance.dbInstanceClass"
        yield condition(WRITER_STABLE, False, "WriterOutOfMemory", f"{message}; {remedy}")
    elif len(losses) >= REPEATED:
        yield condition(WRITER_STABLE, False, "WritersLost", f"{message}; status.writerLosses has the other causes")


def _describe_statements(facts: Facts, loss: LossEntry) -> str:
    """Return a clause with the statements of a lost writer; empty if none were sampled, or its agent is down.

    They are not stored with the loss, so that they disappear when `spec.publicStatements` is turned off.
    """
    reports = (each for pod in facts.instance_pods if pod.instance_status for each in pod.instance_status.losses)
    statements = next((each.statements for each in reports if each.epoch == loss.epoch), ())
    if HIDDEN in statements:
        return "; its log has the statements that had run longest, which spec.publicStatements would show here"
    return f"; the statements that had run longest: {' | '.join(statements)}" if statements else ""
