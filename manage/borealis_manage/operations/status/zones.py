"""Pure functions that group a cluster's instances and storage nodes by zone, and determine the health of each.

Health normally comes from the DBCluster's status, but that becomes stale when the operator is down. A pod that the
status calls healthy therefore counts as `not-ready` if Kubernetes has marked it unready for a while, and the pod does
not respond.
"""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_ZONE
from borealis_engine.contract.dbcluster.conditions import ConditionType, read_condition
from borealis_engine.contract.dbcluster.parts import StorageNodeEntry
from borealis_engine.contract.dbcluster.phases import PAUSE_PHASES

from borealis_manage.kube.client import Object
from borealis_manage.operations import clusters, pods
from borealis_manage.operations.status.observation import SILENT, Gauges, Observation
from borealis_manage.operations.status.overview import (
    STOPPED,
    CacheSummary,
    Health,
    InstanceSummary,
    StorageNodeSummary,
    Zone,
)

NOT_READY: Final = "not-ready"
UNREADY_S: Final = 15.0  # a working operator has reported the pod long before
TRANSITIONAL: Final = ("empty", "catching-up", "retired")


def sort_into_zones(seen: Observation) -> tuple[Zone, ...]:
    """Return the zones sorted by name. Instances without a zone come last, in a zone with an empty name."""
    instances = sorted(_summarize_instances(seen), key=lambda each: _natural(each.name))
    logs = [each for each in seen.storage_nodes if not each.pages_only]
    copies = [
        _summarize_node(seen, each, joining=place >= clusters.count_copies(seen.cluster))
        for place, each in enumerate(logs)
    ]
    pages = [_summarize_node(seen, each, joining=False) for each in seen.storage_nodes if each.pages_only]
    names = {each.zone for each in instances} | {each.zone for each in (*copies, *pages)}
    return tuple(
        _make_zone(seen, name, instances, copies, pages) for name in sorted(names, key=lambda name: (not name, name))
    )


def _natural(name: str) -> str:
    """Return a key by which instance-2 comes before instance-10."""
    return re.sub(r"\d+", lambda digits: digits[0].zfill(9), name)


def _make_zone(
    seen: Observation,
    name: str,
    instances: Sequence[InstanceSummary],
    copies: Sequence[StorageNodeSummary],
    pages: Sequence[StorageNodeSummary],
) -> Zone:
    own = tuple(each for each in instances if each.zone == name)
    copies, pages = (
        tuple(sorted((each for each in nodes if each.zone == name), key=lambda each: _natural(each.name)))
        for nodes in (copies, pages)
    )
    silent = all(each.health is Health.FAILED and each.state in (*SILENT, NOT_READY) for each in (*copies, *pages))
    down = bool(copies) and silent and all(each.health is not Health.OK for each in own)
    down = down and not clusters.is_deleted(seen.cluster)
    return Zone(name=name, down=down, instances=own, copies=tuple(copies), page_nodes=tuple(pages))


def _summarize_node(seen: Observation, entry: StorageNodeEntry, *, joining: bool) -> StorageNodeSummary:
    name = entry.name
    state = entry.state or "missing"
    message = entry.message
    begun = bool(seen.status.epoch)
    if state == "current" or (state == "empty" and (entry.pages_only or not (begun or joining))):
        health = Health.WARNING if message else Health.OK
        if _is_pod_down(seen, name):
            state = NOT_READY
            health = Health.FAILED
    elif state == STOPPED:
        health = Health.WARNING if message else Health.OK
    else:
        health = Health.WARNING if state in TRANSITIONAL or (state in SILENT and not begun) else Health.FAILED
    durable = find_durable_lsn(seen)
    flushed = seen.gauges.get(name, {}).get("borealis_storage_flush_lsn")
    return StorageNodeSummary(
        name=name,
        zone=entry.zone,
        node=entry.node or _find_pod(seen, name).get("spec", {}).get("nodeName", ""),
        state=state,
        health=health,
        joining=joining,
        behind_bytes=max(0, durable - int(flushed)) if durable and flushed else None,
        since="" if state == NOT_READY else entry.since,
        message=message,
    )


def find_durable_lsn(seen: Observation) -> int:
    """Return the highest durable LSN in the metrics that were read from the instances, or 0 if there is none."""
    return int(max((each.get("borealis_instance_durable_lsn", 0) for each in seen.gauges.values()), default=0))


def _summarize_instances(seen: Observation) -> list[InstanceSummary]:
    if seen.instances is not None:
        return [_summarize_instance(seen, instance) for instance in seen.instances]
    found = []
    for pod in seen.pods or ():
        if name := pods.label(pod, pods.INSTANCE):  # the operator gives a role only to a pod that serves
            role = pods.label(pod, pods.ROLE)
            status = {"pod": pod["metadata"]["name"], "role": role, "status": "available" if role else "creating"}
            found.append(_summarize_instance(seen, {"metadata": {**pod["metadata"], "name": name}, "status": status}))
    return found


def _summarize_instance(seen: Observation, instance: Object) -> InstanceSummary:
    metadata = instance["metadata"]
    status = instance.get("status") or {}
    name = status.get("pod") or ""
    state = status.get("status") or "creating"
    pod = _find_pod(seen, name)
    ready = read_condition(instance, ConditionType.READY)
    message = ready.message if ready.reason != "Available" else ""
    if "deletionTimestamp" in metadata:
        state = "deleting"
        health = Health.WARNING
        message = ""
    elif state in (STOPPED, *PAUSE_PHASES):
        health = Health.OK
        message = ""
    elif state != "available":
        health = Health.FAILED if state in SILENT else Health.WARNING
    elif _is_pod_down(seen, name):
        state = NOT_READY
        health = Health.FAILED
    else:
        state = status.get("role") or state
        health = Health.WARNING if message else Health.OK
    return InstanceSummary(
        name=metadata["name"],
        pod=name,
        zone=status.get("zone") or (pod.get("metadata", {}).get("annotations") or {}).get(ANNOTATION_ZONE, ""),
        node=status.get("node") or pod.get("spec", {}).get("nodeName", ""),
        state=state,
        health=health,
        lag_seconds=seen.gauges.get(name, {}).get("borealis_instance_lag_seconds"),
        message=message,
        cache=_summarize_cache(seen.gauges.get(name, {})),
    )


def _summarize_cache(gauges: Gauges) -> CacheSummary | None:
    if "borealis_instance_cache_size_bytes" not in gauges:
        return None
    return CacheSummary(
        size_bytes=int(gauges["borealis_instance_cache_size_bytes"]),
        used_bytes=int(gauges.get("borealis_instance_cache_used_bytes", 0)),
        hit_ratio=gauges.get("borealis_instance_cache_hit_ratio"),
        spilled_bytes=int(gauges.get("borealis_instance_spilled_bytes", 0)),
        spill_limit_bytes=int(gauges.get("borealis_instance_spill_limit_bytes", 0)) or None,
    )


def _find_pod(seen: Observation, name: str) -> Object:
    return next((pod for pod in seen.pods or () if pod["metadata"]["name"] == name), {})


def _is_pod_down(seen: Observation, name: str) -> bool:
    """Return whether a pod no longer exists, or has been unready for longer than a grace period and is unresponsive."""
    if seen.pods is None or name in seen.gauges:
        return False
    if not (pod := _find_pod(seen, name)):
        return True
    ready = read_condition(pod, ConditionType.READY)
    if ready.is_true or not ready.last_transition_time:
        return False
    return (seen.now - datetime.fromisoformat(ready.last_transition_time)).total_seconds() >= UNREADY_S
