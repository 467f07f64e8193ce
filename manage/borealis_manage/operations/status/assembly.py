"""Builds the overview of each DBCluster that `borealis status` displays.

Every field of a DBCluster's status is treated as optional, because an older operator may not write it.
"""

from collections.abc import Sequence

from borealis_engine.contract.addresses import join_host_port
from borealis_engine.contract.dbcluster.conditions import ConditionType
from borealis_engine.contract.dbcluster.phases import SHUTDOWN_PHASES, Phase
from borealis_engine.contract.engines import DEFAULT_ENGINE, ENGINES
from borealis_engine.contract.volume import format_lsn, majority

from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import clusters, problems
from borealis_manage.operations.maintenance.restarts import list_pending
from borealis_manage.operations.status.findings import OUTAGES, find_earlier_release, list_findings
from borealis_manage.operations.status.observation import Observation, observe
from borealis_manage.operations.status.overview import (
    CustomEndpointSummary,
    Finding,
    Health,
    Overview,
    PendingRestart,
    Quorum,
    Restorable,
    SlotSummary,
    Zone,
)
from borealis_manage.operations.status.zones import find_durable_lsn, sort_into_zones
from borealis_manage.operations.times import render_time


def read_overviews(client: ApiClient, name: str = "", *, everywhere: bool = False) -> list[Overview]:
    """Return the status overview of the DBCluster `name`, or of every DBCluster in the namespace if `name` is empty.

    `everywhere` extends the list to all namespaces. Replication lag is read only if there is a single cluster, because
    it takes one request per pod.
    """
    if name:
        found = [clusters.select_cluster(client, client.namespace, name)]
    else:
        found = list(
            client.items(f"{clusters.GROUP}/dbclusters" if everywhere else clusters.cluster_path(client.namespace))
        )
    return [assemble(observe(client, cluster, lag=len(found) == 1)) for cluster in found]


def assemble(seen: Observation) -> Overview:
    """Build a cluster's overview from the observed objects and metrics, without any I/O."""
    spec = seen.cluster["spec"]
    status = seen.status
    zones = sort_into_zones(seen)
    quorum = _count_quorum(seen, zones)
    durable = find_durable_lsn(seen)
    findings = list_findings(seen, zones, quorum)
    phase = clusters.phase_of(seen.cluster)
    engine = spec.get("engine") or DEFAULT_ENGINE.name
    return Overview(
        name=seen.cluster["metadata"]["name"],
        namespace=seen.cluster["metadata"]["namespace"],
        time=render_time(seen.now.replace(microsecond=0)),
        status=phase,
        health=_judge(phase, findings),
        operation=status.operation,
        progress=status.progress,
        engine=ENGINES[engine].title if engine in ENGINES else engine,
        engine_version=status.engine_version or spec.get("engineVersion") or "",
        endpoint=_add_port(seen, status.endpoint),
        reader_endpoint=_add_port(seen, status.reader_endpoint),
        proxy_endpoint=_add_port(seen, status.proxy_endpoint),
        proxy_state=status.condition(ConditionType.PROXY_READY).reason,
        custom_endpoints=_list_custom_endpoints(seen),
        region=status.regions.region,
        role=status.regions.role,
        primary_region=status.regions.primary,
        writer=status.writer,
        epoch=status.epoch,
        readers=status.readers,
        readers_wanted=clusters.wanted_readers(seen.cluster),
        readers_lagging=tuple(each.pod for each in status.lagging_readers),
        zones=zones,
        quorum=quorum,
        volume_size=status.volume.size,
        storage_used=status.storage_used,
        durable_lsn=format_lsn(durable) if durable else status.durable_lsn,
        backtrack=_find_backtrack_range(seen),
        backup=_find_backup_range(seen),
        backup_url=(spec.get("backup") or {}).get("url") or "",
        kms_key_id=spec.get("kmsKeyId") or "",
        key_version=status.encryption.key_version,
        snapshots=_list_snapshots(seen),
        source=_name_source(seen),
        replication_slots=_list_slots(seen),
        capacity=status.capacity,
        pause=status.condition(ConditionType.PAUSED).message,
        expiration_time=status.expiration_time,
        maintenance_window=spec.get("preferredMaintenanceWindow") or "",
        pending_maintenance=_list_restarts(seen),
        earlier_release=find_earlier_release(seen),
        findings=findings,
        notes=seen.notes,
    )


def _judge(phase: str, findings: Sequence[Finding]) -> Health:
    """Return the cluster's overall health. It is FAILED only if queries fail, and not just because a zone is down."""
    if any(each.health is Health.FAILED and each.subject in (*OUTAGES, "Quorum") for each in findings):
        return Health.FAILED
    return Health.OK if phase in (Phase.AVAILABLE, Phase.PAUSED, Phase.STOPPED) and not findings else Health.WARNING


def _count_quorum(seen: Observation, zones: Sequence[Zone]) -> Quorum:
    counts = [
        sum(not each.joining and (each.state == "current" or each.health is Health.OK) for each in zone.copies)
        for zone in zones
    ]
    current = sum(counts) if seen.storage_nodes else int((seen.status.storage or "0").partition("/")[0])
    stand_ins = any(each.type == ConditionType.THREE_ZONES for each in problems.list_abnormal(seen.cluster))
    copies = clusters.count_copies(seen.cluster)
    survives = any(counts) and not stand_ins and current - max(counts) >= majority(copies)
    return Quorum(current=current, copies=copies, needed=majority(copies), survives_zone=survives)


def _list_custom_endpoints(seen: Observation) -> tuple[CustomEndpointSummary, ...]:
    return tuple(
        CustomEndpointSummary(name=e.name, endpoint=_add_port(seen, e.endpoint), members=e.members)
        for e in seen.status.custom_endpoints
    )


def _list_slots(seen: Observation) -> tuple[SlotSummary, ...]:
    return tuple(
        SlotSummary(
            name=each.name,
            database=each.database,
            state=each.state,
            lag_bytes=each.lag_bytes,
            retained_bytes=each.retained_bytes,
            limit_bytes=each.limit_bytes,
        )
        for each in seen.status.replication_slots
    )


def _add_port(seen: Observation, host: str) -> str:
    port = seen.status.port
    return join_host_port(host, port) if host and port else host


def _find_backtrack_range(seen: Observation) -> Restorable | None:
    if not (hours := seen.cluster["spec"].get("backtrackWindow")):
        return None
    earliest = seen.status.volume.earliest_restorable_time
    latest = render_time(seen.now.replace(microsecond=0)) if earliest else ""  # the volume has every commit
    if seen.status.is_secondary or seen.status.phase in SHUTDOWN_PHASES:
        latest = ""  # the status does not say when its last commit was
    return Restorable(earliest=earliest, latest=latest, retention_hours=hours)


def _find_backup_range(seen: Observation) -> Restorable | None:
    if not seen.cluster["spec"].get("backup"):
        return None
    return Restorable(
        earliest=seen.status.earliest_restorable_time,
        latest=seen.status.latest_restorable_time,
        retention_hours=24 * seen.cluster["spec"].get("backupRetentionPeriod", 0),
    )


def _list_snapshots(seen: Observation) -> tuple[str, ...] | None:
    if seen.snapshots is None:
        return None
    available = [each for each in seen.snapshots if _read_snapshot(each, "status") == "available"]
    available.sort(key=lambda each: _read_snapshot(each, "time"))
    return tuple(each["metadata"]["name"] for each in available)


def _read_snapshot(snapshot: Object, field: str) -> str:
    return str((snapshot.get("status") or {}).get(field, ""))


def _list_restarts(seen: Observation) -> tuple[PendingRestart, ...]:
    return tuple(
        PendingRestart(description=each.description, state=each.state, apply_time=each.apply_time)
        for each in list_pending(seen.cluster)
    )


def _name_source(seen: Observation) -> str:
    source = seen.status.source
    if source.state in ("", "independent"):
        return ""
    return f"{source.backup or source.cluster} ({source.state})"
