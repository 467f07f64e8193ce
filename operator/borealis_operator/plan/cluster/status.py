"""Render the status of a DBCluster from the assessment of a pass; write it only when it has changed."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from borealis_engine.contract.dangers import DANGER_CONDITIONS
from borealis_engine.contract.dbcluster.phases import OUTAGE_PHASES, PAUSE_PHASES, STOP_PHASES, Phase
from borealis_engine.contract.dbcluster.upgrade import CHECK, INPUTS, UPGRADE
from borealis_engine.contract.status import Role
from borealis_engine.contract.volume import format_lsn

from borealis_operator.api.errors import NameTaken, OperatorError, StateBroken
from borealis_operator.api.fields import timestamp
from borealis_operator.api.names import master_name, reader_service, readers_selector, writer_service
from borealis_operator.api.parameters import ACCEPTED
from borealis_operator.plan.access.custom_endpoints import CUSTOM_READY, render_custom_endpoints
from borealis_operator.plan.access.instance_endpoints import render_instance_endpoints
from borealis_operator.plan.access.proxy.report import PROXY_READY
from borealis_operator.plan.access.reader_lag import READERS_CURRENT, render_lagging
from borealis_operator.plan.access.report import access_conditions
from borealis_operator.plan.actions import Action, Patch
from borealis_operator.plan.assessment import Assessment
from borealis_operator.plan.cluster.admission import explain_error
from borealis_operator.plan.cluster.budgets import BUDGETS_READY, budget_conditions
from borealis_operator.plan.cluster.condition_events import condition_events
from borealis_operator.plan.cluster.encryption import (
    DISKS_ENCRYPTED,
    KEY_AVAILABLE,
    encryption_conditions,
    render_encryption_status,
)
from borealis_operator.plan.cluster.evidence import require_evidence
from borealis_operator.plan.cluster.expiry import render_expiry
from borealis_operator.plan.cluster.operation import render_operation
from borealis_operator.plan.cluster.phase import decide_phase, decide_secondary_phase, name_outage
from borealis_operator.plan.cluster.tasks import TASKS_RUNNING, tasks_condition
from borealis_operator.plan.compatibility import COMPATIBLE, compatibility_condition
from borealis_operator.plan.conditions import Condition, condition, stamp_conditions, with_stall
from borealis_operator.plan.facts import Facts
from borealis_operator.plan.instances.architecture import render_architecture
from borealis_operator.plan.instances.back_pressure import WRITES_UNTHROTTLED
from borealis_operator.plan.instances.backup import (
    EARLIEST,
    LATEST,
    READY,
    VERIFIED,
    render_backup_status,
    render_restorable_times,
)
from borealis_operator.plan.instances.cache import CACHE_SUFFICIENT, cache_conditions
from borealis_operator.plan.instances.copies import COPIES_EQUAL, REPLAY_RUNNING
from borealis_operator.plan.instances.log_export import AUDIT_READY, LOGS_EXPORTED, log_conditions
from borealis_operator.plan.instances.report import (
    PAGES_AVAILABLE,
    WRITER_AVAILABLE,
    instance_conditions,
)
from borealis_operator.plan.instances.settings import render_accepted
from borealis_operator.plan.instances.slots import SLOTS_HEALTHY, render_slots
from borealis_operator.plan.instances.switchover import SWITCHOVER_READY
from borealis_operator.plan.instances.writer_losses import WRITER_STABLE, render_losses
from borealis_operator.plan.lifecycle.deletion import clone_conditions, deletion_conditions, holding_snapshots
from borealis_operator.plan.lifecycle.stop import STOP, delay_conditions
from borealis_operator.plan.major_upgrade.progress import VERSION_CURRENT, render_upgrades, version_conditions
from borealis_operator.plan.progress import PROGRESS, render_progress
from borealis_operator.plan.regions.report import (
    REPLICATION,
    ROLE,
    region_conditions,
    render_global,
    render_replication,
)
from borealis_operator.plan.restarts import RENEWED, UPGRADE_HEALTHY
from borealis_operator.plan.retention.report import with_notice
from borealis_operator.plan.rollout.engine_image import find_proven_image, upgrade_conditions
from borealis_operator.plan.rollout.pending import render_pending
from borealis_operator.plan.rollout.storage import STORAGE_UP_TO_DATE, storage_rollout_condition
from borealis_operator.plan.running import pods_condition
from borealis_operator.plan.serverless.activity import PAUSE, Activity, activity_conditions
from borealis_operator.plan.serverless.resize import RESIZING, render_capacity, resize_conditions
from borealis_operator.plan.storage.loans import render_source_status
from borealis_operator.plan.storage.pages_report import render_volume_status
from borealis_operator.plan.storage.report import render_storage_nodes, storage_conditions
from borealis_operator.render.objects import rfc3339
from borealis_operator.render.secrets import service_host

MOVING_EVERY_S: Final = 60.0  # refresh interval of fields that change with every commit, if nothing else changed
SLOTS: Final = "replicationSlots"
# The CRD of the last release drops these, and Helm upgrades no CRD
RECENT_FIELDS: Final = (
    "architecture",
    "members",
    "engineImage",
    "pendingMaintenance",
    "instanceEndpoints",
    "writerLosses",
    ACCEPTED,
)
ORDER: Final = (  # of the conditions in the status: those that matter most to applications come first
    "Ready",
    STOP,
    PAUSE,
    WRITER_AVAILABLE,
    WRITER_STABLE,
    SWITCHOVER_READY,
    ROLE,
    REPLICATION,
    KEY_AVAILABLE,
    "KeyCredentialsCurrent",
    PAGES_AVAILABLE,
    REPLAY_RUNNING,
    COPIES_EQUAL,
    *DANGER_CONDITIONS,
    COMPATIBLE,
    "StorageHealthy",
    "ThreeZones",
    "MasterUserSecretReady",
    "DeclaredObjectsPresent",
    "LoginsReady",
    PROXY_READY,
    READERS_CURRENT,
    CUSTOM_READY,
    "ParametersApplied",
    "ExtensionsReady",
    "CollationsCurrent",
    "TablesHaveKeys",
    SLOTS_HEALTHY,
    UPGRADE_HEALTHY,
    VERSION_CURRENT,
    "InstancesUpToDate",
    RENEWED,
    STORAGE_UP_TO_DATE,
    "PodsRunning",
    BUDGETS_READY,
    TASKS_RUNNING,
    CACHE_SUFFICIENT,
    WRITES_UNTHROTTLED,
    "StorageSpace",
    "LogTrimmed",
    READY,
    VERIFIED,
    AUDIT_READY,
    LOGS_EXPORTED,
    "CertificatesReady",
    "CertificateAuthority",
    DISKS_ENCRYPTED,
    "AutoscalingActive",
    RESIZING,
    "StorageReplacement",
    "SnapshotsExist",
    "OnlyCopy",
    "ClonesExist",
    "Reconciled",
)


def render_status(a: Assessment, *, problem: OperatorError | None, activity: Activity | None) -> Mapping[str, Any]:
    """Return the full DBCluster status. `problem` is the pass's error; `activity` is what prevents an auto-pause."""
    facts = a.facts
    cluster = a.facts.cluster
    writer = a.facts.writer
    epoch = facts.leader.instance_status.epoch if facts.leader and facts.leader.instance_status else 0
    before = cluster.status
    outage = name_outage(facts)
    phase = decide_phase(before.phase, before.epoch, writer, database_set=a.access.database_set, outage=outage)
    phase = decide_secondary_phase(facts, outage) if facts.is_secondary else phase
    confirmed = (require_evidence(facts, each) for each in _conditions(a, problem, activity))
    conditions = sorted(confirmed, key=lambda c: ORDER.index(c["type"]))
    used = a.storage.space.used
    now = rfc3339(facts.now)
    return {
        "status": Phase.DELETING if cluster.deleting else phase,
        "observedGeneration": cluster.generation,
        "engineVersion": cluster.spec.engine_version,
        "engineImage": find_proven_image(facts) or None,
        **render_upgrades(facts, a.storage.agenda),
        "pendingMaintenance": render_pending(a.instances),
        "architecture": render_architecture(facts),
        **_render_endpoints(a),
        "masterUserSecret": {"name": master_name(cluster.name)},
        "writer": writer.name if writer else "",
        "materializer": next((pod.name for pod in facts.materializer_pods if not pod.terminating), ""),
        "epoch": max(cluster.status.epoch, epoch),
        "writerLosses": render_losses(facts),
        **_render_readers(facts),
        "global": render_global(facts),
        "replication": render_replication(facts),
        SLOTS: render_slots(facts),
        ACCEPTED: render_accepted(facts, a.instances.settings),
        "storage": f"{a.storage.current}/{facts.member_count}",
        "capacity": render_capacity(facts),
        "expirationTime": render_expiry(facts),
        "storageUsed": "" if used is None else f"{used:.0%}",
        "durableLsn": _render_durable(facts),
        "lsnTime": now,
        "volume": render_volume_status(facts, a.storage.pages),
        "backup": render_backup_status(facts, a.instances.backup),
        **render_restorable_times(a.instances.backup),
        PROGRESS: render_progress(facts),
        "encryption": render_encryption_status(facts),
        "source": render_source_status(facts),
        "clones": [clone.name for clone in facts.own_clones] or None,
        "snapshots": list(holding_snapshots(facts.snapshots, cluster.status)) or None,
        "members": _render_members(a),
        "storageNodes": render_storage_nodes(a.storage),
        "conditions": stamp_conditions(conditions, before.raw_conditions, generation=cluster.generation, now=now),
    }


def _render_readers(facts: Facts) -> dict[str, Any]:
    """Return the reader count and pod selector for the DBCluster's scale subresource.

    In a secondary region, the instance that would be the writer also runs as a reader. It is not counted, so that the
    count matches `spec.readers`.
    """
    serving = sum(1 for p in facts.instance_pods if p.serves(Role.READER))
    return {"readers": max(0, serving - facts.is_secondary), "selector": readers_selector(facts.cluster.name)}


def _render_endpoints(a: Assessment) -> dict[str, Any]:
    cluster = a.facts.cluster
    return {
        "endpoint": service_host(cluster, writer_service(cluster.name)),
        "readerEndpoint": service_host(cluster, reader_service(cluster.name)),
        "laggingReaders": render_lagging(a.access.lagging),
        "customEndpoints": render_custom_endpoints(a.facts),
        "instanceEndpoints": render_instance_endpoints(a.facts, a.access.named),
        "proxyEndpoint": a.access.proxy.host or None,
        "proxies": sorted(pod.name for pod in a.facts.proxies if not pod.terminating) or None,
        "port": cluster.spec.engine.port,
    }


def _render_members(a: Assessment) -> list[dict[str, str]]:
    """Return the deprecated `status.members`."""
    return [
        {"name": each.member.name, "id": str(each.member.id), "zone": each.member.zone, "state": each.state}
        for each in a.storage.members
    ]


def _conditions(a: Assessment, problem: OperatorError | None, activity: Activity | None) -> Iterator[Condition]:
    """Collect the status conditions from all planning packages."""
    instances = list(instance_conditions(a.instances))
    yield broken_condition(problem) or _ready_condition(a, next(c for c in instances if c["type"] == WRITER_AVAILABLE))
    yield from instances
    yield from region_conditions(a.instances)
    yield from storage_conditions(a.storage)
    yield storage_rollout_condition(a.storage)
    yield from upgrade_conditions(a.facts)
    yield from version_conditions(a.facts, a.storage.agenda)
    yield from delay_conditions(a.storage.agenda)
    yield from activity_conditions(a.facts, activity)
    yield from resize_conditions(a.facts)
    yield from access_conditions(a.access)
    yield from encryption_conditions(a.facts)
    yield from log_conditions(a.facts)
    yield pods_condition(a.facts)
    yield compatibility_condition(a.facts)
    yield from budget_conditions(a)
    yield tasks_condition(a.facts)
    yield from cache_conditions(a.facts)
    yield from deletion_conditions(a.facts)
    yield from clone_conditions(a.facts)
    yield reconciled_condition(problem)


def _ready_condition(a: Assessment, writer: Condition) -> Condition:
    """Return the Ready condition: whether applications can connect and write, or read in a secondary."""
    if a.facts.is_secondary and any(p.serves(Role.READER) for p in a.facts.instance_pods):
        return condition("Ready", True, "Secondary", "the reader endpoint takes connections")
    if a.facts.is_secondary:
        where = f"{REPLICATION}, and `borealis status {a.facts.cluster.name}`"
        return condition("Ready", False, "NoReader", f"no instance of this secondary serves yet; see {where}")
    if writer["status"] == "False":
        return condition("Ready", False, writer["reason"], writer["message"])
    was_up = a.facts.cluster.status.phase in (
        Phase.AVAILABLE,
        *OUTAGE_PHASES,
        *STOP_PHASES,
        *PAUSE_PHASES,
        Phase.DELETING,
    )
    if not a.access.database_set and not was_up:
        status = a.facts.writer.instance_status if a.facts.writer else None
        fault = f": {status.access}" if status and status.access else ""
        return condition("Ready", False, "SettingUp", f"master user and first database are being set up{fault}")
    return condition("Ready", True, "Available", "the writer endpoint takes connections")


def broken_condition(problem: Exception | None) -> Condition | None:
    """Return Ready=False if an essential Kubernetes object is damaged or its name is taken; otherwise None."""
    if not isinstance(problem, StateBroken | NameTaken):
        return None
    return condition("Ready", False, type(problem).__name__, str(problem)[:512])


def reconciled_condition(problem: Exception | None) -> Condition:
    """Return the Reconciled condition: whether the last pass completed without an error."""
    if problem:
        return condition("Reconciled", False, type(problem).__name__, explain_error(problem))
    return condition("Reconciled", True, "Done", "the last pass went through")


def status_steps(facts: Facts, status: Mapping[str, Any], *, refresh: bool) -> Iterator[Action]:
    """Post Events for the changed conditions, and patch the DBCluster's status, including `status.operation`."""
    before = facts.cluster.status
    status = with_notice(facts, {**status, "conditions": with_stall(status["conditions"])})
    yield from condition_events(before.raw_conditions, status["conditions"])
    patch = dict(status_patch(before.raw, status, now=facts.now, refresh=refresh))
    # Added last: under an older CRD, which drops the field, the write then changes nothing and causes no further pass
    if (operation := render_operation(facts, status)) != before.raw.get("operation"):
        patch["operation"] = operation
    if patch:
        yield Patch(kind="DBCluster", name=facts.cluster.name, body={"status": patch}, status=True)


def status_patch(
    before: Mapping[str, Any], after: Mapping[str, Any], *, now: float, refresh: bool = True
) -> Mapping[str, Any]:
    """Return the merge patch that changes the DBCluster's status from `before` to `after`; empty if no write is due.

    If only LSNs, times and sizes have changed, the status is written at most once a minute, or never if `refresh` is
    False. Each write causes a watch event, and those events would pile up while the cluster's deletion is waiting. A
    newly introduced field that `before` lacks is throttled in the same way, because an older CRD may drop it on every
    write.
    """
    moving = [key for key in ("durableLsn", "volume", "backup", "replication", EARLIEST, LATEST) if key in before]
    moving += [key for key in RECENT_FIELDS if key not in before]
    moving += [key for key in (UPGRADE, CHECK) if _lacks_only(before.get(key), after.get(key), INPUTS)]
    moving += [SLOTS] if SLOTS not in before or _list_states(before) == _list_states(after) else []
    moving += [PROGRESS] if after.get(PROGRESS) else []
    changed = {k: v for k, v in after.items() if before.get(k) != v}
    settled = changed.keys() - {*moving, "lsnTime"}
    stale = changed.keys() & set(moving) and now - timestamp(before.get("lsnTime")) >= MOVING_EVERY_S
    return changed if settled or (stale and refresh) else {}


def _lacks_only(before: Mapping[str, Any] | None, after: Mapping[str, Any] | None, recent: str) -> bool:
    """Return whether `before` equals `after` without the field `recent`, which an older CRD drops."""
    return before == {key: value for key, value in (after or {}).items() if key != recent}


def _list_states(status: Mapping[str, Any]) -> list[tuple[str, str]]:
    return [(slot["name"], slot["state"]) for slot in status.get(SLOTS) or ()]


def _render_durable(facts: Facts) -> str:
    """Return the highest durable LSN that any pod reports, or the last known one if none is reachable."""
    known = [s.durable_lsn for p in facts.pods if (s := p.instance_status or p.storage_status)]
    return format_lsn(max(known)) if known else facts.cluster.status.durable_lsn or format_lsn(0)
