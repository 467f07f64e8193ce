"""The choice of the Kubernetes that a top-level command talks to: local mode, or a context of a kubeconfig."""

import os
from pathlib import Path
from typing import Annotated, Any

import typer
import yaml

from borealis_local.cli.client import ApiClient
from borealis_local.cli.commands import state_of
from borealis_local.errors import CommandError
from borealis_local.state import ENV_STATE, LOCAL_CONTEXT

DEFAULT_KUBECONFIG = "~/.kube/config"
ContextOption = Annotated[
    str,
    typer.Option(
        "--context",
        help="Context of the kubeconfig. Default: --state, else $KUBECONFIG, else local mode if it is up, "
        f"else {DEFAULT_KUBECONFIG}.",
    ),
]


def connect(state: Path | None, context: str) -> ApiClient:
    """Return a client of the Kubernetes that the user means.

    A place that the user names is never replaced by another one, even if it does not answer.
    """
    named = os.environ.get("KUBECONFIG")
    if context:
        return _read_kubeconfig(named or DEFAULT_KUBECONFIG, context)
    if state is not None or os.environ.get(ENV_STATE):
        return ApiClient.of(state_of(state))
    if named:
        return _read_kubeconfig(named, "")
    return _find_local_mode() or _read_kubeconfig(DEFAULT_KUBECONFIG, "")


def _find_local_mode() -> ApiClient | None:
    try:
        client = ApiClient.of(state_of(None))
    except CommandError:
        return None
    return client if client.is_up() else None


def _read_kubeconfig(paths: str, context: str) -> ApiClient:
    # The import is slow, and the commands of local mode do not need it.
    from kubernetes import config
    from kubernetes.client import Configuration
    from kubernetes.client.rest import RESTClientObject

    loaded: Any = Configuration()
    try:
        name = context or config.list_kube_config_contexts(paths)[1]["name"]  # type: ignore[no-untyped-call]
        config.load_kube_config(paths, name, loaded)  # type: ignore[no-untyped-call]
    except (config.ConfigException, OSError, yaml.YAMLError) as error:
        reason = "it is not YAML" if isinstance(error, yaml.YAMLError) else error  # the parser would quote secrets
        raise CommandError(
            f"cannot use the kubeconfig {paths} ({reason}): set KUBECONFIG or --context, or run `borealis local up`"
        ) from error
    return ApiClient(
        place=f"context {name} ({loaded.host})",
        server=loaded.host.rstrip("/"),
        local=name == LOCAL_CONTEXT,
        open_pool=lambda: RESTClientObject(loaded).pool_manager,
        credentials=lambda: {header["key"]: header["value"] for header in loaded.auth_settings().values()},
    )
