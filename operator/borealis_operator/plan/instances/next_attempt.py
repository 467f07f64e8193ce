"""Choose the instance that is promoted next after failures, and when (decision 119).

A failed promotion terminates the sessions of its reader. Retries therefore prefer instances that have already lost
their sessions, so that the other readers keep serving.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.lifecycle.failing_writers import (
    REPEATED,
    FailingWriters,
    find_failing_writers,
    list_failures,
)
from borealis_operator.plan.lifecycle.readers import is_sound_reader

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
    readers = [pod for pod in ranked if is_sound_reader(pod)]
    failing = find_failing_writers(facts)
    if failing is None:
        return _choose_failed_writer(facts, readers)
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


def _choose_failed_writer(facts: Facts, readers: Sequence[Pod]) -> NextAttempt | None:
    """After repeated writer failures, choose a reader that has already failed as the writer; otherwise None.

    Its sessions were terminated before, so the other readers keep serving. All reported failures are considered, not
    only the latest, because a writer that hangs reports its failure late.
    """
    failures = [(pod, failure) for pod, failure in list_failures(facts) if failure.served]
    if sum(failure.count for _, failure in failures) < REPEATED:
        return None
    failed = {pod.name for pod, _ in failures}
    return next((NextAttempt(pod=pod, reason=SPARING) for pod in readers if pod.name in failed), None)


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
