"""The creation of a DBCluster by a command, and the wait until it is available."""

import math
import time
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final

import typer

from borealis_local.cli import clusters
from borealis_local.cli.client import ApiClient, Object
from borealis_local.cli.commands import POLL_S
from borealis_local.errors import CommandError

GIB: Final = 1 << 30
SMALLEST_GIB: Final = 10  # the default of spec.storage.size
TimeoutOption = Annotated[float, typer.Option(help="Seconds to wait.")]


def choose_storage(size: int) -> str:
    """Return a spec.storage.size with room for a database of `size` bytes and its log."""
    return f"{max(SMALLEST_GIB, math.ceil(2 * size / GIB))}Gi"


def create_cluster(client: ApiClient, namespace: str, name: str, spec: Mapping[str, Any]) -> None:
    """Create a DBCluster. An existing one is never changed: the server refuses then."""
    body = {"apiVersion": "borealis.dev/v1alpha1", "kind": "DBCluster", "metadata": {"name": name}, "spec": spec}
    client.request("POST", clusters.cluster_path(namespace), body)


def await_cluster(client: ApiClient, namespace: str, name: str, show: Callable[[str], None], seconds: float) -> Object:
    """Return a DBCluster once it is ready. CommandError with its own message if it cannot be, or not in time."""
    deadline = time.monotonic() + seconds
    while True:
        cluster = clusters.select_cluster(client, namespace, name)
        conditions = (cluster.get("status") or {}).get("conditions", ())
        ready: Object = next((each for each in conditions if each["type"] == "Ready"), {})
        if ready.get("status") == "True":
            return cluster
        message = ready.get("message") or clusters.progress(cluster)
        if _is_refused(ready):
            raise CommandError(f"{name}: {message}")
        if time.monotonic() > deadline:
            raise CommandError(f"{name} is not ready after {seconds:.0f} s, and goes on trying: {message}")
        show(f"{name}: {message}")
        time.sleep(POLL_S)


def _is_refused(ready: Object) -> bool:
    return ready.get("reason") == "ConfigInvalid" or "cannot be restored" in ready.get("message", "")
