"""Find out whether promotions or new writers keep failing.

See docs/design/commit-and-failover.md#when-promotions-keep-failing.
"""

from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.failures import WriterFailure

from borealis_operator.plan.facts import Facts, Pod

REPEATED: Final = 2  # this many writers that fail after serving count as a pattern


@dataclass(frozen=True, slots=True, kw_only=True)
class FailingWriters:
    """The promotion and writer failures since the cluster last had a healthy writer."""

    pod: Pod  # that failed last
    last: WriterFailure
    total: int  # of all instances


def list_failures(facts: Facts) -> list[tuple[Pod, WriterFailure]]:
    """Return each instance that reports a failed promotion or a failure as the writer, with that failure.

    Terminating pods are omitted. So are instances with a known problem, such as a full disk, that would make them fail
    as the writer.
    """
    return [
        (pod, pod.instance_status.failure)
        for pod in facts.instance_pods
        if pod.instance_status and pod.instance_status.failure and not pod.terminating and not pod.cannot_write
    ]


def find_failing_writers(facts: Facts) -> FailingWriters | None:
    """Return the failed promotions and writer crashes that keep the cluster without a writer.

    Return None if the cluster has a writer, or is in an ordinary failover.
    """
    failures = list_failures(facts)
    if facts.writer or facts.is_secondary or not failures:
        return None
    pod, last = max(failures, key=lambda each: each[1].epoch)
    total = sum(failure.count for _, failure in failures)
    if last.epoch < facts.cluster.status.epoch or (last.served and total < REPEATED):
        return None
    return FailingWriters(pod=pod, last=last, total=total)
