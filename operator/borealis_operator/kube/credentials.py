"""Find for kopf the same API server and credentials that `kube.client` uses.

Inside a pod that is the service account, at the address that the kubelet gave: the operator works even while the
cluster's DNS does not. Elsewhere it is KUBECONFIG.
"""

import dataclasses
import os
import ssl
from typing import Any, Final

import kopf
import yaml

from borealis_operator.api.errors import KubeError

HOST: Final = "KUBERNETES_SERVICE_HOST"
PORT: Final = "KUBERNETES_SERVICE_PORT"


class LenientConnection(kopf.ConnectionInfo):
    """Verifies the API server's certificate as kubectl does.

    Python also refuses authorities without key identifiers or key usage. Old EKS clusters and MicroK8s
    have such authorities. Chain, validity and host name are still verified.
    """

    def as_ssl_context(self) -> ssl.SSLContext:
        """Return kopf's context without the strict checks of RFC 5280."""
        context = super().as_ssl_context()
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context


def inside() -> bool:
    """Whether this process runs in a pod, and KUBECONFIG does not name another API server."""
    return bool(os.environ.get(HOST)) and not os.environ.get("KUBECONFIG")


def find_credentials(**kwargs: Any) -> kopf.ConnectionInfo:
    """Return address and credentials of the API server; KubeError if there are none."""
    given = {"settings": kopf.OperatorSettings(), **kwargs}
    try:
        info = kopf.login_with_service_account(**given) if inside() else kopf.login_with_kubeconfig(**given)
    except (OSError, KeyError, ValueError, kopf.LoginError, yaml.YAMLError) as error:
        raise KubeError(f"no access to a Kubernetes API: {error}; set KUBECONFIG") from error
    if info is None:
        raise KubeError("no access to a Kubernetes API: no service account and no kubeconfig; set KUBECONFIG")
    return LenientConnection(**{**dataclasses.asdict(info), "server": _server() if inside() else info.server})


def _server() -> str:
    host = os.environ[HOST]
    return f"https://{f'[{host}]' if ':' in host else host}:{os.environ.get(PORT) or 443}"
