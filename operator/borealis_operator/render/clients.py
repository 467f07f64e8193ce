"""Add the server parameters, and the TLS certificate for SQL clients, to the manifest of an instance pod.

A running agent gets changed parameters from the operator, and a renewed certificate from the mounted Secret.
"""

from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.insights import ENV_INSIGHTS_TOKEN
from borealis_engine.contract.settings import Settings

from borealis_operator.api.fields import Object
from borealis_operator.api.names import LABEL_CLUSTER, SERVER, tls_name
from borealis_operator.api.pods.containers import own_container

SERVER_TLS_PATH: Final = "/etc/borealis/server-tls"
VOLUME: Final = "server-tls"


def equip_pod(pod: Object, settings: Settings, *, server_tls: bool, token: str) -> Object:
    """Add the settings, the server certificate and the Performance Insights access `token` to an instance pod.

    `server_tls` says whether the certificate's Secret exists. If not, the pod starts without waiting for it, and the
    agent turns TLS on when the files appear.
    """
    container = own_container(pod)
    container["env"].append({"name": names.ENV_SETTINGS, "value": settings.to_json()})
    container["env"].append({"name": names.ENV_SERVER_TLS_DIR, "value": SERVER_TLS_PATH})
    container["env"].append({"name": ENV_INSIGHTS_TOKEN, "value": token})
    container["volumeMounts"].append({"name": VOLUME, "mountPath": SERVER_TLS_PATH, "readOnly": True})
    secret = {"secretName": tls_name(pod["metadata"]["labels"][LABEL_CLUSTER], SERVER), "defaultMode": 0o440}
    pod["spec"]["volumes"].append({"name": VOLUME, "secret": secret if server_tls else {**secret, "optional": True}})
    return pod
