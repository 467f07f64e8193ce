"""Decide the effective value of each retention setting, and substitute it into the spec that the pass uses.

Invariant: a shorter retention takes effect only once condition `DeletionScheduled` has announced it for NOTICE_S, or a
user has asked to apply it immediately. The values in effect are stored in a ConfigMap, and the due times in that
condition. If either is lost, the notice period begins again.
"""

import math
from dataclasses import replace
from typing import Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_RETENTION

from borealis_operator.api.names import record_name
from borealis_operator.api.retention import TTL, Reduction, Retention, Value, read_in_force
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.retention.report import DELETION_SCHEDULED, find_published_time
from borealis_operator.plan.retention.settings import SETTINGS, Setting

NOTICE_S: Final = 3600


def with_retention(facts: Facts) -> Facts:
    """Return the observed cluster state with the retention settings that are currently in effect.

    A reduced setting takes effect only after a notice period. Until then, the returned spec has the previous value.
    """
    retention = _decide_retention(facts)
    spec = facts.cluster.spec
    for setting in SETTINGS:
        value = retention.in_force.get(setting.field)
        if value is not None and value != setting.read(facts.cluster):
            spec = setting.write(spec, value)
    return replace(facts, cluster=replace(facts.cluster, spec=spec), retention=retention)


def _decide_retention(facts: Facts) -> Retention:
    in_force = _find_in_force(facts)
    pending = list[Reduction]()
    applied = list[Reduction]()
    for setting in SETTINGS:
        before = in_force.get(setting.field)
        asked = _read_asked(facts, setting)
        if asked is None or asked == before:
            continue
        if before is not None and setting.keeps_less(asked, before):
            due = _find_due_time(facts, setting, asked)
            reduction = Reduction(field=setting.field, before=before, after=asked, due=due)
            if facts.now < due:
                pending.append(reduction)
                continue
            applied.append(reduction)
        in_force[setting.field] = asked
    return Retention(in_force=in_force, pending=tuple(pending), applied=tuple(applied))


def _read_asked(facts: Facts, setting: Setting) -> Value | None:
    """Return a retention setting's value in the spec; None if its feature is off, or the field is invalid."""
    if any(field.startswith(setting.inputs) for field in facts.cluster.wrong_fields):
        return None
    return setting.read(facts.cluster)


def _find_due_time(facts: Facts, setting: Setting, asked: Value) -> float:
    """Return when a reduced retention setting takes effect, which is normally after a notice period.

    The annotation that applies pending maintenance skips the notice period, except for `spec.ttl`.
    """
    cluster = facts.cluster
    if setting.field != TTL and cluster.annotations.get(ANNOTATION_RETENTION) == "true":
        return facts.now
    published = find_published_time(cluster, setting.field, asked)
    if published >= cluster.created + NOTICE_S:  # an earlier time is from the restored status of another DBCluster
        return published
    return math.ceil(facts.now) + NOTICE_S


def _find_in_force(facts: Facts) -> dict[str, Value]:
    """Return the retention settings that are in effect, as the last reconcile pass recorded them in a ConfigMap.

    Without a valid record, as after an older release, they are inferred from the spec or from the running cluster.
    """
    cluster = facts.cluster
    record = facts.live("ConfigMap", record_name(cluster.name))
    recorded = read_in_force(record, cluster_uid=cluster.uid)
    if recorded is not None and all(_is_valid(setting, recorded.get(setting.field)) for setting in SETTINGS):
        return recorded
    in_force = dict[str, Value]()
    for setting in SETTINGS:
        value = _read_asked(facts, setting) if _is_spec_in_force(facts) else None
        if value is None:
            value = setting.observe(facts)
        if value is not None:
            in_force[setting.field] = value
    return in_force


def _is_valid(setting: Setting, recorded: Value | None) -> bool:
    try:
        return recorded is None or not setting.keeps_less(recorded, recorded)
    except TypeError, ValueError:
        return False


def _is_spec_in_force(facts: Facts) -> bool:
    """Return whether the spec's retention settings are already in effect, and so need no notice period.

    They are if the cluster is new, or if this generation of the spec was reconciled and no reduction is pending.
    """
    cluster = facts.cluster
    if not cluster.status.epoch and cluster.adoption is None:
        return True
    is_observed = cluster.status.observed_generation == cluster.generation
    return is_observed and not cluster.status.condition(DELETION_SCHEDULED)
