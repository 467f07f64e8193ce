"""Decide which readers are excluded from the reader endpoint because they exceed `spec.maxReaderLag`.

A reader is excluded as soon as its lag exceeds the limit. It returns once its lag has stayed at or below half of the
limit for `CALM_S` seconds, which prevents flapping. The state is stored in `status.laggingReaders`, so it survives an
operator restart.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.status import Role

from borealis_operator.api.fields import timestamp
from borealis_operator.api.services import MAX_LAG
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.render.objects import rfc3339

READERS_CURRENT: Final = "ReadersCurrent"
CALM_S: Final = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class LaggingReader:
    """A reader that is excluded from the reader endpoint for its lag. Times are in seconds since 1970."""

    pod: str
    since: float
    calm_since: float = 0.0  # since when its lag is at most half of the limit; 0 if it is higher or unknown


def find_lagging(facts: Facts) -> tuple[LaggingReader, ...]:
    """Return the readers to exclude from the reader endpoint, sorted by name."""
    if not (bound := facts.cluster.spec.max_lag_s):
        return ()
    before = {
        entry.pod: LaggingReader(
            pod=entry.pod, since=timestamp(entry.since), calm_since=timestamp(entry.caught_up_since)
        )
        for entry in facts.cluster.status.lagging_readers
    }
    readers = sorted((p for p in facts.instance_pods if not p.terminating and p != facts.writer), key=lambda p: p.name)
    return tuple(filter(None, (_judge_lag(pod, before.get(pod.name), bound, facts.now) for pod in readers)))


def _judge_lag(pod: Pod, before: LaggingReader | None, bound: float, now: float) -> LaggingReader | None:
    """Decide whether a reader is excluded from the reader endpoint because its lag has exceeded `bound` seconds.

    Return the record of the exclusion, updated from `before`, or None if the reader is not excluded. An unknown lag
    neither excludes nor readmits a reader.
    """
    lag = pod.instance_status.lag_seconds if pod.instance_status and pod.serves(Role.READER) else None
    if before is None:
        return LaggingReader(pod=pod.name, since=now) if lag is not None and lag > bound else None
    if lag is None or lag > bound / 2:
        return replace(before, calm_since=0.0)
    calm_since = before.calm_since or now
    return replace(before, calm_since=calm_since) if now - calm_since < CALM_S else None


def render_lagging(lagging: Sequence[LaggingReader]) -> list[dict[str, str]] | None:
    """Return `status.laggingReaders`; None if there are none."""
    return [
        {"pod": each.pod, "since": rfc3339(each.since)}
        | ({"caughtUpSince": rfc3339(each.calm_since)} if each.calm_since else {})
        for each in lagging
    ] or None


def lag_conditions(facts: Facts, lagging: Sequence[LaggingReader]) -> Iterator[Condition]:
    """Yield the ReadersCurrent condition, if `spec.maxReaderLag` is set.

    The message omits the actual lag, because every pass would then rewrite the status.
    """
    if not (bound := facts.cluster.spec.max_lag_s):
        return
    if not lagging:
        yield condition(READERS_CURRENT, True, "Current", f"no reader lags more than {bound:g} s")
        return
    names = [each.pod for each in lagging]
    others = any(p.serves(Role.READER) and p.name not in names for p in facts.instance_pods)
    instead = "" if others else ", and leads to the writer if there is one"
    message = (
        f"the reader endpoint leaves out {', '.join(names)} for a lag of more than {bound:g} s{instead}; a reader "
        f"returns after {CALM_S:g} s at {bound / 2:g} s or less. End its long queries, give it more CPU, or raise "
        f"{MAX_LAG}"
    )
    yield condition(READERS_CURRENT, False, "ReadersLagging", message)
