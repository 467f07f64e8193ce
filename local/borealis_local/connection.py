"""Creates clients for local mode's Kubernetes API server, using the files in local mode's state directory."""

import os
from pathlib import Path

import urllib3
from borealis_manage.errors import CommandError, Unreachable
from borealis_manage.kube.client import NOT_UP, ApiClient
from borealis_manage.kube.contexts import DEFAULT_NAMESPACE, LOCAL_CONTEXT, find_context, split_paths

from borealis_local.state import State, default_directory, read_identity, supervisor_pid

IDLE_CONNECTIONS = 16  # that the threads of one client keep open


def state_of(directory: Path | None) -> State:
    """Return the paths of the local mode state directory `directory`, or of the default one if it is None."""
    chosen = directory or default_directory(os.environ, root=os.geteuid() == 0)
    return State(root=chosen.expanduser().absolute())


def connect_to(state: State, namespace: str = "") -> ApiClient:
    """Return an API client for a state directory. Raise Unreachable if local mode was never started there."""
    identity = read_identity(state)
    if identity is None:
        raise Unreachable(NOT_UP)

    def credentials() -> dict[str, str]:
        # Until a copy of a state is up, its address and token are those of the original
        if not supervisor_pid(state):
            raise Unreachable(NOT_UP)
        return {"Authorization": f"Bearer {identity.token}"}

    client = ApiClient(
        place=f"local mode ({state.root})",
        namespace=namespace or _find_namespace(state),
        server=identity.server,
        local=True,
        open_pool=lambda: urllib3.PoolManager(ca_certs=str(state.tls / "tls.crt"), maxsize=IDLE_CONNECTIONS),
        credentials=credentials,
    )
    return client.keep_connection()


def find_running(namespace: str) -> ApiClient | None:
    """Return an API client for the local mode in the default state directory, or None if it is not running."""
    try:
        client = connect_to(state_of(None), namespace)
    except CommandError:
        return None
    return client if client.is_up() else None


def _find_namespace(state: State) -> str:
    """Return the namespace that kubectl's context selects for this local mode."""
    listed = split_paths(os.environ.get("KUBECONFIG", ""))
    context = find_context(listed if state.kubeconfig in listed else [state.kubeconfig])
    if context is None or not context.local:
        context = find_context([state.kubeconfig], LOCAL_CONTEXT)
    return (context.namespace if context else "") or DEFAULT_NAMESPACE
