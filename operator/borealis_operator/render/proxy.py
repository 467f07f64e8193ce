"""Render the objects of the proxy: its Service, the Secret with its settings, and its pods."""

from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.proxy import ENV_PROXY_DIR, PROXY_PROGRAM, SETTINGS_FILE, ProxySettings

from borealis_operator.api.cluster import Cluster
from borealis_operator.api.fields import Object
from borealis_operator.api.labels import SELECTING
from borealis_operator.api.names import (
    LABEL_CLUSTER,
    LABEL_COMPONENT,
    LABEL_MANAGED,
    LABEL_ROLE,
    PROXY,
    SERVER,
    proxy_service,
    proxy_settings_name,
    tls_name,
)
from borealis_operator.api.pods.pod_request import PodRequest
from borealis_operator.api.pods.proxy import SERVING
from borealis_operator.api.services import Service
from borealis_operator.render.clients import SERVER_TLS_PATH
from borealis_operator.render.endpoints import render_service
from borealis_operator.render.placement import PodPosition
from borealis_operator.render.pods import RUN_PATH, TLS_PATH, TMP_PATH, assemble_pod, render_container
from borealis_operator.render.secrets import render_secret

SETTINGS_PATH: Final = "/etc/borealis/proxy"


def render_proxy_service(cluster: Cluster) -> Object:
    """Return the proxy's Service. It has a selector, so it follows the ready pods even without an operator."""
    service = render_service(cluster, proxy_service(cluster.name), Service())
    service["metadata"]["labels"][LABEL_MANAGED] = SELECTING
    service["spec"]["selector"] = {LABEL_CLUSTER: cluster.name, LABEL_COMPONENT: PROXY, LABEL_ROLE: SERVING}
    return service


def render_proxy_secret(cluster: Cluster, settings: ProxySettings) -> Object:
    """Return the Secret from which a proxy takes its settings when it starts."""
    return render_secret(cluster, proxy_settings_name(cluster.name), {SETTINGS_FILE: settings.to_json()})


def request_proxy_pod(cluster: Cluster) -> PodRequest:
    """Return the resources and scheduling settings for proxy pods. The latter are the same as for the instances."""
    return PodRequest(resources=cluster.spec.proxy.resources, placement=cluster.spec.instance_placement)


def render_proxy_pod(cluster: Cluster, name: str, position: PodPosition) -> Object:
    """Return a pod of the proxy. It keeps off the Kubernetes nodes of instances and of other proxies if it can."""
    secrets = {
        "tls": (tls_name(cluster.name, names.ROLE_GUEST), names.ENV_TLS_DIR, TLS_PATH),
        "server-tls": (tls_name(cluster.name, SERVER), names.ENV_SERVER_TLS_DIR, SERVER_TLS_PATH),
        "settings": (proxy_settings_name(cluster.name), ENV_PROXY_DIR, SETTINGS_PATH),
    }
    env = {names.ENV_CLUSTER: cluster.name, names.ENV_CLUSTER_UID: cluster.volume_id, names.ENV_RUN_DIR: RUN_PATH}
    mounts: list[Object] = [{"name": "run", "mountPath": RUN_PATH}, {"name": "tmp", "mountPath": TMP_PATH}]
    volumes: list[Object] = [{"name": "run", "emptyDir": {"medium": "Memory"}}, {"name": "tmp", "emptyDir": {}}]
    for volume, (secret, variable, path) in secrets.items():
        env[variable] = path
        mounts.append({"name": volume, "mountPath": path, "readOnly": True})
        volumes.append({"name": volume, "secret": {"secretName": secret, "defaultMode": 0o440}})
    container = render_container(cluster, PROXY, PROXY_PROGRAM, env) | {"volumeMounts": mounts}
    container["ports"].append({"name": cluster.spec.engine.name, "containerPort": cluster.spec.engine.port})
    pod = assemble_pod(cluster, name, container, volumes, request_proxy_pod(cluster), position)
    pod["metadata"]["labels"][LABEL_ROLE] = SERVING
    return pod
