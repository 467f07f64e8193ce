"""Detect the pending work for which a paused serverless cluster must resume.

Most steps of `plan.cluster.steps` show their pending work by planning actions. Some steps cannot plan while there is no
writer. Each such step has a function here, which yields messages for condition `Paused`. The functions depend neither
on status conditions nor on a writer, so they give the same result for an active and a paused cluster. Work that
prevents a pause therefore also ends one.
"""

from collections.abc import Iterator

from borealis_engine.contract.schedule import last_due

from borealis_operator.api.names import reader_service, writer_service
from borealis_operator.plan.access.declared.steps import is_unreported
from borealis_operator.plan.access.tls.steps import tls_steps
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.instances.backup import last_scheduled
from borealis_operator.plan.restarts import describe_hold, describe_upgrade
from borealis_operator.plan.serverless.activity import count_lost, read_paused_writer, read_serverless
from borealis_operator.plan.snapshots.schedule import schedule_steps
from borealis_operator.plan.storage.key_ring import choose_key_ring
from borealis_operator.plan.storage.replacement import Stay


def list_lost_endpoints(a: Assessment) -> Iterator[str]:
    """Yield a message for each missing EndpointSlice, without which no client could resume the cluster."""
    cluster = a.facts.cluster
    for name in (writer_service(cluster.name), reader_service(cluster.name)):
        if a.facts.live("EndpointSlice", name) is None:
            yield f"EndpointSlice {name} is being recreated"


def list_renewals(a: Assessment) -> Iterator[str]:
    """Yield a reason to keep a serverless cluster awake if its TLS certificates need renewal.

    All pods must be running to confirm that they have loaded the new certificates.
    """
    if any(tls_steps(a.access.tls)):
        yield "certificates are being renewed"


def list_storage_work(a: Assessment) -> Iterator[str]:
    """Yield a message for each pending change of the storage volume that cannot be made while the cluster is paused."""
    facts = a.facts
    if facts.volume is None:
        return
    config = facts.volume.config
    yield from (f"it waits for clone {each.name} to start" for each in facts.own_clones if not each.begun)
    if choose_key_ring(facts, config) != config.key_ring:
        yield "the data keys are being wrapped again"
    if config.joining or not isinstance(a.storage.decision, Stay) or count_lost(a):
        yield "a storage node is lost, or is being replaced or added; see condition StorageHealthy"


def list_instance_work(a: Assessment) -> Iterator[str]:
    """Yield messages for missing or surplus instance pods, and for new or changed DBInstances."""
    facts = a.facts
    serverless = [pod for pod in facts.instance_pods if read_serverless(pod) and not pod.terminating]
    entitled = [each for each in a.instances.entitlements if each.gets_pod]
    if not len(serverless) == len(facts.instance_pods) == len(entitled):
        yield "not all instances run as serverless ones yet; see condition InstancesUpToDate"
    if a.instances.planned.create or a.instances.planned.delete:
        yield "DBInstances are being created or deleted"
    for instance in facts.instances:
        observed = {each.get("observedGeneration") for each in instance.status.get("conditions") or ()}
        if not instance.deleting and instance.generation not in observed:
            yield f"it waits for DBInstance {instance.name}"


def list_scheduled(a: Assessment) -> Iterator[str]:
    """Yield a message if a scheduled Snapshot is due or has expired."""
    facts = a.facts
    schedule = facts.cluster.spec.snapshot_schedule
    is_due = schedule is not None and last_due(schedule.cron, facts.now) > last_scheduled(facts)
    if is_due or any(schedule_steps(facts, a.instances.backup)):
        yield "it waits for a scheduled Snapshot"


def list_maintenance(a: Assessment) -> Iterator[str]:
    """Yield a message if restarts are pending and the maintenance window allows them now."""
    facts = a.facts
    is_pending = facts.cluster.applies_maintenance or a.instances.rollout.due or describe_upgrade(facts, *facts.pods)
    if is_pending and not describe_hold(facts):
        yield "it waits for pending maintenance"


def list_snapshots(a: Assessment) -> Iterator[str]:
    """Yield a message for each Snapshot that still has to be taken or copied to the backup."""
    for snapshot in a.facts.snapshots:
        if snapshot.is_due or (snapshot.awaits_backup and a.facts.cluster.spec.backup):
            yield f"it waits for Snapshot {snapshot.name}"


def list_database_work(a: Assessment) -> Iterator[str]:
    """Yield a message if the last writer has not applied a change of roles, databases or extensions."""
    paused = read_paused_writer(a.facts)
    is_applied = a.access.database_set if paused is None else paused.database == a.access.digest
    if not is_applied:
        yield "roles, databases or extensions are being applied"


def list_declarations(a: Assessment) -> Iterator[str]:
    """Yield a message for each Database or DatabaseRole whose status or finalizer is out of date."""
    for judged in a.access.declared:
        if is_unreported(judged):
            yield f"it waits for {judged.declaration.kind} {judged.declaration.name}"
