"""Report on the instances: conditions and events of the DBCluster, and the status of each DBInstance."""

from collections.abc import Iterator
from typing import Final

from borealis_engine.contract.reasons import StatusReason, read_reason

from borealis_operator.plan.actions import Announce, Patch
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.assessment import InstancesAssessment
from borealis_operator.plan.instances.autoscaling import autoscaling_conditions
from borealis_operator.plan.instances.back_pressure import throttle_conditions
from borealis_operator.plan.instances.backup import backup_conditions, verification_conditions
from borealis_operator.plan.instances.cache import describe_refused_start
from borealis_operator.plan.instances.copies import copy_conditions
from borealis_operator.plan.instances.dangers import danger_conditions
from borealis_operator.plan.instances.first_writer import describe_creation
from borealis_operator.plan.instances.logins import login_conditions
from borealis_operator.plan.instances.renewal import renewal_conditions, renewal_events
from borealis_operator.plan.instances.rollout import rollout_condition, rollout_events
from borealis_operator.plan.instances.settings import parameters_condition
from borealis_operator.plan.instances.slots import slot_conditions
from borealis_operator.plan.instances.status import render_instance_status
from borealis_operator.plan.instances.switchover import Postponement
from borealis_operator.plan.instances.writer_losses import stability_conditions
from borealis_operator.plan.lifecycle.failing_writers import FailingWriters, find_failing_writers

WRITER_AVAILABLE: Final = "WriterAvailable"
PAGES_AVAILABLE: Final = "PagesAvailable"
TABLES_HAVE_KEYS: Final = "TablesHaveKeys"


def instance_conditions(a: InstancesAssessment) -> Iterator[Condition]:
    """Yield the DBCluster's conditions about its instances: writer, replicas, parameters, logins, backup and more."""
    yield _writer_condition(a)
    yield from stability_conditions(a.facts)
    if isinstance(a.switchover, Postponement):
        yield a.switchover.condition
    yield _pages_condition(a.facts)
    yield from copy_conditions(a.facts)
    yield from throttle_conditions(a.facts)
    yield from danger_conditions(a.facts)
    yield from keyless_conditions(a.facts)
    yield from slot_conditions(a.facts)
    yield parameters_condition(a.facts, a.settings, waits=a.rollout.waits)
    yield from login_conditions(a.facts, a.logins, a.settings)
    yield rollout_condition(a.rollout)
    yield from renewal_conditions(a.facts, a.renewal)
    yield from autoscaling_conditions(a.facts)
    yield from backup_conditions(a.facts, a.backup, a.storage.pages)
    yield from verification_conditions(a.facts, a.backup)


def instance_events(a: InstancesAssessment) -> Iterator[Announce]:
    """Post an Event when a rolling restart of the instances begins or completes."""
    yield from rollout_events(a.rollout)
    yield from renewal_events(a.facts, a.renewal)


def instance_statuses(a: InstancesAssessment) -> Iterator[Patch]:
    """Write the status of each DBInstance whose status has changed."""
    for entitlement in a.entitlements:
        instance = entitlement.instance
        status = render_instance_status(a.facts, entitlement, _best_pod(a.facts, instance.name))
        if {key: instance.status.get(key) for key in status} != dict(status):
            yield Patch(kind="DBInstance", name=instance.name, body={"status": status}, status=True)


def _best_pod(facts: Facts, instance: str) -> Pod | None:
    """Return the pod of a DBInstance: one that answers if there is any, else the newest."""
    own = [p for p in facts.instance_pods if p.instance == instance and not p.terminating]
    return max(own, key=lambda p: (p.instance_status is not None, p.created), default=None)


def _writer_condition(a: InstancesAssessment) -> Condition:
    """Return the WriterAvailable condition, which names the writer or explains why there is none."""
    writer = a.facts.writer
    status = writer.instance_status if writer else None
    if writer and status and status.ready:
        return condition(WRITER_AVAILABLE, True, "Writing", f"{writer.name} writes in epoch {status.epoch}")
    if writer and status:
        return condition(WRITER_AVAILABLE, False, "NotReady", f"{writer.name}: {status.message or 'is not ready'}")
    if a.facts.is_secondary:
        return condition(WRITER_AVAILABLE, False, "Secondary", "no instance writes in a secondary; see status.global")
    if failing := find_failing_writers(a.facts):
        return _failing_condition(failing)
    if a.facts.cluster.spec.origin and (copying := _copy_condition(a.facts)):
        return copying
    message = describe_creation(a.facts) or a.vacancy or "no instance is the writer"
    if refused := describe_refused_start(a.facts):
        message += f"; {refused}"
    return condition(WRITER_AVAILABLE, False, "NoWriter", message)


def _failing_condition(failing: FailingWriters) -> Condition:
    """Return WriterAvailable=False for failing promotions. The message changes only with each new failure."""
    when = "soon after its promotion" if failing.last.served else "in its promotion"
    message = f"{failing.pod.name} failed {when} (failure {failing.total} in a row): {failing.last.error}"
    return condition(WRITER_AVAILABLE, False, "PromotionFails", message)


def _pages_condition(facts: Facts) -> Condition:
    """Return the PagesAvailable condition, which lists the instances that cannot fetch pages from storage."""
    failing = [
        f"{pod.name} cannot fetch pages of {status.fetch_error}"
        for pod in facts.instance_pods
        if (status := pod.instance_status) and status.fetch_error
    ]
    if not failing:
        return condition(PAGES_AVAILABLE, True, "Available", "no instance fails to fetch pages")
    remedy = "queries that need them fail until the storage nodes are back: see StorageHealthy"
    if facts.volume and facts.volume.config.borrows:
        remedy = "queries that need them fail until the source or the storage nodes have them again"
    return condition(PAGES_AVAILABLE, False, "FetchFails", "; ".join([*failing, remedy]))


def _copy_condition(facts: Facts) -> Condition | None:
    """Return WriterAvailable=False with the progress or error of a new cluster's restore; None if none is reported."""
    for pod in facts.instance_pods:
        if (status := pod.instance_status) and status.message:
            failed = read_reason(status.reason, status.message) == StatusReason.RESTORE_FAILED
            return condition(
                WRITER_AVAILABLE, False, "RestoreFailed" if failed else "Copying", f"{pod.name}: {status.message}"
            )
    return None


def keyless_conditions(facts: Facts) -> Iterator[Condition]:
    """Yield TablesHaveKeys=False if the writer reports tables without a primary key."""
    writer = facts.writer.instance_status if facts.writer else None
    if writer and writer.keyless:
        message = (
            f"these tables have no primary key, so replay of their changes is slow and can fail: "
            f"{', '.join(writer.keyless)}; add one with ALTER TABLE ... ADD PRIMARY KEY"
        )
        yield condition(TABLES_HAVE_KEYS, False, "PrimaryKeyMissing", message)
