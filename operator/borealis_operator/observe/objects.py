"""Read the Kubernetes objects on which a pass bases decisions: pods, nodes, DBInstances, Snapshots, the volume."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from borealis_engine.contract.names import ENV_MEMBER_ID, ROLE_INSTANCE
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Object, section, timestamp
from borealis_operator.api.forgiving import Faults, forgive
from borealis_operator.api.instance import Instance, parse_instance
from borealis_operator.api.names import (
    ANNOTATION_ZONE,
    LABEL_COMPONENT,
    LABEL_HOSTNAME,
    LABEL_INSTANCE,
    LABEL_ROLE,
    LABEL_ZONE,
    MATERIALIZER,
    VOLUME_KEY,
)
from borealis_operator.api.snapshot import Snapshot, parse_snapshot
from borealis_operator.observe.port import PodAddress
from borealis_operator.plan.facts import Agent, Node, Pod, Volume


def read_pod(raw: Object, agent: Agent) -> Pod:
    """Join a live Pod with the latest status of its agent."""
    metadata, status = raw["metadata"], section(raw, "status")
    labels, annotations = metadata.get("labels") or {}, metadata.get("annotations") or {}
    conditions = {c.get("type"): c for c in status.get("conditions") or ()}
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
        agent=agent,
    )


def read_address(pod: Object, address: str) -> PodAddress:
    """Return which process should answer at the address of a live Pod."""
    containers = section(pod, "spec").get("containers") or [{}]
    env = {each.get("name"): str(each.get("value", "")) for each in containers[0].get("env") or ()}
    component = (pod["metadata"].get("labels") or {}).get(LABEL_COMPONENT, "")
    role = ROLE_INSTANCE if component == MATERIALIZER else component  # other certificates have the component's name
    return PodAddress(address=address, name=pod["metadata"]["name"], role=role, member=env.get(ENV_MEMBER_ID, ""))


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
    )


def read_instances(raw: Iterable[Object], cluster: str) -> tuple[tuple[Instance, ...], Faults]:
    """Return the DBInstances of a cluster by name, and what is wrong with any of them."""
    instances, faults = list[Instance](), list[ConfigInvalid]()
    for live in sorted(raw, key=lambda o: str(o["metadata"]["name"])):
        if section(live, "spec").get("clusterName") != cluster:
            continue
        instance, wrong = forgive(parse_instance, live)
        instances.append(replace(instance, fault="; ".join(map(str, wrong))))
        faults += [ConfigInvalid(f"{f.field} of DBInstance {instance.name}", f.problem, f.remedy) for f in wrong]
    return tuple(instances), tuple(faults)


def read_snapshots(raw: Iterable[Object], cluster: str, uid: str) -> tuple[Snapshot, ...]:
    """Return the Snapshots of a cluster, by name. Those of an earlier cluster of its name are not among them."""
    own = [parse_snapshot(s) for s in raw if section(s, "spec").get("clusterName") == cluster]
    return tuple(sorted((s for s in own if s.belongs_to(uid)), key=lambda s: s.name))


def read_volume(raw: Object | None) -> Volume | None:
    """Read the volume's ConfigMap; None if it is gone or damaged."""
    try:
        config = VolumeConfig.from_json(raw["data"][VOLUME_KEY]) if raw else None
    except (KeyError, TypeError, ValueError):
        return None
    return Volume(config=config, resource_version=raw["metadata"]["resourceVersion"]) if raw and config else None
