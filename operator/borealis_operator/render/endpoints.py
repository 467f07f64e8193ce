"""Render the endpoints: Services without selectors with the operator's EndpointSlices, and Services of instances.

Each of the operator's slices records the epoch for which it is valid, and is only replaced by compare-and-swap.
"""

from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from typing import Any, Final

from borealis_engine.contract.names import CONTROL_PORT

from borealis_operator.api.cluster import Cluster
from borealis_operator.api.fields import Manifest, Object
from borealis_operator.api.labels import SELECTING
from borealis_operator.api.names import (
    ANNOTATION_EPOCH,
    FIELD_MANAGER,
    GROUP,
    INSTANCE,
    LABEL_CLUSTER,
    LABEL_COMPONENT,
    LABEL_INSTANCE,
    LABEL_MANAGED,
    LABEL_SERVICE,
    LABEL_SLICE_MANAGED,
    instance_service,
)
from borealis_operator.api.services import CLASS, CLUSTER_IP, LOAD_BALANCER, SOURCE_RANGES, TRAFFIC_POLICY, Service
from borealis_operator.render.metadata import render_metadata

ANNOTATION_ASKED: Final = f"{GROUP}/annotations"  # on a Service: the names of its annotations that are from the spec
ANNOTATION_RANGES: Final = f"{GROUP}/source-ranges"  # on a Service whose source ranges are from the spec
ANNOTATION_POLICY: Final = f"{GROUP}/traffic-policy"  # likewise for its externalTrafficPolicy
AWS_SCHEME: Final = "service.beta.kubernetes.io/aws-load-balancer-scheme"
AWS_INTERNAL: Final = "service.beta.kubernetes.io/aws-load-balancer-internal"
ENDPOINT_KINDS: Final = ("EndpointSlice", "Service")


def render_service(cluster: Cluster, name: str, asked: Service) -> Object:
    """Return the Service of one endpoint, with the type, annotations and options that the user set in `asked`."""
    annotations = dict(asked.annotations)
    options = dict[str, Any]()
    if annotations.get(AWS_SCHEME) == "internal":  # the controller that is built into EKS ignores the scheme
        annotations.setdefault(AWS_INTERNAL, "true")
    if asked.type == LOAD_BALANCER and asked.load_balancer_class:
        options[CLASS] = asked.load_balancer_class
    if asked.type == LOAD_BALANCER and asked.source_ranges:
        options[SOURCE_RANGES] = list(asked.source_ranges)
        annotations[ANNOTATION_RANGES] = "true"
    if asked.type != CLUSTER_IP and asked.traffic_policy:
        options[TRAFFIC_POLICY] = asked.traffic_policy
        annotations[ANNOTATION_POLICY] = "true"
    names = {ANNOTATION_ASKED: ",".join(sorted(annotations))} if annotations else {}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": render_metadata(cluster, name, annotations={**annotations, **names}),
        "spec": {
            "type": asked.type,
            **options,
            "ports": [{**_port(cluster), "targetPort": cluster.spec.engine.port}],
        },
    }


def render_instance_service(cluster: Cluster, instance: str) -> Object:
    """Return a DBInstance's Service. It has a selector, so it follows the ready pod even without an operator."""
    selector = {LABEL_CLUSTER: cluster.name, LABEL_COMPONENT: INSTANCE, LABEL_INSTANCE: instance}
    service = render_service(cluster, instance_service(cluster.name, instance), Service())
    service["metadata"]["labels"] |= {LABEL_MANAGED: SELECTING, LABEL_INSTANCE: instance}
    service["spec"]["selector"] = selector
    if cluster.spec.proxy.enabled:  # by this port a proxy finds a pod whose address has changed while no operator runs
        control = {"name": "control", "port": CONTROL_PORT, "protocol": "TCP", "targetPort": CONTROL_PORT}
        service["spec"]["ports"].append(control)
    return service


def render_target(address: str, pod: Manifest | None, zone: str) -> Object:
    """Return the EndpointSlice entry for an address, with its pod, node and zone as far as they are known.

    AWS's load balancer controller ignores an entry that names no pod, and `externalTrafficPolicy: Local` ignores an
    entry that names no node.
    """
    if pod is None:
        return {"addresses": [address]}
    reference = {"kind": "Pod", **{key: pod["metadata"][key] for key in ("namespace", "name", "uid")}}
    place = {"nodeName": pod["spec"].get("nodeName"), "zone": zone}
    return {"addresses": [address], "targetRef": reference, **{key: value for key, value in place.items() if value}}


def render_slice(
    cluster: Cluster, name: str, targets: Sequence[Object], epoch: int, *, live: Mapping[str, Any] | None, pod_ip: str
) -> Object:
    """Return the EndpointSlice of one endpoint, which replaces `live` if there is one.

    Kubernetes does not let the address family change, so it stays that of `live`. A new one has that of `pod_ip`.
    """
    labels = {LABEL_SERVICE: name, LABEL_SLICE_MANAGED: FIELD_MANAGER}
    metadata = render_metadata(cluster, name, labels=labels, annotations={ANNOTATION_EPOCH: str(epoch)})
    if live:
        metadata["resourceVersion"] = live["metadata"]["resourceVersion"]
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": metadata,
        "addressType": live["addressType"] if live else f"IPv{ip_address(pod_ip).version}",
        "endpoints": [
            {**each, "conditions": {"ready": True, "serving": True, "terminating": False}} for each in targets
        ],
        "ports": [_port(cluster)],
    }


def _port(cluster: Cluster) -> Object:
    return {"name": cluster.spec.engine.name, "port": cluster.spec.engine.port, "protocol": "TCP"}
