"""Read the Kubernetes objects on which a pass bases decisions: pods, nodes, DBInstances, Snapshots, the volume."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

from borealis_engine.contract.dbcluster.annotations import ANNOTATION_ZONE
from borealis_engine.contract.names import ENV_MEMBER_ID, ROLE_GUEST, ROLE_INSTANCE
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.encryption import ENCRYPTED
from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Object, section, timestamp
from borealis_operator.api.forgiving import Faults, forgive
from borealis_operator.api.instance import Instance, parse_instance
from borealis_operator.api.names import (
    GATEWAY,
    LABEL_COMPONENT,
    LABEL_HOSTNAME,
    LABEL_INSTANCE,
    LABEL_ROLE,
    LABEL_ZONE,
    MATERIALIZER,
    PROXY,
    UPGRADER,
    VOLUME_KEY,
)
from borealis_operator.api.pods.containers import read_variable
from borealis_operator.api.snapshot import Snapshot, parse_snapshot
from borealis_operator.observe.port import PodAddress
from borealis_operator.plan.facts import Agent, Node, Pod, StorageClass, Volume

STATE_TAINTS: Final = tuple(f"node.kubernetes.io/{state}" for state in ("not-ready", "unreachable", "unschedulable"))
DEFAULT_CLASS: Final = "storageclass.kubernetes.io/is-default-class"
ENCRYPTING_PROVISIONERS: Final = ("pd.csi.storage.gke.io", "disk.csi.azure.com")  # their clouds encrypt every disk
ZONAL_PROVISIONERS: Final = (
    "ebs.csi.aws.com",
    "ebs.csi.eks.amazonaws.com",
    "kubernetes.io/aws-ebs",
    "pd.csi.storage.gke.io",
    "kubernetes.io/gce-pd",
)


def read_pod(raw: Object, agent: Agent) -> Pod:
    """Combine a Kubernetes Pod object and the latest status of its agent into the planner's `Pod` value."""
    metadata = raw["metadata"]
    status = section(raw, "status")
    labels = metadata.get("labels") or {}
    annotations = metadata.get("annotations") or {}
    conditions = {c.get("type"): c for c in status.get("conditions") or ()}
    running = (section(each, "state", "running") for each in status.get("containerStatuses") or ())
    return Pod(
        name=metadata["name"],
        uid=metadata["uid"],
        component=labels.get(LABEL_COMPONENT, ""),
        instance=labels.get(LABEL_INSTANCE, ""),
        node=section(raw, "spec").get("nodeName") or "",
        zone=annotations.get(ANNOTATION_ZONE, ""),
        ip=status.get("podIP") or "",
        phase=status.get("phase") or "Pending",
        terminating=bool(metadata.get("deletionTimestamp")),
        unschedulable=conditions.get("PodScheduled", {}).get("reason") == "Unschedulable",
        created=timestamp(metadata.get("creationTimestamp")),
        role=labels.get(LABEL_ROLE, ""),
        started=max((timestamp(each.get("startedAt")) for each in running), default=0.0),
        agent=agent,
    )


def read_address(pod: Object, address: str) -> PodAddress:
    """Return a pod's address together with the identity (name, role, member) expected to answer there."""
    component = (pod["metadata"].get("labels") or {}).get(LABEL_COMPONENT, "")
    named = dict.fromkeys((MATERIALIZER, UPGRADER, GATEWAY), ROLE_INSTANCE) | {PROXY: ROLE_GUEST}  # by its certificate
    role = named.get(component, component)
    member = read_variable(pod, ENV_MEMBER_ID)
    return PodAddress(address=address, name=pod["metadata"]["name"], role=role, member=member)


def read_node(raw: Object) -> Node:
    """Read a live Node."""
    metadata = raw["metadata"]
    labels = metadata.get("labels") or {}
    conditions: dict[str, Any] = {
        c.get("type"): c.get("status") for c in section(raw, "status").get("conditions") or ()
    }
    return Node(
        name=metadata["name"],
        hostname=labels.get(LABEL_HOSTNAME, metadata["name"]),
        zone=labels.get(LABEL_ZONE, ""),
        ready=conditions.get("Ready") == "True",
        schedulable=not section(raw, "spec").get("unschedulable"),
        labels=labels,
        taints=tuple(each for each in section(raw, "spec").get("taints") or () if each.get("key") not in STATE_TAINTS),
        allocatable=section(raw, "status", "allocatable"),
    )


def _encrypts(storage_class: Object) -> bool:
    """Return whether a StorageClass is known to encrypt: by its provisioner, its parameters, or a user's label."""
    marks = (
        section(storage_class, "parameters").get("encrypted"),
        section(storage_class, "metadata", "labels").get(ENCRYPTED),
    )
    return "true" in marks or storage_class.get("provisioner") in ENCRYPTING_PROVISIONERS


def read_storage_class(raw: Object) -> StorageClass:
    """Read a live StorageClass."""
    topologies = tuple(
        {each["key"]: tuple(each["values"]) for each in term.get("matchLabelExpressions") or ()}
        for term in raw.get("allowedTopologies") or ()
    )
    names_zones = any(key.endswith("/zone") for term in topologies for key in term)
    return StorageClass(
        name=raw["metadata"]["name"],
        default=section(raw, "metadata", "annotations").get(DEFAULT_CLASS) == "true",
        grows=bool(raw.get("allowVolumeExpansion")),
        immediate=raw.get("volumeBindingMode") != "WaitForFirstConsumer",
        zonal=names_zones or raw.get("provisioner") in ZONAL_PROVISIONERS,
        encrypted=_encrypts(raw),
        topologies=topologies,
    )


def read_instances(raw: Iterable[Object], cluster: str) -> tuple[tuple[Instance, ...], Faults]:
    """Return a cluster's DBInstances sorted by name, and their validation errors."""
    instances = list[Instance]()
    faults = list[ConfigInvalid]()
    for live in sorted(raw, key=lambda o: str(o["metadata"]["name"])):
        if section(live, "spec").get("clusterName") != cluster:
            continue
        instance, wrong = forgive(parse_instance, live)
        instances.append(replace(instance, fault="; ".join(map(str, wrong))))
        faults += [ConfigInvalid(f"{f.field} of DBInstance {instance.name}", f.problem, f.remedy) for f in wrong]
    return tuple(instances), tuple(faults)


def read_snapshots(raw: Iterable[Object], cluster: str, uid: str) -> tuple[Snapshot, ...]:
    """Return a cluster's Snapshots sorted by name, excluding those of an earlier cluster with the same name."""
    own = [parse_snapshot(s) for s in raw if section(s, "spec").get("clusterName") == cluster]
    return tuple(sorted((s for s in own if s.belongs_to(uid)), key=lambda s: s.name))


def read_volume(raw: Object | None) -> Volume | None:
    """Read the volume's ConfigMap; None if it is gone or damaged."""
    try:
        config = VolumeConfig.from_json(raw["data"][VOLUME_KEY]) if raw else None
    except KeyError, TypeError, ValueError:
        return None
    return Volume(config=config, resource_version=raw["metadata"]["resourceVersion"]) if raw and config else None
