"""Render small objects: the volume's ConfigMap, DBInstances and events."""

from datetime import UTC, datetime

from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import Cluster, ClusterReference
from borealis_operator.api.fields import Object
from borealis_operator.api.instance import DEFAULT_TIER
from borealis_operator.api.names import API_VERSION, FIELD_MANAGER, VOLUME_KEY, volume_name
from borealis_operator.api.upgrade import ANNOTATION_LEFT
from borealis_operator.render.metadata import render_metadata


def render_volume(cluster: Cluster, config: VolumeConfig, *, resource_version: str) -> Object:
    """Return the ConfigMap of the volume configuration; `resource_version` is empty for a new one."""
    metadata = render_metadata(cluster, volume_name(cluster.name))
    if resource_version:
        metadata["resourceVersion"] = resource_version
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": metadata,
        "data": {VOLUME_KEY: config.to_json()},
    }


def render_instance(cluster: Cluster, name: str) -> Object:
    """Return a DBInstance that the operator generates for `spec.readers`."""
    return {
        "apiVersion": API_VERSION,
        "kind": "DBInstance",
        "metadata": render_metadata(cluster, name),
        "spec": {"clusterName": cluster.name, "promotionTier": DEFAULT_TIER},
    }


def render_event(about: ClusterReference, name: str, reason: str, message: str, *, warning: bool, now: float) -> Object:
    """Return a core/v1 event about a DBCluster."""
    at = rfc3339(now)
    place = {"name": about.key.name, "namespace": about.key.namespace}
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {**place, "name": name},
        "involvedObject": {"apiVersion": API_VERSION, "kind": "DBCluster", **place, "uid": about.uid},
        "type": "Warning" if warning else "Normal",
        "reason": reason,
        "message": message[:1024],
        "firstTimestamp": at,
        "lastTimestamp": at,
        "count": 1,
        "source": {"component": FIELD_MANAGER},
        "reportingComponent": FIELD_MANAGER,
        "reportingInstance": FIELD_MANAGER,
    }


def rfc3339(now: float) -> str:
    """Return seconds since 1970 as Kubernetes writes times, in UTC and whole seconds."""
    return datetime.fromtimestamp(now, tz=UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def render_diverged_snapshot(cluster: Cluster, name: str) -> Object:
    """Return a Snapshot that preserves this region's commits which the primary region's log lacks.

    The Snapshot has no owner reference, so only a user deletes it.
    """
    metadata = {"name": name, "namespace": cluster.key.namespace}
    return {"apiVersion": API_VERSION, "kind": "Snapshot", "metadata": metadata, "spec": {"clusterName": cluster.name}}


def render_left_snapshot(cluster: Cluster, name: str, lsn: str) -> Object:
    """Return a Snapshot that preserves the commits, up to `lsn`, that undoing a major upgrade has discarded."""
    snapshot = render_diverged_snapshot(cluster, name)
    snapshot["metadata"]["annotations"] = {ANNOTATION_LEFT: lsn}
    return snapshot
