"""Render the objects of a gateway: its Service, the Secret with its own certificate, and its pod."""

from typing import Final

from borealis_engine.contract.certificates import CERTIFICATE_FILE, KEY_FILE
from borealis_engine.contract.names import ENV_GATEWAY_TLS_DIR, GATEWAY_PORT
from borealis_engine.contract.regions import GATEWAY_PROGRAM
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import Cluster
from borealis_operator.api.fields import Object
from borealis_operator.api.labels import SELECTING
from borealis_operator.api.names import GATEWAY, LABEL_CLUSTER, LABEL_COMPONENT, LABEL_MANAGED, gateway_name
from borealis_operator.api.pods.pod_request import PodRequest
from borealis_operator.api.services import Service
from borealis_operator.api.tls.pem import Pair
from borealis_operator.render.endpoints import render_service
from borealis_operator.render.placement import PodPosition
from borealis_operator.render.pods import assemble_pod, let_read, render_database_container
from borealis_operator.render.secrets import render_secret

CERTIFICATE_PATH: Final = "/etc/borealis/gateway"


def render_gateway_service(cluster: Cluster, asked: Service) -> Object:
    """Return the Service by which other regions reach the gateway. It exposes only the cross-region port."""
    service = render_service(cluster, gateway_name(cluster.name), asked)
    service["metadata"]["labels"][LABEL_MANAGED] = SELECTING
    service["spec"]["selector"] = {LABEL_CLUSTER: cluster.name, LABEL_COMPONENT: GATEWAY}
    service["spec"]["ports"] = [{"name": GATEWAY, "port": GATEWAY_PORT, "protocol": "TCP", "targetPort": GATEWAY_PORT}]
    return service


def render_gateway_secret(cluster: Cluster, pair: Pair) -> Object:
    """Return the Secret with the certificate and key that the gateway presents to other regions."""
    values = {CERTIFICATE_FILE: pair.certificate.pem, KEY_FILE: pair.key}
    return render_secret(cluster, gateway_name(cluster.name), values)


def render_gateway_pod(
    cluster: Cluster, name: str, config: VolumeConfig, *, request: PodRequest, position: PodPosition
) -> Object:
    """Return the pod through which a region communicates with the other regions (the gateway).

    It has a data directory, in which it copies the primary region's page image, or creates a page image of a Snapshot
    that must survive a rebuild of the volume.
    """
    container, volumes = render_database_container(
        cluster, GATEWAY, GATEWAY_PROGRAM, config, position.zone, request.scratch
    )
    container["ports"].append({"name": GATEWAY, "containerPort": GATEWAY_PORT})
    container["env"].append({"name": ENV_GATEWAY_TLS_DIR, "value": CERTIFICATE_PATH})
    container["volumeMounts"].append({"name": GATEWAY, "mountPath": CERTIFICATE_PATH, "readOnly": True})
    volumes.append({"name": GATEWAY, "secret": {"secretName": gateway_name(cluster.name), "defaultMode": 0o440}})
    pod = assemble_pod(cluster, name, container, volumes, request, position)
    let_read(pod, config)
    return pod
