"""Creates Kubernetes API clients from a kubeconfig context, or from the pod's service account."""

import os
from pathlib import Path
from typing import Any

from borealis_engine.service.paths import exists
from borealis_engine.service.trust import make_client_context

from borealis_manage.errors import CommandError
from borealis_manage.kube import contexts
from borealis_manage.kube.client import ApiClient

DEFAULT_KUBECONFIG = "~/.kube/config"


def connect(*, kubeconfig: Path | None = None, context: str = "", namespace: str = "") -> ApiClient:
    """Return an API client, configured as kubectl would be.

    The order of precedence is `kubeconfig`, $KUBECONFIG, ~/.kube/config, and the pod's service account.
    """
    if kubeconfig and not exists(kubeconfig.expanduser()):
        raise CommandError(f"the kubeconfig {kubeconfig} does not exist: correct --kubeconfig")
    named = str(kubeconfig or os.environ.get("KUBECONFIG", ""))
    paths = named or DEFAULT_KUBECONFIG
    if found := contexts.find_context(contexts.split_paths(paths), context):
        return _open_context(found, namespace)
    if not context and not named and contexts.is_in_pod():
        return _open_service_account(namespace)
    missing = f'context "{context}"' if context else "current context"
    raise CommandError(f"cannot use the kubeconfig {paths} (it has no {missing}): {contexts.REMEDY}")


def _open_context(context: contexts.Context, namespace: str) -> ApiClient:
    # The import is slow, and the commands of local mode do not need it.
    from kubernetes import client, config

    loaded = client.Configuration()
    paths = os.pathsep.join(map(str, context.files))
    try:
        config.load_kube_config(paths, context.name, loaded)  # type: ignore[no-untyped-call]
    except (config.ConfigException, OSError, ValueError) as error:
        raise CommandError(f"cannot use the kubeconfig {paths} ({error}): {contexts.REMEDY}") from error
    # If a credential plugin fails, the `kubernetes` package only logs the error, and continues without credentials.
    if context.plugin and not loaded.api_key and not loaded.cert_file:
        raise CommandError(
            f"{context.plugin} has given no credentials for context {context.name}: install it, or log in with it again"
        )
    return _open(loaded, f"context {context.name}", namespace or context.namespace, local=context.local)


def _open_service_account(namespace: str) -> ApiClient:
    from kubernetes import client, config
    from kubernetes.config.incluster_config import InClusterConfigLoader

    loaded = client.Configuration()
    folder = contexts.SERVICE_ACCOUNT
    loader: Any = InClusterConfigLoader
    try:
        loader(str(folder / "token"), str(folder / "ca.crt")).load_and_set(loaded)
    except (config.ConfigException, OSError) as error:
        raise CommandError(f"cannot use the pod's service account ({error}): {contexts.REMEDY}") from error
    return _open(loaded, "this pod's Kubernetes", namespace, local=False)


def _open(loaded: Any, name: str, namespace: str, *, local: bool) -> ApiClient:
    client = ApiClient(
        place=f"{name} ({loaded.host})",
        namespace=namespace or contexts.find_default_namespace(),
        server=loaded.host.rstrip("/"),
        local=local,
        open_pool=lambda: _open_pool(loaded),
        credentials=lambda: {header["key"]: header["value"] for header in loaded.auth_settings().values()},
        configuration=loaded,
    )
    return client.keep_connection() if local else client


def _open_pool(loaded: Any) -> Any:
    """Return the `kubernetes` package's connection pool, set up to accept the same CA certificates as kubectl."""
    from kubernetes.client.rest import RESTClientObject

    pool = RESTClientObject(loaded).pool_manager
    if loaded.verify_ssl and loaded.host.startswith("https:"):
        pool.connection_pool_kw["ssl_context"] = make_client_context(system_roots=not loaded.ssl_ca_cert)
    return pool
