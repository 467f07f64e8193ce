"""The fields of the spec that decide how long data is kept.

A reduction of a field in `SETTINGS` takes effect only after a notice period, during which the user can revert it.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Final

from borealis_engine.contract.audit import LogExport
from borealis_engine.contract.consumers import BINLOG_RETENTION
from borealis_engine.contract.schedule import last_due

from borealis_operator.api.backup import read_backup
from borealis_operator.api.cluster import MAX_WINDOW, WINDOW, Cluster, ClusterSpec
from borealis_operator.api.fields import timestamp
from borealis_operator.api.log_export import FIELDS as LOG_FIELDS
from borealis_operator.api.log_export import read_log_export
from borealis_operator.api.pods.gateway import FIELD as GLOBAL
from borealis_operator.api.pods.gateway import PEERS
from borealis_operator.api.retention import TTL, Value, join_names, split_names
from borealis_operator.plan.facts import Facts

HOUR_S: Final = 3600
SAMPLED_TIMES: Final = 16  # of a schedule, by which two schedules are compared
SAMPLED_BEFORE: Final = 1_704_067_199.0  # a fixed time, so that the comparison is the same in every pass


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting:
    """A retention field of the spec, with functions to read, override and compare its value."""

    field: str
    unit: str = ""
    loss: str  # what a reduction discards
    read: Callable[[Cluster], Value | None]  # None: the feature is off, and discards nothing
    write: Callable[[ClusterSpec, Value], ClusterSpec]
    observe: Callable[[Facts], Value | None]  # the value that live objects show, for a cluster without a record
    keeps_less: Callable[[Value, Value], bool] = lambda new, old: int(new) < int(old)
    inputs: tuple[str, ...]  # beginnings of field names; while such a field is invalid, the value stays as it is


def _is_protected(cluster: Cluster) -> bool:
    """Return whether deletion protection is on. It counts as on while its field is invalid."""
    return cluster.spec.deletion_protection or "spec.deletionProtection" in cluster.wrong_fields


def _observe_window(facts: Facts) -> int:
    """Infer the backtrack window that is in effect, in hours, from the volume's earliest restorable time.

    Return 0 if the volume retains no log for a window, and the maximum window if the earliest time is unknown.
    """
    pins = facts.volume.config.pins if facts.volume else None
    if not any(pin.name == WINDOW for pin in pins or ()):
        return 0
    earliest = timestamp(facts.cluster.status.volume.earliest_restorable_time)
    return min(MAX_WINDOW, max(1, int(facts.now - earliest) // HOUR_S))


def _observe_backup(facts: Facts) -> int | None:
    backups = (read_backup(facts.live("Pod", pod.name) or {}) for pod in facts.materializer_pods)
    return max((backup.retention_days for backup in backups if backup), default=None)


def _write_backup(spec: ClusterSpec, days: Value) -> ClusterSpec:
    return replace(spec, backup=spec.backup and replace(spec.backup, retention_days=int(days)))


def _read_snapshot_count(cluster: Cluster) -> int | None:
    schedule = cluster.spec.snapshot_schedule
    return schedule.retention if schedule else None


def _write_snapshot_count(spec: ClusterSpec, count: Value) -> ClusterSpec:
    schedule = spec.snapshot_schedule
    return replace(spec, snapshot_schedule=schedule and replace(schedule, retention=int(count)))


def _read_snapshot_schedule(cluster: Cluster) -> str | None:
    schedule = cluster.spec.snapshot_schedule
    return schedule.cron if schedule else None


def _write_snapshot_schedule(spec: ClusterSpec, cron: Value) -> ClusterSpec:
    schedule = spec.snapshot_schedule
    return replace(spec, snapshot_schedule=schedule and replace(schedule, cron=str(cron)))


def _measure_schedule(cron: Value) -> float:
    """Return the seconds that SAMPLED_TIMES consecutive runs of a Snapshot cron schedule span, to compare schedules.

    Only a limited number of Snapshots is kept, so a more frequent schedule amounts to a shorter retention.
    """
    newest = oldest = last_due(str(cron), SAMPLED_BEFORE)
    for _ in range(SAMPLED_TIMES):
        oldest = last_due(str(cron), oldest - 1)
    return newest - oldest


def _list_exports(facts: Facts) -> Iterator[LogExport]:
    return filter(None, (read_log_export(facts.live("Pod", pod.name) or {}) for pod in facts.instance_pods))


def _read_audit(export: LogExport | None) -> int | None:
    return export.audit.retention_days if export and export.audit else None


def _write_audit(spec: ClusterSpec, days: Value) -> ClusterSpec:
    export = spec.log_export
    if export is None or export.audit is None:
        return spec
    return replace(spec, log_export=replace(export, audit=replace(export.audit, retention_days=int(days))))


def _read_server_log(export: LogExport | None) -> int | None:
    return export.server_retention_days if export and export.server_retention_days else None


def _write_server_log(spec: ClusterSpec, days: Value) -> ClusterSpec:
    if spec.log_export is None or not spec.log_export.server_retention_days:
        return spec
    return replace(spec, log_export=replace(spec.log_export, server_retention_days=int(days)))


def _read_peers(cluster: Cluster) -> str | None:
    if cluster.spec.regions is None:
        return None if cluster.status.is_secondary else ""  # a secondary without `spec.global` keeps its peers
    return join_names(peer.name for peer in cluster.spec.regions.peers)


SETTINGS: Final = (
    Setting(
        field=TTL,
        loss="the cluster is deleted with its data",
        read=lambda cluster: 0 if _is_protected(cluster) or cluster.deleting else int(cluster.spec.ttl_s),
        write=lambda spec, _: spec,  # `plan.cluster.expiry` needs both values
        observe=lambda _: 0,
        keeps_less=lambda new, old: 0 < int(new) < (int(old) or math.inf),
        inputs=(),  # an invalid ttl deletes nothing
    ),
    Setting(
        field=WINDOW,
        unit="hours",
        loss="older points can no longer be reached by a backtrack or a clone",
        read=lambda cluster: int(cluster.spec.window_s) // HOUR_S,
        write=lambda spec, hours: replace(spec, window_s=float(hours) * HOUR_S),
        observe=_observe_window,
        inputs=(WINDOW,),
    ),
    Setting(
        field=BINLOG_RETENTION,
        unit="hours",
        loss="older binlog files are purged",
        read=lambda cluster: int(cluster.spec.binlog_retention_s) // HOUR_S,
        write=lambda spec, hours: replace(spec, binlog_retention_s=float(hours) * HOUR_S),
        observe=lambda facts: int(facts.volume.config.binlog_retention) // HOUR_S if facts.volume else None,
        inputs=(BINLOG_RETENTION,),
    ),
    Setting(
        field="spec.backupRetentionPeriod",
        unit="days",
        loss="older restore points are deleted from the backup",
        read=lambda cluster: cluster.spec.backup.retention_days if cluster.spec.backup else None,
        write=_write_backup,
        observe=_observe_backup,
        inputs=("spec.backup",),
    ),
    Setting(
        field="spec.backup.snapshotRetention",
        loss="older scheduled Snapshots are deleted",
        read=_read_snapshot_count,
        write=_write_snapshot_count,
        observe=lambda facts: sum(1 for each in facts.snapshots if each.scheduled and each.backup) or None,
        inputs=("spec.backup",),
    ),
    Setting(
        field="spec.backup.snapshotSchedule",
        loss="the more frequent Snapshots replace the older ones sooner",
        read=_read_snapshot_schedule,
        write=_write_snapshot_schedule,
        observe=lambda _: None,
        keeps_less=lambda new, old: _measure_schedule(new) < _measure_schedule(old),
        inputs=("spec.backup",),
    ),
    Setting(
        field="spec.audit.retentionDays",
        unit="days",
        loss="older records of the audit log are deleted",
        read=lambda cluster: _read_audit(cluster.spec.log_export),
        write=_write_audit,
        observe=lambda facts: max(filter(None, map(_read_audit, _list_exports(facts))), default=None),
        inputs=LOG_FIELDS,
    ),
    Setting(
        field="spec.serverLogExport.retentionDays",
        unit="days",
        loss="older records of the server log are deleted",
        read=lambda cluster: _read_server_log(cluster.spec.log_export),
        write=_write_server_log,
        observe=lambda facts: max(filter(None, map(_read_server_log, _list_exports(facts))), default=None),
        inputs=LOG_FIELDS,
    ),
    Setting(
        field=PEERS,
        loss="the commits that a removed region lacks are no longer retained for it",
        read=_read_peers,
        write=lambda spec, _: spec,  # a removed region loses access immediately; `peer_pins` retains the log
        observe=lambda facts: join_names(peer.name for peer in facts.regions.peers) if facts.regions else None,
        keeps_less=lambda new, old: not split_names(new) >= split_names(old),
        inputs=(GLOBAL,),
    ),
)
BY_FIELD: Final = {setting.field: setting for setting in SETTINGS}
