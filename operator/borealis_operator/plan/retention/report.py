"""Publish the pending reductions of retention settings, and report when they are applied.

The message of condition `DeletionScheduled` announces when each reduction takes effect. Later passes parse the times
back from that message, because an older CRD would drop a new status field but keeps conditions.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_RETENTION

from borealis_operator.api.cluster import Cluster
from borealis_operator.api.fields import UNIT_SECONDS, timestamp
from borealis_operator.api.retention import TTL, Reduction, Value
from borealis_operator.plan.actions import Action, Announce, Patch
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.retention.settings import BY_FIELD
from borealis_operator.render.objects import rfc3339

DELETION_SCHEDULED: Final = "DeletionScheduled"
TIME: Final = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"


def find_expiry(facts: Facts) -> float | None:
    """Return when `spec.ttl` deletes the cluster, in seconds since 1970; None if it does not."""
    created = facts.cluster.created
    times = [max(created + int(each.after), each.due) for each in facts.retention.pending if each.field == TTL]
    if ttl := facts.retention.in_force.get(TTL):
        times.append(created + int(ttl))
    return min(times, default=None)


def with_notice(facts: Facts, status: Mapping[str, Any]) -> Mapping[str, Any]:
    """Add the DeletionScheduled condition to `status` while a shorter retention period is pending.

    The condition is also added for a paused or stopped cluster.
    """
    cluster = facts.cluster
    fresh = list(_notice_conditions(facts))
    notices = stamp_conditions(
        fresh, cluster.status.raw_conditions, generation=cluster.generation, now=rfc3339(facts.now)
    )
    return {**status, "conditions": [*status["conditions"], *notices]}


def _notice_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield the DeletionScheduled condition while a shorter retention period or `spec.ttl` has yet to take effect.

    The message says when each change takes effect, and what the user can do.
    """
    pending = facts.retention.pending
    if not pending:
        return
    sentences = [_describe_notice(facts, each) for each in pending]
    if any(each.field != TTL for each in pending):
        key = facts.cluster.key
        command = f"borealis maintenance apply {key.name} -n {key.namespace}"
        sentences.append(f"to reduce the retention now, run `{command}`")
    message = "; ".join(sentences)
    if any(each.field == TTL for each in pending):
        yield condition(DELETION_SCHEDULED, True, "ClusterExpires", message)
    else:
        yield condition(DELETION_SCHEDULED, True, "RetentionReduced", message)


def find_published_time(cluster: Cluster, field: str, value: Value) -> float:
    """Parse the due time of a field's new value from the stored DeletionScheduled condition; 0 if it is absent."""
    message = cluster.status.condition(DELETION_SCHEDULED).message
    found = re.search(f"{re.escape(_describe_value(field, value))} takes effect at ({TIME})", message)
    return timestamp(found[1]) if found else 0.0


def render_reductions(facts: Facts) -> list[dict[str, Any]]:
    """Return the pending reductions of retention settings, as entries of `status.pendingMaintenance`.

    `spec.ttl` is omitted, because applying maintenance never deletes a cluster.
    """
    return [
        {
            "action": "reduce-retention",
            "description": _describe_reduction(each),
            "pods": [],
            "state": "scheduled",
            "applyTime": rfc3339(each.due),
        }
        for each in facts.retention.pending
        if each.field != TTL
    ]


def applied_steps(facts: Facts) -> Iterator[Action]:
    """Post an Event for each reduction of a retention setting that has taken effect.

    Also remove the `apply-retention` annotation, with which a user applies such reductions without the usual delay.
    """
    cluster = facts.cluster
    for each in facts.retention.applied:
        if each.field != TTL:
            yield Announce(reason="RetentionApplied", message=_describe_reduction(each))
    if ANNOTATION_RETENTION in cluster.annotations:
        # The write fails if the DBCluster has changed meanwhile: the request may be meant for that change too
        metadata = {"annotations": {ANNOTATION_RETENTION: None}, "resourceVersion": cluster.version}
        yield Patch(kind="DBCluster", name=cluster.name, body={"metadata": metadata})


def _describe_notice(facts: Facts, reduction: Reduction) -> str:
    field = reduction.field
    change = f"{_describe_value(field, reduction.after)} takes effect at {rfc3339(reduction.due)}"
    loss = BY_FIELD[field].loss
    if field == TTL:
        remedy = "remove or raise spec.ttl, or set spec.deletionProtection"
        return f"{change}, and {loss} at {rfc3339(find_expiry(facts) or reduction.due)}; to keep it, {remedy}"
    return f"{change}, and then {loss}; to keep them, set it back to {reduction.before!r}"


def _describe_reduction(reduction: Reduction) -> str:
    setting = BY_FIELD[reduction.field]
    values = f"from {reduction.before!r} to {reduction.after!r} {setting.unit}".rstrip()
    return f"{setting.field} changes {values}, so {setting.loss}"


def _describe_value(field: str, value: Value) -> str:
    return f"{field}: {_format_span(int(value)) if field == TTL else repr(value)}"


def _format_span(seconds: int) -> str:
    """Return a duration as the spec spells it, such as 1d12h."""
    span = ""
    for letter, unit in zip("dhms", UNIT_SECONDS, strict=True):
        count, seconds = divmod(seconds, unit)
        span += f"{count}{letter}" if count else ""
    return span
