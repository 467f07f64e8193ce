"""Choose the instance that is promoted next after failures, and when.

A failed promotion terminates the sessions of its reader, and what has killed one writer may kill the next. Retries
therefore prefer instances that have already lost their sessions, so that the other readers keep serving.

See docs/design/commit-and-failover.md#when-promotions-keep-failing.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.failures import SPARING_S, YIELD_EVERY
from borealis_engine.contract.status import Role

from borealis_operator.api.fields import timestamp
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.writer_losses import list_losses
from borealis_operator.plan.lifecycle.failing_writers import (
    REPEATED,
    FailingWriters,
    find_failing_writers,
    list_failures,
)
from borealis_operator.plan.lifecycle.readers import has_diverged, is_sound_candidate

RETURN_S: Final = 30.0  # how long after the back-off a retry waits for the failed instance to return
FORMER_S: Final = 8.0  # how long after a failed promotion a retry waits for the former writer to become a reader
SPARING: Final = "the other readers go on serving"


@dataclass(frozen=True, slots=True, kw_only=True)
class NextAttempt:
    """The pod to promote next after failed attempts, with the reason."""

    pod: Pod | None  # None: the attempt waits
    reason: str


def choose_next_attempt(facts: Facts, ranked: Sequence[Pod]) -> NextAttempt | None:
    """Choose the next promotion attempt after failures; None if the normal choice applies.

    `ranked` lists the instances, best candidate first.
    """
    readers = [pod for pod in ranked if is_sound_candidate(pod)]
    failing = find_failing_writers(facts)
    if failing is None or failing.last.served:
        return _choose_lost_writer(facts, readers)
    if has_diverged(failing.pod):  # it has declined in favour of a sound reader, and accepts if it is asked again
        return None
    age = abs(facts.now - failing.last.at)  # with a clock that is far off, nothing waits
    if age < failing.last.pause_s:
        return NextAttempt(pod=None, reason=f"the next attempt follows after {failing.last.pause_s:.0f} s")
    others = [pod for pod in readers if pod is not failing.pod]
    is_back = len(others) < len(readers)
    yields = bool(others) and failing.last.yields(total=failing.total)
    is_needed = not yields or len(others) == 1  # it must retry itself, or serve reads while the only other reader tries
    if is_needed and not is_back and age < failing.last.pause_s + RETURN_S:
        return NextAttempt(pod=None, reason=f"waiting for {failing.pod.name} to serve as a reader again")
    if yields:
        return _choose_other(facts, failing, others, age=age)
    return NextAttempt(pod=failing.pod, reason=SPARING) if is_back else None


def _choose_lost_writer(facts: Facts, readers: Sequence[Pod]) -> NextAttempt | None:
    """From the second loss of a writer on, choose a reader that was one of those writers; None for the normal choice.

    A better promotion tier still counts, but not that of the last other reader. If no lost writer is back yet, the
    attempt waits for one until SPARING_S after the previous loss.
    """
    losses = list_losses(facts)
    if len(losses) < REPEATED or losses[-1].epoch < facts.cluster.status.epoch:
        return None
    lost = [loss.pod for loss in losses]
    if lost[-YIELD_EVERY:] == [lost[-1]] * YIELD_EVERY:  # the fault may be local
        return None
    others = [pod for pod in readers if pod.name not in lost]
    if back := next((pod for pod in readers if pod.name in lost), None):
        tiers = {instance.name: instance.tier for instance in facts.instances}
        is_outranked = len(others) > 1 and tiers[others[0].instance] < tiers[back.instance]
        return None if is_outranked else NextAttempt(pod=back, reason=SPARING)
    returning = [pod.name for pod in facts.instance_pods if pod.name in lost and _is_restarting(pod)]
    if returning and abs(facts.now - timestamp(losses[-2].time)) < SPARING_S:
        return NextAttempt(pod=None, reason=f"waiting for {' or '.join(returning)} to start, to spare the readers")
    return None


def _is_restarting(pod: Pod) -> bool:
    """Return whether an instance's server or container is starting again. A pod that is silent may be gone for good."""
    is_starting = pod.agent.refused or any(map(pod.plays, (Role.STOPPED, Role.STARTING, Role.ATTACHING)))
    return is_starting and not (pod.terminating or pod.over or pod.cannot_write)


def _choose_other(facts: Facts, failing: FailingWriters, others: Sequence[Pod], *, age: float) -> NextAttempt:
    """Choose another reader to promote after an instance has failed as the writer, or wait for the former writer.

    Trying another reader shows whether the failure is specific to one instance. A reader that has been the writer, or
    has failed as one, is preferred, because its sessions were already terminated.
    """
    former = facts.cluster.status.last_failover.old_writer
    used = {former, *(pod.name for pod, _ in list_failures(facts))}
    if again := next((pod for pod in others if pod.name in used), None):
        return NextAttempt(pod=again, reason=SPARING)
    if age < FORMER_S and former not in ("", failing.pod.name):
        return NextAttempt(pod=None, reason=f"waiting for {former} to start as a reader")
    return NextAttempt(pod=others[0], reason=f"{failing.pod.name} has failed")
